//! Records DSNs: the commit that marks recipients as reported also queues the message of the report.
//!
//! If any of the recipients has no such notice due, nothing changes. So two workers that create the same report at the
//! same time do not both send it, and no delay notice is sent for a recipient that was just delivered. A report without
//! a message means that the DSN could not be sent (the sender's address no longer exists); it is recorded as sent, too.

use securanet_model::{
    UnixMillis,
    limits::RECIPIENTS_MAX,
    outbound::{Acceptance, Notice, OutboundReply, RecipientId, State},
};

use super::{change::Change, enter};
use crate::{EngineError, tx::Tx};

pub(super) fn report(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    item: u64,
    notice: Notice,
    positions: &[u32],
    message: Option<&Acceptance>,
) -> Result<OutboundReply, EngineError> {
    if positions.len() > RECIPIENTS_MAX {
        return Ok(OutboundReply::OutOfBounds);
    }
    let mut change = Change::open(tx, clock)?;
    if positions.is_empty() || change.item(item)?.is_none() {
        return Ok(OutboundReply::NoItem);
    }
    for position in positions {
        if !mark_reported(&mut change, RecipientId { item, position: *position }, notice)? {
            return Ok(OutboundReply::NoItem);
        }
    }
    if let Some(message) = message {
        match enter::accept_all(&mut change, message)? {
            OutboundReply::Accepted(_) => {}
            refusal => return Ok(refusal),
        }
    }
    change.close()?;
    Ok(OutboundReply::Reported)
}

/// Marks one recipient as reported. Returns false when no such notice is due.
fn mark_reported(change: &mut Change<'_, '_>, place: RecipientId, notice: Notice) -> Result<bool, EngineError> {
    let Some(mut row) = change.recipient(place)? else { return Ok(false) };
    match (notice, row.state) {
        (Notice::Failure, State::Failed) | (Notice::Success, State::Delivered) if !row.end_reported => {
            row.end_reported = true;
            let state = &mut change.item_of(place)?.state;
            state.unreported = state.unreported.saturating_sub(1);
        }
        (Notice::Delay, _) if !row.has_ended() && row.delay_due.is_some() => {
            row.delay_reported = true;
            change.forget_delay(place, &mut row)?;
        }
        _ => return Ok(false),
    }
    change.store(place, &row);
    Ok(true)
}
