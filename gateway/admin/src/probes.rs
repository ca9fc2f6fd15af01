//! The listener for probes and metrics: open from the beginning of the start until the process ends, and reachable from
//! other machines, while the admin API stays on loopback.
//!
//! | path | 200 | 503, with the reason |
//! |---|---|---|
//! | `/livez` | the process runs | never |
//! | `/startedz` | the node has started | it is starting |
//! | `/readyz` | the node is ready for clients | it is not |
//! | `/metrics` | always | never |
//!
//! `/livez` depends on nothing else: a restart would not help a node that waits for its log or for other nodes.

use std::{io, sync::Arc};

use axum::{Router, extract::State, http::StatusCode, routing::get};
use securanet_gateway::listener::connection::DrainHandle;
use tokio::net::TcpListener;

use crate::{node::probe, serve::accept_all};

/// Interface to a node that may not have started yet.
pub trait Probed: Send + Sync + 'static {
    /// Whether the node has started; the error says what it is waiting for.
    fn started(&self) -> Result<(), String>;
    /// Whether it is ready for clients; the error is the reason.
    fn ready(&self) -> Result<(), String>;
    /// The metrics in Prometheus' text format.
    fn metrics(&self) -> String;
}

/// Serves probes and metrics, without an end. `listener` is already bound, so that its port is known.
///
/// # Errors
/// Those of the socket.
pub async fn serve_probes(listener: TcpListener, node: Arc<dyn Probed>) -> io::Result<()> {
    let address = listener.local_addr()?;
    tracing::info!(%address, "listening for probes");
    // Never used: a node that drains must still answer.
    let (_drain, shutdown) = DrainHandle::new();
    accept_all(listener, router(node), shutdown).await;
    Ok(())
}

fn router(node: Arc<dyn Probed>) -> Router {
    Router::new()
        .route("/livez", get(livez))
        .route("/startedz", get(startedz))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .fallback(|| async {
            (StatusCode::NOT_FOUND, "only /livez, /startedz, /readyz and /metrics are served here\n")
        })
        .with_state(node)
}

/// Liveness: 200 while the process runs.
#[utoipa::path(get, path = "/livez", responses((status = 200, body = String)))]
pub(crate) async fn livez() -> &'static str {
    "alive\n"
}

async fn startedz(State(node): State<Arc<dyn Probed>>) -> (StatusCode, String) {
    probe(node.started(), "started")
}

async fn readyz(State(node): State<Arc<dyn Probed>>) -> (StatusCode, String) {
    probe(node.ready(), "ready")
}

async fn metrics(State(node): State<Arc<dyn Probed>>) -> String {
    node.metrics()
}

#[cfg(test)]
mod tests {
    use axum::{body::Body, http::Request};
    use http_body_util::BodyExt;
    use tower::ServiceExt;

    use super::*;

    struct Starting;

    impl Probed for Starting {
        fn started(&self) -> Result<(), String> {
            Err("starting: replay of group 3".to_owned())
        }

        fn ready(&self) -> Result<(), String> {
            self.started()
        }

        fn metrics(&self) -> String {
            "securanet_up 1\n".to_owned()
        }
    }

    #[tokio::test]
    async fn starting_node_is_alive_and_names_what_it_waits_for() {
        let cases = [
            ("/livez", 200, "alive\n"),
            ("/startedz", 503, "starting: replay of group 3\n"),
            ("/readyz", 503, "starting: replay of group 3\n"),
            ("/metrics", 200, "securanet_up 1\n"),
        ];
        for (path, status, body) in cases {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = router(Arc::new(Starting)).oneshot(request).await.unwrap();
            assert_eq!(response.status().as_u16(), status, "{path}");
            assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), body, "{path}");
        }
    }

    #[tokio::test]
    async fn probes_listener_has_no_admin_api() {
        for path in ["/v1/status", "/v1/accounts", "/openapi.json", "/healthz"] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = router(Arc::new(Starting)).oneshot(request).await.unwrap();
            assert_eq!(response.status(), StatusCode::NOT_FOUND, "{path}");
        }
    }
}
