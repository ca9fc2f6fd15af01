//! Keeps a gateway's list of stores and its layout up to date with the directory group.

use std::{sync::Arc, time::Duration};

use securanet_gateway::{
    listener::connection::Shutdown,
    model::{
        GroupId, StoreError,
        level::Level,
        nodes::{Node, NodeState},
        queries,
        request::Topic,
    },
    store::{Store, client::StoreClient, remote::RemoteStore},
};
use tokio::time::{sleep, timeout};

use super::{homes::Homes, node_list::NodeList};
use crate::config::roles::Cluster;

/// The directory group is read at least this often, in case a notification of a change was lost.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Pause after the layout was not read.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Updates the gateway's view of the cluster.
pub(crate) struct Follower {
    /// The gateway's cluster configuration.
    pub(crate) cluster: Cluster,
    /// Its connections to the stores.
    pub(crate) store: Arc<RemoteStore>,
    /// The node list, stored for the next start.
    pub(crate) node_list: Arc<NodeList>,
    /// The groups whose outbound mail this site delivers.
    pub(crate) homes: Arc<Homes>,
}

impl Follower {
    /// Runs until the node drains.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.draining() => {}
            () = self.follow() => {}
        }
    }

    async fn follow(&self) {
        let client = StoreClient::new(self.store.clone());
        let mut changes = self.store.watch(Topic::Directory);
        loop {
            changes.mark_unchanged();
            match client.read_nearby(queries::nodes()).await {
                Ok(nodes) => self.update(&nodes),
                Err(error @ StoreError::Internal(_)) => {
                    tracing::error!(%error, "node list not understood: install one release on all nodes");
                }
                Err(error) => tracing::debug!(%error, "node list not read from the directory group"),
            }
            // Stores of older releases do not know the query.
            let has_layout = self.has_layout();
            let is_current = !has_layout || self.update_layout(&client).await;
            let outdated = async {
                sleep(RETRY_INTERVAL).await;
                // The level may arrive after the change that has started the placements.
                while is_current && self.has_layout() == has_layout {
                    sleep(RETRY_INTERVAL).await;
                }
            };
            tokio::select! {
                _ = timeout(REFRESH_INTERVAL, changes.changed()) => {}
                () = outdated => {}
            }
        }
    }

    fn has_layout(&self) -> bool {
        self.store.level(GroupId::DIRECTORY) >= Level::PLACEMENTS
    }

    /// Returns whether the layout was read.
    async fn update_layout(&self, client: &StoreClient) -> bool {
        match client.read_nearby(queries::layout(self.homes.layout_version())).await {
            Ok(Some(layout)) => {
                let layout = Arc::new(layout);
                self.store.set_layout(layout.clone());
                self.homes.set_layout(Some(layout));
            }
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(%error, "layout not read from the directory group");
                return false;
            }
        }
        true
    }

    fn update(&self, nodes: &[Node]) {
        if let Err(error) = self.node_list.update(nodes) {
            tracing::warn!(%error, "node list not saved");
        }
        self.homes.update(nodes);
        let near = nodes.iter().filter(|node| node.facts.site == self.cluster.site && node.state != NodeState::Removed);
        self.store.set_near(near.map(|node| node.facts.name.to_string()));
        let stores = self.node_list.stores();
        // Configured addresses come first. Two addresses of the same store do no harm.
        let others = stores.iter().filter(|address| !self.cluster.stores.contains(address));
        let all: Vec<String> = self.cluster.stores.iter().chain(others).cloned().collect();
        if stores.is_empty() {
            return;
        }
        if let Err(error) = self.store.set_stores(&all) {
            tracing::warn!(%error, "invalid store address in the directory group");
        }
    }
}
