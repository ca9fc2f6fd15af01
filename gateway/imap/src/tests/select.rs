//! RFC 9051 6.3.1 to 6.3.3, 6.4.1, 6.4.2: SELECT, EXAMINE, CLOSE, UNSELECT, ENABLE; RFC 3501 `\Recent`.

use super::Server;

#[tokio::test]
async fn rfc_9051_6_3_2_select_describes_the_mailbox() {
    let server = Server::new();
    server.store.deliver("Subject: one\r\n\r\nx\r\n");
    server.store.deliver("Subject: two\r\n\r\ny\r\n");
    let mut client = server.login().await;
    client
        .check(
            "SELECT INBOX",
            &[
                "* FLAGS (\\Answered \\Flagged \\Deleted \\Seen \\Draft)",
                "* OK [PERMANENTFLAGS (\\Answered \\Flagged \\Deleted \\Seen \\Draft \\*)] Flags permitted",
                "* 2 EXISTS",
                "* 2 RECENT",
                "* OK [UNSEEN 1] First unseen",
                "* OK [UIDVALIDITY 1000] UIDs valid",
                "* OK [UIDNEXT 3] Predicted next UID",
                "* OK [HIGHESTMODSEQ 3] Highest",
                "* OK [MAILBOXID (F7-1)] Mailbox ID",
                "OK [READ-WRITE] Select completed",
            ],
        )
        .await;
    client
        .check("SELECT nowhere", &["* OK [CLOSED] Previous mailbox closed", "NO [NONEXISTENT] Mailbox doesn't exist"])
        .await;
    client.check("CLOSE", &["BAD No mailbox selected"]).await;
    let examined = client.ok("EXAMINE inbox").await;
    assert!(examined.contains("[PERMANENTFLAGS ()]") && examined.contains("OK [READ-ONLY]"), "{examined}");
    client.check("STORE 1 +FLAGS (\\Seen)", &["NO [READ-ONLY]..."]).await;
    client.check("EXPUNGE", &["NO [READ-ONLY]..."]).await;
}

#[tokio::test]
async fn rfc_3501_2_3_2_recent_is_reported_once_without_a_commit() {
    let server = Server::new();
    server.store.deliver("Subject: one\r\n\r\nx\r\n");
    let mut reader = server.login().await;
    assert!(reader.ok("EXAMINE INBOX").await.contains("* 1 RECENT"));
    let mut first = server.login().await;
    assert!(first.ok("SELECT INBOX").await.contains("* 1 RECENT"));
    assert_eq!(first.ok("FETCH 1 FLAGS").await, "* 1 FETCH (FLAGS (\\Recent))\nOK Fetch completed");
    let mut second = server.login().await;
    assert!(second.ok("SELECT INBOX").await.contains("* 0 RECENT"));
    second.check("FETCH 1 FLAGS", &["* 1 FETCH (FLAGS ())", "OK Fetch completed"]).await;
    second.check("STATUS INBOX (RECENT)", &["* STATUS INBOX (RECENT 0)", "OK..."]).await;
    server.store.deliver("Subject: two\r\n\r\ny\r\n");
    second.check("NOOP", &["* 2 EXISTS", "* 1 RECENT", "OK NOOP completed"]).await;
    first.check("NOOP", &["* 2 EXISTS", "* 1 RECENT", "OK NOOP completed"]).await;
    assert_eq!(server.store.commits(), 0);
}

#[tokio::test]
async fn rfc_3501_7_3_2_recent_counts_of_all_sessions_add_up_to_the_messages_after_an_expunge() {
    let last_count = |answer: &str| {
        answer.lines().rev().find_map(|line| line.strip_prefix("* ")?.strip_suffix(" RECENT")?.parse::<u32>().ok())
    };
    let server = Server::new();
    let mut sessions = Vec::new();
    for _ in 0..8 {
        server.store.deliver("Subject: x\r\n\r\nx\r\n");
        server.store.deliver("Subject: x\r\n\r\nx\r\n");
        let mut client = server.login().await;
        let count = last_count(&client.ok("SELECT INBOX").await).unwrap();
        sessions.push((client, count));
    }
    let mut other = server.inbox().await;
    other.ok("STORE 1:3 +FLAGS.SILENT (\\Deleted)").await;
    assert_eq!(last_count(&other.ok("EXPUNGE").await), None, "its count has not changed");
    let mut counts = Vec::new();
    for (client, count) in &mut sessions {
        counts.push(last_count(&client.ok("NOOP").await).unwrap_or(*count));
    }
    assert_eq!(counts, [0, 1, 2, 2, 2, 2, 2, 2]);
}

