//! Notices that the log store has lost synced writes, and with them entries or votes that this node has acknowledged.
//!
//! RocksDB reads its write-ahead log up to the first damaged record and drops the rest without an error. After a power
//! failure that is right, because what follows was never synced. But one flipped bit in older data has the same effect.
//! No recovery mode of RocksDB tells the two apart: the strict ones also refuse the torn end after a power failure.
//!
//! So [`CheckedLog`] numbers the synced writes. Each has its number in a row of the store, and is then noted in a file
//! beside the store ([`synced`](super::synced)), before it is reported as durable. RocksDB recovers writes in their
//! order, so a store that has the row of a write has all earlier writes. If the file names a later write than the row,
//! the store has lost the ones between.
//!
//! Truncating or purging entries is a write like any other, so the check needs to know nothing about entries.
//!
//! A loss is accepted with the next synced write: only [`recover`](crate::recover::recover) writes to such a store.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use securanet_kv::{Direction, Durability, KeyRange, KeyValue, KvError, Read, Row, Visit, WriteBatch};
use securanet_model::{GroupId, UnixMillis, record};

use super::synced::{SyncedFile, SyncedWrite};
use crate::{
    RaftError,
    format::{self, SyncedRow},
};

/// Synced writes that the log store has lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LostWrites {
    /// How many there are. Each may have had entries and votes of several groups.
    pub count: u64,
    /// When the last of them was synced, by this machine's clock.
    pub last: UnixMillis,
}

/// The log store, with numbered synced writes.
pub(crate) struct CheckedLog {
    kv: Arc<dyn KeyValue>,
    folder: Arc<Path>,
    file: SyncedFile,
    /// The number of the last synced write. The lock keeps the file in the order of the writes.
    last: Mutex<u64>,
    /// The number of the last write that is durable; readable while a sync runs.
    durable: Arc<AtomicU64>,
}

impl CheckedLog {
    /// Compares a store with the file in `folder`, and returns what the store has lost.
    ///
    /// # Errors
    /// Disk errors and damaged rows.
    pub(crate) fn open(kv: Arc<dyn KeyValue>, folder: &Path) -> Result<(Self, Option<LostWrites>), RaftError> {
        let group = GroupId::DIRECTORY;
        let row = kv.get(&format::synced_key())?.map(|row| record::decode::<SyncedRow>(&row));
        let row = row.transpose().map_err(|error| RaftError::Row { group, row: "synced", error })?;
        let stored = row.map_or(0, |row| row.number);
        let folder: Arc<Path> = Arc::from(folder);
        let opened = SyncedFile::open(&folder, SyncedWrite { number: stored, at: now() });
        let (file, noted) = opened.map_err(|error| file_error(&folder, &error))?;
        let lost = (noted.number > stored).then(|| LostWrites { count: noted.number - stored, last: noted.at });
        let last = noted.number.max(stored);
        Ok((Self { kv, folder, file, last: Mutex::new(last), durable: Arc::new(last.into()) }, lost))
    }

    /// The number of the last durable write, from now on.
    pub(crate) fn durable(&self) -> Arc<AtomicU64> {
        self.durable.clone()
    }

    /// Removes the file, for a store that is about to be created.
    ///
    /// # Errors
    /// Disk errors.
    pub(crate) fn forget(folder: &Path) -> Result<(), RaftError> {
        Ok(SyncedFile::remove(folder).map_err(|error| file_error(folder, &error))?)
    }
}

fn file_error(folder: &Path, error: &std::io::Error) -> KvError {
    KvError::Io { path: folder.join(super::synced::NAME).display().to_string(), message: error.to_string() }
}

fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis::new(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

impl Read for CheckedLog {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.kv.get(key)
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visit: Visit<'_>) -> Result<(), KvError> {
        self.kv.visit(range, direction, visit)
    }
}

impl KeyValue for CheckedLog {
    fn write(&self, mut batch: WriteBatch, durability: Durability) -> Result<(), KvError> {
        if durability != Durability::Synced {
            return self.kv.write(batch, durability);
        }
        let mut last = self.last.lock();
        *last += 1;
        batch.put(format::synced_key(), record::encode(&SyncedRow { number: *last }));
        self.kv.write(batch, durability)?;
        self.durable.store(*last, Ordering::Relaxed);
        let noted = self.file.note(SyncedWrite { number: *last, at: now() });
        noted.map_err(|error| file_error(&self.folder, &error))
    }

    fn flush(&self) -> Result<(), KvError> {
        self.kv.flush()
    }

    fn sync(&self) -> Result<(), KvError> {
        self.kv.sync()
    }

    fn snapshot(&self) -> Box<dyn Read> {
        self.kv.snapshot()
    }

    fn ingest(&self, rows: &mut dyn Iterator<Item = Row>) -> Result<(), KvError> {
        self.kv.ingest(rows)
    }

    fn size_on_disk_bytes(&self) -> Result<u64, KvError> {
        self.kv.size_on_disk_bytes()
    }

    fn compact(&self, range: &KeyRange) -> Result<(), KvError> {
        self.kv.compact(range)
    }
}

#[cfg(test)]
mod tests;
