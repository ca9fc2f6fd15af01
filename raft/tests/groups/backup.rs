//! What the writer of a backup reads: the log that is kept for it, and states whose blobs stay.

use securanet_model::report::LogPosition;
use securanet_raft::LogHold;

use super::*;

const SHARD: GroupId = GroupId::new(1);

async fn open_holding(disks: &Disks, bytes_max: u64) -> (Groups, Arc<LogHold>) {
    let hold = Arc::new(LogHold::new(bytes_max));
    let groups = Groups::open_with_hold(settings(1), &disks.stores(), Some(hold.clone())).await.unwrap();
    timeout(Duration::from_secs(20), groups.ready()).await.expect("the groups became ready");
    (groups, hold)
}

/// Provisions an account, and returns the position after that. Each delivery then is an entry of its own.
async fn fill(groups: &Groups) -> LogPosition {
    run(groups, execute(1, 0, vec![provision(7)])).await.unwrap();
    groups.current_index(SHARD).await.unwrap();
    let archived = groups.hold_state(SHARD).unwrap().position;
    for number in 1..=3 {
        run(groups, execute(1, number, vec![deliver(7, number, &[])])).await.unwrap();
    }
    archived
}

async fn purge_to(groups: &Groups, index: u64) {
    let purged = async {
        while groups.status()[1].purged < Some(index) {
            groups.flush().await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(20), purged).await.expect("the log is purged");
}

#[tokio::test(flavor = "multi_thread")]
async fn held_log_survives_a_restart_and_has_a_gap_after_its_release() {
    let disks = Disks::new();
    let (groups, hold) = open_holding(&disks, 1 << 30).await;
    let archived = fill(&groups).await;
    hold.keep(SHARD, Some(archived.index));
    purge_to(&groups, archived.index).await;
    groups.shutdown().await.unwrap();

    // The new hold does not know yet how far the backup is.
    let (groups, hold) = open_holding(&disks, 1 << 30).await;
    let last = groups.current_index(SHARD).await.unwrap();
    groups.flush().await.unwrap();
    let entries = groups.entries_after(SHARD, archived, last).unwrap().expect("no gap");
    let indexes: Vec<u64> = entries.iter().map(|entry| entry.position.index).collect();
    assert_eq!(indexes, Vec::from_iter(archived.index + 1..=last));
    assert!(entries.iter().filter(|entry| !entry.proposal.is_empty()).count() >= 3, "{entries:?}");
    for position in [archived, entries[0].position] {
        let of_other_term = LogPosition { term: position.term + 1, ..position };
        assert_eq!(groups.entries_after(SHARD, of_other_term, last).unwrap(), None);
    }

    hold.keep(SHARD, None);
    purge_to(&groups, last).await;
    assert_eq!(groups.entries_after(SHARD, archived, last).unwrap(), None);
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn log_above_the_limit_of_the_hold_is_purged() {
    let (groups, hold) = open_holding(&Disks::new(), 1).await;
    let archived = fill(&groups).await;
    hold.keep(SHARD, Some(archived.index));
    let last = groups.current_index(SHARD).await.unwrap();
    purge_to(&groups, last).await;
    assert_eq!(groups.entries_after(SHARD, archived, last).unwrap(), None);
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn held_state_keeps_its_blobs_reachable_until_it_is_dropped() {
    let disks = Disks::new();
    let lease = Lease { now: now(), until: now().plus_millis(60_000) };
    let stores = disks.stores();
    stores.blobs.put(blob(1), &mut &[1_u8; 20_000][..], 20_000, lease).unwrap();
    let groups = Groups::open(settings(1), &stores).await.unwrap();
    groups.ready().await;
    run(&groups, execute(1, 1, vec![provision(7), deliver(7, 1, &[blob(1)])])).await.unwrap();
    groups.current_index(SHARD).await.unwrap();
    let state = groups.hold_state(SHARD).unwrap();
    let expunge = AccountCommand::Expunge { mailbox: MailboxId::new(1), uids: UidSet::all(), deleted_only: false };
    run(&groups, execute(1, 2, vec![Command::Account(account(7), expunge)])).await.unwrap();
    purge_to(&groups, groups.current_index(SHARD).await.unwrap()).await;
    assert_eq!(groups.reachable(&[blob(1)]), Ok(vec![true]));
    drop(state);
    assert_eq!(groups.reachable(&[blob(1)]), Ok(vec![false]));
    groups.shutdown().await.unwrap();
}
