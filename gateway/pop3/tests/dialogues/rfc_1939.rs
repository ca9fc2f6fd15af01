//! RFC 1939: the protocol as everybody knows it.

use std::time::Duration;

use securanet_gateway::model::StoreError;
use securanet_test_store::Call;
use tokio::time::{sleep, timeout};

use crate::{ONE, TWO, client::Server, store::Maildrop, two_messages};

#[tokio::test]
async fn rfc_1939_section_4_user_and_pass_open_the_maildrop() {
    let server = Server::new(&two_messages());
    server
        .connect()
        .talk(
            "S: +OK SecuraNET Mail POP3 ready
             C: STAT
             S: -ERR Not logged in.
             C: PASS sesame
             S: -ERR No username given.
             C: user ann@example.org
             S: +OK *
             C: pass wrong
             S: -ERR [AUTH] Authentication failed.
             C: PASS sesame
             S: -ERR No username given.
             C: USER ann@example.org
             S: +OK *
             C: PASS sesame
             S: +OK 2 messages (62 octets)
             C: USER ann@example.org
             S: -ERR Already logged in.
             C: QUIT
             S: +OK *
             S: (closed)",
        )
        .await;
}

#[tokio::test]
async fn rfc_1939_section_4_quit_before_login_changes_nothing() {
    let server = Server::new(&two_messages());
    server.connect().talk("S: +OK *\nC: QUIT\nS: +OK Logging out.\nS: (closed)").await;
}

#[tokio::test]
async fn rfc_1939_section_5_stat_and_list_count_unmarked_messages() {
    let server = Server::new(&two_messages());
    server
        .log_in()
        .await
        .talk(
            "C: STAT
             S: +OK 2 62
             C: LIST
             S: +OK 2 messages (62 octets)
             S: 1 35
             S: 2 27
             S: .
             C: LIST 2
             S: +OK 2 27
             C: LIST 3
             S: -ERR There's no such message.
             C: DELE 1
             S: +OK Marked to be deleted.
             C: STAT
             S: +OK 1 27
             C: LIST
             S: +OK 1 messages (27 octets)
             S: 2 27
             S: .
             C: LIST 1
             S: -ERR Message is deleted.
             C: DELE 1
             S: -ERR Message is deleted.
             C: RETR 1
             S: -ERR Message is deleted.
             C: NOOP
             S: +OK *
             C: RSET
             S: +OK *
             C: STAT
             S: +OK 2 62
             C: QUIT
             S: +OK *",
        )
        .await;
}

#[tokio::test]
async fn rfc_1939_section_5_empty_maildrop_can_be_opened() {
    let server = Server::new(&Maildrop::new(&[]));
    server
        .log_in()
        .await
        .talk(
            "C: STAT\nS: +OK 0 0\nC: LIST\nS: +OK *\nS: .\nC: UIDL\nS: +OK *\nS: .\nC: RETR 1\nS: -ERR There's no such message.",
        )
        .await;
}

#[tokio::test]
async fn rfc_1939_section_5_retr_returns_message_and_exact_size() {
    let server = Server::new(&two_messages());
    let mut client = server.log_in().await;
    client
        .talk(
            "C: RETR 1
             S: +OK 35 octets
             S: Subject: one
             S: 
             S: ..hidden
             S: line two
             S: .
             C: RETR 2
             S: +OK 27 octets
             S: Subject: two
             S: 
             S: no line end
             S: .",
        )
        .await;
}

#[tokio::test]
async fn rfc_1939_section_5_large_message_is_streamed_without_loss() {
    let mut large = b"Subject: large\r\n\r\n".to_vec();
    for number in 0..60_000_u32 {
        let line = format!("{}{number}\r\n", if number % 7 == 0 { "." } else { "\u{e9}" });
        large.extend_from_slice(line.as_bytes());
    }
    let store = Maildrop::new(&[(1, 1, &large)]);
    let mut client = Server::new(&store).log_in().await;
    client.talk(&format!("C: RETR 1\nS: +OK {} octets", large.len())).await;
    assert!(client.body().await == large);
    client.talk("C: NOOP\nS: +OK *").await;
}

#[tokio::test]
async fn rfc_1939_section_6_quit_deletes_marked_messages_in_one_commit() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    let before = store.records().commits;
    client.talk("C: DELE 2\nS: +OK *\nC: QUIT\nS: +OK Logging out, 1 messages deleted.\nS: (closed)").await;
    assert_eq!(store.uids(), [3]);
    assert_eq!(store.records().commits - before, 1);
    assert!(!store.is_locked());
}

