//! The retry schedule of a message, from the policies of its account, its domain and the cluster. The times of a route
//! on this node override them ([`crate::route::Times`]).
//!
//! Schedules are cached until the directory group changes, and for a minute at most: the change notification may come
//! from a replica that lags behind.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_gateway::{
    model::{
        AccountId, StoreError,
        outbound::{Origin, Schedule},
        policy::{Scope, seconds_of},
        queries,
        request::Topic,
    },
    store::client::StoreClient,
};
use tokio::{sync::watch, time::Instant};

const RETRY_AFTER: &str = "queue.retry_after";
const NO_SUCH_DOMAIN_RETRY_AFTER: &str = "queue.no_such_domain_retry_after";
const WARN_AFTER: &str = "queue.warn_after";

/// Time limit of the cache, in case a change notification was lost.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// Number of cached accounts; beyond it the cache is cleared.
const REMEMBERED_MAX: usize = 10_000;

/// A cache of retry schedules.
pub(crate) struct Schedules {
    client: StoreClient,
    memory: Mutex<Memory>,
}

struct Memory {
    directory: watch::Receiver<u64>,
    since: Instant,
    /// By account; `None` for the cluster's schedule.
    known: HashMap<Option<AccountId>, Arc<Schedule>>,
}

impl Schedules {
    pub(crate) fn new(client: StoreClient) -> Self {
        let directory = client.store().watch(Topic::Directory);
        let memory = Memory { directory, since: Instant::now(), known: HashMap::new() };
        Self { client, memory: Mutex::new(memory) }
    }

    /// The schedule for mail of this origin.
    ///
    /// # Errors
    /// [`StoreError`] of the directory group.
    pub(crate) async fn of(&self, origin: &Origin) -> Result<Arc<Schedule>, StoreError> {
        let account = match origin {
            Origin::Account(account) => Some(*account),
            Origin::Report
            | Origin::Relay(_)
            | Origin::Forward(_)
            | Origin::Local
            | Origin::TlsReport
            | Origin::Elsewhere => None,
        };
        if let Some(schedule) = self.memory.lock().recall(account) {
            return Ok(schedule);
        }
        let scope = account.map_or(Scope::Cluster, Scope::Account);
        let schedule = Arc::new(Schedule {
            retry_after: self.times(RETRY_AFTER, scope).await?,
            no_such_domain_retry_after: self.times(NO_SUCH_DOMAIN_RETRY_AFTER, scope).await?,
            warn_after: self.times(WARN_AFTER, scope).await?.first().copied().unwrap_or(0),
        });
        self.memory.lock().known.insert(account, schedule.clone());
        Ok(schedule)
    }

    async fn times(&self, key: &str, scope: Scope) -> Result<Vec<u32>, StoreError> {
        let policy = self.client.read_nearby(queries::policy(key, scope)).await?;
        let (value, _) = policy.ok_or_else(|| StoreError::Internal(format!("unknown policy {key}")))?;
        seconds_of(&value)
            .ok_or_else(|| StoreError::Internal(format!("policy {key}: {value:?} is not a list of durations")))
    }
}

impl Memory {
    fn recall(&mut self, account: Option<AccountId>) -> Option<Arc<Schedule>> {
        let changed = self.directory.has_changed().unwrap_or(false);
        if changed || self.since.elapsed() >= REMEMBERED_FOR || self.known.len() >= REMEMBERED_MAX {
            self.directory.mark_unchanged();
            self.since = Instant::now();
            self.known.clear();
        }
        self.known.get(&account).cloned()
    }
}
