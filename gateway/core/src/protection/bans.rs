//! A gateway's copy of the bans, and the addresses that are never banned.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use securanet_model::{
    UnixMillis,
    protection::{BANS_MAX, Ban, ROWS_MAX},
    sending::Network,
};

use super::{Protection, State};
use crate::{clock, metric};

/// Prefix lengths of what counts as one client, and as one network.
pub(super) const ADDRESS: (u8, u8) = (32, 64);
pub(super) const NETWORK: (u8, u8) = (24, 48);
/// An address from which so many accounts have logged in today is shared.
const SHARED_ACCOUNTS_MIN: usize = 3;
/// An address of so many accounts, and of nine in ten logins, is probably a load balancer.
const BALANCER_ACCOUNTS_MIN: usize = 10;
/// Length of an own ban until the directory has decided.
const PROVISIONAL_MILLIS: u64 = 3_600_000;

#[derive(Default)]
pub(super) struct Bans {
    until: BTreeMap<Network, UnixMillis>,
    /// The prefix lengths that occur.
    prefixes: BTreeSet<u8>,
    /// Own bans that are in no batch yet.
    unsent: Vec<(Network, String)>,
}

impl Bans {
    fn covers(&self, address: IpAddr, now: UnixMillis) -> bool {
        let until = |prefix: &u8| self.until.get(&Network::around(address, (*prefix, *prefix)));
        self.prefixes.iter().filter_map(until).any(|until| *until > now)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.until.is_empty()
    }

    pub(super) fn add(&mut self, network: Network, reason: String, now: UnixMillis) {
        if self.until.get(&network).is_some_and(|until| *until > now) || self.unsent.len() >= ROWS_MAX {
            return;
        }
        tracing::warn!(%network, reason, "network banned; see `securanet ban list`");
        metric::banned();
        self.insert(network, now.plus_millis(PROVISIONAL_MILLIS));
        self.unsent.push((network, reason));
    }

    pub(super) fn take_unsent(&mut self) -> Vec<(Network, String)> {
        std::mem::take(&mut self.unsent)
    }

    pub(super) fn update(&mut self, shared: Vec<Ban>) {
        for ban in shared {
            if ban.is_merged {
                let within = self.until.range(ban.network..).map(|(network, _)| *network);
                let within: Vec<_> = within.take_while(|network| ban.network.covers(network)).collect();
                for network in within {
                    self.until.remove(&network);
                }
            }
            self.insert(ban.network, ban.until);
        }
    }

    /// Removes ended bans. Above twice the limit, which only bans that the directory has dropped can cause, those that end
    /// first go too.
    pub(super) fn prune(&mut self, now: UnixMillis) {
        let mut ends: Vec<_> = self.until.values().copied().collect();
        ends.sort_unstable();
        let excess = ends.len().saturating_sub(usize::try_from(2 * BANS_MAX).unwrap_or(usize::MAX));
        let ended = ends[..excess].last().map_or(now, |end| now.max(*end));
        self.until.retain(|_, until| *until > ended);
        self.prefixes = self.until.keys().map(Network::prefix).collect();
    }

    fn insert(&mut self, network: Network, until: UnixMillis) {
        self.prefixes.insert(network.prefix());
        self.until.insert(network, until);
    }
}

impl State {
    /// Whether several accounts have logged in from an address today.
    pub(super) fn is_shared(&self, address: IpAddr, now: UnixMillis) -> bool {
        self.counters.logins(Network::around(address, ADDRESS), now).nth(SHARED_ACCOUNTS_MIN - 1).is_some()
    }
}

impl Protection {
    /// Whether connections from an address are refused.
    #[must_use]
    pub fn is_banned(&self, address: IpAddr) -> bool {
        let state = self.state.lock();
        let now = clock::now();
        state.bans.covers(address, now) && !self.is_never_banned(&state, address, now)
    }

    pub(super) fn is_never_banned(&self, state: &State, address: IpAddr, now: UnixMillis) -> bool {
        let address = address.to_canonical();
        address.is_loopback()
            || state.node_addresses.contains(&address)
            || self.settings.last().is_allowed(address)
            || state.is_shared(address, now)
    }

    /// The problem for `status`, if nearly all logins have one address.
    #[must_use]
    pub fn hidden_clients(&self) -> Option<String> {
        let all = self.state.lock().counters.login_addresses(clock::now());
        let most = all.chunk_by(Network::eq).max_by_key(|same| same.len())?;
        let network = most[0];
        let accounts = most.len();
        let is_known = network.address().is_loopback() || self.settings.last().is_allowed(network.address());
        (accounts >= BALANCER_ACCOUNTS_MIN && accounts * 10 >= all.len() * 9 && !is_known).then(|| {
            format!(
                "{accounts} accounts log in from {network}, which cannot be banned: if it is a load balancer, SPF and \
                 DMARC do not work either: use the PROXY protocol; if it is an office, add it to the policy \
                 protection.allowed_networks"
            )
        })
    }
}
