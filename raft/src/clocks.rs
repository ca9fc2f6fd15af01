//! Compares the wall clocks of nodes by means of heartbeats: a leader whose own clock is wrong stamps no entries.
//!
//! A group's clock is the latest stamp of its entries and never goes back. A leader that is ten minutes ahead would
//! advance the clocks of all its groups, and the next leader, with the right time, would refuse writes until it has
//! caught up.
//!
//! So some heartbeats request the other node's clock. The response was true at some instant between request and
//! response, so it is exact to half of that time (the slack), and counts from when the request was sent. It is stored
//! relative to this node's monotonic clock, not to its wall clock: when the wall clock jumps, it differs from all others
//! at once, and not only after they have been requested again. The monotonic clock includes suspensions
//! ([`crate::boot_clock`]), or the wall clock would seem to jump in each.
//!
//! The voters decide, this node's own clock among them: the right time is the median of the known clocks, and a clock
//! is right while it differs from it by at most [`OFF_MILLIS_MAX`]. This node waits for a voter whose clock was never
//! requested, or only within the last [`SILENT_AFTER`], unless the others suffice: a new leader receives the first responses
//! after one round trip. A voter that does not respond is left out.
//!
//! So two clocks may remain that differ, one on each side of the median. Then the past decides: the clock nearer to the
//! time that most voters last agreed on is right; this node's monotonic clock has measured the time since. A node that
//! has just started takes the agreed time from another node's response. If no node knows it, the time is at least no
//! earlier than the latest stamp in the groups: the earlier clock that is not behind that stamp is right.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_model::UnixMillis;

use crate::{boot_clock::BootInstant, settings::Clock};

/// Clocks of nodes that keep time differ by less.
const OFF_MILLIS_MAX: u64 = 500;
/// Interval between clock requests to a node.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// How long a response is valid.
const RESPONSE_VALID: Duration = Duration::from_secs(10);
/// A less exact response does not replace one that is younger than this.
const EXACT: Duration = Duration::from_secs(5);
/// A node that has not responded for this long is no longer waited for.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// A node that was not contacted for this long had no chance to respond: its silence is measured anew.
const ATTEMPT_VALID: Duration = Duration::from_secs(5);

/// The clocks of all nodes that this one sends heartbeats to. Clones share their state.
#[derive(Clone)]
pub(crate) struct Clocks(Arc<Shared>);

struct Shared {
    wall: Clock,
    /// When the monotonic clock was 0.
    begun: BootInstant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    requests: u64,
    nodes: BTreeMap<String, NodeClock>,
    /// How far the time that most voters last agreed on was ahead of this node's monotonic clock.
    agreed: Option<i64>,
    /// The same for the clocks of the groups: a lower bound.
    stamped: Option<i64>,
}

/// A node's last clock request and response.
#[derive(Default)]
struct NodeClock {
    /// The last request.
    request: Option<ClockRequest>,
    /// The first and the last attempt to reach it since it last responded.
    unanswered: Option<(BootInstant, BootInstant)>,
    response: Option<ClockResponse>,
}

impl NodeClock {
    fn note_attempt(&mut self, now: BootInstant) {
        let first = self
            .unanswered
            .filter(|(_, last)| now.duration_since(*last) < ATTEMPT_VALID)
            .map_or(now, |(first, _)| first);
        self.unanswered = Some((first, now));
    }

    fn is_silent(&self, now: BootInstant) -> bool {
        self.unanswered.is_some_and(|(first, last)| {
            now.duration_since(first) >= SILENT_AFTER && now.duration_since(last) < ATTEMPT_VALID
        })
    }
}

#[derive(Clone, Copy)]
struct ClockRequest {
    number: u64,
    at: BootInstant,
    /// How far this node's own wall clock was ahead of its monotonic clock.
    own: i64,
}

/// A node's clock.
#[derive(Clone, Copy)]
struct ClockResponse {
    /// How far it is ahead of this node's monotonic clock, in milliseconds.
    ahead: i64,
    /// The error of `ahead`, in either direction.
    slack: i64,
    /// When the request was sent.
    at: BootInstant,
}

/// Whether a clock that differs this much from the median of the voters' clocks is wrong: its node leads no group.
#[must_use]
pub const fn is_wrong_clock(off_millis: i64) -> bool {
    off_millis.unsigned_abs() > OFF_MILLIS_MAX
}

