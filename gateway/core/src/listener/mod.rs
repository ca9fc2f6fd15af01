//! Listening sockets, and everything that happens before a protocol takes over a connection.
//!
//! Order of events: the connection is accepted; counted against the limits of the listener and of the process; the
//! PROXY header is read if the peer is a configured proxy; the client's address (behind a proxy: the one in the header) is
//! checked against the bans and its limit; implicit TLS is started; the protocol takes over. Each step has a timeout.
//! The listener owns the tasks of its connections and joins them when it drains.

pub(crate) mod admission;
pub(crate) mod certificate;
pub mod connection;
pub(crate) mod connection_setup;
pub mod handshake;
pub mod line;
pub mod progress;
pub mod proxy;
pub mod socket;
pub(crate) mod stream;
pub mod tls;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use ipnet::IpNet;
use tokio::{
    net::{TcpListener, TcpStream},
    task::{JoinError, JoinSet},
};

use crate::{
    config::error::SetupError,
    listener::{
        admission::{Admission, Limits},
        connection::{Protocol, Refusal, Shutdown},
        connection_setup::ConnectionSetup,
        tls::TlsSettings,
    },
    metric,
    protection::Protection,
};

/// Pause after `accept` failed (usually because of missing file descriptors), since it would fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Handling of a bare LF or CR in message data (SMTP).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BareNewline {
    /// It is converted to CRLF. A single dot on the resulting line is content.
    #[default]
    Normalise,
    /// The message is refused with 550 5.6.11, and the connection closed.
    Reject,
}

/// A listener, as configured.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenerSettings {
    /// Its name in logs, metrics and errors.
    pub name: String,
    /// The address to bind; port 0 selects a free port.
    pub address: SocketAddr,
    /// TLS from the first byte (RFC 8314), instead of STARTTLS.
    pub implicit_tls: bool,
    /// Peers in these networks are proxies: each of their connections must begin with a PROXY header. From any other
    /// peer, a PROXY header is a protocol error.
    pub proxy_networks: Vec<IpNet>,
    /// Clients in these networks may authenticate without TLS (old devices); empty by default.
    pub trusted_networks: Vec<IpNet>,
    /// Concurrent connections in total.
    pub connections_max: usize,
    /// Concurrent connections per IPv4 address or IPv6 /64. Not applied to trusted networks and proxies.
    pub connections_per_address_max: usize,
    /// Of these, unauthenticated connections; for protocols with authentication.
    pub unauthenticated_per_address_max: usize,
    /// Handling of a bare LF or CR in message data.
    pub bare_newline: BareNewline,
    /// The same for some client networks; the first match applies.
    pub bare_newline_networks: Vec<(IpNet, BareNewline)>,
    /// Time for sessions to end after draining has begun. Then they are aborted.
    pub drain: Duration,
}

impl ListenerSettings {
    /// A listener with the defaults: STARTTLS, no proxies, no trusted networks, 10,000 connections, 50 per address,
    /// bare newlines normalised, 20 s to drain.
    #[must_use]
    pub fn new(name: &str, address: SocketAddr) -> Self {
        Self {
            name: name.to_owned(),
            address,
            implicit_tls: false,
            proxy_networks: Vec::new(),
            trusted_networks: Vec::new(),
            connections_max: 10_000,
            connections_per_address_max: 50,
            unauthenticated_per_address_max: usize::MAX,
            bare_newline: BareNewline::default(),
            bare_newline_networks: Vec::new(),
            drain: Duration::from_secs(20),
        }
    }

    /// Handling of a bare LF or CR from this client.
    #[must_use]
    pub fn bare_newline_for(&self, client: IpAddr) -> BareNewline {
        let own = self.bare_newline_networks.iter().find(|(network, _)| network.contains(&client));
        own.map_or(self.bare_newline, |(_, meaning)| *meaning)
    }
}

/// A connection limit that several listeners share, such as that of the process: connections use file descriptors,
/// which the store needs too.
#[derive(Clone)]
pub struct ConnectionLimit(pub(crate) Arc<Admission>);

impl ConnectionLimit {
    /// A limit of which one address may use half.
    #[must_use]
    pub fn new(connections_max: usize) -> Self {
        let per_address = (connections_max / 2).max(1);
        Self(Admission::new(Limits { total: connections_max, per_address, unauthenticated_per_address: per_address }))
    }
}

/// A listening socket with its protocol.
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    connection_setup: Arc<ConnectionSetup>,
}

