//! Whether a replica serves the requests of its own store, and whether it is being deleted.
//!
//! A replica that is joining, leaving or not listed is set aside: it takes part in its group, but its store forwards
//! requests to other stores and does not wait for it to become ready.

use std::future::Future;

use securanet_model::{StoreError, placement::RESTORED_REPLICA};
use tokio::sync::watch;

use crate::group::Group;

/// The part that a replica has in its store.
pub(crate) struct Standing {
    is_aside: watch::Sender<bool>,
    is_deleted: watch::Sender<bool>,
}

impl Default for Standing {
    fn default() -> Self {
        Self { is_aside: watch::Sender::new(false), is_deleted: watch::Sender::new(false) }
    }
}

impl Group {
    pub(crate) fn set_aside(&self, is_aside: bool) {
        self.standing.is_aside.send_if_modified(|was| std::mem::replace(was, is_aside) != is_aside);
    }

    fn is_aside(&self) -> bool {
        *self.standing.is_aside.borrow()
    }

    /// Whether requests and queries go to this replica. A leader always serves: no other replica could. But a
    /// restored one waits for the layout, because another store may have restored the same shard.
    pub(crate) fn is_serving(&self) -> bool {
        !self.is_aside() || (self.raft.is_leader() && self.replica_id() != RESTORED_REPLICA.get())
    }

    /// Whether the store is not ready because of this replica.
    pub(crate) fn delays_store(&self) -> bool {
        !self.is_ready() && !self.is_aside()
    }

    /// Returns when [`Group::delays_store`] is false, or the replica is deleted.
    pub(crate) async fn wait_ready_or_aside(&self) {
        let mut is_aside = self.standing.is_aside.subscribe();
        tokio::select! {
            biased;
            _ = self.unless_deleted(self.wait_ready()) => {}
            _ = is_aside.wait_for(|is_aside| *is_aside) => {}
        }
    }

    /// Ends all work that runs in [`Group::unless_deleted`].
    pub(crate) fn mark_deleted(&self) {
        self.standing.is_deleted.send_replace(true);
    }

    pub(crate) fn is_deleted(&self) -> bool {
        *self.standing.is_deleted.borrow()
    }

    /// Runs work until this replica is deleted. All long waits use it, because they keep the replica's rows on disk.
    ///
    /// # Errors
    /// [`StoreError::NotLeader`], which makes every caller try another store.
    pub(crate) async fn unless_deleted<T>(&self, work: impl Future<Output = T>) -> Result<T, StoreError> {
        let deleted = async { self.standing.is_deleted.subscribe().wait_for(|is_deleted| *is_deleted).await.is_ok() };
        tokio::select! {
            biased;
            done = work => Ok(done),
            _ = deleted => Err(StoreError::NotLeader { leader: None }),
        }
    }

    /// The same for a request or query. Its errors count for nothing once the replica is deleted.
    pub(crate) async fn serve<T>(&self, work: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
        let served = self.unless_deleted(work).await?;
        served.map_err(|error| if self.is_deleted() { StoreError::NotLeader { leader: None } } else { error })
    }
}
