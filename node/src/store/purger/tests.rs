//! The purger's decisions, with the real engine.

use std::sync::Arc;

use securanet_gateway::{
    model::{
        BlobId, Flags, MailboxId, TenantId,
        account::{AccountCommand, AppendMessage, UidSet},
        content::{BlobRef, NewMessage, Sealed},
        deleted::{BYTES_MAX, KEEP, Selection},
        directory::{Account, DirectoryCommand},
        level::Level,
        policy::{CLUSTER_PAUSED, Scope},
    },
    store::client::AccountLocation,
};
use securanet_test_store::TestStore;

use super::*;

const DAY_MILLIS: u64 = 86_400_000;
const SHARDS: [GroupId; 2] = [GroupId::new(1), GroupId::new(2)];

struct Cluster {
    store: Arc<TestStore>,
    client: StoreClient,
    ann: Account,
}

fn blob(number: u8) -> BlobId {
    BlobId { tenant: TenantId::new(1), hash: [number; 32] }
}

impl Cluster {
    async fn new() -> Self {
        let store = Arc::new(TestStore::new());
        let client = store.client();
        assert!(start(&client, 2).await);
        store.create_domain("example.org");
        let ann = store.create_account("ann@example.org", None);
        Self { store, client, ann }
    }

    /// Appends a message of 100 bytes with this blob, and expunges it.
    fn delete(&self, number: u8) {
        let message = NewMessage {
            size_bytes: 100,
            recipe: Sealed::plain(1, Vec::new()),
            blobs: vec![BlobRef { id: blob(number), size_bytes: 100 }],
            summary: Sealed::plain(1, Vec::new()),
            thread_keys: Vec::new(),
            internal_date: None,
        };
        let mailbox = MailboxId::new(1);
        let messages = vec![AppendMessage { message, flags: Flags::default() }];
        let place = AccountLocation::of(&self.ann);
        self.store.change_account(place, AccountCommand::Append { mailbox, messages });
        self.store.change_account(place, AccountCommand::Expunge { mailbox, uids: UidSet::all(), deleted_only: false });
    }

    /// The ids of the deleted messages after a pass in so many days.
    async fn left_after(&self, days: u64) -> Vec<u64> {
        pass(&self.client, &SHARDS, clock::now().plus_millis(days * DAY_MILLIS + 1000)).await.unwrap();
        let query = queries::deleted_messages(self.ann.id, Selection::default(), None, false);
        let page = self.client.read_group(self.ann.group, query, Freshness::Now).await.unwrap();
        page.messages.iter().map(|message| message.email.get()).collect()
    }

    async fn is_referenced(&self, number: u8) -> bool {
        let query = queries::blobs_reachable(vec![blob(number)]);
        self.client.read_group(self.ann.group, query, Freshness::Now).await.unwrap()[0]
    }

    async fn removed(&self) -> Vec<RemovedAccount> {
        self.client.read_group(GroupId::DIRECTORY, queries::removed_accounts(None), Freshness::Now).await.unwrap()
    }
}

#[tokio::test]
async fn retention_starts_only_at_its_level() {
    let store = Arc::new(TestStore::of_level(Level::SIXTH));
    assert!(!start(&store.client(), 2).await);
    store.raise_level(Level::DELETED_MAIL);
    assert!(start(&store.client(), 2).await);
}

#[tokio::test]
async fn expired_mail_is_purged_unless_the_cluster_is_paused() {
    let cluster = Cluster::new().await;
    cluster.delete(1);
    assert_eq!(cluster.left_after(13).await, [1]);
    cluster.store.set_policy(CLUSTER_PAUSED, "true");
    assert_eq!(cluster.left_after(14).await, [1]);
    assert!(cluster.is_referenced(1).await);
    cluster.store.set_policy(CLUSTER_PAUSED, "false");
    assert!(cluster.left_after(14).await.is_empty());
    assert!(!cluster.is_referenced(1).await);
}

#[tokio::test]
async fn loop_of_append_and_expunge_displaces_no_older_message() {
    let cluster = Cluster::new().await;
    cluster.store.set_policy(BYTES_MAX, "250");
    for round in 0..3 {
        (0..10).for_each(|number| cluster.delete(10 * round + number));
        assert_eq!(cluster.left_after(0).await, [1, 2]);
    }
}

#[tokio::test]
async fn removed_account_expires_by_the_policy_of_its_deleted_domain() {
    let cluster = Cluster::new().await;
    cluster.delete(1);
    let scope = Scope::Domain(cluster.ann.domain);
    let value = Some("30d".to_owned());
    cluster.store.change_directory(DirectoryCommand::SetPolicy { key: KEEP.to_owned(), scope, value });
    cluster.client.delete_account(&cluster.ann).await.unwrap();
    cluster.store.change_directory(DirectoryCommand::DeleteDomain { name: cluster.ann.address.domain().clone() });
    assert_eq!(cluster.left_after(29).await, [1]);
    assert_eq!(cluster.removed().await.len(), 1);
    assert!(cluster.left_after(30).await.is_empty());
    assert!(cluster.removed().await.is_empty() && !cluster.is_referenced(1).await);
}

#[tokio::test]
async fn interrupted_recovery_is_finished_and_not_purged() {
    let cluster = Cluster::new().await;
    cluster.client.delete_account(&cluster.ann).await.unwrap();
    let before = cluster.removed().await.remove(0);
    let recover = DeletedCommand::RecoverAccount { account: cluster.ann.id, address: None };
    cluster.client.deleted(GroupId::DIRECTORY, recover).await.unwrap();
    assert!(matches!(cluster.client.purge_account(&before).await, Err(DeletedError::Directory(_))));
    cluster.left_after(15).await;
    assert!(cluster.removed().await.is_empty());
    let usage = cluster.client.read_account(AccountLocation::of(&cluster.ann), queries::quota()).await.unwrap();
    assert!(usage.is_ok(), "{usage:?}");
}

#[tokio::test]
async fn interrupted_purge_is_finished_and_not_recovered() {
    let cluster = Cluster::new().await;
    cluster.delete(1);
    cluster.client.delete_account(&cluster.ann).await.unwrap();
    let account = cluster.ann.id;
    let claim = DeletedCommand::ClaimAccount { account, removed: cluster.removed().await[0].removed };
    cluster.client.deleted(GroupId::DIRECTORY, claim).await.unwrap();
    let recover = DeletedCommand::RecoverAccount { account, address: None };
    assert!(matches!(cluster.client.deleted(GroupId::DIRECTORY, recover).await, Err(DeletedError::Directory(_))));
    assert!(cluster.left_after(0).await.is_empty());
    assert!(cluster.removed().await.is_empty() && !cluster.is_referenced(1).await);
}

#[tokio::test]
async fn mail_of_an_unknown_account_is_not_purged() {
    let mut cluster = Cluster::new().await;
    cluster.ann.id = AccountId::new(99);
    let Account { tenant, domain, quota, .. } = cluster.ann;
    cluster
        .store
        .change_account(AccountLocation::of(&cluster.ann), AccountCommand::Provision { tenant, domain, quota });
    cluster.delete(1);
    assert_eq!(cluster.left_after(1000).await, [1]);
}
