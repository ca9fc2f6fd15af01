//! Decides whether a store is ready: for clients, and for the next step of a rolling update.
//!
//! A replica that its leader does not reach, that lacks blobs or is far behind is no copy yet: if the next store stopped now,
//! acknowledged mail could become unavailable. A shard without a majority is a problem of the cluster. If it counted, all nodes
//! would be taken out of service at once, although the other shards accept its mail.

use std::{collections::BTreeSet, sync::Arc};

use securanet_gateway::{
    listener::connection::Shutdown,
    model::{GroupId, limits::COMMIT_TIMEOUT_MILLIS},
    store::client::StoreClient,
};
use securanet_raft::{GroupStatus, placement::NEAR_ENTRIES};
use tokio::task::JoinSet;

use super::{leader_contact::LeaderContact, lost_groups::LostGroups, survey::Survey};
use crate::cluster::member::ClusterMember;

/// The readiness of a store.
#[derive(Clone, Default)]
pub(crate) struct StoreReadiness {
    /// None for a single node, which is its own majority.
    cluster: Option<(Arc<ClusterMember>, LeaderContact)>,
    lost: LostGroups,
}

impl StoreReadiness {
    /// Starts the checks that need other nodes.
    pub(crate) fn start(client: StoreClient, survey: &Survey, shutdown: &Shutdown, tasks: &mut JoinSet<()>) -> Self {
        let Some(member) = survey.member.clone() else { return Self::default() };
        let cluster = Some((member, LeaderContact::start(client, shutdown, tasks)));
        Self { cluster, lost: LostGroups::start(survey.clone(), shutdown, tasks) }
    }

    /// Whether the store with these groups is ready; the error is the reason.
    pub(crate) fn check(&self, groups: &[GroupStatus]) -> Result<(), String> {
        of_store(groups, &self.lost.get())?;
        let Some((member, contact)) = &self.cluster else { return Ok(()) };
        contact.check()?;
        reachable(groups, member.is_reached())
    }
}

/// Whether other voters can connect to this store. A leader needs only its own connections, so a store can lead all groups
/// while the others still connect to its old address, and can send it no mail.
fn reachable(groups: &[GroupStatus], is_reached: bool) -> Result<(), String> {
    let has_other_voters = |group: &GroupStatus| group.voters.iter().any(|voter| *voter != group.replica);
    if is_reached || !groups.iter().any(has_other_voters) {
        return Ok(());
    }
    Err("no other store has reached this store since its start: check cluster.advertise and DNS".to_owned())
}

/// Whether the replicas of a store are ready; `lost` are the groups without a majority.
fn of_store(groups: &[GroupStatus], lost: &BTreeSet<GroupId>) -> Result<(), String> {
    groups.iter().try_for_each(|group| replica(group, lost))?;
    let problems: Vec<String> = groups.iter().filter_map(|group| clock(group).err()).collect();
    match problems.first() {
        Some(why) if problems.len() == groups.len() => Err(format!("no group accepts changes: {why}")),
        _ => Ok(()),
    }
}

/// Whether this store's replica of a group is complete and current.
fn replica(status: &GroupStatus, lost: &BTreeSet<GroupId>) -> Result<(), String> {
    let group = status.group;
    if let Some(why) = &status.stopped {
        return Err(format!("group {group} has stopped: {why}"));
    }
    if status.is_missing_blobs {
        return Err(format!("group {group} is missing message parts: fetching them from other nodes"));
    }
    let behind = entries_behind(status);
    if behind >= NEAR_ENTRIES {
        return Err(format!("group {group} is {behind} log entries behind"));
    }
    if !is_reached(status) && !lost.contains(&group) {
        return Err(format!("no leader of group {group} has reached this store since its start"));
    }
    Ok(())
}

/// Whether a leader has reached this replica since the start, or it has led. The leader that it names may be one from before
/// the start; the commit index of the group is not stored. But a new leader resets that index until its first commit, so a
/// replica that has once caught up counts without it.
pub(super) fn is_reached(status: &GroupStatus) -> bool {
    status.replayed || status.committed.is_some()
}

