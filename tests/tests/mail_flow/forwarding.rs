//! Forwards mail of accounts, aliases and lists to an external server, and returns its bounces to the senders.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    imap::found,
    mock_smtp::{Behaviour, MockSmtpServer, ReceivedMessage, Stage},
    probes::wait_until,
    real_ports::wait,
    server::{Options, Server, address},
};

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);
const STRANGER: &str = "joe@mock.example";

/// A server with the accounts ann, bob and the list owner olga that sends mail for mock.example to this test server.
fn start(remote: &MockSmtpServer) -> Server {
    let config = format!(
        "[delivery.worker]\nunreachable_seconds = 0\n\
         [[delivery.routing.routes]]\nname = \"mock\"\nrecipient_domains = [\"mock.example\"]\n\
         hosts = [\"[127.0.0.1]:{}\"]\n",
        remote.address().port()
    );
    Server::start_with(Options { config, ..Options::default() }, &["ann", "bob", "olga"]).unwrap()
}

/// Delivers a message from an external sender; returns the reply.
fn send(server: &Server, from: &str, to: &str, id: &str, header: &str) -> String {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let message =
        format!("{header}From: {STRANGER}\r\nMessage-ID: <{id}@mock.example>\r\nSubject: {id}\r\n\r\nHello.\r\n");
    smtp.expect(&format!("MAIL FROM:<{from}>"), "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{to}>"), "250").unwrap();
    smtp.expect("DATA", "354").unwrap();
    smtp.send_data(message.as_bytes()).unwrap()
}

fn inbox(server: &Server, local: &str) -> Vec<String> {
    let mut imap = Dialogue::imap(server.address("imap"), local).unwrap();
    imap.imap_ok("EXAMINE INBOX").unwrap();
    let uids = found(&imap.imap_ok("UID SEARCH ALL").unwrap()).into_iter();
    uids.map(|uid| String::from_utf8_lossy(&imap.fetch_message(uid).unwrap()).into_owned()).collect()
}

/// Waits until nothing is left that could still be sent.
fn await_empty_queue(server: &Server) {
    wait_until("the queue is empty", || server.command("queue list --json").unwrap().trim() == "[]");
}

fn await_inbox(server: &Server, local: &str, count: usize) -> Vec<String> {
    let start = Instant::now();
    loop {
        let messages = inbox(server, local);
        if messages.len() >= count {
            return messages;
        }
        assert!(start.elapsed() < PATIENCE, "{} of {count} messages for {local}\n{}", messages.len(), server.log());
        sleep(Duration::from_millis(100));
    }
}

fn await_received(remote: &MockSmtpServer, count: usize) -> Vec<ReceivedMessage> {
    remote.await_received(count, PATIENCE);
    remote.received()
}

/// The address without its angle brackets.
fn inside(path: &str) -> &str {
    path.trim_start_matches('<').trim_end_matches('>')
}

