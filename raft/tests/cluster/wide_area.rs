//! Tests long and narrow links, and changes of flags without a majority.

use std::time::{Duration, Instant};

use securanet_model::{
    Command, GroupId, MailboxName, ReplicaId,
    account::{AccountAnswer, AccountCommand, AccountQuery, FlagChange, UidSet},
    mailbox::{Flags, SystemFlags},
};
use securanet_raft::LinkStatus;

use crate::{
    gate::{durable, put},
    nodes::{Cluster, KEEPS_NO_LOG},
    support::*,
};

const GROUP: GroupId = GroupId::new(1);
/// 128 kbit/s.
const SLOWEST: u64 = 16_000;

fn link(cluster: &Cluster, from: usize, to: usize) -> Option<LinkStatus> {
    cluster.nodes[&from].groups.links().into_iter().find(|link| link.node == cluster.name(to))
}

/// Adds a node to the group that `leader` leads; returns its link once the rate is known.
async fn add_learner(cluster: &Cluster, leader: usize, node: usize) -> LinkStatus {
    let replica = ReplicaId::new(Cluster::replica(node));
    cluster.nodes[&leader].groups.add_learner(GROUP, replica, cluster.name(node)).await.unwrap();
    let is_measured = |link: LinkStatus| link.bytes_per_second.is_some() && link.round_trip.is_some();
    cluster.until("the link is measured", |cluster| link(cluster, leader, node).is_some_and(is_measured)).await;
    link(cluster, leader, node).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn round_trip_of_300_ms_causes_no_election() {
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    let leader = cluster.leader(1).await;
    let terms = || cluster.status().into_iter().flatten().map(|group| group.term).collect::<Vec<_>>();
    let before = terms();
    cluster.links.all(|quality| quality.delay = Duration::from_millis(150));
    // Two election timeouts, in which the other groups have only their heartbeats.
    for n in 10..22 {
        run(&cluster.nodes[&leader].groups, execute(1, n, vec![deliver(7, n, &[])])).await.unwrap();
    }
    assert_eq!(terms(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_link_and_low_bulk_limit_are_not_narrow() {
    let cluster = Cluster::start(3, 1, |settings| settings.bulk_bytes_per_second = SLOWEST).await;
    let near = add_learner(&cluster, 0, 1).await;
    assert!(!near.is_long() && !near.is_narrow(), "{near:?}");
    cluster.links.around(cluster.name(2), |quality| quality.delay = Duration::from_millis(180));
    let far = add_learner(&cluster, 0, 2).await;
    assert!(far.is_long() && !far.is_narrow(), "{far:?}");
    let is_known = |cluster: &Cluster| link(cluster, 1, 2).is_some_and(|link| link.is_long());
    cluster.until("a follower knows its round trips too", is_known).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn narrow_link_is_detected_and_carries_a_snapshot_once() {
    let mut cluster = Cluster::start(2, 1, |settings| settings.retention = KEEPS_NO_LOG).await;
    cluster.write(1, 1, provision(7)).await;
    cluster.links.all(|quality| quality.bytes_per_second = Some(4 * SLOWEST));
    let measured = add_learner(&cluster, 0, 1).await;
    assert!(measured.is_narrow(), "{measured:?}");
    cluster.kill(1);
    cluster.execute(execute(1, 2, (10..110).map(|n| deliver(7, n, &[])).collect())).await;
    cluster.purge(0, 1).await;
    let size: usize = truth(&cluster.disks[0]).iter().map(|(key, value)| key.len() + value.len()).sum();
    let sent = |cluster: &Cluster| cluster.links.bytes()[&("node-0".to_owned(), "node-1".to_owned())];
    let before = sent(&cluster);
    cluster.open(1).await;
    cluster.links.all(|quality| (quality.cut, quality.bytes_per_second) = (false, Some(SLOWEST)));
    let applied = |cluster: &Cluster, node: usize| cluster.nodes[&node].groups.status()[1].applied;
    cluster.until("the snapshot is installed", |cluster| applied(cluster, 1) == applied(cluster, 0)).await;
    let bytes = sent(&cluster) - before;
    assert!(bytes * 10 <= size as u64 * 12, "{bytes} bytes for {size}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blob_whose_frame_takes_longer_than_the_timeout_is_fetched_once() {
    const SIZE: usize = 100_000;
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    let leader = cluster.leader(1).await;
    let slow = (leader + 1) % 3;
    let name = cluster.name(slow);
    cluster.links.around(name, |quality| quality.bytes_per_second = Some(SLOWEST));
    // The node requests blobs on its own connections.
    let fetched = || cluster.links.bytes().iter().filter(|((from, _), _)| from == name).map(|(_, n)| *n).sum::<u64>();
    let before = fetched();
    let blob = put(cluster.blobs(leader), 10, SIZE);
    run(&cluster.nodes[&leader].groups, execute(1, 10, vec![deliver(7, 10, &[blob])])).await.unwrap();
    cluster.check_equal().await;
    assert!(durable(&cluster, slow, 10, SIZE));
    let bytes = fetched() - before;
    assert!(bytes * 10 <= SIZE as u64 * 12, "{bytes} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_of_flags_fails_early_without_a_majority_and_mail_waits() {
    let cluster = Cluster::three().await;
    cluster.write(1, 1, provision(7)).await;
    cluster.write(1, 2, deliver(7, 2, &[])).await;
    cluster.check_equal().await;
    let groups = &cluster.nodes[&0].groups;
    let inbox = query_account(groups, 1, 7, AccountQuery::MailboxByName(MailboxName::inbox())).await;
    let AccountAnswer::Mailbox(Some(inbox)) = inbox else { panic!("{inbox:?}") };
    let mark_seen = |number: u64| {
        let store = AccountCommand::StoreFlags {
            mailbox: inbox.id,
            uids: UidSet::all(),
            change: FlagChange::Add,
            flags: Flags::new(SystemFlags::SEEN, []),
            unchanged_since: None,
        };
        execute(1, number, vec![Command::Account(account(7), store)])
    };
    cluster.links.all(|quality| quality.cut = true);
    let cut = Instant::now();
    let delivering = groups.clone();
    let mail = tokio::spawn(async move { run(&delivering, execute(1, 3, vec![deliver(7, 3, &[])])).await });
    // The leader and both followers, long before the deadline.
    for node in cluster.nodes.values() {
        let refused = run(&node.groups, mark_seen(4)).await.unwrap_err();
        assert!(refused.is_without_majority(), "{refused}");
        assert!((3..10).contains(&cut.elapsed().as_secs()), "{:?}", cut.elapsed());
    }
    assert!(!mail.is_finished());
    cluster.links.all(|quality| quality.cut = false);
    mail.await.unwrap().unwrap();
    cluster.execute(mark_seen(5)).await;
    assert_eq!(cluster.inbox(1, 7).await, [2, 3]);
}
