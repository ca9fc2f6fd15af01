//! A deposed mover: it reads a page, and its import arrives after the current mover has imported newer ones.
//!
//! Held links cause this too, but only if a leader changes within the few milliseconds of an import.

use std::time::Duration;

use securanet_model::{
    Command, Freshness, GroupId, Query, Reply,
    moves::{MoveCommand, MoveReply, PAGE_BYTES_MAX, Position, TargetStep, Transfer},
    queries::{self, TypedQuery},
};
use securanet_raft::Groups;
use tokio::time::{sleep, timeout};

use crate::{gateway::BLOB_BYTES, support::execute, world::World};

/// An account that is being copied.
pub(super) struct Target {
    pub(super) source: GroupId,
    pub(super) account: u64,
}

pub(super) async fn run(world: World, groups: Groups) {
    loop {
        sleep(Duration::from_millis(20)).await;
        let Some(target) = world.operator.lock().unwrap().deposed.pop_front() else { continue };
        let _ = timeout(Duration::from_secs(4), send_late(&world, &groups, target)).await;
    }
}

async fn read<T>(groups: &Groups, group: GroupId, query: TypedQuery<Query, T>) -> Option<T> {
    (query.unpack)(groups.query(group, query.query, Freshness::Now).await.ok()?.0).ok()
}

/// The target's position after a step; none if the attempt has ended.
async fn step(world: &World, groups: &Groups, transfer: Transfer, step: TargetStep) -> Option<Position> {
    let id = world.ledger.lock().unwrap().next_id();
    let request = execute(transfer.ticket.target.get(), id, vec![Command::Move(MoveCommand::Target(transfer, step))]);
    match groups.execute(request).await.ok()?.0.pop()? {
        Reply::Move(MoveReply::Position(position)) => Some(position),
        _ => None,
    }
}

async fn send_late(world: &World, groups: &Groups, Target { source, account }: Target) -> Option<()> {
    let unfinished = read(groups, source, queries::unfinished_moves(None)).await?;
    let transfer = unfinished.iter().find(|outgoing| outgoing.transfer.ticket.account.get() == account)?.transfer;
    let mut position = step(world, groups, transfer, TargetStep::Open).await?;
    let mut page = read(groups, source, queries::move_page(transfer, position.clone(), PAGE_BYTES_MAX, 16)).await??;
    page.blobs.iter_mut().for_each(|blob| blob.size_bytes = BLOB_BYTES as u64);
    while position.version <= page.version {
        sleep(Duration::from_millis(10)).await;
        position = step(world, groups, transfer, TargetStep::Open).await?;
    }
    let after = step(world, groups, transfer, TargetStep::Import(page)).await?;
    world.trace.count("late page sent", 1);
    if after.version < position.version {
        world.break_promise(format!("the copy of account {account} went back from {position:?} to {after:?}"));
    }
    Some(())
}
