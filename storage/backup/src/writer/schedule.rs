//! Decides when rounds, snapshots and chains are due.

use std::time::Duration;

use securanet_model::{GroupId, UnixMillis};

use super::{Settings, chains::ChainState, millis};
use crate::format::manifest::CLOCK_MARGIN_MILLIS;

/// Each manifest lists all snapshots of its chain; beyond this many for each group, a new chain begins.
const SNAPSHOTS_PER_GROUP_MAX: usize = 1000;
/// The time that a full copy may take.
const FULL_PATIENCE_MILLIS: u64 = 3 * 24 * 3600 * 1000;
/// A clock that is set back by less only delays the next step. By more, it would delay it for too long.
const SET_BACK_MILLIS: u64 = 60_000;

/// Whether this long has passed since a time.
pub(super) const fn is_over(since: UnixMillis, wait_millis: u64, now: UnixMillis) -> bool {
    now.millis_since(since) >= wait_millis || since.millis_since(now) > SET_BACK_MILLIS
}

/// When the next round is due.
#[derive(Clone, Default)]
pub(super) struct Rounds {
    /// The start of the last one; none if the next is due at once.
    last: Option<UnixMillis>,
    /// Times that should become restorable soon: the earliest and the latest.
    wanted: Option<(UnixMillis, UnixMillis)>,
}

impl Rounds {
    pub(super) fn want(&mut self, time: UnixMillis) {
        self.wanted = Some(self.wanted.map_or((time, time), |(first, last)| (first.min(time), last.max(time))));
    }

    /// Makes the next round due at once.
    pub(super) const fn hurry(&mut self) {
        self.last = None;
    }

    /// Makes the next round due after this pause at the latest.
    pub(super) fn soon(&mut self, pause: Duration, now: UnixMillis) {
        self.want(self.last.unwrap_or(now).plus_millis(millis(pause)).minus_millis(CLOCK_MARGIN_MILLIS));
    }

    /// Makes a round due this long after a failed one has ended. Snapshots advance in between.
    pub(super) fn retry(&mut self, pause: Duration, ended: UnixMillis) {
        self.want(ended.plus_millis(millis(pause)).minus_millis(CLOCK_MARGIN_MILLIS));
    }

    /// Notes a round that has started at this time.
    pub(super) fn begin(&mut self, now: UnixMillis) {
        self.last = Some(now);
        let covered = now.minus_millis(CLOCK_MARGIN_MILLIS);
        self.wanted = match self.wanted {
            Some((_, last)) if last <= covered || last.millis_since(now) > SET_BACK_MILLIS => None,
            Some((first, last)) if first <= covered => Some((last, last)),
            other => other,
        };
    }

    /// The time until the next round.
    pub(super) fn wait(&self, interval: Duration, now: UnixMillis) -> Duration {
        let Some(last) = self.last.filter(|last| !is_over(*last, millis(interval), now)) else { return Duration::ZERO };
        let regular = last.plus_millis(millis(interval));
        let due = self.wanted.map_or(regular, |(first, _)| regular.min(first.plus_millis(CLOCK_MARGIN_MILLIS)));
        Duration::from_millis(due.millis_since(now))
    }
}

/// Whether a chain must begin after the newest one.
pub(super) fn is_chain_due(newest: Option<&ChainState>, settings: &Settings, now: UnixMillis) -> bool {
    let Some(newest) = newest else { return true };
    let is_old = now.millis_since(newest.started) >= millis(settings.full_every);
    let is_long = newest.snapshots() > SNAPSHOTS_PER_GROUP_MAX * newest.open.len().max(settings.shards as usize + 1);
    newest.is_damaged || (newest.is_complete && (is_old || is_long))
}

/// Whether a later chain than the oldest should have been complete for days.
pub(super) fn is_overdue(oldest: &ChainState, settings: &Settings, now: UnixMillis) -> bool {
    now.millis_since(oldest.started) > millis(settings.full_every).saturating_add(FULL_PATIENCE_MILLIS)
}

/// The groups whose snapshot is due, the most urgent first.
pub(super) fn due_snapshots(
    chain: &ChainState,
    groups: &[GroupId],
    settings: &Settings,
    now: UnixMillis,
) -> Vec<GroupId> {
    let is_due = |group: &GroupId| {
        chain.last_snapshot(*group).is_none_or(|last| is_over(last, millis(settings.snapshot_every), now))
    };
    let mut due: Vec<GroupId> = groups.iter().copied().filter(is_due).collect();
    due.sort_by_key(|group| chain.last_snapshot(*group));
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_is_due_after_the_interval_or_when_a_wanted_time_can_be_covered() {
        let at = |seconds: u64| UnixMillis::new(1_000_000 + seconds * 1000);
        let wait = |rounds: &Rounds, seconds| rounds.wait(Duration::from_secs(60), at(seconds)).as_secs();
        let mut rounds = Rounds::default();
        assert_eq!(wait(&rounds, 0), 0);
        rounds.begin(at(100));
        assert_eq!([wait(&rounds, 110), wait(&rounds, 160), wait(&rounds, 0)], [50, 0, 0]);
        rounds.want(at(110));
        rounds.want(at(112));
        assert_eq!(wait(&rounds, 111), 2, "a later request does not delay an earlier one");
        rounds.begin(at(113));
        assert_eq!(wait(&rounds, 113), 2);
        rounds.begin(at(115));
        assert_eq!(wait(&rounds, 115), 60);
    }
}
