//! Holds an append until every blob that its entries name is durable on this node.
//!
//! So an entry in this log means that its blobs are on this disk, and a majority that has the entry also has the
//! content. The gate is in front of openraft and not in the log, where it would delay the responses to heartbeats.
//! Missing blobs are fetched from the node that sent the append, or through the node of this site that fetches them for
//! the whole site ([`sources`]), or from another member if that copy is damaged or the node cannot be reached. There is
//! one fetch per blob, however many appends wait for it, and the number of fetches is limited ([`fetch`]). Content is
//! written to disk as it arrives, so that memory does not depend on its size, and exists only if its checksum matches
//! ([`frames`]).
//!
//! When the stores of a site have different shards, they agree on the one that fetches a blob ([`site`]).
//!
//! When no member can provide a blob, the append fails, and its sender retries.

mod fetch;
mod frames;
mod site;
mod sources;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use securanet_blob::{BlobError, BlobStore, Lease, intake::LEASE_MILLIS};
use securanet_model::{BlobId, GroupId};
pub(crate) use securanet_wire::replication::Urgency;
use tokio::time::Instant;

pub(crate) use self::frames::checksum;
pub(crate) use self::sources::{Distance, Holders, Source};
use self::{
    fetch::{Fetches, Permits},
    site::Claims,
};
use crate::{FatalHook, metric::GateMetrics, network::Network, runtime::spawn_blocking, settings::Clock};

/// The result of a fetch. An error is returned to those that wait, and is not remembered.
pub(crate) type Fetched = Result<(), FetchError>;

/// Why a blob could not be fetched.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum FetchError {
    /// The node does not have it.
    #[error("no member has it")]
    NotFound,
    /// The last copy that was found does not match its checksum.
    #[error("copy is damaged: {0}")]
    Damaged(String),
    /// A node could not be reached, or failed during the transfer.
    #[error("{0}")]
    Unreachable(String),
    /// It could not be stored.
    #[error("{0}")]
    Failed(String),
}

impl FetchError {
    /// Whether all members responded, and none has an intact copy.
    pub(crate) fn is_certain(&self) -> bool {
        matches!(self, Self::NotFound | Self::Damaged(_))
    }
}

/// Holds appends until their blobs are here. One for all groups of a node.
pub(crate) struct Gate {
    network: Network,
    blobs: Arc<BlobStore>,
    clock: Clock,
    fatal: FatalHook,
    permits: Permits,
    /// The fetches in progress.
    fetches: Mutex<Fetches>,
    /// Nodes of the same site that did not respond, and when.
    silent: Mutex<BTreeMap<String, Instant>>,
    /// The other stores of the cluster; empty while each store has each shard.
    stores: Mutex<Arc<Vec<String>>>,
    claims: Mutex<Claims>,
    gate_metrics: GateMetrics,
    awaited: Awaited,
}

/// Blobs and bytes that this node waits for. Clones share the counters.
#[derive(Clone, Default)]
struct Awaited {
    /// Blobs that appends wait for.
    blobs: Arc<AtomicU64>,
    /// Bytes that are still missing from all started fetches.
    bytes: Arc<AtomicU64>,
}

/// A contribution to such a counter, until it is dropped.
struct Part {
    sum: Arc<AtomicU64>,
    left: u64,
}

impl Part {
    fn of(sum: &Arc<AtomicU64>, left: u64) -> Self {
        sum.fetch_add(left, Ordering::Relaxed);
        Self { sum: sum.clone(), left }
    }

    /// Notes that this much has arrived.
    fn came(&mut self, much: u64) {
        let much = much.min(self.left);
        self.left -= much;
        self.sum.fetch_sub(much, Ordering::Relaxed);
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.left, Ordering::Relaxed);
    }
}

impl Gate {
    pub(crate) fn new(network: Network, blobs: Arc<BlobStore>, clock: Clock, fatal: FatalHook) -> Arc<Self> {
        Arc::new(Self {
            network,
            blobs,
            clock,
            fatal,
            permits: Permits::default(),
            fetches: Mutex::new(HashMap::new()),
            silent: Mutex::default(),
            stores: Mutex::default(),
            claims: Mutex::default(),
            gate_metrics: GateMetrics::new(),
            awaited: Awaited::default(),
        })
    }

