//! Which stores have which shard, according to the layout that this process knows.

use std::sync::Arc;

use securanet_model::{
    GroupId,
    level::{Level, Levels},
    placement::{Layout, ReplicaState, ShardReplica},
};

/// What a store has of a group; better ones first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Holding {
    /// It serves the group, or is not known to lack it.
    Member,
    /// Its replica arrives or leaves, and serves only while it leads.
    Moving,
    /// It can only forward.
    Nothing,
}

/// The stores of each shard. Without a layout, each store counts as having each shard.
#[derive(Clone, Default)]
pub(crate) struct Holders(Option<Arc<Layout>>);

impl Holders {
    pub(crate) const fn new(layout: Arc<Layout>) -> Self {
        Self(Some(layout))
    }

    /// The replicas of a group; `None` unless they are listed.
    pub(crate) fn listed(&self, group: GroupId) -> Option<&[ShardReplica]> {
        self.0.as_ref()?.shard(group)?.replicas.as_deref()
    }

    /// The groups whose replicas are listed.
    pub(crate) fn listed_groups(&self) -> impl Iterator<Item = GroupId> {
        let shards = self.0.iter().flat_map(|layout| &layout.shards);
        shards.filter(|shard| shard.replicas.is_some()).map(|shard| shard.group)
    }

    /// What a store has of a group; `is_store` recognises its name.
    pub(crate) fn holding(&self, group: GroupId, is_store: impl Fn(&str) -> bool) -> Holding {
        let Some(listed) = self.listed(group) else { return Holding::Member };
        match listed.iter().find(|replica| is_store(replica.node.as_str())).map(|replica| replica.state) {
            Some(ReplicaState::Member) => Holding::Member,
            Some(ReplicaState::Founding | ReplicaState::Joining | ReplicaState::Leaving) => Holding::Moving,
            Some(ReplicaState::Removed) | None => Holding::Nothing,
        }
    }

    pub(crate) fn is_restricted(&self, group: GroupId) -> bool {
        self.0.as_ref().and_then(|layout| layout.placement_of(group)).is_some_and(|placement| placement.is_restricted)
    }

    /// The levels that the layout implies, before a store reports them: a shard of an added placement is opened only at
    /// the level of placements.
    pub(crate) fn levels(&self) -> Levels {
        let mut levels = Levels::default();
        let in_use = self.0.iter().flat_map(|layout| layout.shards_in_use());
        for shard in in_use.filter(|shard| !shard.placement.is_default()) {
            levels.raise(shard.group, Level::PLACEMENTS);
        }
        levels
    }
}
