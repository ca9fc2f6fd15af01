//! Certificates that the usual verifiers refuse, in real handshakes. openssl serves those that rcgen cannot create.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
};

use aws_lc_rs::digest;
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use securanet_gateway::listener::handshake::CertificateKey;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::{
    dns::TlsaRecord,
    route::TlsDemand,
    tls::{Secured, TlsClient},
};

fn openssl(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new("openssl");
    command.args(arguments.split(' ')).current_dir(folder).stdin(Stdio::null()).stderr(Stdio::null());
    command
}

/// Creates `certificate.pem` of version 1 and its key, which is like `rsa:1024`.
fn old_certificate(folder: &Path, key: &str) -> CertificateDer<'static> {
    for arguments in [
        &format!("req -new -newkey {key} -nodes -subj /CN=mx.test -keyout key.pem -out request.pem"),
        "x509 -req -in request.pem -signkey key.pem -out certificate.pem",
    ] {
        assert!(openssl(folder, arguments).status().unwrap().success(), "openssl {arguments}");
    }
    let certificate = CertificateDer::from_pem_file(folder.join("certificate.pem")).unwrap();
    let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).unwrap();
    assert_eq!(parsed.version().0, 0, "version 1");
    certificate
}

/// A TLS server for one connection, and its address.
fn serve_by_openssl(folder: &Path, version: &str) -> (Child, String) {
    let arguments = "s_server -accept 127.0.0.1:0 -naccept 1 -cipher DEFAULT@SECLEVEL=0 -cert certificate.pem";
    let arguments = format!("{arguments} -key key.pem {version}");
    let mut server = openssl(folder, &arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address = lines.find_map(|line| line.strip_prefix("ACCEPT ").map(str::to_owned)).expect("an address");
    // The server must not fail because nothing reads its output.
    std::thread::spawn(move || lines.for_each(drop));
    (server, address)
}

/// Serves one connection with any certificate and key, whether they belong together or not.
async fn serve(chain: Vec<CertificateDer<'static>>, key: &rcgen::KeyPair) -> String {
    #[derive(Debug)]
    struct Shows(Arc<CertifiedKey>);
    impl ResolvesServerCert for Shows {
        fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
            Some(self.0.clone())
        }
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let shows = Arc::new(Shows(Arc::new(CertifiedKey::new(chain, key))));
    let acceptor = TlsAcceptor::from(Arc::new(config.with_no_client_auth().with_cert_resolver(shows)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (tcp, _) = listener.accept().await.unwrap();
        // The client may refuse the certificate, which the test checks itself.
        drop(acceptor.accept(tcp).await);
    });
    address
}

/// A client that trusts an authority of its own.
fn client(folder: &Path) -> TlsClient {
    let authority = rcgen::generate_simple_self_signed(vec!["authority.test".to_owned()]).unwrap();
    let roots = folder.join("roots.pem");
    std::fs::write(&roots, authority.cert.pem()).unwrap();
    TlsClient::new(Some(&roots)).unwrap()
}

async fn connect(client: &TlsClient, demand: &TlsDemand, address: &str) -> std::io::Result<Secured> {
    client.connect(demand, "mx.test", TcpStream::connect(address).await.unwrap()).await
}

fn dane(usage: u8, selector: u8, certificate: &CertificateDer<'_>) -> TlsDemand {
    let selected = if selector == 0 { certificate } else { CertificateKey::read(certificate).unwrap().info };
    let data = digest::digest(&digest::SHA256, selected).as_ref().to_vec();
    let records = Arc::new([TlsaRecord { usage, selector, matching: 1, data }]);
    TlsDemand::Dane { records, names: vec!["mx.test".to_owned()] }
}

#[tokio::test]
async fn rfc_7672_3_1_1_only_the_key_of_a_certificate_matters() {
    let folder = tempfile::tempdir().unwrap();
    let client = client(folder.path());
    for (key, is_weak) in [
        ("rsa:2048", false),
        ("ec -pkeyopt ec_paramgen_curve:P-256", false),
        ("rsa:1024", false),
        // Better than plaintext, but no proof of identity.
        ("rsa:1016", true),
    ] {
        let certificate = old_certificate(folder.path(), key);
        let name = || vec!["mx.test".to_owned()];
        let cases = [
            (TlsDemand::Opportunistic, true),
            (TlsDemand::Encrypted, true),
            (TlsDemand::Tested(name()), true),
            (dane(3, 0, &certificate), !is_weak),
            (dane(3, 1, &certificate), !is_weak),
            (TlsDemand::Verified(name()), false),
        ];
        for version in ["-tls1_2", "-tls1_3"] {
            for (demand, expected) in &cases {
                let (mut server, address) = serve_by_openssl(folder.path(), version);
                let connected = connect(&client, demand, &address).await;
                let fault = connected.as_ref().ok().and_then(|secured| secured.fault.clone());
                assert_eq!(connected.is_ok(), *expected, "{key} {version} {demand:?}: {:?}", connected.err());
                assert_eq!(fault.is_some(), matches!(demand, TlsDemand::Tested(_)), "{fault:?}");
                server.kill().unwrap();
                server.wait().unwrap();
            }
        }
    }
}

#[tokio::test]
async fn server_without_the_key_of_its_certificate_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let client = client(folder.path());
    for key in ["ec -pkeyopt ec_paramgen_curve:P-256", "rsa:1024", "rsa:2048"] {
        let certificate = old_certificate(folder.path(), key);
        for demand in
            [TlsDemand::Opportunistic, TlsDemand::Tested(vec!["mx.test".to_owned()]), dane(3, 1, &certificate)]
        {
            let address = serve(vec![certificate.clone()], &rcgen::KeyPair::generate().unwrap()).await;
            let failure = connect(&client, &demand, &address).await.err().expect("no connection");
            assert!(failure.to_string().contains("BadSignature"), "{key} {demand:?}: {failure}");
        }
    }
}

#[tokio::test]
async fn rfc_7672_3_2_3_common_name_counts_without_dns_names() {
    let folder = tempfile::tempdir().unwrap();
    let client = client(folder.path());
    let authority_key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::new(Vec::new()).unwrap();
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority = parameters.self_signed(&authority_key).unwrap();
    let issuer = rcgen::Issuer::new(parameters, authority_key);
    let dns = |name: &str| vec![rcgen::SanType::DnsName(name.try_into().unwrap())];
    let cases = [
        ("mx.test", vec![], true),
        ("MX.test", vec![], true),
        ("*.test", vec![], true),
        ("*.mx.test", vec![], false),
        ("m*.test", vec![], false),
        ("test", vec![], false),
        ("mx.test", vec![rcgen::SanType::IpAddress("192.0.2.1".parse().unwrap())], true),
        ("mx.test", dns("other.test"), false),
        ("other.test", dns("mx.test"), true),
    ];
    for (common, alternatives, expected) in cases {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut parameters = rcgen::CertificateParams::new(Vec::new()).unwrap();
        parameters.distinguished_name = rcgen::DistinguishedName::new();
        parameters.distinguished_name.push(rcgen::DnType::CommonName, common);
        parameters.subject_alt_names = alternatives;
        let certificate = parameters.signed_by(&key, &issuer).unwrap();
        let address = serve(vec![certificate.der().clone(), authority.der().clone()], &key).await;
        let connected = connect(&client, &dane(2, 0, authority.der()), &address).await;
        let names = &parameters.subject_alt_names;
        assert_eq!(connected.is_ok(), expected, "{common} {names:?}: {:?}", connected.err());
    }
}
