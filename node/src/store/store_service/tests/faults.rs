//! Network failures between a gateway and its store: requests must succeed exactly once after the connection is restored.

use std::{sync::Arc, time::Duration};

use securanet_gateway::{
    model::{
        StoreError,
        directory::{DirectoryAnswer, DirectoryQuery},
        request::Topic,
    },
    store::{Store, client::StoreClient},
};
use tokio::time::{Instant, sleep, timeout};

use super::test_store::{
    PATIENCE, Proxy, RemoteGateway, Served, TestStore, append, appended, count, eventually, owner, put,
};

/// A store behind a proxy, and a gateway that reaches it.
async fn behind_proxy() -> (TestStore, Served, Proxy, RemoteGateway) {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let proxy = Proxy::to(served.address).await;
    let gateway = test_store.gateway(&[proxy.address.to_string()]).reached().await;
    (test_store, served, proxy, gateway)
}

#[tokio::test(flavor = "multi_thread")]
async fn breaking_connections_lose_and_duplicate_no_requests() {
    let (test_store, _served, proxy, gateway) = behind_proxy().await;
    let store: Arc<dyn Store> = gateway.store.clone();
    let ann = owner(&store, "a.example").await;
    let ingested = put(&store, b"Subject: x\r\n\r\ntext\r\n").await.expect("stored");
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let done = Arc::new(std::sync::atomic::AtomicU32::new(0));
    let appending = (0..20).map(|_| {
        let store = store.clone();
        let ingested = ingested.clone();
        let stop = stop.clone();
        let done = done.clone();
        tokio::spawn(async move {
            let mut uids = Vec::new();
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                uids.push(appended(store.execute(append(&ann, ingested.clone())).await));
                done.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            }
            uids
        })
    });
    let appending: Vec<_> = appending.collect();
    for round in 1..=25 {
        sleep(Duration::from_millis(60)).await;
        eventually("requests succeed between the cuts", || {
            done.load(std::sync::atomic::Ordering::Relaxed) >= 5 * round
        })
        .await;
        proxy.cut();
    }
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    let mut uids = Vec::new();
    for task in appending {
        uids.extend(timeout(PATIENCE, task).await.expect("in time").expect("no panic"));
    }
    uids.sort_unstable();
    let acknowledged = uids.len() as u64;
    uids.dedup();
    assert!(acknowledged > 100, "only {acknowledged} requests: too few for this test");
    assert_eq!(uids.len() as u64, acknowledged, "two requests got the same reply");
    assert_eq!(count(&store, &ann).await, acknowledged, "acknowledged and in the mailbox");
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_on_silent_connection_is_repeated_on_a_new_one() {
    let (test_store, _served, proxy, gateway) = behind_proxy().await;
    let store: Arc<dyn Store> = gateway.store.clone();
    let ann = owner(&store, "a.example").await;
    let ingested = put(&store, b"Subject: x\r\n\r\ntext\r\n").await.expect("stored");
    proxy.silence(true);
    let asking = store.clone();
    let append = append(&ann, ingested);
    let asked = tokio::spawn(async move { asking.execute(append).await });
    let start = Instant::now();
    eventually("the silence is noticed", || !gateway.store.unreachable().is_empty()).await;
    assert!(start.elapsed() < Duration::from_secs(6), "noticed after {:?}", start.elapsed());
    assert!(matches!(store.accepting(), Err(StoreError::Unavailable(_))));
    // Old connections end without sending the data they held back; new ones are opened.
    proxy.cut();
    proxy.silence(false);
    assert_eq!(appended(timeout(PATIENCE, asked).await.expect("in time").expect("no panic")), 1);
    assert_eq!(count(&store, &ann).await, 1);
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_watches_continue_after_store_restart() {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let address = served.address.to_string();
    let gateway = test_store.gateway(std::slice::from_ref(&address)).reached().await;
    let store: Arc<dyn Store> = gateway.store.clone();
    let ann = owner(&store, "a.example").await;
    let mut changes = store.watch(Topic::Account(ann.place.account.id));
    timeout(PATIENCE, changes.changed()).await.expect("in time").expect("woken");
    changes.borrow_and_update();
    served.stop().await;
    eventually("the loss is noticed", || !gateway.store.unreachable().is_empty()).await;
    // A change while the gateway has no connection.
    let ingested = put(&test_store.store(), b"Subject: x\r\n\r\ntext\r\n").await.expect("stored");
    appended(test_store.store().execute(append(&ann, ingested)).await);
    let client = StoreClient::new(store.clone());
    let asked = tokio::spawn(async move { client.query_directory(DirectoryQuery::Cluster).await });
    let putting = store.clone();
    let text = b"Subject: y\r\n\r\ntext\r\n";
    let putting = tokio::spawn(async move { put(&putting, text).await });
    sleep(Duration::from_millis(700)).await;
    assert!(!asked.is_finished() && !putting.is_finished(), "no store can respond yet");
    let _again = test_store.serve(&address, "store").await;
    let answer = timeout(PATIENCE, asked).await.expect("in time").expect("no panic");
    assert!(matches!(answer, Ok(DirectoryAnswer::Cluster(Some(_)))), "{answer:?}");
    timeout(PATIENCE, putting).await.expect("in time").expect("no panic").expect("stored");
    timeout(PATIENCE, changes.changed()).await.expect("in time").expect("the missed change is reported");
    assert_eq!(count(&store, &ann).await, 1);
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_message_is_reopened_after_connection_loss() {
    let (test_store, _served, proxy, gateway) = behind_proxy().await;
    let store: Arc<dyn Store> = gateway.store.clone();
    let ann = owner(&store, "a.example").await;
    let text = [b"Subject: x\r\n\r\n".to_vec(), b"some text\r\n".repeat(200_000)].concat();
    let ingested = put(&store, &text).await.expect("stored");
    appended(store.execute(append(&ann, ingested)).await);
    let query = securanet_gateway::model::account::AccountQuery::States {
        mailbox: ann.inbox,
        uids: securanet_gateway::model::account::UidSet::all(),
        rows_max: 1,
    };
    let states = StoreClient::new(store.clone()).query_account(ann.place, query).await;
    let Ok(securanet_gateway::model::account::AccountAnswer::States(states)) = states else { panic!("{states:?}") };
    let content = store.open(ann.place.group, ann.place.account, states[0].email).await.expect("open");
    let mut at = 0;
    while at < content.size_bytes() {
        proxy.cut();
        let piece = content.read(at..u64::MAX).await.expect("a piece");
        assert!(!piece.is_empty());
        at += piece.len() as u64;
    }
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_fails_when_its_store_is_lost_during_transfer() {
    let (test_store, _served, proxy, gateway) = behind_proxy().await;
    let store: Arc<dyn Store> = gateway.store.clone();
    let mut sink = store.put(securanet_gateway::model::TenantId::new(1), Vec::new(), None).await.expect("begun");
    sink.write(&b"some text\r\n".repeat(20_000)).await.expect("taken");
    proxy.cut();
    let start = Instant::now();
    let error = loop {
        if let Err(error) = sink.write(&b"some text\r\n".repeat(20_000)).await {
            break error;
        }
        assert!(start.elapsed() < PATIENCE, "it accepts bytes that no store receives");
    };
    assert!(matches!(error, StoreError::Unavailable(_)), "{error:?}");
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_without_reachable_store_fails_after_timeout() {
    let test_store = TestStore::new().await;
    let gateway = test_store.gateway(&["127.0.0.1:1".to_owned()]);
    let store: Arc<dyn Store> = gateway.store.clone();
    assert!(matches!(store.accepting(), Err(StoreError::Unavailable(_))));
    let start = Instant::now();
    let answer = StoreClient::new(store).query_directory(DirectoryQuery::Cluster).await;
    assert!(matches!(answer, Err(StoreError::Unavailable(_))), "{answer:?}");
    assert!((9..20).contains(&start.elapsed().as_secs()), "after {:?}", start.elapsed());
    test_store.close().await;
}
