//! Forwarded mail that the checks found forged or spam.

use securanet_gateway::local_delivery::SPAM_FIELD;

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
