//! The overview of a cluster with three sites, computed from the reports of its stores.

use securanet_gateway::model::{
    level::Level,
    nodes::NodeFacts,
    report::{LogPosition, StoreLevels},
    request::Totals,
};

use super::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A report of a replica on node `on`, in a group of three; `silent_millis`: time since each member's last response to the
/// leader.
fn group(id: u32, on: usize, leader: Option<usize>, silent_millis: [u64; 3]) -> GroupReport {
    let leads = leader == Some(on);
    let member = |at: usize| MemberReport {
        replica: ReplicaId::new(at as u64 + 1),
        node: NAMES[at].to_owned(),
        voter: true,
        lag: leads.then_some(0),
        silent_millis: leads.then_some(silent_millis[at]),
        clock_off_millis: leads.then_some(12),
    };
    GroupReport {
        group: GroupId::new(id),
        replica: ReplicaId::new(on as u64 + 1),
        leads,
        leader: leader.map(|leader| ReplicaId::new(leader as u64 + 1)),
        term: 1,
        members: (0..3).map(member).collect(),
        is_missing_blobs: false,
        missing_blobs: 0,
        replayed: true,
        stopped: None,
        last: Some(LogPosition { term: 1, index: 10 }),
        applied: Some(10),
        clock_ahead_millis: 0,
        totals: Totals::default(),
        pending: 0,
        pending_since: None,
        held: 0,
        outbound: OutboundDepth::default(),
    }
}

/// Group 1 is led by `a`, group 2 by `b`.
pub(crate) fn reports() -> Reports {
    let report = |on: usize| NodeReport {
        disk_free_bytes: 100,
        disk_reserve_bytes: 10,
        groups: vec![group(1, on, Some(0), [0; 3]), group(2, on, Some(1), [0; 3])],
        watchers: Some(BTreeSet::new()),
        levels: StoreLevels { newest: Level::NEWEST, prepared: Level::NEWEST, groups: vec![Level::NEWEST; 3] },
        ..NodeReport::default()
    };
    NAMES.iter().enumerate().map(|(on, name)| ((*name).to_owned(), Some(report(on)))).collect()
}

pub(crate) fn with(change: impl FnOnce(&mut Reports)) -> Overview {
    let mut reports = reports();
    change(&mut reports);
    Overview::of(Some("a"), &reports, &nodes(), &Lifecycle::default())
}

pub(crate) fn group_of<'r>(reports: &'r mut Reports, node: &str, at: usize) -> &'r mut GroupReport {
    &mut reports.get_mut(node).unwrap().as_mut().unwrap().groups[at]
}

pub(crate) fn nodes() -> Vec<Node> {
    let node = |name: &&str| {
        let facts = NodeFacts {
            name: name.parse().unwrap(),
            site: name.parse().unwrap(),
            store: true,
            gateway: true,
            address: None,
        };
        Node { facts, state: NodeState::Active, replica: Some(ReplicaId::new(1)), joined: UnixMillis::new(0) }
    };
    NAMES.iter().map(node).collect()
}

#[test]
fn group_state_is_taken_from_its_leader() {
    let well = with(|reports| group_of(reports, "b", 1).members[2].lag = Some(7));
    assert_eq!((well.problems, well.survives.any_node, well.survives.any_site), (vec![], true, true));
    assert_eq!((well.nodes[0].leads.as_slice(), well.nodes[1].leads.as_slice()), (&[1][..], &[2][..]));
    assert_eq!((well.nodes[2].votes, well.nodes[2].disk_free_bytes), (2, Some(100)));
    let led_elsewhere = &well.groups[1];
    assert_eq!((led_elsewhere.leads, led_elsewhere.lag_entries), (false, Some(7)));
    assert_eq!(led_elsewhere.leader.as_deref(), Some("b"));
}

#[test]
fn silent_node_is_the_first_problem_and_no_healthy_voter() {
    let lost = with(|reports| {
        reports.insert("c".to_owned(), None);
        group_of(reports, "b", 1).is_missing_blobs = true;
    });
    assert_eq!(lost.problems[0], "node c at site c does not respond");
    assert_eq!(lost.survives.not[0], "any further loss: groups 2 have no majority", "{:?}", lost.survives);
    assert_eq!(lost.survives.not[1], "node a: groups 1 would stop");
    assert!(!lost.survives.any_node && !lost.survives.any_site && lost.nodes[2].answers == Some(false));
}