/// How far a clock is from the median of the voters' clocks, as text for operators.
#[must_use]
#[allow(clippy::cast_precision_loss, reason = "shown to a tenth of a second")]
pub fn describe_clock_offset(off_millis: i64) -> String {
    let way = if off_millis < 0 { "behind" } else { "ahead of" };
    format!("{:.1} s {way} the other nodes' clocks", off_millis.unsigned_abs() as f64 / 1000.0)
}

impl ClockResponse {
    /// Whether it replaces an earlier response: it is more exact, that one is old, or the clock has moved since.
    fn replaces(&self, last: &Self) -> bool {
        let moved = (self.ahead - last.ahead).saturating_abs() > self.slack + last.slack;
        self.slack <= last.slack || moved || self.at.duration_since(last.at) >= EXACT
    }
}

/// A voter's clock, relative to this node's wall clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Known {
    /// It is at least this far ahead, in milliseconds; behind if negative.
    Ahead(i64),
    /// It does not respond.
    Silent,
    /// It was not requested, or only just.
    NotYet,
}

/// The state of this node's clock among those of a group's voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClockState {
    /// Entries may be stamped with it.
    Right,
    /// Not enough clocks of other voters are known.
    NotYet,
    /// It is ahead of the median of the voters' clocks by this many milliseconds; behind if negative.
    Wrong(i64),
}

impl Clocks {
    pub(crate) fn new(wall: Clock) -> Self {
        Self(Arc::new(Shared { wall, begun: BootInstant::now(), state: Mutex::default() }))
    }

    /// This node's wall clock.
    pub(crate) fn wall(&self) -> UnixMillis {
        (self.0.wall)()
    }

    /// How far this node's wall clock is ahead of its monotonic clock, in milliseconds.
    fn own(&self, now: BootInstant) -> i64 {
        signed(self.wall().get()).saturating_sub(millis(now.duration_since(self.0.begun)))
    }

    /// The number of the next clock request to a node, when one is due: once a second, and at once when this node's own
    /// clock has jumped, since those of all nodes may have.
    pub(crate) fn request_due(&self, node: &str) -> Option<u64> {
        let now = BootInstant::now();
        let own = self.own(now);
        let mut state = self.0.state.lock();
        let number = state.requests + 1;
        let node_clock = state.nodes.entry(node.to_owned()).or_default();
        let is_early = |last: ClockRequest| {
            now.duration_since(last.at) < REQUEST_INTERVAL && last.own.abs_diff(own) <= OFF_MILLIS_MAX
        };
        if node_clock.request.is_some_and(is_early) {
            return None;
        }
        node_clock.request = Some(ClockRequest { number, at: now, own });
        node_clock.note_attempt(now);
        state.requests = number;
        Some(number)
    }

    /// Notes that a node could not be reached.
    pub(crate) fn note_unreachable(&self, node: &str) {
        self.0.state.lock().nodes.entry(node.to_owned()).or_default().note_attempt(BootInstant::now());
    }

    /// The time that most voters last agreed on, as of now.
    pub(crate) fn agreed(&self) -> Option<UnixMillis> {
        let agreed = self.0.state.lock().agreed?;
        let now = agreed.saturating_add(millis(self.0.begun.elapsed()));
        Some(UnixMillis::new(u64::try_from(now).unwrap_or_default()))
    }

    /// Notes a node's response: its clock, and the time that it considers right. A response to any request but the last
    /// one is ignored.
    pub(crate) fn note_response(&self, node: &str, number: u64, wall: UnixMillis, right: Option<UnixMillis>) {
        let now = BootInstant::now();
        let mut state = self.0.state.lock();
        let Some(node_clock) = state.nodes.get_mut(node) else { return };
        // An old response shows nothing: this machine was suspended before it read it.
        let is_valid = |last: &ClockRequest| last.number == number && now.duration_since(last.at) < RESPONSE_VALID;
        let Some(ClockRequest { at: asked_at, .. }) = node_clock.request.filter(is_valid) else { return };
        if node_clock.unanswered.take().is_none() {
            return;
        }
        let slack = now.duration_since(asked_at) / 2;
        let between = asked_at + slack;
        let ahead_then =
            |wall: UnixMillis| signed(wall.get()).saturating_sub(millis(between.duration_since(self.0.begun)));
        let response = ClockResponse { ahead: ahead_then(wall), slack: millis(slack), at: asked_at };
        if node_clock.response.is_none_or(|last| response.replaces(&last)) {
            node_clock.response = Some(response);
        }
        // A node that has never led since it started has requested no clocks, and knows no agreed time.
        state.agreed = state.agreed.or(right.map(ahead_then));
    }

