//! The directory's moves of accounts ([`securanet_model::moves`]).
//!
//! A move stays until its source has deleted or kept the account's rows, so that a recovered target can find the shard
//! that still has them. Commands name the whole ticket: a number that is issued again after a recovery matches nothing.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Epoch, GroupId, UnixMillis,
    directory::{Account, DirectoryAnswer, DirectoryQuery},
    moves::{DirectoryStep, Location, MOVES_MAX, Move, MoveRefusal, MoveReply, MoveState, Progress, ROWS_MAX, Ticket},
    placement::{PlacementAnswer, PlacementQuery},
    request::Topic,
};
use serde::{Deserialize, Serialize};

use super::{accounts, changes, removed};
use crate::{
    EngineError,
    keys::{Fields, Key, Table},
    tx::{ReadView, Tx},
};

/// The kinds of rows, with the other fields of their keys and their values. Lower numbers are those of shards.
#[derive(Clone, Copy)]
enum Kind {
    /// No field: the [`Counters`].
    Counters = 0x10,
    /// `id u64`: a [`Move`].
    Move = 0x11,
    /// `account u64`: the id of its move that is requested or cancelled.
    OfAccount = 0x12,
    /// `source u32 | id u64`: empty; the same moves.
    OfSource = 0x13,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Counters {
    last_id: u64,
    moves: u64,
}

fn key(view: &ReadView<'_>, kind: Kind) -> Key {
    view.key(Table::Move).u8(kind as u8)
}

/// Applies a step. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, step: &DirectoryStep) -> Result<MoveReply, EngineError> {
    match step {
        DirectoryStep::Request { accounts, target } => return request_all(tx, clock, accounts, *target),
        DirectoryStep::Update(ticket, epoch) => return update(tx, clock, *ticket, *epoch),
        DirectoryStep::Cancel(id) => match get(&tx.view(), *id)? {
            None => return Ok(MoveReply::Refused(MoveRefusal::NoMove)),
            Some(Move { state: MoveState::Moved(_), .. }) => return Ok(MoveReply::Refused(MoveRefusal::TooLate)),
            Some(row) => store(tx, &Move { state: MoveState::Cancelled, changed: clock, ..row }),
        },
        DirectoryStep::Report(ticket, progress) => {
            if let Some(row) = of_ticket(&tx.view(), *ticket)?.filter(|row| row.progress != *progress) {
                store(tx, &Move { progress: progress.clone(), changed: clock, ..row });
            }
        }
        DirectoryStep::Finish(ticket) => {
            if let Some(row) = of_ticket(&tx.view(), *ticket)? {
                unlist(tx, &row);
                tx.delete(key(&tx.view(), Kind::Move).u64(ticket.id));
                let mut counters = counters(&tx.view())?;
                counters.moves = counters.moves.saturating_sub(1);
                tx.put_record(key(&tx.view(), Kind::Counters), &counters);
            }
        }
    }
    Ok(MoveReply::Done)
}

fn request_all(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    accounts: &[AccountId],
    target: GroupId,
) -> Result<MoveReply, EngineError> {
    if accounts.len() > ROWS_MAX {
        return Ok(MoveReply::Refused(MoveRefusal::TooMany(ROWS_MAX as u64)));
    }
    let is_in_use = match super::answer(&tx.view(), &DirectoryQuery::Placement(PlacementQuery::Layout(None)))? {
        DirectoryAnswer::Placement(PlacementAnswer::Layout(Some(layout))) => {
            layout.shards_in_use().any(|shard| shard.group == target)
        }
        _ => false,
    };
    if !is_in_use {
        return Ok(MoveReply::Refused(MoveRefusal::NoShard(target)));
    }
    let results = accounts.iter().map(|account| request(tx, clock, *account, target));
    results.collect::<Result<_, _>>().map(MoveReply::Requested)
}

