//! What gateways count together, each in a sliding window of twelve slots.

use serde::{Deserialize, Serialize};

use super::Tag;
use crate::{AccountId, DomainName, UnixMillis, sending::Network};

/// Number of kinds of counters that are limited separately, so that those which any client can create do not displace
/// those of accounts.
pub const FEEDS: usize = 5;

const SLOTS: usize = 12;
const HOUR_MILLIS: u64 = 3_600_000;

/// What an account does in submission.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Activity {
    /// Messages.
    Messages,
    /// Recipients.
    Recipients,
    /// Recipients in other domains.
    ExternalRecipients,
    /// Recipients that do not exist.
    UnknownRecipients,
    /// Messages in which a filter found spam or malware.
    Spam,
}

/// The subject of a counter.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Counter {
    /// In an hour: activity of an account.
    Sent(AccountId, Activity),
    /// In an hour: an account has logged in from a network.
    ClientNetwork(AccountId, Network),
    /// In a day: failed logins to an account from addresses that are not known for it.
    Failures(AccountId),
    /// In a day: failed logins with a name from an address that is known for it.
    FailuresOfPair(Tag, Network),
    /// In a day: an account has logged in from an address.
    Login(Network, AccountId),
    /// In 30 days: a login with a name from an address has succeeded.
    KnownPair(Tag, Network),
    /// In 30 days: external recipients of an account.
    UsualRecipients(AccountId),
    /// In 30 days: a gateway with this host name was running.
    Gateway(DomainName),
    /// In a day: failed logins with a name that has no account.
    FailuresOfName(Tag),
    /// In a day: failed logins from an address or a network.
    FailuresFrom(Network),
    /// In 30 days: mail of a sender's domain for a recipient was subject to greylisting.
    Greylisted(Tag),
    /// In an hour: a gateway gets all mail of other domains from private addresses, lately from this one. From
    /// [`Level::HIDDEN_CLIENTS`](crate::level::Level::HIDDEN_CLIENTS) on.
    HiddenClients(Network),
}

impl Counter {
    /// Length of the windows of each kind.
    pub const PERIOD_MILLIS: [u64; FEEDS] =
        [HOUR_MILLIS, 24 * HOUR_MILLIS, 720 * HOUR_MILLIS, 24 * HOUR_MILLIS, 720 * HOUR_MILLIS];

    /// Its kind, below [`FEEDS`].
    #[must_use]
    pub const fn feed(&self) -> usize {
        match self {
            Self::Sent(..) | Self::ClientNetwork(..) | Self::HiddenClients(_) => 0,
            Self::Failures(_) | Self::FailuresOfPair(..) | Self::Login(..) => 1,
            Self::KnownPair(..) | Self::UsualRecipients(_) | Self::Gateway(_) => 2,
            Self::FailuresOfName(_) | Self::FailuresFrom(_) => 3,
            Self::Greylisted(_) => 4,
        }
    }

    /// The number of the slot that contains a time.
    #[must_use]
    pub const fn slot(&self, time: UnixMillis) -> u64 {
        time.get() / (Self::PERIOD_MILLIS[self.feed()] / SLOTS as u64)
    }
}

/// The counts of a counter by slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Window {
    /// The time of the first count since it was empty.
    pub first: UnixMillis,
    /// The number of the slot of `counts[0]`; the others are older.
    newest: u64,
    counts: [u32; SLOTS],
}

impl Window {
    /// Adds an amount.
    pub fn add(&mut self, counter: &Counter, now: UnixMillis, amount: u32) {
        let slot = counter.slot(now).max(self.newest);
        if self.sum(slot) == 0 {
            self.first = now;
        }
        let passed = usize::try_from(slot - self.newest).unwrap_or(SLOTS).min(SLOTS);
        self.counts.rotate_right(passed % SLOTS);
        self.counts[..passed].fill(0);
        self.newest = slot;
        self.counts[0] = self.counts[0].saturating_add(amount);
    }

    /// The numbers and counts of the slots that are in the window which ends with this slot.
    pub fn slots(&self, last: u64) -> impl Iterator<Item = (u64, u64)> {
        let numbered = (0..=self.newest).rev().zip(self.counts.map(u64::from));
        numbered.filter(move |(slot, _)| slot.saturating_add(SLOTS as u64) > last)
    }

    /// The sum of these slots.
    #[must_use]
    pub fn sum(&self, last: u64) -> u64 {
        self.slots(last).map(|(_, count)| count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_of_hidden_clients_is_unchanged() {
        let counter = Counter::HiddenClients("10.1.2.3".parse().unwrap());
        assert_eq!(crate::record::encode(&counter), b"\x01\x0b\x0b10.1.2.3/32");
    }

    #[test]
    fn window_forgets_counts_after_its_period() {
        let counter = Counter::Sent(AccountId::new(1), Activity::Messages);
        let at = |minutes: u64| UnixMillis::new(1000 * HOUR_MILLIS + minutes * 60_000);
        let mut window = Window::default();
        [(0, 1), (30, 2), (59, 4)].into_iter().for_each(|(minute, amount)| window.add(&counter, at(minute), amount));
        assert_eq!([59, 60, 90, 115].map(|minute| window.sum(counter.slot(at(minute)))), [7, 6, 4, 0]);
        assert_eq!(window.first, at(0));
        window.add(&counter, at(10), 8);
        assert_eq!(window.sum(counter.slot(at(59))), 15, "an earlier time counts in the newest slot");
        window.add(&counter, at(600), 1);
        assert_eq!((window.sum(counter.slot(at(600))), window.first), (1, at(600)));
    }
}
