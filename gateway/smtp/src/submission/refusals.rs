//! Limits the rate at which a submitter's MAIL and RCPT commands are refused.
//!
//! A refusal costs queries of the directory and a log line, and counts against no limit. A client with a stolen password
//! repeats the command at once, and would use all CPU time of the gateway and of a store. A delay for each connection would
//! not help, because an account may have 2,000 of them. So the refusals of one [`Origin`] are sent one after the other.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use securanet_gateway::store::origin::Origin;

/// Users do not notice it, and 2,000 sessions wait 100 s: less than a client's timeout (RFC 5321 4.5.3.2: five minutes).
const INTERVAL: Duration = Duration::from_millis(50);

/// Its lock is fair, and is held during one delay.
type Queue = tokio::sync::Mutex<()>;

/// The queues of the origins with a delayed refusal.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<HashMap<Origin, Weak<Queue>>>);

impl Refusals {
    /// Waits until the origin's next refusal may be sent. If it is cancelled, later ones move up.
    pub(crate) async fn delay(&self, origin: Origin) {
        let queue = self.queue(origin);
        let _first = queue.lock().await;
        tokio::time::sleep(INTERVAL).await;
    }

    fn queue(&self, origin: Origin) -> Arc<Queue> {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(queue) = queues.get(&origin).and_then(Weak::upgrade) {
            return queue;
        }
        // Only before the map would grow, so that the cost per origin is constant.
        if queues.len() == queues.capacity() {
            queues.retain(|_, queue| queue.strong_count() > 0);
            let in_use = queues.len();
            queues.reserve(in_use);
        }
        let queue = Arc::default();
        queues.insert(origin, Arc::downgrade(&queue));
        queue
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_wait_only_for_those_of_the_same_origin() {
        let (refusals, began) = (Refusals::default(), Instant::now());
        let waited = async |name| {
            refusals.delay(Origin::named(name)).await;
            began.elapsed()
        };
        let times = join_all(["ann", "ann", "ann", "bob"].map(waited)).await;
        assert_eq!(times, [1, 2, 3, 1].map(|intervals| intervals * INTERVAL));
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_refusals_do_not_delay_later_ones() {
        let refusals = Refusals::default();
        let delay = || refusals.delay(Origin::named("ann"));
        assert!(timeout(INTERVAL / 2, join_all((0..2000).map(|_| delay()))).await.is_err());
        let began = Instant::now();
        delay().await;
        assert_eq!(began.elapsed(), INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn origins_without_a_delayed_refusal_are_removed() {
        let refusals = Refusals::default();
        for number in 0..1000 {
            refusals.delay(Origin::named(&number.to_string())).await;
        }
        assert!(refusals.0.lock().unwrap().len() < 10);
    }
}
