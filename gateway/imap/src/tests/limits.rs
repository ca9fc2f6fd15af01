//! Limits on the resources that one client can use: pages, reads and searches are bounded and end with the connection.

use std::time::Duration;

use securanet_gateway::model::{
    Flags, MailboxName, SystemFlags, Uid,
    account::{AccountCommand, FlagChange, UidSet},
};
use securanet_test_store::Reads;

use super::{
    Server,
    store::{Memory, PREFIX},
};

const MESSAGE: &str = "From: ann@example.org\r\nSubject: apples\r\nX-Tag: y\r\n\r\nred and round\r\n";

fn expunge(store: &Memory, uids: &[u32]) {
    let uids = UidSet::from_uids(uids.iter().copied().map(Uid::new));
    store.change(AccountCommand::Expunge { mailbox: store.mailbox("INBOX"), uids, deleted_only: false });
}

fn flag_all(store: &Memory) {
    store.change(AccountCommand::StoreFlags {
        mailbox: store.mailbox("INBOX"),
        uids: UidSet::all(),
        change: FlagChange::Add,
        flags: Flags::new(SystemFlags::FLAGGED, []),
        unchanged_since: None,
    });
}

/// Waits until the reads of messages match the condition.
async fn reads(store: &Memory, what: &str, are: impl Fn(&Reads) -> bool) {
    let mut reads = store.reads();
    let waited = tokio::time::timeout(Duration::from_secs(20), reads.wait_for(are)).await;
    assert!(waited.is_ok_and(|reads| reads.is_ok()), "not in time: {what}");
}

#[tokio::test]
async fn rows_are_requested_until_all_are_read() {
    let server = Server::new();
    server.store.fill(7);
    server.store.set_page_rows(2);
    let mut client = server.login().await;
    assert!(client.ok("SELECT INBOX").await.contains("* 7 EXISTS"));
    for items in ["UID", "RFC822.SIZE", "ENVELOPE", "BODYSTRUCTURE", "BODY.PEEK[]"] {
        let answer = client.ok(&format!("FETCH 1:* ({items})")).await;
        assert_eq!(answer.matches(" FETCH (").count(), 7, "{items}: {answer}");
    }
    client.check("SEARCH SUBJECT 5", &["* SEARCH 6", "OK..."]).await;
    client.check("SEARCH LARGER 1", &["* SEARCH 1 2 3 4 5 6 7", "OK..."]).await;
    expunge(&server.store, &[2, 3, 7]);
    let answer = client.ask("FETCH 1:* UID").await;
    assert_eq!(answer.matches(" FETCH (").count(), 4, "{answer}");
}

#[tokio::test]
async fn changes_beyond_one_store_response_are_reported() {
    let server = Server::new();
    server.store.fill(9);
    server.store.set_page_rows(3);
    let mut client = server.inbox().await;
    let mut returning = server.login().await;
    returning.ok("ENABLE QRESYNC").await;
    expunge(&server.store, &[1, 5]);
    flag_all(&server.store);
    server.store.fill(2);
    let reported = client.ok("NOOP").await;
    let of = |what: &str| reported.lines().filter(|line| line.contains(what)).collect::<Vec<_>>();
    assert_eq!(of("FLAGGED").len() + of("Flagged").len(), 7, "{reported}");
    assert_eq!(of("EXISTS").last(), Some(&"* 11 EXISTS"), "{reported}");
    assert_eq!(of("EXPUNGE"), ["* 5 EXPUNGE", "* 1 EXPUNGE"]);
    client.check("NOOP", &["OK NOOP completed"]).await;
    client.check("UID SEARCH ALL", &["* SEARCH 2 3 4 6 7 8 9 10 11", "OK..."]).await;

    // RFC 7162 3.2.6: VANISHED comes before any FETCH.
    let reported = returning.ok("SELECT INBOX (QRESYNC (1000 10))").await;
    let missed: Vec<&str> =
        reported.lines().filter(|line| line.contains("VANISHED") || line.contains("FETCH")).collect();
    assert_eq!(missed[..2], ["* VANISHED (EARLIER) 1", "* VANISHED (EARLIER) 5"]);
    assert!(missed.len() == 11 && missed[2..].iter().all(|line| line.contains("FETCH")), "{reported}");
    let reported = returning.ok("UID FETCH 1:9 (FLAGS) (CHANGEDSINCE 10 VANISHED)").await;
    assert_eq!((reported.matches("VANISHED").count(), reported.matches("Flagged").count()), (2, 7), "{reported}");
}

