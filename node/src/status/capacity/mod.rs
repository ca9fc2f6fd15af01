//! Fill ratios, links, missing replicas and moves, from the directory group and the inventories of the stores.
//!
//! The directory is read at the nearest replica, however old that is, so that this works without a majority.

mod links;
pub(crate) mod metric;
mod moves;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use securanet_admin::{
    Capacity, CapacityStatus, LinkTransfer, PlacementPreview, PlacementView, StoreFill, StoreTransfer,
};
use securanet_gateway::{
    model::{
        Freshness, GroupId,
        directory::DirectoryQuery,
        level::Level,
        nodes::{Node, NodeState},
        placement::{FILL_PERCENT_MAX, Inventory, Layout, ReplicaState, Shard},
        policy::{CLUSTER_REBALANCE, SHARD_BYTES_MAX, Scope, bytes_of},
        queries::{self, TypedQuery},
    },
    store::{BoxFuture, client::StoreClient},
};
use securanet_raft::allocation::{self, Input, Preview, Problem, ProblemKind, StoreView};
use tokio::time::timeout;

use super::{overview::numbers, survey::Survey};
use crate::cluster::{
    inventory::{self, Inventories},
    node_list::LinkPeers,
};

/// An operator waits. As long as for the other reports of the status.
const PATIENCE: Duration = Duration::from_secs(2);
/// Leaves time to add a store before replicas and accounts stop moving to this one.
const FILL_PERCENT_WARNING: u64 = 80;
/// Problems about shards in the status. Those with the same site and cause count as one.
const SHOWN_MAX: usize = 5;

/// How this node reaches the stores.
pub(crate) enum Reach {
    /// It is one of them.
    Store(Survey),
    /// It is only a gateway.
    Gateway(Arc<LinkPeers>),
}

/// Collects the inventories of all stores.
pub(crate) struct CapacitySurvey {
    /// Reads the directory group.
    pub(crate) client: StoreClient,
    /// Requests the inventories.
    pub(crate) reach: Reach,
}

/// The input of the allocator.
struct Situation {
    layout: Layout,
    stores: Vec<StoreView>,
    is_rebalancing: bool,
    shard_bytes_max: u64,
}

impl Situation {
    fn input(&self) -> Input<'_> {
        let Self { layout, stores, is_rebalancing, shard_bytes_max } = self;
        Input { layout, stores, is_rebalancing: *is_rebalancing, shard_bytes_max: *shard_bytes_max }
    }
}

impl CapacitySurvey {
    async fn read<T>(&self, query: TypedQuery<DirectoryQuery, T>) -> Result<T, String> {
        match timeout(PATIENCE, self.client.read_as(query, Freshness::Any)).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the directory group does not respond".to_owned()),
        }
    }

    async fn policy(&self, key: &str) -> Result<String, String> {
        let value = self.read(queries::policy(key, Scope::Cluster)).await?;
        value.map(|(value, _)| value).ok_or_else(|| format!("the policy {key} is not known"))
    }

    /// The stores in the node list, and the reports of those that are not removed. A single node has only its report.
    async fn stores(&self) -> Result<(Vec<Node>, Inventories), String> {
        if let Reach::Store(survey) = &self.reach
            && survey.member.is_none()
        {
            return Ok((Vec::new(), self.report(survey.node.clone()).await));
        }
        let mut nodes = self.read(queries::nodes()).await?;
        nodes.retain(|node| node.facts.store);
        let mut requests = Vec::new();
        for node in &nodes {
            if node.state != NodeState::Removed {
                requests.push(self.report(node.facts.name.to_string()));
            }
        }
        let reports = join_all(requests).await;
        Ok((nodes, reports.into_iter().flatten().collect()))
    }

    async fn report(&self, store: String) -> Inventories {
        let report = match &self.reach {
            Reach::Store(survey) => timeout(PATIENCE, inventory::of_stores(survey, vec![store.clone()])).await,
            Reach::Gateway(peers) => timeout(PATIENCE, inventory::request(&**peers, vec![store.clone()])).await,
        };
        report.unwrap_or_else(|_| Inventories::from([(store, Err(format!("no response within {PATIENCE:?}")))]))
    }

    async fn situation(&self, layout: Layout, nodes: &[Node], reports: &Inventories) -> Result<Situation, String> {
        let (rebalance, limit) = tokio::join!(self.policy(CLUSTER_REBALANCE), self.policy(SHARD_BYTES_MAX));
        let limit = bytes_of(&limit?).ok_or_else(|| format!("the policy {SHARD_BYTES_MAX} is not a size"))?;
        let view = |node: &Node| {
            let report = reports.get(node.facts.name.as_str()).and_then(|report| report.as_ref().ok());
            let inventory = report.map(|report| report.inventory.clone());
            // Only the directory group's leader knows for how long a store has been silent.
            StoreView { node: node.clone(), inventory, is_gone: false, is_narrow: false }
        };
        let stores = nodes.iter().map(view).collect();
        Ok(Situation { layout, stores, is_rebalancing: rebalance? == "on", shard_bytes_max: limit.unwrap_or(u64::MAX) })
    }

    async fn predict(&self, layout: Layout) -> Result<PlacementPreview, String> {
        let (nodes, reports) = self.stores().await?;
        let situation = self.situation(layout, &nodes, &reports).await?;
        let preview = tokio::task::spawn_blocking(move || allocation::preview(&situation.input())).await;
        Ok(preview_of(preview.map_err(|error| error.to_string())?, &reports))
    }

    /// The status; `moves_patience` is the time for reading all moves.
    async fn gather(&self, moves_patience: Duration) -> CapacityStatus {
        let mut status = CapacityStatus::default();
        let has_level = self.client.store().level(GroupId::DIRECTORY) >= Level::PLACEMENTS;
        let counting = async { if has_level { Some(moves::count(&self.client, moves_patience).await) } else { None } };
        let (stores, moves) = tokio::join!(self.add_stores(&mut status, has_level), counting);
        if let Err(why) = stores {
            status.warnings.push(format!("fill ratios and missing replicas are not known: {why}"));
        }
        match moves {
            Some(Ok(counts)) => {
                status.problems.extend(moves::problem(&counts));
                status.moves = Some(counts);
            }
            Some(Err(why)) => status.warnings.push(format!("the moves of accounts are not known: {why}")),
            None => {}
        }
        status
    }

    async fn add_stores(&self, status: &mut CapacityStatus, has_level: bool) -> Result<(), String> {
        let (nodes, reports) = self.stores().await?;
        for (store, report) in &reports {
            add_fill(status, store, report.as_ref().ok().map(|report| &report.inventory));
        }
        status.links = links::between_sites(&nodes, &reports);
        status.warnings.extend(status.links.iter().flat_map(links::warnings));
        if has_level {
            let layout = self.read(queries::layout(None)).await?.ok_or("the cluster is not initialised")?;
            let situation = self.situation(layout, &nodes, &reports).await?;
            add_layout(status, &situation.layout, allocation::problems(&situation.input()));
            status.problems.extend(nodes.iter().filter_map(|node| draining(&situation.layout, node)));
        }
        Ok(())
    }
}

