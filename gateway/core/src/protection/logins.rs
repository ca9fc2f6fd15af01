//! Limits of failed logins over a day: by account, by address and by network.
//!
//! An address from which a name has logged in before has a limit of its own for that name, so that guessing elsewhere does
//! not lock its user out.

use std::{net::IpAddr, sync::Arc};

use securanet_model::{
    AccountId, AppPasswordId,
    directory::Account,
    policy::protection::{ACCOUNT_FAILURES_PER_DAY, ADDRESS_FAILURES_PER_DAY, NETWORK_FAILURES_PER_DAY},
    protection::{Counter, ROWS_MAX},
    sending::Network,
};
use tokio::time::Instant;

use super::{
    Protection, Reservation, Scopes,
    bans::{ADDRESS, NETWORK},
};
use crate::clock;

/// A known address may fail so many times more often. With SCRAM, the repeated old password of a phone cannot be recognised.
const KNOWN_ADDRESS_FACTOR: u64 = 10;

/// What is known about a client's address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Familiarity {
    /// The name has logged in from it.
    Known,
    /// Several accounts use it.
    Shared,
    New,
}

/// A login whose password is being checked. Dropping it counts nothing.
pub(crate) struct LoginGuard {
    protection: Arc<Protection>,
    peer: IpAddr,
    pair: Counter,
    /// Each with its limit.
    reservations: Vec<(Reservation, u64)>,
}

impl Protection {
    pub(crate) async fn familiarity(&self, name: &str, peer: IpAddr) -> Familiarity {
        let pair = Counter::KnownPair(self.settings().await.tag(&[name]), Network::around(peer, ADDRESS));
        let state = self.state.lock();
        let now = clock::now();
        match state.counters.sum(&pair, now) {
            0 if state.is_shared(peer, now) => Familiarity::Shared,
            0 => Familiarity::New,
            _ => Familiarity::Known,
        }
    }

    /// Permits one attempt, unless a limit is reached. A name without an account has the limit of its domain.
    pub(crate) async fn guard(
        self: &Arc<Self>,
        name: &str,
        account: Option<&Account>,
        peer: IpAddr,
    ) -> Option<LoginGuard> {
        let settings = self.settings.last();
        let tag = settings.tag(&[name]);
        let address = Network::around(peer, ADDRESS);
        let of_name = || settings.scopes_of_domain(name.rsplit('@').next().unwrap_or_default());
        let scopes = account.map_or_else(of_name, |account| Scopes::of(account.id, account.domain));
        let limit = settings.number(&ACCOUNT_FAILURES_PER_DAY, scopes);
        let mut limits = Vec::new();
        if self.familiarity(name, peer).await == Familiarity::Known {
            limits.push((Counter::FailuresOfPair(tag, address), limit * KNOWN_ADDRESS_FACTOR));
        } else {
            if !self.is_never_banned(&self.state.lock(), peer, clock::now()) {
                for (prefixes, policy) in [(ADDRESS, &ADDRESS_FAILURES_PER_DAY), (NETWORK, &NETWORK_FAILURES_PER_DAY)] {
                    let limit = settings.number(policy, Scopes::default());
                    limits.push((Counter::FailuresFrom(Network::around(peer, prefixes)), limit));
                }
            }
            limits.push((account.map_or(Counter::FailuresOfName(tag), |account| Counter::Failures(account.id)), limit));
        }
        let mut reservations = Vec::new();
        for (counter, limit) in limits.into_iter().filter(|(_, limit)| *limit > 0) {
            let Some(reservation) = self.reserve(counter.clone(), limit).await else {
                self.ban_at_limit(&counter, limit);
                return None;
            };
            reservations.push((reservation, limit));
        }
        Some(LoginGuard { protection: self.clone(), peer, pair: Counter::KnownPair(tag, address), reservations })
    }

    /// Reports that an app password was used.
    pub(crate) fn note_use(&self, account: AccountId, password: AppPasswordId) {
        let used = &mut self.state.lock().used;
        if used.len() < ROWS_MAX {
            used.insert((account, password));
        }
    }

    fn ban_at_limit(&self, counter: &Counter, limit: u64) {
        let mut state = self.state.lock();
        let now = clock::now();
        if let Counter::FailuresFrom(network) = counter
            && state.counters.sum(counter, now) >= limit
        {
            state.bans.add(*network, format!("{limit} failed logins in a day"), now);
        }
    }
}

impl LoginGuard {
    pub(crate) fn failed(self) {
        for (reservation, limit) in self.reservations {
            let counter = reservation.counter.clone();
            reservation.count();
            self.protection.ban_at_limit(&counter, limit);
        }
    }

    pub(crate) fn succeeded(self, account: &Account) {
        let mut state = self.protection.state.lock();
        let now = clock::now();
        state.counters.mark(self.pair, now);
        if self.peer.is_loopback() {
            return;
        }
        state.counters.mark(Counter::Login(Network::around(self.peer, ADDRESS), account.id), now);
        // Once an hour is enough, and costs less than a count in each slot.
        let network = Counter::ClientNetwork(account.id, Network::around(self.peer, NETWORK));
        if state.counters.sum(&network, now) == 0 {
            state.counters.add(network, now);
            state.active.insert(account.id, (Some(account.domain), Instant::now()));
        }
    }
}
