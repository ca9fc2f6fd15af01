//! Deletes short-lived gateways from the directory group: when they stop, or after a time without contact.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use securanet_gateway::{
    link::Identity,
    model::{GroupId, NodeName, UnixMillis, lifecycle::LifecycleCommand},
    store::client::StoreClient,
};
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{lifecycle, member::change},
    status::survey::Survey,
};

/// Longer than a failover.
const LEAVE_PATIENCE: Duration = Duration::from_secs(5);
/// Checks within the timeout.
const CHECKS: u32 = 30;

/// Deletes this gateway, after its sessions have ended.
pub(crate) async fn leave(client: &StoreClient, own: &Identity) {
    let Some(joined) = own.replica.map(|joined| UnixMillis::new(joined.get())) else { return };
    let forget = LifecycleCommand::ForgetGateway { name: own.node.clone(), joined };
    if !matches!(timeout(LEAVE_PATIENCE, client.directory(forget.into())).await, Ok(Ok(_))) {
        tracing::info!("departure not confirmed; the stores delete this gateway after their timeout");
    }
}

/// Deletes gateways without contact, for as long as it is polled. All stores measure the time, so that it continues when the
/// directory group gets another leader.
pub(crate) async fn expire(survey: Survey, after: Duration) {
    let mut silent: BTreeMap<(NodeName, UnixMillis), Instant> = BTreeMap::new();
    loop {
        sleep(after / CHECKS).await;
        let since = |gateway| silent.get(&gateway).map_or((gateway.clone(), Instant::now()), |since| (gateway, *since));
        silent = without_contact(&survey).await.into_iter().map(since).collect();
        if !survey.groups.is_leader(GroupId::DIRECTORY) {
            continue;
        }
        for ((name, joined), _) in silent.iter().filter(|(_, since)| since.elapsed() >= after) {
            let forget = LifecycleCommand::ForgetGateway { name: name.clone(), joined: *joined };
            if change(&survey.groups, forget.into()).await.is_ok() {
                tracing::info!(node = %name, "gateway without contact deleted");
            }
        }
    }
}

/// The short-lived gateways that are connected to no store, and when they joined.
async fn without_contact(survey: &Survey) -> Vec<(NodeName, UnixMillis)> {
    let mut names = lifecycle::state(&survey.groups).await.short_lived;
    let here = survey.reporter.admission.watchers();
    names.retain(|name| !here.contains_key(name));
    if names.is_empty() {
        return Vec::new();
    }
    for report in survey.others().await.values().flatten() {
        names.retain(|name| !report.watcher_levels.contains_key(name));
    }
    let nodes = survey.nodes().await.into_iter().filter(|node| names.contains(&node.facts.name));
    nodes.map(|node| (node.facts.name, node.joined)).collect()
}