#[test]
fn overdue_and_held_mail_are_problems() {
    let ago = |seconds: u64| Some(UnixMillis::new(securanet_gateway::clock::now().get() - seconds * 1000));
    let overview = with(|reports| {
        group_of(reports, "a", 0).pending_since = ago(400);
        (group_of(reports, "b", 1).pending_since, group_of(reports, "b", 1).held) = (ago(200), 3);
        // A follower's number does not count.
        group_of(reports, "c", 1).held = 7;
    });
    assert_eq!(overview.problems.len(), 2, "{:?}", overview.problems);
    assert!(overview.problems[0].contains("group 1: accepted mail has waited for 40"), "{:?}", overview.problems);
    assert_eq!(
        overview.problems[1],
        "3 recipients are held: their mail could not be stored; see `securanet held list`"
    );
}

#[test]
fn member_without_response_to_new_leader_is_neither_lagging_nor_healthy() {
    let overview = with(|reports| group_of(reports, "a", 0).members[2].lag = None);
    assert!(
        overview.problems.is_empty() && !overview.survives.any_node,
        "{:?} {:?}",
        overview.problems,
        overview.survives
    );
}

#[test]
fn gateway_without_watch_stream_does_not_respond() {
    let mut nodes = nodes();
    let mut gateway = nodes[0].clone();
    (gateway.facts.name, gateway.facts.store, gateway.replica) = ("g".parse().unwrap(), false, None);
    nodes.push(gateway);
    let overview = |reports: &Reports, own: &str, nodes: &[Node]| {
        let overview = Overview::of(Some(own), reports, nodes, &Lifecycle::default());
        (overview.nodes[3].answers, overview.problems)
    };
    let silent = vec!["node g at site a does not respond: a gateway, which stores no mail".to_owned()];
    let mut reports = reports();
    assert_eq!(overview(&reports, "a", &nodes), (Some(false), silent));
    assert_eq!(overview(&reports, "g", &nodes), (Some(true), vec![]), "it creates this overview");
    // A watch stream at one store is enough.
    let watchers = |reports: &mut Reports, said| reports.get_mut("b").unwrap().as_mut().unwrap().watchers = said;
    watchers(&mut reports, Some(["g".parse().unwrap()].into()));
    assert_eq!(overview(&reports, "a", &nodes), (Some(true), vec![]));
    // It may watch the store that does not report its watchers.
    watchers(&mut reports, None);
    assert_eq!(overview(&reports, "a", &nodes), (None, vec![]));
    watchers(&mut reports, Some(BTreeSet::new()));
    nodes[3].state = NodeState::Draining;
    assert_eq!(overview(&reports, "a", &nodes), (Some(false), vec![]), "a draining gateway still counts");
    nodes[3].state = NodeState::Removed;
    assert_eq!(overview(&reports, "a", &nodes), (None, vec![]), "a removed gateway is not expected to respond");
}

/// Three nodes that are only stores, and a short-lived gateway `g` at site `a`.
fn stores_and_gateway() -> (Vec<Node>, Lifecycle) {
    let mut nodes = nodes();
    let mut gateway = nodes[0].clone();
    (gateway.facts.name, gateway.facts.store, gateway.replica) = ("g".parse().unwrap(), false, None);
    nodes.iter_mut().for_each(|node| node.facts.gateway = false);
    let lifecycle = Lifecycle { short_lived: [gateway.facts.name.clone()].into(), ..Lifecycle::default() };
    nodes.push(gateway);
    (nodes, lifecycle)
}

