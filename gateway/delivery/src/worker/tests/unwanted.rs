//! Forwarded mail that the checks found forged or spam.

use securanet_gateway::{
    mail::local_delivery::SPAM_FIELD,
    model::screening::{Copies, QUARANTINE_BYTES_MAX, Quarantined, Record, ScreeningCommand, ScreeningReply},
};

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
    let record = Record {
        trace_id: "large".to_owned(),
        message_id: None,
        at: fixture.store.clock()(),
        sender: ReversePath::Null,
        client: [192, 0, 2, 1].into(),
        decisions: Vec::new(),
    };
    let large =
        Quarantined { id: 1, record, author: String::new(), subject: String::new(), size_bytes: QUARANTINE_BYTES_MAX };
    let copies = Copies { acceptances: Vec::new(), fields: String::new() };
    let fill = ScreeningCommand::Quarantine(Box::new((large, copies)));
    assert_eq!(client.screening(GROUP, fill).await, Ok(ScreeningReply::Done));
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
