//! Decides whether a store is ready: for clients, and for the next step of a rolling update.
//!
//! A replica without all blobs or far behind is no copy yet: if the next store stopped now, acknowledged mail could become
//! unavailable. A group without a leader is a problem of the cluster. If it counted, all nodes would be taken out of service at
//! once, so it counts only if no group has one: then this node accepts no mail.

use std::time::Duration;

use securanet_gateway::model::limits::COMMIT_TIMEOUT_MILLIS;
use securanet_raft::{GroupStatus, placement::NEAR_ENTRIES};

/// After the start, a replica learns from its leader how far behind it is. A group that has no leader for longer than this
/// must not delay the node: elections take less than three seconds.
const ELECTION_PATIENCE: Duration = Duration::from_secs(10);

/// Whether a store is ready that started so long ago; the error is the reason.
pub(crate) fn of_store(groups: &[GroupStatus], uptime: Duration) -> Result<(), String> {
    groups.iter().try_for_each(|group| replica(group, uptime))?;
    let problems: Vec<String> = groups.iter().filter_map(|group| accepting(group).err()).collect();
    match problems.first() {
        Some(why) if problems.len() == groups.len() => Err(format!("no group accepts changes: {why}")),
        _ => Ok(()),
    }
}

/// Whether this store's replica of a group is complete and current.
fn replica(status: &GroupStatus, uptime: Duration) -> Result<(), String> {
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
    if status.leader.is_none() && uptime < ELECTION_PATIENCE {
        return Err(format!("group {group} has no leader yet"));
    }
    Ok(())
}

/// Whether a group accepts changes through this node.
fn accepting(status: &GroupStatus) -> Result<(), String> {
    if status.leader.is_none() {
        return Err(format!("group {} has no leader", status.group));
    }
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
    use securanet_gateway::model::GroupId;

    use super::*;

    const LATER: Duration = Duration::from_secs(60);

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
    fn after(uptime: Duration, change: impl Fn(&mut GroupStatus)) -> Result<(), String> {
        let mut groups = [0, 1, 2].map(status);
        change(&mut groups[1]);
        of_store(&groups, uptime)
    }

    #[test]
    fn store_is_ready_when_its_replicas_are_complete_and_current() {
        assert_eq!(after(LATER, |_| {}), Ok(()));
        assert_eq!(after(LATER, |group| group.applied = Some(4001)), Ok(()));
        let cases: [(Change, &str); 4] = [
            (|group| group.applied = Some(4000), "group 1 is 1000 log entries behind"),
            (|group| group.applied = None, "group 1 is 5000 log entries behind"),
            (|group| group.is_missing_blobs = true, "group 1 is missing message parts: fetching them from other nodes"),
            (|group| group.stopped = Some("disk".to_owned()), "group 1 has stopped: disk"),
        ];
        for (change, expected) in cases {
            assert_eq!(after(LATER, change), Err(expected.to_owned()));
        }
    }

    #[test]
    fn one_group_without_a_leader_takes_no_node_out_of_service() {
        assert_eq!(after(LATER, |group| group.leader = None), Ok(()));
        assert_eq!(after(LATER, |group| group.clock_ahead_millis = 3_600_000), Ok(()));
        let all = [0, 1].map(|group| GroupStatus { leader: None, ..status(group) });
        let expected = "no group accepts changes: group 0 has no leader";
        assert_eq!(of_store(&all, LATER), Err(expected.to_owned()));
        let all = [0, 1].map(|group| GroupStatus { clock_ahead_millis: 3_600_000, ..status(group) });
        assert!(of_store(&all, LATER).expect_err("a wrong clock").contains("this node's clock is 3600 s behind"));
    }

    #[test]
    fn started_store_first_learns_how_far_behind_it_is() {
        let soon = Duration::from_secs(1);
        assert_eq!(after(soon, |group| group.leader = None), Err("group 1 has no leader yet".to_owned()));
        assert_eq!(after(soon, |_| {}), Ok(()));
    }
}
