//! The steps of a move in the shard that the account enters.

use securanet_model::{
    AccountId, UnixMillis,
    moves::{Cursor, MoveReply, Page, Phase, Position, TargetStep, Transfer},
};

use super::{
    INVALID, OUTDATED, Outcome, pages,
    rows::{self, Import, Incoming, Record},
};
use crate::{
    EngineError,
    account::{self, moving},
    counter_jump::Jump,
    tx::Tx,
};

pub(super) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, transfer: &Transfer, step: &TargetStep) -> Outcome {
    let account = transfer.ticket.account;
    let mut record = rows::get(&tx.view(), account)?;
    if record.residence(&tx.view(), account)?.latest >= Some(transfer.epoch) {
        return Ok(MoveReply::Arrived);
    }
    if record.incoming.as_ref().is_some_and(|incoming| incoming.transfer.order() > transfer.order()) {
        return Ok(if *step == TargetStep::Discard { MoveReply::Done } else { OUTDATED });
    }
    let own = record.incoming.as_ref().filter(|incoming| incoming.transfer == *transfer);
    let reply = match (step, own.map(|incoming| incoming.state.clone())) {
        (TargetStep::Open, None) => open(tx, transfer, &mut record)?,
        (TargetStep::Open, Some(Import::Running(position))) => MoveReply::Position(position),
        (TargetStep::Import(page), Some(Import::Running(mut position))) => {
            if !import(tx, account, page, &mut position)? {
                return Ok(INVALID);
            }
            record.incoming = Some(Incoming { transfer: *transfer, state: Import::Running(position.clone()) });
            MoveReply::Position(position)
        }
        (TargetStep::Activate { head, notes, is_repeated }, Some(Import::Running(position)))
            if position.cursor == Cursor::Notes(*notes) =>
        {
            if !moving::put_head(tx, clock, account, transfer.epoch, head)? {
                return Ok(INVALID);
            }
            if *is_repeated || crate::restore::precedes_restore(&tx.view(), UnixMillis::new(transfer.attempt))? {
                account::recover(
                    tx,
                    clock,
                    Jump::by_clock(UnixMillis::new(transfer.attempt), clock),
                    (account, account),
                )?;
            }
            let incoming = Some(Incoming { transfer: *transfer, state: Import::Activated });
            record = Record { incoming, ..Record::default() };
            MoveReply::Arrived
        }
        (TargetStep::Discard, _) => discard(tx, transfer, &mut record)?,
        (TargetStep::Open | TargetStep::Import(_) | TargetStep::Activate { .. }, _) => return Ok(OUTDATED),
    };
    rows::store(tx, account, &record)?;
    Ok(reply)
}

fn open(tx: &mut Tx<'_>, transfer: &Transfer, record: &mut Record) -> Outcome {
    if let Some(outgoing) = &mut record.outgoing {
        // The account returns, so the source has it: its earlier rows need not be retained.
        if matches!(outgoing.phase, Phase::Retained(_)) && outgoing.transfer.epoch < transfer.epoch {
            outgoing.phase = Phase::Deleting(0);
        }
        return Ok(MoveReply::Occupied);
    }
    if moving::exists(&tx.view(), transfer.ticket.account)? {
        return Ok(MoveReply::Occupied);
    }
    if !erase(tx, record)? {
        return Ok(MoveReply::More);
    }
    record.incoming = Some(Incoming { transfer: *transfer, state: Import::Running(Position::default()) });
    Ok(MoveReply::Position(Position::default()))
}

/// Writes a page if it is the next one. That of a deposed leader is ignored.
fn import(tx: &mut Tx<'_>, account: AccountId, page: &Page, position: &mut Position) -> Result<bool, EngineError> {
    if page.sequence != position.sequence || page.version < position.version {
        return Ok(true);
    }
    position.sequence += 1;
    position.cursor = page.next.clone();
    position.version = page.version;
    position.bytes += page.size_bytes() as u64;
    pages::write(tx, account, page, &mut position.emails)
}

fn discard(tx: &mut Tx<'_>, transfer: &Transfer, record: &mut Record) -> Outcome {
    if !erase(tx, record)? {
        return Ok(MoveReply::More);
    }
    record.incoming = Some(Incoming { transfer: *transfer, state: Import::Discarded });
    record.is_expected = false;
    Ok(MoveReply::Done)
}

/// Deletes the next imported rows; returns whether none are left.
fn erase(tx: &mut Tx<'_>, record: &mut Record) -> Result<bool, EngineError> {
    let Some(incoming) = &mut record.incoming else { return Ok(true) };
    let first = match incoming.state {
        Import::Running(_) => 0,
        Import::Discarding(first) => first,
        Import::Discarded | Import::Activated => return Ok(true),
    };
    let next = pages::erase(tx, incoming.transfer.ticket.account, first)?;
    incoming.state = next.map_or(Import::Discarded, Import::Discarding);
    Ok(next.is_none())
}

pub(super) fn expect(tx: &mut Tx<'_>, account: AccountId) -> Outcome {
    let record = rows::get(&tx.view(), account)?;
    // An account that had arrived is here, has a redirect, or was removed.
    if record.activated().is_none() && !moving::exists(&tx.view(), account)? {
        rows::store(tx, account, &Record { is_expected: true, ..record })?;
    }
    Ok(MoveReply::Done)
}
