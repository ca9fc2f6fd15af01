//! Decides from the stores' reports whether a store may stop or be replaced. Errors say what to wait for.

use std::{collections::BTreeSet, sync::Arc};

use securanet_gateway::model::{
    nodes::{Node, NodeState},
    placement::{Layout, ReplicaState, ShardReplica},
    report::{GroupReport, MemberReport},
};
use securanet_raft::placement::NEAR_ENTRIES;

use crate::cluster::{listed, reports::Reports};

/// A learner that is silent for this long is down, and no longer counts as being filled.
const LEARNER_DOWN_MILLIS: u64 = 60_000;

/// All groups, as their leaders report them.
pub(crate) struct Quorum<'r> {
    reports: &'r Reports,
    groups: Vec<&'r GroupReport>,
    layout: Option<Arc<Layout>>,
}

impl<'r> Quorum<'r> {
    /// Fails if a group has no leader that reaches a majority.
    pub(crate) fn of(reports: &'r Reports) -> Result<Self, String> {
        let all = || reports.values().flatten().flat_map(|report| &report.groups);
        let leader = |id| {
            let led = all().filter(|group| group.group == id && group.is_led()).max_by_key(|group| group.term);
            led.ok_or_else(|| format!("group {id} has no leader with a majority"))
        };
        let ids: BTreeSet<_> = all().map(|group| group.group).collect();
        Ok(Self { reports, groups: ids.into_iter().map(leader).collect::<Result<_, _>>()?, layout: None })
    }

    /// Considers that stores have only the shards that this layout lists for them.
    pub(crate) fn within(self, layout: Option<Arc<Layout>>) -> Self {
        Self { layout, ..self }
    }

    /// Whether all groups keep a majority without this store. In a cluster of one or two stores none ever does, so there it is
    /// enough that the other one is healthy.
    pub(crate) fn may_stop(&self, node: &str, nodes: &[Node]) -> Result<(), String> {
        let is_small = active_stores(nodes).count() < 3;
        let is_as_good_as_possible = |group: &&&GroupReport| is_small && self.unhealthy_voters(group, node).is_empty();
        self.groups
            .iter()
            .filter(|group| !is_as_good_as_possible(group))
            .try_for_each(|group| self.majority_without(group, node))
    }

    /// Whether a store with an empty data directory may take the place of this one.
    pub(crate) fn may_replace(&self, node: &str, nodes: &[Node]) -> Result<(), String> {
        let is_heard =
            self.groups.iter().flat_map(|group| &group.members).any(|member| member.node == node && member.is_heard());
        if is_heard || self.reports.get(node).is_some_and(Option::is_some) {
            return Err(format!("another process of node {node} responds, or did so seconds ago"));
        }
        for shard in self.layout.iter().flat_map(|layout| layout.shards_in_use()) {
            let is_there = shard.stores().is_some_and(|stores| stores.iter().any(|store| store.as_str() == node));
            if is_there && self.groups.iter().all(|group| group.group != shard.group) {
                return Err(format!("no store of group {} responds", shard.group));
            }
        }
        self.groups.iter().try_for_each(|group| self.majority_without(group, node))?;
        match active_stores(nodes).find(|other| other.facts.name.as_str() != node && self.is_being_filled(other)) {
            Some(other) => Err(format!("node {} is still receiving its replicas", other.facts.name)),
            None => Ok(()),
        }
    }

    /// Whether all replicas of a store are complete and current.
    pub(crate) fn is_back(&self, node: &str) -> bool {
        let is_member = |replica: &ShardReplica| replica.node.as_str() == node && replica.state == ReplicaState::Member;
        self.groups
            .iter()
            .filter(|group| self.listed(group).is_none_or(|replicas| replicas.iter().any(is_member)))
            .all(|group| group.members.iter().any(|member| member.node == node && self.is_healthy(group, member)))
    }

    fn listed(&self, group: &GroupReport) -> Option<&[ShardReplica]> {
        listed::replicas(self.layout.as_deref(), group.group)
    }

    /// Listed replicas do not count: they arrive whenever stores are rebalanced, and take no vote before they are complete.
    fn is_being_filled(&self, store: &Node) -> bool {
        !self.groups.iter().filter(|group| self.listed(group).is_none()).all(|group| {
            let member = group.members.iter().find(|member| Some(member.replica) == store.replica);
            member.is_some_and(|member| {
                member.voter || self.is_healthy(group, member) || member.silent_millis > Some(LEARNER_DOWN_MILLIS)
            })
        })
    }

