//! Sets up a connection between `accept` and its protocol.
//!
//! Every step has a timeout, so that a peer that sends nothing occupies a connection slot only for a limited time.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::BytesMut;
use ipnet::IpNet;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, timeout},
};
use tracing::Instrument;

use crate::{
    listener::{
        ConnectionLimit, ListenerSettings,
        admission::{AddressSlot, Admission, ConnectionSlot},
        connection::{Connection, ConnectionId, LoginNotifier, Protocol, Refusal, Shutdown, Stream},
        proxy::{self, Header, Source},
        tls::TlsSettings,
    },
    metric,
    protection::Protection,
};

/// A proxy sends its header in its first segment. The specification requires a timeout of at least three seconds.
const PROXY_HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// A refusal is one segment into an empty buffer. A client that does not accept it in this time does not read.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Probes keep a silent connection open at load balancers, which drop it after four minutes or more, and detect a dead
/// peer after about twelve minutes. Longer than the interval of IDLE's responses, so that a phone is not woken twice.
const KEEPALIVE: Duration = Duration::from_secs(150);
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(60);

/// State that a listener shares with the setup of its connections.
#[derive(Clone)]
pub(crate) struct ConnectionSetup {
    pub(crate) settings: Arc<ListenerSettings>,
    pub(crate) tls: Option<Arc<TlsSettings>>,
    pub(crate) protocol: Arc<dyn Protocol>,
    pub(crate) shutdown: Shutdown,
    pub(crate) admission: Arc<Admission>,
    /// Shared by all listeners of the process.
    pub(crate) process: ConnectionLimit,
    pub(crate) protection: Option<Arc<Protection>>,
}

/// The slots that a connection occupies in the limits of its listener and of the process.
pub(crate) struct ConnectionSlots {
    _listener: ConnectionSlot,
    _process: ConnectionSlot,
}

/// Why a connection was closed before its protocol started.
#[derive(Debug, thiserror::Error)]
enum SetupFailure {
    #[error("{}", .0.name())]
    Refused(Refusal),
    #[error("PROXY header: {0}")]
    ProxyHeader(io::Error),
    #[error("TLS handshake: {0}")]
    Handshake(io::Error),
    #[error("connection failed: {0}")]
    Broken(io::Error),
}

impl ConnectionSetup {
    /// Sets up a connection and serves it to its end.
    pub(crate) async fn run(
        self: Arc<Self>,
        tcp: TcpStream,
        transport_peer: SocketAddr,
        connection_slots: ConnectionSlots,
    ) {
        let id = ConnectionId::next();
        let listener = self.settings.name.as_str();
        let protocol = self.protocol.name();
        let span = tracing::info_span!("connection", %id, protocol, listener, peer = tracing::field::Empty);
        async {
            if let Err(failure) = self.admit(tcp, transport_peer, id).await {
                tracing::debug!(peer = %transport_peer.ip(), reason = %failure, "connection closed before its protocol started");
                self.count(&failure);
            }
        }
        .instrument(span)
        .await;
        drop(connection_slots);
    }

    /// Reserves slots for an accepted connection.
    pub(crate) fn connection_slots(&self) -> Result<ConnectionSlots, Refusal> {
        Ok(ConnectionSlots {
            _listener: self.admission.connection_slot()?,
            _process: self.process.0.connection_slot()?,
        })
    }

    /// Reserves slots for a client's address. That of the process is held until the session ends.
    fn address_slots(&self, address: IpAddr) -> Result<(LoginNotifier, Option<AddressSlot>), Refusal> {
        let of_process = self.process.0.address_slot(address)?;
        Ok((LoginNotifier(Some(Arc::new(self.admission.address_slot(address)?))), Some(of_process)))
    }

    async fn admit(&self, tcp: TcpStream, transport_peer: SocketAddr, id: ConnectionId) -> Result<(), SetupFailure> {
        prepare(&tcp);
        let here = tcp.local_addr().map_err(SetupFailure::Broken)?;
        let from_proxy = contains(&self.settings.proxy_networks, transport_peer.ip());
        let (stream, source) = if from_proxy {
            read_header(tcp).await.map_err(SetupFailure::ProxyHeader)?
        } else {
            (Stream::from_tcp(tcp), Source::Transport)
        };
        let (peer, local) = match source {
            Source::Client { peer, local } => (peer, local),
            Source::Transport => (canonical(transport_peer), canonical(here)),
        };
        tracing::Span::current().record("peer", tracing::field::display(peer.ip()));
        let trusted = contains(&self.settings.trusted_networks, peer.ip());
        let proxy_itself = from_proxy && source == Source::Transport;
        let address_slots = match &self.protection {
            Some(protection) if !proxy_itself && protection.is_banned(peer.ip()) => Err(Refusal::Banned),
            _ if trusted || proxy_itself => Ok((LoginNotifier::default(), None)),
            _ => self.address_slots(peer.ip()),
        };
        let (login_notifier, of_process) = match address_slots {
            Ok(address_slots) => address_slots,
            Err(why) => {
                self.log_refusal(why, peer.ip());
                return Err(self.refuse(stream, why).await);
            }
        };
        let stream = self.secure(stream).await?;
        let open = metric::OpenConnection::new(self.protocol.name(), &self.settings.name);
        tracing::debug!(%local, "connection opened");
        let connection = Connection {
            stream,
            peer,
            local,
            id,
            tls: self.tls.clone(),
            shutdown: self.shutdown.clone(),
            trusted,
            listener: self.settings.clone(),
            login_notifier: login_notifier.clone(),
        };
        self.protocol.clone().serve(connection).await;
        tracing::debug!("connection closed");
        drop((open, login_notifier, of_process));
        Ok(())
    }

