//! Caches directory responses, so that busy servers do not query the directory for each sender and recipient.
//!
//! An entry is valid while the directory has not changed since before the query, and for five seconds at most, in case
//! the notification of a change is delayed. A stale entry does no harm: a shard refuses an account that was moved or
//! deleted, and then the message gets a temporary failure and the cache is invalidated. A submitter's changed
//! policy applies that much later.

use std::{
    collections::HashMap,
    sync::{
        Arc, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use quick_cache::sync::Cache;
use securanet_gateway::model::{AccountId, directory::Resolution};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::submission::submitter::Policies;

/// How long an entry may be used.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Cached addresses; about 300 bytes each.
const ADDRESSES_MAX: usize = 20_000;
/// Cached accounts without a quota, and cached policies of submitters; 40 and 64 bytes each.
const ACCOUNTS_MAX: usize = 20_000;
/// Addresses with more targets (accounts and remote addresses) than this are cached separately, so that mailing lists
/// do not displace ordinary addresses.
const RESOLUTION_PLACES_MAX: usize = 4;
/// Total number of targets of cached mailing lists; about 300 bytes each.
const LIST_PLACES_MAX: usize = 100_000;

/// When there are this many pending lookups, those without waiting clients are removed.
const LOOKUPS_SWEPT: usize = 1000;

/// When the directory was queried: its change counter and the time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp {
    change: u64,
    generation: u64,
    at: Instant,
}

type Resolved = (Stamp, Arc<Resolution>);

/// Addresses with many targets. A sharded cache could not hold the largest lists in a single shard.
#[derive(Default)]
struct Lists {
    resolved: HashMap<String, Resolved>,
    targets: usize,
}

impl Lists {
    fn insert(&mut self, canonical: String, resolved: Resolved) {
        self.remove(&canonical);
        let targets = targets(&resolved.1);
        while self.targets + targets > LIST_PLACES_MAX {
            let oldest = self.resolved.iter().min_by_key(|(_, (stamp, _))| stamp.at);
            let Some(oldest) = oldest.map(|(canonical, _)| canonical.clone()) else { break };
            self.remove(&oldest);
        }
        self.targets += targets;
        self.resolved.insert(canonical, resolved);
    }

    fn remove(&mut self, canonical: &str) {
        if let Some((_, resolution)) = self.resolved.remove(canonical) {
            self.targets -= targets(&resolution);
        }
    }
}

fn targets(resolution: &Resolution) -> usize {
    match resolution {
        Resolution::Local(found) => found.accounts.len() + found.onward.len(),
        _ => 0,
    }
}

/// The cache.
pub(crate) struct DirectoryCache {
    changes: watch::Receiver<u64>,
    /// Incremented to invalidate all entries.
    generation: AtomicU64,
    resolutions: Cache<String, Resolved>,
    lists: std::sync::Mutex<Lists>,
    /// One lock per address, held during its lookup.
    lookups: std::sync::Mutex<HashMap<String, Arc<Mutex<()>>>>,
    unlimited: Cache<AccountId, Stamp>,
    policies: Cache<AccountId, (Stamp, Policies)>,
}

/// Permission to look up an address. Released when dropped.
pub(crate) struct LookupPermit<'m> {
    cache: &'m DirectoryCache,
    canonical: String,
    _permit: OwnedMutexGuard<()>,
}

impl Drop for LookupPermit<'_> {
    fn drop(&mut self) {
        let mut lookups = self.cache.lookups();
        // The map and this permit hold one reference each. Others belong to waiting clients.
        if lookups.get(&self.canonical).is_some_and(|lookup| Arc::strong_count(lookup) <= 2) {
            lookups.remove(&self.canonical);
        }
    }
}

impl DirectoryCache {
    /// `changes` is the directory's change counter.
    pub(crate) fn new(changes: watch::Receiver<u64>) -> Self {
        Self {
            changes,
            generation: AtomicU64::new(0),
            resolutions: Cache::new(ADDRESSES_MAX),
            lists: std::sync::Mutex::default(),
            lookups: std::sync::Mutex::default(),
            unlimited: Cache::new(ACCOUNTS_MAX),
            policies: Cache::new(ACCOUNTS_MAX),
        }
    }

    /// The stamp for a query that is about to be sent.
    pub(crate) fn stamp(&self) -> Stamp {
        Stamp {
            change: *self.changes.borrow(),
            generation: self.generation.load(Ordering::Acquire),
            at: Instant::now(),
        }
    }

    /// The cached resolution of a canonical address.
    pub(crate) fn resolution(&self, canonical: &str) -> Option<Arc<Resolution>> {
        let found = self.resolutions.get(canonical);
        let found = found.or_else(|| self.lists().resolved.get(canonical).cloned());
        found.filter(|(stamp, _)| self.is_valid(*stamp)).map(|(_, resolution)| resolution)
    }

    /// The last resolution of an address with few targets, however old. It may only be used to begin queries early.
    pub(crate) fn last_resolution(&self, canonical: &str) -> Option<Arc<Resolution>> {
        self.resolutions.get(canonical).map(|(_, resolution)| resolution)
    }

