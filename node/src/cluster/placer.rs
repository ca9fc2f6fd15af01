//! Placement of replicas: changes the members and the leader of groups that this node leads, one step at a time.
//!
//! [`securanet_raft::placement`] decides on the steps. This module collects its input and executes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use securanet_gateway::model::{
    GroupId, NodeName, ReplicaId, StoreError,
    nodes::{Node, NodeState, home_site},
    policy::{REPLACE_AFTER, Scope, seconds_of},
    queries,
    report::NodeReport,
};
use securanet_raft::{
    GroupStatus, Groups,
    placement::{self, GONE_AFTER_MIN, Member, ReachableSince, Step, Store, StoreState, View},
};

use super::{
    member::query_local_directory,
    node_list::{LinkPeers, NodeList},
    reports,
};

/// Interval between checks of all groups. Shorter than the time after which [`placement`] considers a member silent.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Free disk space is requested from the stores only when a step is due, and at most this often.
const ASK_AGAIN: Duration = Duration::from_secs(15);

/// Checks the groups for as long as it is polled.
pub(crate) async fn place(groups: Groups, node_list: Arc<NodeList>, peers: Arc<LinkPeers>) {
    let heard = BTreeMap::new();
    let refused = BTreeMap::new();
    let full = BTreeSet::new();
    let mut placer = Placer { groups, node_list, peers, heard, refused, full, space_requested: None };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Ok(nodes) = query_local_directory(&placer.groups, queries::nodes()).await else {
            continue;
        };
        let Some(gone_after) = gone_after(&placer.groups).await else { continue };
        placer.check(&nodes, gone_after).await;
    }
}

/// Time after which a silent voter is replaced, from the cluster's policy.
async fn gone_after(groups: &Groups) -> Option<Duration> {
    let (value, _) = query_local_directory(groups, queries::policy(REPLACE_AFTER, Scope::Cluster)).await.ok()??;
    let seconds = *seconds_of(&value)?.first()?;
    Some(Duration::from_secs(seconds.into()).max(GONE_AFTER_MIN))
}

struct Placer {
    groups: Groups,
    node_list: Arc<NodeList>,
    peers: Arc<LinkPeers>,
    heard: BTreeMap<GroupId, ReachableSince>,
    /// Why the last step of a group failed, so that the same reason is logged once.
    refused: BTreeMap<GroupId, String>,
    /// The stores with full disks.
    full: BTreeSet<String>,
    /// When the stores were last asked for their free space.
    space_requested: Option<Instant>,
}

impl Placer {
    async fn check(&mut self, nodes: &[Node], gone_after: Duration) {
        let lost = self.node_list.removed_by_recovery();
        let stores: Vec<Store> = nodes.iter().filter_map(|node| store(node, &lost)).collect();
        let active = stores.iter().filter(|store| store.state == StoreState::Active);
        let sites: Vec<String> = active.map(|store| store.site.clone()).collect();
        for status in self.groups.status() {
            let home = home_site(status.group, sites.iter().map(String::as_str)).map(str::to_owned);
            let heard = self.heard.entry(status.group).or_default();
            // The first plan assumes that no member is missing blobs. Members are asked only if there is a step to take.
            let complete = status.members.iter().map(|member| (ReplicaId::new(member.replica), Some(false))).collect();
            let Some(members) = heard.look(&status, &complete, Instant::now()) else { continue };
            let leader = ReplicaId::new(status.replica);
            let view = View { leader, members, stores: stores.clone(), home, gone_after };
            if placement::plan(&view).is_some() {
                self.step(&status, view).await;
            }
        }
    }

    async fn step(&mut self, status: &GroupStatus, mut view: View) {
        let group = status.group;
        let Ok(states) = self.groups.member_states(group).await else { return };
        let lacks = |member: &Member| states.get(&member.replica).copied().flatten();
        view.members.iter_mut().for_each(|member| member.is_missing_blobs = lacks(member));
        self.update_full_stores(&view.stores).await;
        view.stores.iter_mut().for_each(|store| store.has_room = !self.full.contains(&store.node));
        let Some(step) = placement::plan(&view) else { return };
        match self.execute(group, &step).await {
            Ok(()) => {
                self.refused.remove(&group);
                tracing::info!(%group, ?step, "group members changed");
            }
            Err(error) => {
                let why = error.to_string();
                if self.refused.insert(group, why.clone()).as_ref() != Some(&why) {
                    tracing::warn!(%group, ?step, why, "change of group members failed, retrying");
                }
            }
        }
    }

    /// Requests the free disk space of all stores, unless that information is recent.
    async fn update_full_stores(&mut self, stores: &[Store]) {
        if self.space_requested.is_some_and(|asked| asked.elapsed() < ASK_AGAIN) {
            return;
        }
        // There is no report of this store: it has no address for itself. It leads the group, so it has a replica already.
        let active = stores.iter().filter(|store| store.state == StoreState::Active);
        let reports = reports::request(&*self.peers, active.map(|store| store.node.clone())).await;
        let is_full = |report: &NodeReport| report.disk_free_bytes < report.disk_reserve_bytes;
        let full = reports.into_iter().filter(|(_, report)| report.as_ref().is_some_and(is_full));
        self.full = full.map(|(node, _)| node).collect();
        self.space_requested = Some(Instant::now());
    }

    async fn execute(&self, group: GroupId, step: &Step) -> Result<(), StoreError> {
        match step {
            Step::AddLearner { replica, node } => self.groups.add_learner(group, *replica, node).await,
            Step::Promote(replica) => self.groups.promote(group, *replica).await,
            Step::Demote(replica) => self.groups.demote(group, *replica).await,
            Step::Remove(replica) => self.groups.remove_replica(group, *replica).await,
            Step::TransferLeader(replica) => self.groups.transfer_leader(group, *replica).await,
        }
    }
}

/// A node as a location for replicas. Nodes that a recovery removed count as removed, even before group 0 records it.
fn store(node: &Node, lost: &BTreeSet<NodeName>) -> Option<Store> {
    let state = match node.state {
        _ if lost.contains(&node.facts.name) => StoreState::Removed,
        NodeState::Active => StoreState::Active,
        NodeState::Draining => StoreState::Draining,
        NodeState::Removed => StoreState::Removed,
    };
    let name = node.facts.name.to_string();
    let site = node.facts.site.to_string();
    Some(Store { node: name, replica: node.replica?, site, state, has_room: true })
}