    /// Notes the latest stamp of a group's entries: the right time is no earlier.
    pub(crate) fn stamped(&self, stamp: UnixMillis) {
        let ahead = signed(stamp.get()).saturating_sub(millis(self.0.begun.elapsed()));
        let mut state = self.0.state.lock();
        state.stamped = state.stamped.max(Some(ahead));
    }

    /// The state of this node's clock among those of a group's voters; `others` are the nodes of the other voters.
    pub(crate) fn state_among<'n>(&self, others: impl Iterator<Item = &'n str>) -> ClockState {
        self.judge(&others.map(|node| self.known(node)).collect::<Vec<_>>())
    }

    fn judge(&self, others: &[Known]) -> ClockState {
        let right = self.right_time(others);
        let is_decided = !others.contains(&Known::NotYet) || agree(others, 0) || agree(others, right);
        if !is_decided {
            ClockState::NotYet
        } else if is_wrong_clock(right) {
            ClockState::Wrong(right.saturating_neg())
        } else {
            ClockState::Right
        }
    }

    /// How far each of these clocks is from the right time, in milliseconds, this node's own first. Nodes whose clock
    /// is not known are left out.
    pub(crate) fn off<'n>(&self, others: impl Iterator<Item = &'n str>) -> (i64, BTreeMap<String, i64>) {
        let known: BTreeMap<String, Known> = others.map(|node| (node.to_owned(), self.known(node))).collect();
        let right = self.right_time(&known.values().copied().collect::<Vec<_>>());
        let off = known.into_iter().filter_map(|(node, known)| Some((node, known.ahead()?.saturating_sub(right))));
        (right.saturating_neg(), off.collect())
    }

    /// How far the right time is ahead of this node's clock; remembered when most voters agree on it.
    fn right_time(&self, others: &[Known]) -> i64 {
        let own = self.own(BootInstant::now());
        let mut state = self.0.state.lock();
        let from_own = |time: Option<i64>| time.map(|time| time.saturating_sub(own));
        let right = median(others, from_own(state.agreed), from_own(state.stamped));
        if !others.is_empty() && agree(others, right) {
            state.agreed = Some(own.saturating_add(right));
        }
        right
    }

    /// How far the known clocks of other nodes are ahead of this one's, in milliseconds.
    pub(crate) fn all(&self) -> Vec<(String, i64)> {
        let nodes: Vec<String> = self.0.state.lock().nodes.keys().cloned().collect();
        nodes.into_iter().filter_map(|node| self.known(&node).ahead().map(|ahead| (node, ahead))).collect()
    }

    fn known(&self, node: &str) -> Known {
        let now = BootInstant::now();
        let own = self.own(now);
        let state = self.0.state.lock();
        let Some(node_clock) = state.nodes.get(node) else { return Known::NotYet };
        match node_clock.response.filter(|response| now.duration_since(response.at) < RESPONSE_VALID) {
            Some(response) => {
                let ahead = response.ahead.saturating_sub(own);
                // As near as the slack allows.
                Known::Ahead(ahead.signum() * (ahead.saturating_abs() - response.slack).max(0))
            }
            None if node_clock.is_silent(now) => Known::Silent,
            None => Known::NotYet,
        }
    }
}

impl Known {
    const fn ahead(self) -> Option<i64> {
        if let Self::Ahead(ahead) = self { Some(ahead) } else { None }
    }
}

/// Whether the clocks of most voters, this node among them, are near a time that is this far ahead of this node's
/// clock.
fn agree(others: &[Known], time: i64) -> bool {
    let clocks = others.iter().filter_map(|known| known.ahead()).chain([0]);
    clocks.filter(|clock| !is_wrong_clock(clock.saturating_sub(time))).count() * 2 > others.len() + 1
}

