//! External filters: clamd, rspamd and milters.
//!
//! clamd and rspamd get a message while it arrives, and milters one after the other. A filter that fails, is too slow, or
//! replies without content has not checked it; that never counts as clean.

mod chain;
mod client;
mod health;
pub(crate) mod held;
pub(crate) mod link;
mod run;
mod session;
mod settings;
mod training;

use std::{net::IpAddr, sync::Arc};

use futures::future::join_all;
use securanet_dns::Dns;
use securanet_gateway::{
    keyed_semaphore::KeyedSemaphore,
    mail::inspection::{Circumstances, Filtering, Filters, Finding, Opening, Stage},
    model::{content::HeaderChange, sending::Network},
    store::client::StoreClient,
};
use tokio::sync::Semaphore;

pub use self::settings::{FilterKind, FilterSettings, TIMEOUT_MAX, WhenUnavailable};
use self::{client::Client, health::Health, held::Memory, session::Session};

/// Connections of a gateway to one filter, and those for one client.
const CONNECTIONS_MAX: usize = 32;
const CONNECTIONS_PER_CLIENT_MAX: usize = 16;

/// The filters of a gateway, in their configured order.
pub struct FilterChain {
    filters: Vec<Arc<Filter>>,
    hostname: Arc<str>,
    memory: Arc<Memory>,
    dns: Dns,
}

struct Filter {
    settings: FilterSettings,
    /// The password of rspamd's controller.
    password: String,
    connections: Arc<Semaphore>,
    of_clients: KeyedSemaphore<IpAddr>,
    health: Health,
}

/// What a filter says about a message that it has checked.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) findings: Vec<Finding>,
    pub(crate) changes: Vec<HeaderChange>,
}

/// A transaction so far.
pub(crate) struct Transaction {
    pub(crate) opening: Opening,
    /// The accepted commands, and the one that is being checked.
    pub(crate) stages: Vec<Stage>,
    /// The name of this gateway.
    pub(crate) hostname: Arc<str>,
    pub(crate) circumstances: Circumstances,
    /// The client that filters get, instead of the peer in `opening`.
    pub(crate) client: Client,
    /// Our own Received field, from DATA on.
    received: Vec<u8>,
    memory: Arc<Memory>,
    dns: Dns,
}

impl Transaction {
    /// What connections and memory are counted against.
    fn peer_network(&self) -> IpAddr {
        Network::around(self.opening.peer.ip(), (32, 64)).address()
    }

    /// The client's name, if forward and reverse DNS agree on it.
    pub(crate) async fn client_name(&self) -> Option<&str> {
        self.client.name(&self.dns).await
    }
}

impl FilterChain {
    /// The filters, each with the password of its controller.
    #[must_use]
    pub fn new(filters: Vec<(FilterSettings, String)>, hostname: &str, dns: Dns) -> Self {
        let filter = |(settings, password)| {
            let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
            let of_clients = KeyedSemaphore::new(CONNECTIONS_PER_CLIENT_MAX);
            Arc::new(Filter { settings, password, connections, of_clients, health: Health::default() })
        };
        Self {
            filters: filters.into_iter().map(filter).collect(),
            hostname: hostname.into(),
            memory: Arc::default(),
            dns,
        }
    }

    /// Tests the filters regularly, and trains rspamd; never returns.
    pub async fn run(&self, client: &StoreClient) {
        let watching = join_all(self.filters.iter().map(|filter| filter.watch()));
        futures::join!(watching, training::run(client, &self.filters));
    }

    /// The problems for `status`.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.filters.iter().flat_map(|filter| filter.problems()).collect()
    }
}

impl Filters for FilterChain {
    fn begin(&self, opening: Opening) -> Option<Box<dyn Filtering>> {
        let applies = |filter: &&Arc<Filter>| {
            filter.settings.listeners.is_empty() || filter.settings.listeners.contains(&opening.listener)
        };
        let filters: Vec<_> = self.filters.iter().filter(applies).cloned().collect();
        if filters.is_empty() {
            return None;
        }
        let transaction = Transaction {
            client: Client::of_peer(&opening),
            opening,
            stages: Vec::new(),
            hostname: self.hostname.clone(),
            circumstances: Circumstances::default(),
            received: Vec::new(),
            memory: self.memory.clone(),
            dns: self.dns.clone(),
        };
        Some(Box::new(Session::new(filters, transaction)))
    }
}