    /// Waits until no other client looks up this address. Resolving a list of ten thousand members costs the directory
    /// a good part of a second, and any client can name it in every RCPT on every connection. So one lookup serves all
    /// waiting clients.
    pub(crate) async fn lookup_permit(&self, canonical: &str) -> LookupPermit<'_> {
        let lookup = {
            let mut lookups = self.lookups();
            if lookups.len() >= LOOKUPS_SWEPT {
                // Left by clients that disconnected while they waited.
                lookups.retain(|_, lookup| Arc::strong_count(lookup) > 1);
            }
            Arc::clone(lookups.entry(canonical.to_owned()).or_default())
        };
        LookupPermit { cache: self, canonical: canonical.to_owned(), _permit: lookup.lock_owned().await }
    }

    fn lookups(&self) -> std::sync::MutexGuard<'_, HashMap<String, Arc<Mutex<()>>>> {
        self.lookups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Caches a resolution that was queried at `stamp`.
    pub(crate) fn insert(&self, canonical: String, stamp: Stamp, resolution: &Arc<Resolution>) {
        let remembered = (stamp, Arc::clone(resolution));
        if targets(resolution) <= RESOLUTION_PLACES_MAX {
            self.lists().remove(&canonical);
            self.resolutions.insert(canonical, remembered);
        } else {
            self.resolutions.remove(&canonical);
            self.lists().insert(canonical, remembered);
        }
    }

    /// Whether the account is cached as having no quota.
    pub(crate) fn is_unlimited(&self, account: AccountId) -> bool {
        self.unlimited.get(&account).is_some_and(|stamp| self.is_valid(stamp))
    }

    /// Caches that the account had no quota when queried at `stamp`.
    pub(crate) fn insert_unlimited(&self, account: AccountId, stamp: Stamp) {
        self.unlimited.insert(account, stamp);
    }

    /// The cached policies for an account's submissions.
    pub(crate) fn policies(&self, account: AccountId) -> Option<Policies> {
        self.policies.get(&account).filter(|(stamp, _)| self.is_valid(*stamp)).map(|(_, policies)| policies)
    }

    /// Caches policies that were queried at `stamp`.
    pub(crate) fn insert_policies(&self, account: AccountId, stamp: Stamp, policies: Policies) {
        self.policies.insert(account, (stamp, policies));
    }

    /// Invalidates all entries, because a shard disagreed with the directory's response.
    pub(crate) fn invalidate(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    fn lists(&self) -> std::sync::MutexGuard<'_, Lists> {
        self.lists.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_valid(&self, stamp: Stamp) -> bool {
        stamp.change == *self.changes.borrow()
            && stamp.generation == self.generation.load(Ordering::Acquire)
            && stamp.at.elapsed() < AGE_MAX
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{
        Address, GroupId, TenantId,
        directory::{Destinations, ForwardingTarget},
    };

    use super::*;

    fn list(members: usize) -> Arc<Resolution> {
        let member = ForwardingTarget {
            address: Address::parse("m@remote.example").unwrap(),
            by: Address::parse("everyone@example.org").unwrap(),
            tenant: TenantId::new(0),
            group: GroupId::new(1),
            through_list: true,
            list_owner: None,
        };
        Arc::new(Resolution::Local(Destinations { accounts: Vec::new(), onward: vec![member; members] }))
    }

    #[test]
    fn entry_is_valid_until_directory_changes_or_cache_is_invalidated() {
        let (changes, receiver) = watch::channel(7);
        let cache = DirectoryCache::new(receiver);
        let unknown = Arc::new(Resolution::Unknown);
        cache.insert("ann@example.org".to_owned(), cache.stamp(), &unknown);
        assert_eq!(cache.resolution("ann@example.org").as_deref(), Some(&Resolution::Unknown));
        changes.send_replace(8);
        assert_eq!(cache.resolution("ann@example.org"), None);
        cache.insert("ann@example.org".to_owned(), cache.stamp(), &unknown);
        cache.invalidate();
        assert_eq!(cache.resolution("ann@example.org"), None);
    }

    #[tokio::test]
    async fn one_client_at_a_time_looks_up_an_address() {
        let (_changes, receiver) = watch::channel(7);
        let cache = DirectoryCache::new(receiver);
        let first = cache.lookup_permit("everyone@example.org").await;
        let mut second = std::pin::pin!(cache.lookup_permit("everyone@example.org"));
        assert!(futures::poll!(second.as_mut()).is_pending());
        drop(cache.lookup_permit("ann@example.org").await);
        drop(first);
        drop(second.await);
        assert!(cache.lookups().is_empty());
    }

    #[test]
    fn largest_lists_are_cached_within_limit() {
        let (_changes, receiver) = watch::channel(7);
        let cache = DirectoryCache::new(receiver);
        let names: Vec<String> = (0..12).map(|number| format!("list-{number}@example.org")).collect();
        for name in &names {
            cache.insert(name.clone(), cache.stamp(), &list(10_000));
        }
        let remembered: Vec<bool> = names.iter().map(|name| cache.resolution(name).is_some()).collect();
        assert_eq!(remembered, [vec![false; 2], vec![true; 10]].concat());
        cache.insert(names[11].clone(), cache.stamp(), &Arc::new(Resolution::Unknown));
        assert_eq!(cache.lists().targets, 90_000);
    }

    #[test]
    fn response_queried_before_change_is_invalid_after_it() {
        let (changes, receiver) = watch::channel(7);
        let cache = DirectoryCache::new(receiver);
        let stamp = cache.stamp();
        changes.send_replace(8);
        cache.insert_unlimited(AccountId::new(1), stamp);
        assert!(!cache.is_unlimited(AccountId::new(1)));
    }
}
