//! Memory for messages in transit: waits for free memory, and refuses a message if there is none in time.
//!
//! [`securanet_blob::budget`] determines the shares of clients and the reserve for small messages. This module adds the timeout,
//! the metrics and the log.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_transit_memory_bytes` | gauge | memory reserved for messages in transit; the limit is `store.transit_memory_bytes_max` |
//! | `securanet_transit_refusals_total` | counter: reason | messages refused for lack of memory: `share` (the client uses its maximum), `memory` (all is used) |

use std::{sync::Arc, time::Duration};

use securanet_blob::{
    Reservation,
    budget::{Budget, Request},
};
use securanet_gateway::{listener::connection::Shutdown, model::StoreError};
use tokio::time::{sleep, timeout};

/// Maximum time that a message waits for memory: longer than other messages need to finish, and less than the 2 minutes that a
/// client waits for the reply to DATA (RFC 5321 4.5.3.2.4).
const MEMORY_PATIENCE: Duration = Duration::from_secs(30);

/// Interval of the metric: shorter than between two scrapes. Stalled messages occupy memory for longer than that.
const MEASURED_EVERY: Duration = Duration::from_secs(5);

const MEMORY: &str = "securanet_transit_memory_bytes";
const REFUSALS: &str = "securanet_transit_refusals_total";

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    metrics::describe_gauge!(MEMORY, metrics::Unit::Bytes, "memory reserved for messages in transit");
    metrics::describe_counter!(REFUSALS, "messages refused because there was no memory for them");
}

/// Reserves memory, and waits for it if there is none.
///
/// # Errors
/// [`StoreError::Busy`] when there was none in time.
pub(crate) async fn reserve(budget: &Arc<Budget>, request: Request) -> Result<Reservation, StoreError> {
    if let Some(reservation) = budget.try_reserve(request.clone()) {
        return Ok(reservation);
    }
    timeout(MEMORY_PATIENCE, budget.reserve(request.clone())).await.map_err(|_| refused(budget, &request))
}

/// Updates the metric of used memory until the node drains.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
pub(crate) async fn measure_until(budget: Arc<Budget>, shutdown: Shutdown) {
    let draining = shutdown.draining();
    tokio::pin!(draining);
    loop {
        metrics::gauge!(MEMORY).set(budget.used_bytes() as f64);
        tokio::select! {
            () = &mut draining => return,
            () = sleep(MEASURED_EVERY) => {}
        }
    }
}

fn refused(budget: &Budget, request: &Request) -> StoreError {
    let Request { owner: client, held_bytes, more_bytes } = request;
    if budget.is_over_share(request) {
        metrics::counter!(REFUSALS, "reason" => "share").increment(1);
        tracing::warn!(
            %client, held_bytes, more_bytes, share_bytes = budget.share_bytes(),
            "message refused: the client's other messages use all memory allowed for one client"
        );
    } else {
        metrics::counter!(REFUSALS, "reason" => "memory").increment(1);
        tracing::warn!(
            %client, held_bytes, more_bytes, used_bytes = budget.used_bytes(),
            "message refused: no free memory for messages in transit; if this continues, raise store.transit_memory_bytes_max"
        );
    }
    StoreError::Busy
}
