//! What the writer reads from a store.

use std::sync::Arc;

use bytes::Bytes;
use securanet_blob::BlobStore;
use securanet_engine::Space;
use securanet_kv::Read;
use securanet_model::{BlobId, GroupId, UnixMillis, level::Level, report::LogPosition};

/// A committed log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its place.
    pub position: LogPosition,
    /// The record of its proposal; empty if it has none.
    pub proposal: Bytes,
    /// The blobs that it names.
    pub blobs: Vec<BlobId>,
}

/// The state of a group after one entry. The store keeps the blobs that it names until the view is dropped.
pub struct State {
    /// Its rows.
    pub view: Arc<dyn Read>,
    /// The space of their keys.
    pub space: Space,
    /// That entry.
    pub position: LogPosition,
}

/// The replicas of a store. An error is the reason why a group cannot be read now.
#[allow(clippy::missing_errors_doc, reason = "stated above")]
pub trait Source: Send {
    /// The wall clock.
    fn now(&self) -> UnixMillis;

    /// The groups to back up, ascending. They may change at any time.
    fn groups(&self) -> Vec<GroupId>;

    /// Whether a group that [`Source::groups`] lacks is gone for certain. Otherwise its period stays open.
    fn has_left(&self, _group: GroupId) -> bool {
        true
    }

    /// The highest number of a shard that may have mail, on any store; none if only the settings say.
    fn last_shard(&self) -> Option<u32> {
        None
    }

    /// The highest level of a group.
    fn level(&self) -> Level;

    /// Whether the cluster is paused after a restore.
    fn is_paused(&self) -> Result<bool, String>;

    /// Whether the disk has room for the rows that a view keeps.
    fn has_room(&self) -> bool;

    /// About how many bytes the logs of all groups have received since any fixed moment.
    fn logged_bytes(&self) -> u64;

    /// For each group, an applied index that includes all that was acknowledged before the call.
    fn catch_up(&self, groups: &[GroupId]) -> Vec<Result<u64, String>>;

    /// About a MiB of the entries after `after`, up to the applied index `last`. None if the log no longer has them, or
    /// had another entry at `after`.
    fn entries(&self, group: GroupId, after: LogPosition, last: u64) -> Result<Option<Vec<Entry>>, String>;

    /// The present state of a replica that has all its blobs.
    fn state(&self, group: GroupId) -> Result<State, String>;

    /// Keeps the entries after this index, within the store's limits; without one, keeps none.
    fn keep_log(&self, group: GroupId, after: Option<u64>);

    /// The blobs.
    fn blobs(&self) -> &Arc<BlobStore>;

    /// Fetches a missing blob from another store; false if none has it.
    fn fetch(&self, group: GroupId, blob: BlobId) -> Result<bool, String>;
}