#[tokio::test(start_paused = true)]
async fn fetch_pauses_while_the_client_does_not_read() {
    let server = Server::new();
    server.store.fill(2000);
    server.store.set_page_rows(20);
    let mut client = server.inbox().await;
    let before = server.store.pages();
    client.begin("FETCH 1:* (ENVELOPE BODYSTRUCTURE)").await;
    // Paused time advances only when no task can make progress.
    tokio::time::sleep(Duration::from_secs(30)).await;
    let asked = server.store.pages() - before;
    assert!(asked < 50, "{asked} of 100 pages for a client that has read nothing");
    let answer = client.answer().await;
    assert_eq!(answer.matches(" FETCH (").count(), 2000);
}

#[tokio::test]
async fn command_with_twenty_thousand_scattered_uids_is_answered() {
    let server = Server::new();
    server.store.fill(6);
    let mut client = server.inbox().await;
    let uids: Vec<String> = (0..20_000_u64).map(|at| (at * 200_000 + 2).to_string()).collect();
    let set = uids.join(",");
    client.check(&format!("UID FETCH {set} (UID)"), &["* 2 FETCH (UID 2)", "OK..."]).await;
    client.check(&format!("UID SEARCH UID {set}"), &["* SEARCH 2", "OK..."]).await;
    let odd: Vec<String> = (0..20_000).map(|at| (at * 2 + 1).to_string()).collect();
    client.check(&format!("UID STORE {} +FLAGS.SILENT (\\Seen)", odd.join(",")), &["OK Store completed"]).await;
    client.check("SEARCH SEEN", &["* SEARCH 1 3 5", "OK..."]).await;
    client.check(&format!("UID FETCH {} (UID)", "1,".repeat(300_000)), &["BAD IMAP command line too large"]).await;
}

#[tokio::test]
async fn search_reads_each_message_once_for_a_thousand_keys() {
    let server = Server::new();
    let texts = 20;
    for _ in 0..texts {
        server.store.deliver(MESSAGE);
    }
    let mut client = server.inbox().await;
    let keys = "NOT BODY x HEADER X-Tag y TEXT round ".repeat(300);
    let answer = client.ok(&format!("SEARCH {}", keys.trim_end())).await;
    assert_eq!(answer.lines().next().unwrap().split(' ').count(), 2 + texts, "{answer}");
    let reads = *server.store.reads().borrow();
    let all = texts as u64 * (PREFIX.len() + MESSAGE.len()) as u64;
    assert_eq!(reads, Reads { open: 0, opened: texts as u64, bytes: all });
    client.check("SEARCH SUBJECT pears", &["* SEARCH", "OK..."]).await;
    assert_eq!(server.store.reads().borrow().opened, texts as u64, "the envelope is in the row");
    let many: String = (0..100).map(|n| format!(" BODY w{n}")).collect();
    client.check(&format!("SEARCH{many}"), &["NO [LIMIT] Too many search strings in one search"]).await;
}

#[tokio::test]
async fn fetch_reads_a_header_once_for_all_items() {
    let server = Server::new();
    let body = "x".repeat(10_000);
    server.store.deliver(&format!("{MESSAGE}{body}\r\n"));
    let mut client = server.inbox().await;
    let items: Vec<String> = (0..250).map(|n| format!("BODY.PEEK[HEADER.FIELDS (SUBJECT A{n})]")).collect();
    let answer = client.ok(&format!("FETCH 1 ({} RFC822.SIZE)", items.join(" "))).await;
    assert_eq!(answer.matches("Subject: apples\r\n\r\n").count(), 250, "{answer}");
    let header = PREFIX.len() + MESSAGE.find("\r\n\r\n").unwrap() + 4;
    assert_eq!(server.store.reads().borrow().bytes, header as u64);
}

