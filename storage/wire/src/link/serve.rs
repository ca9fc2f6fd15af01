//! Server side of connections between nodes: one listener for all services.
//!
//! A connection reaches a service only after its handshake; each request of a node has a [`PeerInfo`] that identifies
//! the node. Cluster members and joining nodes are served by two servers that share only the listener. A removed node
//! gets the reason as an error to each request, since a closed connection would not explain it. Its existing
//! connections are closed nevertheless, because their open streams are not checked again.

use std::{
    collections::HashMap,
    future::Future,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use parking_lot::Mutex;
use securanet_model::level::Level;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Status,
    service::{InterceptorLayer, Routes},
    transport::{Server, server::Connected},
};

use super::{
    Credentials, Identity, LinkError, NodeName,
    connect::{CONNECTION_WINDOW_BYTES, PING_TIMEOUT_BEHIND_CONTENT, STREAM_WINDOW_BYTES, limit_unacknowledged},
    error::explain,
    level::level_of,
};

/// Time limit for a handshake. Nodes are close to each other, so a slower peer is not a node.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The client side notices a broken connection first; these pings detect clients that disappeared or hang.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Time for the reply to a ping. Stores get longer: theirs may wait behind blobs on a narrow link.
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than at the client: this side sends blobs, which fill the queues of a narrow link.
const UNACKNOWLEDGED_MILLIS_MAX: u32 = 30_000;
/// A time in 2001. A store whose replica id has jumped beyond it only gets less time for its pings.
const JOINED_UNIX_MILLIS_MIN: u64 = 1_000_000_000_000;
/// Calls cancelled before they were started; each takes some hundred bytes until then.
const RESET_STREAMS_MAX: usize = 4096;
/// Connections and requests of joining nodes, which have no certificate yet: operators join one node at a time.
const JOINING_MAX: usize = 16;
const JOINING_STREAMS_MAX: u32 = 4;
const JOINING_TIMEOUT: Duration = Duration::from_secs(45);
/// Interval for checking whether a connected node is still admitted, while it sends data.
const ADMISSION_PERIOD: Duration = Duration::from_secs(5);
/// The same reason for a refusal is logged once in this time: nodes retry several times a second.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after accept has failed, which means that no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Time for active requests to finish when the process stops; their callers retry on another node.
const STOP_PATIENCE: Duration = Duration::from_secs(10);

/// Limits for all peers together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// Simultaneous handshakes; further connections wait in the kernel's queue.
    pub handshakes_max: usize,
    /// Connections of all nodes.
    pub connections_max: usize,
    /// Connections of one node.
    pub connections_per_node_max: usize,
    /// Active requests on one connection; further ones wait at the client.
    pub streams_per_connection_max: u32,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            handshakes_max: 64,
            connections_max: 4096,
            connections_per_node_max: 64,
            streams_per_connection_max: 4096,
        }
    }
}

/// Checks whether a node with a valid certificate is admitted; the error is the reason if not.
pub type AdmissionCheck = Arc<dyn Fn(&Identity) -> Result<(), String> + Send + Sync>;

/// Returns the level that a node must know to be served.
pub type RequiredLevel = Arc<dyn Fn() -> Level + Send + Sync>;

/// Services of a listener, and access to them.
pub struct Served {
    /// Services for nodes of the cluster.
    pub nodes: Routes,
    /// Services for joining nodes, which have no certificate; `None`: they are refused.
    pub joining: Option<Routes>,
    /// Check whether a node of the cluster is admitted.
    pub admits: AdmissionCheck,
    /// The level that they must know: a node of an older release could not decode the cluster's replies.
    pub requires: RequiredLevel,
}

impl Served {
    /// Serves all nodes of the cluster, and no joining nodes.
    #[must_use]
    pub fn to_nodes(nodes: Routes) -> Self {
        Self { nodes, joining: None, admits: Arc::new(|_| Ok(())), requires: Arc::new(|| Level::FIRST) }
    }
}

/// The sender of a request: an extension of each request from a node.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    /// The node.
    pub identity: Arc<Identity>,
    /// Its address.
    pub address: SocketAddr,
}

/// Serves until `stop` completes, then finishes active requests.
///
/// # Errors
/// [`LinkError::Serve`].
pub async fn serve(
    listener: TcpListener,
    credentials: Arc<Credentials>,
    served: Served,
    bounds: Bounds,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), LinkError> {
    serve_boxed(listener, credentials, served, bounds, Box::pin(stop)).await
}

type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Neither generic nor async, so that the HTTP/2 server is compiled once, in this crate.
fn serve_boxed(
    listener: TcpListener,
    credentials: Arc<Credentials>,
    served: Served,
    bounds: Bounds,
    stop: BoxFuture<'_, ()>,
) -> BoxFuture<'_, Result<(), LinkError>> {
    Box::pin(serve_until(listener, credentials, served, bounds, stop))
}

