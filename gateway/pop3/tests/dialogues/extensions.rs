//! Extensions of RFC 1939: CAPA, pipelining, STLS, AUTH, UTF8.

use std::sync::Arc;

use securanet_gateway::listener::tls::{CertificateFiles, ClientCertificates, TlsSettings};
use tokio_rustls::{TlsConnector, rustls};

use crate::{
    client::{Client, Server},
    store::Maildrop,
    two_messages,
};

#[tokio::test]
async fn rfc_2449_section_5_capa_depends_on_state() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut client = server.connect();
    client
        .talk(
            "S: +OK *
             C: CAPA
             S: +OK *
             S: TOP
             S: USER
             S: SASL SCRAM-SHA-256 PLAIN LOGIN
             S: RESP-CODES
             S: AUTH-RESP-CODE
             S: PIPELINING
             S: EXPIRE NEVER
             S: UIDL
             S: UTF8 USER
             S: IMPLEMENTATION SecuraNET-Mail
             S: .
             C: CAPA x
             S: -ERR Command takes no arguments.",
        )
        .await;
    server.log_in().await.talk("C: CAPA\nS: +OK *\nS: TOP\nS: USER\nS: SASL *").await;
}

#[tokio::test]
async fn rfc_2449_section_6_6_pipelined_commands_get_replies_in_order() {
    let store = two_messages();
    let mut client = Server::new(&store).connect();
    client.send(b"USER ann@example.org\r\nPASS sesame\r\nSTAT\r\nDELE 1\r\nRETR 2\r\nQUIT\r\n").await;
    client
        .talk(
            "S: +OK *
             S: +OK *
             S: +OK 2 messages *
             S: +OK 2 62
             S: +OK Marked to be deleted.
             S: +OK 27 octets
             S: Subject: two
             S: 
             S: no line end
             S: .
             S: +OK Logging out, 1 messages deleted.
             S: (closed)",
        )
        .await;
    assert_eq!(store.uids(), [8]);
}

#[tokio::test]
async fn rfc_2449_section_4_overlong_line_is_one_error() {
    let server = Server::new(&two_messages());
    let mut client = server.log_in().await;
    client.send_line(&format!("RETR {}", "1".repeat(300))).await;
    client
        .talk("S: -ERR Command line too long.\nC: NOOP\nS: +OK *\nC: WHAT\nS: -ERR Unknown command.\nC: APOP a b\nS: -ERR *")
        .await;
}

#[tokio::test]
async fn rfc_2595_section_2_2_plaintext_login_is_refused() {
    let store = two_messages();
    let mut server = Server::new(&store);
    server.trusted = false;
    let mut client = server.connect();
    client
        .talk(
            "S: +OK *
             C: USER ann@example.org
             S: -ERR Plaintext authentication disallowed *
             C: PASS sesame
             S: -ERR Plaintext authentication disallowed *
             C: AUTH PLAIN AGFubkBleGFtcGxlLm9yZwBzZXNhbWU=
             S: -ERR Plaintext authentication disallowed *
             C: STLS
             S: -ERR TLS is not available or already active.
             C: CAPA
             S: +OK *
             S: TOP
             S: RESP-CODES",
        )
        .await;
}

struct Certificate {
    tls: Arc<TlsSettings>,
    client: TlsConnector,
    _folder: tempfile::TempDir,
}

fn certificate() -> Certificate {
    let folder = tempfile::TempDir::new().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["mail.example.org".to_owned()]).unwrap();
    let (certificate, key) = (folder.path().join("a.crt"), folder.path().join("a.key"));
    std::fs::write(&certificate, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let tls = TlsSettings::load(
        "test",
        vec![CertificateFiles { certificate, key, names: Vec::new() }],
        ClientCertificates::Ignored,
    )
    .unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    Certificate { tls, client: TlsConnector::from(Arc::new(config)), _folder: folder }
}