    fn majority_without(&self, group: &GroupReport, node: &str) -> Result<(), String> {
        let voters = || group.members.iter().filter(|member| member.voter);
        let unhealthy = self.unhealthy_voters(group, node);
        if (voters().filter(|member| member.node != node).count() - unhealthy.len()) * 2 > voters().count() {
            return Ok(());
        }
        let cause = if unhealthy.is_empty() {
            "too few voters".to_owned()
        } else {
            format!("{} down or behind", unhealthy.join(", "))
        };
        Err(format!("group {} has no majority without node {node}: {cause}", group.group))
    }

    fn unhealthy_voters<'g>(&self, group: &'g GroupReport, except: &str) -> Vec<&'g str> {
        let others = group.members.iter().filter(|member| member.voter && member.node != except);
        others.filter(|member| !self.is_healthy(group, member)).map(|member| member.node.as_str()).collect()
    }

    fn is_healthy(&self, group: &GroupReport, member: &MemberReport) -> bool {
        let mut replicas = self.reports.get(&member.node).into_iter().flatten().flat_map(|report| &report.groups);
        let own = replicas.find(|own| (own.group, own.replica) == (group.group, member.replica));
        let is_complete = own.is_some_and(|own| own.replayed && !own.is_missing_blobs && own.stopped.is_none());
        is_complete && member.is_heard() && member.lag.is_some_and(|lag| lag <= NEAR_ENTRIES)
    }
}

fn active_stores(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    nodes.iter().filter(|node| node.facts.store && node.state == NodeState::Active)
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::ReplicaId;

    use super::*;
    use crate::status::overview::tests::{group_of, nodes, reports};

    fn without_c() -> Reports {
        let mut reports = reports();
        reports.insert("c".to_owned(), None);
        for (leader, at) in [("a", 0), ("b", 1)] {
            group_of(&mut reports, leader, at).members[2].silent_millis = Some(9000);
        }
        reports
    }

    #[test]
    fn store_may_stop_only_while_the_others_are_a_healthy_majority() {
        let may_stop = |reports: &Reports, node| Quorum::of(reports)?.may_stop(node, &nodes());
        assert_eq!(may_stop(&reports(), "a"), Ok(()));
        let changes: [fn(&mut Reports); 5] = [
            |reports| *reports = without_c(),
            |reports| group_of(reports, "a", 0).members[2].lag = Some(5000),
            |reports| group_of(reports, "c", 0).is_missing_blobs = true,
            |reports| group_of(reports, "c", 0).replayed = false,
            |reports| group_of(reports, "c", 0).replica = ReplicaId::new(9),
        ];
        for change in changes {
            let mut reports = reports();
            change(&mut reports);
            assert_eq!(
                may_stop(&reports, "a").unwrap_err(),
                "group 1 has no majority without node a: c down or behind"
            );
            assert_eq!(may_stop(&reports, "c"), Ok(()));
            assert!(!Quorum::of(&reports).unwrap().is_back("c"));
        }
    }

    #[test]
    fn store_is_back_without_the_shards_that_are_not_listed_for_it() {
        let mut reports = reports();
        group_of(&mut reports, "a", 0).members.pop();
        assert!(!Quorum::of(&reports).unwrap().is_back("c"));
        let mut layout = Layout::initial(2);
        layout.shards[0].replicas = Some(Vec::new());
        assert!(Quorum::of(&reports).unwrap().within(Some(Arc::new(layout))).is_back("c"));
    }

    #[test]
    fn one_of_two_voters_may_stop_only_if_there_is_no_third_store() {
        let mut reports = reports();
        group_of(&mut reports, "a", 0).members.pop();
        let quorum = Quorum::of(&reports).unwrap();
        assert!(quorum.may_stop("a", &nodes()).unwrap_err().contains("too few voters"));
        assert_eq!(quorum.may_stop("a", &nodes()[..2]), Ok(()));
    }

    #[test]
    fn store_is_replaced_only_if_it_is_silent_and_no_other_one_is_being_filled() {
        let mut nodes = nodes();
        (1..).zip(&mut nodes).for_each(|(replica, node)| node.replica = Some(ReplicaId::new(replica)));
        let may_replace = |reports: &Reports, nodes: &[Node]| Quorum::of(reports)?.may_replace("c", nodes);
        assert!(may_replace(&reports(), &nodes).unwrap_err().contains("another process of node c"));
        assert_eq!(may_replace(&without_c(), &nodes), Ok(()));
        nodes[1].replica = Some(ReplicaId::new(9));
        assert_eq!(may_replace(&without_c(), &nodes).unwrap_err(), "node b is still receiving its replicas");
    }
}
