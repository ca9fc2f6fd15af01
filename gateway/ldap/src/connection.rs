//! One TLS connection to an LDAP server, with one request at a time.
//!
//! After any error but [`LdapError::Refused`] the connection must be dropped. Callers limit the time of opening and of a
//! bind; a search has a time limit for each page, and limits for its entries and bytes.

use std::{io, net::SocketAddr, time::Duration};

use rustls::pki_types::ServerName;
use securanet_gateway::model::source::Server;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use zeroize::Zeroizing;

use crate::{
    grammar::{
        Malformed,
        ber::{self, Header},
        control::Control,
        request::{Request, Search},
        response::{Body, Outcome, RawEntry, Response},
        update::Update,
    },
    metric,
};

/// Size of one response: a group with 100,000 members has about 10 MB.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Entries in a page. OpenLDAP often allows 500, Active Directory 1,000.
const PAGE_ENTRIES: i64 = 500;
const BIND_RESULT: u8 = 0x61;

/// What a search may still return, and how long each of its pages may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    responses: usize,
    bytes: usize,
    page_time: Duration,
}

impl Budget {
    /// For a few entries.
    pub(crate) const SMALL: Self = Self { responses: 200, bytes: 1024 * 1024, page_time: Duration::from_secs(10) };
    /// For all entries of a source.
    pub(crate) const LARGE: Self = Self { responses: 500_000, bytes: 1 << 30, page_time: Duration::from_secs(60) };
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LdapError {
    #[error("{0}")]
    Connect(io::Error),
    #[error("{0}")]
    Tls(io::Error),
    #[error("connection lost: {0}")]
    Lost(#[from] io::Error),
    #[error("no response in time")]
    Timeout,
    #[error("invalid response: {0}")]
    Malformed(#[from] Malformed),
    #[error("the response has more entries or bytes than allowed")]
    TooLarge,
    #[error("{0}")]
    Refused(Outcome),
}

/// A connection.
pub(crate) struct Connection<S = TlsStream<TcpStream>> {
    stream: S,
    input: Vec<u8>,
    id: i64,
}

impl Connection {
    /// Connects to the first of the addresses that accepts, and starts TLS.
    pub(crate) async fn open(server: &Server, addresses: &[SocketAddr], tls: &TlsConnector) -> Result<Self, LdapError> {
        let mut stream = TcpStream::connect(addresses).await.map_err(LdapError::Connect)?;
        stream.set_nodelay(true)?;
        if server.start_tls {
            // Anything after the response is dropped with this buffer, so it cannot pass for protected data.
            let outcome = Connection::over(&mut stream).result_of(Request::StartTls).await?.1;
            if outcome.code != Outcome::SUCCESS {
                return Err(LdapError::Tls(io::Error::other(format!("StartTLS refused: {outcome}"))));
            }
        }
        let name =
            ServerName::try_from(server.host.clone()).map_err(|error| LdapError::Tls(io::Error::other(error)))?;
        Ok(Self::over(tls.connect(name, stream).await.map_err(LdapError::Tls)?))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(crate) const fn over(stream: S) -> Self {
        Self { stream, input: Vec::new(), id: 0 }
    }

    /// A simple bind. An empty password is not sent: servers would take it for an anonymous bind (RFC 4513 5.1.2).
    pub(crate) async fn bind(&mut self, name: &str, password: &[u8]) -> Result<Outcome, LdapError> {
        if name.is_empty() || password.is_empty() {
            return Ok(Outcome { code: Outcome::INVALID_CREDENTIALS, text: "empty name or password".to_owned() });
        }
        match self.result_of(Request::Bind(name, password)).await? {
            (BIND_RESULT, outcome) => Ok(outcome),
            _ => Err(Malformed("a bind has the response of another request").into()),
        }
    }

    /// Changes an entry.
    pub(crate) async fn update(&mut self, update: &Update) -> Result<Outcome, LdapError> {
        let result = timeout(Budget::SMALL.page_time, self.result_of(Request::Update(update))).await;
        Ok(result.map_err(|_| LdapError::Timeout)??.1)
    }

    /// A search with few results.
    pub(crate) async fn search(&mut self, search: &Search) -> Result<Vec<RawEntry>, LdapError> {
        Ok(self.page(search, &[], &mut Budget::SMALL.clone()).await?.0)
    }

    /// The page of a search after a cookie, and the next cookie, which is empty after the last page.
    pub(crate) async fn next_page(
        &mut self,
        search: &Search,
        control: Option<Control>,
        cookie: Vec<u8>,
        budget: &mut Budget,
    ) -> Result<(Vec<RawEntry>, Vec<u8>), LdapError> {
        let controls: Vec<_> = [Control::Paging { size: PAGE_ENTRIES, cookie }].into_iter().chain(control).collect();
        let (entries, controls) = self.page(search, &controls, budget).await?;
        let cookie = |control| if let Control::Paging { cookie, .. } = control { Some(cookie) } else { None };
        Ok((entries, controls.into_iter().find_map(cookie).unwrap_or_default()))
    }

    /// One search request: its entries, and the controls of its result. Referrals are ignored.
    pub(crate) async fn page(
        &mut self,
        search: &Search,
        controls: &[Control],
        budget: &mut Budget,
    ) -> Result<(Vec<RawEntry>, Vec<Control>), LdapError> {
        let time = budget.page_time;
        let read = async {
            self.begin_search(search, controls).await?;
            let mut entries = Vec::new();
            loop {
                let Response { body, controls, .. } = self.receive(budget).await?;
                match body {
                    Body::Entry(entry) => entries.push(entry),
                    Body::Reference => {}
                    Body::Done(_, outcome) if outcome.code == Outcome::SUCCESS => return Ok((entries, controls)),
                    Body::Done(_, outcome) => return Err(LdapError::Refused(outcome)),
                }
            }
        };
        timeout(time, read).await.unwrap_or(Err(LdapError::Timeout))
    }

    /// Sends a search without reading its responses.
    pub(crate) async fn begin_search(&mut self, search: &Search, controls: &[Control]) -> Result<(), LdapError> {
        metric::searched();
        self.send(Request::Search(search, controls)).await
    }

    async fn result_of(&mut self, request: Request<'_>) -> Result<(u8, Outcome), LdapError> {
        self.send(request).await?;
        match self.receive(&mut Budget::SMALL.clone()).await?.body {
            Body::Done(tag, outcome) => Ok((tag, outcome)),
            Body::Entry(_) | Body::Reference => Err(Malformed("an entry without a search").into()),
        }
    }

    async fn send(&mut self, request: Request<'_>) -> Result<(), LdapError> {
        self.id = self.id % i64::from(i32::MAX) + 1;
        self.stream.write_all(&Zeroizing::new(request.encode(self.id))).await?;
        Ok(self.stream.flush().await?)
    }

    /// The next response to the last request.
    pub(crate) async fn receive(&mut self, budget: &mut Budget) -> Result<Response, LdapError> {
        let size_bytes = loop {
            match Header::parse(&self.input)? {
                Some(header) if header.tag != ber::SEQUENCE => return Err(Malformed("it is not LDAP").into()),
                Some(header) if header.total_bytes > budget.bytes.min(RESPONSE_BYTES_MAX) || budget.responses == 0 => {
                    return Err(LdapError::TooLarge);
                }
                Some(header) if header.total_bytes <= self.input.len() => break header.total_bytes,
                _ => self.fill().await?,
            }
        };
        (budget.responses, budget.bytes) = (budget.responses - 1, budget.bytes - size_bytes);
        let response = Response::decode(&self.input[..size_bytes])?;
        self.input.drain(..size_bytes);
        match response.body {
            _ if response.id == self.id => Ok(response),
            Body::Done(_, outcome) if response.id == 0 => {
                Err(io::Error::other(format!("closed with {outcome}")).into())
            }
            _ => Err(Malformed("a response has the id of another request").into()),
        }
    }

    async fn fill(&mut self) -> io::Result<()> {
        let mut piece = vec![0; 16 * 1024];
        match self.stream.read(&mut piece).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => {
                self.input.extend_from_slice(&piece[..count]);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    fn response(id: i64, body: Body) -> Vec<u8> {
        Response { id, body, controls: Vec::new() }.encode()
    }

    fn done(tag: u8, code: i64) -> Body {
        Body::Done(tag, Outcome { code, text: String::new() })
    }

    /// A connection to a server that sends these bytes so often, and then nothing.
    fn scripted(bytes: Vec<u8>, times: usize) -> Connection<DuplexStream> {
        let (client, mut server) = duplex(64 * 1024);
        tokio::spawn(async move {
            for _ in 0..times {
                server.write_all(&bytes).await.ok()?;
            }
            std::future::pending::<Option<()>>().await
        });
        Connection::over(client)
    }

    #[tokio::test(start_paused = true)]
    async fn hostile_responses_end_the_request() {
        let entry = response(1, Body::Entry(RawEntry::default()));
        let mut nested = ber::number(ber::INTEGER, 1);
        nested.extend([0x64, 0x84, 0, 0x09, 0x27, 0xc0]);
        nested.extend(
            (1..=100_000_u32)
                .flat_map(|level| [[0x30, 0x84].as_slice(), &(600_000 - 6 * level).to_be_bytes()].concat()),
        );
        for (bytes, times, expected) in [
            (entry.clone(), usize::MAX, "more entries or bytes"),
            (response(1, Body::Reference), usize::MAX, "more entries or bytes"),
            (vec![0x30, 0x84, 0xff, 0xff, 0xff, 0xff], 1, "more entries or bytes"),
            (vec![0x30, 0x80], usize::MAX, "indefinite"),
            (ber::element(ber::SEQUENCE, &nested), 1, "unexpected tag"),
            (b"220 mail.example ESMTP\r\n".to_vec(), 1, "not LDAP"),
            (response(2, done(0x65, 0)), 1, "id of another request"),
            (response(0, done(0x78, 52)), 1, "closed with LDAP result 52"),
            ([entry.clone(), response(1, done(0x65, 4))].concat(), 1, "LDAP result 4"),
            (entry, 3, "no response in time"),
        ] {
            let error = scripted(bytes, times).search(&Search::entry("", &[])).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error} instead of {expected}");
        }
    }

    #[tokio::test]
    async fn bind_succeeds_only_with_a_password_and_its_own_response() {
        let bind = async |tag, password| scripted(response(1, done(tag, 0)), 1).bind("cn=ann", password).await;
        assert_eq!(bind(BIND_RESULT, b"x").await.unwrap().code, Outcome::SUCCESS);
        assert_eq!(bind(BIND_RESULT, b"").await.unwrap().code, Outcome::INVALID_CREDENTIALS);
        assert!(bind(0x65, b"x").await.is_err());
    }
}
