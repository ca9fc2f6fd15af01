//! Gives one shard the replicas and votes that its placement asks for, at each site.
//!
//! These steps wait neither for `cluster.rebalance` nor for other replicas that a store is receiving: until they are
//! done, the shard survives fewer failures than it should.

use securanet_model::{
    SiteName,
    placement::{PlacementCommand, ReplicaState, ShardState},
};

use super::{
    StoreView,
    survey::{Replica, ShardView, Survey},
};

pub(super) fn step(survey: &Survey<'_>, shard: &ShardView<'_>) -> Option<PlacementCommand> {
    if let Some(step) = forget(shard) {
        return Some(step);
    }
    if has_failed_to_start(shard) && is_known_to_be_empty(survey, shard) {
        return found_again(survey, shard);
    }
    cancel(shard)
        .or_else(|| give_up_missing(shard))
        .or_else(|| add(survey, shard))
        .or_else(|| shard.placement.all_sites().find_map(|site| reduce(survey, shard, site)))
        .or_else(|| change_vote(survey, shard))
        .or_else(|| leave_other_sites(shard))
}

/// A store that is merely silent keeps its row: if it returns, the row is its only reason to delete the replica.
fn forget(shard: &ShardView<'_>) -> Option<PlacementCommand> {
    let mut removed = shard.replicas.iter().filter(|replica| replica.listed.state == ReplicaState::Removed);
    let replica = removed.find(|replica| replica.store.is_none())?;
    Some(PlacementCommand::Forget { group: shard.shard.group, replica: replica.listed.id })
}

/// Whether a shard has lost its majority before it was opened.
fn has_failed_to_start(shard: &ShardView<'_>) -> bool {
    let voters = || shard.replicas.iter().filter(|replica| replica.is_established() && replica.listed.is_voter);
    shard.shard.state == ShardState::Creating
        && 2 * voters().filter(|replica| replica.is_lost()).count() >= voters().count()
}

/// After a recovery of the directory group, a shard with mail may be listed as being created, with only some of its
/// replicas. So each store that may have one must have reported, listed or not.
fn is_known_to_be_empty(survey: &Survey<'_>, shard: &ShardView<'_>) -> bool {
    let is_empty = |store: &StoreView| match &store.inventory {
        Some(inventory) => {
            let mut reports = inventory.replicas.iter().filter(|report| report.group == shard.shard.group);
            reports.all(|report| report.accounts == 0 && report.size_bytes == 0)
        }
        None => store.is_gone || !shard.placement.includes(&store.node.facts.site),
    };
    // A recovery removes stores. The survivors may stay stopped for long enough to count as gone.
    let left = || shard.replicas.iter().filter(|replica| replica.listed.state != ReplicaState::Removed);
    let may_have_survived = left().any(|replica| replica.store.is_none())
        && left().any(|replica| replica.store.is_some_and(|store| store.inventory.is_none()));
    !may_have_survived && survey.stores.values().all(|store| is_empty(store.view))
}

/// Removes all replicas, the lost ones last so that the cause stays visible, and begins again with a fresh id.
fn found_again(survey: &Survey<'_>, shard: &ShardView<'_>) -> Option<PlacementCommand> {
    let left = shard.replicas.iter().filter(|replica| replica.listed.state != ReplicaState::Removed);
    if let Some(replica) = left.min_by_key(|replica| replica.is_lost()) {
        return Some(shard.advance(replica, ReplicaState::Removed));
    }
    let founder = shard.placement.sites.iter().find_map(|site| survey.target(shard, site))?;
    Some(survey.add_replica(shard, founder))
}

/// Ends the copy to a store that is gone or draining, or whose site has left the placement.
fn cancel(shard: &ShardView<'_>) -> Option<PlacementCommand> {
    let mut joining = shard.replicas.iter().filter(|replica| replica.listed.state == ReplicaState::Joining);
    let replica = joining.find(|replica| replica.needs_replacement() || !is_at_its_sites(shard, replica))?;
    Some(shard.advance(replica, ReplicaState::Leaving))
}

/// A member that its store does not have is never created again under the same id, so it makes way for a new replica.
fn give_up_missing(shard: &ShardView<'_>) -> Option<PlacementCommand> {
    let responds = |store: &StoreView| store.inventory.is_some() && !store.is_gone;
    let mut members = shard.replicas.iter().filter(|replica| replica.listed.state == ReplicaState::Member);
    let missing = members.find(|replica| replica.report.is_none() && replica.store.is_some_and(responds))?;
    shard.replicas.iter().any(Replica::is_ready).then(|| shard.advance(missing, ReplicaState::Leaving))
}

fn add(survey: &Survey<'_>, shard: &ShardView<'_>) -> Option<PlacementCommand> {
    // Without a size, there is no replica to copy from, and no way to tell whether it fits.
    shard.size_bytes?;
    let mut lacking = shard.placement.all_sites().filter(|site| shard.lacks_replica_at(site));
    lacking.find_map(|site| survey.target(shard, site)).map(|store| survey.add_replica(shard, store))
}

/// Takes a replica from a site that has more than it needs: one that was replaced, or else that of the fullest store.
fn reduce(survey: &Survey<'_>, shard: &ShardView<'_>, site: &SiteName) -> Option<PlacementCommand> {
    if !shard.is_complete_at(site) {
        return None;
    }
    if let Some(replaced) = shard.at(site).find(|replica| replica.needs_replacement()) {
        return Some(shard.advance(replaced, ReplicaState::Leaving));
    }
    let members = || shard.at(site).filter(|replica| replica.listed.state == ReplicaState::Member);
    // The report of a new member may be late. Choosing without it would undo the move.
    if members().count() <= shard.placement.replicas_at(site) || !members().all(Replica::is_ready) {
        return None;
    }
    let is_voter = shard.placement.sites.contains(site);
    let worst = members()
        .max_by_key(|replica| survey.stores.get(&replica.listed.store).map(|store| store.rank(0, is_voter)))?;
    Some(shard.advance(worst, ReplicaState::Leaving))
}

/// A vote is given at once, and taken only when all voting sites are complete.
fn change_vote(survey: &Survey<'_>, shard: &ShardView<'_>) -> Option<PlacementCommand> {
    shard.replicas.iter().filter(|replica| replica.is_staying()).find_map(|replica| {
        let site = replica.site().filter(|site| shard.placement.includes(site))?;
        let is_voter = shard.placement.sites.contains(site);
        let is_due = replica.listed.is_voter != is_voter && (is_voter || shard.has_all_voters());
        is_due.then_some(PlacementCommand::SetVoter {
            version: survey.input.layout.version,
            group: shard.shard.group,
            replica: replica.listed.id,
            is_voter,
        })
    })
}

fn leave_other_sites(shard: &ShardView<'_>) -> Option<PlacementCommand> {
    let replica = shard.replicas.iter().find(|replica| replica.is_staying() && !is_at_its_sites(shard, replica))?;
    shard.has_all_voters().then(|| shard.advance(replica, ReplicaState::Leaving))
}

fn is_at_its_sites(shard: &ShardView<'_>, replica: &Replica<'_>) -> bool {
    replica.site().is_some_and(|site| shard.placement.includes(site))
}
