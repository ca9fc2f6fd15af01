//! Changes the layout while this store leads the directory group: starts it, and commits the allocator's steps.
//!
//! It watches its own replica, which costs no traffic. It requests the reports of the stores only if a placement has
//! sites: after a change, while replicas move, and otherwise twice a minute.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use securanet_model::{
    Freshness, GroupId, StoreError,
    level::Level,
    nodes::{Node, NodeState},
    placement::{Inventory, Layout, PlacementCommand, ReplicaState, ShardState},
    policy::{CLUSTER_REBALANCE, SHARD_BYTES_MAX, bytes_of},
};
use tokio::time::{Instant, sleep};

use super::{
    Surroundings,
    directory::{self, Known},
    links::is_measured,
};
use crate::{
    Groups, LinkStatus,
    allocation::{self, Input, StoreView},
};

/// Interval between reads of the local replica.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Intervals between requests of reports: while replicas move or a store is silent, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Failed steps that are remembered: two for each shard.
const FAILED_MAX: usize = 2048;

/// What a store reports for the placement of replicas.
#[derive(Clone, Debug)]
pub struct StoreReport {
    /// Its capacity and its replicas.
    pub inventory: Inventory,
    /// Its links to the other stores.
    pub links: Vec<LinkStatus>,
}

/// The input of the allocator that needs no requests to other stores.
#[derive(PartialEq, Eq)]
struct Situation {
    known: Known,
    /// The stores that have been silent for longer than the policy allows, while this store was the leader.
    gone: BTreeSet<String>,
    is_rebalancing: bool,
    shard_bytes_max: u64,
}

/// Maintains the layout.
pub struct Coordinator {
    groups: Groups,
    surroundings: Arc<dyn Surroundings>,
    /// The situation of the last plan, and when the next one is due if it stays the same.
    last: Option<(Situation, Instant)>,
    /// The stores that have reported their replicas since this store leads.
    reported: BTreeSet<String>,
    /// The steps that have failed. They are tried again when no other step is left, so that they delay none.
    failed: Vec<PlacementCommand>,
    /// The last failure, so that it is logged once.
    failure: Option<String>,
}

impl Coordinator {
    /// For the groups of one store.
    #[must_use]
    pub fn new(groups: Groups, surroundings: Arc<dyn Surroundings>) -> Self {
        Self { groups, surroundings, last: None, reported: BTreeSet::new(), failed: Vec::new(), failure: None }
    }

