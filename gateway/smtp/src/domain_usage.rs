//! Checks domain quotas against the usage reported by all shards.
//!
//! One task collects the usage every ten seconds, so a domain can exceed its quota by the mail of that time. Account
//! quotas are exact, because the state machine checks them. Only domains with a quota are tracked, and the shards are
//! queried only if there is one. If a shard does not respond, its last usage counts, and that of the others is updated.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::future::join_all;
use securanet_gateway::{
    model::{
        DomainId, Freshness, GroupId, StoreError,
        directory::{Page, Quota},
        limits::DIRECTORY_LAG_MILLIS,
        queries,
        request::{self, Topic},
    },
    store::client::StoreClient,
};
use tokio::{sync::watch, task::AbortHandle};

/// Interval between two collections.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of one collection.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the usage of one shard.
const SHARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Allowed age of the usage that a shard reports.
const USAGE_FRESHNESS: Freshness = Freshness::Within(DIRECTORY_LAG_MILLIS);
/// Domains per directory query.
const PAGE_ROWS: u32 = 1000;

/// Usage of a domain with a quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct DomainUsage {
    bytes: u64,
    messages: u64,
    quota: Quota,
}

impl DomainUsage {
    fn fits(&self, size_bytes: u64) -> bool {
        fits(&self.quota, self.bytes, self.messages, size_bytes)
    }
}

/// Whether one more message of this size fits the quota.
pub(crate) fn fits(quota: &Quota, bytes: u64, messages: u64, size_bytes: u64) -> bool {
    quota.bytes_max.is_none_or(|max| bytes < max && size_bytes <= max - bytes)
        && quota.messages_max.is_none_or(|max| messages < max)
}

type UsageByDomain = Arc<HashMap<DomainId, DomainUsage>>;

/// Usage per domain, and the task that collects it. The task ends when this value is dropped.
pub(crate) struct DomainUsages {
    store: StoreClient,
    domain_usage: watch::Sender<UsageByDomain>,
    task: OnceLock<AbortHandle>,
}

impl DomainUsages {
    pub(crate) fn new(store: StoreClient) -> Self {
        Self { store, domain_usage: watch::Sender::new(UsageByDomain::default()), task: OnceLock::new() }
    }

    /// Starts the task. Called for the first connection, because there may be no runtime before.
    pub(crate) fn start(&self) {
        self.task.get_or_init(|| {
            let task = collect_forever(self.store.clone(), self.domain_usage.clone());
            tokio::spawn(task).abort_handle()
        });
    }

    /// Whether one more message of this size fits the domain's quota.
    pub(crate) fn fits(&self, domain: DomainId, size_bytes: u64) -> bool {
        self.domain_usage.borrow().get(&domain).is_none_or(|usage| usage.fits(size_bytes))
    }
}

impl Drop for DomainUsages {
    fn drop(&mut self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}

async fn collect_forever(store: StoreClient, domain_usage: watch::Sender<UsageByDomain>) {
    let changes = store.store().watch(Topic::Directory);
    let mut quotas: Option<(u64, HashMap<DomainId, Quota>)> = None;
    let mut by_shard = UsageByShard::new();
    let mut ticks = tokio::time::interval(COLLECTION_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let change = *changes.borrow();
        let known = quotas.take().filter(|(at, _)| *at == change).map(|(_, quotas)| quotas);
        match tokio::time::timeout(COLLECTION_TIMEOUT, collect_usage(&store, known, &mut by_shard)).await {
            Ok(Ok((limited, sums))) => {
                quotas = Some((change, limited));
                domain_usage.send_replace(Arc::new(sums));
            }
            Ok(Err(error)) => tracing::warn!(%error, "domain usage not collected"),
            Err(_) => tracing::warn!("domain usage not collected in time"),
        }
    }
}

/// What each shard has reported last.
type UsageByShard = HashMap<GroupId, Vec<request::DomainUsage>>;

type Collected = (HashMap<DomainId, Quota>, HashMap<DomainId, DomainUsage>);

async fn collect_usage(
    store: &StoreClient,
    known: Option<HashMap<DomainId, Quota>>,
    by_shard: &mut UsageByShard,
) -> Result<Collected, StoreError> {
    let quotas = match known {
        Some(quotas) => quotas,
        None => limited_domains(store).await?,
    };
    let mut domain_usage: HashMap<_, _> =
        quotas.iter().map(|(&domain, &quota)| (domain, DomainUsage { quota, ..DomainUsage::default() })).collect();
    if domain_usage.is_empty() {
        return Ok((quotas, domain_usage));
    }
    let reads = store.shards_in_use().await?.into_iter().map(|shard| usage_of(store, shard));
    by_shard.extend(join_all(reads).await.into_iter().flatten());
    for row in by_shard.values().flatten() {
        if let Some(usage) = domain_usage.get_mut(&row.domain) {
            usage.bytes = usage.bytes.saturating_add(row.bytes);
            usage.messages = usage.messages.saturating_add(row.messages);
        }
    }
    Ok((quotas, domain_usage))
}

async fn usage_of(store: &StoreClient, shard: GroupId) -> Option<(GroupId, Vec<request::DomainUsage>)> {
    match tokio::time::timeout(SHARD_TIMEOUT, store.read_group(shard, queries::domain_usage(), USAGE_FRESHNESS)).await {
        Ok(Ok(rows)) => return Some((shard, rows)),
        Ok(Err(error)) => tracing::warn!(%error, %shard, "domain usage not collected"),
        Err(_) => tracing::warn!(%shard, "domain usage not collected in time"),
    }
    None
}

async fn limited_domains(store: &StoreClient) -> Result<HashMap<DomainId, Quota>, StoreError> {
    let mut quotas = HashMap::new();
    let mut after = None;
    loop {
        let page = Page { after, rows_max: PAGE_ROWS };
        let domains = store.read_nearby(queries::domains(page)).await?;
        let Some(last) = domains.last() else { return Ok(quotas) };
        after = Some(last.name.as_str().to_owned());
        let limited = domains.iter().filter(|domain| domain.quota != Quota::default());
        quotas.extend(limited.map(|domain| (domain.id, domain.quota)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_fits_up_to_exact_quota() {
        let quota = Quota { bytes_max: Some(1000), messages_max: Some(10) };
        for (bytes, messages, size_bytes, expect) in [
            (0, 0, 1000, true),
            (0, 0, 1001, false),
            (900, 9, 100, true),
            (900, 9, 101, false),
            (900, 10, 1, false),
            (1000, 0, 0, false),
            (2000, 0, 0, false),
        ] {
            assert_eq!(fits(&quota, bytes, messages, size_bytes), expect, "{bytes} {messages} {bytes}");
        }
        assert!(fits(&Quota::default(), u64::MAX, u64::MAX, u64::MAX));
    }
}
