//! The three uses of a store on a node, and the RocksDB options for each.
//!
//! The options affect memory, CPU and disk wear, never the stored data: a store may be opened with other sizes of cache
//! or buffer at any time.

use std::ffi::c_int;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, LogLevel, LruCacheOptions,
    Options,
};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

const CACHE_SHARD_BYTES_MIN: usize = 4 * MIB;
/// Enough shards that threads rarely wait for each other.
const CACHE_SHARDS_MAX: usize = 16;

/// The use of a store, with its memory limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Profile {
    job: Job,
    cache_bytes: usize,
    write_buffer_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Job {
    Log,
    State,
    Blob,
}

impl Job {
    /// The jobs of a node, one store each.
    pub(super) const ALL: [Self; 3] = [Self::Log, Self::State, Self::Blob];

    /// Compactions of this store that may run at the same time. Blobs have a second one: collecting the garbage of their
    /// files takes minutes, and meanwhile the small tables of new blobs must be merged, or else writes stop.
    pub(super) const fn compactions(self) -> c_int {
        match self {
            Self::Log | Self::State => 1,
            Self::Blob => 2,
        }
    }
}

impl Profile {
    /// The Raft log of all groups: written once with the WAL, rarely read, soon removed by range.
    #[must_use]
    pub const fn log() -> Self {
        Self { job: Job::Log, cache_bytes: 8 * MIB, write_buffer_bytes: 16 * MIB }
    }

    /// The tables of all groups: small rows, read often, written without the WAL ([`crate::Durability::Volatile`]).
    #[must_use]
    pub const fn state() -> Self {
        Self { job: Job::State, cache_bytes: 64 * MIB, write_buffer_bytes: 32 * MIB }
    }

    /// Message content: chunks of up to 1 MiB in files separate from the tables, written once. A large delivery needs
    /// memory for the two write buffers of 2 MiB in addition to the message itself.
    #[must_use]
    pub const fn blob() -> Self {
        Self { job: Job::Blob, cache_bytes: 16 * MIB, write_buffer_bytes: 2 * MIB }
    }

    /// Sets the size of the block cache, which also contains indexes and filters. At least 1 MiB.
    #[must_use]
    pub const fn with_cache_bytes(mut self, cache_bytes: usize) -> Self {
        self.cache_bytes = if cache_bytes < MIB { MIB } else { cache_bytes };
        self
    }

    /// Size of the block cache in bytes.
    #[must_use]
    pub const fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Sets the size of a write buffer; a blob store has up to two, other stores up to three. At least 1 MiB.
    #[must_use]
    pub const fn with_write_buffer_bytes(mut self, write_buffer_bytes: usize) -> Self {
        self.write_buffer_bytes = if write_buffer_bytes < MIB { MIB } else { write_buffer_bytes };
        self
    }

    /// Whether large values are in separate files, which compaction alone does not shrink.
    pub(super) fn has_blob_files(&self) -> bool {
        self.job == Job::Blob
    }

    pub(super) fn options(&self) -> Options {
        let mut options = self.common();
        match self.job {
            Job::Log => log(&mut options),
            Job::State => state(&mut options),
            Job::Blob => blob(&mut options),
        }
        options.set_block_based_table_factory(&self.tables());
        options
    }

    fn common(&self) -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_write_buffer_size(self.write_buffer_bytes);
        // RocksDB uses a quarter of the jobs for flushes, but at least one: here it is one.
        options.set_max_background_jobs(1 + self.job.compactions());
        // By default RocksDB keeps every file open. 256 tables of 64 MiB are 16 GiB of open tables.
        options.set_max_open_files(256);
        // One writer writes for all that wait; the others sleep at once instead of spinning for 100 us.
        options.set_enable_write_thread_adaptive_yield(false);
        // Syncs large files in steps, so that a flush at their end does not delay syncs of the log.
        options.set_bytes_per_sync(MIB as u64);
        // After a power failure, the WAL is read up to its first gap; synced data lies before it.
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_skip_stats_update_on_db_open(true);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options.set_max_manifest_file_size(16 * MIB);
        // RocksDB's own log file, at most 3 MiB in total.
        options.set_log_level(LogLevel::Warn);
        options.set_keep_log_file_num(3);
        options.set_max_log_file_size(MIB);
        options
    }

    fn tables(&self) -> BlockBasedOptions {
        let mut tables = BlockBasedOptions::default();
        tables.set_block_cache(&self.cache());
        // Indexes and filters count towards the cache, so that its size limits all memory for reading.
        tables.set_cache_index_and_filter_blocks(true);
        tables.set_pin_l0_filter_and_index_blocks_in_cache(true);
        match self.job {
            Job::Log => tables.set_block_size(32 * KIB),
            // Ten bits per key: one lookup in a hundred for a missing key reads a block.
            Job::State | Job::Blob => {
                tables.set_bloom_filter(10.0, false);
                tables.set_optimize_filters_for_memory(true);
                // The filter of a table with a million rows has 1.2 MiB. A lookup reads and caches only a small part of it.
                tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
                tables.set_partition_filters(true);
                tables.set_metadata_block_size(4 * KIB);
            }
        }
        if self.job == Job::State {
            tables.set_block_size(8 * KIB);
        }
        tables
    }

    /// The block cache. A block larger than a shard of the cache is never cached: each lookup would read it again, and earlier
    /// releases wrote the filter of a table as one block of up to some MiB.
    fn cache(&self) -> Cache {
        let shards = (self.cache_bytes / CACHE_SHARD_BYTES_MIN).clamp(1, CACHE_SHARDS_MAX);
        let mut options = LruCacheOptions::default();
        options.set_capacity(self.cache_bytes);
        options.set_num_shard_bits(shards.ilog2().cast_signed());
        Cache::new_lru_cache_opts(&options)
    }
}

