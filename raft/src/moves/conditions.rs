//! What a move needs to know about other stores, and how long the source retains rows.

use std::sync::Arc;

use parking_lot::Mutex;
use securanet_model::{GroupId, UnixMillis, moves::RETENTION_MILLIS};

use super::client::Client;

/// The node's knowledge of the stores of a target shard. The methods must not block; what is unknown is false.
pub trait MoveConditions: Send + Sync {
    /// Whether each store of the shard stays below [`FILL_PERCENT_MAX`](securanet_model::placement::FILL_PERCENT_MAX)
    /// with this many more bytes.
    fn has_room(&self, target: GroupId, bytes: u64) -> bool;

    /// Whether each replica of the shard has applied this index and is missing no blobs.
    fn is_replicated(&self, target: GroupId, index: u64) -> bool;

    /// Whether the shard's backup includes this index, which was committed by this time. True without a backup.
    fn is_backed_up(&self, target: GroupId, index: u64, committed: UnixMillis) -> bool;
}

/// The settings of all moves of a store.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) conditions: Mutex<Option<Arc<dyn MoveConditions>>>,
    pub(crate) retention_millis: Mutex<Option<u64>>,
}

impl Client {
    fn conditions(&self) -> Option<Arc<dyn MoveConditions>> {
        self.router.moves.conditions.lock().clone()
    }

    pub(super) fn is_expired(&self, since: UnixMillis) -> bool {
        let retention_millis = self.router.moves.retention_millis.lock().unwrap_or(RETENTION_MILLIS);
        (self.router.clock)().millis_since(since) >= retention_millis
    }

    pub(super) fn target_has_room(&self, target: GroupId, bytes: u64) -> bool {
        self.conditions().map_or_else(|| (self.has_room)(), |conditions| conditions.has_room(target, bytes))
    }

    pub(super) fn is_backed_up(&self, target: GroupId, index: u64, committed: UnixMillis) -> bool {
        self.conditions().is_none_or(|conditions| conditions.is_backed_up(target, index, committed))
    }

    /// Without conditions, only the target's leader knows it.
    pub(super) async fn is_replicated(&self, target: GroupId, index: u64) -> bool {
        if let Some(conditions) = self.conditions() {
            return conditions.is_replicated(target, index);
        }
        let Ok(group) = self.router.group(target) else { return false };
        let Ok(missing_blobs) = group.member_states().await else { return false };
        missing_blobs.values().all(|is_missing| *is_missing == Some(false))
            && group.status().members.iter().all(|member| member.leader || member.matched >= Some(index))
    }
}
