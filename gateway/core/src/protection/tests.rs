//! Tests of the shares of a limit.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

use securanet_model::{
    AccountId, DomainName, StoreError, UnixMillis,
    level::Level,
    protection::{Counter, Window},
};

use super::{
    Protection,
    counters::{Counters, Room},
    sharing::Position,
};
use crate::{
    clock,
    store::{client::StoreClient, test_shards::Shards, test_store::Call},
};

#[test]
fn gateways_together_exceed_a_limit_by_a_tenth_at_most() {
    let (counter, now) = (Counter::Failures(AccountId::new(1)), UnixMillis::new(1 << 40));
    for (limit, count) in [(100, 1), (100, 3), (1000, 3), (1000, 20), (100_000, 7)] {
        let mut gateways: Vec<_> = (0..count).map(|_| Counters::default()).collect();
        let (mut shared, mut used) = (Window::default(), 0);
        // Each gateway uses all it may between two exchanges, which are spread evenly over the interval.
        for turn in (0..gateways.len()).cycle().take(30 * gateways.len()) {
            for gateway in &mut gateways {
                while gateway.reserve(&counter, limit, count, now) == Room::Reserved {
                    gateway.add(counter.clone(), now);
                    gateway.release(&counter);
                    used += 1;
                }
            }
            gateways[turn].take_unsent().into_iter().for_each(|(_, amount)| shared.add(&counter, now, amount));
            gateways[turn].update(vec![(counter.clone(), shared)], true, now);
        }
        assert!((limit..=limit + limit / 10).contains(&used), "{used} of {limit} at {count} gateways");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_each_gateway_counts_alone_and_all_agree_afterwards() {
    let (shards, counter) = (Shards::interleaving(Level::NEWEST), Counter::Failures(AccountId::new(1)));
    let lacks_majority = Arc::new(AtomicBool::new(false));
    let own = lacks_majority.clone();
    shards.fail(move |call| {
        let fails = matches!(call, Call::Execute(_)) && own.load(Ordering::Relaxed);
        fails.then(|| StoreError::Unavailable("no majority".to_owned()))
    });
    let gateway = |name| Protection::new(StoreClient::new(shards.clone()), DomainName::parse(name).unwrap());
    let (gateways, mut positions) = (["a.example", "b.example"].map(gateway), <[Position; 2]>::default());
    let mut shared_sums = async || {
        for at in [0, 1, 0, 1, 0] {
            gateways[at].exchange(&mut positions[at]).await;
        }
        gateways.each_ref().map(|gateway| gateway.state.lock().counters.sum(&counter, clock::now()))
    };
    let count = async |at: usize, attempts| {
        for _ in 0..attempts {
            gateways[at].reserve(counter.clone(), 10).await.into_iter().for_each(super::Reservation::count);
        }
    };
    count(0, 4).await;
    assert_eq!(shared_sums().await, [4, 4]);
    lacks_majority.store(true, Ordering::Relaxed);
    count(0, 1).await;
    assert_eq!(shared_sums().await, [5, 4]);
    count(0, 20).await;
    count(1, 20).await;
    assert_eq!(shared_sums().await, [10, 10], "each stops at the limit");
    lacks_majority.store(false, Ordering::Relaxed);
    assert_eq!(shared_sums().await, [16, 16], "no count is lost or doubled");
}

#[derive(Default)]
struct Wakeups(AtomicUsize);

impl Wake for Wakeups {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_client_is_woken_only_by_its_own_counter() {
    let client = StoreClient::new(Shards::interleaving(Level::NEWEST));
    let gateway = Protection::new(client, DomainName::parse("a.example").unwrap());
    let reserve = |account| gateway.reserve(Counter::Failures(AccountId::new(account)), 1);
    let (first, wakeups) = (reserve(1).await.unwrap(), Arc::new(Wakeups::default()));
    let (mut second, waker) = (pin!(reserve(1)), Waker::from(wakeups.clone()));
    assert!(second.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    reserve(2).await.unwrap().count();
    assert_eq!(wakeups.0.load(Ordering::Relaxed), 0);
    drop(first);
    assert_eq!(wakeups.0.load(Ordering::Relaxed), 1);
    assert!(matches!(second.poll(&mut Context::from_waker(&waker)), Poll::Ready(Some(_))));
}