    /// Maintains the layout for as long as it is polled.
    pub fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                match self.step().await {
                    Ok(true) => {
                        self.failure = None;
                        continue;
                    }
                    Ok(false) => {}
                    Err(error) => {
                        let why = error.to_string();
                        if self.failure.replace(why.clone()).as_ref() != Some(&why) {
                            tracing::warn!(why, "layout of shards not changed, retrying");
                        }
                    }
                }
                sleep(CHECK_INTERVAL).await;
            }
        })
    }

    /// Returns whether it changed the layout.
    async fn step(&mut self) -> Result<bool, StoreError> {
        let group = GroupId::DIRECTORY;
        if !self.groups.is_leader(group) || self.groups.levels().of(group) < Level::PLACEMENTS {
            self.last = None;
            self.reported.clear();
            self.failed.clear();
            return Ok(false);
        }
        let now = self.situation().await?;
        if self.last.as_ref().is_some_and(|(last, due)| *last == now && Instant::now() < *due) {
            return Ok(false);
        }
        let layout = now.known.layout.clone();
        let has_sites = layout.placements.values().any(|placement| !placement.sites.is_empty());
        let (command, is_busy) = match layout.version {
            0 => (Some(PlacementCommand::Start), true),
            _ if has_sites => self.plan(&now).await,
            _ => (None, false),
        };
        let has_work = is_busy || command.is_some() || !self.failed.is_empty();
        let interval = if has_work { BUSY_INTERVAL } else { IDLE_INTERVAL };
        if command.is_none() || self.failed.len() >= FAILED_MAX {
            self.failed.clear();
        }
        let planned = now.known.clone();
        self.last = Some((now, Instant::now() + interval));
        let Some(command) = command else { return Ok(false) };
        // Not all steps name a version, and a former leader's would be forwarded to the new one.
        let current = Known::read(&self.groups, Some(&planned), &self.surroundings.lost(), Freshness::Now).await?;
        if current != planned || !self.groups.is_leader(group) {
            return Ok(false);
        }
        if let Err(error) = directory::commit(&self.groups, command.clone()).await {
            self.failed.push(command);
            return Err(error);
        }
        tracing::info!(step = ?command, "layout of shards changed");
        Ok(true)
    }

    async fn situation(&self) -> Result<Situation, StoreError> {
        let before = self.last.as_ref().map(|(last, _)| &last.known);
        let lost = self.surroundings.lost();
        let known = Known::read(&self.groups, before, &lost, Freshness::Any).await?;
        // Each store is a member of the directory group, and a new leader counts silence from its election.
        let members = self.groups.router().group(GroupId::DIRECTORY)?.status().members;
        let is_gone = |millis: u64| Duration::from_millis(millis) >= known.gone_after;
        let gone = members.into_iter().filter(|member| member.silent_millis.is_some_and(is_gone));
        let gone = gone.map(|member| member.node).collect();
        let is_rebalancing = directory::policy(&self.groups, CLUSTER_REBALANCE, |value| Some(value == "on")).await?;
        let shard_bytes_max = directory::policy(&self.groups, SHARD_BYTES_MAX, bytes_of).await?.unwrap_or(u64::MAX);
        Ok(Situation { known, gone, is_rebalancing, shard_bytes_max })
    }

    /// The next step, and whether the next reports are needed soon.
    async fn plan(&mut self, now: &Situation) -> (Option<PlacementCommand>, bool) {
        let Known { layout, stores, .. } = &now.known;
        let present = stores.iter().filter(|store| store.state != NodeState::Removed);
        let names: Vec<String> = present.map(|store| store.facts.name.to_string()).collect();
        let reports = self.surroundings.reports(names.clone()).await;
        self.reported.extend(reports.keys().cloned());
        // This store measures its link to each learner of the directory group at once. Until then it may be narrow.
        let links = self.groups.links();
        let is_unmeasured =
            |name: &str| reports.get(name).is_some_and(|report| !votes(report)) && !is_measured(&links, name);
        let view = |node: &Node| {
            let name = node.facts.name.as_str();
            let inventory = reports.get(name).map(|report| report.inventory.clone());
            let is_gone = inventory.is_none() && now.gone.contains(name);
            let is_slow = is_unmeasured(name) || is_narrow(node, stores, &reports);
            StoreView { node: node.clone(), inventory, is_gone, is_narrow: is_slow }
        };
        let views: Vec<StoreView> = stores.iter().map(view).collect();
        let awaited = || names.iter().filter(|name| !now.gone.contains(*name));
        // A recovered directory group may not know the newest shards, and no number may be used twice.
        let knows_all_shards =
            !has_unknown_shard(layout, &reports) && awaited().all(|name| self.reported.contains(name));
        let Situation { is_rebalancing, shard_bytes_max, .. } = *now;
        let input = Input { layout, stores: &views, is_rebalancing, shard_bytes_max };
        let step = allocation::plan_except(&input, &self.failed);
        let step = step.filter(|step| knows_all_shards || !matches!(step, PlacementCommand::AddShard { .. }));
        (
            step,
            is_changing(layout, &now.gone) || awaited().any(|name| !reports.contains_key(name) || is_unmeasured(name)),
        )
    }
}

/// The row of a replica on a store that is gone may stay for weeks.
fn is_changing(layout: &Layout, gone: &BTreeSet<String>) -> bool {
    layout.shards.iter().any(|shard| {
        let mut replicas = shard.listed().iter().filter(|replica| !gone.contains(replica.node.as_str()));
        (shard.state == ShardState::Creating && !shard.is_vacant())
            || replicas.any(|replica| replica.state != ReplicaState::Member)
    })
}