#[test]
fn cluster_without_running_gateway_has_a_problem() {
    let (nodes, lifecycle) = stores_and_gateway();
    let mut reports = reports();
    // A gateway that was killed is still listed; one that has stopped is not.
    for listed in [&nodes[..], &nodes[..3]] {
        let overview = Overview::of(Some("a"), &reports, listed, &lifecycle);
        assert_eq!((overview.gateways.total, overview.problems.len()), (Some(0), 1), "{:?}", overview.problems);
        assert!(overview.problems[0].starts_with("no gateway is connected"), "{:?}", overview.problems);
        assert_eq!(Overview::of(Some("g"), &reports, listed, &lifecycle).gateways.total, Some(1));
    }
    reports.get_mut("b").unwrap().as_mut().unwrap().watchers = Some(["g".parse().unwrap()].into());
    for listed in [&nodes[..], &nodes[..3]] {
        let overview = Overview::of(Some("a"), &reports, listed, &lifecycle);
        assert_eq!((overview.gateways.total, overview.problems), (Some(1), vec![]));
    }
    let by_site = Overview::of(Some("a"), &reports, &nodes, &lifecycle).gateways.by_site;
    assert_eq!(by_site.into_values().collect::<Vec<_>>(), [1, 0, 0]);
}

#[test]
fn gateways_are_not_reported_as_down_without_evidence() {
    let (nodes, lifecycle) = stores_and_gateway();
    let mut reports = reports();
    assert_eq!(Overview::of(Some("a"), &reports, &[], &lifecycle).gateways.total, None, "a single node");
    reports.get_mut("b").unwrap().as_mut().unwrap().watchers = None;
    assert_eq!(Overview::of(Some("a"), &reports, &nodes, &lifecycle).gateways.total, Some(1), "an older store");
}

#[test]
fn gateway_in_a_store_runs_while_that_store_responds() {
    let lost = with(|reports| {
        reports.insert("c".to_owned(), None);
        *group_of(reports, "a", 0) = group(1, 0, Some(0), [0, 0, 6_000]);
        *group_of(reports, "b", 1) = group(2, 1, Some(1), [0, 0, 6_000]);
    });
    assert_eq!((with(|_| {}).gateways.total, lost.gateways.total), (Some(3), Some(2)));
}

#[test]
fn removal_of_a_stopped_store_is_suggested_only_after_the_time_of_a_restart() {
    let problem = |stopped_millis: u64| {
        let mut reports = reports();
        reports.insert("c".to_owned(), None);
        let since = securanet_gateway::clock::now().minus_millis(stopped_millis);
        let lifecycle = Lifecycle { stopped: [("c".parse().unwrap(), since)].into(), ..Lifecycle::default() };
        Overview::of(Some("a"), &reports, &nodes(), &lifecycle).problems.remove(0)
    };
    let restarting = problem(20_000);
    assert!(restarting.ends_with("is probably restarting") && !restarting.contains("remove"), "{restarting}");
    let gone = problem(STOP_PERMIT_MILLIS);
    assert!(gone.contains("stopped 10 min ago") && gone.ends_with("`securanet node remove c --force`"), "{gone}");
}

#[test]
fn node_silent_to_one_leader_does_not_respond() {
    let lost = with(|reports| *group_of(reports, "b", 1) = group(2, 1, Some(1), [0, 0, 6_000]));
    assert_eq!(lost.problems, ["node c at site c does not respond"]);
    assert!(!lost.survives.any_node);
}

#[test]
fn store_that_is_just_getting_a_replica_responds() {
    for (applied, answers) in [(None, true), (Some(10), false)] {
        let overview = with(|reports| {
            let member = &mut group_of(reports, "b", 1).members[2];
            (member.voter, member.lag, member.silent_millis) = (false, None, Some(60_000));
            group_of(reports, "c", 1).applied = applied;
        });
        assert_eq!(overview.nodes[2].answers, Some(answers));
    }
}

#[test]
fn replica_missing_blobs_or_lagging_is_not_healthy() {
    let missing = with(|reports| {
        let group = group_of(reports, "c", 0);
        (group.is_missing_blobs, group.missing_blobs) = (true, 12);
    });
    let problem = "group 1 is missing 12 message parts on node c";
    assert!(missing.problems[0].starts_with(problem), "{:?}", missing.problems);
    assert_eq!(missing.groups[0].hollow, ["c"]);
    assert_eq!(missing.survives.not[0], "node a: groups 1 would stop");
    let near = with(|reports| group_of(reports, "a", 0).members[2].lag = Some(NEAR_ENTRIES));
    assert!(near.survives.any_node && near.problems.is_empty());
    let behind = with(|reports| group_of(reports, "a", 0).members[2].lag = Some(NEAR_ENTRIES + 1));
    assert_eq!(behind.problems, ["group 1: node c is 1001 entries behind"]);
    assert!(!behind.survives.any_node);
}

