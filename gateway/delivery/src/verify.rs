//! Verifies an address at the hosts of a route, with RCPT and without a message.

use std::time::Duration;

use securanet_gateway::{model::Address, source::RecipientVerifier, store::BoxFuture};
use tokio::{sync::Semaphore, time::timeout};

use crate::{
    client::{Client, Session},
    route::{ROUTE_PREFIX, Router},
};

/// The client waits for the reply to its own RCPT meanwhile. Exchange delays each rejection by five seconds.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Exchange accepts 20 connections from one address, and deliveries need most of them.
const CONNECTIONS_MAX: usize = 5;

/// Verifies addresses with the routes of this node.
pub struct Verifier {
    router: Router,
    client: Client,
    connections: Semaphore,
}

impl Verifier {
    /// A verifier with these routes.
    #[must_use]
    pub const fn new(router: Router, client: Client) -> Self {
        Self { router, client, connections: Semaphore::const_new(CONNECTIONS_MAX) }
    }

    async fn ask_hosts(&self, route: &str, address: &Address) -> Result<bool, String> {
        let _connection = self.connections.acquire().await;
        let hops = self.router.route(&format!("{ROUTE_PREFIX}{route}"), false).await;
        let mut failure = String::new();
        for hop in hops.map_err(|failure| failure.to_string())? {
            match Session::open(&hop, &self.client).await {
                Ok(mut session) => {
                    let accepts = session.accepts(address).await;
                    session.quit().await;
                    return accepts;
                }
                Err(open) => failure = format!("{}: {}", open.host, open.answer),
            }
        }
        Err(failure)
    }
}

impl RecipientVerifier for Verifier {
    fn accepts<'a>(&'a self, route: &'a str, address: &'a Address) -> BoxFuture<'a, Result<bool, String>> {
        let late = move |_| Err(format!("route {route}: no reply within {} seconds", TIMEOUT.as_secs()));
        Box::pin(async move { timeout(TIMEOUT, self.ask_hosts(route, address)).await.unwrap_or_else(late) })
    }
}