impl Capacity for CapacitySurvey {
    fn inventories(&self) -> BoxFuture<'_, Result<securanet_admin::Inventories, String>> {
        Box::pin(async {
            let (_, reports) = self.stores().await?;
            Ok(reports.into_iter().map(|(store, report)| (store, report.map(|report| report.inventory))).collect())
        })
    }

    fn preview(&self, layout: Layout) -> BoxFuture<'_, Result<PlacementPreview, String>> {
        Box::pin(self.predict(layout))
    }

    fn status(&self) -> BoxFuture<'_, CapacityStatus> {
        Box::pin(self.gather(PATIENCE))
    }
}

#[allow(clippy::cast_precision_loss, reason = "a ratio")]
fn add_fill(status: &mut CapacityStatus, store: &str, inventory: Option<&Inventory>) {
    let sized = inventory.filter(|inventory| inventory.capacity_bytes > 0);
    status.stores.push(StoreFill {
        node: store.to_owned(),
        used_bytes: inventory.map(|inventory| inventory.used_bytes),
        capacity_bytes: sized.map(|inventory| inventory.capacity_bytes),
        fill_ratio: sized.map(|inventory| inventory.used_bytes as f64 / inventory.capacity_bytes as f64),
        replicas: inventory.map(|inventory| inventory.replicas.len() as u64),
    });
    let percent = sized.map(|inventory| inventory.used_bytes.saturating_mul(100) / inventory.capacity_bytes);
    if let Some(percent) = percent.filter(|percent| *percent >= FILL_PERCENT_WARNING) {
        let list = if percent >= FILL_PERCENT_MAX { &mut status.problems } else { &mut status.warnings };
        list.push(format!(
            "store {store} is {percent} % full, and from {FILL_PERCENT_MAX} % on nothing moves to it: enlarge it, or add a store"
        ));
    }
}

fn add_layout(status: &mut CapacityStatus, layout: &Layout, problems: Vec<Problem>) {
    status.placements = Some(PlacementView::all(layout));
    for replica in layout.shards.iter().flat_map(Shard::listed) {
        match replica.state {
            ReplicaState::Founding | ReplicaState::Joining => status.replicas_joining += 1,
            ReplicaState::Leaving | ReplicaState::Removed => status.replicas_leaving += 1,
            ReplicaState::Member => {}
        }
    }
    let listed = layout.shards.iter().filter(|shard| shard.replicas.is_some());
    status.replicas_missing = listed.map(|shard| (shard.group.get(), 0)).collect::<BTreeMap<_, _>>();
    let (waits, mut lacks): (Vec<Problem>, Vec<Problem>) =
        problems.into_iter().partition(|problem| problem.kind == ProblemKind::RebalancingWaits);
    status.warnings.extend(waits.into_iter().map(|problem| problem.text));
    for group in lacks.iter().filter_map(|problem| problem.group) {
        *status.replicas_missing.entry(group.get()).or_default() += 1;
    }
    // Those that do not end by themselves come first.
    lacks.sort_by_key(|problem| problem.kind == ProblemKind::PendingReplica);
    let lacks = merged(&lacks);
    let more = lacks.len().saturating_sub(SHOWN_MAX);
    status.problems.extend(lacks.into_iter().take(SHOWN_MAX));
    status.problems.extend(
        (more > 0).then(|| format!("{more} more problems with replicas or shards: see `securanet shard list`")),
    );
}

