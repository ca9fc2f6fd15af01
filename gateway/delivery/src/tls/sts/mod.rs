//! MTA-STS (RFC 8461): a domain without DNSSEC publishes its mail hosts over HTTPS and requires TLS for them.
//!
//! A known policy applies until it expires, even if its record or its web server disappears. Otherwise an attacker who
//! suppresses them could disable TLS.

mod directory;
mod fetch;
pub mod grammar;
mod memory;
mod refetch;
#[cfg(test)]
mod tests;

use std::{path::Path, sync::Arc, time::Duration};

use quick_cache::sync::Cache;
use securanet_gateway::clock;
use tokio::time::Instant;

pub use directory::DirectoryMemory;
use fetch::Fetcher;
pub use grammar::{Mode, StsPolicy};
pub use memory::{PolicyMemory, ProcessMemory, StoredPolicy};
use refetch::Refetches;

use crate::{
    dns::Dns,
    route::Reach,
    settings::SettingsError,
    tls::TlsClient,
    tls_report::{Subject, failure},
};

/// RFC 8461 3.3 suggests a time limit of one minute.
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of domains whose failed fetch is remembered.
const FAILURES_MAX: usize = 10_000;

/// Finds the policies of domains. Cheap to clone.
#[derive(Clone)]
pub struct Sts {
    policies: Arc<Policies>,
    refetches: Arc<Refetches>,
}

/// The stored policies and the means to fetch others.
struct Policies {
    fetcher: Fetcher,
    memory: Arc<dyn PolicyMemory>,
    /// Time until which a domain's policy is not fetched again.
    failed: Cache<String, Instant>,
}

/// A policy to fetch.
struct Wanted {
    dns: Dns,
    domain: String,
    /// The id in its TXT record.
    id: String,
    reach: Reach,
    /// Counts a failure.
    subject: Option<Subject>,
}

impl Sts {
    /// `roots` is a PEM file of trusted certificate authorities, by default those of the system.
    ///
    /// # Errors
    /// [`SettingsError`] if it cannot be read.
    pub fn new(roots: Option<&Path>, memory: Arc<dyn PolicyMemory>) -> Result<Self, SettingsError> {
        Self::with(roots, memory, 443, FETCH_TIMEOUT)
    }

    fn with(
        roots: Option<&Path>,
        memory: Arc<dyn PolicyMemory>,
        port: u16,
        timeout: Duration,
    ) -> Result<Self, SettingsError> {
        let fetcher = Fetcher { tls: Arc::new(TlsClient::new(roots)?), port, timeout };
        let policies = Arc::new(Policies { fetcher, memory, failed: Cache::new(FAILURES_MAX) });
        Ok(Self { policies, refetches: Arc::default() })
    }

    /// The current policy of a domain (RFC 8461 5.1). A known policy is returned at once, and a newer one is fetched in
    /// the background (3.3). Only without a known policy does the message wait for the fetch. Failures are counted on
    /// `subject`.
    pub(crate) async fn find(
        &self,
        dns: &Dns,
        domain: &str,
        reach: &Reach,
        subject: Option<Subject>,
    ) -> Option<StsPolicy> {
        let now = clock::now();
        let known = self.policies.memory.get(domain).await.filter(|known| known.is_valid(now));
        let Some(id) = self.announced(dns, domain).await else { return known.map(|known| known.policy) };
        if known.as_ref().is_some_and(|known| known.id == id && !known.needs_refresh(now))
            || self.policies.has_failed(domain)
        {
            return known.map(|known| known.policy);
        }
        let dns = dns.clone();
        let reach = reach.clone();
        let wanted = Wanted { dns, domain: domain.to_owned(), id, reach, subject };
        let Some(known) = known else { return self.policies.fetch(wanted).await };
        let policies = self.policies.clone();
        self.refetches.begin(domain, async move { drop(policies.fetch(wanted).await) });
        Some(known.policy)
    }

    async fn announced(&self, dns: &Dns, domain: &str) -> Option<String> {
        match dns.texts(&format!("_mta-sts.{domain}")).await {
            Ok(records) => grammar::id(&records),
            Err(error) => {
                tracing::debug!(domain, %error, "MTA-STS record lookup failed");
                None
            }
        }
    }
}

impl Policies {
    /// Whether a recent fetch has failed.
    fn has_failed(&self, domain: &str) -> bool {
        self.failed.get(domain).is_some_and(|until| until > Instant::now())
    }

    /// Fetches and stores a policy. The time limits are those of the fetcher and of the store.
    async fn fetch(&self, wanted: Wanted) -> Option<StsPolicy> {
        let Wanted { dns, domain, id, reach, subject } = wanted;
        let fetched = clock::now();
        match self.fetcher.fetch(&dns, &domain, &reach).await {
            Ok(policy) => {
                self.memory.put(&domain, StoredPolicy { id, policy: policy.clone(), fetched }).await;
                Some(policy)
            }
            Err((result, why)) => {
                tracing::info!(domain, why, "MTA-STS policy fetch failed");
                if let Some(subject) = subject {
                    subject.failed(failure(result, "", (None, None), &why));
                }
                self.failed.insert(domain, Instant::now() + memory::FETCH_PAUSE);
                None
            }
        }
    }
}
