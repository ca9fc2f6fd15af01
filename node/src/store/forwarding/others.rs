//! A store's connections to the other stores, for content and watches. There are none while each store has each shard.

use std::{sync::Arc, time::Duration};

use anyhow::Context;
use parking_lot::Mutex;
use securanet_gateway::{
    model::{NodeName, placement::Layout},
    store::remote::RemoteStore,
};
use securanet_raft::{Groups, Peers};
use tokio::{task::JoinSet, time::timeout};

use super::watches::ForwardedWatches;
use crate::cluster::node_list::LinkPeers;

/// Interval at which the node list and this store's replicas are checked; they change without the layout too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Topics without watchers are removed after this many checks.
const SWEEP_CHECKS: u32 = 30;

/// The other stores of the cluster.
pub(crate) struct OtherStores {
    pub(super) groups: Groups,
    pub(super) remote: Arc<RemoteStore>,
    pub(super) watches: ForwardedWatches,
    own: NodeName,
    peers: Arc<LinkPeers>,
    /// The layout that `remote` has.
    layout: Mutex<Option<Arc<Layout>>>,
    /// They end with this value, not when the node drains: sessions need the connections until they have ended.
    tasks: Mutex<JoinSet<()>>,
}

impl OtherStores {
    /// Starts to follow the layout. The node must have its certificate.
    pub(crate) fn start(groups: &Groups, own: NodeName, peers: Arc<LinkPeers>) -> anyhow::Result<Arc<Self>> {
        let link = peers.link_to_stores().context("this store has no certificate")?;
        let (remote, connections) = RemoteStore::forwarding(&link);
        let watches = ForwardedWatches::new(groups.clone(), remote.clone());
        let (layout, tasks) = (Mutex::default(), Mutex::default());
        let others = Arc::new(Self { groups: groups.clone(), remote, watches, own, peers, layout, tasks });
        let weak = Arc::downgrade(&others);
        let mut layouts = groups.layout();
        let following = async move {
            let mut checks = 0_u32;
            while let Some(others) = weak.upgrade() {
                let layout = layouts.borrow_and_update().clone();
                checks = checks.wrapping_add(1);
                others.check(layout, checks.is_multiple_of(SWEEP_CHECKS));
                drop(others);
                if let Ok(Err(_)) = timeout(CHECK_INTERVAL, layouts.changed()).await {
                    return;
                }
            }
        };
        others.tasks.lock().spawn(connections);
        others.tasks.lock().spawn(following);
        Ok(others)
    }

    fn check(&self, layout: Option<Arc<Layout>>, is_sweep_due: bool) {
        if is_sweep_due {
            self.watches.sweep();
        }
        let Some(layout) = layout else { return };
        let shards = layout.shards.iter().map(|shard| shard.group);
        self.watches.set_lacking(shards.filter(|group| !self.groups.serves(*group)).collect());
        if layout.shards.iter().any(|shard| shard.replicas.is_some()) {
            // Also an older layout: a recovery of the directory group may have set it back.
            self.set_layout(&layout, |known| !Arc::ptr_eq(known, &layout));
            self.connect();
        }
    }

    /// Makes the connections use a layout that may be newer than the one of the last check.
    pub(super) fn update(&self, layout: &Arc<Layout>) {
        if self.set_layout(layout, |known| known.version < layout.version) {
            self.connect();
        }
    }

    fn set_layout(&self, layout: &Arc<Layout>, is_outdated: impl FnOnce(&Arc<Layout>) -> bool) -> bool {
        let mut known = self.layout.lock();
        let is_new = known.as_ref().is_none_or(is_outdated);
        if is_new {
            self.remote.set_layout(layout.clone());
            *known = Some(layout.clone());
        }
        is_new
    }

    fn connect(&self) {
        let (names, addresses): (Vec<String>, Vec<String>) = self.peers.other_stores(&self.own).into_iter().unzip();
        self.remote.set_near(names.into_iter().filter(|name| self.peers.is_near(name) == Some(true)));
        // The groups warn of the same address.
        if let Err(error) = self.remote.set_stores(&addresses) {
            tracing::debug!(%error, "invalid store address in the node list");
        }
    }
}
