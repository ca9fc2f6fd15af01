//! Tests replicas that are created and deleted while their store runs.

use std::{sync::atomic::Ordering, time::Duration};

use securanet_kv::{Direction, KeyRange, Read};
use securanet_model::{GroupId, ReplicaId, StoreError, placement::PlacementName};
use securanet_raft::{Groups, NewReplica, recover::groups_on_disk};

use crate::support::*;

const SHARD: GroupId = GroupId::new(2);

fn new_replica(id: u64, is_founder: bool) -> NewReplica {
    NewReplica { group: SHARD, replica: ReplicaId::new(id), placement: PlacementName::default(), is_founder }
}

/// The rows of the shard in log and state.
fn rows(disks: &Disks) -> usize {
    let range = KeyRange::new(2_u32.to_be_bytes(), 3_u32.to_be_bytes());
    [&disks.log, &disks.state].iter().map(|disk| disk.scan(&range, Direction::Forward, 10_000).unwrap().len()).sum()
}

async fn fill(groups: &Groups, group: u32) {
    run(groups, execute(group, 1, vec![provision(7), deliver(7, 1, &[])])).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn created_replica_is_opened_from_the_disk() {
    let disks = Disks::new();
    let groups = open(settings(0), &disks).await;
    groups.create_replica(new_replica(40, true)).await.unwrap();
    fill(&groups, 2).await;
    assert!(groups.create_replica(new_replica(41, true)).await.is_err(), "one replica of a shard on a store");
    let left = disks.crashed(0, 1);
    drop(groups);
    let groups = open(settings(0), &left).await;
    assert_eq!(inbox_numbers(&groups, 2, 7).await, [1]);
    let report = groups.replica_reports().pop().unwrap();
    assert_eq!((report.group, report.replica.get(), report.accounts, report.size_bytes), (SHARD, 40, 1, 100));
    assert_eq!(report.placement, Some(PlacementName::default()));
    assert_eq!(groups_on_disk(&left.stores()).unwrap(), [GroupId::DIRECTORY, SHARD]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_replica_never_runs_again_but_its_group_may() {
    let disks = Disks::new();
    let groups = open(settings(2), &disks).await;
    fill(&groups, 2).await;
    groups.delete_replica(SHARD, ReplicaId::new(1)).await.unwrap();
    let left = disks.crashed(0, 1);
    drop(groups);
    // Without the tombstone, the settings would create replica 1 again, with an empty log and a vote.
    let groups = open(settings(2), &left).await;
    assert_eq!((groups.has(SHARD), rows(&left)), (false, 0));
    assert!(groups.create_replica(new_replica(1, true)).await.is_err());
    groups.create_replica(new_replica(40, true)).await.unwrap();
    run(&groups, execute(2, 2, vec![provision(7), deliver(7, 2, &[])])).await.unwrap();
    groups.shutdown().await.unwrap();
    assert_eq!(inbox_numbers(&open(settings(2), &left).await, 2, 7).await, [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_is_completed_after_a_crash_at_each_step() {
    // The writes that still succeed, of log and state: none; the tombstone; the state's removal; its flush; all.
    for (log_writes, state_writes) in [(0, 0), (1, 0), (1, 1), (1, 2), (2, 2)] {
        let disks = Disks::new();
        let mut failing = settings(2);
        failing.fatal = collect_fatal().0;
        let groups = open(failing, &disks).await;
        fill(&groups, 1).await;
        fill(&groups, 2).await;
        groups.flush().await.unwrap();
        // Its sync follows the writes of the purge, which would otherwise be counted.
        run(&groups, execute(2, 2, vec![deliver(7, 2, &[])])).await.unwrap();
        disks.log.writes_left.store(log_writes, Ordering::SeqCst);
        disks.state.writes_left.store(state_writes, Ordering::SeqCst);
        let deleted = groups.delete_replica(SHARD, ReplicaId::new(1)).await;
        assert_eq!(deleted.is_ok(), log_writes == 2, "{log_writes} {state_writes}: {deleted:?}");
        let left = disks.crashed(0, 1);
        drop(groups);
        assert_eq!(groups_on_disk(&left.stores()).unwrap().contains(&SHARD), log_writes == 0);
        let groups = open(settings(2), &left).await;
        if log_writes == 0 {
            assert_eq!(inbox_numbers(&groups, 2, 7).await, [1, 2]);
        } else {
            assert_eq!((groups.has(SHARD), rows(&left.peek())), (false, 0), "{log_writes} {state_writes}");
        }
        assert_eq!(inbox_numbers(&groups, 1, 7).await, [1]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_releases_blobs_and_a_joining_replica_blocks_no_collection() {
    let disks = Disks::new();
    let stores = disks.stores();
    let lease = securanet_blob::Lease { now: now(), until: now().plus_millis(60_000) };
    stores.blobs.put(blob(1), &mut &b"content"[..], 7, lease).unwrap();
    let groups = Groups::open(settings(2), &stores).await.unwrap();
    groups.ready().await;
    run(&groups, execute(2, 1, vec![provision(7), deliver(7, 1, &[blob(1)])])).await.unwrap();
    assert_eq!(groups.reachable(&[blob(1)]), Ok(vec![true]));
    groups.delete_replica(SHARD, ReplicaId::new(1)).await.unwrap();
    groups.create_replica(new_replica(40, false)).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), groups.ready()).await.unwrap();
    assert_eq!(groups.reachable(&[blob(1)]), Ok(vec![false]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_that_waits_for_a_deleted_replica_does_not_delay_the_deletion() {
    let disks = Disks::new();
    let mut joining = settings(2);
    joining.voters.clear();
    let groups = Groups::open(joining, &disks.stores()).await.unwrap();
    let mut waiting = Box::pin(run(&groups, execute(2, 1, vec![provision(7)])));
    assert!(futures::poll!(&mut waiting).is_pending());
    let (failed, deleted) = tokio::join!(waiting, groups.delete_replica(SHARD, ReplicaId::new(1)));
    deleted.unwrap();
    assert!(matches!(failed, Err(StoreError::Unavailable(_))), "{failed:?}");
}
