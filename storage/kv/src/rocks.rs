//! The RocksDB implementation, and the only module that uses RocksDB.
//!
//! One [`RocksStore`] is one RocksDB instance with one column family, opened with the [`Profile`] for its use. With one
//! family, the memtable is the unit of flushing, so a batch is never split between two of them, and the volatile writes
//! that survive a crash are the first ones, as whole batches.
//!
//! RocksDB's errors are returned with the path of the store. After a failed write, flush or sync RocksDB refuses
//! further writes by itself; the caller ends the process and replays the log after the restart.
//!
//! This module does not retry or repair, and relies on RocksDB's checksums (each block and each log record has one). The
//! exception is an opening that a power failure has interrupted ([`manifest`]).

mod compact;
mod ingest;
mod manifest;
mod profile;
mod snapshot;
mod threads;

use std::{
    fs, io,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
};

use rocksdb::{
    DB, DBRawIterator, ErrorKind, ReadOptions, WriteOptions,
    properties::{BLOCK_CACHE_CAPACITY, IS_WRITE_STOPPED},
};

pub use profile::Profile;

use crate::port::{Change, Direction, Durability, KeyRange, KeyValue, KvError, Read, Row, Visit, WriteBatch};
use compact::Compaction;
use snapshot::RocksSnapshot;

/// Bytes that RocksDB adds to each row in a batch: its type and two lengths.
const BATCH_ROW_OVERHEAD_BYTES: usize = 11;
/// Bytes of a batch's header.
const BATCH_HEADER_BYTES: usize = 12;

/// A store on disk.
pub struct RocksStore {
    db: Arc<DB>,
    path: StorePath,
    profile: Profile,
    // Created once: each needs an allocation, and thousands of writes per second use them.
    read: ReadOptions,
    volatile: WriteOptions,
    volatile_at_once: WriteOptions,
    buffered: WriteOptions,
    synced: WriteOptions,
    ingested: AtomicU64,
}

/// The directory of a store; converts RocksDB's errors to [`KvError`] with its path.
#[derive(Clone)]
struct StorePath(Arc<Path>);

impl StorePath {
    fn error(&self, error: &rocksdb::Error) -> KvError {
        let path = self.0.display().to_string();
        let message = error.to_string();
        match error.kind() {
            ErrorKind::Corruption => KvError::Damaged { path, message },
            _ => KvError::Io { path, message },
        }
    }

    fn io(&self, at: &Path, error: &io::Error) -> KvError {
        KvError::Io { path: at.display().to_string(), message: error.to_string() }
    }
}

impl RocksStore {
    /// Opens the store in this directory, which is created (with its parents) if it does not exist.
    ///
    /// # Errors
    /// [`KvError::Io`] if the directory cannot be created or another process has opened the store; [`KvError::Damaged`]
    /// if RocksDB refuses its files.
    pub fn open(path: impl AsRef<Path>, profile: Profile) -> Result<Self, KvError> {
        let path = StorePath(Arc::from(path.as_ref()));
        make_directory(&path.0).map_err(|error| path.io(&path.0, &error))?;
        threads::start().map_err(|error| path.error(&error))?;
        let open = || DB::open(&profile.options(), &path.0).map_err(|error| path.error(&error));
        let db = match open() {
            Err(_) if manifest::undo_interrupted_switch(&path.0).map_err(|error| path.io(&path.0, &error))? => open()?,
            opened => opened?,
        };
        ingest::remove_leftovers(&path)?;
        let mut volatile_at_once = write_options(Durability::Volatile);
        volatile_at_once.set_no_slowdown(true);
        Ok(Self {
            db: Arc::new(db),
            path,
            profile,
            read: ReadOptions::default(),
            volatile: write_options(Durability::Volatile),
            volatile_at_once,
            buffered: write_options(Durability::Buffered),
            synced: write_options(Durability::Synced),
            ingested: AtomicU64::new(0),
        })
    }

    /// The directory of this store.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path.0
    }

    /// Whether RocksDB currently blocks writers because flushing or compaction is behind (for metrics).
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    pub fn is_write_stopped(&self) -> Result<bool, KvError> {
        let stopped = self.db.property_int_value(IS_WRITE_STOPPED).map_err(|error| self.path.error(&error))?;
        Ok(stopped.is_some_and(|stopped| stopped != 0))
    }

    /// Maximum size of the block cache in bytes, according to RocksDB.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    pub fn cache_bytes_max(&self) -> Result<u64, KvError> {
        let capacity = self.db.property_int_value(BLOCK_CACHE_CAPACITY).map_err(|error| self.path.error(&error))?;
        Ok(capacity.unwrap_or(0))
    }

    fn batch(&self, batch: &WriteBatch) -> Result<rocksdb::WriteBatch, KvError> {
        let changes = batch.changes().len();
        let size_bytes = BATCH_HEADER_BYTES + batch.size_bytes() + changes * BATCH_ROW_OVERHEAD_BYTES;
        let mut written = rocksdb::WriteBatch::with_capacity_bytes(size_bytes);
        let mut last_put = None;
        for change in batch.changes() {
            match change {
                Change::Put(key, value) => {
                    written.put(key, value);
                    last_put = last_put.max(Some(key.as_slice()));
                }
                Change::Delete(key) => written.delete(key),
                Change::DeleteRange(range) => {
                    let end = match &range.end {
                        Some(end) => Some(end.clone()),
                        None => self.end_of_store(last_put)?,
                    };
                    if let Some(end) = end.filter(|end| *end > range.start) {
                        written.delete_range(&range.start, &end);
                    }
                }
            }
        }
        Ok(written)
    }

    /// A key after all keys of the store and the batch, because RocksDB has no range without an end.
    fn end_of_store(&self, last_put: Option<&[u8]>) -> Result<Option<Vec<u8>>, KvError> {
        let mut last = last_put.map(<[u8]>::to_vec);
        self.visit(&KeyRange { start: Vec::new(), end: None }, Direction::Backward, &mut |key, _| {
            if last.as_deref().is_none_or(|last| last < key) {
                last = Some(key.to_vec());
            }
            ControlFlow::Break(())
        })?;
        Ok(last.map(|mut key| {
            key.push(0);
            key
        }))
    }
}

