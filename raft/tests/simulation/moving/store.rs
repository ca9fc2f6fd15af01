//! A store with what a node runs around its groups: placer, coordinator, garbage collection, and a gateway.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use securanet_blob::{
    BlobError, BlobStore,
    collect::{Collector, Reachability},
};
use securanet_model::{
    BlobId, GroupId, NodeName, UnixMillis,
    placement::{Inventory, Layout, ReplicaState},
};
use securanet_raft::{
    Groups, MoveConditions,
    placement::{Coordinator, Placer, StoreReport, Surroundings},
};
use tokio::{sync::watch, time::sleep};

use super::late;
use crate::{
    gateway,
    node::{execute_orders, tuned},
    support::{Random, now},
    wire,
    world::{World, name},
};

/// Client requests that a gateway executes at the same time.
const SESSIONS: usize = 4;
/// Interval of the steps of the garbage collection.
pub(super) const COLLECT_MILLIS: u64 = 200;

/// Runs a store from its start until it loses power.
pub(crate) async fn run(world: World, node: usize) -> Result<(), Box<dyn std::error::Error>> {
    let mut random = Random::new(world.seed ^ 0x570e);
    let mut stores = world.disks.lock().unwrap()[node].stores();
    stores.blobs = Arc::new(BlobStore::with_grace_millis(stores.blob.clone(), 0));
    let mut settings = tuned(&world, node);
    // With the lower rates a copy takes long enough for faults and other requests to meet it.
    settings.bulk_bytes_per_second = [200_000, 400_000, 50 << 20][random.below(3) as usize];
    let is_new = node >= world.voters;
    if is_new {
        settings.voters.clear();
        settings.groups = vec![GroupId::DIRECTORY];
    }
    let groups = Groups::open(settings, &stores).await.inspect_err(|error| {
        world.break_promise(format!("node {node} does not start: {error}"));
    })?;
    tracing::info!(target: "simulation", node, "node started");
    world.running.lock().unwrap().insert(node, groups.clone());
    let others = Arc::new(Others { world: world.clone(), layout: groups.layout() });
    groups.set_move_conditions(others.clone());
    groups.set_move_retention(Duration::from_millis([0, 1000, 4000][random.below(3) as usize]));
    tokio::spawn(Placer::new(groups.clone(), others.clone()).run());
    tokio::spawn(Coordinator::new(groups.clone(), others).run());
    tokio::spawn(collect(world.clone(), groups.clone(), stores.blobs.clone()));
    tokio::spawn(late::run(world.clone(), groups.clone()));
    for session in 0..SESSIONS {
        let (world, groups, blobs) = (world.clone(), groups.clone(), stores.blobs.clone());
        tokio::spawn(async move {
            if is_new {
                drop(groups.layout().wait_for(Option::is_some).await);
            }
            gateway::session(world, node, groups, blobs, session).await;
        });
    }
    tokio::spawn(execute_orders(world, node, groups.clone()));
    wire::serve(&groups).await
}

/// What a node learns from the other stores outside of the groups. Some of its requests fail.
struct Others {
    world: World,
    layout: watch::Receiver<Option<Arc<Layout>>>,
}

impl Others {
    fn running(&self, store: &str) -> Option<(usize, Groups)> {
        let running = self.world.running.lock().unwrap();
        running.iter().find(|(node, _)| name(**node) == store).map(|(node, groups)| (*node, groups.clone()))
    }

    fn report(&self, store: &str) -> Option<StoreReport> {
        let (node, groups) = self.running(store).filter(|_| !self.world.fails(20))?;
        let (capacity_bytes, replicas) =
            (self.world.operator.lock().unwrap().capacity_bytes(node), groups.replica_reports());
        let used_bytes = replicas.iter().map(|replica| replica.size_bytes).sum();
        let (disk_bytes, disk_free_bytes) = (capacity_bytes, capacity_bytes - used_bytes);
        let inventory =
            Inventory { capacity_bytes, used_bytes, disk_bytes, disk_free_bytes, replicas, unreferenced_blobs: None };
        Some(StoreReport { inventory, links: groups.links() })
    }
}

impl Surroundings for Others {
    fn lost(&self) -> BTreeSet<NodeName> {
        BTreeSet::new()
    }

    fn full_stores(&self, _: Vec<String>) -> BoxFuture<'_, BTreeSet<String>> {
        Box::pin(async { BTreeSet::new() })
    }

    fn reports(&self, stores: Vec<String>) -> BoxFuture<'_, BTreeMap<String, StoreReport>> {
        Box::pin(async move {
            let reports = stores.into_iter().filter_map(|store| self.report(&store).map(|report| (store, report)));
            let reports = reports.collect();
            // They are outdated when they arrive.
            sleep(Duration::from_millis(self.world.below(40))).await;
            reports
        })
    }
}

impl MoveConditions for Others {
    fn has_room(&self, _: GroupId, _: u64) -> bool {
        true
    }

    fn is_replicated(&self, target: GroupId, index: u64) -> bool {
        let Some(shard) = self.layout.borrow().as_ref().and_then(|layout| layout.shard(target).cloned()) else {
            return false;
        };
        let has = |store: &str| {
            let mut replicas = self.report(store).into_iter().flat_map(|report| report.inventory.replicas);
            replicas.any(|replica| replica.group == target && replica.is_complete && replica.applied >= Some(index))
        };
        let mut members = shard.listed().iter().filter(|replica| replica.state == ReplicaState::Member);
        shard.replicas.is_some() && members.all(|replica| has(replica.node.as_str()))
    }

    fn is_backed_up(&self, _: GroupId, _: u64, _: UnixMillis) -> bool {
        true
    }
}

struct References(Groups);

impl Reachability for References {
    type Position = BTreeMap<GroupId, u64>;

    fn is_replayed(&self) -> bool {
        self.0.replayed()
    }

    fn reachable(&self, blobs: &[BlobId]) -> Result<Vec<bool>, BlobError> {
        self.0.reachable(blobs).map_err(|error| BlobError::Groups(error.to_string()))
    }

    fn position(&self) -> Result<Self::Position, BlobError> {
        Ok(self.0.status().into_iter().map(|status| (status.group, status.last_log.unwrap_or(0))).collect())
    }

    fn is_settled(&self, position: &Self::Position) -> Result<bool, BlobError> {
        let statuses = self.0.status();
        Ok(statuses
            .iter()
            .all(|status| status.flushed.unwrap_or(0) >= position.get(&status.group).copied().unwrap_or(0)))
    }
}

async fn collect(world: World, groups: Groups, blobs: Arc<BlobStore>) {
    let (mut collector, references) = (Collector::new(1000), References(groups));
    loop {
        sleep(Duration::from_millis(COLLECT_MILLIS)).await;
        match collector.step(&blobs, &references, now()) {
            Ok(collected) if collected.blobs > 0 => world.trace.count("blob collected", collected.blobs),
            Ok(_) => {}
            Err(error) => world.break_promise(format!("the garbage collection failed: {error}")),
        }
    }
}