/// How far the median of the known clocks, this node's among them, is ahead of this one's. If they are no majority, it
/// is the agreed time; of two clocks in the middle it is the one nearer to the agreed time. Without an agreed time it
/// is the earlier one that is not behind the latest stamp, and without a stamp this node's own.
fn median(others: &[Known], agreed: Option<i64>, stamped: Option<i64>) -> i64 {
    let mut all: Vec<i64> = others.iter().filter_map(|known| known.ahead()).chain([0]).collect();
    all.sort_unstable();
    let low = all[(all.len() - 1) / 2];
    let high = all[all.len() / 2];
    let is_majority = all.len() * 2 > others.len() + 1;
    if let Some(agreed) = agreed.filter(|_| !is_majority) {
        return agreed;
    }
    let is_low = match (agreed, stamped) {
        (None, Some(stamped)) => low >= stamped.saturating_sub_unsigned(OFF_MILLIS_MAX),
        (agreed, _) => low.abs_diff(agreed.unwrap_or(0)) < high.abs_diff(agreed.unwrap_or(0)),
    };
    if is_low { low } else { high }
}

fn signed(millis: u64) -> i64 {
    i64::try_from(millis).unwrap_or(i64::MAX)
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::time::{Instant, advance};

    use super::*;
    use crate::boot_clock::simulated::suspend;

    /// Clocks of a node whose wall clock can be set.
    fn clocks() -> (Clocks, Arc<AtomicU64>) {
        let set = Arc::new(AtomicU64::new(10_000_000));
        let (ahead, begun) = (set.clone(), Instant::now());
        let wall: Clock =
            Arc::new(move || UnixMillis::new(ahead.load(Ordering::Relaxed) + begun.elapsed().as_millis() as u64));
        (Clocks::new(wall), set)
    }

    /// A node whose clock is this far ahead responds after this round trip.
    async fn respond(clocks: &Clocks, node: &str, ahead: i64, round_trip_millis: u64) {
        let number = clocks.request_due(node).unwrap();
        advance(Duration::from_millis(round_trip_millis / 2)).await;
        let wall = UnixMillis::new(clocks.wall().get().saturating_add_signed(ahead));
        advance(Duration::from_millis(round_trip_millis / 2)).await;
        clocks.note_response(node, number, wall, None);
    }

    async fn respond_both(clocks: &Clocks, ahead: i64, round_trip_millis: u64) {
        for node in ["b", "c"] {
            respond(clocks, node, ahead, round_trip_millis).await;
        }
    }

    fn three(clocks: &Clocks) -> ClockState {
        clocks.state_among(["b", "c"].into_iter())
    }

    #[tokio::test(start_paused = true)]
    async fn clock_is_wrong_when_most_voters_differ_from_it() {
        let (clocks, _) = clocks();
        assert_eq!(clocks.state_among(std::iter::empty()), ClockState::Right, "alone");
        assert_eq!(three(&clocks), ClockState::NotYet, "nobody was asked");
        respond(&clocks, "b", -600_000, 80).await;
        assert_eq!(three(&clocks), ClockState::NotYet, "either of them may be wrong");
        respond(&clocks, "c", -600_100, 80).await;
        assert_eq!(three(&clocks), ClockState::Wrong(599_960), "known but for half a round trip");
        advance(REQUEST_INTERVAL).await;
        respond(&clocks, "c", 400, 80).await;
        assert_eq!(three(&clocks), ClockState::Right, "it is b that is wrong");
        let (own, off) = clocks.off(["b", "c"].into_iter());
        assert_eq!((own, off["b"], off["c"]), (0, -599_960, 360));
        assert_eq!(clocks.all(), [("b".to_owned(), -599_960), ("c".to_owned(), 360)]);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_voter_is_waited_for_only_a_second() {
        let (clocks, _) = clocks();
        respond(&clocks, "b", -600_000, 80).await;
        assert!(clocks.request_due("c").is_some() && clocks.request_due("c").is_none(), "once a second");
        advance(SILENT_AFTER - Duration::from_millis(1)).await;
        assert_eq!(three(&clocks), ClockState::NotYet);
        advance(Duration::from_millis(1)).await;
        assert_eq!(three(&clocks), ClockState::Right, "or a wrong clock and a dead node together would stop the group");
        respond(&clocks, "b", 0, 80).await;
        advance(RESPONSE_VALID).await;
        assert_eq!(clocks.off(["b"].into_iter()), (0, BTreeMap::new()), "too long ago");
    }

    #[tokio::test(start_paused = true)]
    async fn jump_of_the_own_clock_is_detected_at_once() {
        let (clocks, set) = clocks();
        respond_both(&clocks, 10, 20).await;
        assert_eq!(three(&clocks), ClockState::Right);
        set.fetch_add(600_000, Ordering::Relaxed);
        assert_eq!(three(&clocks), ClockState::Wrong(599_980));
        assert!(clocks.request_due("b").is_some() && clocks.request_due("b").is_none(), "all may have jumped");
        set.fetch_sub(1_000_000, Ordering::Relaxed);
        assert_eq!(three(&clocks), ClockState::Wrong(-400_000));
        set.fetch_add(400_000, Ordering::Relaxed);
        assert_eq!(three(&clocks), ClockState::Right);
    }

    #[tokio::test(start_paused = true)]
    async fn suspension_is_no_jump_of_the_own_clock() {
        for seconds in [3, 3600] {
            let (clocks, set) = clocks();
            respond_both(&clocks, 0, 20).await;
            assert_eq!(three(&clocks), ClockState::Right);
            advance(REQUEST_INTERVAL).await;
            let (number, then) = (clocks.request_due("b").unwrap(), clocks.wall());
            set.fetch_add(seconds * 1000, Ordering::Relaxed);
            suspend(Duration::from_secs(seconds));
            assert!(!matches!(three(&clocks), ClockState::Wrong(_)), "the other clocks advanced as well");
            // The response was waiting in the socket.
            clocks.note_response("b", number, then, Some(then));
            assert!(!matches!(three(&clocks), ClockState::Wrong(_)), "b is not {seconds} s behind");
            respond_both(&clocks, 0, 20).await;
            assert_eq!(three(&clocks), ClockState::Right);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn jump_of_all_clocks_is_detected_with_inexact_responses() {
        let (clocks, set) = clocks();
        respond_both(&clocks, 0, 20).await;
        set.fetch_add(600_000, Ordering::Relaxed);
        assert_eq!(three(&clocks), ClockState::Wrong(599_990));
        respond_both(&clocks, 0, 300).await;
        assert_eq!(three(&clocks), ClockState::Right);
    }

    #[tokio::test(start_paused = true)]
    async fn less_exact_response_does_not_replace_a_recent_one() {
        let (clocks, _) = clocks();
        for node in ["b", "c"] {
            respond(&clocks, node, -700, 100).await;
            advance(REQUEST_INTERVAL).await;
            respond(&clocks, node, -700, 1000).await;
        }
        assert_eq!(three(&clocks), ClockState::Wrong(650));
        advance(EXACT).await;
        respond_both(&clocks, -700, 1000).await;
        assert_eq!(three(&clocks), ClockState::Right, "it may be 200 ms as well");
        clocks.note_response("b", 1, UnixMillis::new(0), None);
        clocks.note_response("nobody", 1, UnixMillis::new(0), None);
        assert_eq!(three(&clocks), ClockState::Right, "nobody had asked");
    }

    #[tokio::test(start_paused = true)]
    async fn of_two_remaining_clocks_the_one_that_jumped_is_wrong() {
        for jump in [600_000, -600_000] {
            let (clocks, set) = clocks();
            respond_both(&clocks, 0, 20).await;
            assert_eq!(three(&clocks), ClockState::Right);
            let jumped = set.load(Ordering::Relaxed).saturating_add_signed(jump);
            // While b is silent, first c jumps, then this one, and c is corrected.
            advance(RESPONSE_VALID).await;
            assert!(clocks.request_due("b").is_some());
            respond(&clocks, "c", jump, 20).await;
            advance(SILENT_AFTER).await;
            assert_eq!(three(&clocks), ClockState::Right);
            assert_eq!(clocks.off(["b", "c"].into_iter()).1["c"].signum(), jump.signum());
            set.store(jumped, Ordering::Relaxed);
            respond(&clocks, "c", -jump, 20).await;
            let ClockState::Wrong(off) = three(&clocks) else { panic!("{:?}", three(&clocks)) };
            assert!(off.abs_diff(jump) < 50, "{off}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_node_compares_its_clock_with_the_latest_stamps() {
        let (clocks, set) = clocks();
        let started = set.load(Ordering::Relaxed);
        assert!(clocks.request_due("b").is_some());
        respond(&clocks, "c", -600_000, 20).await;
        advance(SILENT_AFTER).await;
        assert_eq!(three(&clocks), ClockState::Right, "nobody knows");
        // It was off for seven minutes, and came back ten minutes ahead.
        clocks.stamped(UnixMillis::new(started - 1_020_000));
        assert!(matches!(three(&clocks), ClockState::Wrong(599_000..)));
        // Or ten minutes behind.
        clocks.stamped(UnixMillis::new(started + 180_000));
        respond(&clocks, "c", 600_000, 20).await;
        assert!(matches!(three(&clocks), ClockState::Wrong(..=-599_000)));
        // The other node remembers: this node's own clock has jumped.
        advance(REQUEST_INTERVAL).await;
        let (number, wall) = (clocks.request_due("c").unwrap(), clocks.wall());
        clocks.note_response("c", number, UnixMillis::new(wall.get() + 600_000), Some(wall));
        assert_eq!(clocks.agreed(), Some(wall));
        assert_eq!(three(&clocks), ClockState::Right);
    }

    #[tokio::test(start_paused = true)]
    async fn node_without_a_majority_uses_the_last_agreed_time() {
        let (clocks, set) = clocks();
        respond_both(&clocks, 0, 20).await;
        assert_eq!(three(&clocks), ClockState::Right);
        advance(RESPONSE_VALID).await;
        ["b", "c"].into_iter().for_each(|node| clocks.note_unreachable(node));
        advance(SILENT_AFTER).await;
        assert_eq!(three(&clocks), ClockState::Right);
        set.fetch_add(600_000, Ordering::Relaxed);
        assert_eq!(three(&clocks), ClockState::Wrong(600_000));
        // It is elected again after a long time without attempts: the others get a chance to respond.
        advance(ATTEMPT_VALID).await;
        assert_eq!(three(&clocks), ClockState::NotYet);
    }

    /// The state of this clock among others that are known from the start.
    fn state_among(others: &[Known]) -> ClockState {
        clocks().0.judge(others)
    }

    #[test]
    fn median_of_the_known_clocks_is_the_right_time() {
        use Known::{Ahead, NotYet, Silent};
        assert_eq!(state_among(&[Ahead(9000)]), ClockState::Right, "nothing is remembered");
        assert_eq!(state_among(&[NotYet]), ClockState::NotYet);
        assert_eq!(state_among(&[Silent, Silent]), ClockState::Right);
        assert_eq!(state_among(&[Ahead(9000), Ahead(-9000)]), ClockState::Right, "the one in the middle");
        assert_eq!(state_among(&[Ahead(9000), Ahead(18_000)]), ClockState::Wrong(-9000));
        assert_eq!(state_among(&[Ahead(9000), Ahead(9001), Silent, Silent]), ClockState::Wrong(-9000));
        assert_eq!(state_among(&[Ahead(9000), Ahead(8000), Ahead(7000), Silent]), ClockState::Wrong(-7000));
        assert_eq!(state_among(&[Ahead(9000), Ahead(8000), NotYet, Silent]), ClockState::NotYet);
        assert_eq!(
            state_among(&[Ahead(9), Ahead(8), NotYet, NotYet]),
            ClockState::Right,
            "with any clock of the others"
        );
        assert_eq!(state_among(&[Ahead(501), Ahead(500)]), ClockState::Right);
        assert_eq!(median(&[Ahead(9000)], None, None), 0, "this node's");
        assert_eq!(
            median(&[Ahead(9000)], Some(5000), Some(-5000)),
            9000,
            "the one that is nearer to what was agreed on"
        );
        assert_eq!(median(&[Ahead(9000)], None, Some(400)), 0, "the earlier one");
        assert_eq!(median(&[Ahead(9000)], None, Some(600)), 9000, "it is behind a stamp");
        assert_eq!(median(&[Ahead(-9000), Ahead(-800), Ahead(-700)], None, None), -700);
    }
}
