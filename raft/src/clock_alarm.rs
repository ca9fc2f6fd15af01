//! Warns operators that this node's clock is wrong: it differs from those of the other voters, or it is behind that of
//! its groups.
//!
//! A leader whose clock differs stamps no entries and transfers its groups to other nodes ([`crate::clocks`]). A
//! group's clock never goes back: it is the latest stamp of its entries. If a node's own clock is set back further than
//! requests wait, the deadlines of its requests have already passed for the group, and they are refused. Nothing is
//! wrong with the mail then, and the refusals do not name the cause: this message does.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use securanet_model::limits;

use crate::{GroupStatus, describe_clock_offset};

/// A smaller difference is the ordinary time between stamping and checking.
const AHEAD_MILLIS_MIN: u64 = 1000;
/// The warning is repeated at this interval.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// What is wrong with the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wrong {
    /// It differs from those of most voters.
    Apart,
    /// Requests still end in time.
    Behind,
    /// By more than requests wait: all writes are refused.
    TooFarBehind,
}

/// Logs the warning at most once a minute, and at once when the state changes.
#[derive(Default)]
pub(crate) struct ClockAlarm {
    last_warning: Mutex<Option<(Instant, Wrong)>>,
}

impl ClockAlarm {
    /// Checks all groups and returns what was logged. `apart` is how far the clock is from those of the voters, if it
    /// is wrong.
    pub(crate) fn check(&self, apart: Option<i64>, statuses: &[GroupStatus], now: Instant) -> Option<Wrong> {
        if let Some(off) = apart {
            return self.is_due(Wrong::Apart, now).then(|| {
                let off = describe_clock_offset(off);
                tracing::error!(
                    "node clock is {off}, writes stopped and leaderships transferred; correct the clock (NTP)"
                );
                Wrong::Apart
            });
        }
        let worst = statuses.iter().max_by_key(|status| status.clock_ahead_millis);
        let Some(worst) = worst.filter(|worst| worst.clock_ahead_millis >= AHEAD_MILLIS_MIN) else {
            *self.last_warning.lock() = None;
            return None;
        };
        let too_far = worst.clock_ahead_millis >= limits::COMMIT_TIMEOUT_MILLIS;
        let behind = if too_far { Wrong::TooFarBehind } else { Wrong::Behind };
        if !self.is_due(behind, now) {
            return None;
        }
        let group = worst.group;
        let behind_seconds = worst.clock_ahead_millis / 1000;
        if too_far {
            tracing::error!(
                %group,
                behind_seconds,
                "node clock was set back, mail is refused with 451 until it catches up; correct the clock (NTP)"
            );
        } else {
            tracing::warn!(
                %group,
                behind_seconds,
                "node clock was set back, mail would be refused beyond 30 s; correct the clock (NTP)"
            );
        }
        Some(behind)
    }

    fn is_due(&self, wrong: Wrong, now: Instant) -> bool {
        let mut last_warning = self.last_warning.lock();
        if last_warning.is_some_and(|(at, last_warning)| last_warning == wrong && now.duration_since(at) < REPEAT_AFTER)
        {
            return false;
        }
        *last_warning = Some((now, wrong));
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use securanet_model::GroupId;

    use super::*;

    fn ahead(clock_ahead_millis: u64) -> [GroupStatus; 1] {
        [GroupStatus {
            group: GroupId::new(1),
            replica: 1,
            leader: Some(1),
            is_leader: true,
            term: 1,
            voters: BTreeSet::new(),
            members: Vec::new(),
            committed: None,
            replayed: true,
            last_log: None,
            last_log_term: None,
            applied: None,
            flushed: None,
            purged: None,
            log_bytes: 0,
            waiting_requests: 0,
            proposals_in_flight: 0,
            clock_ahead_millis,
            is_missing_blobs: false,
            missing_blobs: 0,
            stopped: None,
        }]
    }

    #[test]
    fn clock_that_was_set_back_is_logged_once_a_minute() {
        let (alarm, start) = (ClockAlarm::default(), Instant::now());
        let check = |millis, seconds| alarm.check(None, &ahead(millis), start + Duration::from_secs(seconds));
        assert_eq!(check(999, 0), None, "the ordinary difference");
        assert_eq!(check(60_000, 0), Some(Wrong::TooFarBehind));
        assert_eq!(check(59_000, 1), None);
        assert_eq!(check(58_000, 60), Some(Wrong::TooFarBehind));
        assert_eq!(check(0, 61), None);
        assert_eq!(check(60_000, 62), Some(Wrong::TooFarBehind), "set back again");
    }

    #[test]
    fn refused_mail_is_logged_at_once_and_only_when_true() {
        let (alarm, start) = (ClockAlarm::default(), Instant::now());
        let check = |millis, seconds| alarm.check(None, &ahead(millis), start + Duration::from_secs(seconds));
        assert_eq!(check(29_999, 0), Some(Wrong::Behind));
        assert_eq!(check(30_000, 1), Some(Wrong::TooFarBehind));
        assert_eq!(check(29_000, 2), Some(Wrong::Behind));
        assert_eq!(check(1000, 3), None);
    }

    #[test]
    fn clock_that_differs_from_the_other_voters_is_logged_first() {
        let (alarm, start) = (ClockAlarm::default(), Instant::now());
        assert_eq!(alarm.check(Some(-501), &ahead(60_000), start), Some(Wrong::Apart));
        assert_eq!(alarm.check(Some(-520), &ahead(60_000), start), None);
        assert_eq!(alarm.check(None, &ahead(60_000), start), Some(Wrong::TooFarBehind));
    }
}
