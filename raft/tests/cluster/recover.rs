//! Tests the recovery of a group from one replica after a majority is lost for good.

use std::{collections::BTreeSet, time::Duration};

use securanet_model::{
    Answer, Command, Freshness, GroupId, Query, ReplicaId, StoreError, UidValidity,
    account::{AccountAnswer, AccountQuery},
    request::Recover,
};
use securanet_raft::{
    Groups,
    recover::{Consent, ReplicaSummary, recover, survey},
};

use crate::{
    membership::until_done,
    nodes::{Cluster, SHARDS},
    support::*,
};

fn groups() -> impl Iterator<Item = GroupId> {
    (0..=SHARDS).map(GroupId::new)
}

/// Recovers all groups on a stopped node; the other nodes are removed.
fn recover_on(cluster: &Cluster, node: usize) -> Vec<ReplicaSummary> {
    let stores = cluster.disks[node].stores();
    let held = survey(&stores, groups()).unwrap();
    let lost = |holding: &ReplicaSummary| -> BTreeSet<String> {
        let others = holding.members.iter().filter(|(_, name, _)| name != cluster.name(node));
        others.map(|(_, name, _)| name.clone()).collect()
    };
    let consent =
        |holding: &ReplicaSummary| Consent { group: holding.group, lost: lost(holding), accept_lost_blobs: false };
    let consents: Vec<Consent> = held.iter().map(consent).collect();
    recover(&stores, &consents, SHARDS, now()).unwrap();
    held
}

pub(crate) async fn uid_validities(groups: &Groups, group: u32, id: u64) -> Vec<UidValidity> {
    let query = Query::Account(account(id), AccountQuery::Mailboxes);
    match groups.query(GroupId::new(group), query, Freshness::Now).await.unwrap().0 {
        Answer::Account(AccountAnswer::Mailboxes(mailboxes)) => {
            mailboxes.into_iter().map(|mailbox| mailbox.uid_validity).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovered_replica_continues_and_gets_new_members() {
    let mut cluster = Cluster::start(4, 3, |_| {}).await;
    for group in 1..=SHARDS {
        cluster.write(group, u64::from(group), provision(7)).await;
    }
    let mut numbers: Vec<u64> = (10..30).collect();
    for n in &numbers {
        cluster.write(1, *n, deliver(7, *n, &[])).await;
    }
    let last = |cluster: &Cluster, node: usize| cluster.nodes[&node].groups.status()[1].last_log;
    cluster
        .until("all have it", |cluster| last(cluster, 0) == last(cluster, 2) && last(cluster, 1) == last(cluster, 2))
        .await;
    let before = uid_validities(&cluster.nodes[&0].groups, 1, 7).await;
    (0..3).for_each(|node| cluster.kill(node));
    let held = recover_on(&cluster, 2);
    assert_eq!(held[1].voters().len(), 3);
    assert!(held[1].last.unwrap().index > 20 && held[1].last_heard.is_some(), "{held:?}");
    cluster.open(2).await;
    cluster.links.around(cluster.name(2), |quality| quality.cut = false);
    cluster.ready(2).await;
    assert_eq!(cluster.leader(1).await, 2);
    assert_eq!(cluster.inbox(1, 7).await, numbers);
    let after = uid_validities(&cluster.nodes[&2].groups, 1, 7).await;
    assert!(after.iter().all(|new| before.iter().all(|old| new > old)), "{before:?} {after:?}");
    cluster.write(1, 50, deliver(7, 50, &[])).await;
    numbers.push(50);
    // A second recovery is not necessary: the recovered group has a majority of its own.
    let status = &cluster.nodes[&2].groups.status()[1];
    assert_eq!(status.voters, BTreeSet::from([Cluster::replica(2)]));

    let (new, leader) = (ReplicaId::new(Cluster::replica(3)), cluster.nodes[&2].groups.clone());
    for group in groups() {
        until_done(|| leader.add_learner(group, new, "node-3")).await;
        until_done(|| leader.promote(group, new)).await;
    }
    cluster.write(1, 51, deliver(7, 51, &[])).await;
    numbers.push(51);
    assert_eq!(cluster.inbox(1, 7).await, numbers);
    cluster.check_equal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_replica_with_a_longer_log_changes_nothing() {
    let mut cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    cluster.write(1, 10, deliver(7, 10, &[])).await;
    let last = |cluster: &Cluster, node: usize| cluster.nodes[&node].groups.status()[1].last_log;
    cluster
        .until("it has that", |cluster| last(cluster, 0) == last(cluster, 2) && last(cluster, 1) == last(cluster, 2))
        .await;
    // The messages that the others acknowledge without it will be lost.
    cluster.links.around(cluster.name(2), |quality| quality.cut = true);
    for n in 20..40 {
        cluster.write(1, n, deliver(7, n, &[])).await;
    }
    (0..3).for_each(|node| cluster.kill(node));
    recover_on(&cluster, 2);
    cluster.open(2).await;
    cluster.links.around(cluster.name(2), |quality| quality.cut = false);
    cluster.ready(2).await;
    assert_eq!(cluster.inbox(1, 7).await, [10]);
    let term = |cluster: &Cluster| cluster.nodes[&2].groups.status()[1].term;
    let recovered = term(&cluster);

    cluster.open(0).await;
    cluster.links.around(cluster.name(0), |quality| quality.cut = false);
    // Long enough for some elections.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let status = cluster.nodes[&2].groups.status();
    assert!(status.iter().all(|group| group.is_leader && group.voters == BTreeSet::from([3])), "{status:?}");
    assert_eq!(term(&cluster), recovered, "its vote requests are ignored");
    assert!(cluster.nodes[&0].groups.status().iter().all(|group| !group.is_leader));
    cluster.write(1, 50, deliver(7, 50, &[])).await;
    assert_eq!(inbox_numbers(&cluster.nodes[&2].groups, 1, 7).await, [10, 50]);
    let back = cluster.nodes[&2].groups.add_learner(GroupId::new(1), ReplicaId::new(1), "node-0").await.unwrap_err();
    assert!(back.to_string().contains("was removed"), "{back}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_cannot_recover_a_running_group() {
    let cluster = Cluster::three().await;
    let leader = cluster.leader(1).await;
    let groups = &cluster.nodes[&leader].groups;
    groups.raise_levels(securanet_model::level::Level::NEWEST).await.unwrap();
    let queues = Recover::Queues { shards: SHARDS };
    for command in [Command::Recover(queues.clone()), Command::RecoverByClock(now(), queues)] {
        let refused = run(groups, execute(1, 1, vec![command])).await.unwrap_err();
        assert!(matches!(&refused, StoreError::Internal(why) if why.contains("group recover")), "{refused}");
    }
}
