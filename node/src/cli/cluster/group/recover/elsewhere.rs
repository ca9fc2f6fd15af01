//! The shards that this store lacks and that have no leader: they must be recovered on other stores.

use std::collections::BTreeSet;

use securanet_gateway::model::{GroupId, placement::Layout};

use crate::cluster::reports::Reports;

/// One line of advice for each such shard. `held` are the groups of this store. The layout may be outdated, so the shards
/// that other stores report count too.
pub(super) fn advice(layout: Option<&Layout>, held: &[GroupId], reports: &Reports) -> Vec<String> {
    let responding = || reports.iter().filter_map(|(node, report)| Some((node, report.as_ref()?)));
    let replicas = || responding().flat_map(|(node, report)| report.groups.iter().map(move |group| (node, group)));
    let listed = layout.iter().flat_map(|layout| layout.shards_in_use()).map(|shard| shard.group);
    let shards: BTreeSet<GroupId> = listed.chain(replicas().map(|(_, replica)| replica.group)).collect();
    let line = |shard: GroupId| {
        let found: Vec<_> = replicas().filter(|(_, replica)| replica.group == shard).collect();
        if found.iter().any(|(_, replica)| replica.is_led()) {
            return None;
        }
        let best = found.iter().max_by_key(|(_, replica)| (replica.last, !replica.is_missing_blobs));
        if let Some((node, _)) = best.filter(|(_, replica)| replica.last.is_some()) {
            return Some(format!(
                "group {shard} has no leader and is not on this store: run this command on node {node}"
            ));
        }
        let stores = layout.and_then(|layout| layout.shard(shard)?.stores()).unwrap_or_default();
        let stores = stores.iter().map(|store| store.as_str()).collect::<Vec<_>>().join(", ");
        let stores =
            if stores.is_empty() { "a store that has it".to_owned() } else { format!("one of nodes {stores}") };
        Some(format!("group {shard} is on no store that responds: run this command on {stores}, or restore a backup"))
    };
    shards.into_iter().filter(|shard| !held.contains(shard)).filter_map(line).collect()
}
