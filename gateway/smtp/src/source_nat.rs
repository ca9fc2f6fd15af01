//! Warns when external clients seem to have a private address that a relay grant covers.
//!
//! Behind a load balancer with source NAT, all clients have its address. The sign of it is mail of a foreign domain at
//! the MX listener from such an address: the devices of a grant send from local domains.

use std::{
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use securanet_gateway::{
    model::{DomainName, ReversePath, queries},
    store::client::StoreClient,
};
use tokio::time::{Instant, timeout};

/// One sender in this time is checked, so that neither the lookups nor the log grow with the mail.
const INTERVAL: Duration = Duration::from_secs(10);
/// The client waits for the check.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The time of the last check.
#[derive(Default)]
pub(crate) struct SourceNatCheck(Mutex<Option<Instant>>);

impl SourceNatCheck {
    /// Checks a client of an MX listener, if a check is due.
    pub(crate) async fn check(&self, store: &StoreClient, peer: IpAddr, sender: &ReversePath) {
        let ReversePath::Address(address) = sender else { return };
        if !is_private(peer) || !self.take_turn() {
            return;
        }
        if let Ok(Some(grant)) = timeout(TIMEOUT, Box::pin(exposed_grant(store, peer, address.domain()))).await {
            tracing::warn!(
                %peer, %sender, grant,
                "external mail from a private address that a relay grant covers: behind source NAT every client can relay; \
                 preserve client addresses, use the PROXY protocol, or narrow the grant"
            );
        }
    }

    fn take_turn(&self) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = last.is_none_or(|last| last.elapsed() >= INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// The name of a grant that covers the address, if the domain is not local.
async fn exposed_grant(store: &StoreClient, peer: IpAddr, domain: &DomainName) -> Option<String> {
    let grants = store.read_nearby(queries::relay_grants()).await.ok()?;
    let grant = grants.into_iter().find(|grant| grant.is_from(peer, None))?;
    let local = store.read_nearby(queries::domain(domain.clone())).await;
    matches!(local, Ok(None)).then_some(grant.name)
}

/// RFC 1918, RFC 6598 and RFC 4193.
fn is_private(peer: IpAddr) -> bool {
    match peer.to_canonical() {
        IpAddr::V4(address) => address.is_private() || matches!(address.to_bits().to_be_bytes(), [100, 64..128, ..]),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}
