//! Clients that stall or are slow within a message, and the share of memory that a message is counted against.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::{
    auth::{EHLO, PLAIN},
    server::{Client, Server},
};

const START: &str = "
    S: 220 *
    C: HELO a
    C: MAIL FROM:<>
    C: RCPT TO:<ann@example.org>
    S: 250 *
    S: 250 *
    S: 250 *";

async fn begin(server: &mut Server) -> Client {
    let mut client = server.connect();
    client.hold(START).await;
    client
}

/// The client sends nothing more, and the session ends with 421 about a minute after its last byte.
async fn ends_within_a_minute(mut client: Client) {
    let begun = Instant::now();
    client.hold("S: 421 4.4.2 *\nS: EOF").await;
    assert!(begun.elapsed() <= Duration::from_secs(61), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn client_that_stops_within_data_is_disconnected_within_a_minute() {
    let mut server = Server::smtp();
    let much = b"a line of some length, as mail has them\r\n".repeat(170_000);
    let mut client = begin(&mut server).await;
    client.hold("C: DATA\nS: 354 *").await;
    client.send(&much).await;
    ends_within_a_minute(client).await;
    let mut client = begin(&mut server).await;
    client.send(b"BDAT 50000000\r\n").await;
    client.send(&much).await;
    ends_within_a_minute(client).await;
    assert!(server.store.records().requests.is_empty());
}

#[tokio::test(start_paused = true)]
async fn client_that_stops_between_chunks_is_disconnected_within_a_minute() {
    let mut server = Server::smtp();
    let mut client = begin(&mut server).await;
    client.send(b"BDAT 6\r\ntext\r\n").await;
    client.expect("250 *", "BDAT").await;
    ends_within_a_minute(client).await;
}

#[tokio::test(start_paused = true)]
async fn client_that_sends_single_bytes_is_disconnected() {
    let mut server = Server::smtp();
    let mut client = begin(&mut server).await;
    client.hold("C: DATA\nS: 354 *").await;
    for _ in 0..120 {
        client.send(b"x").await;
        sleep(Duration::from_secs(1)).await;
    }
    client.hold("S: 421 4.4.2 *\nS: EOF").await;
}

#[tokio::test(start_paused = true)]
async fn client_on_slow_link_can_send_message() {
    let mut server = Server::smtp();
    for (command, end) in [("C: DATA\nS: 354 *", &b".\r\n"[..]), ("C: BDAT 1800000 LAST", &b""[..])] {
        let mut client = begin(&mut server).await;
        client.hold(command).await;
        // 1 KB/s for half an hour, with a pause of 50 s every five minutes.
        for second in 0..1800 {
            client.send(&[&[b'x'; 998][..], b"\r\n"].concat()).await;
            sleep(Duration::from_secs(if second % 300 == 299 { 50 } else { 1 })).await;
        }
        client.send(end).await;
        client.hold("S: 250 2.0.0 *").await;
    }
    assert!(server.store.contents().iter().all(|content| content.len() == 1_800_000));
}

#[tokio::test(start_paused = true)]
async fn message_is_counted_against_address_or_account() {
    let mut server = Server::smtp();
    begin(&mut server).await.hold("C: DATA\nS: 354 *\nC: text\nC: .\nS: 250 2.0.0 *").await;
    assert_eq!(server.store.records().origins, ["192.0.2.7"]);
    let mut server = Server::submission();
    let dialogue = format!(
        "{EHLO}C: AUTH PLAIN {PLAIN}
        S: 235 *
        C: MAIL FROM:<ann@example.org>
        S: 250 *
        C: RCPT TO:<bob@example.org>
        S: 250 *
        C: DATA
        S: 354 *
        C: From: ann@example.org
        C:
        C: text
        C: .
        S: 250 2.0.0 *"
    );
    server.check(&dialogue).await;
    let origins = server.store.records().origins.clone();
    assert!(origins.iter().all(|origin| origin == "ann@example.org") && !origins.is_empty(), "{origins:?}");
}
