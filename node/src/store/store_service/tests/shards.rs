//! Stores with different shards: where a gateway or a forwarding store sends queries, content and subscriptions.

use std::sync::Arc;

use securanet_gateway::{
    link::Link,
    model::{
        AccountId, Freshness, GroupId, Query, ReplicaId, StoreError, TenantId,
        placement::{Layout, ReplicaState, ShardReplica},
        request::Topic,
    },
    store::{Store, remote::RemoteStore},
};
use securanet_test_store::{Call, TestStore as MemoryStore};
use tempfile::TempDir;
use tokio::time::timeout;

use super::test_store::{PATIENCE, RemoteGateway, Served, TestStore, credentials, eventually};

const SHARD: GroupId = GroupId::new(1);

/// A layout whose only shard is on this store.
fn only_on(store: &str) -> Arc<Layout> {
    let id = ReplicaId::new(1);
    let node = store.parse().expect("a name");
    let mut layout = Layout::initial(1);
    layout.shards[0].replicas =
        Some(vec![ShardReplica { id, node, store: id, is_voter: true, state: ReplicaState::Member }]);
    Arc::new(layout)
}

/// The stores "a" and "b".
struct TwoStores {
    stores: [Arc<MemoryStore>; 2],
    served: Vec<Served>,
    folder: TempDir,
}

impl TwoStores {
    async fn new() -> Self {
        let folder = tempfile::tempdir().expect("folder");
        let stores = [Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new())];
        let mut served = Vec::new();
        for (store, name) in stores.iter().zip(["a", "b"]) {
            served.push(Served::start("127.0.0.1:0", credentials(folder.path(), name), store.clone()).await);
        }
        Self { stores, served, folder }
    }

    fn addresses(&self) -> Vec<String> {
        self.served.iter().map(|served| served.address.to_string()).collect()
    }

    /// A gateway in the site of "a".
    async fn gateway(&self) -> RemoteGateway {
        let gateway = RemoteGateway::new(credentials(self.folder.path(), "gateway"), &self.addresses()).reached().await;
        gateway.store.set_near(["a".to_owned()]);
        gateway
    }

    /// The number of messages that each store has received.
    fn messages(&self) -> [usize; 2] {
        self.stores.each_ref().map(|store| store.contents().len())
    }
}

async fn put_in(store: &dyn Store, group: GroupId) -> Result<(), StoreError> {
    let mut sink = store.put_in(group, None, TenantId::new(1), Vec::new(), None, false).await?;
    sink.write(b"Subject: a\r\n\r\nb\r\n").await?;
    sink.finish().await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_prefers_the_store_with_the_shard_and_uses_another_without_it() {
    let mut two = TwoStores::new().await;
    let gateway = two.gateway().await;
    gateway.store.set_layout(only_on("b"));
    gateway.store.query(SHARD, Query::Totals, Freshness::Now).await.expect("answered");
    assert_eq!(two.stores[1].count_queries(|queried| queried.query == Query::Totals), 1);
    put_in(gateway.store.as_ref(), SHARD).await.expect("stored");
    assert_eq!(two.messages(), [0, 1]);
    two.served.remove(1).stop().await;
    eventually("b is unreachable", || gateway.store.unreachable().len() == 1).await;
    put_in(gateway.store.as_ref(), SHARD).await.expect("stored");
    assert_eq!(two.messages(), [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarding_store_never_sends_to_a_store_without_the_shard() {
    let two = TwoStores::new().await;
    let (remote, connections) = RemoteStore::forwarding(&Link::new(credentials(two.folder.path(), "c")));
    let connections = tokio::spawn(connections);
    remote.set_layout(only_on("b"));
    remote.set_stores(&two.addresses()).expect("addresses");
    eventually("the stores are reached", || remote.unreachable().is_empty()).await;
    two.stores[1].fail(|call| matches!(call, Call::Put).then_some(StoreError::Busy));
    assert_eq!(put_in(remote.as_ref(), SHARD).await, Err(StoreError::Busy));
    remote.set_layout(only_on("a"));
    put_in(remote.as_ref(), SHARD).await.expect("stored");
    assert_eq!(two.messages(), [1, 0]);
    connections.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn watcher_follows_the_replica_of_its_shard() {
    let two = TwoStores::new().await;
    let gateway = two.gateway().await;
    let topic = Topic::Account(AccountId::new(1));
    gateway.store.set_layout(only_on("a"));
    let mut changes = gateway.store.watch_in(SHARD, topic);
    // The confirmation of the subscription, and then the change.
    timeout(PATIENCE, changes.wait_for(|count| *count >= 1)).await.expect("in time").map(drop).expect("open");
    two.stores[0].notify(topic);
    timeout(PATIENCE, changes.wait_for(|count| *count >= 2)).await.expect("in time").map(drop).expect("open");
    // The move itself, and the confirmation of the other store.
    gateway.store.set_layout(only_on("b"));
    timeout(PATIENCE, changes.wait_for(|count| *count >= 4)).await.expect("in time").map(drop).expect("open");
    two.stores[1].notify(topic);
    timeout(PATIENCE, changes.wait_for(|count| *count >= 5)).await.expect("in time").map(drop).expect("open");
}

#[tokio::test(flavor = "multi_thread")]
async fn store_refuses_content_for_a_group_whose_placement_it_cannot_know() {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let gateway = test_store.gateway(&[served.address.to_string()]).reached().await;
    put_in(gateway.store.as_ref(), SHARD).await.expect("stored");
    let unknown = GroupId::new(9);
    assert_eq!(put_in(gateway.store.as_ref(), unknown).await, Err(StoreError::NoGroup(unknown)));
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blob_of_an_unused_upload_is_counted_as_unreferenced() {
    let test_store = TestStore::new().await;
    let message = [b"Subject: a\r\n\r\n".to_vec(), b"some text\r\n".repeat(30_000)].concat();
    let ingested = super::test_store::put(&test_store.store(), &message).await.expect("stored");
    let blobs = ingested.message.blobs.len() as u64;
    assert!(blobs > 0);
    let inventory = &test_store.local.survey.reporter.inventory;
    let counted = async {
        loop {
            if let Some(count) = inventory.report().await.expect("a report").inventory.unreferenced_blobs {
                return count;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    assert_eq!(timeout(PATIENCE, counted).await.expect("in time"), blobs);
    test_store.close().await;
}
