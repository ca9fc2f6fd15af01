//! The effect of each [`PlacementCommand`] on a layout. The directory group stores the result; previews only look at it.

use super::{
    Layout, PLACEMENTS_MAX, Placement, PlacementCommand, PlacementName, REPLICAS_PER_STORE_MAX, ReplicaState,
    SHARDS_MAX, Shard, ShardReplica, ShardState,
};
use crate::{
    GroupId, NodeName, ReplicaId,
    directory::DirectoryRefusal,
    nodes::{Node, NodeState},
};

/// The id of a new replica is this plus the layout's version, which never repeats. The ids of stores stay far below.
const REPLICA_IDS_FROM: u64 = 1 << 40;
/// More versions than the lost tail of a log can have had.
const VERSIONS_LOST_MAX: u64 = 1 << 32;

type Outcome<T = ()> = Result<T, DirectoryRefusal>;

impl Layout {
    /// The layout after a command, with a higher version if anything has changed. Each command includes
    /// [`PlacementCommand::Start`].
    ///
    /// # Errors
    /// The refusal, with its reason.
    pub fn after(&self, command: &PlacementCommand, nodes: &[Node]) -> Result<Self, DirectoryRefusal> {
        let mut next = self.clone();
        if self.version == 0 {
            next.assign_homes(nodes);
        }
        next.change(command, nodes)?;
        next.assign_homes(nodes);
        next.version += u64::from(self.version == 0 || next != *self);
        Ok(next)
    }

    fn change(&mut self, command: &PlacementCommand, nodes: &[Node]) -> Outcome {
        use PlacementCommand as C;
        if let C::AddShard { version, .. } | C::AddReplica { version, .. } | C::SetVoter { version, .. } = command
            && *version != self.version
        {
            return Err(invalid(format!("the step is for version {version} of the layout, not {}", self.version)));
        }
        match command {
            C::Start | C::SetSourceRule { placement: None, .. } => Ok(()),
            C::SetSourceRule { placement: Some(name), .. } => self.named(name).map(drop),
            C::Add(placement) => self.add(placement, nodes),
            C::Set(placement) => self.set(placement, nodes),
            C::AddShard { placement, node, .. } => {
                let group = self.push_shard(placement)?;
                self.add_replica(group, store(nodes, node)?, true)
            }
            C::AddReplica { group, node, is_voter, .. } => self.add_replica(*group, store(nodes, node)?, *is_voter),
            C::SetVoter { group, replica, is_voter, .. } => {
                self.replica_mut(*group, *replica)?.is_voter = *is_voter;
                Ok(())
            }
            C::Advance { group, replica, state } => self.advance(*group, *replica, *state, nodes),
            C::Forget { group, replica } => self.forget(*group, *replica),
            C::SetShardState { group, state } => self.set_state(*group, *state),
            C::Register { group, placement, node, replica } => {
                self.register(*group, placement, store(nodes, node)?, *replica)
            }
        }
    }

    fn add(&mut self, placement: &Placement, nodes: &[Node]) -> Outcome {
        if self.placements.contains_key(&placement.name) {
            return Err(DirectoryRefusal::Exists(format!("placement {}", placement.name)));
        }
        if self.placements.len() >= PLACEMENTS_MAX {
            return Err(too_many("placements", PLACEMENTS_MAX));
        }
        if self.shards.len() >= SHARDS_MAX as usize {
            return Err(too_many("shards, and a new placement needs one", SHARDS_MAX as usize));
        }
        self.check(placement, nodes)?;
        self.placements.insert(placement.name.clone(), placement.clone());
        Ok(())
    }

    fn set(&mut self, placement: &Placement, nodes: &[Node]) -> Outcome {
        self.named(&placement.name)?;
        self.check(placement, nodes)?;
        self.placements.insert(placement.name.clone(), placement.clone());
        if placement.sites.is_empty() {
            return Ok(());
        }
        let stores = nodes.iter().filter(|node| node.state != NodeState::Removed);
        let existing: Vec<_> =
            stores.filter_map(|node| Some(member(placement, (node, node.replica?), node.replica?))).collect();
        for shard in self.shards.iter_mut().filter(|shard| shard.placement == placement.name) {
            shard.replicas.get_or_insert_with(|| existing.clone());
        }
        Ok(())
    }