#[tokio::test]
async fn fetch_decodes_a_part_once_for_its_size_and_its_pieces() {
    let server = Server::new();
    let encoded = "QUJD\r\n".repeat(1000);
    server.store.deliver(&format!("Content-Type: image/png\r\nContent-Transfer-Encoding: base64\r\n\r\n{encoded}"));
    let mut client = server.inbox().await;
    let answer = client.ok("FETCH 1 (BINARY.SIZE[1] UID BINARY.PEEK[1]<0.3> BINARY.PEEK[1]<2999.9>)").await;
    assert!(answer.contains("BINARY.SIZE[1] 3000") && answer.contains("~{3}\r\nABC"), "{answer}");
    assert!(answer.contains("<2999> ~{1}\r\nC") && answer.contains("UID 1"), "{answer}");
    assert_eq!(server.store.reads().borrow().bytes, encoded.len() as u64);
    let pieces: Vec<String> = (0..17).map(|n| format!("BINARY.PEEK[1]<{n}.1>")).collect();
    assert!(client.ask(&format!("FETCH 1 ({})", pieces.join(" "))).await.starts_with("BAD"));
}

#[tokio::test]
async fn search_ends_when_its_connection_closes() {
    let server = Server::new();
    server.store.deliver(MESSAGE);
    let mut client = server.inbox().await;
    server.store.faults.lock().reads_hang = true;
    client.begin("SEARCH BODY x").await;
    reads(&server.store, "the search reads", |reads| reads.open == 1).await;
    drop(client);
    reads(&server.store, "the search has ended", |reads| reads.open == 0).await;
}

#[tokio::test]
async fn search_ends_when_the_node_stops() {
    let server = Server::new();
    server.store.deliver(MESSAGE);
    let mut client = server.inbox().await;
    server.store.faults.lock().reads_hang = true;
    client.begin("SEARCH BODY x").await;
    reads(&server.store, "the search reads", |reads| reads.open == 1).await;
    server.drain.begin();
    assert!(client.line().await.starts_with("* BYE [UNAVAILABLE]"));
}

#[tokio::test(start_paused = true)]
async fn long_search_sends_keepalives_and_delays_further_commands() {
    let server = Server::new();
    server.store.deliver(MESSAGE);
    let mut client = server.inbox().await;
    server.store.faults.lock().reads_hang = true;
    client.send("x SEARCH BODY x\r\ny NOOP\r\n").await;
    assert_eq!(client.line().await, "* OK Still working");
    assert_eq!(client.line().await, "* OK Still working");
}

#[tokio::test]
async fn concurrent_searches_per_account_are_limited() {
    let server = Server::new();
    server.store.deliver(MESSAGE);
    server.store.faults.lock().reads_hang = true;
    let mut clients = Vec::new();
    for _ in 0..6 {
        let mut client = server.inbox().await;
        client.begin("SEARCH BODY x").await;
        clients.push(client);
    }
    let turns = 2 * std::thread::available_parallelism().unwrap().get() as u64;
    reads(&server.store, "the permitted number of searches runs", |reads| reads.open == turns.min(4)).await;
    // The others are not refused: the next one starts when one of these has ended.
    clients.remove(0);
    reads(&server.store, "the next search runs", |reads| reads.opened == turns.min(4) + 1).await;
}

#[tokio::test]
async fn thousands_of_mailboxes_are_listed_but_missing_parents_are_limited() {
    let server = Server::new();
    let name = |text: &str| MailboxName::parse(text).unwrap();
    for at in 0..1200 {
        server.store.change(AccountCommand::CreateMailbox { name: name(&format!("Box/{at}")), special_use: None });
    }
    let mut client = server.login().await;
    let listed = client.ok("LIST \"\" \"Box*\"").await;
    assert_eq!(listed.matches("* LIST").count(), 1201, "the parent too");
    assert!(
        listed.contains("* LIST (\\HasChildren) \"/\" Box\n") && listed.contains("(\\HasNoChildren) \"/\" Box/7\n")
    );
    for at in 0..100 {
        let deep = name(&format!("x{at}{}", "/a".repeat(250)));
        server.store.change(AccountCommand::Subscribe { name: deep, subscribed: true });
    }
    let refused = "NO [LIMIT] Too many parents of subscribed names";
    client.check("LIST (SUBSCRIBED RECURSIVEMATCH) \"\" \"%\"", &[refused]).await;
    client.check("LSUB \"\" \"%\"", &[refused]).await;
    assert_eq!(client.ok("LIST (SUBSCRIBED) \"\" \"*\"").await.matches("\\NonExistent").count(), 100);
}
