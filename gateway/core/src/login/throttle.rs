//! Delays and limits login attempts after failures: per address, per account, and per pair of both.
//!
//! Each failure is counted for the client's address (an IPv4 address or an IPv6 /64) and for the user name (whether or
//! not it exists, so that nothing is revealed). The first five failures cause no delay. Each further one doubles the
//! delay before the next password is checked, up to eight seconds. Above a limit, attempts are refused without a check.
//! The counters decrease with time.
//!
//! With a limit per user name alone, anyone could lock out any user; with a limit per address alone, one phone with an
//! old password could lock out its whole office. So an (address, user) pair that has logged in before has its own
//! counter instead of those two: attacks from elsewhere or from the same address do not affect it, and guessing with
//! this pair is limited as usual. An address that several accounts use is delayed, but never refused.
//!
//! Refused attempts, attempts that fail because of a server error, and those whose client disconnects are not counted.
//!
//! Limits: 100,000 counters, about 20 MB. Beyond that the least recently used are removed, which resets them.

use std::{net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::time::Instant;

use crate::{protection::Familiarity, store::origin::network_of};

const COUNTERS_MAX: usize = 100_000;
/// Failures without delay: users mistype.
const FAILURES_WITHOUT_DELAY: f64 = 5.0;
const FIRST_DELAY: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(8);

/// Identifies a user without revealing the name: a keyed hash of the canonical login name.
pub(crate) type Subject = [u8; 16];

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key {
    Address(IpAddr),
    Subject(Subject),
    Pair(IpAddr, Subject),
}

/// Parameters of one kind of counter.
#[derive(Clone, Copy)]
struct ThrottleLimits {
    /// Attempts are refused at this number of failures.
    limit: f64,
    /// Time in which the counter decreases by one.
    decay: Duration,
    /// Whether pending attempts count towards the limit: needed if many can arrive at the same time.
    counts_pending: bool,
}

impl Key {
    const fn limits(self) -> ThrottleLimits {
        match self {
            // Sustained rate: three guesses per minute. The connection limit per address limits concurrent attempts.
            Self::Address(_) => ThrottleLimits { limit: 50.0, decay: Duration::from_secs(20), counts_pending: false },
            // Sustained rate: six guesses per minute, from all addresses together.
            Self::Subject(_) => ThrottleLimits { limit: 100.0, decay: Duration::from_secs(10), counts_pending: true },
            Self::Pair(..) => ThrottleLimits { limit: 50.0, decay: Duration::from_secs(20), counts_pending: true },
        }
    }
}

/// Failure counter of one key.
struct FailureCounter {
    failures: f64,
    at: Instant,
    pending: u32,
}

impl FailureCounter {
    fn decay(&mut self, now: Instant, limits: ThrottleLimits) {
        let decayed = now.saturating_duration_since(self.at).as_secs_f64() / limits.decay.as_secs_f64();
        self.failures = (self.failures - decayed).max(0.0);
        self.at = now;
    }

    /// How long attempts are refused; zero if this one is allowed.
    fn refused_for(&self, limits: ThrottleLimits) -> Duration {
        let pending = if limits.counts_pending { f64::from(self.pending) } else { 0.0 };
        let over = self.failures + pending - limits.limit;
        if over < 0.0 { Duration::ZERO } else { limits.decay.mul_f64(over + 1.0) }
    }

    fn wait(&self) -> Duration {
        let paid = self.failures.round() - FAILURES_WITHOUT_DELAY;
        if paid < 0.0 { Duration::ZERO } else { FIRST_DELAY.mul_f64(paid.min(10.0).exp2()).min(DELAY_MAX) }
    }
}

/// All failure counters of this process.
pub(crate) struct Throttle {
    counters: Cache<Key, Arc<Mutex<FailureCounter>>>,
}

/// An attempt that continues after its delay. Dropping it without a result does not count it.
pub(crate) struct Attempt {
    throttle: Arc<Throttle>,
    counted: Vec<(Key, Arc<Mutex<FailureCounter>>)>,
    pair: Key,
    /// Delay before the password is checked.
    pub(crate) wait: Duration,
}

impl Throttle {
    pub(crate) fn new() -> Self {
        Self { counters: Cache::new(COUNTERS_MAX) }
    }

    /// Registers an attempt; the error is the time for which such attempts are refused. `address` is `None` if it is
    /// shared by many users.
    pub(crate) fn begin(
        self: &Arc<Self>,
        address: Option<IpAddr>,
        familiarity: Familiarity,
        subject: Subject,
        now: Instant,
    ) -> Result<Attempt, Duration> {
        let network = address.map_or(IpAddr::from([0; 4]), network_of);
        let pair = Key::Pair(network, subject);
        let keys = match (self.counters.get(&pair), address) {
            (Some(known), _) => vec![(pair, known)],
            _ if familiarity == Familiarity::Known => vec![self.counter(pair, now)],
            (None, Some(_)) => vec![self.counter(Key::Address(network), now), self.counter(Key::Subject(subject), now)],
            (None, None) => vec![self.counter(Key::Subject(subject), now)],
        };
        let mut wait = Duration::ZERO;
        for (key, counter) in &keys {
            let mut counter = counter.lock();
            counter.decay(now, key.limits());
            let refused_for = counter.refused_for(key.limits());
            let is_only_slowed = familiarity == Familiarity::Shared && matches!(key, Key::Address(_));
            if !refused_for.is_zero() && !is_only_slowed {
                return Err(refused_for);
            }
            wait = wait.max(counter.wait());
        }
        for (_, counter) in &keys {
            counter.lock().pending += 1;
        }
        Ok(Attempt { throttle: self.clone(), counted: keys, pair, wait })
    }

    fn counter(&self, key: Key, now: Instant) -> (Key, Arc<Mutex<FailureCounter>>) {
        let fresh = || Arc::new(Mutex::new(FailureCounter { failures: 0.0, at: now, pending: 0 }));
        let counter = self.counters.get_or_insert_with(&key, || Ok::<_, std::convert::Infallible>(fresh()));
        (key, counter.unwrap_or_else(|never| match never {}))
    }
}

impl Attempt {
    /// The password was correct: the pair gets its own counter.
    pub(crate) fn succeeded(self, now: Instant) {
        let (_, counter) = self.throttle.counter(self.pair, now);
        counter.lock().failures = 0.0;
    }

    /// The password was wrong.
    pub(crate) fn failed(self, now: Instant) {
        for (key, counter) in &self.counted {
            let mut counter = counter.lock();
            counter.decay(now, key.limits());
            counter.failures += 1.0;
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        for (_, counter) in &self.counted {
            let mut counter = counter.lock();
            counter.pending = counter.pending.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: Subject = [1; 16];
    const BOB: Subject = [2; 16];

    fn ip(last: u8) -> Option<IpAddr> {
        Some(IpAddr::from([192, 0, 2, last]))
    }

    fn fail(throttle: &Arc<Throttle>, address: Option<IpAddr>, subject: Subject, times: usize, now: Instant) {
        for _ in 0..times {
            throttle.begin(address, Familiarity::New, subject, now).ok().unwrap().failed(now);
        }
    }

    fn wait(throttle: &Arc<Throttle>, address: Option<IpAddr>, subject: Subject, now: Instant) -> Result<u64, u64> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap();
        throttle.begin(address, Familiarity::New, subject, now).map(|attempt| millis(attempt.wait)).map_err(millis)
    }

    #[test]
    fn delay_doubles_after_five_failures_and_decreases_with_time() {
        let (throttle, start) = (Arc::new(Throttle::new()), Instant::now());
        let mut waits = Vec::new();
        for _ in 0..12 {
            waits.push(wait(&throttle, ip(1), ANN, start).unwrap());
            fail(&throttle, ip(1), ANN, 1, start);
        }
        assert_eq!(waits, [0, 0, 0, 0, 0, 500, 1000, 2000, 4000, 8000, 8000, 8000]);
        assert_eq!(wait(&throttle, ip(1), ANN, start + Duration::from_secs(300)), Ok(0));
    }

    #[test]
    fn delay_depends_on_failures_of_same_address_or_user() {
        let (throttle, now) = (Arc::new(Throttle::new()), Instant::now());
        fail(&throttle, ip(1), ANN, 8, now);
        assert_eq!(wait(&throttle, ip(2), BOB, now), Ok(0));
        assert_eq!(wait(&throttle, ip(1), BOB, now), Ok(4000));
        assert_eq!(wait(&throttle, ip(2), ANN, now), Ok(4000));
    }

    #[test]
    fn attempts_above_limit_are_refused_until_counter_decreases() {
        let (throttle, now) = (Arc::new(Throttle::new()), Instant::now());
        for user in 0..50 {
            fail(&throttle, ip(1), [user; 16], 1, now);
        }
        assert_eq!(wait(&throttle, ip(1), BOB, now), Err(20_000));
        assert!(wait(&throttle, ip(1), BOB, now + Duration::from_secs(21)).is_ok());
        assert_eq!(wait(&throttle, ip(2), BOB, now), Ok(0));
    }

    #[test]
    fn shared_address_is_only_delayed_and_pair_of_another_gateway_is_known() {
        let (throttle, now) = (Arc::new(Throttle::new()), Instant::now());
        (0..50).for_each(|user| fail(&throttle, ip(1), [user; 16], 1, now));
        let wait = |familiarity| throttle.begin(ip(1), familiarity, BOB, now).ok().map(|attempt| attempt.wait);
        let waits = [Familiarity::New, Familiarity::Shared, Familiarity::Known].map(wait);
        assert_eq!(waits, [None, Some(DELAY_MAX), Some(Duration::ZERO)]);
    }

    #[test]
    fn known_pair_is_not_affected_by_failures_of_others() {
        let (throttle, now) = (Arc::new(Throttle::new()), Instant::now());
        throttle.begin(ip(1), Familiarity::New, ANN, now).ok().unwrap().succeeded(now);
        for last in 10..60 {
            fail(&throttle, ip(last), ANN, 2, now);
        }
        assert!(wait(&throttle, ip(99), ANN, now).is_err());
        assert_eq!(wait(&throttle, ip(1), ANN, now), Ok(0));
        fail(&throttle, ip(1), ANN, 6, now);
        assert_eq!(wait(&throttle, ip(1), ANN, now), Ok(1000));
    }

    #[test]
    fn pending_attempts_count_towards_limit_of_user() {
        let (throttle, now) = (Arc::new(Throttle::new()), Instant::now());
        let under_way: Vec<_> =
            (0..100).map(|last| throttle.begin(ip(last), Familiarity::New, ANN, now).ok().unwrap()).collect();
        assert!(wait(&throttle, ip(200), ANN, now).is_err());
        drop(under_way);
        assert_eq!(wait(&throttle, ip(200), ANN, now), Ok(0));
    }
}
