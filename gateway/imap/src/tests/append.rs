//! RFC 9051 6.3.12, RFC 7888, RFC 3502, RFC 4315, RFC 7889, RFC 9755: APPEND.

use securanet_gateway::model::{StoreError, directory::Quota};

use super::{Server, client::same};
use crate::ImapSettings;

#[tokio::test]
async fn rfc_9051_6_3_12_append_stores_flags_date_and_content() {
    let server = Server::new();
    let mut client = server.inbox().await;
    client.begin("APPEND INBOX (\\Seen $Work) \"17-Jul-1996 02:44:25 -0700\" {26}").await;
    assert_eq!(client.line().await, "+ OK");
    client.send("Subject: x\r\n\r\nbare\nLF ok\r\n\r\n").await;
    same(
        &client.answer().await,
        &[
            "* FLAGS...",
            "* OK [PERMANENTFLAGS...",
            "* 1 EXISTS",
            "* 1 RECENT",
            "OK [APPENDUID 1000 1] Append completed",
        ],
        "APPEND",
    );
    client
        .check(
            "FETCH 1 (FLAGS INTERNALDATE BODY.PEEK[TEXT])",
            &[
                "* 1 FETCH (FLAGS (\\Seen $Work \\Recent) INTERNALDATE \"17-Jul-1996 09:44:25 +0000\" BODY[TEXT] {13}\r",
                "bare\r",
                "LF ok\r",
                ")",
                "OK Fetch completed",
            ],
        )
        .await;
}

#[tokio::test]
async fn rfc_7888_and_3502_several_messages_are_one_commit() {
    let server = Server::new();
    let mut client = server.login().await;
    client.begin("APPEND Drafts (\\Draft) {3+}\r\na\r\n {3}").await;
    assert_eq!(client.line().await, "+ OK");
    client.send("b\r\n (\\Seen) {3+}\r\nc\r\n\r\n").await;
    same(&client.answer().await, &["OK [APPENDUID 1002 1:3] Append completed"], "MULTIAPPEND");
    assert_eq!(server.store.commits(), 1);
}

#[tokio::test]
async fn rfc_9051_6_3_12_trycreate_is_sent_before_the_literal_arrives() {
    let server = Server::new();
    let mut client = server.login().await;
    client.check("APPEND nowhere {5}", &["NO [TRYCREATE] Mailbox doesn't exist"]).await;
    client.check("APPEND nowhere {5+}\r\nab\r\nc {3+}\r\nxyz", &["NO [TRYCREATE]..."]).await;
    client.check("NOOP", &["OK NOOP completed"]).await;
    client.check("APPEND INBOX {0+}\r\n", &["NO Can't save a zero byte message"]).await;
}

#[tokio::test]
async fn old_message_with_nul_or_a_single_cr_is_stored_with_crlf() {
    let server = Server::new();
    let mut client = server.inbox().await;
    client.ok("APPEND INBOX {16+}\r\nSubject: a\0b\r\rc\n").await;
    client
        .check(
            "FETCH 1 (RFC822.SIZE BODY.PEEK[])",
            &["* 1 FETCH (RFC822.SIZE 19 BODY[] {19}\r", "Subject: a?b\r", "\r", "c\r", ")", "OK Fetch completed"],
        )
        .await;
    client.check("APPEND INBOX ~{3+}\r\na\0b", &["NO [UNKNOWN-CTE] Binary content is not supported"]).await;
}

#[tokio::test]
async fn nul_of_a_stored_message_is_replaced_in_literals() {
    let server = Server::new();
    server.store.deliver("Subject: x\r\nA: \0\r\n\r\na\0b\r\n");
    let mut client = server.inbox().await;
    let answer = client.ok("FETCH 1 (BODY.PEEK[TEXT] BODY.PEEK[HEADER.FIELDS (A)])").await;
    assert!(answer.contains("a?b") && answer.contains("A: ?"), "{answer}");
}

#[tokio::test]
async fn rfc_7889_and_9208_limits_are_checked_before_the_message_arrives() {
    let server = Server::with(ImapSettings { message_size_bytes_max: 100, ..ImapSettings::default() });
    let mut client = server.login().await;
    client.check("APPEND INBOX {101}", &["NO [TOOBIG] Message size exceeds the limit of 100 bytes"]).await;
    client.check(&format!("APPEND INBOX {{101+}}\r\n{}", "a".repeat(101)), &["NO [TOOBIG]..."]).await;
    server.store.set_quota(Quota { bytes_max: Some(50), messages_max: None });
    client.check("APPEND INBOX {51}", &["NO [OVERQUOTA] Quota exceeded (mailbox for user is full)"]).await;
    server.store.faults.lock().intake = Some(StoreError::DiskFull { reserve_bytes: 1 });
    client.check("APPEND INBOX {5}", &["NO [UNAVAILABLE] Out of disk space"]).await;
    client.begin("APPEND INBOX {999999999+}").await;
    client.send("a").await;
    assert!(client.line().await.starts_with("* BYE [TOOBIG]"));
}

#[tokio::test]
async fn rfc_9755_4_utf8_literal_requires_utf8_enabled() {
    let server = Server::new();
    let mut client = server.login().await;
    client.check("APPEND INBOX UTF8 (~{4+}\r\nü\r\n)", &["BAD UTF8=ACCEPT not enabled"]).await;
    client.ok("ENABLE UTF8=ACCEPT").await;
    client.check("APPEND INBOX UTF8 (~{4+}\r\nü\r\n)", &["OK [APPENDUID 1000 1] Append completed"]).await;
    client.check("APPEND INBOX {3+}\r\na\r\n x", &["BAD..."]).await;
}

#[tokio::test]
async fn append_before_login_is_refused() {
    let server = Server::new();
    let mut client = server.connect(true);
    client.line().await;
    client.check("APPEND INBOX {5}", &["BAD Please log in first"]).await;
    client.check("APPEND INBOX {5+}\r\nabcde", &["BAD Please log in first"]).await;
    client.check("NOOP", &["OK NOOP completed"]).await;
}

#[tokio::test(start_paused = true)]
async fn stalled_append_ends_within_a_minute_and_a_slow_one_succeeds() {
    let server = Server::new();
    let mut stalled = server.login().await;
    stalled.begin("APPEND INBOX {9000000+}").await;
    stalled.send("text\r\n".repeat(100_000)).await;
    let begun = tokio::time::Instant::now();
    assert!(stalled.line().await.starts_with("* BYE"));
    assert!(begun.elapsed().as_secs() <= 61, "{:?}", begun.elapsed());
    let mut slow = server.login().await;
    slow.begin("APPEND INBOX {600000+}").await;
    for _ in 0..600 {
        slow.send([&[b'x'; 998][..], b"\r\n"].concat()).await;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    slow.send("\r\n").await;
    assert!(slow.answer().await.starts_with("OK [APPENDUID"));
}
