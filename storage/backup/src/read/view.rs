//! One snapshot of a group as a state that the engine can query. Only the chunks that it touches are read.

use std::sync::Arc;

use securanet_blob::BlobStore;
use securanet_engine::Space;
use securanet_kv::{Direction, KeyRange, KvError, Read, Visit};
use securanet_model::{BlobId, GroupId, UnixMillis};

use super::{Chain, TreeReader, blobs};
use crate::{
    BackupError,
    format::manifest::{Snapshot, SnapshotMark, StoredBlob, blob_key, decode},
    restore::LostBlob,
};

/// The state of a group in a snapshot.
pub struct SnapshotView {
    pub(super) chain: Arc<Chain>,
    time: UnixMillis,
    pub(super) snapshot: Snapshot,
    pub(super) rows: TreeReader,
    blobs: TreeReader,
}

impl SnapshotView {
    /// Opens a snapshot of one of the chain's periods.
    ///
    /// # Errors
    /// Its manifest cannot be read.
    pub fn open(chain: &Arc<Chain>, group: GroupId, mark: &SnapshotMark) -> Result<Self, BackupError> {
        let snapshot = chain.snapshot(group, mark)?;
        let rows = TreeReader::new(chain, snapshot.rows);
        let blobs = TreeReader::new(chain, snapshot.blobs);
        Ok(Self { chain: chain.clone(), time: mark.time, snapshot, rows, blobs })
    }

    /// Its chain.
    #[must_use]
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// When it was taken.
    #[must_use]
    pub const fn time(&self) -> UnixMillis {
        self.time
    }

    /// The space of its keys.
    #[must_use]
    pub const fn space(&self) -> Space {
        Space { group: self.snapshot.group, generation: 0 }
    }

    /// Copies blobs that its state names into a store; returns those that are lost or damaged.
    ///
    /// # Errors
    /// Those of the destination and of the store, and a damaged table of blobs.
    pub fn copy_blobs(&self, ids: &[BlobId], store: &BlobStore, now: UnixMillis) -> Result<Vec<LostBlob>, BackupError> {
        let found = ids.iter().map(|id| Ok((*id, self.blob(id)?))).collect::<Result<_, BackupError>>()?;
        blobs::copy(&self.chain, found, store, now)
    }

    pub(super) fn blob(&self, id: &BlobId) -> Result<Option<StoredBlob>, BackupError> {
        self.blobs.get(&blob_key(id))?.map(|value| decode(&self.chain.name().to_string(), &value)).transpose()
    }

    fn error(&self, error: &BackupError) -> KvError {
        let path = format!("backup of group {}", self.snapshot.group);
        let message = error.to_string();
        if error.is_in_object() { KvError::Damaged { path, message } } else { KvError::Io { path, message } }
    }
}

impl Read for SnapshotView {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let Some(key) = key.strip_prefix(&self.space().prefix()) else { return Ok(None) };
        self.rows.get(key).map_err(|error| self.error(&error))
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visit: Visit<'_>) -> Result<(), KvError> {
        let prefix = self.space().prefix();
        // None: after all keys of the space.
        let within = |key: &[u8]| match key.strip_prefix(&prefix) {
            Some(rest) => Some(rest.to_vec()),
            None => (key < prefix.as_slice()).then(Vec::new),
        };
        let Some(start) = within(&range.start) else { return Ok(()) };
        let range = KeyRange { start, end: range.end.as_deref().and_then(within) };
        let visited = self.rows.visit(&range, direction, &mut |key, value| visit(&[&prefix, key].concat(), value));
        visited.map_err(|error| self.error(&error))
    }
}
