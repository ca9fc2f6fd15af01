//! Operators' actions: hold, release, retry now, cancel, fail, reroute.
//!
//! An action interrupts a worker until the final dot is permitted; afterwards it is refused. Of an interrupted attempt,
//! only a successful outcome still counts.

use securanet_model::{
    AccountId, Address, UnixMillis,
    outbound::{Action, Origin, OutboundReply, RecipientId, State},
};

use super::{
    RECIPIENTS_PER_COMMAND_MAX,
    change::Change,
    ends::Ending,
    enter::is_destination,
    rows::{Recipient, less},
};
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::Tx,
};

pub(super) fn operate(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    places: &[RecipientId],
    action: &Action,
) -> Result<OutboundReply, EngineError> {
    let is_bounded = !matches!(action, Action::Reroute(destination) if !is_destination(destination));
    if places.len() > RECIPIENTS_PER_COMMAND_MAX || !is_bounded {
        return Ok(OutboundReply::OutOfBounds);
    }
    let mut change = Change::open(tx, clock)?;
    let done = places.iter().map(|place| operate_one(&mut change, *place, action)).collect::<Result<_, _>>()?;
    change.close()?;
    Ok(OutboundReply::Operated(done))
}

/// Sets whether new messages of an account are queued as held.
pub(super) fn hold_sender(tx: &mut Tx<'_>, account: AccountId, is_held: bool) -> OutboundReply {
    let key = tx.key(Table::HeldSender).u64(account.get());
    if is_held {
        tx.put(key, Vec::new())
    } else {
        tx.delete(key)
    }
    OutboundReply::Done { more: false }
}

/// Sets whether new messages that an account forwards are queued as held. Their origin is its address, which may have
/// changed since an earlier hold.
pub(super) fn hold_forwarding(
    tx: &mut Tx<'_>,
    account: AccountId,
    address: &Address,
    is_held: bool,
) -> Result<OutboundReply, EngineError> {
    let of_account = tx.key(Table::HeldSender).u64(account.get()).u8(1);
    if let Some(former) = tx.get_record::<Address>(&of_account)?
        && tx.get_record(&forwarder_key(tx, &former))? == Some(account)
    {
        tx.delete(forwarder_key(tx, &former));
    }
    if is_held {
        tx.put_record(of_account, address);
        tx.put_record(forwarder_key(tx, address), &account);
    } else {
        tx.delete(of_account);
        tx.delete(forwarder_key(tx, address));
    }
    Ok(OutboundReply::Done { more: false })
}

/// Whether a new message of this origin is queued as held.
pub(super) fn is_held(tx: &Tx<'_>, origin: &Origin) -> Result<bool, EngineError> {
    match origin {
        Origin::Account(account) => tx.contains(&tx.key(Table::HeldSender).u64(account.get())),
        Origin::Forward(by) => tx.contains(&forwarder_key(tx, by)),
        Origin::Report | Origin::Relay(_) | Origin::Local | Origin::TlsReport | Origin::Elsewhere => Ok(false),
    }
}

/// No account has the id 0.
fn forwarder_key(tx: &Tx<'_>, address: &Address) -> Key {
    tx.key(Table::HeldSender).u64(0).address(address)
}

/// Applies the action. Returns whether the state allowed it.
fn operate_one(change: &mut Change<'_, '_>, place: RecipientId, action: &Action) -> Result<bool, EngineError> {
    let Some(mut row) = change.recipient(place)? else { return Ok(false) };
    let now = change.clock;
    match (row.state, action) {
        (State::Sending { .. } | State::Delivered | State::Failed | State::Cancelled, _) => return Ok(false),
        (State::Held, Action::Hold) => {}
        (State::Waiting { .. } | State::Taken { .. }, Action::Hold) => {
            interrupt(&mut row);
            change.forget_delivery_time(place, &row)?;
            change.move_to(place, &mut row, State::Held, false)?;
        }
        (State::Held, Action::Release) => change.wait(place, &mut row, now)?,
        (State::Waiting { due }, Action::RetryNow) if due <= now => {}
        (State::Waiting { due }, Action::RetryNow) => {
            row.resume = row.resume.or(Some(due));
            row.deciding = None;
            change.wait(place, &mut row, now)?;
        }
        (State::Waiting { .. } | State::Taken { .. }, Action::Release) | (_, Action::RetryNow) => return Ok(false),
        (_, Action::Cancel) => {
            interrupt(&mut row);
            change.end(place, &mut row, Ending::Cancelled)?;
        }
        (_, Action::Fail) => {
            interrupt(&mut row);
            change.record_own(place, &mut row, (5, 0, 0), "an operator of this system ended the attempts")?;
            change.end(place, &mut row, Ending::Failed)?;
        }
        (_, Action::Reroute(destination)) => reroute(change, place, &mut row, destination)?,
    }
    Ok(true)
}

/// Makes the outcome of a running attempt irrelevant, and discards the time of the regular schedule.
fn interrupt(row: &mut Recipient) {
    row.deciding = None;
    row.resume = None;
}

fn reroute(
    change: &mut Change<'_, '_>,
    place: RecipientId,
    row: &mut Recipient,
    destination: &str,
) -> Result<(), EngineError> {
    interrupt(row);
    change.forget_delivery_time(place, row)?;
    change.leave(place, row)?;
    let old = &mut change.destination(&row.to.destination)?.row;
    old.open = less(old.open)?;
    destination.clone_into(&mut row.to.destination);
    let new = &mut change.destination(destination)?.row;
    new.open = new.open.saturating_add(1);
    row.state = State::Waiting { due: change.clock };
    row.unreached = false;
    change.enter(place, row)?;
    change.store(place, row);
    Ok(())
}
