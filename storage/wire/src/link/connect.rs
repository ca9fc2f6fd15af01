//! Client side of connections between nodes. A [`Peer`] connects on first use, and reconnects after a failure.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, pki_types::ServerName};
use securanet_model::ReplicaId;
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint};

use super::{AdmissionCheck, Credentials, Identity, LinkError, NodeName, addresses::Addresses, error::explain, level};

/// A node that does not respond within this time is tried again later: two round trips on the longest supported link,
/// 300 ms, plus the delay of a queue or a busy machine. The lookup of its name does not count.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of HTTP/2 pings, and time to wait for their replies.
const PING_INTERVAL: Duration = Duration::from_millis(500);
const PING_INTERVAL_SELDOM: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the reply to a ping that waits behind content: two windows of a stream at 128 kbit/s.
pub(crate) const PING_TIMEOUT_BEHIND_CONTENT: Duration = Duration::from_secs(150);
/// Such a connection is broken when TCP gets no acknowledgement for this long.
const UNACKNOWLEDGED_MILLIS_MAX: u32 = 10_000;
/// Bytes that the peer may send ahead, per stream and per connection: a megabyte takes 80 ms at 100 Mbit/s.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// The peer that is expected at an address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ExpectedPeer {
    /// Any node of this cluster.
    Anyone,
    /// The node with this name.
    Node(NodeName),
    /// The store with this name and at least this replica id: not an old process that still runs on its former disk.
    Store(NodeName, ReplicaId),
}

impl ExpectedPeer {
    fn check(&self, address: &str, found: &Identity) -> Result<(), LinkError> {
        let address = || address.to_owned();
        match self {
            Self::Node(expected) | Self::Store(expected, _) if found.node != *expected => {
                Err(LinkError::WrongNode { address: address(), found: found.node.clone(), expected: expected.clone() })
            }
            Self::Store(node, expected) => match found.replica.filter(|found| found < expected) {
                Some(found) => {
                    Err(LinkError::Replaced { address: address(), node: node.clone(), found, expected: *expected })
                }
                None => Ok(()),
            },
            Self::Anyone | Self::Node(_) => Ok(()),
        }
    }
}

/// When a connection sends HTTP/2 pings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pings {
    /// Always, because requests are always waiting on it.
    Always,
    /// While requests are active; a broken connection is noticed with the next request.
    WhileBusy,
    /// At a low rate while requests are active, because they have their own deadlines and frequent pings would cost
    /// more than the traffic.
    Seldom,
    /// Like [`Self::Seldom`], on a connection whose content may fill a narrow link. A ping waits behind that content,
    /// so the connection counts as alive while TCP gets acknowledgements.
    BehindContent,
}

impl Pings {
    const fn interval(self) -> Duration {
        match self {
            Self::Always | Self::WhileBusy => PING_INTERVAL,
            Self::Seldom | Self::BehindContent => PING_INTERVAL_SELDOM,
        }
    }

    const fn timeout(self) -> Duration {
        match self {
            Self::Always | Self::WhileBusy | Self::Seldom => PING_TIMEOUT,
            Self::BehindContent => PING_TIMEOUT_BEHIND_CONTENT,
        }
    }
}

/// Opens connections with this node's credentials.
#[derive(Clone)]
pub struct Link {
    credentials: Arc<Credentials>,
    /// Check whether a node may receive requests.
    servers: Option<AdmissionCheck>,
    /// Addresses of the nodes' names, shared by all connections.
    addresses: Addresses,
}

/// A connection to another node.
#[derive(Clone)]
pub struct Peer {
    channel: Channel,
    found: Arc<ArcSwapOption<Identity>>,
}

impl Link {
    /// A link with these credentials.
    #[must_use]
    pub fn new(credentials: Arc<Credentials>) -> Self {
        Self { credentials, servers: None, addresses: Addresses::default() }
    }

    /// Looks up names in another way.
    #[cfg(test)]
    pub(crate) fn looking_up(self, addresses: Addresses) -> Self {
        Self { addresses, ..self }
    }

    /// Restricts the link to the nodes that pass this check: a valid certificate alone does not make a node a store.
    #[must_use]
    pub fn to(self, servers: AdmissionCheck) -> Self {
        Self { servers: Some(servers), ..self }
    }

