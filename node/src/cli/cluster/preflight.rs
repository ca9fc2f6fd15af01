//! `securanet preflight`: names what prevents an upgrade. It needs only the status, so it works with older nodes too.

use anyhow::ensure;
use securanet_admin::{ClusterNode, NodeStatus, ShardStatus};
use securanet_gateway::model::level::Level;
use securanet_raft::placement::NEAR_ENTRIES;

use crate::{api::AdminApi, status::overview::SET_THE_CLOCK};

/// Checks the cluster for an upgrade to a release with this level; default: this release.
pub(crate) async fn preflight(api: &AdminApi, level: Option<u32>) -> anyhow::Result<()> {
    let level = level.unwrap_or(Level::NEWEST.get());
    let mut status = api.get("/v1/status").await?;
    for group in status["groups"].as_array_mut().into_iter().flatten().filter(|group| group["level"].is_null()) {
        group["level"] = Level::FIRST.get().into();
    }
    let status: NodeStatus = serde_json::from_value(status)?;
    let obstacles = obstacles(&status, level);
    obstacles.iter().for_each(|obstacle| println!("{obstacle}"));
    ensure!(obstacles.is_empty(), "not ready for an upgrade to level {level}");
    println!("Ready for an upgrade to level {level}.");
    if !status.survives.is_some_and(|survives| survives.any_node) {
        println!("Mail will pause while a store restarts, because there are fewer than three voting stores.");
    }
    Ok(())
}

fn obstacles(status: &NodeStatus, level: u32) -> Vec<String> {
    let mut found: Vec<String> = release(&status.groups, level).into_iter().collect();
    found.extend(status.nodes.iter().filter(|node| node.state != "removed").filter_map(node));
    if status.nodes.is_empty() && status.disk_free_bytes < status.disk_reserve_bytes {
        found.push(full_disk(&status.hostname));
    }
    found.extend(status.groups.iter().flat_map(group));
    found.extend(status.problems.iter().filter(|problem| problem.ends_with(SET_THE_CLOCK)).cloned());
    found
}

/// Only releases of neighbouring levels are tested in one cluster.
fn release(groups: &[ShardStatus], level: u32) -> Option<String> {
    let levels = || groups.iter().map(|group| group.level);
    let Some((lowest, highest)) = levels().min().zip(levels().max()) else {
        return Some("no store responds".to_owned());
    };
    if level < highest {
        return Some(format!("the cluster is at level {highest}: a release of level {level} cannot read its data"));
    }
    let next = lowest + 1;
    (level > next)
        .then(|| format!("a release would be skipped: the cluster is at level {lowest}; upgrade to level {next} first"))
}

fn node(node: &ClusterNode) -> Option<String> {
    if node.answers == Some(false) {
        return Some(format!(
            "node {} does not respond: start it, or remove it with `securanet node remove`",
            node.name
        ));
    }
    (node.disk_free_bytes < node.disk_reserve_bytes).then(|| full_disk(&node.name))
}

fn full_disk(node: &str) -> String {
    format!("node {node}: free disk space is below the reserve; enlarge the disk")
}

fn group(group: &ShardStatus) -> Vec<String> {
    let id = group.group;
    if group.leader.is_none() {
        return vec![format!("group {id} has no leader: see `securanet status`")];
    }
    // `hollow` is null for a node that does not respond, which is named once.
    let behind = group.replicas.iter().filter(|replica| {
        replica
            .hollow
            .is_some_and(|lacks_blobs| lacks_blobs || replica.lag_entries.is_none_or(|lag| lag > NEAR_ENTRIES))
    });
    behind.map(|replica| format!("group {id}: node {} is behind; wait until it has caught up", replica.node)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cluster::reports::Reports,
        status::overview::{
            Overview,
            tests::{group_of, with},
        },
    };

    const LEVEL: u32 = Level::NEWEST.get();

    fn check(level: u32, change: impl FnOnce(&mut Reports)) -> String {
        let Overview { mut nodes, survives, groups, problems, .. } = with(change);
        nodes.retain(|node| node.roles != "gateway");
        let (version, cluster, hostname, disk_free_bytes, disk_reserve_bytes, data_bytes) = Default::default();
        let survives = Some(survives);
        let status = NodeStatus {
            version,
            cluster,
            hostname,
            problems,
            disk_free_bytes,
            disk_reserve_bytes,
            data_bytes,
            nodes,
            survives,
            groups,
        };
        obstacles(&status, level).join("\n")
    }

    #[test]
    fn skipped_or_older_release_prevents_an_upgrade() {
        assert_eq!([check(LEVEL, |_| {}), check(LEVEL + 1, |_| {})], ["", ""]);
        assert!(check(LEVEL + 2, |_| {}).starts_with("a release would be skipped"));
        assert!(check(LEVEL - 1, |_| {}).ends_with("cannot read its data"));
    }

    #[test]
    fn member_that_is_behind_prevents_an_upgrade() {
        let found = check(LEVEL, |reports| group_of(reports, "a", 0).members[2].lag = Some(5000));
        assert_eq!(found, "group 1: node c is behind; wait until it has caught up");
    }

    #[test]
    fn full_disk_prevents_an_upgrade() {
        let found = check(LEVEL, |reports| reports.get_mut("a").unwrap().as_mut().unwrap().disk_free_bytes = 1);
        assert_eq!(found, "node a: free disk space is below the reserve; enlarge the disk");
    }

    #[test]
    fn wrong_clock_prevents_an_upgrade() {
        let found = check(LEVEL, |reports| group_of(reports, "a", 0).members[2].clock_off_millis = Some(60_000));
        assert!(found.starts_with("node c: its clock is"), "{found}");
    }
}
