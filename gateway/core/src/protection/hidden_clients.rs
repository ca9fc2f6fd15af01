//! Notices that a load balancer hides the addresses of clients, and shares that for the status of all nodes.
//!
//! Mail from a private address causes no action of SPF or DMARC. That is right for a device of the organisation, and wrong
//! behind source NAT or a proxy without the PROXY protocol. The difference: there, no client has a public address.
//!
//! A proxy on loopback or in `trusted_networks` counts as a relay. The difference: a relay has one name in EHLO, and a proxy
//! passes on the names of all its clients.

use std::net::IpAddr;

use securanet_model::{
    Freshness, GroupId, ReversePath, StoreError, UnixMillis,
    level::Level,
    policy::{self, filter::EXEMPT_NETWORKS},
    protection::Counter,
    queries,
    sending::Network,
};

use super::{Protection, Scopes, Settings};
use crate::{clock, store::client::StoreClient};

/// Even a small site gets mail each day.
const MEMORY_MILLIS: u64 = 24 * 3_600_000;
/// A gateway repeats its count in each slot of the counter, which has this length.
const REPEAT_MILLIS: u64 = 5 * 60_000;
/// Relays with names in so many foreign domains are a proxy. A hosted filter and a few applications have fewer.
const PROXIED_DOMAINS_MIN: usize = 5;

/// The last clients of this gateway.
#[derive(Default)]
pub(super) struct Arrivals {
    public: Option<UnixMillis>,
    /// Only with mail of another domain.
    private: Option<(IpAddr, UnixMillis)>,
    /// The last foreign domains of the names of relays, the oldest first.
    relay_domains: Vec<(String, UnixMillis)>,
}

impl Arrivals {
    fn note(&mut self, peer: IpAddr, sender: &ReversePath, settings: &Settings, now: UnixMillis) {
        if !is_private(peer) {
            self.public = Some(now);
        } else if is_foreign(sender, settings) && !is_exempt(peer, settings) {
            self.private = Some((peer, now));
        }
    }

    fn note_relayed(&mut self, peer: IpAddr, helo: &str, sender: &ReversePath, settings: &Settings, now: UnixMillis) {
        let helo = helo.to_ascii_lowercase();
        let Some(domain) = foreign_domain(&helo, settings).filter(|_| is_foreign(sender, settings)) else { return };
        self.relay_domains.retain(|(_, time)| now.millis_since(*time) < MEMORY_MILLIS);
        if self.relay_domains.iter().any(|(known, _)| known == domain) || is_exempt(peer, settings) {
            return;
        }
        self.relay_domains.push((domain.to_owned(), now));
        if self.relay_domains.len() >= PROXIED_DOMAINS_MIN {
            self.relay_domains.remove(0);
            self.private = Some((peer, now));
        }
    }

    /// The address that seems to hide all clients.
    fn hiding(&self, settings: &Settings, now: UnixMillis) -> Option<IpAddr> {
        let is_recent = |time: UnixMillis| now.millis_since(time) < MEMORY_MILLIS;
        let (peer, time) = self.private?;
        (is_recent(time) && !self.public.is_some_and(is_recent) && !is_exempt(peer, settings)).then_some(peer)
    }
}

/// RFC 1918, RFC 6598, RFC 4193, and link-local addresses.
fn is_private(peer: IpAddr) -> bool {
    match peer.to_canonical() {
        IpAddr::V4(address) => {
            address.is_private()
                || address.is_link_local()
                || matches!(address.to_bits().to_be_bytes(), [100, 64..128, ..])
        }
        IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
    }
}

fn is_foreign(sender: &ReversePath, settings: &Settings) -> bool {
    match sender {
        ReversePath::Address(address) => settings.local_domain(address.domain().as_str()).is_none(),
        ReversePath::Null | ReversePath::Literal(_) => false,
    }
}

/// The last two labels of a host name outside the local domains; none for an address or a single label.
fn foreign_domain<'n>(helo: &'n str, settings: &Settings) -> Option<&'n str> {
    let (rest, last) = helo.rsplit_once('.')?;
    let start = rest.rfind('.').map_or(0, |dot| dot + 1);
    let is_name = last.starts_with(|first: char| first.is_ascii_alphabetic());
    (is_name && settings.local_domain(helo).is_none()).then_some(&helo[start..])
}

fn is_exempt(peer: IpAddr, settings: &Settings) -> bool {
    let exempt = policy::networks_of(settings.value(&EXEMPT_NETWORKS, Scopes::default()));
    exempt.is_some_and(|networks| networks.iter().any(|network| network.to_canonical().contains(peer)))
}

impl Protection {
    /// Notes a message of a client that is neither a relay nor logged in.
    pub fn note_arrival(&self, peer: IpAddr, sender: &ReversePath) {
        let settings = self.settings.last();
        self.state.lock().arrivals.note(peer, sender, &settings, clock::now());
    }