#[tokio::test]
async fn p1_ok_to_quit_is_written_only_after_the_commit() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    let gate = store.hold_commits();
    client.talk("C: DELE 1\nS: +OK *\nC: QUIT").await;
    let early = timeout(Duration::from_millis(200), client.line()).await;
    assert!(early.is_err(), "said before the commit: {early:?}");
    gate.add_permits(1);
    client.talk("S: +OK Logging out, 1 messages deleted.").await;
    assert_eq!(store.uids(), [8]);
}

#[tokio::test]
async fn rfc_1939_section_6_failed_deletion_is_reported() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    store.fail(|call| matches!(call, Call::Execute(_)).then_some(StoreError::Draining));
    client.talk("C: DELE 1\nS: +OK *\nC: QUIT\nS: -ERR [SYS/TEMP] Deletion not confirmed*\nS: (closed)").await;
    assert_eq!(store.uids(), [3, 8]);
}

#[tokio::test]
async fn rfc_1939_section_6_session_without_quit_deletes_nothing_and_releases_lock() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut client = server.log_in().await;
    client.talk("C: DELE 1\nS: +OK *").await;
    assert!(store.is_locked());
    drop(client);
    timeout(Duration::from_secs(5), async {
        while store.is_locked() {
            sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .unwrap();
    assert_eq!(store.uids(), [3, 8]);
}

#[tokio::test(start_paused = true)]
async fn rfc_1939_section_3_autologout_after_ten_minutes_is_silent_and_deletes_nothing() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    client.talk("C: DELE 1\nS: +OK *").await;
    let began = tokio::time::Instant::now();
    assert_eq!(client.rest().await, "");
    assert_eq!(began.elapsed().as_secs(), 600);
    assert_eq!(store.uids(), [3, 8]);
}

#[tokio::test]
async fn rfc_1939_section_7_top() {
    let server = Server::new(&two_messages());
    server
        .log_in()
        .await
        .talk(
            "C: TOP 1 0
             S: +OK *
             S: Subject: one
             S: 
             S: .
             C: TOP 1 1
             S: +OK *
             S: Subject: one
             S: 
             S: ..hidden
             S: .
             C: TOP 2 99
             S: +OK *
             S: Subject: two
             S: 
             S: no line end
             S: .
             C: TOP 3 1
             S: -ERR There's no such message.
             C: TOP 1
             S: -ERR Usage: TOP *",
        )
        .await;
}

#[tokio::test]
async fn rfc_1939_section_7_uidl_is_the_email_id_and_differs_for_copies() {
    let store = Maildrop::new(&[(3, 0xa, ONE), (8, 0xb, TWO), (9, 0xa, ONE)]);
    let mut client = Server::new(&store).log_in().await;
    client
        .talk(
            "C: UIDL
             S: +OK *
             S: 1 M1f-a
             S: 2 M1f-b
             S: 3 M1f-a-9
             S: .
             C: DELE 1
             S: +OK *
             C: UIDL 2
             S: +OK 2 M1f-b
             C: UIDL 1
             S: -ERR Message is deleted.",
        )
        .await;
}

#[tokio::test]
async fn message_expunged_by_imap_is_an_error_reply() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    store.expunge(3);
    client.talk("C: RETR 1\nS: -ERR Message was deleted by another session.\nC: RETR 2\nS: +OK 27 octets").await;
    client.body().await;
    client.talk("C: DELE 1\nS: +OK *\nC: QUIT\nS: +OK Logging out, 0 messages deleted.").await;
    assert_eq!(store.uids(), [8]);
}

#[tokio::test]
async fn maildrop_longer_than_a_page_is_listed_completely() {
    let messages: Vec<(u32, u64, &[u8])> = (1..=2500).map(|number| (number * 2, u64::from(number), TWO)).collect();
    let mut client = Server::new(&Maildrop::new(&messages)).log_in().await;
    client.talk("C: STAT\nS: +OK 2500 67500\nC: UIDL 2500\nS: +OK 2500 M1f-9c4").await;
}

#[tokio::test]
async fn rfc_1939_section_3_every_line_ends_with_crlf() {
    let stored = b"Subject: old\nFrom: a@b\r\rlone\rCR\n.\n+OK\0\n";
    let mut client = Server::new(&Maildrop::new(&[(1, 1, stored)])).log_in().await;
    client.talk("C: RETR 1\nS: +OK *").await;
    assert_eq!(client.body().await, b"Subject: old\r\nFrom: a@b\r\n\r\nlone\r\nCR\r\n.\r\n+OK?\r\n");
    client.talk("C: TOP 1 1\nS: +OK *").await;
    assert_eq!(client.body().await, b"Subject: old\r\nFrom: a@b\r\n\r\nlone\r\n");
}