fn log(options: &mut Options) {
    options.set_max_write_buffer_number(3);
    // WAL files are not recycled. Recycling would make each sync on ext4 a third faster (0.10 instead of 0.17 ms) for
    // the disk space of one more file, but recovery would have to distinguish old from new records in the same file.
    // Entries are mostly compressed content already: lz4 compresses the rest.
    options.set_compression_type(DBCompressionType::Lz4);
}

fn state(options: &mut Options) {
    options.set_max_write_buffer_number(3);
    options.set_atomic_flush(true);
    // A delivery looks up several keys that do not exist (duplicates, thread, request). A filter saves searching the write
    // buffers for them. It has ten bits for each row of 64 bytes.
    options.set_memtable_prefix_bloom_ratio(0.02);
    options.set_memtable_whole_key_filtering(true);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_bottommost_compression_type(DBCompressionType::Zstd);
}

fn blob(options: &mut Options) {
    options.set_max_write_buffer_number(2);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_wal_bytes_per_sync(MIB as u64);
    options.set_enable_blob_files(true);
    options.set_min_blob_size(4 * KIB as u64);
    options.set_blob_file_size(64 * MIB as u64);
    // Chunks are already compressed.
    options.set_blob_compression_type(DBCompressionType::None);
    // RocksDB selects files for garbage collection by age, not by their share of garbage, and would rewrite a large
    // part of the store in every compaction (our keys are hashes). So it is enabled only during explicit compaction.
    options.set_enable_blob_gc(false);
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a panic in a test is the failure")]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    use tempfile::TempDir;

    use super::{MIB, Profile};
    use crate::{
        port::{Durability, KeyRange, KeyValue, Read, WriteBatch},
        rocks::RocksStore,
    };

    #[test]
    fn lookup_of_a_missing_key_does_not_search_the_write_buffer() {
        let directory = TempDir::new().unwrap();
        let store = RocksStore::open(directory.path(), Profile::state()).unwrap();
        let mut batch = WriteBatch::new();
        (0..1_000_u64).for_each(|number| batch.put((2 * number).to_be_bytes(), []));
        store.write(batch, Durability::Volatile).unwrap();

        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counted = PerfContext::default();
        counted.reset();
        for number in 0..2_000_u64 {
            assert_eq!(store.get(&number.to_be_bytes()).unwrap().is_some(), number.is_multiple_of(2));
        }
        let filtered = counted.metric(PerfMetric::BloomMemtableMissCount);
        set_perf_stats(PerfStatsLevel::Disable);
        assert!(filtered >= 990, "only {filtered} of 1,000 missing keys were filtered");
    }

    #[test]
    fn lookup_in_a_large_table_reads_few_blocks() {
        const ROWS: u64 = 1_000_000;
        let directory = TempDir::new().unwrap();
        let store = RocksStore::open(directory.path(), Profile::state().with_cache_bytes(4 * MIB)).unwrap();
        for first in (0..ROWS).step_by(10_000) {
            let mut batch = WriteBatch::new();
            (first..first + 10_000).for_each(|number| batch.put(number.to_be_bytes(), []));
            store.write(batch, Durability::Volatile).unwrap();
        }
        store.flush().unwrap();
        store.compact(&KeyRange::new([], [0xff])).unwrap();

        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counted = PerfContext::default();
        counted.reset();
        let lookups = 1_000;
        for number in 0..lookups {
            let key = (number * 7_919_993 % ROWS).to_be_bytes();
            assert!(store.get(&key).unwrap().is_some());
        }
        let read_bytes = counted.metric(PerfMetric::BlockReadByte);
        set_perf_stats(PerfStatsLevel::Disable);
        assert!(read_bytes / lookups < 64 << 10, "{read_bytes} bytes were read for {lookups} lookups");
    }
}
