//! What this node knows of its links to other stores: round trip, rate, and when each store last responded.
//!
//! The values are measured in [`super::probe`]. Delays only add to a measurement, so the best recent one counts.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The supported round trip of 300 ms, and a tenth for the time that both nodes need themselves.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(330);
/// 1 Mbit/s. Below it, one message with an attachment would delay the commits of a group for many seconds.
const VOTER_BYTES_PER_SECOND_MIN: u64 = 125_000;
/// Half of the slowest supported rate, 128 kbit/s: a transfer shares its link with others.
const SLOWEST_BYTES_PER_SECOND: u64 = 8000;
/// A quiet node gets a request within this time, unless this process was stopped.
const REQUEST_DELAY_MAX: Duration = Duration::from_millis(2500);
/// Round trips that are remembered.
const ROUND_TRIPS_MAX: usize = 6;

/// The link from this node to another store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LinkStatus {
    /// The other store.
    pub node: String,
    /// The shortest round trip of the last minute; none while the store does not respond.
    pub round_trip: Option<Duration>,
    /// The rate towards the store; none until it is measured, which only a leader of one of its groups does. It tells
    /// narrow links from others: a fast link carries more than this.
    pub bytes_per_second: Option<u64>,
}

impl LinkStatus {
    /// Whether the round trip is longer than supported.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.round_trip.is_some_and(|round_trip| round_trip > ROUND_TRIP_MAX)
    }

    /// Whether the link is known to be too slow for a voter.
    #[must_use]
    pub fn is_narrow(&self) -> bool {
        self.bytes_per_second.is_some_and(is_narrow)
    }
}

pub(super) const fn is_narrow(bytes_per_second: u64) -> bool {
    bytes_per_second < VOTER_BYTES_PER_SECOND_MIN
}

/// The time that these bytes may take on the slowest supported link.
pub(super) const fn slowest_transfer(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1000 / SLOWEST_BYTES_PER_SECOND)
}

/// The links to other nodes, by node.
#[derive(Default)]
pub(super) struct Qualities(Mutex<BTreeMap<String, Arc<Quality>>>);

impl Qualities {
    pub(super) fn of(&self, node: &str) -> Arc<Quality> {
        self.known(node).unwrap_or_else(|| self.0.lock().entry(node.to_owned()).or_default().clone())
    }

    /// The link to a node, unless this one has never used it.
    pub(super) fn known(&self, node: &str) -> Option<Arc<Quality>> {
        self.0.lock().get(node).cloned()
    }
}

/// The link to one node.
#[derive(Default)]
pub(super) struct Quality {
    measured: Mutex<Measured>,
    /// Held while the rate is measured: two measurements would halve each other's result.
    pub(super) measuring: tokio::sync::Mutex<()>,
    /// Held while a snapshot is sent over a narrow link.
    pub(super) snapshot_turn: tokio::sync::Mutex<()>,
}

impl Quality {
    pub(super) fn measured(&self) -> MutexGuard<'_, Measured> {
        self.measured.lock()
    }
}

/// The measurements of one link.
#[derive(Default)]
pub(super) struct Measured {
    round_trips: VecDeque<Duration>,
    /// The last rate and the one before it.
    rates: [Option<u64>; 2],
    /// The last response or heartbeat of the node.
    heard: Option<Instant>,
    /// Since when it is silent; only after a request has failed, because this process may have been stopped itself.
    silent_since: Option<Instant>,
    /// When content last arrived from it.
    pub(super) received: Option<Instant>,
}

impl Measured {
    pub(super) fn note_heard(&mut self) {
        self.heard = Some(Instant::now());
        self.silent_since = None;
    }

    /// Notes that a request, sent at this time, got no response.
    pub(super) fn note_failure(&mut self, sent: Instant) {
        if !self.is_heard_since(sent) {
            let heard = self.heard.filter(|heard| sent.duration_since(*heard) < REQUEST_DELAY_MAX);
            self.silent_since.get_or_insert(heard.unwrap_or(sent));
            self.round_trips.clear();
        }
    }

    pub(super) fn note_round_trip(&mut self, round_trip: Duration) {
        self.round_trips.truncate(ROUND_TRIPS_MAX - 1);
        self.round_trips.push_front(round_trip);
    }

    pub(super) fn note_rate(&mut self, bytes_per_second: u64) {
        self.rates = [Some(bytes_per_second), self.rates[0]];
    }

    pub(super) fn is_heard_since(&self, since: Instant) -> bool {
        self.heard.is_some_and(|heard| heard > since)
    }

    pub(super) fn silent_for(&self) -> Duration {
        self.silent_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.round_trips.iter().min().copied()
    }

    /// One slow measurement does not make a link narrow that was not.
    pub(super) fn bytes_per_second(&self) -> Option<u64> {
        self.rates[0].max(self.rates[1])
    }

    pub(super) fn is_narrow(&self) -> bool {
        self.bytes_per_second().is_some_and(is_narrow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_link_becomes_narrow_only_after_two_slow_measurements() {
        let mut measured = Measured::default();
        assert!(!measured.is_narrow());
        for (rate, is_narrow) in [(16_000, true), (900_000, false), (64_000, false), (64_000, true)] {
            measured.note_rate(rate);
            assert_eq!(measured.is_narrow(), is_narrow, "{rate}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_first_failed_request() {
        let mut measured = Measured::default();
        measured.note_heard();
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(measured.silent_for(), Duration::ZERO, "nothing was requested");
        let sent = Instant::now();
        measured.note_failure(sent);
        tokio::time::advance(Duration::from_secs(3)).await;
        measured.note_failure(Instant::now());
        assert_eq!(measured.silent_for(), Duration::from_secs(3));
        measured.note_heard();
        measured.note_failure(sent);
        assert_eq!(measured.silent_for(), Duration::ZERO, "it has responded since");
    }
}
