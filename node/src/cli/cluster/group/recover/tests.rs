//! Where a group can be recovered, and the consent for it.

use securanet_gateway::model::{
    ReplicaId,
    outbound::OutboundDepth,
    report::{GroupReport, MemberReport, NodeReport},
    request::Totals,
};

use super::*;

const GROUP: GroupId = GroupId::new(3);

fn at(term: u64, index: u64) -> Option<LogPosition> {
    Some(LogPosition { term, index })
}

/// The replica on node `a` of a group with these voters.
fn holding(voters: &[&str], last: Option<LogPosition>) -> ReplicaSummary {
    let member = |(at, node): (usize, &&str)| (ReplicaId::new(at as u64 + 1), (*node).to_owned(), true);
    ReplicaSummary {
        group: GROUP,
        replica: ReplicaId::new(1),
        members: voters.iter().enumerate().map(member).collect(),
        last,
        applied: None,
        last_heard: None,
        is_missing_blobs: false,
        has_lost_writes: false,
    }
}

fn member(replica: u64) -> MemberReport {
    let replica = ReplicaId::new(replica);
    MemberReport {
        replica,
        node: "b".to_owned(),
        voter: true,
        lag: Some(0),
        silent_millis: Some(0),
        clock_off_millis: None,
    }
}

fn report(replica: u64, last: Option<LogPosition>, leads: bool) -> Option<NodeReport> {
    let group = GroupReport {
        group: GROUP,
        replica: ReplicaId::new(replica),
        leads,
        leader: None,
        term: 1,
        members: leads.then(|| member(replica)).into_iter().collect(),
        is_missing_blobs: false,
        missing_blobs: 0,
        replayed: true,
        stopped: None,
        last,
        applied: None,
        clock_ahead_millis: 0,
        totals: Totals::default(),
        pending: 0,
        pending_since: None,
        held: 0,
        outbound: OutboundDepth::default(),
    };
    Some(NodeReport { groups: vec![group], ..NodeReport::default() })
}

fn reports(nodes: &[(&str, Option<NodeReport>)]) -> Reports {
    nodes.iter().map(|(node, report)| ((*node).to_owned(), report.clone())).collect()
}

fn here(lost: &[&str], accept_lost_blobs: bool) -> Assessment {
    let lost = lost.iter().map(|node| (*node).to_owned()).collect();
    Assessment::Here(Consent { group: GROUP, lost, accept_lost_blobs })
}

const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];

#[test]
fn last_of_three_stores_recovers_and_removes_the_others() {
    let silent = reports(&[("b", None), ("c", None)]);
    let three = holding(&["a", "b", "c"], at(4, 90));
    assert_eq!(assess(&three, "a", &silent), here(&["b", "c"], false));
    assert_eq!(assess(&ReplicaSummary { is_missing_blobs: true, ..three }, "a", &silent), here(&["b", "c"], true));
}

#[test]
fn group_with_majority_or_leader_is_not_recovered() {
    let three = holding(&["a", "b", "c"], at(4, 90));
    let one = reports(&[("b", report(2, at(4, 80), false)), ("c", None)]);
    assert_eq!(assess(&three, "a", &one), Assessment::Majority);
    assert_eq!(assess(&holding(&["a"], at(4, 90)), "a", &Reports::new()), Assessment::Majority, "recovered already");
    let led = reports(&[("b", report(2, at(4, 99), true)), ("c", None)]);
    assert_eq!(assess(&holding(&FIVE, at(4, 90)), "a", &led), Assessment::Led("b".to_owned()));
    // A leader that has lost its majority.
    let mut alone = report(2, at(4, 80), true).unwrap();
    let silent = |replica| MemberReport { silent_millis: Some(60_000), ..member(replica) };
    alone.groups[0].members.extend([silent(3), silent(4)]);
    assert_eq!(assess(&holding(&FIVE, at(4, 90)), "a", &reports(&[("b", Some(alone))])), here(&["c", "d", "e"], false));
}

