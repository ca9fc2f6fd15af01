//! Protocol errors: raw messages in a wrong order, as a faulty gateway or one of another release might send them.

use std::time::Duration;

use bytes::Bytes;
use securanet_gateway::{
    link::{ExpectedPeer, Link, Pings},
    model::{EmailId, GroupId, TenantId, level::Level, request::Topic},
    store::Store,
};
use securanet_wire::{
    content::{self, PutAnswer, PutStep, ReadAnswer, ReadStep, Source},
    proto::{PutFrame, ReadRequest, WatchEvent, WatchRequest, store_client::StoreClient},
    watching::{self, Event, SubscriptionChange},
};
use tokio::{sync::mpsc, time::timeout};
use tonic::{Code, Response, Status, Streaming, transport::Channel};

use super::test_store::{Owner, PATIENCE, Served, TestStore, append, appended, eventually, owner, put};

async fn peer() -> (TestStore, Served, StoreClient<Channel>) {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let link = Link::new(test_store.credentials("gateway"));
    let peer = link.connect(&served.address.to_string(), &ExpectedPeer::Anyone, Pings::Always).expect("an address");
    (test_store, served, StoreClient::new(peer.channel()))
}

/// A stream of these messages; it ends when the sender is dropped.
pub(super) async fn stream<T: Send + 'static>(
    messages: Vec<T>,
) -> (mpsc::Sender<T>, impl futures::Stream<Item = T> + Send + 'static) {
    let (sender, receiver) = mpsc::channel(16);
    for message in messages {
        sender.send(message).await.expect("room");
    }
    let stream =
        futures::stream::unfold(receiver, |mut receiver| async move { Some((receiver.recv().await?, receiver)) });
    (sender, stream)
}

/// All responses, and the status with which the stream ended.
async fn all<T>(answers: Result<Response<Streaming<T>>, Status>) -> (Vec<T>, Option<Code>) {
    let mut answers = match answers {
        Ok(answers) => answers.into_inner(),
        Err(status) => return (Vec::new(), Some(status.code())),
    };
    let mut got = Vec::new();
    loop {
        match timeout(PATIENCE, answers.message()).await.expect("in time") {
            Ok(Some(answer)) => got.push(answer),
            Ok(None) => return (got, None),
            Err(status) => return (got, Some(status.code())),
        }
    }
}

fn begin() -> PutFrame {
    let tenant = TenantId::new(1);
    let trace = Vec::new();
    content::put_to_wire(PutStep::Begin { tenant, trace, size_hint_bytes: None, origin: None })
}

fn bytes_frame(count: usize) -> PutFrame {
    content::put_to_wire(PutStep::Bytes(Bytes::from(vec![b'x'; count])))
}

