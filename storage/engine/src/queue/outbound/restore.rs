//! Stops the queue of a restored backup. The old cluster may have sent any of its mail and DSNs since.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    UnixMillis,
    outbound::{Outcome, RecipientId, State},
};

use super::{
    RECIPIENTS_PER_COMMAND_MAX, attempts,
    change::Change,
    rows::{Lease, Recipient, read_place},
    timeline::Line,
};
use crate::{
    EngineError,
    keys::{Fields, Table},
    tx::Tx,
};

/// Outbound mail that a restore has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stopped {
    /// Recipients on hold, with those that were on hold before.
    pub held: u64,
    /// Recipients that have ended, and whose DSN is not sent.
    pub dropped_reports: u64,
}

/// Stops open items from `first` on, until they have a thousand recipients. Returns the item to continue with.
pub(crate) fn stop_items(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    first: u64,
    stopped: &mut Stopped,
) -> Result<Option<u64>, EngineError> {
    let mut change = Change::open(tx, clock)?;
    let open = |item| change.keys.item(Table::OutboundItemState, item);
    let range = open(first).to(open(change.counters.next_item));
    let items = change.tx.view().scan(&range, Direction::Forward, RECIPIENTS_PER_COMMAND_MAX)?;
    let mut recipients = 0;
    let mut next = None;
    for (key, _) in items {
        let item = Fields::of(&key)?.u64()?;
        for (place, row) in recipients_of(&change, item)? {
            stop(&mut change, place, row, stopped)?;
            recipients += 1;
        }
        next = item.checked_add(1);
        if recipients >= RECIPIENTS_PER_COMMAND_MAX {
            break;
        }
    }
    change.close()?;
    Ok(next)
}

/// Deletes all leases. No recipient may be taken.
pub(crate) fn end_leases(tx: &mut Tx<'_>, clock: UnixMillis) -> Result<(), EngineError> {
    let mut change = Change::open(tx, clock)?;
    let mut leases = Vec::new();
    let range = change.tx.key(Table::OutboundLease).range();
    change.tx.view().visit_records(&range, Direction::Forward, |mut fields, lease: Lease| {
        leases.push((fields.u64()?, lease.until));
        Ok(ControlFlow::Continue(()))
    })?;
    for (epoch, until) in leases {
        change.tx.delete(change.keys.lease(epoch));
        change.reset(Line::Lease, &epoch.to_be_bytes(), Some(until), None);
    }
    change.close()
}

fn recipients_of(change: &Change<'_, '_>, item: u64) -> Result<Vec<(RecipientId, Recipient)>, EngineError> {
    let mut rows = Vec::new();
    let range = change.keys.item(Table::OutboundRecipient, item).range();
    change.tx.view().visit_records(&range, Direction::Forward, |mut fields, row: Recipient| {
        rows.push((read_place(&mut fields)?, row));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(rows)
}

fn stop(
    change: &mut Change<'_, '_>,
    place: RecipientId,
    mut row: Recipient,
    stopped: &mut Stopped,
) -> Result<(), EngineError> {
    if row.has_ended() {
        if !row.end_reported {
            row.end_reported = true;
            let state = &mut change.item_of(place)?.state;
            state.unreported = state.unreported.saturating_sub(1);
            change.store(place, &row);
            stopped.dropped_reports += 1;
        }
        return Ok(());
    }
    if matches!(row.state, State::Sending { .. }) {
        let attempt = row.attempts;
        row.doubt(attempt);
        let why = "the cluster was restored to a time at which it was sending the message";
        change.record(place, &row, attempt, &attempts::own(change.clock, Outcome::Uncertain, (4, 4, 2), why))?;
    }
    row.deciding = None;
    row.resume = None;
    change.forget_delay(place, &mut row)?;
    change.forget_delivery_time(place, &row)?;
    stopped.held += 1;
    change.move_to(place, &mut row, State::Held, false)
}
