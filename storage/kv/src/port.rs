//! The interface of key-value stores.

use std::ops::ControlFlow;

/// A key with its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Reason for a failed operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KvError {
    /// The disk or its file system returned an error. After a failed sync the state on disk is unknown: end the
    /// process.
    #[error("{path}: {message}")]
    Io {
        /// The store's path.
        path: String,
        /// The error message.
        message: String,
    },
    /// Stored data failed its checksum.
    #[error("{path}: stored data is damaged: {message}")]
    Damaged {
        /// The store's path.
        path: String,
        /// The error message.
        message: String,
    },
    /// A bug in the caller: the rows to ingest are not strictly ascending.
    #[error("{path}: rows to ingest must be strictly ascending")]
    Unordered {
        /// The store's path.
        path: String,
    },
    /// The disk has too little free space for a compaction, which writes new files before it removes old ones.
    #[error("{path}: a compaction needs {needed_bytes} bytes of free disk space, and {free_bytes} are free")]
    NoSpace {
        /// The store's path.
        path: String,
        /// Free bytes that it needs.
        needed_bytes: u64,
        /// Bytes that are free.
        free_bytes: u64,
    },
}

/// When a write survives a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// After the next [`KeyValue::flush`]. If some writes since the last flush survive a crash, so do all earlier ones,
    /// and each is complete; the disk may store some of them earlier (full write buffer).
    Volatile,
    /// After the next [`KeyValue::sync`]; the first of the writes since the last sync may survive without it.
    Buffered,
    /// When `write` returns.
    Synced,
}

/// Order of a scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// Ascending keys.
    Forward,
    /// Descending keys.
    Backward,
}

/// Keys from `start` (inclusive) to `end` (exclusive), compared as bytes; without `end`, to the end of the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRange {
    /// The first key of the range.
    pub start: Vec<u8>,
    /// The first key after the range.
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    /// Keys from `start` up to, but not including, `end`.
    #[must_use]
    pub fn new(start: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> Self {
        Self { start: start.into(), end: Some(end.into()) }
    }

    /// All keys with this prefix.
    #[must_use]
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        let start = prefix.into();
        let end = successor(&start);
        Self { start, end }
    }

    /// The part of this range after `key`.
    #[must_use]
    pub fn after(mut self, key: &[u8]) -> Self {
        let mut next = key.to_vec();
        next.push(0);
        self.start = self.start.max(next);
        self
    }
}

/// The first key after all keys with this prefix; `None` if the prefix consists of 0xff bytes only.
#[must_use]
pub fn successor(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&byte| byte != 0xff)?;
    let mut next = prefix[..=last].to_vec();
    next[last] += 1;
    Some(next)
}

/// Called with each row (key, value) of a visit; returns whether to continue.
pub type Visit<'a> = &'a mut (dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a);

/// Read access to a store or to a snapshot of it.
pub trait Read: Send + Sync {
    /// The value of a key.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError>;

    /// Calls `visit` with the rows in order until it breaks or the range ends.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    fn visit(&self, range: &KeyRange, direction: Direction, visit: Visit<'_>) -> Result<(), KvError>;

    /// At most `rows_max` rows in order.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    fn scan(&self, range: &KeyRange, direction: Direction, rows_max: usize) -> Result<Vec<Row>, KvError> {
        let mut rows = Vec::new();
        if rows_max == 0 {
            return Ok(rows);
        }
        self.visit(range, direction, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            if rows.len() < rows_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(rows)
    }
}

/// A change in a [`WriteBatch`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Sets a key.
    Put(Vec<u8>, Vec<u8>),
    /// Removes a key.
    Delete(Vec<u8>),
    /// Removes a range of keys.
    DeleteRange(KeyRange),
}

/// Changes that are applied together, in order: later ones take precedence.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteBatch {
    changes: Vec<Change>,
}

impl WriteBatch {
    /// An empty batch.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key.
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.changes.push(Change::Put(key.into(), value.into()));
    }

    /// Removes a key.
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.changes.push(Change::Delete(key.into()));
    }

    /// Removes a range of keys.
    pub fn delete_range(&mut self, range: KeyRange) {
        self.changes.push(Change::DeleteRange(range));
    }

    /// Appends another batch's changes.
    pub fn extend(&mut self, other: Self) {
        self.changes.extend(other.changes);
    }

    /// The changes, in order.
    #[must_use]
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Whether the batch has no changes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Size in bytes of keys and values.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let size = |change: &Change| match change {
            Change::Put(key, value) => key.len() + value.len(),
            Change::Delete(key) => key.len(),
            Change::DeleteRange(range) => range.start.len() + range.end.as_ref().map_or(0, Vec::len),
        };
        self.changes.iter().map(size).sum()
    }
}

impl IntoIterator for WriteBatch {
    type Item = Change;
    type IntoIter = std::vec::IntoIter<Change>;

    fn into_iter(self) -> Self::IntoIter {
        self.changes.into_iter()
    }
}

/// A key-value store.
pub trait KeyValue: Read + 'static {
    /// Applies a batch completely or not at all.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), KvError>;

    /// Applies a batch with [`Durability::Volatile`], or returns it if the store makes writers wait because flushes or
    /// compactions are behind. For threads that must not block; a store that never makes writers wait need not implement
    /// it.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, KvError> {
        self.write(batch, Durability::Volatile).map(|()| None)
    }

    /// Makes all volatile writes so far durable, atomically.
    ///
    /// # Errors
    /// [`KvError`] of the disk. Do not retry: end the process.
    fn flush(&self) -> Result<(), KvError>;

    /// Makes all buffered writes so far durable.
    ///
    /// # Errors
    /// [`KvError`] of the disk. Do not retry: end the process.
    fn sync(&self) -> Result<(), KvError>;

    /// The current state of the store, unaffected by later writes. O(1).
    fn snapshot(&self) -> Box<dyn Read>;

    /// A snapshot that is read once from end to end. Its scans leave the cache to the rows that are in use.
    fn snapshot_for_copying(&self) -> Box<dyn Read> {
        self.snapshot()
    }

    /// Adds rows (ascending, distinct keys) as durable data, bypassing the log: all of them or none. They replace rows
    /// with the same keys. Used for snapshots from other replicas.
    ///
    /// # Errors
    /// [`KvError::Unordered`], or errors of the disk.
    fn ingest(&self, rows: &mut dyn Iterator<Item = Row>) -> Result<(), KvError>;

    /// Estimated bytes that the store uses on disk, including its logs.
    ///
    /// # Errors
    /// [`KvError`] of the disk.
    fn size_on_disk_bytes(&self) -> Result<u64, KvError>;

    /// Compacts a range, which frees the space of deleted rows. May take long.
    ///
    /// # Errors
    /// [`KvError::NoSpace`]: some or all of it was not done. [`KvError`] of the disk.
    fn compact(&self, range: &KeyRange) -> Result<(), KvError>;
}