    /// This node's identity.
    #[must_use]
    pub fn identity(&self) -> Arc<Identity> {
        self.credentials.identity()
    }

    /// A connection to the node at `host:port`. It is opened with the first request, and again whenever it is broken.
    /// Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`LinkError::Address`].
    pub fn connect(&self, address: &str, expect: &ExpectedPeer, pings: Pings) -> Result<Peer, LinkError> {
        let bad = || LinkError::Address(address.to_owned());
        let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
        if host.is_empty() || port.parse::<u16>().is_err() {
            return Err(bad());
        }
        // The URI is used in request headers only; the certificate identifies the peer.
        let endpoint = level::announce(Endpoint::from_static("http://node.securanet.internal"))
            .http2_keep_alive_interval(pings.interval())
            .keep_alive_timeout(pings.timeout())
            .keep_alive_while_idle(pings == Pings::Always)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let found = Arc::new(ArcSwapOption::empty());
        let link = self.clone();
        let dialled = (link, Arc::<str>::from(address), Arc::new(expect.clone()), found.clone());
        let connector = tower::service_fn(move |_| {
            let (link, address, expect, found) = dialled.clone();
            async move {
                let (stream, identity) = dial(&link, &address, &expect).await?;
                if pings == Pings::BehindContent {
                    limit_unacknowledged(stream.get_ref().0, UNACKNOWLEDGED_MILLIS_MAX);
                }
                found.store(Some(Arc::new(identity)));
                Ok::<_, LinkError>(TokioIo::new(stream))
            }
        });
        Ok(Peer { channel: endpoint.connect_with_connector_lazy(connector), found })
    }
}

impl Peer {
    /// The channel for tonic's clients.
    #[must_use]
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// The peer's name when the connection was last opened.
    #[must_use]
    pub fn node(&self) -> Option<NodeName> {
        self.found.load().as_ref().map(|identity| identity.node.clone())
    }
}

/// Has the kernel close a connection whose bytes no longer arrive, however slowly they did before.
pub(crate) fn limit_unacknowledged(tcp: &TcpStream, millis_max: u32) {
    if let Err(error) = rustix::net::sockopt::set_tcp_user_timeout(tcp, millis_max) {
        tracing::warn!(%error, "TCP timeout not set, a broken connection is noticed late");
    }
}

async fn dial(
    link: &Link,
    address: &str,
    expect: &ExpectedPeer,
) -> Result<(TlsStream<TcpStream>, Identity), LinkError> {
    let unreachable = |what: String| LinkError::Unreachable { address: address.to_owned(), what };
    let stream = handshake(link.credentials.client(), address, &link.addresses).await?;
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let shown = shown.ok_or_else(|| unreachable("it has no certificate".to_owned()))?;
    let identity = Identity::of_certificate(shown).map_err(|error| unreachable(error.to_string()))?;
    expect.check(address, &identity)?;
    link.servers.as_ref().map_or(Ok(()), |servers| servers(&identity)).map_err(unreachable)?;
    Ok((stream, identity))
}

/// Looks up the address, then opens a TLS connection within [`CONNECT_TIMEOUT`].
pub(crate) async fn handshake(
    config: Arc<ClientConfig>,
    address: &str,
    addresses: &Addresses,
) -> Result<TlsStream<TcpStream>, LinkError> {
    let unreachable = |what: String| LinkError::Unreachable { address: address.to_owned(), what };
    let found = addresses.find(address).await.map_err(unreachable)?;
    let made = timeout(CONNECT_TIMEOUT, async {
        let tcp = TcpStream::connect(&found[..]).await.map_err(|error| unreachable(error.to_string()))?;
        tcp.set_nodelay(true).map_err(|error| unreachable(error.to_string()))?;
        let name =
            ServerName::try_from("node.securanet.internal").map_err(|error| LinkError::Tls(error.to_string()))?;
        let tls = TlsConnector::from(config).connect(name, tcp).await;
        tls.map_err(|error| unreachable(explain(&error)))
    });
    made.await.map_err(|_| unreachable(format!("no response within {CONNECT_TIMEOUT:?}")))?
}
