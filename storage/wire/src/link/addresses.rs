//! Looks up the names of other nodes, and remembers their addresses.
//!
//! A name has at most one lookup at a time, which continues when the connection that began it fails: so a DNS server that
//! does not respond occupies one thread, not one for each attempt. While DNS fails or is slow, the last addresses are used.
//! That is safe, because nodes are identified by their certificates.

use std::{collections::HashMap, future::Future, io, net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    net::lookup_host,
    sync::watch,
    time::{Instant, timeout},
};

/// The connections to one node are opened together and share a lookup. A node that moves is found again after this time.
const VALID_FOR: Duration = Duration::from_secs(1);
/// Time for the first lookup of a name: that of the system's resolver for one server.
const FIRST_LOOKUP: Duration = Duration::from_secs(5);
/// Time for later lookups, after which the last addresses are used: a DNS server nearby responds sooner, and a node that
/// returns after a failure should not wait for another one.
const LATER_LOOKUP: Duration = Duration::from_millis(100);

type Found = io::Result<Vec<SocketAddr>>;
type Lookup = dyn Fn(Arc<str>) -> Pin<Box<dyn Future<Output = Found> + Send>> + Send + Sync;

/// The addresses of nodes. Clones share them.
#[derive(Clone)]
pub(crate) struct Addresses {
    lookup: Arc<Lookup>,
    /// By `host:port`. As many as the node list and the configuration have had since the start.
    names: Arc<Mutex<HashMap<Arc<str>, watch::Sender<Name>>>>,
}

/// The state of a name.
#[derive(Clone, Default)]
struct Name {
    /// The last addresses found.
    addresses: Vec<SocketAddr>,
    /// Why the last lookup found none.
    problem: Option<String>,
    /// When the last lookup ended.
    ended: Option<Instant>,
    is_running: bool,
}

impl Default for Addresses {
    fn default() -> Self {
        Self::from_lookup(|name| async move { Ok(lookup_host(&*name).await?.collect()) })
    }
}

impl Addresses {
    /// With this function to look up `host:port`.
    pub(crate) fn from_lookup<F>(lookup: impl Fn(Arc<str>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Found> + Send + 'static,
    {
        Self { lookup: Arc::new(move |name| Box::pin(lookup(name))), names: Arc::default() }
    }

    /// The addresses of `host:port`, at least one; the error says why there are none.
    pub(crate) async fn find(&self, address: &str) -> Result<Vec<SocketAddr>, String> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let name = self.names.lock().entry(address.into()).or_default().clone();
        if name.send_if_modified(Name::begin_lookup) {
            let name = name.clone();
            let found = (self.lookup)(address.into());
            tokio::spawn(async move {
                let found = found.await;
                name.send_modify(|name| name.end_lookup(found));
            });
        }
        let time = if name.borrow().addresses.is_empty() { FIRST_LOOKUP } else { LATER_LOOKUP };
        // After the time, or if the runtime ends, the last addresses count.
        drop(timeout(time, name.subscribe().wait_for(|name| !name.is_running)).await);
        let Name { addresses, problem, .. } = name.borrow().clone();
        if addresses.is_empty() {
            return Err(problem.unwrap_or_else(|| format!("no response from DNS within {time:?}")));
        }
        Ok(addresses)
    }
}

impl Name {
    /// Notes that a lookup begins, if one is needed; returns whether it is.
    fn begin_lookup(&mut self) -> bool {
        let is_needed = !self.is_running && self.ended.is_none_or(|ended| ended.elapsed() >= VALID_FOR);
        self.is_running |= is_needed;
        is_needed
    }