    async fn secure(&self, stream: Stream) -> Result<Stream, SetupFailure> {
        match &self.tls {
            Some(tls) if self.settings.implicit_tls => stream.start_tls(tls).await.map_err(SetupFailure::Handshake),
            _ => Ok(stream),
        }
    }

    /// Sends the refusal. With implicit TLS nothing is sent: a handshake would cost the server more than the client.
    async fn refuse(&self, mut stream: Stream, why: Refusal) -> SetupFailure {
        if !self.settings.implicit_tls {
            let line = self.protocol.refusal(why);
            let written = async {
                stream.write_all(line.as_bytes()).await?;
                stream.shutdown().await
            };
            let _ = timeout(REFUSAL_TIMEOUT, written).await;
        }
        SetupFailure::Refused(why)
    }

    /// Logs which limit was reached, and what to do if the clients are legitimate.
    pub(crate) fn log_refusal(&self, why: Refusal, client: IpAddr) {
        if !self.admission.should_log(why, Instant::now()) {
            return;
        }
        let settings = &self.settings;
        match why {
            Refusal::TooManyConnections => tracing::warn!(
                listener = settings.name, %client, connections_max = settings.connections_max,
                "connections refused, connection limit of the listener or the process reached: \
                 raise connections_max, or the limit of open files"
            ),
            Refusal::TooManyFromAddress => tracing::warn!(
                listener = settings.name, %client,
                connections_per_address_max = settings.connections_per_address_max,
                unauthenticated_per_address_max = settings.unauthenticated_per_address_max,
                "connections refused, connection limit of the client's address reached: \
                 for your own relay or webmail, raise the limit or add it to trusted_networks; \
                 for a proxy, use the PROXY protocol"
            ),
            Refusal::Banned => {
                tracing::info!(listener = settings.name, %client, "connections of banned addresses refused")
            }
            Refusal::Draining => {}
        }
    }

    fn count(&self, failure: &SetupFailure) {
        let reason = match failure {
            SetupFailure::Refused(why) => why.name(),
            SetupFailure::ProxyHeader(_) => "proxy_header",
            SetupFailure::Handshake(_) => "tls_handshake",
            SetupFailure::Broken(_) => "broken",
        };
        metric::connection_refused(self.protocol.name(), &self.settings.name, reason);
    }
}

/// Sends the refusal without waiting, for a connection that has no task yet, and closes it.
pub(crate) fn refuse_without_waiting(tcp: TcpStream, line: &'static str) {
    use std::io::Write;
    // A line fits into the empty buffer of a new socket. If it does not, the connection is just closed.
    if let Ok(mut tcp) = tcp.into_std() {
        let _ = tcp.write(line.as_bytes());
    }
}

fn prepare(tcp: &TcpStream) {
    // Replies are buffered by the session. With Nagle's algorithm, the last segment of each would wait for an
    // acknowledgement.
    let _ = tcp.set_nodelay(true);
    let keepalive = socket2::TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_PERIOD);
    let _ = socket2::SockRef::from(tcp).set_tcp_keepalive(&keepalive);
}

async fn read_header(mut tcp: TcpStream) -> io::Result<(Stream, Source)> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "PROXY header not received in time");
    let (header, mut bytes) = timeout(PROXY_HEADER_TIMEOUT, read_until_header(&mut tcp)).await.map_err(late)??;
    let first = bytes.split_off(header.size_bytes).freeze();
    Ok((Stream::from_proxied_tcp(tcp, first), header.source))
}

async fn read_until_header(io: &mut (impl AsyncRead + Unpin)) -> io::Result<(Header, BytesMut)> {
    let mut bytes = BytesMut::with_capacity(512);
    loop {
        if io.read_buf(&mut bytes).await? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "connection closed within the PROXY header"));
        }
        // The parser limits the header size, which limits the buffer too.
        match proxy::parse(&bytes) {
            Ok(Some(header)) => return Ok((header, bytes)),
            Ok(None) => {}
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
        }
    }
}

fn contains(networks: &[IpNet], address: IpAddr) -> bool {
    let address = address.to_canonical();
    networks.iter().any(|network| network.contains(&address))
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
