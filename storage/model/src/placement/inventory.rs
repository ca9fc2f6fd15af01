//! What a store reports about its capacity and its replicas.

use serde::{Deserialize, Serialize};

use super::PlacementName;
use crate::{GroupId, ReplicaId, level::Level};

/// The capacity and the replicas of one store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// `store.capacity_bytes`, or the size of its disk.
    pub capacity_bytes: u64,
    /// The size of its databases.
    pub used_bytes: u64,
    /// The size of its disk.
    pub disk_bytes: u64,
    /// Free space on its disk.
    pub disk_free_bytes: u64,
    /// Its replicas, ascending by group, with that of the directory group.
    pub replicas: Vec<ReplicaReport>,
    /// Blobs that none of its replicas refers to and that are not collected yet; counted after each collection. None
    /// before the first, and from the deletion of a replica until the next.
    pub unreferenced_blobs: Option<u64>,
}

/// One replica, as its own store sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// Its group.
    pub group: GroupId,
    /// Its id.
    pub replica: ReplicaId,
    /// The placement that the store recorded when it created the replica, if it did.
    pub placement: Option<PlacementName>,
    /// Whether it leads the group.
    pub is_leader: bool,
    /// Whether it votes in the membership that it knows.
    pub is_voter: bool,
    /// Whether it has replayed its log and has all blobs.
    pub is_complete: bool,
    /// The last entry that it has applied.
    pub applied: Option<u64>,
    /// The group's level in it.
    pub level: Level,
    /// Its accounts.
    pub accounts: u64,
    /// Bytes of its mail before compression and deduplication, with deleted mail.
    pub size_bytes: u64,
}
