//! Connection limits: counts open connections in total and per address, for a listener and for the process.
//!
//! A listener reserves a [`ConnectionSlot`] before it reads from a connection, and a [`AddressSlot`] once it knows the client's
//! address. Both are released when dropped.
//!
//! One address can have hundreds of users (NAT), or one attacker. Authentication tells them apart, so unauthenticated
//! connections have a lower limit ([`Limits::unauthenticated_per_address`]).

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{listener::connection::Refusal, store::origin::network_of};

/// Interval between log lines for the same limit, so that the log stays readable.
const LOGGED_EVERY: Duration = Duration::from_secs(60);

/// Limits for concurrent connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    pub(crate) total: usize,
    pub(crate) per_address: usize,
    /// Unauthenticated connections per address.
    pub(crate) unauthenticated_per_address: usize,
}

/// Connection counts of one listener, or of the whole process.
pub(crate) struct Admission {
    limits: Limits,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    total: usize,
    /// Only addresses with open connections, so the total limits its size.
    by_address: HashMap<IpAddr, Open>,
    /// When each reached limit was last logged.
    logged: HashMap<&'static str, Instant>,
}

/// Open connections of one address.
#[derive(Clone, Copy, Default)]
struct Open {
    all: usize,
    unauthenticated: usize,
}

/// A slot in the total limit.
pub(crate) struct ConnectionSlot(Arc<Admission>);

/// A slot in the limit of an address.
pub(crate) struct AddressSlot {
    admission: Arc<Admission>,
    address: IpAddr,
    is_unauthenticated: AtomicBool,
}

impl Admission {
    /// Limits without open connections.
    pub(crate) fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self { limits, counts: Mutex::default() })
    }

    /// Reserves a slot in the total limit.
    pub(crate) fn connection_slot(self: &Arc<Self>) -> Result<ConnectionSlot, Refusal> {
        let mut counts = self.counts.lock();
        if counts.total >= self.limits.total {
            return Err(Refusal::TooManyConnections);
        }
        counts.total += 1;
        Ok(ConnectionSlot(self.clone()))
    }

    /// Reserves a slot in the limit of an address.
    pub(crate) fn address_slot(self: &Arc<Self>, address: IpAddr) -> Result<AddressSlot, Refusal> {
        let address = network_of(address);
        let mut counts = self.counts.lock();
        let open = counts.by_address.get(&address).copied().unwrap_or_default();
        if open.all >= self.limits.per_address || open.unauthenticated >= self.limits.unauthenticated_per_address {
            return Err(Refusal::TooManyFromAddress);
        }
        counts.by_address.insert(address, Open { all: open.all + 1, unauthenticated: open.unauthenticated + 1 });
        Ok(AddressSlot { admission: self.clone(), address, is_unauthenticated: AtomicBool::new(true) })
    }

    /// Whether to log this refusal: the first one, then one per minute.
    pub(crate) fn should_log(&self, why: Refusal, now: Instant) -> bool {
        let mut counts = self.counts.lock();
        let logged = counts.logged.get(why.name());
        let should_log = logged.is_none_or(|at| now.saturating_duration_since(*at) >= LOGGED_EVERY);
        if should_log {
            counts.logged.insert(why.name(), now);
        }
        should_log
    }
}

impl AddressSlot {
    /// Records that the client has authenticated.
    pub(crate) fn logged_in(&self) {
        if self.is_unauthenticated.swap(false, Ordering::AcqRel)
            && let Some(open) = self.admission.counts.lock().by_address.get_mut(&self.address)
        {
            open.unauthenticated -= 1;
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.0.counts.lock().total -= 1;
    }
}

impl Drop for AddressSlot {
    fn drop(&mut self) {
        self.logged_in();
        let mut counts = self.admission.counts.lock();
        if let Some(open) = counts.by_address.get_mut(&self.address) {
            open.all -= 1;
            if open.all == 0 {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn admission(total: usize, per_address: usize, unauthenticated_per_address: usize) -> Arc<Admission> {
        Admission::new(Limits { total, per_address, unauthenticated_per_address })
    }

    #[test]
    fn total_limit_refuses_until_connection_ends() {
        let admission = admission(2, 10, 10);
        let first = admission.connection_slot().unwrap();
        let _second = admission.connection_slot().unwrap();
        assert_eq!(admission.connection_slot().err(), Some(Refusal::TooManyConnections));
        drop(first);
        assert!(admission.connection_slot().is_ok());
    }

    #[test]
    fn limit_applies_to_ipv4_address_or_ipv6_64() {
        let admission = admission(10, 1, 1);
        let address_slot = admission.address_slot(ip("2001:db8::1")).unwrap();
        assert_eq!(admission.address_slot(ip("2001:db8::2")).err(), Some(Refusal::TooManyFromAddress));
        assert!(admission.address_slot(ip("2001:db8:0:1::1")).is_ok());
        let v4 = admission.address_slot(ip("192.0.2.1")).unwrap();
        assert_eq!(admission.address_slot(ip("::ffff:192.0.2.1")).err(), Some(Refusal::TooManyFromAddress));
        assert!(admission.address_slot(ip("192.0.2.2")).is_ok());
        drop(address_slot);
        assert!(admission.address_slot(ip("2001:db8::2")).is_ok());
        drop(v4);
        assert!(admission.counts.lock().by_address.is_empty());
    }

    #[test]
    fn authenticated_connections_do_not_count_against_lower_limit() {
        let admission = admission(1000, 500, 2);
        let mut users = Vec::new();
        for _ in 0..500 {
            let address_slot = admission.address_slot(ip("192.0.2.1")).unwrap();
            address_slot.logged_in();
            address_slot.logged_in();
            users.push(address_slot);
        }
        assert_eq!(
            admission.address_slot(ip("192.0.2.1")).err(),
            Some(Refusal::TooManyFromAddress),
            "address limit reached"
        );
        users.truncate(100);
        let idle = [admission.address_slot(ip("192.0.2.1")).unwrap(), admission.address_slot(ip("192.0.2.1")).unwrap()];
        assert_eq!(
            admission.address_slot(ip("192.0.2.1")).err(),
            Some(Refusal::TooManyFromAddress),
            "two are unauthenticated"
        );
        drop(idle);
        assert!(admission.address_slot(ip("192.0.2.1")).is_ok());
    }

    #[test]
    fn refusal_is_logged_once_a_minute() {
        let (admission, now) = (admission(1, 1, 1), Instant::now());
        assert!(admission.should_log(Refusal::TooManyFromAddress, now));
        assert!(!admission.should_log(Refusal::TooManyFromAddress, now + Duration::from_secs(59)));
        assert!(admission.should_log(Refusal::TooManyConnections, now));
        assert!(admission.should_log(Refusal::TooManyFromAddress, now + Duration::from_secs(60)));
    }
}
