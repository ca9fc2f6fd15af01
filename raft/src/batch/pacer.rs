//! Makes the groups of a busy node propose together.
//!
//! An entry and a sync each cost CPU time, however few requests they serve. A group's own limit of proposals in flight
//! gathers little when the requests are spread over many groups. So while many requests are pending on the node,
//! batchers join a round and propose when it ends: each group's requests share an entry, and the entries share syncs.
//!
//! A round has no timer. It ends as soon as the runtime has nothing else to do, so proposals wait only for work that
//! competes with them for the CPU. With few pending requests there are no rounds. In a simulation work takes no time,
//! so a round ends after a fixed number of yields.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::{sync::Notify, task::yield_now, time::Instant};

/// With fewer pending requests a round would gather too little to pay for its wait.
const BUSY_REQUESTS_MIN: usize = 16;
/// How long the node counts as busy afterwards. The requests of a round end together, so their number drops to zero
/// between two rounds.
const BUSY_FOR: Duration = Duration::from_millis(100);
/// A yield that returns within this time has let no work run: polling the sockets takes some microseconds.
const IDLE_YIELD: Duration = Duration::from_micros(50);
/// Idle yields in a row that end a round. One is not enough: the tasks that its poll wakes may run after it.
const IDLE_YIELDS: u32 = 2;
/// A round ends when no request has arrived for this long: the runtime is busy with something else.
const LULL: Duration = Duration::from_millis(5);
/// A round ends after this time, in which one core receives about a hundred small messages.
const ROUND_MAX: Duration = Duration::from_millis(25);

/// Paces the proposals of all groups of a node.
#[derive(Default)]
pub(crate) struct Pacer {
    state: Mutex<State>,
    round_ended: Notify,
}

#[derive(Default)]
struct State {
    /// Requests that wait for their proposal or their commit.
    pending: usize,
    /// When the last request arrived.
    last_arrival: Option<Instant>,
    busy_until: Option<Instant>,
    has_round: bool,
}

impl State {
    fn arrive(&mut self, now: Instant) {
        self.pending += 1;
        self.last_arrival = Some(now);
        if self.pending >= BUSY_REQUESTS_MIN {
            self.busy_until = Some(now + BUSY_FOR);
        }
    }

    fn is_busy(&self, now: Instant) -> bool {
        self.busy_until.is_some_and(|until| now < until)
    }
}

impl Pacer {
    /// Counts a request as pending until the result is dropped.
    pub(crate) fn request(&self) -> Pending<'_> {
        self.state.lock().arrive(Instant::now());
        Pending(self)
    }

    /// Returns when the caller is to propose: at once unless the node is busy, otherwise at the end of the round. The
    /// first caller runs the round; it also ends when that caller is cancelled.
    pub(crate) async fn gather(&self) {
        // Created first, so that it sees the end of each round that is running now.
        let ended = self.round_ended.notified();
        let has_round = {
            let mut state = self.state.lock();
            if !state.is_busy(Instant::now()) {
                return;
            }
            std::mem::replace(&mut state.has_round, true)
        };
        if has_round {
            return ended.await;
        }
        let _running = Running(self);
        let mut round = Round::begin(Instant::now());
        loop {
            yield_now().await;
            let last_arrival = self.state.lock().last_arrival;
            if round.ends_after_yield(Instant::now(), last_arrival) {
                return;
            }
        }
    }

    /// Makes the node busy, however slowly a test runs.
    #[cfg(test)]
    pub(super) fn stay_busy(&self) {
        self.state.lock().busy_until = Some(Instant::now() + Duration::from_secs(3600));
    }
}

/// A request that is counted as pending.
pub(crate) struct Pending<'a>(&'a Pacer);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.state.lock().pending -= 1;
    }
}

/// Ends the round when it is dropped.
struct Running<'a>(&'a Pacer);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.state.lock().has_round = false;
        self.0.round_ended.notify_waiters();
    }
}

/// Decides when a round ends.
struct Round {
    began: Instant,
    yielded_at: Instant,
    idle_yields: u32,
}