    /// Adds a vacant shard.
    fn push_shard(&mut self, placement: &PlacementName) -> Outcome<GroupId> {
        self.named(placement)?;
        let number = u32::try_from(self.shards.len() + 1).ok().filter(|number| *number <= SHARDS_MAX);
        let group = GroupId::new(number.ok_or_else(|| too_many("shards", SHARDS_MAX as usize))?);
        let placement = placement.clone();
        self.shards.push(Shard {
            group,
            placement,
            home: None,
            state: ShardState::Creating,
            replicas: Some(Vec::new()),
        });
        Ok(group)
    }

    fn add_replica(&mut self, group: GroupId, (node, store): Store<'_>, is_voter: bool) -> Outcome {
        let (name, site) = (&node.facts.name, &node.facts.site);
        let placement = self.placement_of(group).ok_or_else(|| no_shard(group))?;
        if node.state != NodeState::Active {
            return Err(invalid(format!("store {name} is draining and gets no replicas")));
        }
        if placement.replicas_at(site) == 0 || (is_voter && !placement.sites.contains(site)) {
            let what = if is_voter { "voters" } else { "replicas" };
            return Err(invalid(format!("placement {} has no {what} at site {site}", placement.name)));
        }
        let listed = self.shards.iter().flat_map(Shard::listed).filter(|replica| replica.store == store);
        if listed.count() >= REPLICAS_PER_STORE_MAX {
            return Err(too_many("replicas on a store", REPLICAS_PER_STORE_MAX));
        }
        let id = ReplicaId::new(REPLICA_IDS_FROM.saturating_add(self.version));
        let is_creating = self.shard_mut(group)?.state == ShardState::Creating;
        let replicas = self.replicas_mut(group)?;
        if replicas.iter().any(|replica| replica.store == store) {
            return Err(DirectoryRefusal::Exists(format!("a replica of shard {group} on store {name}")));
        }
        let is_founding = is_creating && replicas.iter().all(|replica| replica.state == ReplicaState::Removed);
        if is_founding && !is_voter {
            return Err(invalid(format!("the first replica of shard {group} must vote")));
        }
        let state = if is_founding { ReplicaState::Founding } else { ReplicaState::Joining };
        replicas.push(ShardReplica { id, node: name.clone(), store, is_voter, state });
        Ok(())
    }

    fn advance(&mut self, group: GroupId, id: ReplicaId, state: ReplicaState, nodes: &[Node]) -> Outcome {
        let shard = self.shard(group).ok_or_else(|| no_shard(group))?;
        let has_other = shard.listed().iter().any(|other| other.id != id && other.state == ReplicaState::Member);
        let is_in_use = shard.state != ShardState::Creating;
        let replica = self.replica_mut(group, id)?;
        if replica.state != state && (state == ReplicaState::Joining || (state as u8) < replica.state as u8) {
            return Err(invalid(format!("replica {id} of shard {group} is {:?}, not {state:?}", replica.state)));
        }
        // Its store would delete it while it may still count for the majority.
        let is_present = store(nodes, &replica.node).is_ok_and(|(_, store)| store == replica.store);
        if is_in_use
            && is_present
            && state == ReplicaState::Removed
            && (replica.state as u8) < ReplicaState::Leaving as u8
        {
            return Err(invalid(format!("replica {id} of shard {group} must leave before it is removed")));
        }
        if is_in_use && !has_other && replica.state == ReplicaState::Member && state == ReplicaState::Leaving {
            return Err(invalid(format!("replica {id} is the last member of shard {group}")));
        }
        replica.state = state;
        Ok(())
    }

    fn forget(&mut self, group: GroupId, id: ReplicaId) -> Outcome {
        let replicas = self.replicas_mut(group)?;
        if replicas.iter().any(|replica| replica.id == id && replica.state != ReplicaState::Removed) {
            return Err(invalid(format!("replica {id} of shard {group} is not removed")));
        }
        replicas.retain(|replica| replica.id != id);
        Ok(())
    }

    fn set_state(&mut self, group: GroupId, state: ShardState) -> Outcome {
        let shard = self.shard_mut(group)?;
        if shard.state != state && state == ShardState::Creating {
            return Err(invalid(format!("shard {group} is created already")));
        }
        let has_member = shard.listed().iter().any(|replica| replica.state == ReplicaState::Member);
        if shard.state != state && shard.state == ShardState::Creating && !has_member {
            return Err(invalid(format!("shard {group} has no member yet")));
        }
        shard.state = state;
        Ok(())
    }