    /// Notes a message of a relay, with its name in EHLO.
    pub fn note_relayed_arrival(&self, peer: IpAddr, helo: &str, sender: &ReversePath) {
        let settings = self.settings.last();
        self.state.lock().arrivals.note_relayed(peer, helo, sender, &settings, clock::now());
    }

    /// Counts the address that hides the clients of this gateway, if there is one.
    pub(super) fn count_hiding_address(&self) {
        let settings = self.settings.last();
        let now = clock::now();
        let hiding = self.state.lock().arrivals.hiding(&settings, now);
        if let Some(peer) = hiding.filter(|_| self.client.supports_hidden_clients()) {
            self.state.lock().counters.mark(Counter::HiddenClients(Network::around(peer, (32, 128))), now);
        }
    }
}

impl StoreClient {
    fn supports_hidden_clients(&self) -> bool {
        self.store().level(GroupId::DIRECTORY) >= Level::HIDDEN_CLIENTS
    }

    /// The private addresses that seem to hide the clients of any gateway; none until the cluster is upgraded.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn hiding_addresses(&self) -> Result<Vec<IpAddr>, StoreError> {
        if !self.supports_hidden_clients() {
            return Ok(Vec::new());
        }
        let query = queries::hidden_clients(clock::now().minus_millis(REPEAT_MILLIS));
        Ok(self.read_as(query, Freshness::Any).await?.iter().map(Network::address).collect())
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::{Address, DomainName};

    use super::{super::sharing::Position, *};
    use crate::store::test_shards::Shards;

    const START: UnixMillis = UnixMillis::new(1 << 40);

    fn stranger() -> ReversePath {
        ReversePath::Address(Address::parse("s@remote.example").unwrap())
    }

    #[test]
    fn clients_are_hidden_while_none_has_a_public_address() {
        let settings = Settings::default();
        let hiding = |peers: &[&str], sender: ReversePath, after_millis| {
            let mut arrivals = Arrivals::default();
            peers.iter().for_each(|peer| arrivals.note(peer.parse().unwrap(), &sender, &settings, START));
            arrivals.hiding(&settings, START.plus_millis(after_millis)).map(|peer| peer.to_string())
        };
        for peer in ["10.1.2.3", "100.64.0.1", "169.254.1.1", "fd00::1", "::ffff:192.168.0.1"] {
            assert_eq!(hiding(&[peer], stranger(), MEMORY_MILLIS - 1).as_deref(), Some(peer));
        }
        assert_eq!(hiding(&["10.1.2.3"], stranger(), MEMORY_MILLIS), None);
        assert_eq!(hiding(&["10.1.2.3"], ReversePath::Null, 0), None);
        assert_eq!(hiding(&["192.0.2.1", "10.1.2.3"], stranger(), 0), None, "a device beside real clients");
        assert_eq!(hiding(&["10.1.2.3", "2001:db8::1"], stranger(), 0), None, "the load balancer was corrected");
    }

    #[test]
    fn relay_with_names_of_many_domains_is_a_proxy() {
        let settings = Settings::default();
        let proxy = IpAddr::from([127, 0, 0, 1]);
        let hiding = |names: [&str; 5], pause_millis: u64| {
            let mut arrivals = Arrivals::default();
            let mut now = START;
            for name in names {
                now = now.plus_millis(pause_millis);
                arrivals.note_relayed(proxy, name, &stranger(), &settings, now);
            }
            arrivals.hiding(&settings, now)
        };
        let strangers = ["mx.a.example", "b.example", "out.eu.c.example", "mx.d.example", "mx.e.example"];
        assert_eq!(hiding(strangers, 1000), Some(proxy));
        assert_eq!(hiding(strangers, MEMORY_MILLIS / 2), None, "not within a day");
        let filter =
            ["a.filter.example", "b.Filter.example", "c.FILTER.example", "d.filter.Example", "e.filter.EXAMPLE"];
        assert_eq!(hiding(filter, 0), None, "the servers of a hosted filter");
        assert_eq!(hiding(["[10.0.0.1]", "[10.0.0.2]", "10.0.0.3", "10.0.0.4", "10.0.0.5"], 0), None, "devices");
    }

    #[tokio::test(start_paused = true)]
    async fn hiding_address_is_shared_once_all_stores_know_the_counter() {
        let balancer: IpAddr = "10.1.2.3".parse().unwrap();
        for (level, expected) in [(Level::PROTECTION, vec![]), (Level::NEWEST, vec![balancer])] {
            let client = StoreClient::new(Shards::interleaving(level));
            let gateway = Protection::new(client.clone(), DomainName::parse("a.example").unwrap());
            gateway.note_arrival(balancer, &stranger());
            gateway.count_hiding_address();
            gateway.exchange(&mut Position::default()).await;
            assert_eq!(client.hiding_addresses().await.unwrap(), expected);
            assert!(gateway.state.lock().is_sharing, "the other counters are still shared");
            let later = queries::hidden_clients(clock::now().plus_millis(2 * REPEAT_MILLIS));
            if !expected.is_empty() {
                assert_eq!(client.read_as(later, Freshness::Any).await.unwrap(), []);
            }
        }
    }
}