impl Round {
    const fn begin(now: Instant) -> Self {
        Self { began: now, yielded_at: now, idle_yields: 0 }
    }

    fn ends_after_yield(&mut self, now: Instant, last_arrival: Option<Instant>) -> bool {
        let was_idle = now.duration_since(self.yielded_at) < IDLE_YIELD;
        self.idle_yields = if was_idle { self.idle_yields + 1 } else { 0 };
        self.yielded_at = now;
        let is_lull = last_arrival.is_none_or(|arrival| now.duration_since(arrival) >= LULL);
        self.idle_yields >= IDLE_YIELDS || is_lull || now.duration_since(self.began) >= ROUND_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};

    use super::*;

    /// After how many yields a round ends. Each yield takes the given microseconds; requests arrive during the first
    /// `arriving` of them.
    fn yields_of_round(micros: &[u64], arriving: usize) -> Option<usize> {
        let mut now = Instant::now();
        let mut round = Round::begin(now);
        let mut last_arrival = Some(now);
        for (number, took) in (1..).zip(micros) {
            now += Duration::from_micros(*took);
            if number <= arriving {
                last_arrival = Some(now);
            }
            if round.ends_after_yield(now, last_arrival) {
                return Some(number);
            }
        }
        None
    }

    fn busy_pacer() -> Pacer {
        let pacer = Pacer::default();
        pacer.stay_busy();
        pacer
    }

    #[test]
    fn round_ends_when_the_runtime_is_idle_twice_in_a_row() {
        assert_eq!(yields_of_round(&[0; 9], 9), Some(2), "in a simulation");
        assert_eq!(yields_of_round(&[900, 5, 900, 5, 5, 900], 9), Some(5));
        assert_eq!(yields_of_round(&[900; 9], 9), None);
    }

    #[test]
    fn round_on_a_saturated_runtime_ends_after_a_lull_or_at_its_limit() {
        assert_eq!(yields_of_round(&[1000; 99], 3), Some(8));
        assert_eq!(yields_of_round(&[1000; 99], 99), Some(25));
    }

    #[test]
    fn node_is_busy_for_a_while_after_many_requests_were_pending() {
        let now = Instant::now();
        let mut state = State::default();
        (1..BUSY_REQUESTS_MIN).for_each(|_| state.arrive(now));
        assert!(!state.is_busy(now));
        state.arrive(now);
        state.pending = 0;
        state.arrive(now + BUSY_FOR / 2);
        assert!(state.is_busy(now + BUSY_FOR / 2));
        assert!(!state.is_busy(now + BUSY_FOR));
    }

    #[test]
    fn ten_clients_never_wait_for_a_round() {
        let pacer = Pacer::default();
        for _ in 0..10 {
            let _pending: [Pending<'_>; 10] = std::array::from_fn(|_| pacer.request());
            assert!(pacer.gather().now_or_never().is_some());
        }
        assert_eq!(pacer.state.lock().pending, 0);
    }

    #[tokio::test]
    async fn groups_of_a_round_propose_when_it_ends() {
        let pacer = busy_pacer();
        for _ in 0..2 {
            let mut first = pin!(pacer.gather());
            let mut second = pin!(pacer.gather());
            assert!(poll!(first.as_mut()).is_pending());
            assert!(poll!(second.as_mut()).is_pending());
            assert!(poll!(second.as_mut()).is_pending(), "only the first runs the round");
            first.await;
            assert!(poll!(second).is_ready());
        }
    }

    #[tokio::test]
    async fn round_of_a_cancelled_batcher_ends_for_the_others() {
        let pacer = busy_pacer();
        let mut first = Box::pin(pacer.gather());
        let mut second = pin!(pacer.gather());
        assert!(poll!(first.as_mut()).is_pending());
        assert!(poll!(second.as_mut()).is_pending());
        drop(first);
        assert!(poll!(second).is_ready());
        assert!(!pacer.state.lock().has_round);
    }
}
