//! DMARC aggregate reports (RFC 9990): those that we send, and the summary of those that we receive.
//!
//! Each gateway adds its counts to the directory group once a minute. After the day, one gateway claims each report and
//! queues it. If it fails in between, another one does so an hour later; the queue accepts a report once.

mod document;
mod summary;

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use securanet_gateway::{
    clock,
    listener::connection::Shutdown,
    mail::{inspection::is_within, notice},
    model::{
        Address, DomainName, Freshness, GroupId, StoreError, TenantId,
        directory::DirectoryReply,
        dmarc_report::{DmarcCounts, REPORT_ROWS_MAX},
        outbound::Acceptance,
        protection::ProtectionCommand,
        queries,
    },
    store::client::{StoreClient, request_id},
};
use tokio::time::{sleep, timeout};

pub use self::summary::{Source, Summary};
use crate::{Checks, Resolver, Temporary, authentication::is_same_organisation};

const FIRST_PAUSE: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_secs(60);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Domains that are counted in one interval.
const DOMAINS_MAX: usize = 2000;
/// The tenant that owns messages to remote domains, as long as there is only one.
const TENANT: TenantId = TenantId::new(1);

/// The counts of this gateway since the last interval.
#[derive(Default)]
pub(crate) struct Tally(Mutex<BTreeMap<(u32, DomainName), DmarcCounts>>);

impl Tally {
    pub(crate) fn add(&self, counts: DmarcCounts) {
        let mut all = self.0.lock();
        let key = (counts.day, counts.domain.clone());
        if let Some(known) = all.get_mut(&key) {
            counts.rows.iter().for_each(|(row, messages)| known.add(row, *messages));
        } else if all.len() < DOMAINS_MAX {
            all.insert(key, counts);
        }
    }

    /// The counts for one command.
    fn take(&self) -> Vec<DmarcCounts> {
        let mut all = self.0.lock();
        let mut taken = Vec::new();
        let mut rows = 0;
        while rows < REPORT_ROWS_MAX
            && let Some((_, counts)) = all.pop_first()
        {
            rows += counts.rows.len();
            taken.push(counts);
        }
        taken
    }
}

/// Stores the counts of a gateway and sends reports.
pub struct Reporter {
    /// The checks that count.
    pub checks: Checks,
    /// The store.
    pub client: StoreClient,
    /// The organisation that reports.
    pub organization: String,
    /// The author of the reports.
    pub from: Address,
}

impl Reporter {
    /// Runs until the node drains, then stores the last counts.
    pub async fn run(self, shutdown: Shutdown) {
        let repeat = async {
            sleep(FIRST_PAUSE).await;
            loop {
                if self.client.supports_protection()
                    && let Err(error) = async { self.store_counts().await.and(self.send_due().await) }.await
                {
                    tracing::info!(%error, "DMARC reports postponed");
                }
                sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = shutdown.draining() => {}
            () = repeat => {}
        }
        drop(timeout(DRAIN_TIMEOUT, self.store_counts()).await);
    }

    /// Counts whose command fails are lost: a report may be incomplete, but never counts twice.
    async fn store_counts(&self) -> Result<(), StoreError> {
        loop {
            let counts = self.checks.0.tally.take();
            if counts.is_empty() {
                return Ok(());
            }
            self.client.directory(ProtectionCommand::CountDmarc(*request_id().bytes(), counts).into()).await?;
        }
    }

    async fn send_due(&self) -> Result<(), StoreError> {
        for (day, domain) in self.client.read_as(queries::dmarc_reports_due(clock::now()), Freshness::Any).await? {
            if self.client.directory(ProtectionCommand::TakeDmarcReport(day, domain.clone()).into()).await?
                != DirectoryReply::Done
            {
                continue;
            }
            if let Some(report) = self.client.read(queries::dmarc_report(day, domain.clone())).await?
                && let Ok(recipients) = self.recipients(&report.counts).await
            {
                self.send(&report.counts, &recipients).await?;
                self.client.directory(ProtectionCommand::SettleDmarcReport(day, domain).into()).await?;
            }
        }
        Ok(())
    }

    /// The addresses of the record. One in another organisational domain must have agreed to get the reports (RFC 9990 4).
    async fn recipients(&self, counts: &DmarcCounts) -> Result<Vec<Address>, Temporary> {
        let mut recipients = Vec::new();
        for address in document::addresses(counts) {
            let host = address.domain().as_str();
            let domain = counts.domain.as_str();
            let consent = format!("{domain}._report._dmarc.{host}");
            if is_within(host, domain)
                || is_same_organisation(&self.checks.0.dns, domain, host).await?
                || self.checks.0.dns.text_records(&consent).await?.iter().any(|text| text.starts_with(b"v=DMARC1"))
            {
                recipients.push(address);
            }
        }
        Ok(recipients)
    }

    async fn send(&self, counts: &DmarcCounts, recipients: &[Address]) -> Result<(), StoreError> {
        // Only the first shards: they are not restricted, and a repeated report must meet its duplicate key.
        let shards = self.client.read_cluster().await?.shards.max(1);
        let group = GroupId::new(1 + counts.domain.as_str().bytes().map(u32::from).sum::<u32>() % shards);
        for to in recipients {
            let text = document::message(counts, &self.organization, &self.from, to);
            let mut sink = self.client.store().put_in(group, None, TENANT, Vec::new(), None, false).await?;
            sink.write(text.map_err(|error| StoreError::Internal(error.to_string()))?.as_bytes()).await?;
            let id = format!("DMARC report {} {} {to}", counts.day, counts.domain);
            let outbound = vec![notice::report(sink.finish().await?.message, to, &id)];
            notice::accept(&self.client, group, Acceptance { fan_out: Vec::new(), outbound }).await?;
            tracing::info!(domain = %counts.domain, day = counts.day, %to, "DMARC report queued");
        }
        Ok(())
    }
}
