//! The log of all groups, in one key-value store.
//!
//! [`LogStore`] opens it, reads its content and owns the one thread that syncs for all groups ([`writer`]).
//! [`GroupLog`] is one group's log, with openraft's interface; [`tail`] is the part of it in memory, including recent
//! entries; [`pins`] counts the blobs that unpurged entries name. [`checked`] notices when the store has lost synced
//! writes.
//!
//! Invariants: a group's entries are consecutive; an entry is in memory until it is durable; a callback or reply that
//! reports "durable" follows the sync that covers it, in the order of the writes. A failed write or sync ends the
//! process ([`crate::FatalHook`]).

mod checked;
mod group;
mod identities;
pub(crate) mod pins;
mod synced;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

pub(crate) use checked::CheckedLog;
pub use checked::LostWrites;
pub(crate) use group::GroupLog;
pub(crate) use identities::{Identity, groups_with_rows, has_tombstone};
use openraft::entry::RaftEntry;
use parking_lot::Mutex;
pub(crate) use pins::Pins;
use securanet_kv::{Direction, KeyRange, KeyValue};
use securanet_model::{
    GroupId,
    record::{self, RecordError},
};
use serde::de::DeserializeOwned;

use crate::{
    FatalHook, RaftError,
    format::{self, FenceRow, LogIdRow, VoteRow},
    log::{tail::Tail, writer::Writer},
    types::{LogId, Vote},
};

/// Purged bytes that are worth a flush of the log store.
const RECLAIM_BYTES_MIN: u64 = 8 * 1024 * 1024;

/// The log of all groups of a node.
pub(crate) struct LogStore {
    kv: Arc<dyn KeyValue>,
    writer: Arc<Writer>,
    pins: Arc<Pins>,
    cache_bytes_max: usize,
    /// Bytes purged since the store was last flushed.
    purged_bytes: Arc<AtomicU64>,
    fatal: FatalHook,
    /// One tail per group: two would diverge.
    groups: Mutex<BTreeMap<GroupId, Arc<Tail>>>,
}

impl LogStore {
    /// Opens the log and starts its sync thread. `cache_bytes_max` limits the recent entries that each group keeps in
    /// memory (entries that are not durable yet are kept beyond it).
    ///
    /// # Errors
    /// [`RaftError::Settings`] when the thread cannot be started.
    pub(crate) fn open(kv: Arc<dyn KeyValue>, cache_bytes_max: usize, fatal: FatalHook) -> Result<Self, RaftError> {
        let writer = Writer::spawn(kv.clone(), fatal.clone())
            .map_err(|error| RaftError::Settings(format!("log sync thread not started: {error}")))?;
        Ok(Self {
            kv,
            writer: Arc::new(writer),
            pins: Arc::default(),
            cache_bytes_max,
            purged_bytes: Arc::default(),
            fatal,
            groups: Mutex::default(),
        })
    }

    /// The blobs that unpurged entries of the groups opened so far name.
    #[must_use]
    pub(crate) fn pins(&self) -> &Arc<Pins> {
        &self.pins
    }

    /// The removed replicas of a group.
    ///
    /// # Errors
    /// Disk errors and damaged rows.
    pub(crate) fn fenced(&self, group: GroupId) -> Result<BTreeSet<u64>, RaftError> {
        let fence: Option<FenceRow> = self.row(group, "fence", &format::fence_key(group))?;
        Ok(fence.unwrap_or_default().replicas)
    }

    /// One group's log.
    ///
    /// # Errors
    /// Disk errors and damaged rows.
    pub(crate) fn group(&self, group: GroupId) -> Result<GroupLog, RaftError> {
        let mut groups = self.groups.lock();
        let tail = match groups.get(&group) {
            Some(tail) => tail.clone(),
            None => {
                let tail = Arc::new(self.load(group)?);
                groups.insert(group, tail.clone());
                tail
            }
        };
        Ok(GroupLog::new(self, tail))
    }

    fn row<T: DeserializeOwned>(&self, group: GroupId, row: &'static str, key: &[u8]) -> Result<Option<T>, RaftError> {
        let value = self.kv.get(key)?;
        value.map(|value| record::decode(&value)).transpose().map_err(|error| RaftError::Row { group, row, error })
    }

    /// Loads a group's log: its ends, sizes, named blobs and newest entries.
    fn load(&self, group: GroupId) -> Result<Tail, RaftError> {
        let vote: Option<Vote> = self.row::<VoteRow>(group, "vote", &format::vote_key(group))?.map(Vote::from);
        let purged: Option<LogId> = self.row::<LogIdRow>(group, "purged", &format::purged_key(group))?.map(LogId::from);
        let tail = Tail::new(group, vote, purged, self.cache_bytes_max);
        let range = format::entry_range(group, purged.map_or(0, |id| id.index + 1), None);
        let mut failure = None;
        self.kv.visit(&range, Direction::Forward, &mut |key, value| match self.load_entry(&tail, key, value) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                failure = Some(error);
                ControlFlow::Break(())
            }
        })?;
        failure.map_or(Ok(tail), Err)
    }

    fn load_entry(&self, tail: &Tail, key: &[u8], value: &[u8]) -> Result<(), RaftError> {
        let group = tail.group();
        let row_error = |error| RaftError::Row { group, row: "entry", error };
        let entry = format::decode_entry(value).map_err(row_error)?;
        if format::index_of(key) != Some(entry.index()) {
            return Err(row_error(RecordError::Damaged(format!(
                "entry {} is stored under another key",
                entry.index()
            ))));
        }
        self.pins.entry_appended(group, &entry);
        tail.append(entry, value.len()).map_err(|message| RaftError::Log { group, message })?;
        tail.durable_to_end();
        Ok(())
    }

    /// Reclaims purged space, when there is enough of it. Called a while after a purge: by then most purged entries
    /// have never left memory, and flushing just drops them, WAL included; otherwise they would first be written to
    /// tables and compacted away later. May block on the disk.
    pub(crate) fn reclaim_space(&self) -> Result<(), RaftError> {
        if self.purged_bytes.load(Ordering::Relaxed) < RECLAIM_BYTES_MIN {
            return Ok(());
        }
        self.purged_bytes.store(0, Ordering::Relaxed);
        Ok(self.kv.flush().inspect_err(|error| (self.fatal)(error))?)
    }

    /// Writes all queued jobs, then ends the sync thread. Later writes fail. Compacts the store: otherwise purged
    /// entries would take up space until the next start, and in a backup.
    pub(crate) fn close(&self) {
        self.writer.close();
        if let Err(error) = self.kv.compact(&KeyRange { start: Vec::new(), end: None }) {
            tracing::warn!(%error, "log compaction failed, purged entries take up space until the next one");
        }
    }
}
