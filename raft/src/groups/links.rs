//! Has the links to all stores measured that share a group with this one, and reports them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver;
use tokio::{sync::watch, time::sleep};

use super::{Groups, Inner};
use crate::{LinkStatus, network::Relation, runtime::AbortOnDrop};

/// Interval at which the memberships are read.
const MEMBERS_INTERVAL: Duration = Duration::from_millis(500);

impl Groups {
    /// The links to all stores that share a group with this one, ascending by name. From memory.
    ///
    /// A leader measures the rate towards a learner at once, which takes up to a quarter of a minute on a narrow link,
    /// and that towards a voter after two minutes. Do not promote a learner whose rate is not known yet.
    #[must_use]
    pub fn links(&self) -> Vec<LinkStatus> {
        self.relations().keys().map(|node| self.0.router.network.link_status(node)).collect()
    }

    /// The other members of this node's groups, by node.
    fn relations(&self) -> BTreeMap<String, Relation> {
        let mut relations = BTreeMap::new();
        for group in self.ids().filter_map(|id| self.0.router.group(id).ok()) {
            let metrics = group.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let membership = &metrics.membership_config;
            for (replica, member) in membership.nodes().filter(|(_, member)| member.node != self.0.settings.node) {
                let relation = if !metrics.state.is_leader() {
                    Relation::Member
                } else if membership.voter_ids().any(|voter| voter == *replica) {
                    Relation::Voter
                } else {
                    Relation::Learner
                };
                let known = relations.entry(member.node.clone()).or_insert(relation);
                *known = relation.max(*known);
            }
        }
        relations
    }

    /// The task that runs a measuring task for each link, until the node drains.
    pub(super) fn watch_links(&self) -> impl Future<Output = ()> + Send + use<> {
        follow_members(Arc::downgrade(&self.0), self.0.draining.subscribe())
    }
}

async fn follow_members(inner: Weak<Inner>, mut draining: watch::Receiver<bool>) {
    let mut watched: BTreeMap<String, (watch::Sender<Relation>, AbortOnDrop)> = BTreeMap::new();
    loop {
        let Some(groups) = inner.upgrade().map(Groups) else { return };
        let relations = groups.relations();
        watched.retain(|node, _| relations.contains_key(node));
        for (node, relation) in relations {
            let (sender, _) = watched.entry(node).or_insert_with_key(|node| {
                let (sender, receiver) = watch::channel(relation);
                let task = tokio::spawn(groups.0.router.network.clone().watch_link(node.clone(), receiver));
                (sender, AbortOnDrop(task))
            });
            sender.send_if_modified(|known| std::mem::replace(known, relation) != relation);
        }
        drop(groups);
        tokio::select! {
            () = sleep(MEMBERS_INTERVAL) => {}
            _ = draining.wait_for(|draining| *draining) => return,
        }
    }
}