/// Whether this node's clock lets a group accept its changes.
fn clock(status: &GroupStatus) -> Result<(), String> {
    if status.clock_ahead_millis >= COMMIT_TIMEOUT_MILLIS {
        let behind = status.clock_ahead_millis / 1000;
        return Err(format!("for group {}, this node's clock is {behind} s behind; set the clock", status.group));
    }
    Ok(())
}

/// Committed log entries that a replica has not applied yet, as far as its leader has reported them.
pub(crate) fn entries_behind(status: &GroupStatus) -> u64 {
    status.committed.unwrap_or_default().saturating_sub(status.applied.unwrap_or_default())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    type Change = fn(&mut GroupStatus);

    /// A follower in normal operation.
    pub(crate) fn status(group: u32) -> GroupStatus {
        GroupStatus {
            group: GroupId::new(group),
            replica: 2,
            leader: Some(1),
            is_leader: false,
            term: 3,
            voters: [1, 2, 3].into(),
            members: Vec::new(),
            replayed: true,
            last_log: Some(5000),
            last_log_term: Some(3),
            committed: Some(5000),
            applied: Some(5000),
            flushed: Some(4000),
            purged: None,
            log_bytes: 0,
            waiting_requests: 0,
            proposals_in_flight: 0,
            clock_ahead_millis: 0,
            is_missing_blobs: false,
            missing_blobs: 0,
            stopped: None,
        }
    }

    /// Readiness of a store with three groups, after a change to one of them.
    fn after(change: impl Fn(&mut GroupStatus)) -> Result<(), String> {
        let mut groups = [0, 1, 2].map(status);
        change(&mut groups[1]);
        of_store(&groups, &BTreeSet::new())
    }

    #[test]
    fn store_is_ready_when_its_replicas_are_complete_and_current() {
        assert_eq!(after(|_| {}), Ok(()));
        assert_eq!(after(|group| group.applied = Some(4001)), Ok(()));
        let cases: [(Change, &str); 4] = [
            (|group| group.applied = Some(4000), "group 1 is 1000 log entries behind"),
            (|group| group.applied = None, "group 1 is 5000 log entries behind"),
            (|group| group.is_missing_blobs = true, "group 1 is missing message parts: fetching them from other nodes"),
            (|group| group.stopped = Some("disk".to_owned()), "group 1 has stopped: disk"),
        ];
        for (change, expected) in cases {
            assert_eq!(after(change), Err(expected.to_owned()));
        }
    }

    #[test]
    fn election_or_one_wrong_clock_takes_no_node_out_of_service() {
        assert_eq!(after(|group| group.clock_ahead_millis = 3_600_000), Ok(()));
        let none = BTreeSet::new();
        let all = [0, 1].map(|group| GroupStatus { leader: None, ..status(group) });
        assert_eq!(of_store(&all, &none), Ok(()), "an election in all groups");
        assert_eq!(after(|group| group.committed = None), Ok(()), "a new leader before its first commit");
        let all = [0, 1].map(|group| GroupStatus { clock_ahead_millis: 3_600_000, ..status(group) });
        assert!(of_store(&all, &none).expect_err("a wrong clock").contains("this node's clock is 3600 s behind"));
    }

    #[test]
    fn only_voter_waits_for_no_other_store() {
        let alone = GroupStatus { voters: [2].into(), ..status(0) };
        assert_eq!(reachable(std::slice::from_ref(&alone), false), Ok(()));
        assert!(reachable(&[alone, status(1)], false).expect_err("not reached").starts_with("no other store"));
        assert_eq!(reachable(&[status(1)], true), Ok(()));
    }

    #[test]
    fn started_store_waits_for_the_leader_of_each_group_with_a_majority() {
        let groups = [status(0), GroupStatus { committed: None, replayed: false, ..status(1) }];
        let expected = "no leader of group 1 has reached this store since its start";
        assert_eq!(of_store(&groups, &BTreeSet::new()), Err(expected.to_owned()));
        assert_eq!(of_store(&groups, &[GroupId::new(1)].into()), Ok(()));
    }
}
