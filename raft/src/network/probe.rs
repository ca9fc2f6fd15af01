//! Measures the links to other stores, with requests for a replica's state: every release answers them from memory.
//!
//! An empty request measures the round trip. It uses the connection for votes, which is therefore open before an
//! election needs it. A padded request measures the rate: its time beyond that of an empty one is that of its bytes.
//! The limit for bulk traffic does not apply, or it would be measured instead of the link.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use securanet_model::GroupId;
use securanet_wire::replication::proto;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    LinkStatus, Network, PeerClass,
    quality::{Quality, is_narrow},
};

/// A node that has sent nothing for this long gets a request.
const QUIET_MAX: Duration = Duration::from_secs(1);
/// Interval between two measurements of the round trip.
const ROUND_TRIP_INTERVAL: Duration = Duration::from_secs(10);
/// Time for an empty request: with a new connection it takes three round trips.
const EMPTY_TIMEOUT: Duration = Duration::from_secs(3);
/// Half a second at the least rate of a voter, and four seconds at the slowest supported one.
const PADDING_BYTES: usize = 64 * 1024;
/// Time for a request of a measurement of the rate, which may wait behind other traffic.
const RATE_TIMEOUT: Duration = Duration::from_secs(60);
/// Padded requests of a measurement, unless one is fast. The first one also opens TCP's congestion window.
const PADDED_MAX: usize = 3;
/// A first request at this rate ends the measurement. A lower one may be the burst that a traffic shaper allows.
const CLEARLY_FAST_BYTES_PER_SECOND: u64 = 1_000_000;
/// A voter's link is first measured after this time, and a slow one again; the pause then doubles.
const RATE_PAUSE_MIN: Duration = Duration::from_secs(120);
const RATE_PAUSE_MAX: Duration = Duration::from_secs(3600);

/// What another store is to this one. Greater ones need the rate sooner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Relation {
    /// A member only of groups that this node does not lead.
    Member,
    /// A voter in a group that this node leads.
    Voter,
    /// A learner in such a group, which may be promoted soon.
    Learner,
}

impl Network {
    /// What is known of the link to a node.
    pub(crate) fn link_status(&self, node: &str) -> LinkStatus {
        let quality = self.quality(node);
        let measured = quality.measured();
        let node = node.to_owned();
        LinkStatus { node, round_trip: measured.round_trip(), bytes_per_second: measured.bytes_per_second() }
    }

    /// For how long a node has not responded to requests.
    pub(crate) fn silent_for(&self, node: &str) -> Duration {
        self.quality(node).measured().silent_for()
    }

    /// Notes that a node has sent heartbeats.
    pub(crate) fn note_heard(&self, node: &str) {
        self.reachability().note_heard(node);
    }

    pub(super) fn quality(&self, node: &str) -> Arc<Quality> {
        self.reachability().qualities().of(node)
    }

    /// Measures the link to a node until the future is dropped.
    pub(crate) async fn watch_link(self, node: String, relation: watch::Receiver<Relation>) {
        tokio::join!(self.watch_round_trip(&node), self.watch_rate(&node, relation));
    }

    async fn watch_round_trip(&self, node: &str) {
        let quality = self.quality(node);
        let mut due = Instant::now();
        let mut quiet_from = Instant::now();
        let mut is_connected = false;
        loop {
            let sent = Instant::now();
            let is_quiet = !quality.measured().is_heard_since(quiet_from);
            if is_quiet || sent >= due {
                match self.time_request(node, PeerClass::Votes, Bytes::new(), EMPTY_TIMEOUT).await {
                    Some(round_trip) if is_connected => {
                        quality.measured().note_round_trip(round_trip);
                        due = sent + ROUND_TRIP_INTERVAL;
                    }
                    // Its time includes the handshakes: the next request follows at once.
                    Some(_) => {
                        is_connected = true;
                        continue;
                    }
                    None => {
                        quality.measured().note_failure(sent);
                        is_connected = false;
                        due = sent;
                    }
                }
            }
            quiet_from = Instant::now();
            sleep(QUIET_MAX).await;
        }
    }

    async fn watch_rate(&self, node: &str, mut relation: watch::Receiver<Relation>) {
        // An error means that this task is about to be aborted.
        drop(timeout(RATE_PAUSE_MIN, relation.wait_for(|relation| *relation == Relation::Learner)).await);
        let mut pause = RATE_PAUSE_MIN;
        let mut is_first = true;
        while relation.wait_for(|relation| *relation != Relation::Member).await.is_ok() {
            let rate = if is_first { self.rate(node).await } else { self.measure_again(node).await };
            let Some(rate) = rate else {
                sleep(QUIET_MAX).await;
                continue;
            };
            is_first = false;
            if is_narrow(rate) {
                sleep(pause).await;
                pause = (pause * 2).min(RATE_PAUSE_MAX);
            } else {
                pause = RATE_PAUSE_MIN;
                sleep(RATE_PAUSE_MAX).await;
            }
        }
    }

    /// The rate of the link to a node, measured now if it is not known; none if the node does not respond.
    pub(super) async fn rate(&self, node: &str) -> Option<u64> {
        let quality = self.quality(node);
        let _measuring = quality.measuring.lock().await;
        let known = quality.measured().bytes_per_second();
        if known.is_some() { known } else { self.measure(node, &quality).await }
    }

    async fn measure_again(&self, node: &str) -> Option<u64> {
        let quality = self.quality(node);
        let _measuring = quality.measuring.lock().await;
        self.measure(node, &quality).await
    }

    async fn measure(&self, node: &str, quality: &Quality) -> Option<u64> {
        let empty = || self.time_request(node, PeerClass::Bulk, Bytes::new(), RATE_TIMEOUT);
        // Opens the connection.
        empty().await?;
        let padding = padding();
        let mut best = 0;
        for number in 0..PADDED_MAX {
            let padded = self.time_request(node, PeerClass::Bulk, padding.clone(), RATE_TIMEOUT).await?;
            // A busy machine or a full queue delays this request as well.
            let rate = rate_of(padded.saturating_sub(empty().await?));
            if number > 0 || rate >= CLEARLY_FAST_BYTES_PER_SECOND {
                best = best.max(rate);
            }
            if !is_narrow(best) {
                break;
            }
        }
        quality.measured().note_rate(best);
        Some(best)
    }

    /// The time until a node responds; none if it does not. That it refuses the request does not matter.
    async fn time_request(&self, node: &str, class: PeerClass, padding: Bytes, limit: Duration) -> Option<Duration> {
        let mut client = self.client(node, class).ok()?;
        let request = proto::ReplicaRequest { padding, ..self.ask(GroupId::DIRECTORY, 1) };
        let sent = Instant::now();
        timeout(limit, client.state(request)).await.ok()?.ok()?;
        self.note_heard(node);
        Some(sent.elapsed())
    }
}

/// Bytes that no tunnel can compress.
fn padding() -> Bytes {
    let mut padding = vec![0; PADDING_BYTES];
    blake3::Hasher::new().finalize_xof().fill(&mut padding);
    padding.into()
}

fn rate_of(took: Duration) -> u64 {
    PADDING_BYTES as u64 * 1000 / u64::try_from(took.as_millis()).unwrap_or(u64::MAX).max(1)
}
