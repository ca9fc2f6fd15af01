//! The replicas that a log store holds, and those that it must never hold again.
//!
//! A replica exists from the synced write of its identity row. Its deletion begins with a synced tombstone, and ends
//! when that row is removed: an identity with a tombstone is a deletion that a crash has interrupted.

use securanet_kv::{Direction, Durability, KeyRange, KeyValue, WriteBatch};
use securanet_model::{GroupId, record};
use tokio::sync::oneshot;

use super::{
    LogStore,
    writer::{Completion, Job},
};
use crate::{
    RaftError,
    format::{self, IdentityRow, MarkerRow, TombstoneRow},
    state::row,
};

/// A replica in the log store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Identity {
    pub(crate) group: GroupId,
    pub(crate) replica: u64,
    /// None for a replica that the settings name.
    pub(crate) marker: Option<MarkerRow>,
    /// Whether its deletion has begun.
    pub(crate) is_deleted: bool,
}

/// The groups that have rows in a log or state store, ascending.
pub(crate) fn groups_with_rows(kv: &dyn KeyValue) -> Result<Vec<GroupId>, RaftError> {
    let mut groups = Vec::new();
    let mut range = KeyRange { start: Vec::new(), end: None };
    loop {
        let rows = kv.scan(&range, Direction::Forward, 1)?;
        let Some((key, _)) = rows.first() else { return Ok(groups) };
        let Some(group) = key.first_chunk::<4>().map(|bytes| u32::from_be_bytes(*bytes)) else {
            return Err(RaftError::Settings("the log store contains foreign keys".to_owned()));
        };
        groups.push(GroupId::new(group));
        let Some(next) = group.checked_add(1) else { return Ok(groups) };
        range.start = next.to_be_bytes().to_vec();
    }
}

/// Whether a log store has a tombstone for this replica.
pub(crate) fn has_tombstone(kv: &dyn KeyValue, group: GroupId, replica: u64) -> Result<bool, RaftError> {
    Ok(row::<TombstoneRow>(kv, group, "tombstone", &format::tombstone_key(group, replica))?.is_some())
}

impl LogStore {
    /// Returns the replicas in the store, after it has durably created those of `groups` that it never had, so that no
    /// vote can precede that. A replica without a marker must be of these groups, and have this id.
    ///
    /// # Errors
    /// [`RaftError::Identity`] when the disk holds another replica, [`RaftError::UnknownGroup`] when it holds another
    /// group; disk errors and damaged rows.
    pub(crate) fn identify(&self, replica: u64, groups: &[GroupId]) -> Result<Vec<Identity>, RaftError> {
        let mut found = Vec::new();
        for group in groups_with_rows(&*self.kv)? {
            let identity = self.identity(group)?;
            let is_own = identity.as_ref().is_none_or(|identity| identity.marker.is_none() && !identity.is_deleted);
            if is_own && !groups.contains(&group) {
                return Err(RaftError::UnknownGroup(group));
            }
            if let Some(other) = identity.as_ref().filter(|identity| is_own && identity.replica != replica) {
                return Err(RaftError::Identity { group, expected: replica, found: other.replica });
            }
            found.extend(identity);
        }
        let mut batch = WriteBatch::new();
        for &group in groups {
            if found.iter().all(|identity| identity.group != group) && !self.had_replica_of(group)? {
                batch.put(format::identity_key(group), record::encode(&IdentityRow { replica }));
                found.push(Identity { group, replica, marker: None, is_deleted: false });
            }
        }
        if !batch.is_empty() {
            self.kv.write(batch, Durability::Synced)?;
        }
        found.sort_by_key(|identity| identity.group);
        Ok(found)
    }

    /// The store's replica of a group, if it has one.
    pub(crate) fn identity(&self, group: GroupId) -> Result<Option<Identity>, RaftError> {
        let identity = self.row::<IdentityRow>(group, "identity", &format::identity_key(group))?;
        let Some(IdentityRow { replica }) = identity else { return Ok(None) };
        let marker = self.row(group, "marker", &format::marker_key(group))?;
        Ok(Some(Identity { group, replica, marker, is_deleted: self.has_tombstone(group, replica)? }))
    }

    pub(crate) fn had_replica_of(&self, group: GroupId) -> Result<bool, RaftError> {
        Ok(!self.kv.scan(&format::tombstone_range(group), Direction::Forward, 1)?.is_empty())
    }

    pub(crate) fn has_tombstone(&self, group: GroupId, replica: u64) -> Result<bool, RaftError> {
        has_tombstone(&*self.kv, group, replica)
    }

    /// Durably records a new replica.
    pub(crate) async fn create(&self, group: GroupId, replica: u64, marker: &MarkerRow) -> Result<(), RaftError> {
        let mut batch = WriteBatch::new();
        batch.put(format::identity_key(group), record::encode(&IdentityRow { replica }));
        batch.put(format::marker_key(group), record::encode(marker));
        self.write_in_order(group, batch).await
    }

    /// Durably records that a replica must never run again.
    pub(crate) async fn put_tombstone(&self, group: GroupId, replica: u64) -> Result<(), RaftError> {
        let mut batch = WriteBatch::new();
        batch.put(format::tombstone_key(group, replica), record::encode(&TombstoneRow {}));
        self.write_in_order(group, batch).await
    }

    /// Durably removes all rows of a shard that has stopped, and releases the blobs of its entries.
    pub(crate) async fn erase(&self, group: GroupId) -> Result<(), RaftError> {
        let mut batch = WriteBatch::new();
        batch.delete_range(format::group_range(group));
        self.write_in_order(group, batch).await?;
        self.groups.lock().remove(&group);
        self.pins.truncated(group, 0);
        Ok(())
    }

    /// Writes and syncs after all that the group has queued.
    async fn write_in_order(&self, group: GroupId, batch: WriteBatch) -> Result<(), RaftError> {
        let (sender, receiver) = oneshot::channel();
        let bytes = batch.size_bytes();
        self.writer.submit(Job { batch, bytes, then: Completion::Durable(sender) });
        let failed = |message: String| RaftError::Stopped { group, message };
        receiver.await.map_err(|_| failed("the log is closed".to_owned()))?.map_err(|error| failed(error.to_string()))
    }
}
