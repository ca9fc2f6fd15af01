//! Wakes this store's watchers for changes in shards that it does not serve.
//!
//! A watcher always has a receiver of the local groups, so it notices nothing when a replica comes or goes. While its shard
//! is not served here, a task passes on the notifications of the stores that have it. The watcher is also woken when that
//! begins and ends, because it then reads from another replica.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use securanet_gateway::{
    model::{GroupId, request::Topic},
    store::{Store, remote::RemoteStore},
};
use securanet_raft::Groups;
use tokio::{sync::watch, task::AbortHandle};

/// The topics of this store's own sessions and workers.
pub(super) struct ForwardedWatches {
    groups: Groups,
    remote: Arc<RemoteStore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The shards that this store does not serve.
    lacking: BTreeSet<GroupId>,
    /// With the group of the topic, if the watcher has named it.
    topics: HashMap<(Option<GroupId>, Topic), Option<Relay>>,
}

/// The task that passes on notifications, until this is dropped.
struct Relay(AbortHandle);

impl Drop for Relay {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn is_elsewhere(lacking: &BTreeSet<GroupId>, group: Option<GroupId>) -> bool {
    group.map_or(!lacking.is_empty(), |group| lacking.contains(&group))
}

impl ForwardedWatches {
    pub(super) fn new(groups: Groups, remote: Arc<RemoteStore>) -> Self {
        Self { groups, remote, state: Mutex::default() }
    }

    /// Notifies about each change of a topic in this group, or in any group.
    pub(super) fn watch(&self, group: Option<GroupId>, topic: Topic) -> watch::Receiver<u64> {
        // First, so that a sweep sees the receiver.
        let changes = self.groups.watch_forwarded(topic);
        let mut state = self.state.lock();
        let is_elsewhere = is_elsewhere(&state.lacking, group);
        state.topics.entry((group, topic)).or_insert_with(|| is_elsewhere.then(|| self.relay(group, topic)));
        changes
    }

    /// Sets the shards that this store does not serve.
    pub(super) fn set_lacking(&self, lacking: BTreeSet<GroupId>) {
        let mut state = self.state.lock();
        if state.lacking == lacking {
            return;
        }
        for (&(group, topic), relay) in &mut state.topics {
            let is_elsewhere = is_elsewhere(&lacking, group);
            if is_elsewhere != relay.is_some() {
                *relay = is_elsewhere.then(|| self.relay(group, topic));
                self.groups.notify(topic);
            }
        }
        state.lacking = lacking;
    }

    /// Removes topics without watchers.
    pub(super) fn sweep(&self) {
        self.state.lock().topics.retain(|(_, topic), _| self.groups.is_watched(*topic));
    }

    fn relay(&self, group: Option<GroupId>, topic: Topic) -> Relay {
        let mut changes = group.map_or_else(|| self.remote.watch(topic), |group| self.remote.watch_in(group, topic));
        let groups = self.groups.clone();
        let task = tokio::spawn(async move {
            while changes.changed().await.is_ok() {
                groups.notify(topic);
            }
        });
        Relay(task.abort_handle())
    }
}
