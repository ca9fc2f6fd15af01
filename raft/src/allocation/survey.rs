//! The layout joined with the reports of the stores: the size of each shard, and the load of each store.
//!
//! The load is computed from the listed replicas, not from the used space, which follows a move only after blobs are
//! collected. So a step has its full effect on the next decision.

use std::{cmp::Reverse, collections::BTreeMap};

use securanet_model::{
    GroupId, NodeName, ReplicaId, SiteName,
    nodes::NodeState,
    placement::{
        FILL_PERCENT_MAX, Inventory, Placement, PlacementCommand, REPLICAS_PER_STORE_MAX, ReplicaReport, ReplicaState,
        Shard, ShardReplica,
    },
};

use super::{Input, StoreView};

/// The weight of a shard without mail, so that empty shards are distributed by number.
const WEIGHT_MIN: u64 = 4096;

pub(super) struct Survey<'a> {
    pub(super) input: Input<'a>,
    /// The stores that are not removed, by the id with which they joined.
    pub(super) stores: BTreeMap<ReplicaId, Store<'a>>,
    /// The shards of placements with sites, the heaviest first.
    pub(super) shards: Vec<ShardView<'a>>,
    /// The weight of a new shard.
    pub(super) base_weight: u64,
}

pub(super) struct Store<'a> {
    pub(super) id: ReplicaId,
    pub(super) view: &'a StoreView,
    /// The weight of the replicas that it has or gets, and is to keep.
    pub(super) load: u64,
    /// Its replicas in any state.
    pub(super) replicas: usize,
    /// The size of the replicas that it is receiving.
    incoming_bytes: u64,
}

pub(super) struct ShardView<'a> {
    pub(super) shard: &'a Shard,
    pub(super) placement: &'a Placement,
    pub(super) replicas: Vec<Replica<'a>>,
    /// None if no store reports it.
    pub(super) size_bytes: Option<u64>,
    /// Its size, plus a part for the work that each shard causes whatever its size.
    pub(super) weight: u64,
}

pub(super) struct Replica<'a> {
    pub(super) listed: &'a ShardReplica,
    /// None if its store is removed or replaced.
    pub(super) store: Option<&'a StoreView>,
    pub(super) report: Option<&'a ReplicaReport>,
}

impl<'a> Survey<'a> {
    pub(super) fn of(input: &Input<'a>) -> Self {
        let present = input.stores.iter().filter(|view| view.node.state != NodeState::Removed);
        let store = |view: &'a StoreView| {
            let id = view.node.replica?;
            Some((id, Store { id, view, load: 0, replicas: 0, incoming_bytes: 0 }))
        };
        let mut stores: BTreeMap<_, _> = present.filter_map(store).collect();
        let layout = input.layout;
        let mut shards = Vec::new();
        let mut unlisted = Vec::new();
        for shard in layout.shards.iter().filter(|shard| !shard.is_vacant()) {
            match layout.placements.get(&shard.placement).filter(|placement| !placement.sites.is_empty()) {
                Some(placement) => shards.push(ShardView::of(shard, placement, &stores)),
                None => unlisted.push(shard.group),
            }
        }
        let total = shards.iter().filter_map(|shard| shard.size_bytes).fold(0, u64::saturating_add);
        let base_weight = WEIGHT_MIN + total / (2 * shards.len().max(1) as u64);
        // Each store has the shards of a placement without sites.
        let everywhere = |group: &GroupId| {
            stores.values().filter_map(|store| store.report(*group)).map(|report| report.size_bytes).max()
        };
        let common = unlisted.iter().filter_map(everywhere).fold(0, u64::saturating_add);
        stores.values_mut().for_each(|store| store.load = common);
        for shard in &mut shards {
            shard.weight = base_weight.saturating_add(shard.size_bytes.unwrap_or(0));
            for replica in &shard.replicas {
                if let Some(store) = stores.get_mut(&replica.listed.store) {
                    store.count(replica, shard);
                }
            }
        }
        shards.sort_by_key(|shard| Reverse(shard.weight));
        Self { input: *input, stores, shards, base_weight }
    }

    pub(super) fn stores_at(&self, site: &SiteName) -> impl Iterator<Item = &Store<'a>> {
        self.stores.values().filter(move |store| store.site() == site)
    }

    /// The best store of a site for another replica of a shard.
    pub(super) fn target(&self, shard: &ShardView<'_>, site: &SiteName) -> Option<&Store<'a>> {
        let is_voter = shard.placement.sites.contains(site);
        self.stores_at(site).filter(|store| store.accepts(shard)).min_by_key(|store| store.rank(shard.weight, is_voter))
    }

    pub(super) fn add_replica(&self, shard: &ShardView<'_>, store: &Store<'_>) -> PlacementCommand {
        PlacementCommand::AddReplica {
            version: self.input.layout.version,
            group: shard.shard.group,
            node: store.name().clone(),
            is_voter: shard.placement.sites.contains(store.site()),
        }
    }
}

impl<'a> Store<'a> {
    fn count(&mut self, replica: &Replica<'_>, shard: &ShardView<'_>) {
        self.replicas += 1;
        if replica.is_staying() {
            self.load = self.load.saturating_add(shard.weight);
        }
        if replica.listed.state == ReplicaState::Joining {
            self.incoming_bytes = self.incoming_bytes.saturating_add(shard.size_bytes.unwrap_or(0));
        }
    }

