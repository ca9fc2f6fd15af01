//! Decides which log entries may be purged: those up to the durable state, except those that a lagging replica still
//! needs.
//!
//! An entry is never purged before its changes are durable in the state. After that, a group with a single member purges
//! everything at once. Otherwise the log is kept for the slowest of the other members, voter or learner. A learner needs
//! it most: it starts with a snapshot, and without the entries since then it would need the next snapshot at once, and
//! under load never catch up.
//!
//! A member that has not advanced for [`RetentionPolicy::age`] no longer counts. If the logs of this node exceed
//! [`RetentionPolicy::bytes`] in total, or its disk is full, none counts. Such members need a snapshot. All voters keep
//! the log: any of them may lead when a member comes back. The leader knows the progress of each member, and sends that
//! of the slowest with its heartbeats.
//!
//! A backup keeps entries too, within lower limits: see [`crate::LogHold`].

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the log is kept for a lagging member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetentionPolicy {
    /// Total size of the logs of all groups on this node, in bytes.
    pub bytes: u64,
    /// How long a member may make no progress.
    pub age: Duration,
}

impl Default for RetentionPolicy {
    /// 8 GiB, 24 hours.
    fn default() -> Self {
        Self { bytes: 8 << 30, age: Duration::from_secs(24 * 3600) }
    }
}

/// The input of the decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogSituation {
    /// The last entry whose effects are durable in the state.
    pub flushed: Option<u64>,
    /// The last entry that the slowest other member has; `None` when there is none, or this replica cannot lead it.
    pub slowest: Option<u64>,
    /// How long that member has made no progress.
    pub slowest_stalled: Duration,
    /// Total size of the logs of all groups on this node, in bytes.
    pub bytes: u64,
    /// Whether the disk has room for entries that other members lack.
    pub has_room: bool,
}

impl RetentionPolicy {
    /// The last entry that may be purged.
    #[must_use]
    pub fn purge_upto(&self, situation: LogSituation) -> Option<u64> {
        let flushed = situation.flushed?;
        let is_expired = !situation.has_room || situation.bytes > self.bytes || situation.slowest_stalled > self.age;
        match situation.slowest {
            Some(slowest) if !is_expired => Some(flushed.min(slowest)),
            _ => Some(flushed),
        }
    }
}

/// The last entry that the slowest other member has, and since when it has lagged without progress. 0 until it is known,
/// so that no entry is purged that this member may need. Clones share the value.
#[derive(Clone)]
pub(crate) struct Slowest(Arc<Shared>);

struct Shared {
    /// A member without progress for this long no longer counts.
    age: Duration,
    state: Mutex<State>,
}

struct State {
    slowest: Progress,
    /// On the leader: the other members.
    members: BTreeMap<u64, Progress>,
}

/// The last entry that a member has, and since when; if it has all entries, since now.
#[derive(Clone, Copy)]
struct Progress {
    matched: u64,
    since: Instant,
}

impl Progress {
    fn advance(&mut self, matched: u64, last: u64) {
        if self.matched != matched || matched >= last {
            *self = Self { matched, since: Instant::now() };
        }
    }
}

impl Slowest {
    pub(crate) fn new(age: Duration) -> Self {
        let slowest = Progress { matched: 0, since: Instant::now() };
        Self(Arc::new(Shared { age, state: Mutex::new(State { slowest, members: BTreeMap::new() }) }))
    }

    /// Notes what the leader says. `last` is the last entry of this replica's log.
    pub(crate) fn note(&self, matched: u64, last: u64) {
        let mut state = self.0.state.lock();
        state.slowest.advance(matched, last);
        state.members.clear();
    }

