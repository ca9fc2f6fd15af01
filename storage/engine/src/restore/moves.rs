//! Completes or aborts the moves of a restored cluster, whose groups may end at different moments.
//!
//! If any of the three groups shows that the source has released an account, the move is completed, if necessary from
//! the source's rows. Every other attempt is aborted, and its request starts again when the cluster runs.

use securanet_kv::KeyValue;
use securanet_model::{
    AccountId, Answer, Command, Epoch, GroupId, Query, Reply, StoreError, UnixMillis,
    moves::{DirectoryStep, MoveCommand, MoveReply, PAGE_BYTES_MAX, Phase, SourceStep, TargetStep, Ticket, Transfer},
    queries::{self, TypedQuery},
};

use super::step;
use crate::{EngineError, Space, apply_command};

/// Leaves each account that was moving in exactly one of the shards 1 to `shards`, and the directory naming that one.
/// The counters of all accounts must jump afterwards, as in [`super::renew`].
///
/// # Errors
/// [`EngineError`]; the state is then unusable.
pub fn repair_moves(state: &dyn KeyValue, shards: u32, now: UnixMillis) -> Result<(), EngineError> {
    let repair = Repair { state, now };
    let shards = || (1..=shards).map(GroupId::new);
    // First the directory learns the latest epochs, then the shards follow it.
    shards().try_for_each(|shard| repair.announce(shard))?;
    shards().try_for_each(|shard| repair.release_outdated(shard))?;
    shards().try_for_each(|shard| repair.discard_imports(shard))?;
    shards().try_for_each(|shard| repair.complete(shard))
}

struct Repair<'s> {
    state: &'s dyn KeyValue,
    now: UnixMillis,
}

