//! Locks, and the many ways in which a session ends.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{ONE, client::Server, store::Maildrop, two_messages};

#[tokio::test]
async fn rfc_2449_section_8_1_1_maildrop_has_one_session_at_a_time() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut first = server.log_in().await;
    let mut second = server.connect();
    second
        .talk("S: +OK *\nC: USER ann@example.org\nS: +OK *\nC: PASS sesame\nS: -ERR [IN-USE] *\nC: STAT\nS: -ERR Not logged in.")
        .await;
    first.talk("C: QUIT\nS: +OK *").await;
    second.talk("C: USER ann@example.org\nS: +OK *\nC: PASS sesame\nS: +OK 2 messages *").await;
}

#[tokio::test(start_paused = true)]
async fn idle_session_loses_lock_to_next_one_and_deletes_nothing() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut silent = server.log_in().await;
    silent.talk("C: DELE 1\nS: +OK *").await;
    sleep(Duration::from_secs(125)).await;
    let mut next = server.log_in().await;
    silent.talk("C: QUIT\nS: -ERR [IN-USE] *\nS: (closed)").await;
    assert_eq!(store.uids(), [3, 8]);
    next.talk("C: DELE 2\nS: +OK *\nC: QUIT\nS: +OK Logging out, 1 messages deleted.").await;
    assert_eq!(store.uids(), [3]);
}

#[tokio::test(start_paused = true)]
async fn slow_session_keeps_lock_if_no_other_session_needs_it() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut slow = server.log_in().await;
    for _ in 0..4 {
        sleep(Duration::from_secs(90)).await;
        slow.talk("C: NOOP\nS: +OK *").await;
        assert!(store.is_locked());
    }
    sleep(Duration::from_secs(300)).await;
    slow.talk("C: DELE 1\nS: +OK *\nC: QUIT\nS: +OK Logging out, 1 messages deleted.").await;
    assert_eq!(store.uids(), [8]);
}

#[tokio::test(start_paused = true)]
async fn client_is_disconnected_after_too_many_errors() {
    let server = Server::new(&two_messages());
    let mut client = server.connect();
    client.talk("S: +OK *").await;
    for _ in 0..5 {
        client.talk("C: USER nobody@example.org\nS: +OK *\nC: PASS x\nS: -ERR [AUTH] Authentication failed.").await;
    }
    client.talk("S: (closed)").await;
    let mut lost = server.connect();
    lost.talk("S: +OK *").await;
    for _ in 0..19 {
        lost.talk("C: EHLO x\nS: -ERR Unknown command.").await;
    }
    lost.talk("C: EHLO x\nS: -ERR Too many invalid commands.\nS: (closed)").await;
}

#[tokio::test]
async fn rfc_2449_section_8_1_3_draining_replies_sys_temp_and_deletes_nothing() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut working = server.log_in().await;
    let mut idle = server.connect();
    working.talk("C: DELE 1\nS: +OK *").await;
    idle.talk("S: +OK *").await;
    server.drain.begin();
    working.talk("S: -ERR [SYS/TEMP] Server shutting down.\nS: (closed)").await;
    idle.talk("S: -ERR [SYS/TEMP] Server shutting down.\nS: (closed)").await;
    assert_eq!(store.uids(), [3, 8]);
}

#[tokio::test]
async fn quit_sent_before_draining_is_executed() {
    let store = two_messages();
    let server = Server::new(&store);
    let mut client = server.log_in().await;
    client.talk("C: DELE 1\nS: +OK *").await;
    client.send(b"QUIT\r\n").await;
    server.drain.begin();
    client.talk("S: +OK Logging out, 1 messages deleted.").await;
    assert_eq!(store.uids(), [8]);
}

#[tokio::test(start_paused = true)]
async fn suspension_ends_session_within_a_second_without_deletion() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    client.talk("C: DELE 1\nS: +OK *").await;
    store.suspend();
    let ended =
        timeout(Duration::from_secs(1), client.talk("S: -ERR [AUTH] Account or credentials changed*\nS: (closed)"));
    ended.await.unwrap();
    assert_eq!(store.uids(), [3, 8]);
}

#[tokio::test(start_paused = true)]
async fn rfc_3206_move_ends_session_without_the_code_auth() {
    let store = two_messages();
    let mut client = Server::new(&store).log_in().await;
    store.move_account();
    client.talk("S: -ERR [SYS/TEMP] Account was moved*\nS: (closed)").await;
}

#[tokio::test(start_paused = true)]
async fn unauthenticated_client_is_disconnected_after_three_minutes() {
    let mut client = Server::new(&two_messages()).connect();
    client.talk("S: +OK *").await;
    let began = tokio::time::Instant::now();
    for _ in 0..2 {
        sleep(Duration::from_secs(80)).await;
        client.talk("C: CAPA\nS: +OK *").await;
        client.body().await;
    }
    assert_eq!(client.rest().await, "");
    assert_eq!(began.elapsed().as_secs(), 180);
}

#[tokio::test(start_paused = true)]
async fn slowly_read_list_renews_lock() {
    let store = Maildrop::filled(40_000, ONE);
    let server = Server::new(&store);
    let mut client = server.log_in().await;
    client.send_line("LIST").await;
    client.talk("S: +OK 40000 messages *").await;
    let mut lines = 0;
    while client.line().await != ".\r\n" {
        lines += 1;
        if lines % 3000 == 0 {
            sleep(Duration::from_secs(50)).await;
            // The end of the list is in buffers; the next command renews the lock.
            assert!(store.is_locked() || lines > 30_000, "lost after {lines} lines");
        }
    }
    assert_eq!(lines, 40_000);
    client.talk("C: DELE 1\nS: +OK *\nC: STAT\nS: +OK 39999 *\nC: RSET\nS: +OK *\nC: STAT\nS: +OK 40000 *").await;
}
