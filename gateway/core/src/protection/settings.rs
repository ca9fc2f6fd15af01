//! A gateway's copy of the policies `filter.*` and `protection.*`, and of the local domains. It is read again after a change
//! of the directory, so that a message to thousands of accounts needs no query for their policies.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use securanet_model::{
    AccountId, DomainId, Freshness, KeyedHash, StoreError,
    limits::DIRECTORY_LAG_MILLIS,
    nodes::{Node, NodeState},
    policy::{self, Policy, Scope, protection::ALLOWED_NETWORKS},
    queries,
    request::Topic,
    sending::Network,
};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout},
};

use crate::store::client::StoreClient;

/// A copy is read again when it is used after this time, in case the notification was late, or the query has failed.
const AGE_MAX: Duration = Duration::from_secs(10);
/// Clients wait for the query.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The account and the domain whose policies apply; those of the cluster without them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Scopes {
    account: Option<AccountId>,
    domain: Option<DomainId>,
}

impl Scopes {
    /// Those of an account.
    #[must_use]
    pub const fn of(account: AccountId, domain: DomainId) -> Self {
        Self { account: Some(account), domain: Some(domain) }
    }
}

/// Policies, domains and nodes at one time.
#[derive(Default)]
pub struct Settings {
    policies: HashMap<String, BTreeMap<Scope, String>>,
    domains: HashMap<String, DomainId>,
    pub(super) nodes: Vec<Node>,
    allowed: Vec<Network>,
    /// The same on all gateways.
    key: Option<[u8; 32]>,
}

/// Leaves out the key.
impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings").field("policies", &self.policies).finish_non_exhaustive()
    }
}

impl Settings {
    /// The value of a policy.
    #[must_use]
    pub fn value(&self, policy: &Policy, scopes: Scopes) -> &str {
        let wanted = [scopes.account.map(Scope::Account), scopes.domain.map(Scope::Domain), Some(Scope::Cluster)];
        let set =
            self.policies.get(policy.key).and_then(|set| wanted.iter().flatten().find_map(|scope| set.get(scope)));
        set.map_or(policy.default, String::as_str)
    }

    /// The value of a policy that is a number.
    #[must_use]
    pub fn number(&self, policy: &Policy, scopes: Scopes) -> u64 {
        self.value(policy, scopes).parse().unwrap_or(0)
    }

    /// Whether a policy has a value that is not empty in any scope.
    #[must_use]
    pub fn is_set(&self, policy: &Policy) -> bool {
        self.policies.get(policy.key).is_some_and(|set| set.values().any(|value| !value.is_empty()))
    }

    /// The scopes of an address in a domain, if it is no account.
    #[must_use]
    pub fn scopes_of_domain(&self, name: &str) -> Scopes {
        Scopes { account: None, domain: self.domains.get(name).copied() }
    }

    /// The local domain that a name equals or is below.
    #[must_use]
    pub fn local_domain<'n>(&self, name: &'n str) -> Option<&'n str> {
        let parents = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
        std::iter::once(name).chain(parents).find(|name| self.domains.contains_key(*name))
    }

    /// The local domains.
    pub fn domains(&self) -> impl Iterator<Item = &str> {
        self.domains.keys().map(String::as_str)
    }

    pub(super) fn is_allowed(&self, address: IpAddr) -> bool {
        self.allowed.iter().any(|network| network.to_canonical().contains(address))
    }

    pub(super) fn gateways(&self) -> u64 {
        self.nodes.iter().filter(|node| node.facts.gateway && node.state != NodeState::Removed).count().max(1) as u64
    }

    /// A hash of texts that does not reveal them: users type passwords as their names.
    pub(super) fn tag(&self, texts: &[&str]) -> KeyedHash {
        let mut hasher = blake3::Hasher::new_keyed(&self.key.unwrap_or_default());
        for text in texts {
            hasher.update(text.as_bytes()).update(&[0]);
        }
        let mut tag = KeyedHash([0; 16]);
        hasher.finalize_xof().fill(&mut tag.0);
        tag
    }
}

pub(super) struct SettingsCache {
    client: StoreClient,
    changes: watch::Receiver<u64>,
    last: ArcSwap<Settings>,
    /// The directory's change counter and the time before the last query. Locked during a query.
    asked: Mutex<Option<(u64, Instant)>>,
}

fn is_current(asked: Option<(u64, Instant)>, change: u64, age_max: Duration) -> bool {
    asked.is_some_and(|(seen, at)| seen >= change && at.elapsed() < age_max)
}

impl SettingsCache {
    pub(super) fn new(client: StoreClient) -> Self {
        let changes = client.store().watch(Topic::Directory);
        Self { client, changes, last: ArcSwap::default(), asked: Mutex::default() }
    }

    pub(super) fn last(&self) -> Arc<Settings> {
        self.last.load_full()
    }

    /// Whether [`Self::current`] would begin a query.
    pub(super) fn is_due(&self) -> bool {
        let change = *self.changes.borrow();
        self.asked.try_lock().is_ok_and(|asked| !is_current(*asked, change, AGE_MAX))
            && self.client.supports_protection()
    }

    pub(super) async fn current(&self) -> Arc<Settings> {
        self.not_older_than(AGE_MAX).await
    }

    pub(super) async fn not_older_than(&self, age_max: Duration) -> Arc<Settings> {
        let change = *self.changes.borrow();
        let mut asked = self.asked.lock().await;
        if !is_current(*asked, change, age_max) && self.client.supports_protection() {
            let begun = (*self.changes.borrow(), Instant::now());
            let recent = timeout(TIMEOUT, self.read(Freshness::Within(DIRECTORY_LAG_MILLIS))).await;
            // Without a majority, the state of any replica is better than none.
            if !matches!(recent, Ok(Ok(()))) && self.last().key.is_none() {
                drop(timeout(TIMEOUT, self.read(Freshness::Any)).await);
            }
            *asked = self.last().key.map(|_| begun);
        }
        self.last()
    }

    async fn read(&self, as_of: Freshness) -> Result<(), StoreError> {
        let key = match self.last().key {
            Some(key) => key,
            None => {
                let cluster = self.client.read_cluster_as(as_of).await?;
                blake3::derive_key("securanet-mail 1 counter tags", &cluster.login_key)
            }
        };
        let stored = self.client.read_as(queries::protection_settings(), as_of).await?;
        let domains = stored.domains.into_iter().map(|(name, id)| (name.into(), id)).collect();
        let mut settings = Settings { domains, nodes: stored.nodes, key: Some(key), ..Settings::default() };
        for (key, scope, value) in stored.policies {
            settings.policies.entry(key).or_default().insert(scope, value);
        }
        settings.allowed =
            policy::networks_of(settings.value(&ALLOWED_NETWORKS, Scopes::default())).unwrap_or_default();
        self.last.store(Arc::new(settings));
        Ok(())
    }
}
