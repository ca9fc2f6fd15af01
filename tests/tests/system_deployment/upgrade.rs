//! A cluster is upgraded node by node under load, from the previous release to this one: no acknowledged message is
//! lost or duplicated, no valid message is refused permanently, and the replicas of all groups are the same at the end.
//! The level of the groups is raised after the last node was upgraded, not before; from then on the previous release
//! cannot be used.
//!
//! `.ci/release` builds the previous release.

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use securanet_model::level::Level;
use securanet_tests::{
    cluster::{
        check::{PATIENCE, check},
        load::{Strength, Workload, routed_to, sink},
        node::{Node, Role},
        placements::Operator,
        replicas,
        sites::{Place, Plan, Sites},
    },
    release::previous_binary,
    server::address,
};
use serde_json::Value;

const PAUSE: Duration = Duration::from_millis(200);
/// The log line of a store when all groups have been raised.
const RAISED: &str = "all groups have the newest level";

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "timeout: {what}");
        sleep(PAUSE);
    }
}

fn status(node: &Node) -> Option<Value> {
    serde_json::from_str(&node.cli(&["status", "--json"], "").ok()?).ok()
}

/// Whether the cluster survives the loss of any node, which an operator checks before the next upgrade.
fn may_go_on(store: &Node) -> bool {
    status(store).is_some_and(|status| status["survives"]["any_node"] == true)
}

fn is_raised(store: &Node) -> bool {
    store.log().lines().any(|line| line.contains(RAISED) && line.ends_with(&format!("level={}", Level::NEWEST)))
}

/// Checks that groups keep their level while nodes run the previous release, and that upgraded stores report these
/// nodes.
fn check_not_raised(sites: &Sites, upgraded: &[&str], next: &str) {
    for store in sites.stores() {
        assert!(!is_raised(store), "{}: raised while {next} runs the previous release", store.name);
        let made = fs::read_to_string(store.data().join("node.json")).unwrap();
        assert!(!made.contains(&format!("\"level\":{}", Level::NEWEST)), "{}: {made}", store.name);
        if upgraded.contains(&store.name.as_str()) {
            let names = |problem: &Value| problem.as_str().unwrap().contains("the upgrade is incomplete");
            wait_until("the status names the nodes to upgrade", || {
                let status = status(store).unwrap_or_default();
                let problem = status["problems"].as_array().and_then(|all| all.iter().find(|problem| names(problem)));
                problem.is_some_and(|problem| problem.as_str().unwrap().contains(next))
            });
        }
    }
}

/// Commands of the new level are refused with the name of a node that has to be upgraded.
fn check_new_commands(upgraded: &Node, next: &str) {
    let moving = format!("account move {} --to-shard 2 --yes", address("ann"));
    for command in ["placement add europe --sites north,south,west --yes", moving.as_str()] {
        let words: Vec<&str> = command.split(' ').collect();
        let refusal = upgraded.cli(&words, "").expect_err(command).to_string();
        let (_, reason) = refusal.split_once("]: ").unwrap();
        let names_it = reason.split(|character: char| !character.is_alphanumeric()).any(|word| word == next);
        assert!(names_it && reason.contains("upgrade"), "{refusal}");
    }
}

/// How often the stores other than this node have added or deleted a replica, or installed a snapshot.
fn copies(sites: &Sites, except: &str) -> (usize, f64) {
    let (mut replicas, mut snapshots) = (0, 0.0);
    for store in sites.stores().filter(|store| store.name != except) {
        let log = store.log();
        replicas += log.matches("AddLearner").count() + log.matches("replica deleted").count();
        let counts = store.counts().into_iter();
        let installed = counts.filter(|(name, _)| name.starts_with("securanet_group_snapshots_installed_total"));
        snapshots += installed.map(|(_, count)| count).sum::<f64>();
    }
    (replicas, snapshots)
}

fn upgrade(sites: &Sites, order: &[&str]) {
    let (last, mut before) = (order[order.len() - 1], None);
    for (done, name) in order.iter().enumerate() {
        let node = sites.node(name).unwrap();
        check_not_raised(sites, &order[..done], name);
        if *name == last {
            check_new_commands(sites.node("a").unwrap(), last);
            before = Some(copies(sites, last));
        }
        node.terminate().unwrap();
        node.set_release(None);
        node.start().unwrap();
        wait_until("the cluster survives the loss of any node", || sites.stores().all(may_go_on));
    }
    wait_until("all groups are raised", || sites.stores().all(is_raised));
    let has_all = |shard: &Value| shard["replicas"].as_array().is_some_and(|replicas| replicas.len() == 3);
    let operator = Operator::at(sites, "a").unwrap();
    operator
        .await_settled("each store has each shard", |shards| shards.len() == 8 && shards.iter().all(has_all))
        .unwrap();
    assert_eq!(Some(copies(sites, last)), before, "raising the level has copied mail");
}

/// Upgrades a cluster in this order; then `then` tries the previous release on the upgraded cluster.
fn upgrade_under_load(order: [&str; 4], then: impl FnOnce(&Sites)) {
    let sink = sink();
    let accounts = ["ann", "bob", "cid", "dan"].map(str::to_owned);
    let store = |node: &str, site: &str| Place::new(node, site, Role::Both);
    let plan = Plan {
        places: vec![
            store("a", "north"),
            store("b", "south"),
            store("c", "west"),
            Place::new("x", "south", Role::Gateway),
        ],
        accounts: accounts.to_vec(),
        config: routed_to(&sink),
        seed: 1,
        release: Some(previous_binary()),
        ..Plan::default()
    };
    let sites = Sites::start(&plan).unwrap();
    let workload = Workload::new(&sites, &accounts, sink);
    let strength = Strength { senders: 1, submitters: 1, pause_millis: 100 };
    let ((), known) = workload.load(strength, plan.seed, || {
        upgrade(&sites, &order);
        let before = workload.sent.counts().0;
        wait_until("the load has used the new level", || workload.sent.counts().0 >= before + 40);
    });
    let outcome = check(&workload, known, PATIENCE).unwrap();
    println!("{outcome:?}");
    assert!(outcome.sent.0 > 100 && outcome.submitted.0 > 10 && outcome.appended.0 > 10, "{outcome:?}");
    then(&sites);
    let (groups, rows) = replicas::compare(&sites).unwrap();
    println!("{groups} groups are the same on all stores, {rows} rows");
    let store = sites.node("a").unwrap();
    store.set_release(Some(previous_binary()));
    let refused = store.start().unwrap_err().to_string();
    // The first text is that of releases without levels.
    let reasons = ["made by a release of format 3", "a newer release has raised it to level"];
    assert!(reasons.iter().any(|reason| refused.contains(reason)), "{refused}");
}

#[test]
fn cluster_upgraded_stores_first_keeps_all_mail_and_is_raised_at_the_end() {
    upgrade_under_load(["c", "b", "a", "x"], |sites| {
        let gateway = sites.node("x").unwrap();
        gateway.terminate().unwrap();
        gateway.set_release(Some(previous_binary()));
        gateway.launch().unwrap();
        let refusal = "the release on node x only knows level";
        wait_until("the previous release is refused", || gateway.log().contains(refusal));
    });
}

#[test]
fn cluster_upgraded_gateway_first_keeps_all_mail_and_is_raised_at_the_end() {
    upgrade_under_load(["x", "a", "b", "c"], |_| {});
}