    fn end_lookup(&mut self, found: Found) {
        (self.is_running, self.ended) = (false, Some(Instant::now()));
        match found {
            Ok(addresses) if !addresses.is_empty() => (self.addresses, self.problem) = (addresses, None),
            Ok(_) => self.problem = Some("the name has no address".to_owned()),
            Err(error) => self.problem = Some(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::time::{advance, sleep};

    use super::*;

    /// A DNS server that takes some time for its answer, which is none while it fails.
    #[derive(Clone, Default)]
    struct Dns {
        answer: Arc<Mutex<(Duration, Option<SocketAddr>)>>,
        queries: Arc<AtomicUsize>,
    }

    impl Dns {
        fn set(&self, after_millis: u64, answer: Option<&str>) {
            let answer = answer.map(|address| address.parse().unwrap());
            *self.answer.lock() = (Duration::from_millis(after_millis), answer);
        }

        fn addresses(&self) -> Addresses {
            let dns = self.clone();
            Addresses::from_lookup(move |_| {
                dns.queries.fetch_add(1, Ordering::Relaxed);
                let (after, answer) = *dns.answer.lock();
                async move {
                    sleep(after).await;
                    answer.map(|address| vec![address]).ok_or_else(|| io::Error::other("SERVFAIL"))
                }
            })
        }
    }

    async fn found(addresses: &Addresses) -> Result<String, String> {
        addresses.find("store.test.:2600").await.map(|found| found[0].to_string())
    }

    const OLD: &str = "192.0.2.1:2600";
    const NEW: &str = "192.0.2.2:2600";

    #[tokio::test(start_paused = true)]
    async fn connections_of_one_node_share_a_lookup() {
        let dns = Dns::default();
        dns.set(500, Some(OLD));
        let addresses = dns.addresses();
        let all = tokio::join!(found(&addresses), found(&addresses), found(&addresses));
        assert_eq!(all, (Ok(OLD.to_owned()), Ok(OLD.to_owned()), Ok(OLD.to_owned())));
        assert_eq!(found(&addresses).await, Ok(OLD.to_owned()));
        assert_eq!(dns.queries.load(Ordering::Relaxed), 1);
        advance(VALID_FOR).await;
        dns.set(1, Some(NEW));
        assert_eq!(found(&addresses).await, Ok(NEW.to_owned()), "a node that has moved is found");
    }

    #[tokio::test(start_paused = true)]
    async fn last_addresses_are_used_while_dns_fails() {
        let dns = Dns::default();
        dns.set(0, None);
        let addresses = dns.addresses();
        assert_eq!(found(&addresses).await, Err("SERVFAIL".to_owned()));
        advance(VALID_FOR).await;
        dns.set(0, Some(OLD));
        assert_eq!(found(&addresses).await, Ok(OLD.to_owned()));
        for after_millis in [0, 3_600_000] {
            advance(VALID_FOR).await;
            dns.set(after_millis, None);
            assert_eq!(found(&addresses).await, Ok(OLD.to_owned()));
        }
        let (before, begun) = (dns.queries.load(Ordering::Relaxed), Instant::now());
        for _ in 0..20 {
            assert_eq!(found(&addresses).await, Ok(OLD.to_owned()));
        }
        assert_eq!(dns.queries.load(Ordering::Relaxed), before, "one lookup at a time");
        assert!(begun.elapsed() <= LATER_LOOKUP * 21, "{:?}", begun.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn result_of_a_slow_lookup_is_used_by_the_next_attempt() {
        let dns = Dns::default();
        dns.set(6000, Some(OLD));
        let addresses = dns.addresses();
        assert_eq!(found(&addresses).await, Err("no response from DNS within 5s".to_owned()));
        assert_eq!(found(&addresses).await, Ok(OLD.to_owned()));
        assert_eq!(dns.queries.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn literal_address_needs_no_lookup() {
        let dns = Dns::default();
        for literal in ["192.0.2.1:25", "[2001:db8::1]:25"] {
            assert_eq!(dns.addresses().find(literal).await, Ok(vec![literal.parse().unwrap()]));
        }
        assert_eq!(dns.queries.load(Ordering::Relaxed), 0);
        let own = Addresses::default().find("localhost:25").await.unwrap();
        assert!(own.iter().all(|address| address.ip().is_loopback()), "{own:?}");
    }
}
