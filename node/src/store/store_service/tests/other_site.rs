//! A gateway in another site than its store: round trips and bytes on the link.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use securanet_gateway::{
    model::{EmailId, StoreError, TenantId},
    store::{ContentSink, Store, origin::Origin},
};
use securanet_test_store::{Call, TestStore as MemoryStore};

use super::test_store::{Proxy, RemoteGateway, Served, TestStore, append, appended, credentials, eventually, owner};

/// Words from a vocabulary of 500, in a fixed random order.
fn text(size_bytes: usize) -> Vec<u8> {
    let mut text = b"Subject: text\r\n\r\n".to_vec();
    let mut random = 1_u64;
    while text.len() < size_bytes {
        for _ in 0..8 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let word = ((random >> 33) % 500 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
            text.extend(word.to_be_bytes()[..7].iter().map(|byte| b'a' + byte % 26));
            text.push(b' ');
        }
        text.extend_from_slice(b"\r\n");
    }
    text
}

async fn written(store: &dyn Store, text: &[u8]) -> Result<Box<dyn ContentSink>, StoreError> {
    let mut sink = store.put_deferred(&Origin::named("192.0.2.1"), TenantId::new(1), Vec::new(), None).await?;
    for piece in text.chunks(10_007) {
        sink.write(piece).await?;
    }
    Ok(sink)
}

#[tokio::test(flavor = "multi_thread")]
async fn text_is_compressed_in_both_directions_only_between_sites() {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let proxy = Proxy::to(served.address).await;
    let gateway = test_store.gateway(&[proxy.address.to_string()]).reached().await;
    let owner = owner(&test_store.store(), "example.org").await;
    let store = gateway.store.as_ref();
    let text = text(500_000);
    for (email, site, percent) in [(1, "other", 0..60), (2, "store", 100..110)] {
        store.set_near([site.to_owned()]);
        proxy.take_bytes();
        let ingested = written(store, &text).await.expect("written").finish().await.expect("stored");
        appended(store.execute(append(&owner, ingested)).await);
        let sent = proxy.take_bytes() * 100 / text.len();
        let content = store.open(owner.place.group, owner.place.account, EmailId::new(email)).await.expect("open");
        assert!(content.read(0..content.size_bytes()).await.expect("read") == text);
        // The beginning is received twice: with the size, and in the range.
        let read = proxy.take_bytes() * 100 / (text.len() + (64 << 10));
        assert!(percent.contains(&sent) && percent.contains(&read), "near {site}: sent {sent} %, read {read} %");
    }
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_message_is_stored_before_any_response_of_the_store() {
    let folder = tempfile::tempdir().expect("folder");
    let store = Arc::new(MemoryStore::new());
    let finished = Arc::new(AtomicUsize::new(0));
    let count = finished.clone();
    store.fail(move |call| {
        count.fetch_add(usize::from(matches!(call, Call::Finish)), Ordering::SeqCst);
        None
    });
    let served = Served::start("127.0.0.1:0", credentials(folder.path(), "store"), store).await;
    let proxy = Proxy::to(served.address).await;
    let gateway =
        RemoteGateway::new(credentials(folder.path(), "gateway"), &[proxy.address.to_string()]).reached().await;
    let text = text(4096);
    // The first message opens the connection for content.
    written(gateway.store.as_ref(), &text).await.expect("written").finish().await.expect("stored");
    proxy.silence_store(true);
    let second = tokio::spawn(written(gateway.store.as_ref(), &text).await.expect("written").finish());
    eventually("the store has the whole message", || finished.load(Ordering::SeqCst) == 2).await;
    proxy.silence_store(false);
    assert_eq!(second.await.expect("no panic").expect("stored").message.size_bytes, text.len() as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn small_message_goes_to_the_next_store_and_is_refused_if_all_are_busy() {
    let folder = tempfile::tempdir().expect("folder");
    let stores = [Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new())];
    let busy = |store: &MemoryStore| store.fail(|call| matches!(call, Call::Put).then_some(StoreError::Busy));
    let mut served = Vec::new();
    for (store, name) in stores.iter().zip(["a", "b"]) {
        served.push(Served::start("127.0.0.1:0", credentials(folder.path(), name), store.clone()).await);
    }
    let addresses: Vec<_> = served.iter().map(|served| served.address.to_string()).collect();
    let gateway = RemoteGateway::new(credentials(folder.path(), "gateway"), &addresses).reached().await;
    let text = text(4096);
    busy(&stores[0]);
    written(gateway.store.as_ref(), &text).await.expect("buffered").finish().await.expect("stored at b");
    busy(&stores[1]);
    let refused = written(gateway.store.as_ref(), &text).await.expect("buffered").finish().await;
    assert_eq!(refused.err(), Some(StoreError::Busy));
}
