//! The garbage collector and the blobs of deleted mail.

use securanet_model::{
    deleted::{DeletedCommand, Terms},
    queries,
};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn blob_of_deleted_mail_is_collected_after_its_expiry() {
    let disks = Disks::new();
    let stores = disks.stores();
    let yesterday = now().minus_millis(86_400_000);
    stores.blobs.put(blob(1), &mut &[1_u8; 20_000][..], 20_000, Lease { now: yesterday, until: yesterday }).unwrap();
    let groups = Groups::open(settings(1), &stores).await.unwrap();
    groups.ready().await;
    groups.raise_levels(securanet_model::level::Level::DELETED_MAIL).await.unwrap();
    let expunge = AccountCommand::Expunge { mailbox: MailboxId::new(1), uids: UidSet::all(), deleted_only: false };
    let start = Command::Deleted(DeletedCommand::Start);
    let commands = vec![start, provision(7), deliver(7, 1, &[blob(1)]), Command::Account(account(7), expunge)];
    run(&groups, execute(1, 1, commands)).await.unwrap();
    let unpinned = async {
        while groups.status()[1].purged < groups.status()[1].applied {
            groups.flush().await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(20), unpinned).await.expect("the log no longer names the blob");
    // After the grace period, which began with the delivery.
    let tomorrow = now().plus_millis(86_400_000);
    assert_eq!(collect_at(&groups, &stores.blobs, tomorrow), 0, "the deleted message names it");

    let terms = Terms { keep_millis: 1000, bytes_max: None, quota_bytes: None };
    let due = queries::deleted_due(account(7).id, terms, now().plus_millis(60_000));
    let (answer, _) = groups.query(GroupId::new(1), due.query, Freshness::Now).await.unwrap();
    let purge = DeletedCommand::Purge { account: account(7).id, emails: (due.unpack)(answer).unwrap() };
    run(&groups, execute(1, 2, vec![Command::Deleted(purge)])).await.unwrap();
    assert_eq!(collect_at(&groups, &stores.blobs, tomorrow), 1);
    assert!(!stores.blobs.contains(blob(1)).unwrap());
    groups.shutdown().await.unwrap();
}
