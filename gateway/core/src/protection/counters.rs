//! A gateway's copy of the shared counters, with its own counts added. No I/O.
//!
//! Counts reach the other gateways within two exchanges. So that they do not all use the rest of a limit in that time, each
//! of G gateways may have only 1/(2G) of the rest unshared, but always 1/(20G) of the limit. The sum thus exceeds the limit
//! by a tenth at most.

use std::collections::BTreeMap;

use securanet_model::{
    AccountId, DomainName, UnixMillis,
    protection::{COUNTERS_MAX, Counter, FEEDS, ROWS_MAX, Window},
    sending::Network,
};

/// The result of a reservation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Room {
    Reserved,
    /// This gateway's share is in use.
    Later,
    LimitReached,
}

#[derive(Default)]
pub(super) struct Counters {
    /// By [`Counter::feed`].
    windows: [BTreeMap<Counter, Window>; FEEDS],
    /// Own counts that are in no batch yet.
    unsent: BTreeMap<Counter, u32>,
    /// Those of the last batch, until the shared counters are known to include them.
    in_transit: BTreeMap<Counter, u32>,
    reserved: BTreeMap<Counter, u32>,
}

impl Counters {
    pub(super) fn window(&self, counter: &Counter) -> Option<&Window> {
        self.windows[counter.feed()].get(counter)
    }

    pub(super) fn sum(&self, counter: &Counter, now: UnixMillis) -> u64 {
        self.window(counter).map_or(0, |window| window.sum(counter.slot(now)))
    }

    /// The counters from `first` on that are not 0, while `is_wanted` holds.
    pub(super) fn following(
        &self,
        first: Counter,
        now: UnixMillis,
        is_wanted: impl Fn(&Counter) -> bool,
    ) -> impl Iterator<Item = (&Counter, &Window)> {
        let wanted = self.windows[first.feed()].range(first..).take_while(move |(counter, _)| is_wanted(counter));
        wanted.filter(move |(counter, window)| window.sum(counter.slot(now)) > 0)
    }

    /// The accounts that have logged in from an address today.
    pub(super) fn logins(&self, address: Network, now: UnixMillis) -> impl Iterator {
        let first = Counter::Login(address, AccountId::new(0));
        self.following(first, now, move |counter| matches!(counter, Counter::Login(of, _) if *of == address))
    }

    /// The addresses of today's logins, once for each account, sorted.
    pub(super) fn login_addresses(&self, now: UnixMillis) -> Vec<Network> {
        let address = |(counter, _): (&Counter, _)| if let Counter::Login(of, _) = counter { Some(*of) } else { None };
        self.following(Counter::Login(first_network(), AccountId::new(0)), now, |_| true).filter_map(address).collect()
    }

    /// The names of gateways, that of the oldest first.
    pub(super) fn gateways(&self, now: UnixMillis) -> Vec<DomainName> {
        let named = |(counter, window): (&Counter, &Window)| match counter {
            Counter::Gateway(name) => Some((window.first, name.clone())),
            _ => None,
        };
        let after_others = Counter::UsualRecipients(AccountId::new(u64::MAX));
        let mut names: Vec<_> = self.following(after_others, now, |_| true).filter_map(named).collect();
        names.sort_unstable();
        names.into_iter().map(|(_, name)| name).collect()
    }

    pub(super) fn add(&mut self, counter: Counter, now: UnixMillis) {
        self.make_room(&counter).entry(counter.clone()).or_default().add(&counter, now, 1);
        if (self.unsent.len() as u64) < COUNTERS_MAX || self.unsent.contains_key(&counter) {
            *self.unsent.entry(counter).or_default() += 1;
        }
    }

    /// Counts once in each slot, for counters of which only the existence matters. Returns whether it has counted.
    pub(super) fn mark(&mut self, counter: Counter, now: UnixMillis) -> bool {
        let slot = counter.slot(now);
        let is_new =
            self.window(&counter).is_none_or(|window| window.slots(slot).all(|(at, count)| at < slot || count == 0));
        if is_new {
            self.add(counter, now);
        }
        is_new
    }

    pub(super) fn reserve(&mut self, counter: &Counter, limit: u64, gateways: u64, now: UnixMillis) -> Room {
        let amount = |amounts: &BTreeMap<Counter, u32>| amounts.get(counter).copied().map_or(0, u64::from);
        let sum = self.sum(counter, now);
        let reserved = amount(&self.reserved);
        if sum >= limit {
            return Room::LimitReached;
        }
        let unshared = amount(&self.unsent) + amount(&self.in_transit);
        let share = ((limit - sum + unshared) / (2 * gateways)).max(limit / (20 * gateways)).max(1);
        if sum + reserved >= limit || gateways > 1 && unshared + reserved >= share {
            return Room::Later;
        }
        *self.reserved.entry(counter.clone()).or_default() += 1;
        Room::Reserved
    }

    pub(super) fn release(&mut self, counter: &Counter) {
        if let Some(more) = self.reserved.remove(counter).filter(|reserved| *reserved > 1) {
            self.reserved.insert(counter.clone(), more - 1);
        }
    }

    /// The counts for the next batch; those of accounts first.
    pub(super) fn take_unsent(&mut self) -> Vec<(Counter, u32)> {
        let counts: Vec<_> = std::iter::from_fn(|| self.unsent.pop_first()).take(ROWS_MAX).collect();
        self.in_transit = counts.iter().cloned().collect();
        counts
    }

    /// Takes over shared counters, which include all batches so far.
    pub(super) fn update(&mut self, shared: Vec<(Counter, Window)>, is_complete: bool, now: UnixMillis) {
        for (counter, mut window) in shared {
            self.unsent.get(&counter).inspect(|unsent| window.add(&counter, now, **unsent));
            self.make_room(&counter).insert(counter, window);
        }
        if is_complete {
            self.in_transit.clear();
        }
    }

    /// Removes the counters that are 0.
    pub(super) fn prune(&mut self, now: UnixMillis) {
        for windows in &mut self.windows {
            windows.retain(|counter, window| window.sum(counter.slot(now)) > 0);
        }
    }

    /// The counters of its kind. At their limit, the tenth that has counted longest is removed.
    fn make_room(&mut self, counter: &Counter) -> &mut BTreeMap<Counter, Window> {
        let windows = &mut self.windows[counter.feed()];
        if windows.len() as u64 > COUNTERS_MAX {
            let mut times: Vec<_> = windows.values().map(|window| window.first).collect();
            let oldest = *times.select_nth_unstable(windows.len() / 10).1;
            windows.retain(|_, window| window.first > oldest);
        }
        windows
    }
}

/// The network that sorts before all others.
pub(super) fn first_network() -> Network {
    Network::around([0; 4].into(), (0, 0))
}
