//! A server under test, and a client that plays dialogues.

use std::{sync::Arc, time::Duration};

use ipnet::IpNet;
use securanet_gateway::{
    listener::{
        BareNewline, ListenerSettings,
        connection::{Connection, DrainHandle, Protocol, Shutdown},
        tls::TlsSettings,
    },
    login::{Authenticator, LoginSettings},
    mail::inspection::Filters,
    model::{DomainName, GroupId},
    protection::Protection,
};
use securanet_smtp::{Service, Smtp, SmtpSettings};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream},
    task::JoinHandle,
    time::timeout,
};

use crate::store::Scripted;

/// Longer than any timeout of the server.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);

pub(crate) struct Server {
    pub(crate) store: Scripted,
    pub(crate) settings: SmtpSettings,
    pub(crate) bare_newline: BareNewline,
    pub(crate) bare_newline_networks: Vec<(IpNet, BareNewline)>,
    pub(crate) tls: Option<Arc<TlsSettings>>,
    pub(crate) filters: Option<Arc<dyn Filters>>,
    pub(crate) drain: DrainHandle,
    /// Authentication is allowed without TLS.
    pub(crate) trusted: bool,
    shutdown: Shutdown,
    smtp: Option<Arc<Smtp>>,
}

/// The client's side of a session.
pub(crate) struct Client {
    pub(crate) io: BufReader<DuplexStream>,
    session: JoinHandle<()>,
}

impl Server {
    pub(crate) fn smtp() -> Self {
        Self::with(SmtpSettings::new(DomainName::parse("mail.example.org").unwrap()))
    }

    pub(crate) fn lmtp() -> Self {
        Self::with(SmtpSettings::lmtp(DomainName::parse("mail.example.org").unwrap()))
    }

    /// Submission on a trusted network.
    pub(crate) fn submission() -> Self {
        let settings = SmtpSettings::submission(DomainName::parse("mail.example.org").unwrap());
        Self { trusted: true, ..Self::with(settings) }
    }

    fn with(settings: SmtpSettings) -> Self {
        let (drain, shutdown) = DrainHandle::new();
        let (store, bare_newline) = (Scripted::new(), BareNewline::Normalise);
        let bare_newline_networks = Vec::new();
        Self {
            store,
            settings,
            bare_newline,
            bare_newline_networks,
            tls: None,
            filters: None,
            drain,
            trusted: false,
            shutdown,
            smtp: None,
        }
    }

    /// Opens a connection. Settings must not change after the first one.
    pub(crate) fn connect(&mut self) -> Client {
        let client = self.store.client();
        let settings = self.settings.clone();
        let smtp = self.smtp.get_or_insert_with(|| {
            let protection = Protection::new(client.clone(), settings.hostname.clone());
            let smtp = if settings.service == Service::Submission {
                let authenticator = Authenticator::new(client.clone(), LoginSettings::default()).unwrap();
                Smtp::submission(client, authenticator, settings)
            } else {
                Smtp::new(client, settings)
            };
            Arc::new(if self.filters.is_some() { smtp.with_protection(protection, self.filters.clone()) } else { smtp })
        });
        let (near, far) = tokio::io::duplex(256 * 1024);
        let mut connection = Connection::over(far, self.shutdown.clone());
        connection.peer = "192.0.2.7:2525".parse().unwrap();
        connection.tls = self.tls.clone();
        connection.trusted = self.trusted;
        connection.listener = Arc::new(ListenerSettings {
            bare_newline: self.bare_newline,
            bare_newline_networks: self.bare_newline_networks.clone(),
            ..ListenerSettings::new("test", connection.local)
        });
        let session = tokio::spawn(Arc::clone(smtp).serve(connection));
        Client { io: BufReader::new(near), session }
    }

    /// Number of queries to the directory and the shards.
    pub(crate) fn queries(&self) -> (u64, u64) {
        let to_directory = self.store.count_queries(|queried| queried.group == GroupId::DIRECTORY);
        (to_directory, self.store.count_queries(|queried| queried.group != GroupId::DIRECTORY))
    }

    /// Runs a dialogue on its own connection to the end, and checks that the server sends nothing else.
    pub(crate) async fn check(&mut self, dialogue: &str) {
        let mut client = self.connect();
        client.hold(dialogue).await;
        client.bye().await;
    }
}

impl Client {
    /// Runs a dialogue.
    pub(crate) async fn hold(&mut self, dialogue: &str) {
        let mut batch = Vec::new();
        for line in dialogue.lines().map(str::trim_start).filter(|line| !line.is_empty()) {
            if let Some(sent) = line.strip_prefix("C:") {
                batch.extend_from_slice(sent.strip_prefix(' ').unwrap_or(sent).as_bytes());
                batch.extend_from_slice(b"\r\n");
                continue;
            }
            let expect = line.strip_prefix("S: ").unwrap_or_else(|| panic!("neither C: nor S:: {line:?}"));
            self.send(&std::mem::take(&mut batch)).await;
            self.expect(expect, dialogue).await;
        }
        self.send(&batch).await;
    }

    /// Sends raw bytes.
    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            // The server may have closed the connection already. Its replies are checked next.
            let _ = self.io.write_all(bytes).await;
        }
    }

    /// One line from the server, without CRLF; `EOF` at the end.
    pub(crate) async fn line(&mut self) -> String {
        let mut line = Vec::new();
        timeout(PATIENCE, self.io.read_until(b'\n', &mut line)).await.expect("the server replies").unwrap();
        if line.is_empty() {
            return "EOF".to_owned();
        }
        let text = line.strip_suffix(b"\r\n").expect("replies end with CRLF");
        String::from_utf8(text.to_vec()).unwrap()
    }

    pub(crate) async fn expect(&mut self, expect: &str, dialogue: &str) {
        let line = self.line().await;
        let fits = expect.strip_suffix('*').map_or(line == expect, |start| line.starts_with(start));
        assert!(fits, "expected {expect:?}, got {line:?} in\n{dialogue}");
    }

    /// Closes the client's side, and checks that the server sends nothing more and ends its session.
    pub(crate) async fn bye(self) {
        let rest = self.rest().await;
        assert_eq!(rest, "");
    }

    /// Closes the client's side, and returns the rest of the server's output.
    pub(crate) async fn rest(mut self) -> String {
        let _ = self.io.shutdown().await;
        let mut rest = String::new();
        timeout(PATIENCE, self.io.read_to_string(&mut rest)).await.expect("the server closes").unwrap();
        timeout(PATIENCE, self.session).await.expect("the session ends").unwrap();
        rest
    }
}
