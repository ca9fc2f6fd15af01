//! RFC 7162: CONDSTORE and QRESYNC.

use securanet_gateway::model::{
    Uid,
    account::{AccountCommand, UidSet},
};

use super::Server;

fn expunge(server: &Server, uid: u32) {
    let (mailbox, uids) = (server.store.mailbox("INBOX"), UidSet::from_uids([Uid::new(uid)]));
    server.store.change(AccountCommand::Expunge { mailbox, uids, deleted_only: false });
}

#[tokio::test]
async fn rfc_7162_3_1_3_conditional_store() {
    let server = Server::new();
    server.store.fill(2);
    let mut client = server.inbox().await;
    let mut other = server.inbox().await;
    other.ok("STORE 1 +FLAGS (\\Flagged)").await;
    client
        .check(
            "STORE 1:2 (UNCHANGEDSINCE 3) +FLAGS.SILENT (\\Seen)",
            &[
                "* 1 FETCH (FLAGS (\\Flagged \\Recent) MODSEQ (4))",
                "* 2 FETCH (MODSEQ (5))",
                "* OK [HIGHESTMODSEQ 5] Highest",
                "OK [MODIFIED 1] Conditional store failed",
            ],
        )
        .await;
    client.check("UID STORE 1 (UNCHANGEDSINCE 3) +FLAGS (\\Seen)", &["OK [MODIFIED 1]..."]).await;
    client
        .check(
            "STORE 1 +FLAGS (\\Seen)",
            &["* 1 FETCH (FLAGS (\\Flagged \\Seen \\Recent) MODSEQ (6))", "OK Store completed"],
        )
        .await;
}

#[tokio::test]
async fn rfc_7162_3_1_4_and_3_1_5_fetch_and_search_by_mod_sequence() {
    let server = Server::new();
    server.store.fill(3);
    let mut client = server.inbox().await;
    client.ok("STORE 2 +FLAGS.SILENT (\\Seen)").await;
    client.ok("ENABLE CONDSTORE").await;
    client.check("FETCH 1:* (UID) (CHANGEDSINCE 4)", &["* 2 FETCH (UID 2 MODSEQ (5))", "OK Fetch completed"]).await;
    client.check("SEARCH MODSEQ 4", &["* SEARCH 2 3 (MODSEQ 5)", "OK..."]).await;
    client.check("SEARCH RETURN (MIN) MODSEQ 4", &["* ESEARCH (TAG \"a7\") MIN 2 MODSEQ 5", "OK..."]).await;
    client.check("UID FETCH 1 (FLAGS) (CHANGEDSINCE 1 VANISHED)", &["BAD VANISHED requires..."]).await;
}

#[tokio::test]
async fn rfc_7162_3_2_5_reconnecting_client_gets_missed_changes() {
    let server = Server::new();
    server.store.fill(5);
    let mut client = server.login().await;
    client.check("SELECT INBOX (QRESYNC (1000 3))", &["BAD QRESYNC not enabled"]).await;
    client.ok("ENABLE QRESYNC").await;
    let (mailbox, uids) = (server.store.mailbox("INBOX"), UidSet::from_uids([Uid::new(1), Uid::new(4)]));
    server.store.change(AccountCommand::Expunge { mailbox, uids, deleted_only: false });
    let mut other = server.inbox().await;
    other.ok("STORE 1 +FLAGS.SILENT (\\Seen)").await;
    let answer = client.ok("SELECT INBOX (QRESYNC (1000 6))").await;
    let missed: Vec<&str> = answer.lines().filter(|line| line.contains("VANISHED") || line.contains("FETCH")).collect();
    assert_eq!(missed, ["* VANISHED (EARLIER) 1,4", "* 1 FETCH (UID 2 FLAGS (\\Seen) MODSEQ (8))"]);
    let answer = client.ok("SELECT INBOX (QRESYNC (1000 6 3:5))").await;
    let missed: Vec<&str> = answer.lines().filter(|line| line.contains("VANISHED") || line.contains("FETCH")).collect();
    assert_eq!(missed, ["* VANISHED (EARLIER) 4"]);
    let answer = client.ok("SELECT INBOX (QRESYNC (999 6))").await;
    assert!(!answer.contains("VANISHED") && !answer.contains("FETCH"), "{answer}");
    client
        .check(
            "UID FETCH 1:* (FLAGS) (CHANGEDSINCE 6 VANISHED)",
            &["* VANISHED (EARLIER) 1,4", "* 1 FETCH (UID 2 FLAGS (\\Seen) MODSEQ (8))", "OK Fetch completed"],
        )
        .await;
}

