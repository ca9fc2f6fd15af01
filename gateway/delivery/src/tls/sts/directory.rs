//! Stores MTA-STS policies in the directory group, with a cache in this process. All gateways share the fetched
//! policies, also after a restart (RFC 8461 10.2: a cached policy protects against an attacker who suppresses the
//! record or the host).
//!
//! The cache of this process comes first. The directory group is queried only for policies that are not in it, and
//! updated with new ones. If it does not respond, delivery continues without it, and a warning is logged.

use std::time::Duration;

use futures::future::BoxFuture;
use quick_cache::sync::Cache;
use securanet_gateway::{
    clock,
    model::{
        DomainName,
        directory::{DirectoryCommand, DirectoryReply},
        queries,
        sts::{STS_POLICY_BYTES_MAX, StsPolicyRow},
    },
    store::client::StoreClient,
};
use tokio::time::{Instant, timeout};

use super::{
    grammar::StsPolicy,
    memory::{PolicyMemory, ProcessMemory, StoredPolicy},
};

/// Time limit for a query, because mail waits for it.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for storing a policy: twice the usual time of a commit on slow links.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a missing policy is remembered; another gateway may fetch one in the meantime.
const ABSENT_FOR: Duration = Duration::from_secs(60);

/// Stores policies in this process and in the directory group.
pub struct DirectoryMemory {
    client: StoreClient,
    process: ProcessMemory,
    /// Domains without a policy in the directory group, with the end of that knowledge.
    absent: Cache<String, Instant>,
}

impl DirectoryMemory {
    /// `domains_max`: policies cached in this process.
    #[must_use]
    pub fn new(client: StoreClient, domains_max: usize) -> Self {
        Self { client, process: ProcessMemory::new(domains_max), absent: Cache::new(domains_max.max(1)) }
    }

    async fn query(&self, domain: &str) -> Option<StoredPolicy> {
        let name = DomainName::parse(domain).ok()?;
        if self.absent.get(domain).is_some_and(|until| until > Instant::now()) {
            return None;
        }
        let asked = self.client.read_nearby(queries::sts_policy(name));
        let row = match timeout(QUERY_TIMEOUT, asked).await {
            Ok(Ok(row)) => row,
            failed => {
                tracing::warn!(domain, ?failed, "stored MTA-STS policy unavailable, directory group query failed");
                return None;
            }
        };
        let stored = row.and_then(|row| read(&row)).filter(|known| known.is_valid(clock::now()));
        match &stored {
            Some(known) => self.process.put(domain, known.clone()).await,
            None => self.absent.insert(domain.to_owned(), Instant::now() + ABSENT_FOR),
        }
        stored
    }

    async fn store(&self, domain: &str, stored: StoredPolicy) {
        let Ok(name) = DomainName::parse(domain) else { return };
        let text = stored.policy.text();
        if text.len() > STS_POLICY_BYTES_MAX {
            tracing::warn!(domain, bytes = text.len(), "MTA-STS policy too long to store, kept in this process only");
            return;
        }
        let row = StsPolicyRow {
            domain: name,
            id: stored.id,
            text,
            fetched: stored.fetched,
            max_age_seconds: stored.policy.max_age_seconds,
        };
        match timeout(STORE_TIMEOUT, self.client.directory(DirectoryCommand::PutStsPolicy(row))).await {
            Ok(Ok(DirectoryReply::Done)) => {}
            failed => tracing::warn!(domain, ?failed, "MTA-STS policy not stored, kept in this process only"),
        }
    }
}

fn read(row: &StsPolicyRow) -> Option<StoredPolicy> {
    let policy = StsPolicy::parse(row.text.as_bytes())?;
    Some(StoredPolicy { id: row.id.clone(), policy, fetched: row.fetched })
}

impl PolicyMemory for DirectoryMemory {
    fn get<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Option<StoredPolicy>> {
        Box::pin(async move {
            match self.process.get(domain).await.filter(|known| known.is_valid(clock::now())) {
                Some(known) => Some(known),
                None => self.query(domain).await,
            }
        })
    }

    /// Updates the directory group only if the policy has changed or half of the old one's lifetime has passed.
    fn put<'a>(&'a self, domain: &'a str, stored: StoredPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let before = self.process.get(domain).await;
            self.process.put(domain, stored.clone()).await;
            let same = |before: &StoredPolicy| before.id == stored.id && before.policy == stored.policy;
            if before.is_none_or(|before| !same(&before) || before.needs_refresh(stored.fetched)) {
                self.store(domain, stored).await;
            }
        })
    }
}
