//! Where shards are stored: placements, the replicas of each shard, and the commands that change them.
//!
//! All of it is in the directory group, from [`Level::PLACEMENTS`](crate::level::Level::PLACEMENTS) and
//! [`PlacementCommand::Start`] on. Before, and for `default` until its sites are named, each store has each shard.

mod change;
mod choice;
mod command;
mod distinguished_name;
mod homes;
mod inventory;
mod sites;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::{
    choice::{shard_among, spread},
    command::{PlacementAnswer, PlacementCommand, PlacementQuery, SourceRule},
    distinguished_name::{DISTINGUISHED_NAME_BYTES_MAX, DistinguishedName},
    inventory::{Inventory, ReplicaReport},
    sites::active_sites,
};
pub use crate::nodes::PlacementName;
use crate::{GroupId, NodeName, ReplicaId, SiteName};

/// The placement of accounts that no policy or rule puts elsewhere.
pub const DEFAULT: &str = "default";
/// Placements of a cluster, with `default`.
pub const PLACEMENTS_MAX: usize = 64;
/// Shards of a cluster. With the directory group, their levels fill one status of a watch stream.
pub const SHARDS_MAX: u32 = 1023;
/// Replicas of shards on one store. Each has its own heartbeats and its share of memory.
pub const REPLICAS_PER_STORE_MAX: usize = 128;
/// Replicas and accounts are not moved to a store that would then be fuller than this.
pub const FILL_PERCENT_MAX: u64 = 90;
/// Rules of all sources together.
pub const SOURCE_RULES_MAX: usize = 1000;
/// Accounts of one [`PlacementQuery::Wanted`]; the answer ends after that many.
pub const WANTED_ACCOUNTS_MAX: usize = 1000;

/// The id of the first replica of each listed shard after a restore. It is the same on all stores, so that only one of
/// them can register a shard; no other replica gets it.
pub const RESTORED_REPLICA: ReplicaId = ReplicaId::new((1 << 40) - 1);

impl PlacementName {
    /// Whether this is [`DEFAULT`].
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.as_str() == DEFAULT
    }
}

/// The sites at which a set of shards is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Placement {
    /// Its name.
    pub name: PlacementName,
    /// The sites with voters; the first is the home. Empty only for `default`: then each store has its shards.
    pub sites: Vec<SiteName>,
    /// Voters of each shard: 3 or 5.
    pub voters: u8,
    /// Further sites, each with one replica without a vote.
    pub copies: Vec<SiteName>,
    /// Whether its mail must not be written to disk at other sites.
    pub is_restricted: bool,
}

impl Placement {
    /// Whether the site has voters or copies of it.
    #[must_use]
    pub fn includes(&self, site: &SiteName) -> bool {
        self.sites.is_empty() || self.sites.contains(site) || self.copies.contains(site)
    }

    /// Whether its mail may be written to disk at the site.
    #[must_use]
    pub fn allows(&self, site: &SiteName) -> bool {
        !self.is_restricted || self.includes(site)
    }
}

/// Whether a shard gets accounts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ShardState {
    /// It lacks voters or the current level, and gets neither accounts nor mail.
    Creating,
    /// It gets new accounts.
    Open,
    /// It is larger than the policy allows, and gets no new accounts.
    Full,
}

/// The progress of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplicaState {
    /// Its store creates the shard with it as the only voter.
    Founding,
    /// Its store creates it empty, and the shard's leader adds it.
    Joining,
    /// It has all rows and blobs, and its vote if it is to have one.
    Member,
    /// The shard's leader takes it out of the membership, once the shard can do without it.
    Leaving,
    /// The shard has committed a membership without it: its store deletes it.
    Removed,
}

/// A replica of a shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardReplica {
    /// Its id, which no other replica of the shard ever had.
    pub id: ReplicaId,
    /// Its store.
    pub node: NodeName,
    /// The replica id with which that store joined. A store that rejoins with an empty disk has another one, and must
    /// not create this replica again.
    pub store: ReplicaId,
    /// Whether it is to vote.
    pub is_voter: bool,
    /// Its progress.
    pub state: ReplicaState,
}

