//! Outbound mail of a cluster with three sites: it is delivered from the home site of its group, from another site when
//! there is no gateway, and in time when nodes fail.

use std::{
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use securanet_tests::{
    cluster::{
        node::Role,
        outbound::{Outbound, await_that},
        sites::Place,
    },
    mock_smtp::{Behaviour, Stage},
    real_ports::wait,
};
use serde_json::Value;

/// P4: the maximum time until another gateway delivers a failed gateway's mail.
const TAKEOVER: Duration = Duration::from_secs(10);
/// Round-trip time between each two sites.
const ROUND_TRIP: Duration = Duration::from_millis(80);

fn start(places: &[(&str, &str, Role)]) -> Outbound {
    let places = places.iter().map(|(node, site, role)| Place::new(node, site, *role)).collect();
    let cluster = Outbound::start(places).unwrap();
    cluster.sites.all_wires().for_each(|(_, wire)| wire.set_latency(ROUND_TRIP / 2, Duration::ZERO));
    cluster
}

/// In the site north the gateway is a process of its own.
fn with_a_gateway_alone() -> Outbound {
    start(&[
        ("a", "north", Role::Store),
        ("g", "north", Role::Gateway),
        ("b", "south", Role::Both),
        ("c", "west", Role::Both),
    ])
}

#[test]
fn mail_is_delivered_from_its_home_site_or_another_one_without_gateway() {
    let cluster = with_a_gateway_alone();
    // It does not matter which node accepts the mail.
    for (site, outlet) in [("north", "g"), ("south", "b"), ("west", "c")] {
        for node in ["g", "b", "c"] {
            let before = cluster.remote.received().len();
            cluster.submit(site, node, &format!("{site}-at-{node}@test.example")).unwrap();
            await_that("the message is delivered", || cluster.remote.received().len() > before).unwrap();
            assert_eq!(cluster.last_caller().unwrap(), outlet, "mail of {site} that was submitted to {node}");
        }
    }
    cluster.sites.node("g").unwrap().kill().unwrap();
    let before = cluster.remote.received().len();
    cluster.submit("north", "b", "nobody-home@test.example").unwrap();
    await_that("the message is delivered from another site", || cluster.remote.received().len() > before).unwrap();
    assert!(["b", "c"].contains(&cluster.last_caller().unwrap().as_str()));
    // When the gateway runs again, its site delivers again.
    cluster.sites.node("g").unwrap().start().unwrap();
    cluster.await_outlet("north", "b", "g").unwrap();
}

#[test]
fn p4_another_site_takes_over_mail_of_the_only_gateway_at_home() {
    let cluster = with_a_gateway_alone();
    // Leases are renewed every two seconds: the later the kill after a renewal, the sooner they expire.
    for after in [2100, 2700, 3300].map(Duration::from_millis) {
        cluster.await_outlet("north", "b", "g").unwrap();
        let took = cluster.take_over("north", "g", "b", after).unwrap();
        println!("taken over after {took:?}");
        assert!(took < TAKEOVER, "P4: taken over after {took:?}");
        cluster.sites.node("g").unwrap().start().unwrap();
    }
    let store = cluster.sites.node("b").unwrap();
    wait("the queue is empty", || Ok(store.cli(&["queue", "list", "--json"], "")?.trim() == "[]")).unwrap();
    let mut texts: Vec<_> = cluster.remote.received().into_iter().map(|taken| taken.text).collect();
    let count = texts.len();
    texts.sort();
    texts.dedup();
    assert_eq!(texts.len(), count, "P2: a message was delivered twice");
}

#[test]
fn p4_mail_of_a_failed_node_that_led_the_queue_is_taken_over() {
    let cluster = start(&[("a", "north", Role::Both), ("b", "south", Role::Both), ("c", "west", Role::Both)]);
    cluster.submit("north", "b", "first@test.example").unwrap();
    let group = cluster.group_of("b", "first@test.example").unwrap();
    cluster.await_outlet("north", "b", "a").unwrap();
    cluster.lead("a", group).unwrap();
    let took = cluster.take_over("north", "a", "b", Duration::from_millis(2700)).unwrap();
    println!("taken over after {took:?}");
    assert!(took < TAKEOVER, "P4: taken over after {took:?}");
}

fn unix_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn sleep_until(unix: u64) {
    sleep(Duration::from_millis(unix.saturating_sub(unix_millis())));
}

/// The times of the remote server's replies for the only recipient of a message, and the time of the next attempt.
/// Attempts that failed for a reason on our side do not count.
fn attempts(cluster: &Outbound, node: &str, id: &str) -> (Vec<u64>, Option<u64>) {
    let recipient: Value = cluster.trace(node, id).unwrap()["recipients"][0].clone();
    let history = recipient["history"].as_array().unwrap();
    let answered = history.iter().filter(|attempt| attempt["answer_is_remote"] == true);
    let ended = answered.map(|attempt| attempt["at_unix_millis"].as_u64().unwrap()).collect();
    (ended, recipient["due_unix_millis"].as_u64())
}

#[test]
fn retries_in_an_idle_group_are_on_time_after_its_leader_fails() {
    const IDS: [&str; 3] = ["one@test.example", "two@test.example", "three@test.example"];
    // An unused lease is renewed for ten seconds and expires after six more: then no node writes to the group any more.
    const IDLE_AFTER_MILLIS: u64 = 17_000;
    let cluster = start(&[("a", "north", Role::Both), ("b", "south", Role::Both), ("c", "west", Role::Both)]);
    // Low latency, so that queries take less of the idle time.
    cluster.sites.all_wires().for_each(|(_, wire)| wire.set_latency(ROUND_TRIP / 8, Duration::ZERO));
    cluster.sites.node("a").unwrap().cli(&["policy", "set", "queue.retry_after", "45s,1h,1h,1h"], "").unwrap();
    cluster.remote.set_behaviour(|_| Behaviour::Reply(Stage::Rcpt, "450 4.2.1 mailbox is busy, come again"));
    for id in IDS {
        cluster.submit("north", "b", id).unwrap();
    }
    let group = cluster.group_of("b", IDS[0]).unwrap();
    let mut due = Vec::new();
    for id in IDS {
        await_that("an attempt has failed", || attempts(&cluster, "a", id).0.len() == 1).unwrap();
        due.push(attempts(&cluster, "a", id).1.expect("it waits"));
    }
    let first = *due.iter().min().unwrap();
    assert!(first > unix_millis() + IDLE_AFTER_MILLIS, "the group is not idle before the retries: {due:?}");
    sleep_until(first - 2000);
    let leader = cluster.leader("a", group).unwrap();
    sleep_until(first - 500);
    cluster.sites.node(&leader).unwrap().kill().unwrap();
    assert!(unix_millis() < first, "the leader was killed too late");
    let idle_client = ["a", "b", "c"].into_iter().find(|node| *node != leader).unwrap();
    for (id, due) in IDS.into_iter().zip(due) {
        await_that("it is tried again", || attempts(&cluster, idle_client, id).0.len() > 1).unwrap();
        let late = attempts(&cluster, idle_client, id).0[1].checked_sub(due).expect("it was tried too early");
        println!("{id} was tried {late} ms late, {leader} was killed");
        assert!(Duration::from_millis(late) < TAKEOVER, "{id} was tried {late} ms late");
    }
    assert_eq!(cluster.remote.transactions(), 2 * IDS.len());
}
