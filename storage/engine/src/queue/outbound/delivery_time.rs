//! Limits for waiting that uses up no retry: during local faults, and while the remote server postpones the message.
//!
//! Both are reported as *not tried*; a reply of the remote server makes the difference. In groups from [`Level::DELIVERY_TIME`]
//! on, neither lasts forever:
//!
//! - **Local fault** (no route, no resolver, unreadable content ...). The recipient fails when its delivery time has
//!   expired: the sum of the schedule's pauses, counted from its first attempt. The fault must have lasted for
//!   [`FAULT_MILLIS_MIN`] by then, so that a restart at the time of the last retry returns no mail.
//! - **Postponed** (greylisting, rate limits). The pause between the attempts grows to an hour. After
//!   [`POSTPONED_MILLIS_MAX`] such a reply counts as a failure, like any other temporary one.
//!
//! Time on hold and time before the first attempt (RFC 4865) do not count: holding or rerouting a recipient deletes its
//! row, and the next attempt starts a new one.

use securanet_model::{
    UnixMillis,
    level::Level,
    outbound::{Attempt, Outcome, RecipientId, Schedule, State},
};
use serde::{Deserialize, Serialize};

use super::{change::Change, rows::Recipient, schedule};
use crate::{EngineError, level};

/// Minimum duration of the local fault during which a recipient fails: longer than a restart, an upgrade or a short
/// outage of the network.
const FAULT_MILLIS_MIN: u64 = 3600 * 1000;
/// Time for which postponements do not count. Greylisting ends after minutes, most rate limits after some hours.
const POSTPONED_MILLIS_MAX: u64 = 24 * 3600 * 1000;

/// A row of [`crate::keys::Table::OutboundDeliveryTime`]. It exists while a recipient waits for another attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct DeliveryTime {
    /// The end of the first attempt, since acceptance or since an operator's last intervention.
    pub(super) since: UnixMillis,
    /// The first of the latest attempts, if all of these had a local fault.
    fault_since: Option<UnixMillis>,
    /// The first of the latest attempts that were postponed. Local faults between them do not matter.
    postponed_since: Option<UnixMillis>,
}

/// The effect of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    /// The schedule decides by this outcome.
    Scheduled(Outcome),
    /// The delivery time has expired.
    Expired,
}

impl DeliveryTime {
    pub(super) const fn starting(now: UnixMillis) -> Self {
        Self { since: now, fault_since: None, postponed_since: None }
    }

    /// Records an attempt that ended now.
    pub(super) fn record(&mut self, tried: &Attempt, schedule: &Schedule, now: UnixMillis) -> Effect {
        match tried.outcome {
            Outcome::NotTried { again_after } if tried.is_postponed() => self.postpone(again_after, now),
            Outcome::NotTried { .. } => {
                if self.outlasts(schedule, now) {
                    Effect::Expired
                } else {
                    Effect::Scheduled(tried.outcome)
                }
            }
            _ => {
                *self = Self::starting(self.since);
                Effect::Scheduled(tried.outcome)
            }
        }
    }

    /// The pause is as long as the message has been postponed so far, so the intervals double up to the limit of the
    /// schedule.
    fn postpone(&mut self, again_after: u32, now: UnixMillis) -> Effect {
        self.fault_since = None;
        let postponed_millis = now.millis_since(*self.postponed_since.get_or_insert(now));
        if postponed_millis >= POSTPONED_MILLIS_MAX {
            return Effect::Scheduled(Outcome::TemporaryAnswer);
        }
        let seconds = u32::try_from(postponed_millis / 1000).unwrap_or(u32::MAX);
        Effect::Scheduled(Outcome::NotTried { again_after: again_after.max(seconds) })
    }

    /// Records a local fault. Returns whether it outlasts the delivery time.
    fn outlasts(&mut self, schedule: &Schedule, now: UnixMillis) -> bool {
        let fault_millis = now.millis_since(*self.fault_since.get_or_insert(now));
        fault_millis >= FAULT_MILLIS_MIN && now.millis_since(self.since) > schedule::total_millis(schedule)
    }
}

impl Change<'_, '_> {
    /// The delivery time of a recipient that was just tried; `None` if the group's level has no such limits.
    pub(super) fn delivery_time(&self, place: RecipientId) -> Result<Option<DeliveryTime>, EngineError> {
        if level::level(&self.tx.view())? < Level::DELIVERY_TIME {
            return Ok(None);
        }
        let stored = self.tx.get_record(&self.keys.delivery_time(place))?;
        Ok(Some(stored.unwrap_or(DeliveryTime::starting(self.clock))))
    }

    pub(super) fn store_delivery_time(&mut self, place: RecipientId, time: &DeliveryTime) {
        self.tx.put_record(self.keys.delivery_time(place), time);
    }

    /// Deletes the delivery time of a recipient that ends, or that an operator holds or reroutes.
    pub(super) fn forget_delivery_time(&mut self, place: RecipientId, row: &Recipient) -> Result<(), EngineError> {
        // Most recipients end with their first attempt and never had a row: this saves the lookup.
        let is_first_attempt = row.attempts == 1 && matches!(row.state, State::Taken { .. } | State::Sending { .. });
        if is_first_attempt {
            return Ok(());
        }
        let key = self.keys.delivery_time(place);
        if self.tx.contains(&key)? {
            self.tx.delete(key);
        }
        Ok(())
    }
}
