//! Checks the stores while they run: deleted replicas stay deleted, frozen accounts do not change, and blobs resolve.

use std::collections::{BTreeMap, BTreeSet};

use securanet_engine::Space;
use securanet_kv::{Direction, KeyRange, Read};
use securanet_model::{
    GroupId, Query,
    level::Level,
    moves::{Outgoing, Phase},
    queries::{self, TypedQuery},
};

use crate::{gateway::read_blob, world::World};

/// Ticks between two checks of the replicas, and of the blobs.
const REPLICAS_TICKS: u64 = 10;
const BLOBS_TICKS: u64 = 100;

#[derive(Default)]
pub(super) struct Watch {
    /// The store of each replica that was seen, by group and id.
    stores: BTreeMap<(u32, u64), usize>,
    /// Those that were absent from their running store afterwards.
    deleted: BTreeSet<(u32, u64)>,
    /// The frozen accounts, each with the node that leads its source.
    frozen: Vec<(usize, Outgoing)>,
}

impl Watch {
    pub(super) fn store_of(&self, group: u32, replica: u64) -> Option<usize> {
        self.stores.get(&(group, replica)).copied()
    }

    pub(super) fn note_frozen(&mut self, world: &World, source: GroupId, account: u64) {
        self.frozen.extend((0..world.nodes).filter_map(|node| Some((node, frozen(world, node, source, account)?))));
    }

    pub(super) fn look(&mut self, world: &World, ticks: u64) {
        self.frozen.retain(|(node, before)| {
            let ticket = before.transfer.ticket;
            let now = frozen(world, *node, ticket.source, ticket.account.get());
            if now.as_ref().is_some_and(|now| now != before) {
                world.break_promise(format!("account {} changed while it was frozen", ticket.account));
            }
            now.is_some()
        });
        if ticks.is_multiple_of(REPLICAS_TICKS) {
            self.check_replicas(world);
        }
        if ticks.is_multiple_of(BLOBS_TICKS) {
            check_blobs(world, false);
        }
    }

    /// A replica that came back empty could vote a second time in a term, or for a leader that lacks its entries.
    fn check_replicas(&mut self, world: &World) {
        for (node, groups) in world.running.lock().unwrap().iter() {
            let held: BTreeSet<_> = groups.status().iter().map(|status| (status.group.get(), status.replica)).collect();
            for (group, replica) in held.intersection(&self.deleted) {
                world.break_promise(format!("deleted replica {replica} of group {group} runs again on node {node}"));
            }
            let absent = self.stores.iter().filter(|(replica, store)| *store == node && !held.contains(replica));
            self.deleted.extend(absent.map(|(replica, _)| *replica));
            self.stores.extend(held.into_iter().map(|replica| (replica, *node)));
        }
    }
}

/// Answers a query from a node's disk; none while the group has two generations there, because of a snapshot.
fn read<T>(world: &World, node: usize, group: GroupId, query: TypedQuery<Query, T>) -> Option<T> {
    let state = world.disks.lock().unwrap()[node].state.clone();
    let prefix = group.get().to_be_bytes();
    let range = KeyRange::new(prefix.to_vec(), [prefix, [0xff; 4]].concat());
    let generation = |direction| {
        let (key, _) = state.scan(&range, direction, 1).unwrap().pop()?;
        Some(u32::from_be_bytes(key[4..8].try_into().unwrap()))
    };
    let generation = generation(Direction::Forward).filter(|first| Some(*first) == generation(Direction::Backward))?;
    let answer = securanet_engine::answer(&*state, Space { group, generation }, &query.query).unwrap();
    Some((query.unpack)(answer).unwrap())
}

/// The move of an account, if this node leads its source and has it as frozen.
fn frozen(world: &World, node: usize, source: GroupId, account: u64) -> Option<Outgoing> {
    world.running.lock().unwrap().get(&node).filter(|groups| groups.is_leader(source))?;
    let mut unfinished = read(world, node, source, queries::unfinished_moves(None))?.into_iter();
    unfinished.find(|outgoing| outgoing.transfer.ticket.account.get() == account && outgoing.phase == Phase::Frozen)
}

/// Checks that each shard's replica that reports itself as complete has the blobs that it names.
pub(super) fn check_blobs(world: &World, with_content: bool) {
    let running = world.running.lock().unwrap().clone();
    for (node, groups) in running {
        let blobs = world.disks.lock().unwrap()[node].stores().blobs;
        for report in groups.replica_reports() {
            if report.group == GroupId::DIRECTORY || !report.is_complete || report.level < Level::NEWEST {
                continue;
            }
            for blob in read(world, node, report.group, queries::blobs(None, 10_000)).unwrap_or_default() {
                let number = u64::from_be_bytes(blob.hash[..8].try_into().unwrap());
                if !blobs.contains(blob).unwrap() || with_content && read_blob(&blobs, number).is_err() {
                    world.break_promise(format!(
                        "blob {number} of shard {} does not resolve on node {node}",
                        report.group
                    ));
                }
            }
        }
    }
}
