//! Records the outcomes of delivery attempts and decides the next step of each recipient.
//!
//! Outcomes are recorded even without a valid lease. Their effect depends on the attempt:
//! - *Delivered* ends the recipient, whichever attempt it was: a later attempt that has not sent its final dot is
//!   refused its intent. A failed or cancelled recipient becomes delivered, too.
//! - Any other outcome decides only if no later attempt began and no operator intervened since. Otherwise it is stored
//!   for the trace and changes nothing.
//! - An outcome for an attempt that already has one, or never began, is ignored. So is a second *Uncertain*.
//!
//! [`super::delivery_time`] limits how often a recipient is tried again without a counted failure.

use securanet_model::{
    UnixMillis,
    outbound::{OutboundReply, Outcome, RecipientId, Settlement, State},
};

use super::{
    change::Change,
    delivery_time::Effect,
    ends::{Ending, wants_delay},
    rows::Recipient,
    schedule::{self, Next},
};
use crate::{EngineError, tx::Tx};

pub(super) fn settle(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    settlements: &[Settlement],
) -> Result<OutboundReply, EngineError> {
    let mut change = Change::open(tx, clock)?;
    for settlement in settlements {
        settle_one(&mut change, settlement)?;
    }
    change.close()?;
    Ok(OutboundReply::Done { more: false })
}

fn settle_one(change: &mut Change<'_, '_>, settlement: &Settlement) -> Result<(), EngineError> {
    let place = settlement.place;
    let outcome = settlement.tried.outcome;
    let Some(mut row) = change.recipient(place)? else { return Ok(()) };
    let sent = match row.state {
        State::Sending { since, .. } => since,
        _ => change.clock,
    };
    let is_new = match outcome {
        Outcome::Uncertain => row.doubt(settlement.attempt),
        _ => row.finish(settlement.attempt),
    };
    if !is_new {
        return Ok(());
    }
    change.record(place, &row, settlement.attempt, &settlement.tried)?;
    let answered = settlement.tried.answer_is_remote || outcome.is_success();
    if answered && outcome != Outcome::TemporaryConnection && row.deciding == Some(settlement.attempt) {
        mark_reachable(change, &row)?;
    }
    if outcome.is_success() {
        return deliver(change, place, &mut row, outcome);
    }
    if row.deciding != Some(settlement.attempt) {
        change.store(place, &row);
        return Ok(());
    }
    decide(change, &mut row, settlement, sent)
}

/// Records a delivery, whatever the state of the recipient.
fn deliver(
    change: &mut Change<'_, '_>,
    place: RecipientId,
    row: &mut Recipient,
    outcome: Outcome,
) -> Result<(), EngineError> {
    let notifies = outcome.is_dsn_sent_by_remote();
    row.deciding = None;
    row.last = Some(outcome);
    match row.state {
        State::Delivered => {
            change.store(place, row);
            Ok(())
        }
        State::Failed | State::Cancelled => change.correct(place, row, notifies),
        _ => change.end(place, row, Ending::Delivered { notifies }),
    }
}

/// Applies the outcome of the deciding attempt.
fn decide(
    change: &mut Change<'_, '_>,
    row: &mut Recipient,
    settlement: &Settlement,
    sent: UnixMillis,
) -> Result<(), EngineError> {
    let Settlement { place, ref tried, ref schedule, .. } = *settlement;
    if tried.outcome != Outcome::Uncertain {
        row.deciding = None;
    }
    let mut time = change.delivery_time(place)?;
    let effect = time.as_mut().map(|time| time.record(tried, schedule, change.clock));
    let outcome = match effect {
        None => tried.outcome,
        Some(Effect::Scheduled(outcome)) => outcome,
        Some(Effect::Expired) => return expire(change, row, settlement),
    };
    if !matches!(outcome, Outcome::NotTried { .. } | Outcome::Uncertain) {
        row.last = Some(outcome);
    }
    let failures = row.failures.saturating_add(row.no_such_domain);
    match schedule::next(row, outcome, schedule, change.clock, sent) {
        Next::Delivered { notifies } => change.end(place, row, Ending::Delivered { notifies }),
        Next::Failed => change.end(place, row, Ending::Failed),
        Next::Again(due) => {
            if row.failures.saturating_add(row.no_such_domain) > failures {
                let queued = change.item_of(place)?.state.queued;
                warn(change, row, settlement, queued)?;
            }
            if let Some(time) = time {
                change.store_delivery_time(place, &time);
                if matches!(outcome, Outcome::NotTried { .. }) {
                    warn(change, row, settlement, time.since)?;
                }
            }
            if outcome == Outcome::TemporaryConnection {
                let clock = change.clock;
                change.destination(&row.to.destination)?.row.failing_since.get_or_insert(clock);
                change.wait_unreached(place, row, due)
            } else {
                change.wait(place, row, due)
            }
        }
    }
}

/// Fails a recipient whose delivery time has expired, with the local fault as the cause.
fn expire(change: &mut Change<'_, '_>, row: &mut Recipient, settlement: &Settlement) -> Result<(), EngineError> {
    let why = format!("delivery time expired; last error: {}", settlement.tried.answer);
    change.record_own(settlement.place, row, (4, 4, 7), &why)?;
    change.end(settlement.place, row, Ending::Failed)
}

/// Schedules the delay notice of a recipient that has waited since `since`.
fn warn(
    change: &mut Change<'_, '_>,
    row: &mut Recipient,
    settlement: &Settlement,
    since: UnixMillis,
) -> Result<(), EngineError> {
    let item = &change.item_of(settlement.place)?.state;
    if row.delay_reported || !wants_delay(item.has_sender, row.to.notify) {
        return Ok(());
    }
    let at = schedule::warn_at(settlement.tried.outcome, &settlement.schedule, since, change.clock);
    at.map_or(Ok(()), |at| change.plan_delay(settlement.place, row, at))
}

/// Handles a reply of the destination: if it was unreachable before, it is probed at once for the recipients that wait
/// for it.
fn mark_reachable(change: &mut Change<'_, '_>, row: &Recipient) -> Result<(), EngineError> {
    let clock = change.clock;
    let destination = &mut change.destination(&row.to.destination)?.row;
    if destination.failing_since.take().is_some() && destination.unreached > 0 {
        destination.probe_at = Some(clock);
    }
    Ok(())
}