    fn register(&mut self, group: GroupId, placement: &PlacementName, store: Store<'_>, id: ReplicaId) -> Outcome {
        while self.shards.len() < group.get() as usize {
            self.push_shard(placement)?;
        }
        if self.shard_mut(group)?.is_vacant() {
            self.named(placement)?;
            let shard = self.shard_mut(group)?;
            // It may have mail. It is opened like any shard that has room again.
            (shard.placement, shard.state) = (placement.clone(), ShardState::Full);
        }
        if self.shard_mut(group)?.replicas.is_none() && id == store.1 {
            return Ok(());
        }
        let found = member(self.placement_of(group).ok_or_else(|| no_shard(group))?, store, id);
        let replicas = self.replicas_mut(group)?;
        match replicas.iter().find(|replica| replica.id == id) {
            Some(listed) if listed.store == found.store => return Ok(()),
            Some(listed) => return Err(invalid(format!("replica {id} of shard {group} is on store {}", listed.node))),
            None if id == super::RESTORED_REPLICA && !replicas.is_empty() => {
                return Err(invalid(format!("shard {group} is restored on another store")));
            }
            None => {}
        }
        replicas.retain(|replica| replica.store != found.store);
        replicas.push(found);
        if let Some(lost) = id.get().checked_sub(REPLICA_IDS_FROM).filter(|version| *version >= self.version) {
            self.version = lost.saturating_add(VERSIONS_LOST_MAX);
        }
        Ok(())
    }

    fn named(&self, name: &PlacementName) -> Outcome<&Placement> {
        self.placements.get(name).ok_or_else(|| name.not_found())
    }

    fn shard_mut(&mut self, group: GroupId) -> Outcome<&mut Shard> {
        let index = (group.get() as usize).checked_sub(1);
        index.and_then(|index| self.shards.get_mut(index)).ok_or_else(|| no_shard(group))
    }

    fn replicas_mut(&mut self, group: GroupId) -> Outcome<&mut Vec<ShardReplica>> {
        self.shard_mut(group)?.replicas.as_mut().ok_or_else(|| {
            invalid(format!(
                "each store has shard {group}; name its sites first with `securanet placement set default --sites`"
            ))
        })
    }

    fn replica_mut(&mut self, group: GroupId, id: ReplicaId) -> Outcome<&mut ShardReplica> {
        let replica = self.replicas_mut(group)?.iter_mut().find(|replica| replica.id == id);
        replica.ok_or_else(|| DirectoryRefusal::NotFound(format!("replica {id} of shard {group}")))
    }
}

impl PlacementName {
    /// The refusal for a placement that does not exist.
    #[must_use]
    pub fn not_found(&self) -> DirectoryRefusal {
        DirectoryRefusal::NotFound(format!("placement {self}: add it first with `securanet placement add {self}`"))
    }
}

/// A store that is not removed, and the id with which it joined.
type Store<'n> = (&'n Node, ReplicaId);

fn store<'n>(nodes: &'n [Node], name: &NodeName) -> Outcome<Store<'n>> {
    let node = nodes.iter().find(|node| node.facts.name == *name && node.state != NodeState::Removed);
    node.and_then(|node| Some((node, node.replica?))).ok_or_else(|| DirectoryRefusal::NotFound(format!("store {name}")))
}

/// A replica that exists already.
fn member(placement: &Placement, (node, store): Store<'_>, id: ReplicaId) -> ShardReplica {
    let is_voter = placement.sites.is_empty() || placement.sites.contains(&node.facts.site);
    ShardReplica { id, node: node.facts.name.clone(), store, is_voter, state: ReplicaState::Member }
}

const fn invalid(why: String) -> DirectoryRefusal {
    DirectoryRefusal::Invalid(why)
}

fn no_shard(group: GroupId) -> DirectoryRefusal {
    DirectoryRefusal::NotFound(format!("shard {group}"))
}

fn too_many(what: &str, limit: usize) -> DirectoryRefusal {
    DirectoryRefusal::TooMany { what: what.to_owned(), limit: limit as u64 }
}