fn write_options(durability: Durability) -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(durability == Durability::Volatile);
    options.set_sync(durability == Durability::Synced);
    options
}

/// Creates a directory and its missing parents, and syncs their entries, so that a power failure cannot remove the
/// directory together with data that was synced inside.
///
/// # Errors
/// The directory cannot be created, or the parent of a new directory cannot be synced.
pub fn make_directory(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    for directory in missing.into_iter().rev() {
        match fs::create_dir(directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
        fs::File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}

/// Read options limited to the range, so that RocksDB skips files and deleted rows outside it.
fn bounded(range: &KeyRange) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(range.start.as_slice());
    if let Some(end) = &range.end {
        options.set_iterate_upper_bound(end.as_slice());
    }
    options
}

/// Visits the rows of an iterator that is limited by [`bounded`] options.
fn walk(mut rows: DBRawIterator<'_>, direction: Direction, each: Visit<'_>) -> Result<(), rocksdb::Error> {
    match direction {
        Direction::Forward => rows.seek_to_first(),
        Direction::Backward => rows.seek_to_last(),
    }
    while let Some((key, value)) = rows.item() {
        if each(key, value).is_break() {
            return Ok(());
        }
        match direction {
            Direction::Forward => rows.next(),
            Direction::Backward => rows.prev(),
        }
    }
    rows.status()
}

/// Whether the range is empty; RocksDB refuses bounds in the wrong order.
fn is_empty(range: &KeyRange) -> bool {
    range.end.as_ref().is_some_and(|end| *end <= range.start)
}

impl Read for RocksStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let value = self.db.get_pinned_opt(key, &self.read).map_err(|error| self.path.error(&error))?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn visit(&self, range: &KeyRange, direction: Direction, each: Visit<'_>) -> Result<(), KvError> {
        if is_empty(range) {
            return Ok(());
        }
        let rows = self.db.raw_iterator_opt(bounded(range));
        walk(rows, direction, each).map_err(|error| self.path.error(&error))
    }
}

impl KeyValue for RocksStore {
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), KvError> {
        let options = match durability {
            Durability::Volatile => &self.volatile,
            Durability::Buffered => &self.buffered,
            Durability::Synced => &self.synced,
        };
        self.db.write_opt(self.batch(&batch)?, options).map_err(|error| self.path.error(&error))
    }

    fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, KvError> {
        match self.db.write_opt(self.batch(&batch)?, &self.volatile_at_once) {
            Ok(()) => Ok(None),
            // Nothing was written.
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(Some(batch)),
            Err(error) => Err(self.path.error(&error)),
        }
    }

    fn flush(&self) -> Result<(), KvError> {
        self.db.flush().map_err(|error| self.path.error(&error))
    }

    fn sync(&self) -> Result<(), KvError> {
        self.db.flush_wal(true).map_err(|error| self.path.error(&error))
    }

    fn snapshot(&self) -> Box<dyn Read> {
        Box::new(RocksSnapshot::new(self.db.clone(), self.path.clone()))
    }

    fn snapshot_for_copying(&self) -> Box<dyn Read> {
        Box::new(RocksSnapshot::new(self.db.clone(), self.path.clone()).without_caching())
    }

    fn ingest(&self, rows: &mut dyn Iterator<Item = Row>) -> Result<(), KvError> {
        ingest::ingest(self, rows)
    }

    fn size_on_disk_bytes(&self) -> Result<u64, KvError> {
        directory_size_bytes(&self.path.0).map_err(|error| self.path.io(&self.path.0, &error))
    }

    fn compact(&self, range: &KeyRange) -> Result<(), KvError> {
        if is_empty(range) {
            return Ok(());
        }
        Compaction::new(self, &free_bytes).run(range)
    }
}

/// Total size in bytes of the store's files: tables, blobs, logs, manifest, and files that are about to be removed.
fn directory_size_bytes(path: &Path) -> io::Result<u64> {
    let mut size_bytes = 0;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // Compaction may remove files during this loop; they count as empty.
        match entry.metadata() {
            Ok(metadata) if metadata.is_file() => size_bytes += metadata.len(),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(size_bytes)
}

/// Free bytes of the disk of this directory, for users without special permissions.
fn free_bytes(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// A path inside the store's directory.
fn inside(path: &StorePath, name: &str) -> PathBuf {
    path.0.join(name)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a panic in a test is the failure")]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn batch_that_would_have_to_wait_is_returned_unapplied() {
        let directory = TempDir::new().unwrap();
        let store = RocksStore::open(directory.path(), Profile::state()).unwrap();
        let batch = |key: &str| {
            let mut batch = WriteBatch::new();
            batch.put(key, "value");
            batch
        };
        assert_eq!(store.try_write(batch("a")), Ok(None));
        store.flush().unwrap();
        // One table that waits for its compaction is now too many.
        store.db.set_options(&[("level0_stop_writes_trigger", "1")]).unwrap();
        assert_eq!(store.try_write(batch("b")), Ok(Some(batch("b"))));
        assert_eq!(store.get(b"b"), Ok(None));
        store.db.set_options(&[("level0_stop_writes_trigger", "36")]).unwrap();
        assert_eq!(store.try_write(batch("b")), Ok(None));
        assert_eq!(store.get(b"b"), Ok(Some(b"value".to_vec())));
    }
}