/// The texts in their order, with one for all shards that lack the same: one silent store affects each of its replicas.
fn merged(problems: &[Problem]) -> Vec<String> {
    fn lack(problem: &Problem) -> Option<(&str, u32)> {
        let group = problem.group?;
        Some((problem.text.strip_prefix(format!("shard {group} lacks ").as_str())?, group.get()))
    }
    let mut shards: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for (what, group) in problems.iter().filter_map(lack) {
        shards.entry(what).or_default().push(group);
    }
    let texts = problems.iter().filter_map(|problem| {
        let Some((what, _)) = lack(problem) else { return Some(problem.text.clone()) };
        let groups = shards.remove(what)?;
        Some(if groups.len() == 1 { problem.text.clone() } else { format!("shards {} lack {what}", numbers(&groups)) })
    });
    texts.collect()
}

/// A store without votes may still have replicas, which their successors copy from.
fn draining(layout: &Layout, node: &Node) -> Option<String> {
    let name = &node.facts.name;
    let replicas = layout.shards.iter().flat_map(Shard::listed);
    let count = replicas.filter(|replica| replica.node == *name && replica.state != ReplicaState::Removed).count();
    (node.state == NodeState::Draining && count > 0)
        .then(|| format!("node {name} is draining and still has replicas of {count} shards"))
}

fn preview_of(preview: Preview, reports: &Inventories) -> PlacementPreview {
    let silent = reports.iter().filter_map(|(store, report)| {
        report.as_ref().err().map(|why| format!("store {store} is left out of this preview: {why}"))
    });
    let links = preview.links.into_iter();
    let stores = preview.stores.into_iter().map(|(node, change)| StoreTransfer {
        node: node.to_string(),
        replicas_added: change.replicas_added,
        added_bytes: change.bytes_added,
        replicas_removed: change.replicas_removed,
        removed_bytes: change.bytes_removed,
    });
    PlacementPreview {
        links: links.map(|((from, to), bytes)| LinkTransfer { from: from.into(), to: to.into(), bytes }).collect(),
        stores: stores.collect(),
        problems: silent.chain(merged(&preview.problems)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{ReplicaId, placement::ShardReplica};

    use super::*;

    #[test]
    fn full_store_is_a_warning_then_a_problem_and_a_silent_one_has_no_ratio() {
        let mut status = CapacityStatus::default();
        for used_bytes in [79, 80, 90] {
            add_fill(&mut status, "a", Some(&Inventory { used_bytes, capacity_bytes: 100, ..Inventory::default() }));
        }
        add_fill(&mut status, "b", None);
        assert_eq!((status.warnings.len(), status.problems.len()), (1, 1));
        assert!(status.warnings[0].contains("is 80 % full") && status.stores[3].fill_ratio.is_none());
    }

    #[test]
    fn draining_store_is_named_while_it_has_a_copy() {
        let mut nodes = crate::status::overview::tests::nodes();
        let (id, node) = (ReplicaId::new(1), nodes[0].facts.name.clone());
        let mut layout = Layout::initial(2);
        layout.shards[0].replicas =
            Some(vec![ShardReplica { id, node, store: id, is_voter: false, state: ReplicaState::Member }]);
        assert_eq!(draining(&layout, &nodes[0]), None);
        for node in &mut nodes {
            node.state = NodeState::Draining;
        }
        let named: Vec<_> = nodes.iter().filter_map(|node| draining(&layout, node)).collect();
        assert_eq!(named, ["node a is draining and still has replicas of 1 shards"]);
    }

    #[test]
    fn shards_that_lack_the_same_share_a_line() {
        let problem = |(number, site): (u32, &str)| Problem {
            kind: ProblemKind::MissingReplica,
            group: Some(GroupId::new(number)),
            text: format!("shard {number} lacks a replica at site {site}"),
        };
        let texts = merged(&[(1, "a"), (1, "b"), (2, "a"), (3, "a")].map(problem));
        assert_eq!(texts, ["shards 1-3 lack a replica at site a", "shard 1 lacks a replica at site b"]);
    }

    #[test]
    fn many_missing_replicas_are_counted_and_few_are_shown() {
        let problem = |number: u32| Problem {
            kind: if number == 8 { ProblemKind::MissingReplica } else { ProblemKind::PendingReplica },
            group: Some(GroupId::new(number)),
            text: number.to_string(),
        };
        let mut status = CapacityStatus::default();
        add_layout(&mut status, &Layout::initial(8), (1..=8).map(problem).collect());
        assert_eq!(status.replicas_missing.values().sum::<u32>(), 8);
        assert_eq!(status.problems[..5], ["8", "1", "2", "3", "4"]);
        assert!(status.problems[5].starts_with("3 more"));
    }
}
