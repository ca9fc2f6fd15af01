//! Decides which shards may store a message of restricted placements. Pure functions without I/O.
//!
//! A message is written to disk only at sites that its local sender or one of its recipients allows. The shards of
//! these are its *parties*. A party's shard may always store it, and so may a shard that has it already. So an ordinary
//! delivery needs no layout; these functions choose where no party's shard is at hand.

mod lookup;
#[cfg(test)]
mod tests;

use securanet_model::{
    GroupId, StoreError,
    directory::Resolution,
    placement::{Layout, Placement, Shard, ShardState},
    screening::GROUP,
};

/// Why no shard can be chosen at the moment. Mail then waits; it never goes to another placement.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unplaced {
    /// The layout is older than the shard.
    #[error("the placement of shard {0} is not known here yet")]
    UnknownShard(GroupId),
    /// The layout is older than the placement.
    #[error("placement {0} is not known here yet")]
    UnknownPlacement(String),
    /// The shard is still being created.
    #[error("the restricted placement {0} has no open shard for this mail yet; see `securanet shard list`")]
    NoShard(String),
}

impl From<Unplaced> for StoreError {
    fn from(why: Unplaced) -> Self {
        Self::Unavailable(why.to_string())
    }
}

fn placement(layout: &Layout, shard: GroupId) -> Result<&Placement, Unplaced> {
    let is_known = layout.shard(shard).is_some_and(|shard| !shard.is_vacant());
    layout.placement_of(shard).filter(|_| is_known).ok_or(Unplaced::UnknownShard(shard))
}

fn has_restricted(layout: &Layout) -> bool {
    layout.placements.values().any(|placement| placement.is_restricted)
}

/// The first shard of a placement, once it is in use. Later shards have higher numbers, so it stays the same.
fn first_shard(layout: &Layout, placement: &Placement) -> Option<GroupId> {
    let is_in_use = |shard: &&Shard| shard.state != ShardState::Creating;
    layout.shards_of(&placement.name).next().filter(is_in_use).map(|shard| shard.group)
}

/// The shard for the quarantined copies and the records of a message: that of the first party's placement if all
/// parties are restricted, else the common one.
fn quarantine(layout: &Layout, parties: &[GroupId]) -> Result<GroupId, Unplaced> {
    let mut first = None;
    for party in parties {
        let own = placement(layout, *party)?;
        if !own.is_restricted {
            return Ok(GROUP);
        }
        first = first.or(Some(own));
    }
    let Some(first) = first else { return Ok(GROUP) };
    first_shard(layout, first).ok_or_else(|| Unplaced::NoShard(first.name.to_string()))
}

/// The shard for the record of a message; none while the layout cannot say.
pub(crate) fn records(layout: &Layout, parties: &[GroupId]) -> Option<GroupId> {
    quarantine(layout, parties).ok()
}

/// All shards that may have a quarantine, ascending. A placement that is not restricted may have been so before.
fn quarantines(layout: &Layout) -> Vec<GroupId> {
    let added = layout.placements.values().filter(|placement| !placement.name.is_default());
    let mut shards: Vec<_> = added.filter_map(|placement| first_shard(layout, placement)).chain([GROUP]).collect();
    shards.sort_unstable();
    shards
}

/// The queue for mail with this key of an address without a shard; none unless the named placement is restricted.
fn queue(layout: &Layout, name: &str, key: u64) -> Result<Option<GroupId>, Unplaced> {
    let named = layout.placements.values().find(|placement| placement.name.as_str() == name);
    let named = named.ok_or_else(|| Unplaced::UnknownPlacement(name.to_owned()))?;
    if !named.is_restricted {
        return Ok(None);
    }
    layout.shard_for(&named.name, key).map(Some).ok_or_else(|| Unplaced::NoShard(name.to_owned()))
}

/// The resolution, unless an address in it forwards and has no shard to queue the mail in.
pub(crate) fn with_queues(resolution: Resolution) -> Result<Resolution, StoreError> {
    if let Resolution::Local(found) = &resolution
        && let Some(target) = found.onward.iter().find(|target| target.group == GroupId::DIRECTORY)
    {
        let by = &target.by;
        return Err(StoreError::Unavailable(format!(
            "{by} cannot forward yet: its restricted placement has no open shard"
        )));
    }
    Ok(resolution)
}

/// The shards that may queue mail while this one has no majority: the others of its placement.
///
/// # Errors
/// [`Unplaced`].
pub fn fallbacks(layout: &Layout, lost: GroupId) -> Result<Vec<GroupId>, Unplaced> {
    let name = &placement(layout, lost)?.name;
    let others = layout.shards_in_use().filter(|shard| shard.placement == *name && shard.group != lost);
    Ok(others.map(|shard| shard.group).collect())
}

/// Whether a message of one shard may be copied to a shard that is none of its parties.
fn may_copy(layout: &Layout, from: GroupId, to: GroupId) -> Result<bool, Unplaced> {
    let from = placement(layout, from)?;
    if !from.is_restricted {
        return Ok(true);
    }
    // The queues and backups of an unrestricted placement may be anywhere, whichever sites it has.
    let to = placement(layout, to)?;
    Ok(to.is_restricted && to.sites.iter().chain(&to.copies).all(|site| from.allows(site)))
}
