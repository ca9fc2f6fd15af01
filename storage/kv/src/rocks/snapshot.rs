//! A snapshot that owns its database handle, so that it may outlive the store's handle.
//!
//! RocksDB's snapshot borrows its database. `self_cell` keeps both together and drops them in the right order, without
//! unsafe code in this workspace.

use std::sync::Arc;

use rocksdb::{DB, ReadOptions, Snapshot};
use self_cell::self_cell;

use super::{StorePath, bounded, is_empty, walk};
use crate::port::{Direction, KeyRange, KvError, Read, Visit};

/// A snapshot with the options for reading single keys from it.
struct View<'a> {
    // Declared before the snapshot, because it points to it and must be dropped first.
    read: ReadOptions,
    snapshot: Snapshot<'a>,
}

self_cell!(
    struct Pinned {
        owner: Arc<DB>,
        #[not_covariant]
        dependent: View,
    }
);

/// The state of the store at one moment. Taking it is O(1); while it exists, RocksDB keeps its data.
pub(super) struct RocksSnapshot {
    pinned: Pinned,
    path: StorePath,
    /// Whether scans add the blocks that they read to the cache.
    fills_cache: bool,
}

impl RocksSnapshot {
    pub(super) fn new(db: Arc<DB>, path: StorePath) -> Self {
        let pinned = Pinned::new(db, |db| {
            let snapshot = db.snapshot();
            let mut read = ReadOptions::default();
            read.set_snapshot(&snapshot);
            View { read, snapshot }
        });
        Self { pinned, path, fills_cache: true }
    }

    pub(super) fn without_caching(self) -> Self {
        Self { fills_cache: false, ..self }
    }
}

impl Read for RocksSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let value = self.pinned.with_dependent(|db, view| {
            let value = db.get_pinned_opt(key, &view.read)?;
            Ok(value.map(|value| value.to_vec()))
        });
        value.map_err(|error: rocksdb::Error| self.path.error(&error))
    }

    fn visit(&self, range: &KeyRange, direction: Direction, each: Visit<'_>) -> Result<(), KvError> {
        if is_empty(range) {
            return Ok(());
        }
        let mut options = bounded(range);
        options.fill_cache(self.fills_cache);
        self.pinned
            .with_dependent(|_, view| walk(view.snapshot.raw_iterator_opt(options), direction, each))
            .map_err(|error| self.path.error(&error))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a panic in a test is the failure")]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    use tempfile::TempDir;

    use super::*;
    use crate::{
        port::{Durability, KeyValue, WriteBatch},
        rocks::{Profile, RocksStore},
    };

    #[test]
    fn scan_for_a_copy_adds_no_rows_to_the_cache() {
        const ROWS: usize = 10_000;
        let directory = TempDir::new().unwrap();
        let store = RocksStore::open(directory.path(), Profile::state()).unwrap();
        let mut batch = WriteBatch::new();
        (0..ROWS).for_each(|number| batch.put(number.to_be_bytes(), [7; 100]));
        store.write(batch, Durability::Volatile).unwrap();
        store.flush().unwrap();

        set_perf_stats(PerfStatsLevel::EnableCount);
        let blocks_read = |view: Box<dyn Read>| {
            let mut counted = PerfContext::default();
            counted.reset();
            assert_eq!(view.scan(&KeyRange::new([], [0xff]), Direction::Forward, usize::MAX).unwrap().len(), ROWS);
            counted.metric(PerfMetric::BlockReadCount)
        };
        let counts = [store.snapshot_for_copying(), store.snapshot(), store.snapshot()].map(blocks_read);
        set_perf_stats(PerfStatsLevel::Disable);
        let [copy, first, second] = counts;
        assert!(copy > 100 && first > 100 && second == 0, "{counts:?}");
    }
}
