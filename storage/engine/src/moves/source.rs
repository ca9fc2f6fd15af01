//! The steps of a move in the shard that the account leaves.

use securanet_model::{
    Epoch, GroupId, UnixMillis,
    moves::{Cursor, MoveRefusal, MoveReply, Outgoing, Phase, RUNNING_MAX, SourceStep, Ticket, Transfer},
    request::Topic,
};

use super::{
    INVALID, OUTDATED, Outcome, notes, pages,
    rows::{self, Record, Redirect},
};
use crate::{EngineError, account::moving, tx::Tx};

/// A POP3 session would lose its deletions, so Freeze waits for it; but a client that never quits does not stop a move.
const POP3_WAIT_MILLIS: u64 = 10 * 60 * 1000;

pub(super) fn begin(tx: &mut Tx<'_>, clock: UnixMillis, ticket: Ticket) -> Outcome {
    let summary = rows::summary(&tx.view())?.unwrap_or_default();
    if summary.is_in_doubt || summary.running.len() >= RUNNING_MAX && !summary.running.contains(&ticket.account) {
        return Ok(MoveReply::Refused(MoveRefusal::TooMany(RUNNING_MAX as u64)));
    }
    open(tx, clock, ticket, Phase::Copying)
}

pub(super) fn suspect(tx: &mut Tx<'_>, clock: UnixMillis, ticket: Ticket) -> Outcome {
    let mut record = rows::get(&tx.view(), ticket.account)?;
    // A later attempt may have followed an aborted one.
    if let Some(earlier) = record.outgoing.take_if(|outgoing| outgoing.phase == Phase::Aborted) {
        notes::forget(tx, &earlier);
        rows::store(tx, ticket.account, &record)?;
    }
    open(tx, clock, ticket, Phase::InDoubt)
}

fn open(tx: &mut Tx<'_>, clock: UnixMillis, ticket: Ticket, phase: Phase) -> Outcome {
    let mut record = rows::get(&tx.view(), ticket.account)?;
    if let Some(outgoing) = record.outgoing {
        let is_same = outgoing.transfer.ticket == ticket;
        return Ok(if is_same { MoveReply::Outgoing(Box::new(outgoing)) } else { OUTDATED });
    }
    let Some(epoch) = moving::epoch(&tx.view(), ticket.account)? else {
        return Ok(MoveReply::Refused(MoveRefusal::NoAccount));
    };
    let Some(next) = epoch.get().checked_add(1).filter(|_| has_target(ticket)) else { return Ok(INVALID) };
    record.outgoing = Some(attempt(tx, clock, ticket, Epoch::new(next), phase)?);
    close(tx, ticket, record)
}

fn has_target(ticket: Ticket) -> bool {
    ticket.target != ticket.source && ticket.target != GroupId::DIRECTORY
}

fn attempt(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    ticket: Ticket,
    epoch: Epoch,
    phase: Phase,
) -> Result<Outgoing, EngineError> {
    let transfer = Transfer { ticket, epoch, attempt: next_attempt(tx, clock)? };
    let size = moving::emails(&tx.view(), ticket.account)?;
    Ok(Outgoing { transfer, phase, since: clock, notes: 0, size, head: None })
}

fn next_attempt(tx: &mut Tx<'_>, clock: UnixMillis) -> Result<u64, EngineError> {
    rows::change_summary(tx, |summary| {
        summary.last_attempt = summary.last_attempt.saturating_add(1).max(clock.get());
        summary.last_attempt
    })
}

fn close(tx: &mut Tx<'_>, ticket: Ticket, record: Record) -> Outcome {
    rows::store(tx, ticket.account, &record)?;
    Ok(record.outgoing.map_or(MoveReply::Done, |outgoing| MoveReply::Outgoing(Box::new(outgoing))))
}

