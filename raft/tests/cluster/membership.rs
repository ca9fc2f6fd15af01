//! Tests of adding, promoting and removing replicas, and of leadership transfers.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use securanet_model::{GroupId, ReplicaId, StoreError};

use crate::{
    nodes::{Cluster, SHARDS, TIMEOUT},
    support::*,
};

const GROUP: GroupId = GroupId::new(1);

/// Retries until it succeeds; a refusal may be temporary.
pub(crate) async fn until_done<F: Future<Output = Result<(), StoreError>>>(what: impl Fn() -> F) {
    let started = Instant::now();
    loop {
        match what().await {
            Ok(()) => return,
            Err(error) => assert!(started.elapsed() < TIMEOUT, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Adds a learner in each group on a node; returns its id.
pub(crate) async fn add_learners(cluster: &Cluster, node: usize) -> ReplicaId {
    let replica = ReplicaId::new(Cluster::replica(node));
    for group in 0..=SHARDS {
        let add = async || {
            let leader = cluster.leader(group).await;
            cluster.nodes[&leader].groups.add_learner(GroupId::new(group), replica, cluster.name(node)).await
        };
        until_done(add).await;
    }
    replica
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_is_fast_and_loses_nothing() {
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    let mut numbers = Vec::new();
    for round in 0..3 {
        let old = cluster.leader(1).await;
        let new = (old + 1) % 3;
        let started = Instant::now();
        cluster.nodes[&old].groups.transfer_leader(GROUP, ReplicaId::new(Cluster::replica(new))).await.unwrap();
        let took = started.elapsed();
        println!("leadership transferred in {took:?}");
        assert!(took < Duration::from_secs(1), "{took:?}: that was an election after a timeout");
        assert_eq!(cluster.leader(1).await, new);
        for n in 0..5 {
            numbers.push(100 * (round + 1) + n);
            cluster.write(1, 100 * (round + 1) + n, deliver(7, 100 * (round + 1) + n, &[])).await;
        }
    }
    assert_eq!(cluster.inbox(1, 7).await, numbers);
    let leader = cluster.leader(1).await;
    let follower = &cluster.nodes[&((leader + 1) % 3)].groups;
    let expected = StoreError::NotLeader { leader: Some(cluster.name(leader).to_owned()) };
    assert_eq!(follower.transfer_leader(GROUP, ReplicaId::new(1)).await, Err(expected));
    let stranger = cluster.nodes[&leader].groups.transfer_leader(GROUP, ReplicaId::new(77)).await.unwrap_err();
    assert!(stranger.to_string().contains("is not a voter"), "{stranger}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_node_transfers_its_leaderships_without_a_timeout() {
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    let old = cluster.leader(1).await;
    let started = Instant::now();
    cluster.nodes[&old].groups.resign().await;
    let took = started.elapsed();
    assert!(took < Duration::from_secs(1), "{took:?}");
    assert!(cluster.nodes[&old].groups.status().iter().all(|status| !status.is_leader));
    assert_ne!(cluster.leader(1).await, old);
    cluster.write(1, 2, deliver(7, 2, &[])).await;
    assert_eq!(cluster.inbox(1, 7).await, [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_not_transferred_to_an_unreachable_node() {
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    let leader = cluster.leader(1).await;
    let away = (leader + 1) % 3;
    cluster.links.around(cluster.name(away), |quality| quality.cut = true);
    let to = ReplicaId::new(Cluster::replica(away));
    let refused = cluster.nodes[&leader].groups.transfer_leader(GROUP, to).await.unwrap_err();
    assert!(refused.to_string().contains("is unreachable"), "{refused}");
    assert_eq!(cluster.leader(1).await, leader, "it still leads");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fourth_node_replaces_a_failed_one() {
    let mut cluster = Cluster::start(4, 3, |_| {}).await;
    for group in 1..=SHARDS {
        cluster.write(group, u64::from(group), provision(7)).await;
    }
    for n in 10..40 {
        cluster.write(1, n, deliver(7, n, &[])).await;
    }
    let lost = (cluster.leader(1).await + 1) % 3;
    cluster.kill(lost);
    let new = ReplicaId::new(Cluster::replica(3));
    let gone = ReplicaId::new(Cluster::replica(lost));
    for group in 0..=SHARDS {
        let id = GroupId::new(group);
        // The leader may change meanwhile; the call then fails with its name.
        until_done(|| async {
            cluster.nodes[&cluster.leader(group).await].groups.add_learner(id, new, "node-3").await
        })
        .await;
        until_done(|| async { cluster.nodes[&cluster.leader(group).await].groups.promote(id, new).await }).await;
        until_done(|| async { cluster.nodes[&cluster.leader(group).await].groups.remove_replica(id, gone).await })
            .await;
    }
    cluster.check_equal().await;
    // Now there is no majority without the new node.
    let other = (0..3).find(|node| *node != lost).unwrap();
    cluster.kill(other);
    for n in 40..50 {
        cluster.write(1, n, deliver(7, n, &[])).await;
    }
    assert_eq!(cluster.inbox(1, 7).await, (10..50).collect::<Vec<_>>());
    let leader = &cluster.nodes[&cluster.leader(1).await].groups;
    let taken = leader.add_learner(GROUP, ReplicaId::new(9), "node-3").await.unwrap_err();
    assert!(taken.to_string().contains("already has replica 4"), "{taken}");
}

/// A change of voters has two entries. The leader fails between them, and its successor is not a voter according to the
/// second.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_in_an_unfinished_demotion_can_promote_another_replica() {
    let mut cluster = Cluster::start(4, 3, |_| {}).await;
    cluster.write(1, 1, provision(7)).await;
    let old = cluster.leader(1).await;
    let (cut, demoted) = ((old + 1) % 3, (old + 2) % 3);
    let (demoted_id, new_id) = (ReplicaId::new(Cluster::replica(demoted)), add_learners(&cluster, 3).await);
    let last_log = |cluster: &Cluster| cluster.nodes[&demoted].groups.status()[1].last_log;
    // The remaining voter is cut off and does not get the first entry, which therefore neither set of voters commits.
    cluster.links.around(cluster.name(cut), |quality| quality.cut = true);
    let before = last_log(&cluster);
    let half = tokio::time::timeout(Duration::from_secs(4), cluster.nodes[&old].groups.demote(GROUP, demoted_id)).await;
    assert!(half.is_err(), "the change was completed: {half:?}");
    assert!(last_log(&cluster) > before, "its first entry did not arrive");
    cluster.kill(old);
    cluster.links.around(cluster.name(cut), |quality| quality.cut = false);
    cluster.restart(old).await;
    until_done(|| async { cluster.nodes[&cluster.leader(1).await].groups.transfer_leader(GROUP, demoted_id).await })
        .await;
    assert_eq!(cluster.leader(1).await, demoted);
    until_done(|| async { cluster.nodes[&cluster.leader(1).await].groups.promote(GROUP, new_id).await }).await;
    cluster.write(1, 2, deliver(7, 2, &[])).await;
    let status = cluster.nodes[&cluster.leader(1).await].groups.status().remove(1);
    let members: Vec<_> = status.members.iter().map(|member| (member.replica, member.voter)).collect();
    let expected = (0..4).map(|node| (Cluster::replica(node), node != demoted)).collect::<Vec<_>>();
    assert_eq!(members, expected);
    cluster.check_equal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_single_node_sends_heartbeats_to_a_new_member() {
    let cluster = Cluster::start(2, 1, |_| {}).await;
    cluster.write(1, 1, provision(7)).await;
    let new = add_learners(&cluster, 1).await.get();
    let status = |cluster: &Cluster| cluster.nodes[&0].groups.status()[1].clone();
    let member = |cluster: &Cluster| status(cluster).members.into_iter().find(|member| member.replica == new).unwrap();
    let last = status(&cluster).last_log;
    cluster.until("the new member has all entries", |cluster| member(cluster).matched == last).await;
    // Each response makes the silence shorter than it was before.
    let (before, responses) = (Cell::new(None), Cell::new(0));
    let responds = |cluster: &Cluster| {
        let now = member(cluster).silent_millis;
        responses.set(responses.get() + u32::from(now.is_some() && now < before.replace(now)));
        responses.get() >= 5
    };
    cluster.until("the new member has responded several times", responds).await;
    assert_eq!(status(&cluster).last_log, last, "nothing was written meanwhile");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_does_not_return_to_a_retired_node() {
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    let old = cluster.leader(1).await;
    cluster.nodes[&old].groups.retire().await;
    cluster.write(1, 2, deliver(7, 2, &[])).await;
    let new = cluster.leader(1).await;
    let refused = cluster.nodes[&new].groups.transfer_leader(GROUP, ReplicaId::new(Cluster::replica(old))).await;
    assert!(refused.unwrap_err().to_string().contains("its node is stopping"));
}
