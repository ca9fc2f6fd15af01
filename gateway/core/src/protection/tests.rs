//! Tests of the shares of a limit.

use securanet_model::{
    AccountId, UnixMillis,
    protection::{Counter, Window},
};

use super::counters::{Counters, Room};

#[test]
fn gateways_together_exceed_a_limit_by_a_tenth_at_most() {
    let (counter, now) = (Counter::Failures(AccountId::new(1)), UnixMillis::new(1 << 40));
    for (limit, count) in [(100, 1), (100, 3), (1000, 3), (1000, 20), (100_000, 7)] {
        let mut gateways: Vec<_> = (0..count).map(|_| Counters::default()).collect();
        let (mut shared, mut used) = (Window::default(), 0);
        // Each gateway uses all it may between two exchanges, which are spread evenly over the interval.
        for turn in (0..gateways.len()).cycle().take(30 * gateways.len()) {
            for gateway in &mut gateways {
                while gateway.reserve(&counter, (limit, count), now) == Room::Reserved {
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