    /// Blobs that appends wait for, and bytes that are still missing from all started fetches.
    pub(crate) fn awaited(&self) -> (u64, u64) {
        (self.awaited.blobs.load(Ordering::Relaxed), self.awaited.bytes.load(Ordering::Relaxed))
    }

    /// How many of these blobs are missing here.
    pub(crate) async fn count_missing(&self, blobs: Vec<BlobId>) -> Result<u64, String> {
        let store = self.blobs.clone();
        let counted = spawn_blocking(move || {
            blobs.into_iter().try_fold(0, |sum, blob| Ok::<_, BlobError>(sum + u64::from(!store.contains(blob)?)))
        });
        counted.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Holds an append until all blobs that it names are durable here.
    ///
    /// # Errors
    /// The reason why a blob could not be fetched.
    pub(crate) async fn pass(
        self: &Arc<Self>,
        holders: &Holders,
        group: GroupId,
        blobs: Vec<BlobId>,
    ) -> Result<(), String> {
        let missing = self.hold(blobs.clone()).await?;
        if !missing.is_empty() {
            self.gate_metrics.held(missing.len());
            tracing::debug!(%group, missing = missing.len(), "append waits for blobs");
        }
        self.complete(holders, blobs, missing, Urgency::Commit).await
    }

    /// Waits until blobs that no entry names yet are durable here.
    ///
    /// # Errors
    /// The reason why a blob could not be fetched.
    pub(crate) async fn have_ahead(self: &Arc<Self>, holders: &Holders, blobs: Vec<BlobId>) -> Result<(), String> {
        let missing = self.hold(blobs.clone()).await?;
        self.complete(holders, blobs, missing, Urgency::Ahead).await
    }

    /// Fetches the missing blobs, and makes all of them durable.
    async fn complete(
        self: &Arc<Self>,
        holders: &Holders,
        blobs: Vec<BlobId>,
        missing: Vec<BlobId>,
        urgency: Urgency,
    ) -> Result<(), String> {
        if !missing.is_empty() {
            let fetches = missing.into_iter().map(|blob| async move {
                let fetched = self.fetch(&holders.sources(blob), blob, urgency).await;
                fetched.map_err(|why| format!("blob {blob}: {why}"))
            });
            futures::future::try_join_all(fetches).await?;
            // A blob that was here before may have been deleted in the meantime, as it was not leased.
            if let Some(gone) = self.hold(blobs).await?.first() {
                return Err(format!("blob {gone} was deleted while others were fetched"));
            }
        }
        // Also one that was here already: it may not have been synced yet.
        self.sync().await
    }

    /// Protects blobs from garbage collection until the entry that names them does; returns those that are missing.
    pub(crate) async fn hold(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, String> {
        let store = self.blobs.clone();
        let lease = self.lease();
        let held = spawn_blocking(move || {
            let mut missing = Vec::new();
            for blob in blobs {
                if !store.hold(blob, lease)? {
                    missing.push(blob);
                }
            }
            Ok::<_, BlobError>(missing)
        });
        held.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    fn lease(&self) -> Lease {
        let now = (self.clock)();
        Lease { now, until: now.plus_millis(LEASE_MILLIS) }
    }

    /// Makes all written blobs durable; a disk failure ends the process.
    pub(crate) async fn sync(&self) -> Result<(), String> {
        let store = self.blobs.clone();
        let fatal = self.fatal.clone();
        let synced = spawn_blocking(move || {
            store.sync().inspect_err(|error| {
                if let BlobError::SyncFailed(error) = error {
                    fatal(error);
                }
            })
        });
        synced.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_or_aborted_bytes_are_no_longer_awaited() {
        let sum = Arc::new(AtomicU64::new(0));
        let (mut one, other) = (Part::of(&sum, 10), Part::of(&sum, 5));
        one.came(4);
        assert_eq!(sum.load(Ordering::Relaxed), 11);
        // More than was announced.
        one.came(9);
        drop((one, other));
        assert_eq!(sum.load(Ordering::Relaxed), 0);
    }
}