#[tokio::test]
async fn rfc_2595_section_4_stls_resets_session() {
    let store = two_messages();
    let certificate = certificate();
    let mut server = Server::new(&store);
    (server.trusted, server.tls) = (false, Some(certificate.tls.clone()));
    let mut clear = server.connect();
    clear.talk("S: +OK *\nC: CAPA\nS: +OK *\nS: TOP\nS: STLS").await;
    while clear.line().await != ".\r\n" {}
    clear.talk("C: STLS\nS: +OK Begin TLS negotiation now.").await;
    let name = "mail.example.org".try_into().unwrap();
    let stream = certificate.client.connect(name, clear.0.into_inner()).await.unwrap();
    let mut client = Client(tokio::io::BufReader::new(stream));
    client
        .talk(
            "C: STLS
             S: -ERR *
             C: PASS sesame
             S: -ERR No username given.
             C: CAPA
             S: +OK *
             S: TOP
             S: USER
             S: SASL SCRAM-SHA-256-PLUS SCRAM-SHA-256 PLAIN LOGIN
             S: RESP-CODES",
        )
        .await;
    while client.line().await != ".\r\n" {}
    client.talk("C: USER ann@example.org\nS: +OK *\nC: PASS sesame\nS: +OK 2 messages *\nC: QUIT\nS: +OK *").await;
}

#[tokio::test]
async fn rfc_2595_plaintext_after_stls_is_never_executed() {
    let store = two_messages();
    let certificate = certificate();
    let mut server = Server::new(&store);
    (server.trusted, server.tls) = (false, Some(certificate.tls.clone()));
    let mut client = server.connect();
    client.talk("S: +OK *").await;
    client.send(b"STLS\r\nUSER ann@example.org\r\n").await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test]
async fn rfc_5034_section_4_auth_plain_with_and_without_initial_response() {
    let server = Server::new(&two_messages());
    server
        .connect()
        .talk(
            "S: +OK *
             C: AUTH PLAIN AGFubkBleGFtcGxlLm9yZwBzZXNhbWU=
             S: +OK 2 messages *
             C: AUTH PLAIN
             S: -ERR Already logged in.
             C: QUIT
             S: +OK *",
        )
        .await;
    server
        .connect()
        .talk(
            "S: +OK *
             C: auth plain
             S: + 
             C: AGFubkBleGFtcGxlLm9yZwBzZXNhbWU=
             S: +OK 2 messages *
             C: QUIT
             S: +OK *",
        )
        .await;
}

#[tokio::test]
async fn rfc_5034_section_4_failed_exchange_can_be_repeated() {
    let server = Server::new(&two_messages());
    server
        .connect()
        .talk(
            "S: +OK *
             C: AUTH
             S: +OK *
             S: SCRAM-SHA-256
             S: PLAIN
             S: LOGIN
             S: .
             C: AUTH CRAM-MD5
             S: -ERR Unsupported authentication mechanism.
             C: AUTH PLAIN
             S: + 
             C: *
             S: -ERR Authentication aborted by client.
             C: AUTH PLAIN
             S: + 
             C: no base64
             S: -ERR Invalid base64 data
             C: AUTH PLAIN AGFubkBleGFtcGxlLm9yZwB3cm9uZw==
             S: -ERR [AUTH] Authentication failed.
             C: AUTH SCRAM-SHA-256-PLUS
             S: -ERR *
             C: AUTH LOGIN
             S: + VXNlcm5hbWU6
             C: YW5uQGV4YW1wbGUub3Jn
             S: + UGFzc3dvcmQ6
             C: c2VzYW1l
             S: +OK 2 messages *",
        )
        .await;
}

#[tokio::test]
async fn rfc_6856_section_2_utf8_is_accepted_before_login_and_messages_are_always_raw() {
    let raw = "Subject: Gr\u{fc}\u{df}e\r\n\r\n\u{1f4ec}\r\n".as_bytes();
    let store = Maildrop::new(&[(1, 1, raw)]);
    let server = Server::new(&store);
    for utf8 in ["C: UTF8\nS: +OK *\n", ""] {
        let mut client = server.connect();
        client.talk(&format!("S: +OK *\n{utf8}C: USER ann@example.org\nS: +OK *\nC: PASS sesame\nS: +OK *")).await;
        client
            .talk(&format!(
                "C: UTF8\nS: -ERR Command not allowed in this state.\nC: RETR 1\nS: +OK {} octets",
                raw.len()
            ))
            .await;
        assert_eq!(client.body().await, raw);
        client.talk("C: QUIT\nS: +OK *").await;
    }
}
