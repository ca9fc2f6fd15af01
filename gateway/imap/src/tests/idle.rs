//! RFC 2177, RFC 9051 6.3.13: IDLE.

use std::time::Duration;

use super::{Server, client::same};

#[tokio::test(start_paused = true)]
async fn rfc_9051_6_3_13_idle_reports_changes_and_ends_with_done() {
    let server = Server::new();
    let mut client = server.inbox().await;
    client.begin("IDLE").await;
    assert_eq!(client.line().await, "+ idling");
    server.store.deliver("Subject: x\r\n\r\nx\r\n");
    assert_eq!(client.line().await, "* 1 EXISTS");
    assert_eq!(client.line().await, "* 1 RECENT");
    let mut other = server.inbox().await;
    other.ok("STORE 1 +FLAGS (\\Deleted)").await;
    assert_eq!(client.line().await, "* 1 FETCH (FLAGS (\\Deleted \\Recent))");
    other.ok("EXPUNGE").await;
    assert_eq!(client.line().await, "* 1 EXPUNGE");
    assert_eq!(client.line().await, "* 0 RECENT");
    client.send("DONE\r\n").await;
    same(&client.answer().await, &["OK Idle completed"], "DONE");
}

#[tokio::test(start_paused = true)]
async fn idle_lasts_twenty_nine_minutes_with_keepalives() {
    let server = Server::new();
    let mut client = server.inbox().await;
    client.begin("IDLE").await;
    assert_eq!(client.line().await, "+ idling");
    let begin = tokio::time::Instant::now();
    let mut signs = 0;
    let mut heard = begin;
    let last = loop {
        let line = client.line().await;
        assert!(heard.elapsed() <= Duration::from_secs(121), "load balancers drop a connection after four minutes");
        heard = tokio::time::Instant::now();
        match line.as_str() {
            "* OK Still here" => signs += 1,
            other => break other.to_owned(),
        }
    };
    assert_eq!(last, "* BYE Disconnected for inactivity");
    assert!(begin.elapsed() >= Duration::from_secs(29 * 60), "{:?}", begin.elapsed());
    assert!(signs >= 14, "{signs}");
}

#[tokio::test]
async fn rfc_2177_3_idle_accepts_only_done_and_works_without_a_mailbox() {
    let server = Server::new();
    let mut client = server.login().await;
    client.begin("IDLE").await;
    assert_eq!(client.line().await, "+ idling");
    client.send("NOOP\r\n").await;
    same(&client.answer().await, &["BAD Expected DONE"], "NOOP");
    client.begin("IDLE\r\nDONE").await;
    assert_eq!(client.line().await, "+ idling");
    same(&client.answer().await, &["OK Idle completed"], "pipelined DONE");
}
