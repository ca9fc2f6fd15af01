//! The interface of the groups for the writer of a backup.

use std::sync::Arc;

use futures::future::BoxFuture;
use securanet_model::{GroupId, StoreError, report::LogPosition};

use super::Groups;
use crate::{ArchivedEntry, HeldState, LogHold, RaftError, Settings, Stores};

impl Groups {
    /// Like [`Groups::open`], and the logs keep the entries that `hold` names.
    ///
    /// # Errors
    /// Those of [`Groups::open`].
    pub fn open_with_hold(
        settings: Settings,
        stores: &Stores,
        hold: Option<Arc<LogHold>>,
    ) -> BoxFuture<'_, Result<Self, RaftError>> {
        Box::pin(Self::start(settings, stores, hold))
    }

    /// An applied index of a group that includes all that was acknowledged before the call.
    ///
    /// # Errors
    /// Those of [`Groups::query`]; [`StoreError::Unavailable`] also if this node's clock is wrong.
    pub async fn current_index(&self, group: GroupId) -> Result<u64, StoreError> {
        self.0.router.group(group)?.current_index().await
    }

    /// About a MiB of the entries after `after`, up to `last` from [`Groups::current_index`]. None if they are purged, or
    /// if the log has another entry than `after`. May block on the disk.
    ///
    /// # Errors
    /// [`StoreError::NoGroup`]; [`StoreError::Unavailable`] if they cannot be read now.
    pub fn entries_after(
        &self,
        group: GroupId,
        after: LogPosition,
        last: u64,
    ) -> Result<Option<Vec<ArchivedEntry>>, StoreError> {
        self.0.router.group(group)?.entries_after(after, last)
    }

    /// The present state of a group. Deleted rows and blobs stay on disk until it is dropped.
    ///
    /// # Errors
    /// [`StoreError::NoGroup`]; [`StoreError::Unavailable`] while the replica replays its log or is missing blobs.
    pub fn hold_state(&self, group: GroupId) -> Result<HeldState, StoreError> {
        self.0.held_views.hold(&*self.0.router.group(group)?)
    }
}
