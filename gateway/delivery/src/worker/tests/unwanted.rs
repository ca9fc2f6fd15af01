//! Forwarded mail that the checks found forged or spam.

use securanet_gateway::{
    clock,
    mail::{local_delivery::SPAM_FIELD, quarantine},
    model::{
        UnixMillis,
        policy::CLUSTER_PAUSED,
        queries,
        screening::{Copies, QUARANTINE_BYTES_MAX, Quarantined, Record, ScreeningCommand, ScreeningReply},
    },
};
use securanet_test_store::{Setup, TestStore, paused_clock};

use super::{local::waiting, *};

/// Queues a message that an address without an account forwards; returns its item number.
async fn forward(store: &EngineStore, fields: &str) -> u64 {
    let mut outbound = waiting(&[("a@one.example", Notify::Default)], EnvelopeOptions::default());
    outbound.recipients[0].destination = "one.example".to_owned();
    outbound.origin = Origin::Forward(Address::parse("alias@forwarding.example").unwrap());
    let acceptance = Box::new(Acceptance { fan_out: Vec::new(), outbound: vec![outbound] });
    match store.command(OutboundCommand::AcceptWithFields(acceptance, fields.to_owned())).await {
        OutboundReply::Accepted(items) => items[0].item,
        other => panic!("{other:?}"),
    }
}

/// Puts a message without recipients and with the id 1 into the quarantine, which is then full.
fn fill_quarantine(at: UnixMillis) -> ScreeningCommand {
    let record = Record {
        trace_id: "large".to_owned(),
        message_id: None,
        at,
        sender: ReversePath::Null,
        client: [192, 0, 2, 1].into(),
        decisions: Vec::new(),
    };
    let large =
        Quarantined { id: 1, record, author: String::new(), subject: String::new(), size_bytes: QUARANTINE_BYTES_MAX };
    ScreeningCommand::Quarantine(Box::new((large, Copies { acceptances: Vec::new(), fields: String::new() })))
}

#[tokio::test(start_paused = true)]
async fn quarantine_does_not_expire_while_the_cluster_is_paused() {
    let month_ago = clock::now().minus_millis(31 * 86_400_000);
    let store = Arc::new(TestStore::with(Setup { clock: Some(paused_clock(month_ago)), ..Setup::default() }));
    let client = store.client();
    assert_eq!(client.screening(GROUP, fill_quarantine(month_ago)).await, Ok(ScreeningReply::Done));
    sleep(31 * DAY).await;
    for (paused, size_bytes) in [("true", QUARANTINE_BYTES_MAX), ("false", 0)] {
        store.set_policy(CLUSTER_PAUSED, paused);
        timeout(Duration::from_secs(25), quarantine::maintain(&client, || true)).await.unwrap_err();
        let due = client.read_group(GROUP, queries::quarantine_due(store.now()), Freshness::Now).await.unwrap();
        assert_eq!(due.size_bytes, size_bytes, "paused: {paused}");
    }
}

#[tokio::test(start_paused = true)]
async fn next_server_is_asked_for_no_dsn_about_spam() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Accept));
    for fields in ["X-Filter-Result: spam; pass\r\n", SPAM_FIELD] {
        let item = forward(&fixture.store, fields).await;
        fixture.ended(item).await;
    }
    assert_eq!(fixture.network.notify(), [Notify::Default, Notify::Never]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn spam_that_waits_for_a_full_quarantine_delays_no_dsn() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Reject));
    let client = fixture.store.client();
    assert_eq!(client.screening(GROUP, fill_quarantine(fixture.store.clock()())).await, Ok(ScreeningReply::Done));
    let mut spam = Vec::new();
    for _ in 0..100 {
        spam.push(forward(&fixture.store, SPAM_FIELD).await);
    }
    sleep(Duration::from_secs(60)).await;
    fixture.accept(ann(), &["a@two.example"]).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(fixture.bounces().await, 1);
    assert_eq!(fixture.store.written().len(), spam.len() + 1, "one copy of each, and the DSN");
    assert!(!fixture.item(spam[0]).await.recipients[0].end_notified);

    assert_eq!(client.screening(GROUP, ScreeningCommand::Delete(1)).await, Ok(ScreeningReply::Done));
    for item in spam {
        fixture.ended(item).await;
    }
    assert_eq!(fixture.bounces().await, 1);
    fixture.stop().await;
}
