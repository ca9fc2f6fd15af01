//! The state in which a run must end: replicas as their placements ask, no move left, and all mail in its mailbox.

use std::collections::BTreeSet;

use securanet_model::{
    AccountId, Answer, GroupId, Query,
    account::AccountRef,
    delivery::{QueueAnswer, QueueQuery},
    moves::Location,
    placement::{ReplicaState, Shard, ShardState},
    queries::{self, TypedQuery},
};
use securanet_raft::{GroupStatus, Groups};

use super::ACCOUNTS;
use crate::{
    inspect::{ask, check_account, state_hash},
    support::blob,
    wire::SITES,
    world::{SHARDS, World, name},
};

/// Whether the run still lacks a move into an added shard (false), or one back into an earlier shard (true).
pub(super) fn missing_move(world: &World) -> Option<bool> {
    let ledger = world.ledger.lock().unwrap();
    let has_new = ledger.places.values().flat_map(|places| places.values()).any(|group| *group > SHARDS);
    let has_returned =
        ledger.places.values().any(|places| places.values().collect::<BTreeSet<_>>().len() < places.len());
    if has_new { (!has_returned).then_some(true) } else { Some(false) }
}

/// The layout and all replicas, for the message of a failure.
pub(super) fn describe(world: &World) -> String {
    let running = world.running.lock().unwrap();
    let layout = running.values().next().and_then(|groups| groups.layout().borrow().clone());
    let brief = |status: GroupStatus| (status.group, status.replica, status.leader, status.voters, status.applied);
    let replicas: Vec<Vec<_>> =
        running.values().map(|groups| groups.status().into_iter().map(brief).collect()).collect();
    format!("{layout:?}; group, replica, leader, voters, applied: {replicas:?}")
}

/// Checks that each store has the replicas that the layout lists, and that these are equal.
pub(super) fn check_replicas(world: &World) -> Result<(), String> {
    let running = world.running.lock().unwrap().clone();
    let layout = running.get(&0).and_then(|groups| groups.layout().borrow().clone()).ok_or("node 0 has no layout")?;
    if layout.placements.len() < 2 || layout.placements.keys().any(|name| layout.shards_of(name).next().is_none()) {
        return Err("a placement has no shard".to_owned());
    }
    let all: Vec<(usize, GroupStatus)> =
        running.iter().flat_map(|(node, groups)| groups.status().into_iter().map(|status| (*node, status))).collect();
    let held = |group: GroupId| all.iter().filter(|(_, status)| status.group == group).collect::<Vec<_>>();
    if held(GroupId::DIRECTORY).len() != world.nodes {
        return Err("a store does not run".to_owned());
    }
    check_equal(world, &held(GroupId::DIRECTORY))?;
    layout.shards.iter().try_for_each(|shard| {
        check_shard(world, shard, &held(shard.group))?;
        check_equal(world, &held(shard.group))
    })
}

fn check_shard(world: &World, shard: &Shard, held: &[&(usize, GroupStatus)]) -> Result<(), String> {
    let listed: BTreeSet<_> =
        shard.listed().iter().map(|replica| (replica.node.to_string(), replica.id.get())).collect();
    let ids: BTreeSet<u64> = listed.iter().map(|(_, id)| *id).collect();
    let sites: BTreeSet<usize> = held.iter().map(|(node, _)| node % SITES).collect();
    let drained = world.operator.lock().unwrap().drained.clone();
    let is_placed = shard.state == ShardState::Open
        && shard.listed().iter().all(|replica| replica.state == ReplicaState::Member)
        && listed == held.iter().map(|(node, status)| (name(*node), status.replica)).collect()
        && (held.len(), sites.len()) == (SITES, SITES)
        && held.iter().all(|(node, status)| !drained.contains(node) && status.voters == ids);
    is_placed.then_some(()).ok_or_else(|| format!("shard {} does not have one voter in each site", shard.group))
}

fn check_equal(world: &World, held: &[&(usize, GroupStatus)]) -> Result<(), String> {
    let (_, first) = held[0];
    let group = first.group.get();
    if held.iter().any(|(_, status)| status.is_missing_blobs || status.applied != first.last_log) {
        return Err(format!("replicas of group {group} do not catch up"));
    }
    let disks = world.disks.lock().unwrap();
    let hashes: Vec<_> = held.iter().filter_map(|(node, _)| state_hash(&disks[*node], group)).collect();
    if hashes.windows(2).any(|two| two[0] != two[1]) {
        world.break_promise(format!("the states of group {group} differ at the end"));
    }
    Ok(())
}

async fn read<T>(groups: &Groups, group: GroupId, query: TypedQuery<Query, T>) -> Result<T, String> {
    (query.unpack)(ask(groups, group.get(), query.query).await?).map_err(|error| error.to_string())
}

/// Checks that everything was completed; returns the first thing that was not. A contradiction to the ledger is a
/// broken promise.
pub(crate) async fn inspect(world: &World, groups: &Groups) -> Result<(), String> {
    let layout = groups.layout().borrow().clone().ok_or("the store has no layout")?;
    let accounts = ACCOUNTS.map(AccountId::new).to_vec();
    let moves = read(groups, GroupId::DIRECTORY, queries::moves(0)).await?;
    if !moves.is_empty() {
        return Err(format!("moves are left: {moves:?}"));
    }
    let locations = read(groups, GroupId::DIRECTORY, queries::locations(accounts.clone())).await?;
    let mut queued = Vec::new();
    // Twice: a delivery may pass from a queue that is not read yet to one that was.
    for group in layout.shards.iter().chain(&layout.shards).map(|shard| shard.group) {
        match ask(groups, group.get(), Query::Queue(QueueQuery::Depth)).await? {
            Answer::Queue(QueueAnswer::Depth { pending: 0, held: 0, .. }) => {}
            Answer::Queue(QueueAnswer::Depth { held: 0, .. }) => queued.push(group),
            other => world.break_promise(format!("shard {group} holds mail for an operator: {other:?}")),
        }
    }
    if !queued.is_empty() {
        return Err(format!("the queues of {queued:?} are not empty"));
    }
    for group in layout.shards.iter().map(|shard| shard.group) {
        let leftovers = read(groups, group, queries::leftovers(None)).await?;
        if !leftovers.is_empty() {
            return Err(format!("shard {group} has {leftovers:?}"));
        }
        let residences = read(groups, group, queries::residences(accounts.clone())).await?;
        for ((account, at), residence) in accounts.iter().zip(&locations).zip(residences) {
            if residence.live != at.filter(|at| at.group == group).map(|at| at.epoch) {
                world.break_promise(format!("account {account} is at {at:?}, but shard {group} has {residence:?}"));
            }
        }
    }
    for (id, at) in accounts.into_iter().zip(locations) {
        let Location { group, epoch } = at.ok_or("an account is not in the directory")?;
        let numbers = check_account(world, groups, group.get(), AccountRef { id, epoch }).await?;
        let named = read(groups, group, queries::blobs(None, 10_000)).await?;
        let mut ledger = world.ledger.lock().unwrap();
        let is_unnamed = |number: &u64| ledger.with_blobs.contains(number) && !named.contains(&blob(*number));
        if let Some(number) = numbers.into_iter().find(is_unnamed) {
            ledger.break_promise(format!("shard {group} does not refer to blob {number} of account {id}"));
        }
    }
    Ok(())
}
