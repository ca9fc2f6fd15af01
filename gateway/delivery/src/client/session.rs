//! An open SMTP session: its peer, its capabilities and its state.

use std::net::SocketAddr;

use securanet_gateway::model::{Address, outbound::Outcome};

use super::{
    Client, OpenFailure, capability::Capabilities, connection::Connection, failure::ANSWER_BYTES_MAX, open,
    reply::Reply, settings::Timeouts,
};
use crate::route::Hop;

/// The state before the next transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    /// No transaction is active.
    Ready,
    /// A transaction was begun and not finished: RSET is needed.
    MustReset,
    /// The connection cannot be used any more.
    Broken,
}

/// A connection after EHLO and, where required, STARTTLS and AUTH.
pub struct Session {
    pub(super) connection: Connection,
    pub(super) capabilities: Capabilities,
    /// The server's identity was verified.
    pub(super) authenticated: bool,
    /// The host's name without its address, as in [`Hop::name`].
    pub(super) name: String,
    pub(super) host: String,
    /// The host's addresses that were not tried.
    pub(super) other_addresses: Vec<SocketAddr>,
    pub(super) tls: String,
    pub(super) timeouts: Timeouts,
    /// Use BDAT if the server offers it.
    pub(super) chunking: bool,
    /// Number of transactions, and its limit.
    pub(super) used: u32,
    pub(super) used_max: u32,
    pub(super) state: State,
}

impl Session {
    /// Connects to a host and prepares the session for mail. The host's addresses are tried in order.
    ///
    /// If opportunistic TLS fails, a new connection without TLS is made (RFC 7435).
    ///
    /// # Errors
    /// [`OpenFailure`]; the next host may work.
    pub async fn open(hop: &Hop, client: &Client) -> Result<Self, OpenFailure> {
        open::open(hop, client).await
    }

    /// Checks whether a host responds to SMTP: connection, greeting, EHLO, QUIT.
    ///
    /// # Errors
    /// [`OpenFailure`].
    pub async fn probe(hop: &Hop, client: &Client) -> Result<(), OpenFailure> {
        open::probe(hop, client).await
    }

    /// The extensions that the server offers.
    #[must_use]
    pub const fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    /// The host's name, as in [`Hop::name`].
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The host's addresses that were not tried, in order.
    #[must_use]
    pub fn other_addresses(&self) -> &[SocketAddr] {
        &self.other_addresses
    }

    /// `name [address]:port`.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// TLS version, cipher and whether the certificate was verified; or why there is no TLS.
    #[must_use]
    pub fn tls(&self) -> &str {
        &self.tls
    }

    /// Whether another message may be sent over it.
    #[must_use]
    pub fn reusable(&self) -> bool {
        self.state != State::Broken && self.used < self.used_max
    }

    /// Whether the server accepts a recipient of a message from the null sender. Only QUIT may follow.
    ///
    /// # Errors
    /// The reason, if the server neither accepted nor rejected the address itself.
    pub async fn accepts(&mut self, address: &Address) -> Result<bool, String> {
        self.state = State::MustReset;
        let utf8 = if address.needs_utf8() { " SMTPUTF8" } else { "" };
        let sender = self.request(&format!("MAIL FROM:<>{utf8}\r\n")).await?;
        if !sender.is_positive() {
            return Err(sender.text(ANSWER_BYTES_MAX));
        }
        let reply = self.request(&format!("RCPT TO:<{address}>\r\n")).await?;
        // X.7.x is about this client, not about the address (RFC 3463 3.8).
        let is_unknown = reply.is_permanent() && !matches!(reply.detail(), Some((7, _)));
        if reply.is_positive() || is_unknown { Ok(reply.is_positive()) } else { Err(reply.text(ANSWER_BYTES_MAX)) }
    }

    async fn request(&mut self, line: &str) -> Result<Reply, String> {
        let within = self.timeouts.recipient;
        self.connection.write(line.as_bytes(), within).await.map_err(|error| error.to_string())?;
        self.connection.reply(within).await.map_err(|error| error.to_string())
    }

    /// Sends QUIT, waits briefly for the reply and closes the connection.
    pub async fn quit(mut self) {
        let within = self.timeouts.quit;
        if self.state != State::Broken && self.connection.write(b"QUIT\r\n", within).await.is_ok() {
            let _ = self.connection.reply(within).await;
        }
        self.connection.close(within).await;
    }
}

impl OpenFailure {
    /// Whether it is a local error, so that other hosts would fail too.
    #[must_use]
    pub const fn is_local_error(&self) -> bool {
        matches!(self.outcome, Outcome::NotTried { .. })
    }
}
