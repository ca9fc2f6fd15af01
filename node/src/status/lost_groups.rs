//! Finds the groups whose leader a started store need not wait for, because they have no majority.
//!
//! Until a leader reaches a started store, the store cannot tell a group without a majority from one whose leader still
//! connects to its old address. So it requests the reports of the other stores, and stops when all leaders have reached it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_gateway::{listener::connection::Shutdown, model::GroupId};
use securanet_raft::GroupStatus;
use tokio::{task::JoinSet, time::sleep};

use super::{readiness::is_reached, survey::Survey};
use crate::cluster::{listed::serving, reports::Reports};

/// Time before the first reports, for stores that start together and their elections.
const START_PATIENCE: Duration = Duration::from_secs(10);
/// Pause between requests: a report has some kilobytes.
const INTERVAL: Duration = Duration::from_secs(2);

/// The groups that had no majority in the last reports. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LostGroups(Arc<Mutex<BTreeSet<GroupId>>>);

impl LostGroups {
    /// Starts to request reports.
    pub(crate) fn start(survey: Survey, shutdown: &Shutdown, tasks: &mut JoinSet<()>) -> Self {
        let lost = Self::default();
        let updated = lost.clone();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            tokio::select! {
                () = draining => {}
                () = updated.update_until_reached(&survey) => {}
            }
        });
        lost
    }

    /// The groups.
    pub(crate) fn get(&self) -> BTreeSet<GroupId> {
        self.0.lock().clone()
    }

    async fn update_until_reached(&self, survey: &Survey) {
        sleep(START_PATIENCE).await;
        while !serving(&survey.groups).iter().all(is_reached) {
            let reports = survey.others().await;
            let lost = serving(&survey.groups).into_iter().filter(|status| is_lost(status, &reports));
            *self.0.lock() = lost.map(|status| status.group).collect();
            sleep(INTERVAL).await;
        }
    }
}

/// Whether a group has no leader, and too few of its voters respond to elect one.
fn is_lost(status: &GroupStatus, others: &Reports) -> bool {
    let replicas = || {
        let replicas = others.values().flatten().flat_map(|report| &report.groups);
        replicas.filter(|replica| replica.group == status.group)
    };
    let responding: BTreeSet<u64> = replicas().map(|replica| replica.replica.get()).chain([status.replica]).collect();
    let has_majority = status.voters.intersection(&responding).count() * 2 > status.voters.len();
    !has_majority && !replicas().any(|replica| replica.is_led())
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{
        ReplicaId,
        outbound::OutboundDepth,
        report::{GroupReport, MemberReport, NodeReport},
        request::Totals,
    };

    use super::*;
    use crate::status::readiness::tests::status;

    /// The reports when only the store with this replica of group 1 responds.
    fn only(replica: u64, leads: bool) -> Reports {
        let replica = ReplicaId::new(replica);
        let node = "b".to_owned();
        let own = MemberReport { replica, node, voter: true, lag: None, silent_millis: None, clock_off_millis: None };
        let group = GroupReport {
            group: GroupId::new(1),
            replica,
            leads,
            leader: None,
            term: 1,
            members: vec![own],
            is_missing_blobs: false,
            missing_blobs: 0,
            replayed: true,
            stopped: None,
            last: None,
            applied: None,
            clock_ahead_millis: 0,
            totals: Totals::default(),
            pending: 0,
            pending_since: None,
            held: 0,
            outbound: OutboundDepth::default(),
        };
        let report = NodeReport { groups: vec![group], ..NodeReport::default() };
        [("a".to_owned(), None), ("b".to_owned(), Some(report))].into()
    }

    #[test]
    fn group_is_lost_only_without_a_leader_and_a_responding_majority() {
        assert!(is_lost(&status(1), &Reports::new()));
        assert!(is_lost(&status(1), &only(4, false)), "a learner");
        assert!(is_lost(&status(2), &only(3, false)), "a voter of another group");
        assert!(!is_lost(&status(1), &only(3, false)), "two of three voters");
        let new = GroupStatus { voters: BTreeSet::new(), ..status(1) };
        assert!(!is_lost(&new, &only(1, true)), "its leader has not added this store yet");
    }
}
