//! Schedules the garbage collection of blobs, and counts those that it has not deleted yet.
//!
//! Passes run slowly in the background. After a replica is deleted, a fast one starts at once, and the files are compacted.
//! A store that has ever deleted one also begins with a fast pass: a restart may have interrupted the last one.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use securanet_blob::{
    BlobError,
    collect::{Collector, Reachability},
    store::GRACE_MILLIS,
};
use securanet_gateway::{clock, listener::connection::Shutdown, model::GroupId};
use tokio::{
    task::{JoinError, spawn_blocking},
    time::{Instant, sleep},
};

use super::{BlobMaintenance, report};
use crate::cluster::inventory::LocalInventory;

/// Blobs that one step checks: some milliseconds of reading.
const STEP_ROWS: usize = 1000;
/// Pause between two steps.
const STEP_PAUSE: Duration = Duration::from_secs(2);
/// The same after the deletion of a replica, and while blobs are counted.
const FAST_STEP_PAUSE: Duration = Duration::from_millis(100);
/// Pause between two passes over all blobs.
const PASS_PAUSE: Duration = Duration::from_secs(600);
/// Deleted blobs leave unused space in files; after this much, the files are compacted.
const COMPACT_BYTES_MIN: u64 = 256 << 20;

/// The state of the collection between its passes.
struct Collection {
    maintenance: Arc<BlobMaintenance>,
    inventory: Arc<LocalInventory>,
    /// The groups of this store at the last check.
    groups: BTreeSet<GroupId>,
    /// Whether a replica was deleted since the last pass began.
    has_lost_replica: bool,
    /// When the grace period of the newest blobs of a deleted replica is over.
    grace_end: Option<Instant>,
    /// Bytes deleted since the last compaction.
    deleted_bytes: u64,
    is_compaction_due: bool,
}

impl BlobMaintenance {
    /// Deletes unreferenced blobs in small steps, until the node drains.
    pub(crate) async fn collect_until(self: Arc<Self>, inventory: Arc<LocalInventory>, shutdown: Shutdown) {
        let mut collection = Collection {
            groups: self.references.groups.ids().collect(),
            maintenance: self,
            inventory,
            has_lost_replica: false,
            grace_end: None,
            deleted_bytes: 0,
            is_compaction_due: false,
        };
        tokio::select! {
            () = shutdown.draining() => {}
            _ = collection.run() => {
                tracing::error!("garbage collection of blobs panicked and has stopped; restart the node");
            }
        }
    }
}

impl Collection {
    /// Returns only if a step panics.
    async fn run(&mut self) -> Result<(), JoinError> {
        let groups = self.maintenance.references.groups.clone();
        // A fast pass also reports a disk that cannot be read.
        if spawn_blocking(move || groups.has_deleted_replica().unwrap_or(true)).await? {
            self.note_lost_replica();
        }
        loop {
            let is_fast = std::mem::take(&mut self.has_lost_replica);
            let is_after_grace = self.grace_end.take_if(|end| *end <= Instant::now()).is_some();
            if !self.pass(is_fast).await? {
                continue;
            }
            self.count().await?;
            self.is_compaction_due |=
                self.deleted_bytes >= COMPACT_BYTES_MIN || self.deleted_bytes > 0 && (is_fast || is_after_grace);
            if self.is_compaction_due && self.maintenance.compact().await {
                (self.deleted_bytes, self.is_compaction_due) = (0, false);
            }
            let next = Instant::now() + PASS_PAUSE;
            while Instant::now() < next && !self.has_lost_replica {
                self.pause(STEP_PAUSE).await;
            }
        }
    }

    /// Waits, and then checks whether a replica was deleted.
    async fn pause(&mut self, pause: Duration) {
        sleep(pause).await;
        let groups = &self.maintenance.references.groups;
        let now: BTreeSet<GroupId> = groups.ids().collect();
        if !self.groups.is_subset(&now) {
            // Its log refers to blobs until the deletion is complete.
            groups.until_replica_changed().await;
            self.note_lost_replica();
        }
        self.groups = now;
    }

    fn note_lost_replica(&mut self) {
        self.has_lost_replica = true;
        self.grace_end = Some(Instant::now() + Duration::from_millis(GRACE_MILLIS));
    }

    /// Runs one pass; false if a slow one ended early for a fast one.
    async fn pass(&mut self, is_fast: bool) -> Result<bool, JoinError> {
        let mut collector = Collector::new(STEP_ROWS);
        let mut flushed = Instant::now();
        let mut pause = STEP_PAUSE;
        loop {
            self.pause(pause).await;
            if self.has_lost_replica && !is_fast {
                return Ok(false);
            }
            let own = self.maintenance.clone();
            // Suspects wait for a flush, which is rare on an idle store.
            if is_fast && flushed.elapsed() >= STEP_PAUSE {
                if let Err(error) = own.references.groups.flush().await {
                    tracing::warn!(%error, "state not flushed for the garbage collection of blobs, retrying");
                }
                flushed = Instant::now();
            }
            let step = spawn_blocking(move || {
                let done = collector.step(&own.blobs, &own.references, clock::now());
                (collector, done)
            });
            let (back, done) = step.await?;
            collector = back;
            report(&done);
            pause = if is_fast && done.is_ok() { FAST_STEP_PAUSE } else { STEP_PAUSE };
            let Ok(collected) = done else { continue };
            self.deleted_bytes += collected.stored_bytes;
            if collected.pass_ended {
                return Ok(true);
            }
        }
    }

    /// Counts the unreferenced blobs that a pass has left, mostly because of their grace period.
    async fn count(&mut self) -> Result<(), JoinError> {
        let groups = self.groups.clone();
        let (mut after, mut unreferenced) = (None, 0);
        while !self.has_lost_replica {
            let own = self.maintenance.clone();
            let page = spawn_blocking(move || {
                let page = own.blobs.list(after, STEP_ROWS)?;
                let named = own.references.reachable(&page)?;
                Ok::<_, BlobError>((page, named))
            });
            match page.await? {
                Ok((page, named)) => {
                    unreferenced += named.iter().filter(|is_named| !**is_named).count() as u64;
                    if page.len() < STEP_ROWS {
                        self.inventory.set_unreferenced_blobs(unreferenced, groups);
                        return Ok(());
                    }
                    after = page.last().copied();
                }
                Err(error) => {
                    tracing::warn!(%error, "unreferenced blobs not counted, retrying after the next pass");
                    return Ok(());
                }
            }
            self.pause(FAST_STEP_PAUSE).await;
        }
        Ok(())
    }
}
