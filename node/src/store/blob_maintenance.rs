//! Maintenance of the blob store: garbage collection of unreferenced blobs, and scrub.
//!
//! Both query the groups of this node for the blobs that they reference, on a thread that may block.

mod collection;

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use securanet_admin::{Finding, ScrubReport};
use securanet_blob::{
    BlobError, BlobStore,
    collect::{Collected, Reachability},
    keys::ContentKeys,
    scrub::{Fault, References, scrub},
};
use securanet_gateway::model::{
    BlobId, Freshness, GroupId, Query, StoreError,
    queries::{self, TypedQuery},
};
use securanet_kv::{KeyRange, KeyValue, KvError};
use securanet_raft::{Groups, Stores};
use tokio::runtime::Handle;

/// Garbage collection and scrub of this node's blobs.
pub(crate) struct BlobMaintenance {
    references: GroupReferences,
    blobs: Arc<BlobStore>,
    disk: Arc<dyn KeyValue>,
    keys: ContentKeys,
}

/// The blobs that the groups of this node reference.
#[derive(Clone)]
struct GroupReferences {
    groups: Groups,
    runtime: Handle,
}

fn group_error(error: &StoreError) -> BlobError {
    BlobError::Groups(error.to_string())
}

impl GroupReferences {
    fn query<T>(&self, group: GroupId, query: TypedQuery<Query, T>) -> Result<T, BlobError> {
        let response = self.runtime.block_on(self.groups.query(group, query.query, Freshness::Now));
        response.and_then(|(answer, _)| (query.unpack)(answer)).map_err(|error| group_error(&error))
    }
}

impl Reachability for GroupReferences {
    /// Last index of each group's log.
    type Position = BTreeMap<GroupId, u64>;

    fn is_replayed(&self) -> bool {
        self.groups.replayed()
    }

    fn reachable(&self, blobs: &[BlobId]) -> Result<Vec<bool>, BlobError> {
        self.groups.reachable(blobs).map_err(|error| group_error(&error))
    }

    fn position(&self) -> Result<Self::Position, BlobError> {
        Ok(self.groups.status().into_iter().map(|status| (status.group, status.last_log.unwrap_or(0))).collect())
    }

    /// Blobs of log entries that are not purged count as referenced already, so it only waits for the flush.
    fn is_settled(&self, position: &Self::Position) -> Result<bool, BlobError> {
        let flushed = |group: &GroupId, index: u64| {
            let status = self.groups.status().into_iter().find(|status| status.group == *group);
            status.is_none_or(|status| status.flushed.unwrap_or(0) >= index)
        };
        Ok(position.iter().all(|(group, &index)| flushed(group, index)))
    }
}

impl References for GroupReferences {
    fn groups(&self) -> Vec<GroupId> {
        let all = self.groups.status().into_iter().map(|status| status.group);
        all.filter(|group| *group != GroupId::DIRECTORY).collect()
    }

    fn named(&self, group: GroupId, after: Option<BlobId>, rows_max: usize) -> Result<Vec<BlobId>, BlobError> {
        let rows_max = u32::try_from(rows_max).unwrap_or(u32::MAX);
        // The blobs of a replica that was deleted meanwhile need not be here.
        if !self.groups.has(group) {
            return Ok(Vec::new());
        }
        self.query(group, queries::blobs(after, rows_max))
    }

    fn is_named(&self, group: GroupId, blob: BlobId) -> Result<bool, BlobError> {
        Ok(self.groups.has(group) && self.query(group, queries::blobs_reachable(vec![blob]))?.first() == Some(&true))
    }
}

impl BlobMaintenance {
    /// For these groups and blobs. Must be called inside a runtime.
    pub(crate) fn new(groups: Groups, stores: &Stores, keys: ContentKeys) -> Arc<Self> {
        let references = GroupReferences { groups, runtime: Handle::current() };
        Arc::new(Self { references, blobs: stores.blobs.clone(), disk: stores.blob.clone(), keys })
    }

    /// Frees the space of deleted blobs; returns whether that succeeded.
    async fn compact(&self) -> bool {
        let disk = self.disk.clone();
        let compacted = tokio::task::spawn_blocking(move || disk.compact(&KeyRange::prefix(Vec::new()))).await;
        match &compacted {
            Ok(Ok(())) => tracing::info!("blob files compacted"),
            Ok(Err(error @ KvError::NoSpace { .. })) => {
                tracing::warn!(%error, "space of deleted blobs not freed, retrying after the next pass; free some space")
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "compaction of blob files failed, retrying after the next pass")
            }
            Err(error) => tracing::error!(%error, "compaction of blob files panicked; restart the node"),
        }
        matches!(compacted, Ok(Ok(())))
    }

    /// Verifies every blob and every reference.
    pub(crate) async fn scrub(self: &Arc<Self>) -> anyhow::Result<ScrubReport> {
        let own = self.clone();
        let report = tokio::task::spawn_blocking(move || {
            let hasher = |tenant| Some(own.keys.blob_hasher(tenant));
            scrub(&own.blobs, &own.references, &hasher, &mut |_| ControlFlow::Continue(()))
        });
        let report = report.await??;
        tracing::info!(blobs = report.blobs, damaged = report.damaged, missing = report.missing, "scrub finished");
        let finding = |finding: &securanet_blob::scrub::Finding| Finding {
            blob: finding.blob.to_string(),
            problem: match &finding.fault {
                Fault::Damaged { what } => format!("damaged: {what}"),
                Fault::Missing { group } => format!("missing, but group {group} references it"),
            },
        };
        Ok(ScrubReport {
            blobs_verified: report.blobs,
            references_verified: report.references,
            findings: report.damaged + report.missing,
            first_findings: report.findings.iter().map(finding).collect(),
        })
    }
}

/// Counts and logs the result of a step.
fn report(done: &Result<Collected, BlobError>) {
    match done {
        Ok(collected) => {
            metrics::counter!("securanet_blobs_collected_total").increment(collected.blobs);
            if collected.blobs > 0 {
                tracing::info!(blobs = collected.blobs, bytes = collected.stored_bytes, "unreferenced blobs deleted");
            }
        }
        Err(error) if error.is_fatal() => {
            tracing::error!(%error, "sync to disk failed: aborting; acknowledged mail is safe; check the disk, then restart");
            std::process::abort();
        }
        Err(error) => {
            tracing::warn!(%error, "garbage collection of blobs failed, retrying");
        }
    }
}
