//! Opens the listener for probes and metrics.
//!
//! It has a thread and a runtime of its own: while a store replays its log, all threads of the node may be busy, and a liveness
//! probe without a response would restart it. The thread ends with the process, so that probes are answered until then.

use std::{net::SocketAddr, sync::Arc, thread};

use anyhow::Context;
use securanet_admin::{Probed, serve_probes};
use securanet_gateway::listener::socket::listen_without_runtime;

/// Opens the listener; returns its address.
pub(crate) fn open(address: SocketAddr, node: Arc<dyn Probed>) -> anyhow::Result<SocketAddr> {
    let socket = listen_without_runtime(address)
        .with_context(|| format!("cannot listen on probes.address {address}: choose another one"))?;
    let bound = socket.local_addr()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let serving = async {
        let socket = tokio::net::TcpListener::from_std(socket)?;
        serve_probes(socket, node).await
    };
    thread::Builder::new().name("probes".to_owned()).spawn(move || {
        if let Err(error) = runtime.block_on(serving) {
            tracing::error!(%error, "listener for probes failed; restart this node");
        }
    })?;
    Ok(bound)
}