impl Listener {
    /// Binds the socket. Connections are accepted by [`Self::serve`]. Call it inside a tokio runtime. Only the limits
    /// of the listener apply, unless [`Self::within`] adds that of the process.
    ///
    /// # Errors
    /// [`SetupError`] names the listener and the remedy.
    pub fn bind(
        settings: ListenerSettings,
        tls: Option<Arc<TlsSettings>>,
        protocol: Arc<dyn Protocol>,
        shutdown: Shutdown,
    ) -> Result<Self, SetupError> {
        if settings.implicit_tls && tls.is_none() {
            return Err(SetupError::NoCertificate { listener: settings.name });
        }
        let failed = |source: io::Error| SetupError::Bind {
            listener: settings.name.clone(),
            address: settings.address,
            remedy: remedy(&source),
            source,
        };
        let socket = socket::listen(settings.address).map_err(failed)?;
        let address = socket.local_addr().map_err(failed)?;
        let admission = Admission::new(Limits {
            total: settings.connections_max,
            per_address: settings.connections_per_address_max,
            unauthenticated_per_address: settings.unauthenticated_per_address_max,
        });
        let process = ConnectionLimit::new(usize::MAX);
        let connection_setup = ConnectionSetup {
            settings: Arc::new(settings),
            tls,
            protocol,
            shutdown,
            admission,
            process,
            protection: None,
        };
        Ok(Self { socket, address, connection_setup: Arc::new(connection_setup) })
    }

    /// Adds a limit that is shared with other listeners.
    #[must_use]
    pub fn within(self, process: &ConnectionLimit) -> Self {
        let connection_setup =
            ConnectionSetup { process: process.clone(), ..ConnectionSetup::clone(&self.connection_setup) };
        Self { connection_setup: Arc::new(connection_setup), ..self }
    }

    /// Refuses banned addresses, except those in trusted networks.
    #[must_use]
    pub fn with_bans(self, protection: Arc<Protection>) -> Self {
        let connection_setup =
            ConnectionSetup { protection: Some(protection), ..ConnectionSetup::clone(&self.connection_setup) };
        Self { connection_setup: Arc::new(connection_setup), ..self }
    }

    /// The bound address.
    #[must_use]
    pub const fn local_address(&self) -> SocketAddr {
        self.address
    }

    /// Serves connections until draining begins. Then it closes the socket, waits for the sessions, and aborts those
    /// that have not ended within the listener's drain time.
    pub async fn serve(self) {
        let name = self.connection_setup.settings.name.clone();
        let protocol = self.connection_setup.protocol.name();
        metric::listening(protocol, &name);
        tracing::info!(listener = name, address = %self.address, protocol, "listening");
        let mut sessions = JoinSet::new();
        let draining = self.connection_setup.shutdown.draining();
        tokio::pin!(draining);
        loop {
            tokio::select! {
                biased;
                () = &mut draining => break,
                Some(ended) = sessions.join_next() => note_panic(ended),
                accepted = self.socket.accept() => match accepted {
                    Ok((tcp, peer)) => self.admit(tcp, peer, &mut sessions),
                    Err(error) => {
                        metric::accept_failed(&name);
                        tracing::warn!(listener = name, %error, "connection not accepted");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        self.drain(sessions).await;
    }

    fn admit(&self, tcp: TcpStream, peer: SocketAddr, sessions: &mut JoinSet<()>) {
        match self.connection_setup.connection_slots() {
            Ok(connection_slots) => {
                sessions.spawn(self.connection_setup.clone().run(tcp, peer, connection_slots));
            }
            Err(why) => {
                self.connection_setup.log_refusal(why, peer.ip());
                self.refuse(tcp, why);
            }
        }
    }

    fn refuse(&self, tcp: TcpStream, why: Refusal) {
        let settings = &self.connection_setup.settings;
        let protocol = &self.connection_setup.protocol;
        metric::connection_refused(protocol.name(), &settings.name, why.name());
        // With implicit TLS, the client could not parse a plaintext line.
        let line = if settings.implicit_tls { "" } else { protocol.refusal(why) };
        connection_setup::refuse_without_waiting(tcp, line);
    }

    async fn drain(self, mut sessions: JoinSet<()>) {
        // Connections in the queue get a reply instead of a reset.
        while let Some(Ok((tcp, _))) = self.socket.accept().now_or_never() {
            self.refuse(tcp, Refusal::Draining);
        }
        drop(self.socket);
        let settings = &self.connection_setup.settings;
        let all = async {
            while let Some(ended) = sessions.join_next().await {
                note_panic(ended);
            }
        };
        if tokio::time::timeout(settings.drain, all).await.is_err() {
            tracing::warn!(
                listener = settings.name,
                sessions = sessions.len(),
                "sessions aborted at the end of the drain time"
            );
        }
        sessions.shutdown().await;
        tracing::info!(listener = settings.name, "listener closed");
    }
}

/// Logs a session that panicked. The client only sees a closed connection.
fn note_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "session panicked, please report this bug");
    }
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "stop the process that uses this port, or choose another port",
        io::ErrorKind::PermissionDenied => "ports below 1024 need the capability CAP_NET_BIND_SERVICE",
        io::ErrorKind::AddrNotAvailable => "use an address of this machine",
        _ => "check the address",
    }
}
