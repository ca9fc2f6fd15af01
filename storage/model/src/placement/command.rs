//! Commands and queries of the directory group for placements and shards.

use serde::{Deserialize, Serialize};

use super::{Layout, Placement, PlacementName, ReplicaState, ShardState};
use crate::{
    AccountId, GroupId, NodeName, ReplicaId,
    level::Level,
    nodes::SourceName,
    properties::{Messages, Properties},
    source::EntryId,
};

/// A change to the layout. The reply is `Done` or a refusal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlacementCommand {
    /// Records `default`, its shards and their homes; nothing moves. Repeating it changes nothing.
    Start,
    /// Adds a placement that the stores can satisfy. Its shards are added later.
    Add(Placement),
    /// Changes a placement. Naming the sites of `default` lists the replicas that its shards have.
    Set(Placement),
    /// Sets or removes the placement of a source's new accounts below an entry.
    SetSourceRule {
        /// The source.
        source: SourceName,
        /// The entry's distinguished name.
        under: String,
        /// None removes the rule.
        placement: Option<PlacementName>,
    },
    /// Adds the next shard, with a founding replica on this store.
    AddShard {
        /// The version of the layout that this step was planned for; refused at any other.
        version: u64,
        /// Its placement.
        placement: PlacementName,
        /// The store.
        node: NodeName,
    },
    /// Adds a replica with a fresh id. It is the founding one if the shard is being created and has no other.
    AddReplica {
        /// As in `AddShard`.
        version: u64,
        /// The shard.
        group: GroupId,
        /// The store.
        node: NodeName,
        /// Whether it is to vote.
        is_voter: bool,
    },
    /// Changes whether a replica is to vote.
    SetVoter {
        /// As in `AddShard`.
        version: u64,
        /// The shard.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
        /// Whether it is to vote.
        is_voter: bool,
    },
    /// Advances a replica to a later state; an earlier one is refused. Only the shard's leader can know `Member` and
    /// `Removed`.
    Advance {
        /// The shard.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
        /// Its new state.
        state: ReplicaState,
    },
    /// Forgets a removed replica that its store has deleted, or whose store is gone.
    Forget {
        /// The shard.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Opens a shard for accounts, or closes it. It never returns to `Creating`.
    SetShardState {
        /// The shard.
        group: GroupId,
        /// Its new state.
        state: ShardState,
    },
    /// Lists a replica that exists already, after a recovery or a restore. An unknown shard is added, and so are those
    /// before it, without replicas.
    Register {
        /// The shard.
        group: GroupId,
        /// Its placement, if the shard is unknown.
        placement: PlacementName,
        /// The store.
        node: NodeName,
        /// The replica.
        replica: ReplicaId,
    },
}

impl PlacementCommand {
    pub(crate) const fn properties(&self) -> Properties<'_> {
        Properties::new(Level::PLACEMENTS, Messages::None)
    }
}

/// The placement of the accounts that a source creates below an entry. The longest name that matches decides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SourceRule {
    /// The source.
    pub source: SourceName,
    /// The entry's distinguished name.
    pub under: String,
    /// The placement.
    pub placement: PlacementName,
}

/// A query about the layout.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlacementQuery {
    /// The layout, unless the reader has this version of it.
    Layout(Option<u64>),
    /// The rules of all sources.
    SourceRules,
    /// The placements in which these accounts belong by policies and rules; at most 1,000 accounts.
    Wanted(Vec<AccountId>),
    /// A page of the distinguished names of a source's entries, after this entry; empty at the end.
    Locations(SourceName, Option<EntryId>),
}

/// Answer to a [`PlacementQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlacementAnswer {
    /// To `Layout`: none if the reader has this version, or the cluster is not initialised.
    Layout(Option<Layout>),
    /// To `SourceRules`.
    SourceRules(Vec<SourceRule>),
    /// To `Wanted`, in the same order: none for an account that does not exist.
    Wanted(Vec<Option<PlacementName>>),
    /// To `Locations`.
    Locations(Vec<(EntryId, String)>),
}