async fn serve_until(
    listener: TcpListener,
    credentials: Arc<Credentials>,
    served: Served,
    bounds: Bounds,
    stop: BoxFuture<'_, ()>,
) -> Result<(), LinkError> {
    // Connections are handed over one at a time, and the receiver awaits nothing, so more than a few never wait.
    let (stores, store_connections) = mpsc::channel::<io::Result<Connection<PeerInfo>>>(16);
    let (gateways, gateway_connections) = mpsc::channel::<io::Result<Connection<PeerInfo>>>(16);
    let (joining, joining_connections) = mpsc::channel::<io::Result<Connection<()>>>(16);
    let admits = served.admits.clone();
    let requires = served.requires;
    let acceptor = Acceptor {
        credentials,
        stores,
        gateways,
        joining: served.joining.as_ref().map(|_| joining),
        admits: served.admits,
        all: Arc::new(Semaphore::new(bounds.connections_max)),
        all_joining: Arc::new(Semaphore::new(JOINING_MAX)),
        by_node: Arc::default(),
        logged: Arc::default(),
        per_node_max: bounds.connections_per_node_max,
    };
    let (stopping, stopped) = watch::channel(false);
    let until = |mut stopped: watch::Receiver<bool>| async move { drop(stopped.wait_for(|stopped| *stopped).await) };
    let [for_stores, for_gateways] =
        [(store_connections, PING_TIMEOUT_BEHIND_CONTENT), (gateway_connections, PING_TIMEOUT)].map(
            |(connections, ping_timeout)| {
                let (admits, requires) = (admits.clone(), requires.clone());
                server(bounds.streams_per_connection_max, ping_timeout)
                    .initial_stream_window_size(STREAM_WINDOW_BYTES)
                    .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                    .layer(InterceptorLayer::new(move |request| admitted(&admits, &requires, request)))
                    .add_routes(served.nodes.clone())
                    .serve_with_incoming_shutdown(ReceiverStream::new(connections), until(stopped.clone()))
            },
        );
    drop(served.nodes);
    let for_joining = server_for_joining_nodes()
        .add_routes(served.joining.unwrap_or_default())
        .serve_with_incoming_shutdown(ReceiverStream::new(joining_connections), until(stopped));
    let both = async { tokio::try_join!(for_stores, for_gateways, for_joining).map(drop) };
    tokio::pin!(both);
    let stop = async {
        stop.await;
        stopping.send_replace(true);
        // Now the servers stop by themselves, or after the timeout below.
        std::future::pending::<()>().await;
    };
    let done = tokio::select! {
        done = &mut both => Some(done),
        () = stop => None,
        // It ends when the server accepts no more connections.
        () = accept(listener, acceptor, bounds.handshakes_max) => timeout(STOP_PATIENCE, both).await.ok(),
    };
    done.unwrap_or(Ok(())).map_err(|error| LinkError::Serve(error.to_string()))
}

/// Accepts a request if its node is still admitted and knows the cluster's level.
fn admitted(admits: &AdmissionCheck, requires: &RequiredLevel, request: Request<()>) -> Result<Request<()>, Status> {
    let peer = request.extensions().get::<PeerInfo>();
    let peer = peer.ok_or_else(|| Status::unauthenticated("request without a node identity"))?;
    admits(&peer.identity).map_err(Status::permission_denied)?;
    let known = level_of(&request);
    let required = requires();
    if known < required {
        return Err(Status::failed_precondition(format!(
            "cluster is at level {required}, but the release on node {} only knows level {known}: upgrade that node",
            peer.identity.node
        )));
    }
    Ok(request)
}

fn server(streams_max: u32, ping_timeout: Duration) -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(ping_timeout))
        .max_concurrent_streams(streams_max)
        // Nodes cancel many calls at once when their deadlines pass together; this is not an attack.
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
}

fn server_for_joining_nodes() -> Server {
    server(JOINING_STREAMS_MAX, PING_TIMEOUT).max_connection_age(JOINING_TIMEOUT).timeout(JOINING_TIMEOUT)
}

/// Accepts connections: handshake, admission and connection limits.
#[derive(Clone)]
struct Acceptor {
    credentials: Arc<Credentials>,
    stores: mpsc::Sender<io::Result<Connection<PeerInfo>>>,
    gateways: mpsc::Sender<io::Result<Connection<PeerInfo>>>,
    joining: Option<mpsc::Sender<io::Result<Connection<()>>>>,
    admits: AdmissionCheck,
    all: Arc<Semaphore>,
    all_joining: Arc<Semaphore>,
    by_node: Arc<ByNode>,
    per_node_max: usize,
    /// The last refusal in the log.
    logged: Arc<Mutex<Option<(Instant, String)>>>,
}

/// Number of connections of each node.
type ByNode = Mutex<HashMap<NodeName, usize>>;