pub(super) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, transfer: &Transfer, step: &SourceStep) -> Outcome {
    use SourceStep as S;
    let ticket = transfer.ticket;
    let mut record = rows::get(&tx.view(), ticket.account)?;
    let Some(mut outgoing) = record.outgoing.take().filter(|outgoing| outgoing.transfer == *transfer) else {
        return Ok(OUTDATED);
    };
    match (step, outgoing.phase) {
        (S::Freeze, Phase::Copying) => {
            let waits_for_pop3 = clock.millis_since(outgoing.since) < POP3_WAIT_MILLIS;
            if moving::is_copying(&tx.view(), ticket.account)?
                || waits_for_pop3 && moving::is_locked(&tx.view(), ticket.account, clock)?
            {
                return Ok(MoveReply::Refused(MoveRefusal::AccountBusy));
            }
            outgoing.phase = Phase::Frozen;
        }
        (S::Thaw, Phase::Frozen) => outgoing.phase = Phase::Copying,
        (S::Release(position), Phase::Frozen) if position.cursor == Cursor::Notes(outgoing.notes) => {
            if position.emails != moving::emails(&tx.view(), ticket.account)? {
                return Ok(MoveReply::Refused(MoveRefusal::Mismatch));
            }
            release(tx, &mut outgoing, &mut record)?;
        }
        (S::Abort, Phase::Copying | Phase::Frozen) => outgoing.phase = Phase::Aborted,
        (S::Forget, Phase::Aborted | Phase::InDoubt) => {
            notes::forget(tx, &outgoing);
            return close(tx, ticket, record);
        }
        (S::Confirm(index), Phase::Released | Phase::Retained(_)) => {
            outgoing.phase = Phase::Retained(*index);
            outgoing.since = clock;
            tx.touch(Topic::Account(ticket.account));
        }
        (S::Delete, Phase::Retained(_) | Phase::Deleting(_)) => {
            let first = if let Phase::Deleting(first) = outgoing.phase { first } else { 0 };
            let Some(next) = pages::erase(tx, ticket.account, first)? else {
                notes::forget(tx, &outgoing);
                return close(tx, ticket, record);
            };
            outgoing.phase = Phase::Deleting(next);
        }
        (S::Freeze, Phase::Frozen)
        | (S::Thaw, Phase::Copying)
        | (S::Release(_), Phase::Released)
        | (S::Abort, Phase::Aborted) => {}
        _ => return Ok(OUTDATED),
    }
    record.outgoing = Some(outgoing);
    close(tx, ticket, record)
}

fn release(tx: &mut Tx<'_>, outgoing: &mut Outgoing, record: &mut Record) -> Result<(), EngineError> {
    let Transfer { ticket, epoch, .. } = outgoing.transfer;
    outgoing.head = Some(moving::take_head(tx, ticket.account)?);
    outgoing.phase = Phase::Released;
    record.redirect = Some(Redirect { group: ticket.target, epoch });
    Ok(())
}

/// Makes requests wait until the shard is compared with the others. Attempts get new numbers, above all that the lost
/// tail of the log has used.
pub(super) fn doubt(tx: &mut Tx<'_>, clock: UnixMillis) -> Outcome {
    let running = rows::change_summary(tx, |summary| {
        summary.is_in_doubt = true;
        summary.running.clone()
    })?;
    for account in running {
        let mut record = rows::get(&tx.view(), account)?;
        if let Some(outgoing) = &mut record.outgoing {
            outgoing.phase = Phase::InDoubt;
            outgoing.transfer.attempt = next_attempt(tx, clock)?;
        }
        rows::store(tx, account, &record)?;
    }
    Ok(MoveReply::Done)
}

pub(super) fn supersede(tx: &mut Tx<'_>, clock: UnixMillis, ticket: Ticket, epoch: Epoch) -> Outcome {
    let mut record = rows::get(&tx.view(), ticket.account)?;
    let earlier = record.outgoing.take();
    earlier.iter().for_each(|earlier| notes::forget(tx, earlier));
    let outgoing = match (moving::epoch(&tx.view(), ticket.account)?, earlier) {
        (Some(own), _) if own < epoch && has_target(ticket) => {
            let mut outgoing = attempt(tx, clock, ticket, epoch, Phase::Frozen)?;
            release(tx, &mut outgoing, &mut record)?;
            outgoing
        }
        (None, Some(earlier))
            if (earlier.transfer.ticket, earlier.transfer.epoch) == (ticket, epoch)
                && matches!(earlier.phase, Phase::Released | Phase::Retained(_)) =>
        {
            let transfer = Transfer { attempt: next_attempt(tx, clock)?, ..earlier.transfer };
            Outgoing { transfer, notes: 0, ..earlier }
        }
        _ => return Ok(OUTDATED),
    };
    record.outgoing = Some(outgoing);
    close(tx, ticket, record)
}