#[tokio::test]
async fn rfc_7162_3_2_10_vanished_replaces_expunge() {
    let server = Server::new();
    server.store.fill(4);
    let mut client = server.login().await;
    client.ok("ENABLE QRESYNC").await;
    client.ok("SELECT INBOX").await;
    client.ok("STORE 1:3 +FLAGS.SILENT (\\Deleted)").await;
    client.check("EXPUNGE", &["* VANISHED 1:3", "* 1 RECENT", "OK [HIGHESTMODSEQ 7] Expunge completed"]).await;
    let (mailbox, uids) = (server.store.mailbox("INBOX"), UidSet::from_uids([Uid::new(4)]));
    server.store.change(AccountCommand::Expunge { mailbox, uids, deleted_only: false });
    client.check("NOOP", &["* VANISHED 4", "* 0 RECENT", "* OK [HIGHESTMODSEQ 8] Highest", "OK NOOP completed"]).await;
}

#[tokio::test]
async fn rfc_7162_6_client_that_returns_learns_of_an_expunge_whose_report_was_delayed() {
    let server = Server::new();
    server.store.fill(3);
    let mut client = server.login().await;
    client.ok("ENABLE QRESYNC").await;
    client.ok("SELECT INBOX").await;
    expunge(&server, 2);
    client
        .check(
            "STORE 1 +FLAGS (\\Seen)",
            &[
                "* 1 FETCH (UID 1 FLAGS (\\Seen \\Recent) MODSEQ (6))",
                "* OK [HIGHESTMODSEQ 4] Highest",
                "OK Store completed",
            ],
        )
        .await;
    client
        .check("FETCH 1 (MODSEQ)", &["* 1 FETCH (MODSEQ (6))", "* OK [HIGHESTMODSEQ 4] Highest", "OK Fetch completed"])
        .await;
    client.check("FETCH 3 (MODSEQ)", &["* 3 FETCH (MODSEQ (4))", "OK Fetch completed"]).await;
    let mut returning = server.login().await;
    returning.ok("ENABLE QRESYNC").await;
    assert!(returning.ok("SELECT INBOX (QRESYNC (1000 4))").await.contains("* VANISHED (EARLIER) 2\n"));
    client.check("NOOP", &["* VANISHED 2", "* 2 RECENT", "* OK [HIGHESTMODSEQ 6] Highest", "OK NOOP completed"]).await;
    client.check("NOOP", &["OK NOOP completed"]).await;
}

#[tokio::test]
async fn rfc_7162_3_2_10_2_search_by_sequence_number_delays_vanished() {
    let server = Server::new();
    server.store.fill(3);
    let mut client = server.inbox().await;
    expunge(&server, 1);
    client.check("UID SEARCH 3", &["* SEARCH 3", "OK..."]).await;
    client.check("UID SEARCH UID 3", &["* SEARCH 3", "* 1 EXPUNGE", "* 2 RECENT", "OK..."]).await;
}

#[tokio::test]
async fn rfc_7162_3_1_first_command_that_enables_condstore_returns_highestmodseq() {
    let server = Server::new();
    server.store.fill(2);
    for command in [
        "FETCH 1 (MODSEQ)",
        "FETCH 1 (UID) (CHANGEDSINCE 1)",
        "SEARCH MODSEQ 1",
        "ENABLE CONDSTORE",
        "STATUS Trash (HIGHESTMODSEQ)",
        "STORE 1 (UNCHANGEDSINCE 1) +FLAGS.SILENT (\\Seen)",
    ] {
        let mut client = server.inbox().await;
        let sent = |answer: String| answer.matches("* OK [HIGHESTMODSEQ 3] Highest").count();
        assert_eq!(sent(client.ok(command).await), 1, "{command}");
        assert_eq!(sent(client.ok(command).await), 0, "{command} again");
    }
}

#[tokio::test]
async fn rfc_7162_3_1_change_by_another_session_has_its_modseq() {
    let server = Server::new();
    server.store.fill(2);
    let mut client = server.login().await;
    client.ok("SELECT INBOX (CONDSTORE)").await;
    let mut other = server.inbox().await;
    other.ok("STORE 1 +FLAGS.SILENT (\\Flagged)").await;
    client
        .check(
            "FETCH 1:2 (FLAGS)",
            &[
                "* 1 FETCH (FLAGS (\\Flagged \\Recent) MODSEQ (4))",
                "* 2 FETCH (FLAGS (\\Recent))",
                "OK Fetch completed",
            ],
        )
        .await;
    client.check("FETCH 1 (FLAGS)", &["* 1 FETCH (FLAGS (\\Flagged \\Recent))", "OK Fetch completed"]).await;
}