#[test]
fn surviving_replica_with_longest_log_takes_precedence() {
    let five = holding(&FIVE, at(4, 90));
    let with = |last| reports(&[("b", report(2, last, false)), ("c", None), ("d", None), ("e", None)]);
    assert_eq!(assess(&five, "a", &with(at(4, 91))), Assessment::Elsewhere("b".to_owned()));
    assert_eq!(
        assess(&five, "a", &with(at(5, 12))),
        Assessment::Elsewhere("b".to_owned()),
        "the term counts more than the index"
    );
    assert_eq!(assess(&five, "a", &with(at(4, 90))), here(&["c", "d", "e"], false), "equal logs: the older replica");
    assert_eq!(assess(&five, "a", &with(at(4, 7))), here(&["c", "d", "e"], false));
    let missing = ReplicaSummary { is_missing_blobs: true, ..five };
    assert_eq!(assess(&missing, "a", &with(at(4, 90))), Assessment::Elsewhere("b".to_owned()), "b has all blobs");
    assert_eq!(assess(&missing, "a", &with(at(4, 7))), here(&["c", "d", "e"], false), "b may have the blobs");
}

#[test]
fn replica_that_moved_to_another_store_takes_precedence() {
    let mut moved = report(9, at(4, 200), false).unwrap();
    moved.groups[0].members = vec![member(9)];
    // Node b responds, but has deleted its replica.
    let others = reports(&[("b", Some(NodeReport::default())), ("c", None), ("d", Some(moved))]);
    assert_eq!(assess(&holding(&["a", "b", "c"], at(4, 90)), "a", &others), Assessment::Elsewhere("d".to_owned()));
}

#[test]
fn shard_of_other_stores_is_named_with_the_store_to_recover_it_on() {
    let layout = securanet_gateway::model::placement::Layout::initial(3);
    let held = [GroupId::new(1), GroupId::new(2)];
    let advice =
        |nodes: &[(&str, Option<NodeReport>)]| elsewhere::advice(Some(&layout), &held, &reports(nodes)).concat();
    assert_eq!(advice(&[("b", report(2, at(4, 9), true))]), "");
    assert!(advice(&[("b", report(2, at(4, 9), false)), ("c", report(3, at(4, 8), false))]).ends_with("on node b"));
    assert!(advice(&[("b", None)]).starts_with("group 3 is on no store that responds"));
}

#[test]
fn removed_replica_recovers_nothing() {
    let others = ReplicaSummary { replica: ReplicaId::new(9), ..holding(&["b", "c"], at(4, 90)) };
    assert_eq!(assess(&others, "a", &reports(&[("b", None), ("c", None)])), Assessment::NoMember);
}

#[test]
fn damaged_replica_recovers_only_if_no_other_responds() {
    let damaged = |voters: &[&str]| ReplicaSummary { has_lost_writes: true, ..holding(voters, at(4, 90)) };
    let with = |b, c| reports(&[("b", b), ("c", c)]);
    let behind = || report(2, at(4, 7), false);
    let three = damaged(&["a", "b", "c"]);
    assert_eq!(assess(&three, "a", &with(behind(), behind())), Assessment::Majority);
    assert_eq!(
        assess(&three, "a", &with(behind(), None)),
        Assessment::Elsewhere("b".to_owned()),
        "its log is complete"
    );
    assert_eq!(assess(&three, "a", &with(None, None)), here(&["b", "c"], false));
    assert_eq!(assess(&damaged(&["a"]), "a", &Reports::new()), here(&[], false), "the only store of its cluster");
}

#[test]
fn recovery_needs_the_exact_phrase() {
    assert!(check_consent(Some("remove b c"), "b c").is_ok());
    assert!(check_consent(Some("give up b c"), "b c").is_ok(), "the phrase of earlier releases");
    assert!(check_consent(Some("accept the loss"), "").is_ok());
    assert!(check_consent(Some("accept the loss"), "b c").is_err() && check_consent(Some("remove"), "").is_err());
    for wrong in ["", "yes", "remove b", "Remove b c"] {
        let refused = check_consent(Some(wrong), "b c").unwrap_err().to_string();
        assert!(refused.contains("nothing was changed"), "{refused}");
    }
}
