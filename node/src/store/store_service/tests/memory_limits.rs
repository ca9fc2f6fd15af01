//! Memory for messages in transit: one client's messages must not delay those of others, locally and over the network.

use std::sync::Arc;

use futures::FutureExt;
use securanet_gateway::{
    link::{ExpectedPeer, Link, Pings},
    model::{StoreError, TenantId},
    store::{ContentSink, Store, origin::Origin},
};
use securanet_wire::{
    content::{self, PutAnswer, PutStep},
    proto::{PutFrame, PutReply, store_client::StoreClient},
};
use tokio::{sync::mpsc, task::JoinSet, time::timeout};
use tonic::{Streaming, transport::Channel};

use super::{
    protocol::stream,
    test_store::{PATIENCE, TestStore},
};

const MIB: u64 = 1 << 20;
/// 64 MiB, so a client may hold 32: two messages of 7 MiB, with what it takes to split them.
const BOUNDS: &str = "message_size_bytes_max = 8_388_608\ntransit_memory_bytes_max = 67_108_864\n";

type Begun = Result<Box<dyn ContentSink>, StoreError>;

async fn begin(store: &Arc<dyn Store>, client: &Origin, size_bytes: u64) -> Begun {
    store.put_for(client, TenantId::new(1), Vec::new(), Some(size_bytes)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_client_delays_no_other_client() {
    let test_store = TestStore::with(BOUNDS).await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let gateway = test_store.gateway(&[served.address.to_string()]).reached().await;
    let stores: [(&str, Arc<dyn Store>); 2] = [("local", test_store.store()), ("gateway", gateway.store.clone())];
    for (name, store) in stores {
        let [stalled, other] = ["192.0.2.1", "192.0.2.2"].map(|address| Origin::network(address.parse().expect("ip")));
        let held = [begin(&store, &stalled, 7 * MIB).await, begin(&store, &stalled, 7 * MIB).await];
        assert!(held.iter().all(Result::is_ok), "{name}");
        let mut waiting = JoinSet::new();
        for _ in 0..98 {
            let store = store.clone();
            let stalled = stalled.clone();
            waiting.spawn(async move { begin(&store, &stalled, 7 * MIB).await.is_ok() });
        }
        tokio::task::yield_now().await;
        for size_bytes in [1000, 300_000, 7 * MIB] {
            let mut sink = begin(&store, &other, size_bytes).await.expect("memory for another client");
            sink.write(b"Subject: x\r\n\r\ntext\r\n").await.expect("taken");
            sink.finish().await.expect("stored");
        }
        assert!(
            waiting.join_next().now_or_never().is_none(),
            "{name}: the stalled client still waits for its own messages"
        );
        drop(held);
        let next = timeout(PATIENCE, waiting.join_next()).await.expect("in time").expect("one that waited");
        assert!(next.expect("no panic"), "{name}: its next message follows");
        waiting.shutdown().await;
    }
    test_store.close().await;
}

/// Begins a message like a gateway of an older release, without the client's name.
async fn begin_unnamed(client: &StoreClient<Channel>) -> (mpsc::Sender<PutFrame>, Streaming<PutReply>) {
    let begin =
        PutStep::Begin { tenant: TenantId::new(1), trace: Vec::new(), size_hint_bytes: Some(7 * MIB), origin: None };
    let (frames, messages) = stream(vec![content::put_to_wire(begin)]).await;
    let answers = client.clone().put(messages).await.expect("admitted").into_inner();
    (frames, answers)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_older_gateway_share_one_memory_limit() {
    let test_store = TestStore::with(BOUNDS).await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let link = Link::new(test_store.credentials("old-gateway"));
    let peer = link.connect(&served.address.to_string(), &ExpectedPeer::Anyone, Pings::Always).expect("an address");
    let old = StoreClient::new(peer.channel());
    let mut held = [begin_unnamed(&old).await, begin_unnamed(&old).await];
    for (_, answers) in &mut held {
        let answer = timeout(PATIENCE, answers.message()).await.expect("in time").expect("a reply").expect("begun");
        assert_eq!(content::put_answer_from_wire(&answer), Ok(PutAnswer::Begun));
    }
    let (_frames, mut third) = begin_unnamed(&old).await;
    let store = test_store.store();
    let other = Origin::network("192.0.2.2".parse().expect("ip"));
    begin(&store, &other, 7 * MIB).await.expect("memory for clients of other gateways");
    assert!(third.message().now_or_never().is_none(), "it waits for the gateway's other messages");
    drop(held);
    let answer = timeout(PATIENCE, third.message()).await.expect("in time").expect("a reply").expect("begun");
    assert_eq!(content::put_answer_from_wire(&answer), Ok(PutAnswer::Begun));
    test_store.close().await;
}
