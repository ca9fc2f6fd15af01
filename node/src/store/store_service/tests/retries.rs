//! Selection of a store and retries, when some of a gateway's stores fail, hang or are not the leader.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use securanet_gateway::{
    clock,
    model::{Execute, Freshness, GroupId, Query, StoreError, TenantId},
    store::{Answered, BoxFuture, ContentSink, Store, origin::Origin},
};
use securanet_test_store::{Call, TestStore};
use tempfile::TempDir;
use tokio::time::Instant;

use super::test_store::{RemoteGateway, Served, credentials};

/// The reaction of a store to a request.
#[derive(Clone, Debug)]
enum Reaction {
    Reply,
    Fail(StoreError),
    Hang,
}

/// A store with scripted reactions; the last one is repeated. It cannot finish any message.
struct Scripted {
    store: Arc<TestStore>,
    asked: Arc<AtomicUsize>,
}

impl Scripted {
    fn new(script: impl IntoIterator<Item = Reaction>) -> Self {
        let script: Arc<[Reaction]> = script.into_iter().collect();
        let store = Arc::new(TestStore::new());
        let asked = Arc::new(AtomicUsize::new(0));
        let is_request = |call: Call<'_>| matches!(call, Call::Execute(_) | Call::Query(_) | Call::Put);
        let reactions = script.clone();
        let count = asked.clone();
        store.delay(move |call| {
            let turn = is_request(call).then(|| count.fetch_add(1, Ordering::SeqCst))?;
            matches!(reactions[turn.min(reactions.len() - 1)], Reaction::Hang).then(hang)
        });
        let count = asked.clone();
        store.fail(move |call| match call {
            Call::Finish => Some(StoreError::Unavailable("its disk failed".to_owned())),
            _ if is_request(call) => match &script[count.load(Ordering::SeqCst).min(script.len()) - 1] {
                Reaction::Fail(error) => Some(error.clone()),
                Reaction::Reply | Reaction::Hang => None,
            },
            _ => None,
        });
        Self { store, asked }
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::SeqCst)
    }
}

fn hang() -> BoxFuture<'static, ()> {
    Box::pin(std::future::pending())
}

/// Stores named a, b, ... and a gateway with connections to all of them.
struct Cluster {
    _folder: TempDir,
    _served: Vec<Served>,
    gateway: RemoteGateway,
}

impl Cluster {
    async fn of(stores: &[&Scripted]) -> Self {
        let folder = tempfile::tempdir().expect("folder");
        let mut served = Vec::new();
        for (store, name) in stores.iter().zip(["a", "b", "c"]) {
            served.push(Served::start("127.0.0.1:0", credentials(folder.path(), name), store.store.clone()).await);
        }
        let addresses: Vec<_> = served.iter().map(|served| served.address.to_string()).collect();
        let gateway = RemoteGateway::new(credentials(folder.path(), "gateway"), &addresses).reached().await;
        Self { _folder: folder, _served: served, gateway }
    }

    async fn put(&self) -> Result<Box<dyn ContentSink>, StoreError> {
        self.gateway.store.put(TenantId::new(1), Vec::new(), Some(100)).await
    }

    async fn ask(&self) -> Result<Answered, StoreError> {
        self.gateway.store.query(GroupId::new(1), Query::Totals, Freshness::Now).await
    }
}

fn not_leader(leader: Option<&str>) -> Reaction {
    Reaction::Fail(StoreError::NotLeader { leader: leader.map(str::to_owned) })
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_hint_is_followed_and_remembered() {
    let a = Scripted::new([not_leader(Some("c"))]);
    let b = Scripted::new([Reaction::Hang]);
    let c = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b, &c]).await;
    let start = Instant::now();
    cluster.ask().await.expect("c answers");
    assert!(start.elapsed() < Duration::from_millis(600), "after {:?}", start.elapsed());
    cluster.ask().await.expect("c answers");
    assert_eq!((a.asked(), b.asked(), c.asked()), (1, 0, 2), "the second request goes to c first");
}

#[tokio::test(flavor = "multi_thread")]
async fn client_at_its_memory_limit_does_not_move_others_to_remote_stores() {
    let a = Scripted::new([Reaction::Reply, Reaction::Hang, Reaction::Reply]);
    let b = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b]).await;
    let put = async |client: &str| {
        let client = Origin::named(client);
        cluster.gateway.store.put_for(&client, TenantId::new(1), Vec::new(), Some(100)).await.expect("begun")
    };
    let _held = (put("192.0.2.1").await, put("192.0.2.1").await);
    assert_eq!((a.asked(), b.asked()), (2, 1), "its second message waits at a, and begins at b");
    put("192.0.2.2").await;
    assert_eq!((a.asked(), b.asked()), (3, 1), "a is still the first choice");
}

