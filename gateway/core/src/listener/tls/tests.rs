//! Client certificates of old devices, sent by openssl.

use std::process::{Command, Stdio};

use tokio::net::TcpListener;

use super::*;
use crate::listener::handshake::openssl;

/// Whether a client is accepted with the certificate in `folder`. The certificate must be the one that the server sees.
async fn is_accepted(folder: &std::path::Path, version: &str, expected: &CertificateDer<'_>) -> bool {
    let server = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["mail.example.org".to_owned()]).unwrap();
    let files = CertificateFiles {
        certificate: server.path().join("certificate.pem"),
        key: server.path().join("key.pem"),
        names: Vec::new(),
    };
    std::fs::write(&files.certificate, made.cert.pem()).unwrap();
    std::fs::write(&files.key, made.signing_key.serialize_pem()).unwrap();
    let tls = TlsSettings::load("test", vec![files], ClientCertificates::Requested).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = Command::new("openssl")
        .args(["s_client", "-connect", &listener.local_addr().unwrap().to_string(), version])
        .args(["-cipher", "DEFAULT@SECLEVEL=0", "-cert", "certificate.pem", "-key", "key.pem"])
        .current_dir(folder)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let (tcp, _) = listener.accept().await.unwrap();
    let accepted = tls.acceptor().accept(tcp).await;
    let shown = accepted.as_ref().ok().map(|stream| stream.get_ref().1.peer_certificates().unwrap()[0].clone());
    drop(accepted);
    client.wait().unwrap();
    assert!(shown.as_ref().is_none_or(|shown| shown == expected));
    shown.is_some()
}

#[tokio::test]
async fn client_certificate_may_be_old_but_not_have_a_weak_key() {
    let folder = tempfile::tempdir().unwrap();
    let cases =
        [("rsa:2048", true), ("ec -pkeyopt ec_paramgen_curve:P-256", true), ("rsa:1024", true), ("rsa:1016", false)];
    for (key, expected) in cases {
        let certificate = openssl::certificate(folder.path(), key);
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).unwrap();
        assert_eq!(parsed.version().0, 0, "version 1");
        for version in ["-tls1_2", "-tls1_3"] {
            assert_eq!(is_accepted(folder.path(), version, &certificate).await, expected, "{key} {version}");
        }
    }
}