fn end(size_bytes: u64) -> PutFrame {
    content::put_to_wire(PutStep::End(size_bytes))
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_message_is_not_stored() {
    let (test_store, _served, mut client) = peer().await;
    let cases = [
        (vec![begin(), bytes_frame(500), end(500)], None),
        (vec![begin(), bytes_frame(500), bytes_frame(9), end(500)], Some(Code::InvalidArgument)),
        (vec![begin(), bytes_frame(500)], Some(Code::Cancelled)),
        (vec![begin(), begin()], Some(Code::InvalidArgument)),
        (vec![bytes_frame(500), end(500)], Some(Code::InvalidArgument)),
        (vec![begin(), bytes_frame(content::FRAME_SIZE_BYTES_MAX + 1)], Some(Code::InvalidArgument)),
        (vec![], Some(Code::InvalidArgument)),
    ];
    for (number, (frames, expected)) in cases.into_iter().enumerate() {
        let (sender, frames) = stream(frames).await;
        drop(sender);
        let (answers, code) = all(client.put(frames).await).await;
        let answers: Vec<_> =
            answers.iter().map(|answer| content::put_answer_from_wire(answer).expect("wire")).collect();
        let taken = answers.iter().any(|answer| matches!(answer, PutAnswer::Ingested(_)));
        assert_eq!((code, taken), (expected, expected.is_none()), "case {number}: {answers:?}");
    }
    test_store.close().await;
}

/// Creates an account with one message, and returns the message's location.
async fn with_message(test_store: &TestStore, text: &[u8]) -> Source {
    let ann = owner(&test_store.store(), "a.example").await;
    deliver(test_store, &ann, text).await;
    Source::Email(ann.place.group, ann.place.account, EmailId::new(1))
}

async fn deliver(test_store: &TestStore, owner: &Owner, text: &[u8]) {
    let ingested = put(&test_store.store(), text).await.expect("stored");
    appended(test_store.store().execute(append(owner, ingested)).await);
}

fn steps(steps: &[ReadStep]) -> Vec<ReadRequest> {
    steps.iter().map(content::read_to_wire).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn read_stream_must_open_a_message_once() {
    let (test_store, _served, mut client) = peer().await;
    let source = with_message(&test_store, &b"some text\r\n".repeat(90_000)).await;
    let open = ReadStep::Open(source, 100);
    let (sender, early) = stream(steps(&[ReadStep::Range(0..5)])).await;
    let (answers, code) = all(client.read(early).await).await;
    assert_eq!((answers.len(), code), (0, Some(Code::InvalidArgument)));
    drop(sender);
    let (sender, twice) = stream(steps(&[open.clone(), open.clone()])).await;
    let (answers, code) = all(client.read(twice).await).await;
    assert_eq!((answers.len(), code), (1, Some(Code::InvalidArgument)));
    drop(sender);
    // A whole range, in several frames of which only the last is marked as such.
    let (sender, wanted) = stream(steps(&[open, ReadStep::Range(5..700_005)])).await;
    drop(sender);
    let (answers, code) = all(client.read(wanted).await).await;
    let last = |frame| matches!(content::read_answer_from_wire(frame), Ok(ReadAnswer::Chunk { last: true, .. }));
    let ends: Vec<_> = answers.into_iter().map(last).collect();
    assert_eq!((ends, code), (vec![false, false, false, true], None));
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_message_is_sent_in_first_response_and_closed() {
    let (test_store, _served, mut client) = peer().await;
    let source = with_message(&test_store, b"Subject: x\r\n\r\ntext\r\n").await;
    // The client's side stays open, so the store closes the stream.
    let (_sender, wanted) = stream(steps(&[ReadStep::Open(source, 1000)])).await;
    let (answers, code) = all(client.read(wanted).await).await;
    let opened = answers.into_iter().map(|frame| content::read_answer_from_wire(frame).expect("wire"));
    let opened: Vec<_> = opened.collect();
    let [ReadAnswer::Opened { size_bytes, head }] = &opened[..] else { panic!("{opened:?}") };
    assert_eq!((code, *size_bytes), (None, head.len() as u64));
    assert!(head.ends_with(b"text\r\n"));
    test_store.close().await;
}

async fn next(events: &mut Streaming<WatchEvent>) -> Event {
    let event = timeout(PATIENCE, events.message()).await.expect("in time").expect("an event").expect("no end");
    watching::event_from_wire(&event).expect("wire")
}

async fn next_change(events: &mut Streaming<WatchEvent>) -> Topic {
    loop {
        if let Event::Changed(topic) = next(events).await {
            return topic;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_learns_from_its_stores_that_groups_were_raised() {
    let (test_store, served, _) = peer().await;
    let gateway = test_store.gateway(&[served.address.to_string()]).reached().await;
    // A single node raises its groups after its start.
    eventually("both groups have the newest level", || {
        [0, 1].into_iter().all(|group| gateway.store.level(GroupId::new(group)) == Level::NEWEST)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_stream_sends_state_first_and_only_subscribed_topics() {
    let (test_store, _served, mut client) = peer().await;
    let ann = owner(&test_store.store(), "a.example").await;
    let bob = owner(&test_store.store(), "b.example").await;
    let (wishes, wanted) = stream::<WatchRequest>(Vec::new()).await;
    let mut events = client.watch(wanted).await.expect("watching").into_inner();
    let first = next(&mut events).await;
    assert!(matches!(first, Event::Status(Ok(()), Some(_))), "{first:?}");
    let first = Topic::Account(ann.place.account.id);
    let second = Topic::Account(bob.place.account.id);
    for wish in [
        SubscriptionChange::Subscribe(first),
        SubscriptionChange::Subscribe(second),
        SubscriptionChange::Unsubscribe(first),
        SubscriptionChange::Subscribe(second),
    ] {
        wishes.send(watching::subscription_to_wire(wish)).await.expect("sent");
    }
    // Each subscription is confirmed, even a repeated one. So the unsubscription has been handled by now.
    let answers = [next_change(&mut events).await, next_change(&mut events).await, next_change(&mut events).await];
    assert_eq!(answers, [first, second, second]);
    for owner in [&ann, &bob] {
        deliver(&test_store, owner, b"Subject: x\r\n\r\ntext\r\n").await;
    }
    let change = timeout(Duration::from_secs(1), next_change(&mut events)).await;
    assert_eq!(change.expect("within a second"), second, "the first topic was unsubscribed");
    test_store.close().await;
}
