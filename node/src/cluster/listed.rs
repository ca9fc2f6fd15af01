//! Which replicas a store has according to the layout.

use std::sync::Arc;

use securanet_gateway::model::{
    GroupId,
    placement::{Layout, ReplicaState, ShardReplica},
};
use securanet_raft::{GroupStatus, Groups};

/// The layout in this store's replica of the directory group; none until that has arrived.
pub(crate) fn layout(groups: &Groups) -> Option<Arc<Layout>> {
    let layout = groups.layout();
    let layout = layout.borrow();
    layout.clone()
}

/// The listed replicas of a group; none if each store has one.
pub(crate) fn replicas(layout: Option<&Layout>, group: GroupId) -> Option<&[ShardReplica]> {
    layout?.shard(group)?.replicas.as_deref()
}

/// The status of this store's replicas, without those that arrive or leave: the store serves without them.
pub(crate) fn serving(groups: &Groups) -> Vec<GroupStatus> {
    let layout = layout(groups);
    let mut statuses = groups.status();
    statuses.retain(|status| {
        let is_member = |one: &ShardReplica| one.id.get() == status.replica && one.state == ReplicaState::Member;
        replicas(layout.as_deref(), status.group).is_none_or(|replicas| replicas.iter().any(is_member))
    });
    statuses
}