#[test]
fn wrong_clock_is_reported_once_beside_other_problems() {
    let wrong = with(|reports| {
        group_of(reports, "a", 0).members[1].clock_off_millis = Some(-600_123);
        group_of(reports, "b", 1).members[2].clock_off_millis = Some(500);
        group_of(reports, "b", 1).members[1].clock_off_millis = Some(-600_140);
        let behind = group_of(reports, "b", 0);
        (behind.is_missing_blobs, behind.clock_ahead_millis) = (true, 600_000);
    });
    assert_eq!(
        wrong.problems,
        [
            "group 1 is missing some message parts on node b: fetching them from other nodes",
            "group 1 accepts no changes from node b: its clock is 600 s behind; set the clock",
            "node b: its clock is 600.1 s behind the other nodes' clocks: it cannot lead a group; set the clock"
        ]
    );
}

#[test]
fn group_without_leader_is_reported_with_its_known_members() {
    let mut reports = reports();
    for node in ["b", "c"] {
        reports.insert(node.to_owned(), None);
    }
    for at in 0..2 {
        *group_of(&mut reports, "a", at) = group(at as u32 + 1, 0, None, [0; 3]);
    }
    let overview = Overview::of(Some("a"), &reports, &nodes(), &Lifecycle::default());
    assert_eq!(
        overview.problems[..4],
        [
            "node b at site b does not respond",
            "node c at site c does not respond",
            "group 1 has no leader: it accepts no changes",
            "group 2 has no leader: it accepts no changes"
        ]
    );
    assert_eq!((overview.groups.len(), overview.groups[0].voters.len(), overview.groups[0].lag_entries), (2, 3, None));
    assert!(overview.groups.iter().all(|group| group.leader.is_none()) && overview.nodes[0].leads.is_empty());
    assert_eq!(overview.survives.not, ["any further loss: groups 1, 2 have no majority"]);
}

#[test]
fn undelivered_due_mail_and_full_disk_of_another_node_are_problems() {
    let overview = with(|reports| {
        group_of(reports, "b", 1).outbound.next_due = Some(UnixMillis::new(1000));
        reports.get_mut("c").unwrap().as_mut().unwrap().disk_free_bytes = 9;
    });
    assert!(overview.problems[0].starts_with("group 2: outbound mail has been due for "), "{:?}", overview.problems);
    assert!(
        overview.problems[1].starts_with("node c: free disk space is below the reserve"),
        "{:?}",
        overview.problems
    );
    assert!(overview.groups[1].outbound.oldest_due_seconds > Some(1_000_000));
}

#[test]
fn group_numbers_are_shortened_to_ranges() {
    assert_eq!(numbers(&[0, 1, 3, 4, 5, 8]), "0, 1, 3-5, 8");
    assert_eq!(numbers(&[]), "");
}

#[test]
fn votes_need_the_reports_of_all_leaders() {
    let votes = |change: &dyn Fn(&mut Reports), replica| {
        let mut reports = reports();
        change(&mut reports);
        votes_of(&reports, ReplicaId::new(replica))
    };
    assert_eq!(votes(&|_| {}, 3), Ok(vec![1, 2]));
    assert_eq!(votes(&|_| {}, 4), Ok(vec![]));
    let silent = |nodes: &'static [&'static str]| {
        move |reports: &mut Reports| nodes.iter().for_each(|node| drop(reports.insert((*node).to_owned(), None)))
    };
    assert_eq!(votes(&silent(&["b"]), 3), Err("group 2 has no leader".to_owned()));
    assert_eq!(votes(&silent(&NAMES), 3), Err("no store responds".to_owned()));
}

#[test]
fn shard_whose_stores_are_all_silent_is_a_problem_and_no_loss_is_survived() {
    let mut layout = Layout::initial(2);
    layout.shards[1].replicas = Some(Vec::new());
    let overview = Overview::with_layout(None, &Reports::new(), &[], &Lifecycle::default(), Some(&layout));
    assert_eq!(overview.unreported, [2]);
    assert!(overview.problems.iter().any(|problem| problem.starts_with("no store of shards 2 responds")));
    assert!(!overview.survives.any_node && !overview.survives.any_site);
}