impl Repair<'_> {
    fn announce(&self, shard: GroupId) -> Result<(), EngineError> {
        for outgoing in self.all(shard, queries::unfinished_moves, |outgoing| outgoing.transfer.ticket.account)? {
            if matches!(outgoing.phase, Phase::Copying | Phase::Frozen) {
                self.source(outgoing.transfer, SourceStep::Abort)?;
            }
        }
        for transfer in self.leftovers(shard)?.into_iter().filter(|transfer| transfer.ticket.source == shard) {
            self.update(transfer.ticket, transfer.epoch)?;
        }
        for (account, epoch) in self.all(shard, queries::residents, |resident| resident.0)? {
            if epoch > Epoch::new(0) {
                self.update(Ticket { id: 0, account, source: shard, target: shard }, epoch)?;
            }
        }
        Ok(())
    }

    fn release_outdated(&self, shard: GroupId) -> Result<(), EngineError> {
        let moves = self.all(GroupId::DIRECTORY, |after| queries::moves(after.unwrap_or(0)), |row| row.ticket.id)?;
        for (account, epoch) in self.all(shard, queries::residents, |resident| resident.0)? {
            let location = self.ask(GroupId::DIRECTORY, queries::locations(vec![account]))?.pop().flatten();
            let Some(location) = location.filter(|location| location.epoch > epoch && location.group != shard) else {
                continue;
            };
            let unknown = Ticket { id: 0, account, source: shard, target: location.group };
            let known = moves.iter().rev().map(|row| row.ticket).find(|ticket| Ticket { id: 0, ..*ticket } == unknown);
            self.run(shard, MoveCommand::Supersede(known.unwrap_or(unknown), location.epoch))?;
        }
        Ok(())
    }

    fn discard_imports(&self, shard: GroupId) -> Result<(), EngineError> {
        for transfer in self.leftovers(shard)?.into_iter().filter(|transfer| transfer.ticket.target == shard) {
            while self.target(transfer, TargetStep::Discard)? == MoveReply::More {}
        }
        Ok(())
    }

    fn complete(&self, shard: GroupId) -> Result<(), EngineError> {
        for Transfer { ticket, epoch, .. } in self.leftovers(shard)? {
            let location = self.ask(GroupId::DIRECTORY, queries::locations(vec![ticket.account]))?.pop().flatten();
            let residence = self.ask(ticket.target, queries::residences(vec![ticket.account]))?.pop();
            let has_arrived = residence.is_some_and(|residence| residence.latest >= Some(epoch));
            if !has_arrived && location.is_some_and(|location| location.epoch == epoch) {
                self.copy(ticket, epoch)?;
            }
        }
        Ok(())
    }

    /// Copies the retained rows and activates them.
    fn copy(&self, ticket: Ticket, epoch: Epoch) -> Result<(), EngineError> {
        let failed = |reply: &MoveReply| {
            EngineError::Inconsistent(format!("the move of account {} cannot be completed: {reply:?}", ticket.account))
        };
        let MoveReply::Outgoing(outgoing) = self.run(ticket.source, MoveCommand::Supersede(ticket, epoch))? else {
            // The source has begun to delete them. The account is then reported as one without mailboxes.
            return Ok(());
        };
        let transfer = outgoing.transfer;
        self.clear_target(ticket)?;
        let mut reply = self.target(transfer, TargetStep::Open)?;
        while let MoveReply::Position(position) = reply {
            let page = self.ask(ticket.source, queries::move_page(transfer, position, PAGE_BYTES_MAX, 10_000))?;
            let page = page.ok_or_else(|| failed(&MoveReply::Done))?;
            let is_last = page.is_last();
            reply = self.target(transfer, TargetStep::Import(page))?;
            if is_last {
                let head = outgoing.head.clone().ok_or_else(|| failed(&MoveReply::Outgoing(outgoing.clone())))?;
                reply = self.target(transfer, TargetStep::Activate { head, notes: 0, is_repeated: false })?;
            }
        }
        if reply == MoveReply::Arrived { Ok(()) } else { Err(failed(&reply)) }
    }

    /// Deletes the rows that the target retains from an earlier stay of the account.
    fn clear_target(&self, ticket: Ticket) -> Result<(), EngineError> {
        let before = AccountId::new(ticket.account.get().saturating_sub(1));
        let first = self.ask(ticket.target, queries::leftovers(Some(before)))?.first().map(|first| first.transfer);
        if let Some(earlier) = first.filter(|earlier| earlier.ticket.account == ticket.account) {
            self.source(earlier, SourceStep::Confirm(0))?;
            while matches!(self.source(earlier, SourceStep::Delete)?, MoveReply::Outgoing(_)) {}
            self.run(GroupId::DIRECTORY, MoveCommand::Directory(DirectoryStep::Finish(earlier.ticket)))?;
        }
        Ok(())
    }

    fn leftovers(&self, shard: GroupId) -> Result<Vec<Transfer>, EngineError> {
        let all = self.all(shard, queries::leftovers, |leftover| leftover.transfer.ticket.account)?;
        Ok(all.into_iter().map(|leftover| leftover.transfer).collect())
    }

    fn update(&self, ticket: Ticket, epoch: Epoch) -> Result<(), EngineError> {
        self.run(GroupId::DIRECTORY, MoveCommand::Directory(DirectoryStep::Update(ticket, epoch))).map(drop)
    }

    fn source(&self, transfer: Transfer, step: SourceStep) -> Result<MoveReply, EngineError> {
        self.run(transfer.ticket.source, MoveCommand::Source(transfer, step))
    }

    fn target(&self, transfer: Transfer, step: TargetStep) -> Result<MoveReply, EngineError> {
        self.run(transfer.ticket.target, MoveCommand::Target(transfer, step))
    }

    fn run(&self, group: GroupId, command: MoveCommand) -> Result<MoveReply, EngineError> {
        match step(self.state, group, |tx| apply_command(tx, self.now, &Command::Move(command)))? {
            Reply::Move(reply) => Ok(reply),
            other => Err(EngineError::Inconsistent(format!("group {group} refuses a step of a move: {other:?}"))),
        }
    }

    fn ask<T>(&self, group: GroupId, query: TypedQuery<Query, T>) -> Result<T, EngineError> {
        let answer: Answer = crate::answer(self.state, Space { group, generation: 0 }, &query.query)?;
        (query.unpack)(answer).map_err(|error: StoreError| EngineError::Inconsistent(error.to_string()))
    }

    /// All pages of a list.
    fn all<K, T>(
        &self,
        group: GroupId,
        page: impl Fn(Option<K>) -> TypedQuery<Query, Vec<T>>,
        key: impl Fn(&T) -> K,
    ) -> Result<Vec<T>, EngineError> {
        let mut all: Vec<T> = Vec::new();
        loop {
            let rows = self.ask(group, page(all.last().map(&key)))?;
            if rows.is_empty() {
                return Ok(all);
            }
            all.extend(rows);
        }
    }
}
