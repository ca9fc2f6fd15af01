//! Requests the state of all stores in parallel.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use securanet_gateway::model::report::NodeReport;
use securanet_raft::{PeerClass, Peers};
use securanet_wire::enrolment::{
    REPORT_BYTES_MAX,
    proto::{ReportRequest, membership_client::MembershipClient},
    report_from_wire,
};
use tokio::time::timeout;

use super::call::cause;

/// Short, because an operator waits. A healthy store responds within three round trips, with the handshakes.
const PATIENCE: Duration = Duration::from_secs(2);

/// The reports by node; none for a store that did not respond.
pub(crate) type Reports = BTreeMap<String, Option<NodeReport>>;

/// Requests the reports of these stores.
pub(crate) async fn request(peers: &dyn Peers, stores: impl IntoIterator<Item = String>) -> Reports {
    let asked = stores.into_iter().map(|store| async move {
        let report = timeout(PATIENCE, request_one(peers, &store)).await;
        let report = report.unwrap_or_else(|_| Err(format!("no response within {PATIENCE:?}")));
        let report = report.inspect_err(|why| tracing::debug!(store, why, "store did not report its state"));
        (store, report.ok())
    });
    join_all(asked).await.into_iter().collect()
}

async fn request_one(peers: &dyn Peers, store: &str) -> Result<NodeReport, String> {
    // The connection for votes carries no large messages that the request would wait for.
    let channel = peers.channel(store, PeerClass::Votes).ok_or("its address is unknown")?;
    let mut client = MembershipClient::new(channel).max_decoding_message_size(REPORT_BYTES_MAX);
    let reply = client.report(ReportRequest {}).await.map_err(|status| cause(&status))?;
    report_from_wire(reply.get_ref()).map_err(|error| error.to_string())
}
