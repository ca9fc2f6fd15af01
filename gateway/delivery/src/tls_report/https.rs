//! Delivery of a TLS report over HTTPS (RFC 8460 5.4): POST of the compressed JSON to the URI in the domain's record.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::timeout};

use crate::{
    dns::Dns,
    route::{Reach, TlsDemand},
    tls::{TlsClient, web},
};

/// Time limit for the whole transfer.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for the connection to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Where a report is posted.
#[derive(Clone, Copy)]
pub(super) struct HttpsUri<'a> {
    pub(super) host: &'a str,
    pub(super) port: u16,
    /// Path and query, with the slash.
    pub(super) path: &'a str,
}

/// Access to web servers.
pub(super) struct Poster {
    pub(super) tls: TlsClient,
    pub(super) dns: Dns,
    /// Decides which addresses may be contacted.
    pub(super) reach: Reach,
}

impl Poster {
    /// Posts a report; returns the cause of a failure.
    ///
    /// RFC 8460 5.4 allows invalid certificates, but they are not accepted here: an attacker in the host's place could
    /// read who sends mail to the domain.
    pub(super) async fn post(&self, uri: HttpsUri<'_>, packed: Vec<u8>) -> Result<(), String> {
        let HttpsUri { host, port, .. } = uri;
        let posting = async {
            let addresses = self.dns.addresses(host).await.map_err(|error| error.to_string())?;
            let (_, tcp) = web::connect((host, port), addresses, &self.reach, CONNECT_TIMEOUT).await?;
            self.send(tcp, uri, packed).await
        };
        timeout(TIMEOUT, posting).await.map_err(|_| format!("{host}: timed out"))?
    }

    async fn send(&self, tcp: TcpStream, uri: HttpsUri<'_>, packed: Vec<u8>) -> Result<(), String> {
        let HttpsUri { host, port, path } = uri;
        let demand = TlsDemand::Verified(vec![host.to_owned()]);
        let secured = self.tls.connect(&demand, host, tcp).await.map_err(|error| format!("{host}: {error}"))?;
        let wrong = |error: hyper::Error| format!("{host}: {error}");
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(secured.stream)).await.map_err(wrong)?;
        let named = if port == 443 { host.to_owned() } else { format!("{host}:{port}") };
        let request = Request::post(path)
            .header(header::HOST, named)
            .header(header::CONTENT_TYPE, "application/tlsrpt+gzip")
            .header(header::CONNECTION, "close")
            .body(Full::new(Bytes::from(packed)))
            .map_err(|error| error.to_string())?;
        let exchange = async {
            let response = sender.send_request(request).await.map_err(wrong)?;
            if response.status().is_success() {
                Ok(())
            } else {
                Err(format!("{host}: HTTP status {}", response.status()))
            }
        };
        tokio::pin!(connection);
        tokio::pin!(exchange);
        tokio::select! {
            done = &mut exchange => done,
            // The connection may end before the exchange has read all received data.
            _ = &mut connection => exchange.await,
        }
    }
}
