//! Predicts what a layout will copy, by running the allocator on stores that carry out each step at once.

use std::collections::BTreeMap;

use securanet_model::{
    NodeName, SiteName,
    level::Level,
    nodes::Node,
    placement::{Layout, ReplicaReport, ReplicaState, SHARDS_MAX, Shard, ShardReplica},
};

use super::{Input, Problem, StoreView, plan, problems};

/// Far more steps than any change needs. The allocator converges; this only bounds a request.
const STEPS_MAX: u32 = 64 * SHARDS_MAX;

/// What will happen until the allocator has nothing left to do. Sizes are before compression and deduplication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Preview {
    /// Bytes from the first site to the second; they are the same for a copy within a site.
    pub links: BTreeMap<(SiteName, SiteName), u64>,
    /// The stores that gain or lose replicas.
    pub stores: BTreeMap<NodeName, StoreChange>,
    /// The layout at the end.
    pub layout: Layout,
    /// What remains unsolved at the end.
    pub problems: Vec<Problem>,
}

/// What one store gains and loses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreChange {
    /// Replicas that it gets.
    pub replicas_added: u32,
    /// Their size.
    pub bytes_added: u64,
    /// Replicas that it deletes.
    pub replicas_removed: u32,
    /// Their size.
    pub bytes_removed: u64,
}

/// The effect of a layout, such as the result of [`Layout::after`] for a changed placement. Copies that are under way
/// count in full.
#[must_use]
pub fn preview(input: &Input<'_>) -> Preview {
    let nodes: Vec<Node> = input.stores.iter().map(|store| store.node.clone()).collect();
    let mut model = Model::of(input);
    for _ in 0..STEPS_MAX {
        (0..model.outcome.layout.shards.len()).for_each(|index| model.carry_out(index));
        let now = Input { layout: &model.outcome.layout, stores: &model.stores, ..*input };
        let Some(Ok(next)) = plan(&now).map(|step| now.layout.after(&step, &nodes)) else { break };
        model.outcome.layout = next;
    }
    let problems = problems(&Input { layout: &model.outcome.layout, stores: &model.stores, ..*input });
    Preview { problems, ..model.outcome }
}

/// A cluster in which every step succeeds.
pub(super) struct Model {
    pub(super) stores: Vec<StoreView>,
    pub(super) outcome: Preview,
}

impl Model {
    pub(super) fn of(input: &Input<'_>) -> Self {
        let layout = input.layout.clone();
        let outcome = Preview { links: BTreeMap::new(), stores: BTreeMap::new(), layout, problems: Vec::new() };
        Self { stores: input.stores.to_vec(), outcome }
    }

    /// Does what the leader and the stores of a shard would do.
    pub(super) fn carry_out(&mut self, index: usize) {
        let is_pending = |shard: &&Shard| shard.listed().iter().any(|replica| replica.state != ReplicaState::Member);
        let Some(shard) = self.outcome.layout.shards.get(index).filter(is_pending).cloned() else { return };
        let mut replicas = Vec::new();
        for replica in shard.listed() {
            let state = match replica.state {
                ReplicaState::Leaving | ReplicaState::Removed => {
                    self.delete(&shard, replica);
                    continue;
                }
                ReplicaState::Member => ReplicaState::Member,
                state => self.create(&shard, replica).map_or(state, |()| ReplicaState::Member),
            };
            replicas.push(ShardReplica { state, ..replica.clone() });
        }
        self.outcome.layout.shards[index].replicas = Some(replicas);
    }

    /// None if the store does not respond, or there is nothing to copy from.
    fn create(&mut self, shard: &Shard, replica: &ShardReplica) -> Option<()> {
        let at = self.stores.iter().position(|store| store.node.replica == Some(replica.store))?;
        let site = self.stores[at].node.facts.site.clone();
        let (from, size_bytes) = match replica.state {
            ReplicaState::Founding => (site.clone(), 0),
            _ => self.source(shard, replica, &site)?,
        };
        let inventory = self.stores[at].inventory.as_mut()?;
        inventory.used_bytes = inventory.used_bytes.saturating_add(size_bytes);
        inventory.disk_free_bytes = inventory.disk_free_bytes.saturating_sub(size_bytes);
        inventory.replicas.retain(|report| report.group != shard.group);
        inventory.replicas.push(ReplicaReport {
            group: shard.group,
            replica: replica.id,
            placement: Some(shard.placement.clone()),
            is_leader: false,
            is_voter: replica.is_voter,
            is_complete: true,
            applied: None,
            level: Level::NEWEST,
            accounts: 0,
            size_bytes,
        });
        if size_bytes > 0 {
            let link = self.outcome.links.entry((from, site)).or_default();
            *link = link.saturating_add(size_bytes);
        }
        let change = self.outcome.stores.entry(replica.node.clone()).or_default();
        change.replicas_added += 1;
        change.bytes_added = change.bytes_added.saturating_add(size_bytes);
        Some(())
    }

    /// The site from which a new replica gets its blobs, and the shard's size there: its own site if possible, or else
    /// the home.
    fn source(&self, shard: &Shard, new: &ShardReplica, site: &SiteName) -> Option<(SiteName, u64)> {
        let others = shard.listed().iter().filter(|other| other.id != new.id && other.state != ReplicaState::Joining);
        let sources = others.filter_map(|other| {
            let store = self.stores.iter().find(|store| store.node.replica == Some(other.store))?;
            let report = store.inventory.as_ref()?.replicas.iter().find(|report| report.group == shard.group)?;
            Some((store.node.facts.site.clone(), report.size_bytes))
        });
        sources.min_by_key(|(from, _)| (from != site, Some(from) != shard.home.as_ref()))
    }

    fn delete(&mut self, shard: &Shard, replica: &ShardReplica) {
        let store = self.stores.iter_mut().find(|store| store.node.replica == Some(replica.store));
        let Some(inventory) = store.and_then(|store| store.inventory.as_mut()) else { return };
        let Some(at) = inventory.replicas.iter().position(|report| report.group == shard.group) else { return };
        let size_bytes = inventory.replicas.remove(at).size_bytes;
        let freed = size_bytes.min(inventory.used_bytes);
        inventory.used_bytes -= freed;
        inventory.disk_free_bytes = inventory.disk_free_bytes.saturating_add(freed);
        let change = self.outcome.stores.entry(replica.node.clone()).or_default();
        change.replicas_removed += 1;
        change.bytes_removed = change.bytes_removed.saturating_add(size_bytes);
    }
}