    /// On the leader: notes the last entry of each other member. `last` is that of the log.
    pub(crate) fn note_all(&self, members: impl Iterator<Item = (u64, u64)>, last: u64) {
        let mut state = self.0.state.lock();
        let mut before = std::mem::take(&mut state.members);
        for (member, matched) in members {
            let new = Progress { matched, since: Instant::now() };
            let mut progress = before.remove(&member).unwrap_or(new);
            progress.advance(matched, last);
            state.members.insert(member, progress);
        }
        // Otherwise a member that never returns would, after this time, deprive all others of the log.
        let counting = state.members.values().filter(|progress| progress.since.elapsed() <= self.0.age);
        let slowest = counting.min_by_key(|progress| progress.matched).copied();
        state.slowest = slowest.unwrap_or(Progress { matched: last, since: Instant::now() });
    }

    /// The entry, and how long that member has made no progress.
    pub(crate) fn get(&self) -> (u64, Duration) {
        let Progress { matched, since } = self.0.state.lock().slowest;
        (matched, since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[test]
    fn log_is_kept_until_durable_and_for_the_slowest_member_within_limits() {
        let policy = RetentionPolicy { bytes: 1000, age: Duration::from_secs(60) };
        let cases = [
            // flushed, slowest member, its stall in seconds, bytes of log, may purge up to
            (None, None, 0, 5000, None),
            (None, Some(7), 90, 5000, None),
            (Some(10), None, 0, 0, Some(10)),
            (Some(10), Some(7), 0, 0, Some(7)),
            (Some(10), Some(12), 0, 0, Some(10)),
            (Some(10), Some(7), 60, 1000, Some(7)),
            (Some(10), Some(7), 61, 0, Some(10)),
            (Some(10), Some(7), 0, 1001, Some(10)),
        ];
        for (flushed, slowest, stalled, bytes, expected) in cases {
            let slowest_stalled = Duration::from_secs(stalled);
            let situation = LogSituation { flushed, slowest, slowest_stalled, bytes, has_room: true };
            assert_eq!(policy.purge_upto(situation), expected, "{situation:?}");
            let full = LogSituation { has_room: false, ..situation };
            assert_eq!(policy.purge_upto(full), flushed, "{full:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn member_that_does_not_return_takes_the_log_from_no_other() {
        let slowest = Slowest::new(Duration::from_secs(60));
        assert_eq!(slowest.get().0, 0, "it is not known yet");
        slowest.note_all([(2, 90), (3, 0), (4, 50)].into_iter(), 100);
        assert_eq!(slowest.get().0, 0, "a learner that receives its first snapshot");
        advance(Duration::from_secs(50)).await;
        slowest.note_all([(2, 190), (3, 0), (4, 60)].into_iter(), 200);
        assert_eq!(slowest.get(), (0, Duration::from_secs(50)));
        advance(Duration::from_secs(11)).await;
        slowest.note_all([(2, 290), (3, 0), (4, 60)].into_iter(), 300);
        assert_eq!(slowest.get(), (60, Duration::from_secs(11)), "the next one");
        slowest.note_all([(2, 290), (3, 80), (4, 60)].into_iter(), 300);
        slowest.note_all([(2, 290), (3, 80)].into_iter(), 300);
        assert_eq!(slowest.get(), (80, Duration::ZERO), "it returned, and another one was removed");
        advance(Duration::from_secs(61)).await;
        slowest.note_all([(2, 290), (3, 80)].into_iter(), 400);
        assert_eq!(slowest.get().0, 400, "nothing is kept");
    }

    #[tokio::test(start_paused = true)]
    async fn member_of_an_idle_group_counts_from_when_it_lags() {
        let (leader, follower) = (Slowest::new(Duration::from_secs(60)), Slowest::new(Duration::from_secs(60)));
        // The second member goes offline after an hour without entries.
        for (last, since_then) in [(100, 3600), (100, 0), (200, 5), (300, 0)] {
            leader.note_all([(2, 100), (3, last)].into_iter(), last);
            follower.note(100, last);
            advance(Duration::from_secs(since_then)).await;
        }
        assert_eq!((leader.get(), follower.get()), ((100, Duration::from_secs(5)), (100, Duration::from_secs(5))));
    }
}
