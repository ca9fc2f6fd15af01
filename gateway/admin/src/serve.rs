//! HTTP/1.1 server on the socket that the node has bound.
//!
//! Connections are limited in total and per address, so that a single client cannot lock out probes and operators. A
//! connection that does not send a complete request head in time is closed, also when it is idle. When the node drains,
//! requests in progress get some time to finish and are then aborted.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use securanet_gateway::listener::connection::Shutdown;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::guard::{Local, Peer};

/// Concurrent connections: operators, probes, scrapes, and an import that sends several messages in parallel.
const CONNECTIONS_MAX: usize = 256;
/// Concurrent connections per address.
const CONNECTIONS_PER_ADDRESS_MAX: usize = CONNECTIONS_MAX / 2;
/// Timeout for the head of a request; also the idle timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for requests in progress to finish when the node drains.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failed accept: a resource is exhausted, and immediate retries would not free it.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Open connections per address.
#[derive(Default)]
struct ConnectionCounts(Mutex<HashMap<IpAddr, usize>>);

/// A counted connection of an address; dropping it decrements the count.
struct CountedConnection(Arc<ConnectionCounts>, IpAddr);

impl ConnectionCounts {
    /// Counts a connection of an address; `None` if the limit is reached.
    fn take(self: &Arc<Self>, address: IpAddr) -> Option<CountedConnection> {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = open.entry(address).or_default();
        if *count >= CONNECTIONS_PER_ADDRESS_MAX {
            return None;
        }
        *count += 1;
        Some(CountedConnection(self.clone(), address))
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        let mut open = self.0.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.get_mut(&self.1) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.1);
            }
        }
    }
}

/// Serves until the node drains. `listener` is already bound, so that its port is known.
///
/// # Errors
/// Those of the socket.
pub async fn serve(listener: TcpListener, router: Router, shutdown: Shutdown) -> io::Result<()> {
    let address = listener.local_addr()?;
    tracing::info!(%address, "admin API listening");
    accept_all(listener, router, shutdown).await;
    Ok(())
}

/// Serves all connections until the node drains.
pub(crate) async fn accept_all(listener: TcpListener, router: Router, shutdown: Shutdown) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let counts = Arc::new(ConnectionCounts::default());
    let mut connections = JoinSet::new();
    let draining = shutdown.draining();
    tokio::pin!(draining);
    loop {
        let accepted = tokio::select! {
            () = &mut draining => break,
            accepted = accept(&listener, &permits) => accepted,
            Some(_) = connections.join_next() => continue,
        };
        match accepted {
            Ok((stream, peer, permit)) => {
                let Some(counted) = counts.take(peer.ip()) else {
                    tracing::debug!(%peer, "HTTP connection refused, too many from this address");
                    continue;
                };
                let router = router.clone();
                let shutdown = shutdown.clone();
                connections.spawn(async move {
                    connection(stream, peer, router, &shutdown).await;
                    drop((counted, permit));
                });
            }
            Err(error) => {
                tracing::warn!(%error, "HTTP connections cannot be accepted, retrying");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    let all_done = async { while connections.join_next().await.is_some() {} };
    if timeout(DRAIN_TIMEOUT, all_done).await.is_err() {
        tracing::warn!("admin requests aborted by shutdown");
    }
}

/// Accepts the next connection when fewer than the maximum are open.
async fn accept(
    listener: &TcpListener,
    permits: &Arc<Semaphore>,
) -> io::Result<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
    let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
    let (stream, peer) = listener.accept().await?;
    Ok((stream, peer, permit))
}

async fn connection(stream: TcpStream, peer: SocketAddr, router: Router, shutdown: &Shutdown) {
    let router = match stream.local_addr() {
        Ok(local) => router.layer(Extension(Local(local))),
        Err(_) => router,
    };
    let service = TowerToHyperService::new(router.layer(Extension(Peer(peer))));
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    let serving = server.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(serving);
    let ended = tokio::select! {
        ended = serving.as_mut() => ended,
        () = shutdown.draining() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%peer, %error, "HTTP connection failed");
    }
}
