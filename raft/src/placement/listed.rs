//! Plans the next step for a shard whose replicas the layout lists.
//!
//! The membership follows the list, under the safety rules of [`super`]. The leader also reports the two states that
//! only it can know: `Member` and `Removed`.
//!
//! A member that is not listed stays while it responds: the directory group may have been recovered from an older
//! replica, and then its store registers it again.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use securanet_model::{
    ReplicaId,
    placement::{ReplicaState, ShardReplica},
};

use super::{Member, Plan, Role, Step, Store, StoreState, View};

/// What the leader of a group does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// It changes the members or the leader.
    Change(Step),
    /// It commits the new state of a replica to the directory group.
    Advance(ReplicaId, ReplicaState),
}

/// The next action for a shard; none when its members are as listed, or nothing can be done now.
pub(super) fn plan(view: &View, replicas: &[ShardReplica], narrow: &BTreeSet<String>) -> Option<Action> {
    let listed = Listed::new(view, replicas, narrow)?;
    let plan = &listed.plan;
    let urgent = plan.leader.wrong_clock.then(|| plan.transfer_leader()).flatten();
    urgent.map(Action::Change).or_else(|| listed.advance()).or_else(|| {
        let step = listed.remove().or_else(|| plan.promote()).or_else(|| listed.add()).or_else(|| listed.demote());
        step.or_else(|| plan.transfer_leader()).map(Action::Change)
    })
}

struct Listed<'v> {
    plan: Plan<'v>,
    replicas: &'v [ShardReplica],
}

/// The store of a replica; none if it was removed or has another disk by now.
fn store_of<'v>(view: &'v View, replica: &ShardReplica) -> Option<&'v Store> {
    let own = |store: &&Store| store.node == replica.node.as_str() && store.replica == replica.store;
    view.stores.iter().find(own).filter(|store| store.state != StoreState::Removed)
}

fn stays(view: &View, replica: &ShardReplica) -> bool {
    !matches!(replica.state, ReplicaState::Leaving | ReplicaState::Removed) && store_of(view, replica).is_some()
}

fn is_active(view: &View, replica: &ShardReplica) -> bool {
    stays(view, replica) && store_of(view, replica).is_some_and(|store| store.state == StoreState::Active)
}

/// The role of a member that is not listed.
fn unlisted_role(view: &View, replicas: &[ShardReplica], member: &Member) -> Role {
    let is_removed = view.stores.iter().any(|store| store.node == member.node && store.state == StoreState::Removed);
    let has_successor = replicas.iter().any(|replica| replica.node.as_str() == member.node && stays(view, replica));
    if is_removed || has_successor && !member.is_alive() {
        Role::Stale
    } else if member.silent >= view.gone_after {
        Role::Leaving
    } else {
        Role::Active
    }
}

impl<'v> Listed<'v> {
    fn new(view: &'v View, replicas: &'v [ShardReplica], narrow: &'v BTreeSet<String>) -> Option<Self> {
        let leader = view.members.iter().find(|member| member.replica == view.leader)?;
        let voters = replicas.iter().filter(|replica| replica.is_voter && is_active(view, replica));
        let wanted: BTreeSet<ReplicaId> = voters.map(|replica| replica.id).collect();
        let role = |member: &Member| match replicas.iter().find(|replica| replica.id == member.replica) {
            None => unlisted_role(view, replicas, member),
            Some(replica) if wanted.contains(&replica.id) => Role::Wanted,
            Some(replica) if stays(view, replica) => Role::Active,
            Some(replica) if replica.state == ReplicaState::Leaving && store_of(view, replica).is_some() => {
                Role::Leaving
            }
            Some(_) => Role::Stale,
        };
        let members = view.members.iter().map(|member| (member.replica, (member, role(member)))).collect();
        Some(Self { plan: Plan { view, leader, members, wanted, narrow }, replicas })
    }

    fn advance(&self) -> Option<Action> {
        self.replicas.iter().find_map(|replica| {
            let stays = stays(self.plan.view, replica);
            let is_new = matches!(replica.state, ReplicaState::Founding | ReplicaState::Joining);
            let state = match self.plan.members.get(&replica.id) {
                None if !stays && replica.state != ReplicaState::Removed => ReplicaState::Removed,
                Some((member, _)) if stays && is_new && member.is_fit() && (member.voter || !replica.is_voter) => {
                    ReplicaState::Member
                }
                _ => return None,
            };
            Some(Action::Advance(replica.id, state))
        })
    }

    /// Whether all listed voters vote.
    fn has_all_votes(&self) -> bool {
        !self.plan.wanted.is_empty() && self.plan.is_replaced(false)
    }

    /// Removes a replica whose data is lost at once, and a leaving voter after its replacement votes.
    fn remove(&self) -> Option<Step> {
        let plan = &self.plan;
        // A learner may be the only source of the blobs that a voter is missing.
        let learner = || plan.members(Role::Leaving).find(|member| !member.voter && plan.is_complete_without(None));
        let voter = || plan.spared(plan.members(Role::Leaving).filter(|_| self.has_all_votes()));
        plan.remove_stale().or_else(|| learner().map(|member| member.replica).or_else(voter).map(Step::Remove))
    }

    /// Adds a missing replica, voters first. A node whose old replica is still a member waits until that is removed.
    fn add(&self) -> Option<Step> {
        let view = self.plan.view;
        let missing = self.replicas.iter().filter(|replica| {
            let is_there = |member: &Member| member.replica == replica.id || member.node == replica.node.as_str();
            let has_room = store_of(view, replica).is_some_and(|store| store.has_room);
            // A founding replica elects itself: it must never be joined with a group that exists.
            let may_join = replica.state != ReplicaState::Founding;
            stays(view, replica) && may_join && has_room && !view.members.iter().any(is_there)
        });
        let replica = missing.min_by_key(|replica| (!replica.is_voter, replica.id))?;
        let step = Step::AddLearner { replica: replica.id, node: replica.node.to_string() };
        self.plan.is_complete_without(None).then_some(step)
    }

    fn demote(&self) -> Option<Step> {
        let is_copy =
            |member: &&Member| self.replicas.iter().any(|replica| replica.id == member.replica && !replica.is_voter);
        let copies = self.plan.members(Role::Active).filter(is_copy);
        self.plan.spared(copies).filter(|_| self.has_all_votes()).map(Step::Demote)
    }
}