#[test]
fn account_forwards_mail_and_returns_bounces() {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = start(&remote);
    let said = server.cli(&["forward", "set", &address("ann"), "--to", "ann@mock.example"], "").unwrap();
    assert!(
        said.contains("a copy is kept")
            && said.contains("note: mail will be sent to external addresses: ann@mock.example"),
        "{said}"
    );
    server.cli(&["forward", "set", &address("bob"), "--to", "bob@mock.example", "--no-copy"], "").unwrap();
    let listed = server.cli(&["forward", "list"], "").unwrap();
    assert!(listed.contains("ann@mock.example") && listed.contains("bob@mock.example"), "{listed}");

    assert!(send(&server, STRANGER, &address("ann"), "copy", "").starts_with("250"));
    let taken = await_received(&remote, 1).remove(0);
    assert_eq!(taken.to, ["<ann@mock.example>"]);
    assert!(
        taken.from.starts_with("<SRS0=") && taken.from.ends_with("=mock.example=joe@test.example>"),
        "{}",
        taken.from
    );
    assert!(taken.text.starts_with("Delivered-To: ann@test.example\r\n"), "{}", taken.text);
    let kept = await_inbox(&server, "ann", 1).remove(0);
    assert!(kept.starts_with(&format!("Return-Path: <{STRANGER}>\r\n")), "{kept}");

    assert!(send(&server, STRANGER, &address("bob"), "alone", "").starts_with("250"));
    assert_eq!(await_received(&remote, 2)[1].to, ["<bob@mock.example>"]);
    assert_eq!(inbox(&server, "bob").len(), 0, "no copy is stored");

    // A server behind the test server bounces the message.
    let back = inside(&taken.from);
    assert!(send(&server, "", back, "bounce", "").starts_with("250"));
    let bounce = await_received(&remote, 3).remove(2);
    assert_eq!((bounce.from.as_str(), bounce.to), ("<>", vec![format!("<{STRANGER}>")]), "a null sender stays null");
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    smtp.expect("MAIL FROM:<spam@mock.example>", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{back}>"), "550 5.7.1").unwrap();
    smtp.expect("RSET", "250").unwrap();
    smtp.expect("MAIL FROM:<>", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", back.replace("=joe@", "=jim@")), "550 5.1.1").unwrap();

    server.cli(&["forward", "remove", &address("bob")], "").unwrap();
    assert!(send(&server, STRANGER, &address("bob"), "here", "").starts_with("250"));
    await_inbox(&server, "bob", 1);
}

#[test]
fn refused_forwarded_mail_bounces_to_the_sender() {
    let remote = MockSmtpServer::start(|connection| match connection {
        0 => Behaviour::Reply(Stage::Rcpt, "550 5.1.1 nobody"),
        _ => Behaviour::Accept,
    });
    let server = start(&remote);
    let said = server.cli(&["alias", "add", &address("away"), "away@mock.example"], "").unwrap();
    assert!(said.contains("note: mail will be sent to external addresses: away@mock.example"), "{said}");
    assert!(send(&server, STRANGER, &address("away"), "refused", "").starts_with("250"));
    let report = await_received(&remote, 1).remove(0);
    assert_eq!((report.from.as_str(), report.to), ("<>", vec![format!("<{STRANGER}>")]));
    assert!(report.text.contains("Action: failed") && report.text.contains("nobody"), "{}", report.text);
    // A bounce that cannot be forwarded causes no other bounce.
    remote.await_idle(PATIENCE);
    remote.set_behaviour(|_| Behaviour::Reply(Stage::Rcpt, "550 5.1.1 nobody"));
    let before = remote.transactions();
    assert!(send(&server, "", &address("away"), "null", "").starts_with("250"));
    let start = Instant::now();
    while remote.transactions() == before {
        assert!(start.elapsed() < PATIENCE, "{}", server.log());
        sleep(Duration::from_millis(50));
    }
    await_empty_queue(&server);
    assert_eq!((remote.transactions(), remote.received().len()), (before + 1, 1));
}

#[test]
fn rfc_5321_3_9_2_bounces_of_a_list_go_to_its_owner() {
    let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "550 5.1.1 nobody"));
    let server = start(&remote);
    let set = ["list", "set", &address("all"), &address("bob"), "far@mock.example", "--owner", &address("olga")];
    server.cli(&set, "").unwrap();
    assert!(send(&server, STRANGER, &address("all"), "post", "").starts_with("250"));
    let copy = await_inbox(&server, "bob", 1).remove(0);
    assert!(copy.starts_with("Return-Path: <olga@test.example>\r\nDelivered-To: all@test.example\r\n"), "{copy}");
    let bounce = await_inbox(&server, "olga", 1).remove(0);
    assert!(bounce.contains("Final-Recipient: rfc822; far@mock.example"), "{bounce}");
    await_empty_queue(&server);
    assert_eq!(remote.transactions(), 1, "the original sender gets no bounce");
}

#[test]
fn forwarding_loop_between_two_servers_ends() {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = start(&remote);
    server.cli(&["forward", "set", &address("ann"), "--to", "ann@mock.example"], "").unwrap();
    server.cli(&["forward", "set", &address("bob"), "--to", "bob@mock.example", "--no-copy"], "").unwrap();
    for local in ["ann", "bob"] {
        assert!(send(&server, STRANGER, &address(local), "round", "").starts_with("250"));
    }
    let taken = await_received(&remote, 2);
    for message in &taken {
        // The test server sends the message back unchanged. The order of the two deliveries is not defined.
        let answer = if message.to[0].contains("ann@") { "250" } else { "554 5.4.6" };
        let to = inside(&message.to[0]).replace("mock.example", "test.example");
        let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
        smtp.expect(&format!("MAIL FROM:{}", message.from), "250").unwrap();
        smtp.expect(&format!("RCPT TO:<{to}>"), "250").unwrap();
        smtp.expect("DATA", "354").unwrap();
        let reply = smtp.send_data(message.text.as_bytes()).unwrap();
        assert!(reply.starts_with(answer), "{to}: {reply}");
    }
    await_empty_queue(&server);
    assert_eq!(
        (remote.received().len(), inbox(&server, "ann").len()),
        (2, 2),
        "the copy is stored, and nothing is forwarded again"
    );
}

#[test]
fn duplicate_submission_is_forwarded_once() {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = start(&remote);
    server.cli(&["forward", "set", &address("ann"), "--to", "ann@mock.example"], "").unwrap();
    // The sender did not receive our 250 and submits the message again.
    for _ in 0..3 {
        assert!(send(&server, STRANGER, &address("ann"), "again", "").starts_with("250"));
    }
    assert!(send(&server, STRANGER, &address("ann"), "other", "").starts_with("250"));
    await_received(&remote, 2);
    wait("the queue is empty", || Ok(server.command("queue list --json")?.trim() == "[]")).unwrap();
    assert_eq!((remote.received().len(), inbox(&server, "ann").len()), (2, 2));
    let items = server.cli(&["trace", "<again@mock.example>", "--json"], "").unwrap();
    assert_eq!(serde_json::from_str::<Vec<serde_json::Value>>(&items).unwrap().len(), 1, "{items}");
}