    pub(super) fn name(&self) -> &'a NodeName {
        &self.view.node.facts.name
    }

    pub(super) fn site(&self) -> &'a SiteName {
        &self.view.node.facts.site
    }

    fn inventory(&self) -> Option<&'a Inventory> {
        self.view.inventory.as_ref().filter(|_| !self.view.is_gone)
    }

    fn report(&self, group: GroupId) -> Option<&'a ReplicaReport> {
        let reports = &self.inventory()?.replicas;
        reports.iter().find(|report| report.group == group)
    }

    /// Whether it is active and responds.
    pub(super) fn is_usable(&self) -> bool {
        self.view.node.state == NodeState::Active && self.inventory().is_some()
    }

    /// A load in relation to its capacity, as a fixed-point number.
    pub(super) fn ratio(&self, load: u64) -> u128 {
        let capacity = self.inventory().map_or(0, |inventory| inventory.capacity_bytes);
        (u128::from(load) << 48) / u128::from(capacity.max(1))
    }

    /// Its place among the candidates for a replica of this weight; the lowest is the best.
    pub(super) fn rank(&self, weight: u64, is_voter: bool) -> (bool, u128, usize) {
        (is_voter && self.view.is_narrow, self.ratio(self.load.saturating_add(weight)), self.replicas)
    }

    /// Whether another replica of this size keeps it within the limits. Compression is not counted on.
    pub(super) fn has_room(&self, size_bytes: u64) -> bool {
        let added = u128::from(self.incoming_bytes) + u128::from(size_bytes);
        let fits =
            |used: u64, of: u64| (u128::from(used) + added) * 100 <= u128::from(of) * u128::from(FILL_PERCENT_MAX);
        self.replicas < REPLICAS_PER_STORE_MAX
            && self.inventory().is_some_and(|inventory| {
                fits(inventory.used_bytes, inventory.capacity_bytes)
                    && fits(inventory.disk_bytes.saturating_sub(inventory.disk_free_bytes), inventory.disk_bytes)
            })
    }

    /// Whether it has a replica of the shard, listed or not.
    pub(super) fn holds(&self, shard: &ShardView<'_>) -> bool {
        shard.replicas.iter().any(|replica| replica.listed.store == self.id) || self.report(shard.shard.group).is_some()
    }

    pub(super) fn accepts(&self, shard: &ShardView<'_>) -> bool {
        self.is_usable() && self.has_room(shard.size_bytes.unwrap_or(0)) && !self.holds(shard)
    }
}

impl<'a> ShardView<'a> {
    fn of(shard: &'a Shard, placement: &'a Placement, stores: &BTreeMap<ReplicaId, Store<'a>>) -> Self {
        let replica = |listed: &'a ShardReplica| {
            let store = stores.get(&listed.store).filter(|store| *store.name() == listed.node);
            let report = store.and_then(|store| store.report(shard.group)).filter(|report| report.replica == listed.id);
            Replica { listed, store: store.map(|store| store.view), report }
        };
        let replicas: Vec<_> = shard.listed().iter().map(replica).collect();
        let with_rows = replicas.iter().filter(|replica| replica.is_established());
        let size_bytes = with_rows.filter_map(|replica| replica.report).map(|report| report.size_bytes).max();
        Self { shard, placement, replicas, size_bytes, weight: 0 }
    }

    /// Its replicas at a site that are not leaving.
    pub(super) fn at(&self, site: &SiteName) -> impl Iterator<Item = &Replica<'a>> {
        self.replicas.iter().filter(move |replica| replica.is_staying() && replica.site() == Some(site))
    }

    /// Whether a site has as many ready replicas as it should.
    pub(super) fn is_complete_at(&self, site: &SiteName) -> bool {
        self.at(site).filter(|replica| replica.is_ready()).count() >= self.placement.replicas_at(site)
    }

    /// Whether all voting sites are complete.
    pub(super) fn has_all_voters(&self) -> bool {
        self.placement.sites.iter().all(|site| self.is_complete_at(site))
    }

    /// Whether a site needs another replica, beyond those that are on their way.
    pub(super) fn lacks_replica_at(&self, site: &SiteName) -> bool {
        self.at(site).filter(|replica| !replica.needs_replacement()).count() < self.placement.replicas_at(site)
    }

    pub(super) fn advance(&self, replica: &Replica<'_>, state: ReplicaState) -> PlacementCommand {
        PlacementCommand::Advance { group: self.shard.group, replica: replica.listed.id, state }
    }
}

impl<'a> Replica<'a> {
    pub(super) fn site(&self) -> Option<&'a SiteName> {
        self.store.map(|store| &store.node.facts.site)
    }

    pub(super) fn is_staying(&self) -> bool {
        matches!(self.listed.state, ReplicaState::Founding | ReplicaState::Joining | ReplicaState::Member)
    }

    /// Whether it has the shard's rows, and may count for its majority.
    pub(super) fn is_established(&self) -> bool {
        matches!(self.listed.state, ReplicaState::Founding | ReplicaState::Member | ReplicaState::Leaving)
    }

    /// Whether its store is gone, removed or replaced.
    pub(super) fn is_lost(&self) -> bool {
        self.store.is_none_or(|store| store.is_gone)
    }

    pub(super) fn needs_replacement(&self) -> bool {
        self.store.is_none_or(|store| store.is_gone || store.node.state != NodeState::Active)
    }

    /// Whether it is a member that stays, and its store reports it as complete.
    pub(super) fn is_ready(&self) -> bool {
        self.listed.state == ReplicaState::Member
            && !self.needs_replacement()
            && self.report.is_some_and(|report| report.is_complete)
    }
}
