//! A node: its groups on its disks, its service for other nodes, and its gateway.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use securanet_model::{GroupId, ReplicaId, level::Level};
use securanet_raft::{FlushPolicy, Groups, RetentionPolicy, Settings, Timing};
use tokio::time::{sleep, timeout};

use crate::{
    gateway, inspect, moving,
    support::{Random, settings},
    wire::{self, Wires},
    worker,
    world::{Order, SHARDS, Scenario, World, name, replica},
};

/// Client requests that a gateway executes at the same time.
const SESSIONS: usize = 3;

/// All sizes and times are a few times smaller than on real machines, so that much happens in little time.
pub(crate) fn tuned(world: &World, node: usize) -> Settings {
    let mut random = Random::new(world.seed ^ 0x7ace);
    let mut settings = settings(SHARDS);
    settings.node = name(node);
    settings.replica = ReplicaId::new(replica(node));
    settings.voters = (0..world.voters).map(|node| (ReplicaId::new(replica(node)), name(node))).collect();
    settings.peers = Arc::new(Wires::of(node, world.nodes));
    settings.timing = Timing { heartbeat_millis: 100, election_millis: 280..400, probe_millis: 1000 };
    let flush_bytes = [2_000, 20_000, 1 << 20][random.below(3) as usize];
    settings.flush = FlushPolicy { bytes: flush_bytes, age: Duration::from_millis(500 + random.below(3000)) };
    let kept_bytes = [0, 10_000, 1 << 20][random.below(3) as usize];
    settings.retention = RetentionPolicy { bytes: kept_bytes, age: Duration::from_millis(300 + random.below(3000)) };
    settings.log_cache_bytes_max = [0, 2_000, 1 << 20][random.below(3) as usize];
    settings.batch.proposals_in_flight = 1 + random.below(3) as usize;
    let ahead_millis = random.below(200) * node as u64 % 200;
    settings.clock = Arc::new(move || crate::support::now().plus_millis(ahead_millis));
    settings
}

/// Runs a node from its start until it loses power.
pub(crate) async fn run(world: World, node: usize) -> Result<(), Box<dyn std::error::Error>> {
    let stores = world.disks.lock().unwrap()[node].stores();
    let groups = Groups::open(tuned(&world, node), &stores).await.map_err(|error| {
        world.break_promise(format!("node {node} does not start: {error}"));
        error
    })?;
    tracing::info!(target: "simulation", node, "node started");
    world.running.lock().unwrap().insert(node, groups.clone());
    for session in 0..SESSIONS {
        tokio::spawn(gateway::session(world.clone(), node, groups.clone(), stores.blobs.clone(), session));
    }
    for group in 1..=SHARDS {
        tokio::spawn(worker::run(world.clone(), groups.clone(), group));
    }
    tokio::spawn(execute_orders(world, node, groups.clone()));
    wire::serve(&groups).await
}

/// Executes the orders for the node.
pub(crate) async fn execute_orders(world: World, node: usize, groups: Groups) {
    loop {
        sleep(Duration::from_millis(20)).await;
        let Some(order) = world.orders.lock().unwrap().entry(node).or_default().pop_front() else { continue };
        let (world, groups) = (world.clone(), groups.clone());
        tokio::spawn(async move {
            let done = timeout(Duration::from_secs(4), one(&world, &groups, order)).await;
            tracing::info!(target: "simulation", node, ?order, ?done, "order executed");
        });
    }
}

async fn one(world: &World, groups: &Groups, order: Order) -> Result<(), String> {
    let group = |group| GroupId::new(group);
    let status = |of: u32| groups.status().into_iter().find(|status| status.group.get() == of);
    // A replica that the layout lists has an id of its own.
    let id = |of: u32, node| {
        let member = status(of).and_then(|status| status.members.into_iter().find(|member| member.node == name(node)));
        ReplicaId::new(member.map_or(replica(node), |member| member.replica))
    };
    let leads = |group: u32| {
        let leads = groups.is_leader(GroupId::new(group));
        leads.then_some(()).ok_or_else(|| "it does not lead".to_owned())
    };
    let level = if world.scenario == Scenario::Fixed { Level::SECOND } else { Level::NEWEST };
    let text = |error: securanet_model::StoreError| error.to_string();
    let done = match order {
        Order::TransferLeader { group: of, to } => {
            leads(of)?;
            groups.transfer_leader(group(of), id(of, to)).await.map_err(text)?;
            "leader handed over"
        }
        Order::Demote { group: of, node } => {
            leads(of)?;
            groups.demote(group(of), id(of, node)).await.map_err(text)?;
            "voter demoted"
        }
        Order::Promote { group: of, node } => {
            leads(of)?;
            let voters: BTreeSet<u64> = groups.status()[of as usize].voters.iter().copied().collect();
            if voters.contains(&replica(node)) {
                return Ok(());
            }
            groups.add_learner(group(of), id(of, node), &name(node)).await.map_err(text)?;
            groups.promote(group(of), id(of, node)).await.map_err(text)?;
            "learner promoted"
        }
        Order::Flush => {
            groups.flush().await.map_err(text)?;
            "flushed by order"
        }
        Order::Raise => match groups.raise_levels(level).await.map_err(text)? {
            0 => return Ok(()),
            _ => "groups raised",
        },
        Order::Inspect => {
            let found = match world.scenario {
                Scenario::Fixed => inspect::inspect(world, groups).await,
                Scenario::Moving => moving::inspect(world, groups).await,
            };
            *world.inspected.lock().unwrap() = Some(found.clone());
            return found;
        }
    };
    world.trace.count(done, 1);
    Ok(())
}
