//! Sequential round trips to the store for one message, which a gateway in another site waits for.

use std::time::Duration;

use securanet_gateway::{
    model::{
        account::QuotaUsage,
        directory::{Quota, Resolution},
    },
    store::BoxFuture,
};
use securanet_test_store::Call;
use tokio::time::{Instant, sleep};

use crate::{
    auth::{EHLO, PLAIN},
    server::{Client, Server},
    store::account,
    submission::REMOTE,
};

const ROUND_TRIP: Duration = Duration::from_secs(1);

/// The wait for a store in another site. A deferred message begins in the round trip of its end.
fn round_trip(call: Call<'_>) -> Option<BoxFuture<'static, ()>> {
    match call {
        Call::Query(_) | Call::Execute(_) | Call::Finish => Some(Box::pin(sleep(ROUND_TRIP))),
        _ => None,
    }
}

async fn count(server: &Server, client: &mut Client, recipient: &str) -> u64 {
    let deferred_puts = server.store.records().deferred_puts;
    let begun = Instant::now();
    let dialogue = format!(
        "C: MAIL FROM:<ann@example.org>\nS: 250 *\nC: RCPT TO:{recipient}\nS: 250 *\n\
         C: DATA\nS: 354 *\nC: From: ann@example.org\nC: \nC: text\nC: .\nS: 250 *"
    );
    client.hold(&dialogue).await;
    assert_eq!(server.store.records().deferred_puts, deferred_puts + 1);
    begun.elapsed().as_secs()
}

async fn greeted(server: &mut Server) -> Client {
    let mut client = server.connect();
    client.hold("S: 220 *\nC: HELO client.example\nS: 250 *").await;
    server.store.delay(round_trip);
    client
}

#[tokio::test(start_paused = true)]
async fn delivery_takes_two_to_four_round_trips() {
    let mut server = Server::smtp();
    let mut client = greeted(&mut server).await;
    assert_eq!(count(&server, &mut client, "<bob@example.org>").await, 4, "a new address");
    assert_eq!(count(&server, &mut client, "<bob@example.org>").await, 2, "a cached address");
    server.store.directory_changed();
    assert_eq!(count(&server, &mut client, "<bob@example.org>").await, 3, "an expired address");
}

#[tokio::test(start_paused = true)]
async fn quota_of_the_present_account_decides_after_an_address_has_changed() {
    let mut server = Server::smtp();
    let mut client = greeted(&mut server).await;
    count(&server, &mut client, "<bob@example.org>").await;
    let full = QuotaUsage { bytes: 2, messages: 2, quota: Quota { bytes_max: Some(1), messages_max: Some(1) } };
    server.store.script().usage.insert(5, full);
    let other = Resolution::Local(vec![account(5, 1)].into());
    server.store.script().addresses.insert("bob@example.org".to_owned(), other);
    client.hold("C: MAIL FROM:<ann@example.org>\nS: 250 *").await;
    // First the early query is for the former account, then for the full one.
    for _ in 0..2 {
        server.store.directory_changed();
        client.hold("C: RCPT TO:<bob@example.org>\nS: 452 4.2.2 *").await;
    }
}

#[tokio::test(start_paused = true)]
async fn submission_with_empty_caches_takes_at_most_five_round_trips() {
    for (recipient, round_trips) in [(REMOTE, 4), ("<eve@example.org>", 5)] {
        let mut server = Server::submission();
        let mut client = server.connect();
        client.hold(&format!("{EHLO}C: AUTH PLAIN {PLAIN}\nS: 235 *")).await;
        server.store.delay(round_trip);
        assert_eq!(count(&server, &mut client, recipient).await, round_trips, "{recipient}");
    }
}