#[tokio::test(flavor = "multi_thread")]
async fn message_goes_to_store_of_own_site_unless_it_is_busy() {
    let busy = Reaction::Fail(StoreError::Busy);
    let a = Scripted::new([Reaction::Reply]);
    let b = Scripted::new([Reaction::Reply, busy]);
    let c = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b, &c]).await;
    cluster.gateway.store.set_near(["b".to_owned()]);
    cluster.put().await.expect("b has room");
    assert_eq!((a.asked(), b.asked(), c.asked()), (0, 1, 0));
    cluster.put().await.expect("a has room");
    assert_eq!((a.asked(), b.asked(), c.asked()), (1, 2, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn message_transfer_respects_flow_control() {
    static PIECE: [u8; 32 << 10] = [7; 32 << 10];
    let a = Scripted::new([Reaction::Reply]);
    a.store.delay(|call| matches!(call, Call::Write { .. }).then(hang));
    let cluster = Cluster::of(&[&a]).await;
    // The window counts bytes on the link, so they must not be compressed.
    cluster.gateway.store.set_near(["a".to_owned()]);
    let mut sink = cluster.put().await.expect("it begins");
    let mut written = 0;
    while let Ok(wrote) = tokio::time::timeout(Duration::from_secs(1), sink.write(&PIECE)).await {
        wrote.expect("it lives");
        written += PIECE.len();
        assert!(written < 4 << 20, "{written} bytes were sent to a store that accepts none");
    }
    assert!(written > 256 << 10, "only {written} bytes: less than the flow control window");
}

#[tokio::test(flavor = "multi_thread")]
async fn query_is_also_sent_to_another_store_when_the_first_hangs() {
    let a = Scripted::new([Reaction::Hang]);
    let b = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b]).await;
    let start = Instant::now();
    cluster.ask().await.expect("b answers");
    let elapsed = start.elapsed();
    assert!(elapsed >= Duration::from_millis(650) && elapsed < Duration::from_secs(3), "after {elapsed:?}");
    assert_eq!((a.asked(), b.asked()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_error_is_retried() {
    let unavailable = || Reaction::Fail(StoreError::Unavailable("no quorum".to_owned()));
    let a = Scripted::new([unavailable(), not_leader(None), Reaction::Fail(StoreError::Draining), Reaction::Reply]);
    let cluster = Cluster::of(&[&a]).await;
    cluster.ask().await.expect("it answers in the end");
    assert_eq!(a.asked(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn contradicting_leader_hints_end_at_the_deadline() {
    let a = Scripted::new([not_leader(Some("b"))]);
    let b = Scripted::new([not_leader(Some("a"))]);
    let cluster = Cluster::of(&[&a, &b]).await;
    let deadline = clock::now().plus_millis(2_000);
    let request = Execute {
        group: GroupId::new(1),
        request: securanet_gateway::store::client::request_id(),
        deadline,
        commands: vec![securanet_gateway::model::Command::Directory(
            securanet_gateway::model::directory::DirectoryCommand::DeleteDomain {
                name: securanet_gateway::model::DomainName::parse("a.example").expect("a name"),
            },
        )],
    };
    let start = Instant::now();
    let outcome = cluster.gateway.store.execute(request).await;
    assert!(matches!(outcome, Err(StoreError::Unavailable(_))), "protocols never get a leader hint: {outcome:?}");
    assert!(start.elapsed() >= Duration::from_millis(1_800), "its deadline was not used: {:?}", start.elapsed());
    assert!((4..=40).contains(&(a.asked() + b.asked())), "{} and {} times", a.asked(), b.asked());
}

#[tokio::test(flavor = "multi_thread")]
async fn group_missing_on_one_store_is_queried_on_others() {
    let none = || Reaction::Fail(StoreError::NoGroup(GroupId::new(1)));
    let a = Scripted::new([none()]);
    let b = Scripted::new([Reaction::Reply, none()]);
    let cluster = Cluster::of(&[&a, &b]).await;
    cluster.ask().await.expect("b has it");
    assert_eq!(cluster.ask().await, Err(StoreError::NoGroup(GroupId::new(1))), "now neither store has it");
}

#[tokio::test(flavor = "multi_thread")]
async fn final_error_is_not_retried_on_another_store() {
    let damaged = StoreError::Damaged("a row".to_owned());
    let a = Scripted::new([Reaction::Fail(damaged.clone())]);
    let b = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b]).await;
    assert_eq!(cluster.ask().await, Err(damaged));
    assert_eq!((a.asked(), b.asked()), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_store_is_tried_last_for_new_messages() {
    let a = Scripted::new([Reaction::Fail(StoreError::Busy)]);
    let b = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b]).await;
    for _ in 0..3 {
        cluster.put().await.expect("b has room");
    }
    assert_eq!((a.asked(), b.asked()), (1, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn message_is_also_offered_to_another_store_when_the_first_hangs() {
    let a = Scripted::new([Reaction::Hang]);
    let b = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b]).await;
    let start = Instant::now();
    for _ in 0..3 {
        cluster.put().await.expect("b has room");
    }
    assert!(start.elapsed() < Duration::from_secs(4), "after {:?}", start.elapsed());
    assert_eq!((a.asked(), b.asked()), (1, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_is_returned_when_all_stores_are_busy() {
    let a = Scripted::new([Reaction::Fail(StoreError::Busy)]);
    let b = Scripted::new([Reaction::Fail(StoreError::Busy)]);
    let cluster = Cluster::of(&[&a, &b]).await;
    assert_eq!(cluster.put().await.err(), Some(StoreError::Busy));
    assert_eq!((a.asked(), b.asked()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn store_that_lost_a_message_is_not_tried_first() {
    let a = Scripted::new([Reaction::Reply]);
    let b = Scripted::new([Reaction::Reply]);
    let cluster = Cluster::of(&[&a, &b]).await;
    let lost = cluster.put().await.expect("a begins").finish().await;
    assert!(matches!(lost, Err(StoreError::Unavailable(_))), "{lost:?}");
    cluster.put().await.expect("b begins");
    assert_eq!((a.asked(), b.asked()), (1, 1));
}
