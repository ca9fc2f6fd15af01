//! Permits the final dot of DATA: taken to sending. This is the last point at which a worker can be stopped.
//!
//! It is refused under an expired lease, and when the recipient is no longer taken by this attempt under this lease
//! (reclaimed, held, cancelled, rerouted, or delivered by an earlier attempt whose outcome was late). A worker can
//! repeat the request: after a lost reply, or when a host replied 4xx to the final dot and the message goes to the next
//! one. The time of the last final dot then counts.

use securanet_model::{
    UnixMillis,
    level::Level,
    outbound::{OutboundReply, RecipientId, State},
};

use super::{RECIPIENTS_PER_COMMAND_MAX, change::Change, lease};
use crate::{EngineError, level, tx::Tx};

pub(super) fn intend(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    epoch: u64,
    places: &[(RecipientId, u32)],
) -> Result<OutboundReply, EngineError> {
    if places.len() > RECIPIENTS_PER_COMMAND_MAX {
        return Ok(OutboundReply::OutOfBounds);
    }
    let mut change = Change::open(tx, clock)?;
    if lease::valid(&change, epoch)?.is_none() {
        return Ok(OutboundReply::SendingAllowed(vec![false; places.len()]));
    }
    let intended = places.iter().map(|(place, attempt)| intend_one(&mut change, epoch, *place, *attempt));
    let intended = intended.collect::<Result<_, _>>()?;
    change.close()?;
    Ok(OutboundReply::SendingAllowed(intended))
}

fn intend_one(change: &mut Change<'_, '_>, epoch: u64, place: RecipientId, attempt: u32) -> Result<bool, EngineError> {
    let Some(mut row) = change.recipient(place)?.filter(|row| row.attempts == attempt) else { return Ok(false) };
    let is_first = match row.state {
        State::Taken { epoch: holder } if holder == epoch => true,
        State::Sending { epoch: holder, .. } if holder == epoch => false,
        _ => return Ok(false),
    };
    if is_first || level::level(&change.tx.view())? >= Level::DELIVERY_TIME {
        row.state = State::Sending { epoch, since: change.clock };
        change.store(place, &row);
    }
    Ok(true)
}
