//! A connection as a protocol receives it, and the trait that protocols implement for listeners.
//!
//! PROXY header, implicit TLS and limits are handled before. A protocol gets a stream and its properties, never a
//! socket.

use std::{
    fmt,
    future::Future,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
};

pub use crate::listener::stream::{Stream, TlsInfo};
use crate::{
    listener::{ListenerSettings, admission::AddressSlot, tls::TlsSettings},
    store::BoxFuture,
};

/// A connection, ready for its protocol.
pub struct Connection {
    /// The byte stream; with TLS if the listener uses implicit TLS.
    pub stream: Stream,
    /// The client's address, from the PROXY header if there is one. IPv4 is never IPv6-mapped.
    pub peer: SocketAddr,
    /// The address that the client connected to.
    pub local: SocketAddr,
    /// Connection ID, in each log line of the connection.
    pub id: ConnectionId,
    /// For STARTTLS; `None` if the listener has no certificate and must not offer it.
    pub tls: Option<Arc<TlsSettings>>,
    /// Signals that the node is shutting down.
    pub shutdown: Shutdown,
    /// The client is in a trusted network and may authenticate without TLS.
    pub trusted: bool,
    /// The listener's settings.
    pub listener: Arc<ListenerSettings>,
    /// Must be notified when the client has authenticated.
    pub login_notifier: LoginNotifier,
}

/// Tracks whether a connection counts against the lower limit for unauthenticated connections per address.
#[derive(Clone, Default)]
pub struct LoginNotifier(pub(crate) Option<Arc<AddressSlot>>);

impl LoginNotifier {
    /// Records that the client has authenticated. Idempotent.
    pub fn logged_in(&self) {
        if let Some(seat) = &self.0 {
            seat.logged_in();
        }
    }
}

impl Connection {
    /// A connection over any transport for protocol tests: from 127.0.0.1, untrusted, without TLS. Fields can be
    /// changed afterwards.
    #[must_use]
    pub fn over(io: impl AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static, shutdown: Shutdown) -> Self {
        let home = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
        Self {
            stream: Stream::from_io(io),
            peer: home,
            local: home,
            id: ConnectionId::next(),
            tls: None,
            shutdown,
            trusted: false,
            listener: Arc::new(ListenerSettings::new("test", home)),
            login_notifier: LoginNotifier::default(),
        }
    }

    /// Whether credentials may be sent over this connection: TLS is active, or the network is trusted.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.trusted || self.stream.tls().is_some()
    }
}

/// A connection ID that is unique across gateways: a random number per process, and a counter.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ConnectionId {
    process: u32,
    count: u64,
}

impl ConnectionId {
    /// A fresh id.
    #[must_use]
    pub fn next() -> Self {
        static PROCESS: LazyLock<u32> = LazyLock::new(|| {
            let bytes = uuid::Uuid::new_v4().into_bytes();
            u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
        });
        static COUNT: AtomicU64 = AtomicU64::new(1);
        Self { process: *PROCESS, count: COUNT.fetch_add(1, Ordering::Relaxed) }
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}{:06x}", self.process, self.count)
    }
}

impl fmt::Debug for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Starts draining; owned by the code that stops the process.
#[derive(Debug)]
pub struct DrainHandle(watch::Sender<bool>);

/// A session's view of the drain state.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl DrainHandle {
    /// A handle, and the receiver for the sessions.
    #[must_use]
    pub fn new() -> (Self, Shutdown) {
        let (sender, receiver) = watch::channel(false);
        (Self(sender), Shutdown(receiver))
    }

    /// Notifies all sessions. Idempotent.
    pub fn begin(&self) {
        self.0.send_replace(true);
    }
}

impl Shutdown {
    /// Whether draining has begun.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        *self.0.borrow()
    }

    /// Resolves when draining begins; never if the handle is dropped without that. Cancel-safe.
    pub fn draining(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut receiver = self.0.clone();
        async move {
            if receiver.wait_for(|draining| *draining).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Why a listener refuses a connection before its protocol starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The connection limit of the listener or of the process is reached.
    TooManyConnections,
    /// The connection limit of this address is reached.
    TooManyFromAddress,
    /// The node is shutting down.
    Draining,
    /// The client's address is banned.
    Banned,
}

impl Refusal {
    /// The label in metrics and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::TooManyConnections => "too_many_connections",
            Self::TooManyFromAddress => "too_many_from_address",
            Self::Draining => "draining",
            Self::Banned => "banned",
        }
    }
}

/// A protocol that a listener can serve.
pub trait Protocol: Send + Sync + 'static {
    /// In lower case, for metrics and logs: `smtp`, `imap`, `pop3`.
    fn name(&self) -> &'static str;

    /// Serves one connection to its end. The session must end soon after [`Shutdown::draining`] resolves; otherwise it
    /// is aborted at the end of the listener's drain time.
    fn serve(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, ()>;

    /// The line, with CRLF, that a refused client gets instead of a greeting.
    fn refusal(&self, why: Refusal) -> &'static str;
}
