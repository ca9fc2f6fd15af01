//! What a node needs to forward content and watches for groups that it does not serve.

use securanet_model::{GroupId, request::Topic};
use tokio::sync::watch;

use super::Groups;

impl Groups {
    /// Whether requests and queries for the group go to this store's own replica.
    #[must_use]
    pub fn serves(&self, group: GroupId) -> bool {
        self.0.router.serving(group).is_some()
    }

    /// Like [`Groups::watch`], and also wakes on [`Groups::notify`].
    #[must_use]
    pub fn watch_forwarded(&self, topic: Topic) -> watch::Receiver<u64> {
        self.0.watches.forwarded.watch(topic)
    }

    /// Wakes the receivers of [`Groups::watch_forwarded`] for a topic that may have changed on another store.
    pub fn notify(&self, topic: Topic) {
        self.0.watches.forwarded.notify(topic);
    }

    /// Whether a receiver of [`Groups::watch_forwarded`] may still exist for the topic.
    #[must_use]
    pub fn is_watched(&self, topic: Topic) -> bool {
        self.0.watches.forwarded.is_watched(topic)
    }

    /// Waits for the end of a creation or deletion of a replica that is in progress.
    pub async fn until_replica_changed(&self) {
        drop(self.0.stopped.lock().await);
    }
}