/// A shard and its replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shard {
    /// Its number.
    pub group: GroupId,
    /// Its placement, which never changes.
    pub placement: PlacementName,
    /// The site of its leader. None while homes rotate, see [`crate::nodes::home_site`].
    pub home: Option<SiteName>,
    /// Whether it gets accounts.
    pub state: ShardState,
    /// Its replicas, at most one on a store. None while its placement has no sites: then each store has one, with the
    /// store's own replica id.
    pub replicas: Option<Vec<ShardReplica>>,
}

impl Shard {
    /// Its listed replicas; none while each store has one.
    #[must_use]
    pub fn listed(&self) -> &[ShardReplica] {
        self.replicas.as_deref().unwrap_or_default()
    }

    /// Whether only its number is known, because [`PlacementCommand::Register`] has added a later shard. It may exist
    /// on a store that has not reported it yet, so it is never founded again.
    #[must_use]
    pub fn is_vacant(&self) -> bool {
        self.state == ShardState::Creating && self.home.is_none() && self.listed().is_empty()
    }

    /// Whether it may have mail and no store has it: after a restore, it waits for its own.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.state != ShardState::Creating && self.replicas.as_ref().is_some_and(Vec::is_empty)
    }

    /// The stores that can serve it, members first; none if all stores can.
    #[must_use]
    pub fn stores(&self) -> Option<Vec<&NodeName>> {
        let replicas = self.replicas.as_ref()?;
        let states = [ReplicaState::Member, ReplicaState::Leaving, ReplicaState::Founding, ReplicaState::Joining];
        let in_state = |state| replicas.iter().filter(move |replica| replica.state == state);
        Some(states.into_iter().flat_map(in_state).map(|replica| &replica.node).collect())
    }
}

/// All placements and shards of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Layout {
    /// Rises with each change; 0 before [`PlacementCommand::Start`].
    pub version: u64,
    /// The placements, `default` among them.
    pub placements: BTreeMap<PlacementName, Placement>,
    /// Shards 1, 2 and so on, without gaps.
    pub shards: Vec<Shard>,
    /// The site of the directory group's leader; none while homes rotate.
    pub directory_home: Option<SiteName>,
}

impl Layout {
    /// The layout before [`PlacementCommand::Start`]: each store has all of these shards.
    #[must_use]
    pub fn initial(shards: u32) -> Self {
        let name = PlacementName::default();
        let shard = |number| Shard {
            group: GroupId::new(number),
            placement: name.clone(),
            home: None,
            state: ShardState::Open,
            replicas: None,
        };
        let shards = (1..=shards).map(shard).collect();
        let placement =
            Placement { name: name.clone(), sites: Vec::new(), voters: 3, copies: Vec::new(), is_restricted: false };
        Self { version: 0, placements: BTreeMap::from([(name, placement)]), shards, directory_home: None }
    }

    /// A shard by its number.
    #[must_use]
    pub fn shard(&self, group: GroupId) -> Option<&Shard> {
        self.shards.get((group.get() as usize).checked_sub(1)?)
    }

    /// The placement of a shard; none for the directory group and for unknown shards.
    #[must_use]
    pub fn placement_of(&self, group: GroupId) -> Option<&Placement> {
        self.placements.get(&self.shard(group)?.placement)
    }

    /// The shards that may have accounts or queued mail, ascending.
    pub fn shards_in_use(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(|shard| shard.state != ShardState::Creating)
    }

    /// The shards of a placement, ascending, without vacant ones.
    pub fn shards_of(&self, placement: &PlacementName) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(move |shard| shard.placement == *placement && !shard.is_vacant())
    }

    /// The stored home of a group.
    #[must_use]
    pub fn home_of(&self, group: GroupId) -> Option<&SiteName> {
        if group == GroupId::DIRECTORY { self.directory_home.as_ref() } else { self.shard(group)?.home.as_ref() }
    }
}