/// Whether a store has a shard that the layout lacks, and has yet to register it.
fn has_unknown_shard(layout: &Layout, reports: &BTreeMap<String, StoreReport>) -> bool {
    let mut replicas = reports.values().flat_map(|report| &report.inventory.replicas);
    replicas.any(|replica| replica.group != GroupId::DIRECTORY && layout.shard(replica.group).is_none())
}

/// Whether a store is behind a narrow link. Both ends measure such a link, so it counts against a store only if that has
/// no faster link to another site, and either has no vote in the directory group or reaches most stores that slowly.
fn is_narrow(store: &Node, stores: &[Node], reports: &BTreeMap<String, StoreReport>) -> bool {
    let own = store.facts.name.as_str();
    let measured = |from: &str, to: &str| {
        let link = reports.get(from)?.links.iter().find(|link| link.node == to)?;
        link.bytes_per_second.map(|_| link.is_narrow())
    };
    let others =
        stores.iter().filter(|other| other.facts.site != store.facts.site && other.state != NodeState::Removed);
    let others = others.map(|other| other.facts.name.as_str());
    let links: Vec<Option<bool>> = others.map(|other| measured(other, own).max(measured(own, other))).collect();
    let narrow = links.iter().filter(|link| **link == Some(true)).count();
    narrow > 0 && !links.contains(&Some(false)) && (!reports.get(own).is_some_and(votes) || narrow * 2 > links.len())
}

/// Whether a store votes in the directory group.
fn votes(report: &StoreReport) -> bool {
    report.inventory.replicas.iter().any(|replica| replica.group == GroupId::DIRECTORY && replica.is_voter)
}

#[cfg(test)]
mod tests {
    use securanet_model::{
        ReplicaId, UnixMillis,
        nodes::NodeFacts,
        placement::{PlacementName, ReplicaReport, ShardReplica},
    };

    use super::*;

    fn node(name: &str) -> Node {
        let (name, site) = (name.parse().unwrap(), name.parse().unwrap());
        let facts = NodeFacts { name, site, store: true, gateway: true, address: None };
        Node { facts, state: NodeState::Active, replica: Some(ReplicaId::new(1)), joined: UnixMillis::new(0) }
    }

    #[test]
    fn shard_that_only_a_store_knows_is_noticed() {
        let report = |group| ReplicaReport {
            group: GroupId::new(group),
            replica: ReplicaId::new(7),
            placement: Some(PlacementName::default()),
            is_leader: false,
            is_voter: true,
            is_complete: true,
            applied: None,
            level: Level::NEWEST,
            accounts: 0,
            size_bytes: 0,
        };
        let inventory = Inventory { replicas: (0..4).map(report).collect(), ..Inventory::default() };
        let reports = BTreeMap::from([("a".to_owned(), StoreReport { inventory, links: Vec::new() })]);
        assert!(has_unknown_shard(&Layout::initial(2), &reports));
        assert!(!has_unknown_shard(&Layout::initial(3), &reports));
    }

    #[test]
    fn row_of_a_gone_store_causes_no_frequent_reports() {
        let (mut layout, id) = (Layout::initial(1), ReplicaId::new(1));
        let removed =
            ShardReplica { id, node: node("a").facts.name, store: id, is_voter: true, state: ReplicaState::Removed };
        layout.shards[0].replicas = Some(vec![removed]);
        assert!(is_changing(&layout, &BTreeSet::new()));
        assert!(!is_changing(&layout, &BTreeSet::from(["a".to_owned()])));
    }

    #[test]
    fn narrow_link_counts_against_the_store_without_a_faster_one() {
        let link =
            |node: &str, rate| LinkStatus { node: node.to_owned(), round_trip: None, bytes_per_second: Some(rate) };
        let report = StoreReport { inventory: Inventory::default(), links: vec![link("b", 1 << 30), link("c", 1000)] };
        let reports = BTreeMap::from([("a".to_owned(), report)]);
        let stores = ["a", "b", "c"].map(node);
        assert_eq!(stores.each_ref().map(|store| is_narrow(store, &stores, &reports)), [false, false, true]);
    }
}
