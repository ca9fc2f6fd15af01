//! The three key-value stores of a node.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use securanet_blob::BlobStore;
use securanet_kv::{
    KeyValue,
    memory::MemoryStore,
    rocks::{Profile, RocksStore},
};

use crate::{
    RaftError,
    log::{CheckedLog, LostWrites},
};

/// Twice the size of what is written between two flushes of the state: entries are then purged before they leave
/// memory, and the log is written only to its WAL.
const LOG_BUFFER_BYTES: usize = 64 * 1024 * 1024;

/// The default size of the three block caches together: 128 MiB.
pub const CACHE_BYTES: usize = 128 * 1024 * 1024;
/// The smallest size that [`Stores::open`] divides exactly; below, the log and the blobs keep 1 MiB each.
pub const CACHE_BYTES_MIN: usize = 16 * 1024 * 1024;

/// The profiles of `log`, `state` and `blob`.
///
/// Almost all of the cache belongs to the state: each command and each query reads it. A node reads its own log only at
/// start (entries stay in memory until they are applied). Of the blobs, only the small rows are worth caching: chunks
/// are read once, in order, and are in the page cache of the system.
fn profiles(cache_bytes: usize) -> [Profile; 3] {
    let log_bytes = cache_bytes / 16;
    let blob_bytes = cache_bytes / 8;
    [
        Profile::log().with_write_buffer_bytes(LOG_BUFFER_BYTES).with_cache_bytes(log_bytes),
        Profile::state().with_cache_bytes(cache_bytes - log_bytes - blob_bytes),
        Profile::blob().with_cache_bytes(blob_bytes),
    ]
}

/// The data of a node on disk: the log and the state of all groups, and blobs.
#[derive(Clone)]
pub struct Stores {
    /// The Raft log of all groups.
    pub log: Arc<dyn KeyValue>,
    /// The tables of all groups.
    pub state: Arc<dyn KeyValue>,
    /// The store of the blobs.
    pub blob: Arc<dyn KeyValue>,
    /// The blobs in that store. One object for the whole node, as it has the leases and pins.
    pub blobs: Arc<BlobStore>,
    lost_writes: Option<LostWrites>,
    synced_writes: Arc<AtomicU64>,
}

impl Stores {
    /// Opens (or creates) `log`, `state` and `blob` in a data directory; their block caches share `cache_bytes`. A log
    /// that has lost synced writes is opened too, see [`Stores::lost_writes`].
    ///
    /// # Errors
    /// [`RaftError::Kv`]: the directory cannot be used, another process has it open, or its data is damaged.
    pub fn open(directory: &Path, cache_bytes: usize) -> Result<Self, RaftError> {
        let [log, state, blob] = profiles(cache_bytes);
        let open = |name, profile| -> Result<Arc<dyn KeyValue>, RaftError> {
            Ok(Arc::new(RocksStore::open(directory.join(name), profile)?))
        };
        if !directory.join("state").exists() {
            // The data was removed, and what the file says with it.
            CheckedLog::forget(directory)?;
        }
        let (log, lost_writes) = CheckedLog::open(open("log", log)?, directory)?;
        let synced_writes = log.durable();
        let stores = Self::over(Arc::new(log), open("state", state)?, open("blob", blob)?);
        Ok(Self { lost_writes, synced_writes, ..stores })
    }

    /// The synced writes that the log had lost when it was opened. Its groups must not run then, because they may have
    /// forgotten entries and votes: [`Groups::open`](crate::Groups::open) refuses them, and
    /// [`recover`](crate::recover::recover) accepts the loss.
    #[must_use]
    pub fn lost_writes(&self) -> Option<LostWrites> {
        self.lost_writes
    }

    /// Reads the number of the log's synced writes since it was created, without keeping it open. The number never
    /// falls, unless the data directory is replaced by an older copy.
    pub fn synced_writes(&self) -> impl Fn() -> u64 + Send + Sync + use<> {
        let number = self.synced_writes.clone();
        move || number.load(Ordering::Relaxed)
    }

    /// Stores in memory, for tests and simulation.
    #[must_use]
    pub fn in_memory() -> Self {
        Self::over(Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new()))
    }

    /// Uses stores that are already open.
    #[must_use]
    pub fn over(log: Arc<dyn KeyValue>, state: Arc<dyn KeyValue>, blob: Arc<dyn KeyValue>) -> Self {
        let blobs = Arc::new(BlobStore::new(blob.clone()));
        Self { log, state, blob, blobs, lost_writes: None, synced_writes: Arc::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caches_share_their_size_and_the_state_has_most_of_it() {
        for cache_bytes in [CACHE_BYTES_MIN, 100_000_001, CACHE_BYTES, 8 << 30] {
            let [log, state, blob] = profiles(cache_bytes).map(|profile| profile.cache_bytes());
            assert_eq!(log + state + blob, cache_bytes);
            assert!(state > cache_bytes * 3 / 4 && log < blob, "{log} {state} {blob}");
        }
    }
}