#[tokio::test]
async fn rfc_3501_6_3_10_status_counts_recent_messages_across_pages() {
    let server = Server::new();
    server.store.deliver("Subject: one\r\n\r\nx\r\n");
    let mut client = server.login().await;
    client.ok("SELECT INBOX").await;
    client.ok("CLOSE").await;
    server.store.fill(12);
    server.store.set_page_rows(5);
    client.check("STATUS INBOX (RECENT)", &["* STATUS INBOX (RECENT 12)", "OK..."]).await;
}

#[tokio::test]
async fn rfc_9051_6_4_1_close_expunges_but_unselect_does_not() {
    let server = Server::new();
    server.store.deliver("Subject: one\r\n\r\nx\r\n");
    server.store.deliver("Subject: two\r\n\r\ny\r\n");
    let mut client = server.inbox().await;
    client.ok("STORE 1 +FLAGS (\\Deleted)").await;
    client.check("UNSELECT", &["OK Unselect completed"]).await;
    client.check("STATUS INBOX (MESSAGES DELETED)", &["* STATUS INBOX (MESSAGES 2 DELETED 1)", "OK..."]).await;
    client.ok("SELECT INBOX").await;
    client.check("CLOSE", &["OK Close completed"]).await;
    client.check("STATUS INBOX (MESSAGES)", &["* STATUS INBOX (MESSAGES 1)", "OK..."]).await;
}

#[tokio::test]
async fn rfc_9051_6_3_1_enable_lists_new_extensions() {
    let server = Server::new();
    let mut client = server.login().await;
    client.check("ENABLE FOO", &["* ENABLED", "OK Enabled"]).await;
    client.check("ENABLE CONDSTORE X-Y", &["* ENABLED CONDSTORE", "OK Enabled"]).await;
    client.check("ENABLE QRESYNC CONDSTORE", &["* ENABLED QRESYNC", "OK Enabled"]).await;
    client.check("ENABLE IMAP4rev2", &["* ENABLED IMAP4rev2", "OK Enabled"]).await;
    server.store.deliver("Subject: one\r\n\r\nx\r\n");
    let answer = client.ok("SELECT INBOX").await;
    assert!(!answer.contains("RECENT") && answer.contains("* LIST (\\Subscribed) \"/\" INBOX"), "{answer}");
}

#[tokio::test]
async fn session_ends_when_its_mailbox_is_deleted() {
    let server = Server::new();
    let mut client = server.login().await;
    client.ok("CREATE gone").await;
    client.ok("SELECT gone").await;
    let mut other = server.login().await;
    other.ok("DELETE gone").await;
    client.begin("NOOP").await;
    assert_eq!(client.line().await, "* BYE Selected mailbox was deleted, please reconnect");
    let mut own = server.login().await;
    own.ok("CREATE own").await;
    own.ok("SELECT own").await;
    own.check("DELETE own", &["* OK [CLOSED] Previous mailbox closed", "OK Delete completed"]).await;
    own.check("FETCH 1 FLAGS", &["BAD No mailbox selected"]).await;
}

#[tokio::test]
async fn second_session_selects_and_searches_flags_without_reading_rows() {
    let server = Server::new();
    server.store.fill(50);
    server.store.set_page_rows(5);
    let mut first = server.inbox().await;
    first.ok("STORE 1:3 +FLAGS.SILENT (\\Seen)").await;
    first.ok("MOVE 2 Trash").await;
    let before = server.store.pages();
    let mut second = server.login().await;
    let selected = second.ok("SELECT INBOX").await;
    assert!(selected.contains("* 49 EXISTS") && selected.contains("[UNSEEN 3]"), "{selected}");
    second.check("UID SEARCH SEEN", &["* SEARCH 1 3", "OK..."]).await;
    assert_eq!(server.store.pages() - before, 2, "SELECT and SEARCH each request only the changes");
}