async fn accept(listener: TcpListener, acceptor: Acceptor, handshakes_max: usize) {
    let mut handshakes = JoinSet::new();
    loop {
        while handshakes.len() >= handshakes_max {
            handshakes.join_next().await;
        }
        let accepted = tokio::select! {
            () = acceptor.stores.closed() => return,
            Some(_) = handshakes.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, address)) => {
                handshakes.spawn(acceptor.clone().handle(stream, address));
            }
            Err(error) => {
                tracing::warn!(%error, "connection from node not accepted, retrying");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Acceptor {
    async fn handle(self, stream: TcpStream, address: SocketAddr) {
        let reason = match timeout(HANDSHAKE_TIMEOUT, self.accept(stream, address)).await {
            Ok(Ok(())) => return,
            Ok(Err(reason)) => reason,
            Err(_) => "handshake timed out".to_owned(),
        };
        let mut logged = self.logged.lock();
        if logged.as_ref().is_none_or(|(at, last)| *last != reason || at.elapsed() >= LOG_INTERVAL) {
            tracing::warn!(peer = %address, reason, "connection from peer refused");
            *logged = Some((Instant::now(), reason));
        }
    }

    async fn accept(&self, stream: TcpStream, address: SocketAddr) -> Result<(), String> {
        let permit = self.all.clone().try_acquire_owned().map_err(|_| "too many connections from nodes".to_owned())?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        limit_unacknowledged(&stream, UNACKNOWLEDGED_MILLIS_MAX);
        let stream = TlsAcceptor::from(self.credentials.server()).accept(stream).await;
        let stream = stream.map_err(|error| explain(&error))?;
        let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let Some(shown) = shown else { return self.accept_joining(stream).await };
        let identity = Arc::new(Identity::of_certificate(shown).map_err(|error| error.to_string())?);
        let admission = match (self.admits)(&identity) {
            Ok(()) => {
                Some(Admission { admits: self.admits.clone(), identity: identity.clone(), checked: Instant::now() })
            }
            Err(reason) => {
                // The peer gets the reason as the reply to its first request.
                tracing::warn!(peer = %address, reason, "node not admitted");
                None
            }
        };
        let count = ConnectionCount::new(&self.by_node, &identity.node, self.per_node_max)
            .ok_or_else(|| format!("too many connections from node {}", identity.node))?;
        let server = if is_store(&identity) { &self.stores } else { &self.gateways };
        let info = PeerInfo { identity, address };
        // The receiver is gone only if the server has stopped.
        drop(server.send(Ok(Connection { stream, info, admission, _permit: permit, _count: Some(count) })).await);
        Ok(())
    }

    async fn accept_joining(&self, stream: TlsStream<TcpStream>) -> Result<(), String> {
        let joining = self.joining.as_ref().ok_or_else(|| "it has no certificate".to_owned())?;
        let permit = self.all_joining.clone().try_acquire_owned();
        let permit = permit.map_err(|_| "too many connections from joining nodes".to_owned())?;
        drop(joining.send(Ok(Connection { stream, info: (), admission: None, _permit: permit, _count: None })).await);
        Ok(())
    }
}

/// Whether a certificate is a store's. That of a short-lived gateway has the time of its joining in place of a replica id.
fn is_store(identity: &Identity) -> bool {
    identity.replica.is_some_and(|replica| replica.get() < JOINED_UNIX_MILLIS_MIN)
}

/// Counts one connection of a node until it is dropped.
struct ConnectionCount(Arc<ByNode>, NodeName);

impl ConnectionCount {
    fn new(by_node: &Arc<ByNode>, node: &NodeName, max: usize) -> Option<Self> {
        let mut counts = by_node.lock();
        let count = counts.entry(node.clone()).or_default();
        if *count >= max {
            return None;
        }
        *count += 1;
        Some(Self(by_node.clone(), node.clone()))
    }
}

impl Drop for ConnectionCount {
    fn drop(&mut self) {
        let mut counts = self.0.lock();
        if let Some(count) = counts.get_mut(&self.1) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.1);
            }
        }
    }
}

/// Repeats the admission check of a connected node.
struct Admission {
    admits: AdmissionCheck,
    identity: Arc<Identity>,
    checked: Instant,
}

impl Admission {
    fn check(&mut self) -> io::Result<()> {
        if self.checked.elapsed() < ADMISSION_PERIOD {
            return Ok(());
        }
        self.checked = Instant::now();
        (self.admits)(&self.identity).map_err(|reason| {
            tracing::warn!(node = %self.identity.node, reason, "node no longer admitted, connection closed");
            io::Error::new(io::ErrorKind::ConnectionAborted, reason)
        })
    }
}

/// A connection with information about its peer.
struct Connection<I> {
    stream: TlsStream<TcpStream>,
    info: I,
    /// Present for an admitted node.
    admission: Option<Admission>,
    _permit: OwnedSemaphorePermit,
    _count: Option<ConnectionCount>,
}

impl<I: Clone + Send + Sync + 'static> Connected for Connection<I> {
    type ConnectInfo = I;

    fn connect_info(&self) -> I {
        self.info.clone()
    }
}

impl<I: Unpin> AsyncRead for Connection<I> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(admission) = &mut self.admission {
            admission.check()?;
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<I: Unpin> AsyncWrite for Connection<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