fn request(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    id: AccountId,
    target: GroupId,
) -> Result<Result<u64, MoveRefusal>, EngineError> {
    let Some(account) = accounts::get(&tx.view(), id)? else { return Ok(Err(MoveRefusal::NoAccount)) };
    let of_account = key(&tx.view(), Kind::OfAccount).u64(id.get());
    if let Some(other) = tx.get_record::<u64>(&of_account)? {
        let row = get(&tx.view(), other)?;
        let is_same = row.is_some_and(|row| row.ticket.target == target && row.state == MoveState::Requested);
        return Ok(if is_same { Ok(other) } else { Err(MoveRefusal::AlreadyMoving(other)) });
    }
    if account.group == target {
        return Ok(Err(MoveRefusal::AlreadyThere));
    }
    let before = counters(&tx.view())?;
    if before.moves >= MOVES_MAX {
        return Ok(Err(MoveRefusal::TooMany(MOVES_MAX)));
    }
    let ticket = Ticket { id: before.last_id + 1, account: id, source: account.group, target };
    tx.put_record(key(&tx.view(), Kind::Counters), &Counters { last_id: ticket.id, moves: before.moves + 1 });
    tx.put_record(of_account, &ticket.id);
    tx.put(key(&tx.view(), Kind::OfSource).u32(ticket.source.get()).u64(ticket.id), Vec::new());
    let progress = Progress::default();
    store(tx, &Move { ticket, requested: clock, state: MoveState::Requested, progress, changed: clock });
    Ok(Ok(ticket.id))
}

fn update(tx: &mut Tx<'_>, clock: UnixMillis, ticket: Ticket, epoch: Epoch) -> Result<MoveReply, EngineError> {
    let row = of_ticket(&tx.view(), ticket)?;
    let is_known = row.is_some();
    if let Some(row) = row.filter(|row| row.state != MoveState::Moved(epoch)) {
        unlist(tx, &row);
        let progress = Progress { copied_messages: row.progress.messages, waiting: None, ..row.progress };
        store(tx, &Move { state: MoveState::Moved(epoch), progress, changed: clock, ..row });
    }
    let Some(account) = accounts::get(&tx.view(), ticket.account)? else {
        let is_retained = removed::relocate(tx, ticket.account, ticket.target, epoch)?;
        // A recovered directory may never have had the account. That is no reason to remove its mail.
        return Ok(if is_retained || is_known { MoveReply::Removed } else { MoveReply::Done });
    };
    if account.epoch < epoch {
        let savepoint = tx.savepoint();
        accounts::store(tx, &Account { group: ticket.target, epoch, ..account });
        changes::follow(tx, &savepoint)?;
        tx.release(savepoint);
        tx.touch(Topic::Directory);
    }
    Ok(MoveReply::Done)
}

fn unlist(tx: &mut Tx<'_>, row: &Move) {
    if !matches!(row.state, MoveState::Moved(_)) {
        tx.delete(key(&tx.view(), Kind::OfAccount).u64(row.ticket.account.get()));
        tx.delete(key(&tx.view(), Kind::OfSource).u32(row.ticket.source.get()).u64(row.ticket.id));
    }
}

fn store(tx: &mut Tx<'_>, row: &Move) {
    tx.put_record(key(&tx.view(), Kind::Move).u64(row.ticket.id), row);
}

fn counters(view: &ReadView<'_>) -> Result<Counters, EngineError> {
    Ok(view.get_record(&key(view, Kind::Counters))?.unwrap_or_default())
}

fn of_ticket(view: &ReadView<'_>, ticket: Ticket) -> Result<Option<Move>, EngineError> {
    Ok(get(view, ticket.id)?.filter(|row| row.ticket == ticket))
}

/// A move by its number.
pub(crate) fn get(view: &ReadView<'_>, id: u64) -> Result<Option<Move>, EngineError> {
    view.get_record(&key(view, Kind::Move).u64(id))
}

/// The next moves.
pub(crate) fn list(view: &ReadView<'_>, after: u64) -> Result<Vec<Move>, EngineError> {
    let range = key(view, Kind::Move).range().after(&key(view, Kind::Move).u64(after));
    let mut found = Vec::new();
    view.visit_records(&range, Direction::Forward, |_, row| {
        found.push(row);
        Ok(if found.len() < ROWS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}

/// The next moves out of a shard that are requested or cancelled.
pub(crate) fn requests(view: &ReadView<'_>, source: GroupId, after: u64) -> Result<Vec<Move>, EngineError> {
    let of_source = key(view, Kind::OfSource).u32(source.get());
    let range = of_source.range().after(&of_source.clone().u64(after));
    let mut found = Vec::new();
    for (key, _) in view.scan(&range, Direction::Forward, ROWS_MAX)? {
        let mut fields = Fields::of(&key)?;
        let _kind = fields.u8()?;
        let _source = fields.u32()?;
        found.extend(get(view, fields.u64()?)?);
    }
    Ok(found)
}

/// The shard of an account, also of a removed one.
pub(crate) fn location(view: &ReadView<'_>, id: AccountId) -> Result<Option<Location>, EngineError> {
    let account = match accounts::get(view, id)? {
        Some(account) => Some(account),
        None => removed::account(view, id)?,
    };
    Ok(account.map(|account| Location { group: account.group, epoch: account.epoch }))
}
