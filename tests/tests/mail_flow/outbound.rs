//! Outbound mail to a test server that refuses, defers and closes the connection at each stage, with restarts and
//! SIGKILL of our server, and operators' commands for the queue.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    thread::sleep,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    imap::found,
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    probes::wait_until,
    server::{Options, Server, address},
};
use serde_json::Value;

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);

/// Routes mail for mock.example to this test server, with short timeouts.
fn config(remote: &MockSmtpServer) -> String {
    let short = ["greeting", "hello", "mail", "recipient", "data", "block", "final_dot"]
        .map(|stage| format!("{stage}_seconds = 3\n"))
        .concat();
    format!("[delivery.worker]\nunreachable_seconds = 0\n[delivery.client.timeouts]\n{short}{}", remote.route())
}

fn start(remote: &MockSmtpServer) -> Server {
    Server::start_with(Options { config: config(remote), ..Options::default() }, &["ann"]).unwrap()
}

/// Submits a small message as ann; returns its Message-ID.
fn submit(server: &Server, id: &str, to: &[&str]) -> String {
    submit_lines(server, id, to, 1)
}

fn submit_lines(server: &Server, id: &str, to: &[&str], lines: usize) -> String {
    let mut smtp = Dialogue::submission(server.address("submission"), "ann").unwrap();
    submit_in(&mut smtp, id, to, lines).unwrap()
}

fn submit_in(smtp: &mut Dialogue, id: &str, to: &[&str], lines: usize) -> anyhow::Result<String> {
    smtp.expect(&format!("MAIL FROM:<{}>", address("ann")), "250")?;
    for to in to {
        smtp.expect(&format!("RCPT TO:<{to}>"), "250")?;
    }
    smtp.expect("DATA", "354")?;
    let header = format!("From: {}\r\nTo: you\r\nSubject: {id}\r\nMessage-ID: <{id}@test.example>\r\n", address("ann"));
    let text = "Hello.\r\n".repeat(lines);
    let reply = smtp.send_data(format!("{header}\r\n{text}.a dot\r\n").as_bytes())?;
    anyhow::ensure!(reply.starts_with("250"), "{reply}");
    Ok(format!("<{id}@test.example>"))
}

fn retry_after(server: &Server, times: &str) {
    server.cli(&["policy", "set", "queue.retry_after", times], "").unwrap();
}

fn queue(server: &Server, words: &[&str]) -> Vec<Value> {
    let text = server.cli(&[&["queue", "list", "--json"], words].concat(), "").unwrap();
    serde_json::from_str(&text).unwrap()
}

fn trace(server: &Server, id: &str) -> Value {
    let text = server.cli(&["trace", id, "--json"], "").unwrap();
    serde_json::from_str::<Vec<Value>>(&text).unwrap().remove(0)
}

/// Waits until the only recipient of a message has this state, and returns it.
fn await_state(server: &Server, id: &str, state: &str) -> Value {
    let start = Instant::now();
    loop {
        let recipient = trace(server, id)["recipients"][0].clone();
        if recipient["state"] == state {
            return recipient;
        }
        assert!(start.elapsed() < PATIENCE, "{id} is not {state}: {recipient:#}\n{}", server.log());
        sleep(Duration::from_millis(100));
    }
}

/// The messages in ann's INBOX.
fn inbox(server: &Server) -> Vec<String> {
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("EXAMINE INBOX").unwrap();
    let uids = found(&imap.imap_ok("UID SEARCH ALL").unwrap()).into_iter();
    uids.map(|uid| String::from_utf8_lossy(&imap.fetch_message(uid).unwrap()).into_owned()).collect()
}

/// The number of messages that reach ann before the bounce of one more message, which the remote server must refuse.
fn bounces_before_a_later_one(server: &Server) -> usize {
    submit(server, "later", &["last@mock.example"]);
    wait_until("the later bounce", || inbox(server).iter().any(|bounce| bounce.contains("rfc822; last@mock.example")));
    inbox(server).len() - 1
}

fn await_inbox(server: &Server, count: usize) -> Vec<String> {
    let start = Instant::now();
    loop {
        let messages = inbox(server);
        if messages.len() >= count {
            return messages;
        }
        assert!(start.elapsed() < PATIENCE, "{} of {count} messages\n{}", messages.len(), server.log());
        sleep(Duration::from_millis(100));
    }
}

#[test]
fn submitted_mail_is_delivered_once_and_traced() {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = start(&remote);
    let id = submit(&server, "hello", &["bob@mock.example", "cid@mock.example"]);
    remote.await_received(1, PATIENCE);
    let taken = remote.received().remove(0);
    assert_eq!((taken.from.as_str(), taken.to.len()), ("<ann@test.example>", 2), "one transaction for both");
    assert!(taken.text.contains("\r\nHello.\r\n.a dot\r\n"), "{}", taken.text);
    let recipient = await_state(&server, &id, "delivered");
    let attempt = &recipient["history"][0];
    assert_eq!((&attempt["outcome"], &attempt["answer_is_remote"]), (&"delivered".into(), &true.into()));
    assert!(
        attempt["host"].as_str().unwrap().contains(&remote.address().to_string().replace("127.0.0.1", "[127.0.0.1]"))
    );
    let shown = server.cli(&["trace", &id], "").unwrap();
    assert!(shown.contains("to bob@mock.example") && shown.contains("taken"), "{shown}");
    assert_eq!(queue(&server, &[]), Vec::<Value>::new(), "the queue is empty");
    assert_eq!(queue(&server, &["--ended"]).len(), 1);
    let status: Value = serde_json::from_str(&server.cli(&["status", "--json"], "").unwrap()).unwrap();
    let sent: u64 =
        status["groups"].as_array().unwrap().iter().filter_map(|g| g["outbound"]["delivered"].as_u64()).sum();
    assert_eq!(sent, 2);
    assert_eq!(remote.received().len(), 1);
}

#[test]
fn rfc_5321_4_1_3_address_literal_is_delivered_if_the_policy_allows_it() {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let port = remote.address().port();
    let route =
        format!("[[delivery.routing.routes]]\nname = \"lab\"\nrecipient_domains = [\"[127.0.0.1]\"]\nport = {port}\n");
    let config = config(&remote) + &route;
    let server = Server::start_with(Options { config, ..Options::default() }, &["ann"]).unwrap();
    let mut smtp = Dialogue::submission(server.address("submission"), "ann").unwrap();
    smtp.expect(&format!("MAIL FROM:<{}>", address("ann")), "250").unwrap();
    smtp.expect("RCPT TO:<fax@[127.0.0.1]>", "550 5.1.2").unwrap();
    server.cli(&["policy", "set", "submission.address_literals", "send", "--account", &address("ann")], "").unwrap();
    let id = submit(&server, "numbered", &["fax@[127.0.0.1]"]);
    await_state(&server, &id, "delivered");
    let taken = remote.received();
    assert_eq!((taken.len(), taken[0].to.clone()), (1, vec!["<fax@[127.0.0.1]>".to_owned()]));
    let shown = queue(&server, &["--ended", "--recipient", "Fax@[127.0.0.1]"]);
    assert_eq!(shown[0]["recipients"][0]["destination"], "[127.0.0.1]", "{shown:#?}");

    // An address that the route does not name, and that is not public.
    let id = submit(&server, "barred", &["fax@[127.0.0.2]"]);
    let recipient = await_state(&server, &id, "failed");
    assert_eq!((&recipient["attempts"], remote.received().len()), (&1.into(), 1));
    let bounce = await_inbox(&server, 1).remove(0);
    assert!(
        bounce.contains("Final-Recipient: rfc822; fax@[127.0.0.2]\r\n") && bounce.contains("Status: 5.1.2"),
        "{bounce}"
    );
    assert!(bounce.contains("is an IP address"), "{bounce}");
}

#[test]
fn p7_deferred_mail_is_retried_four_times_and_bounces_once() {
    let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "450 4.2.1 mailbox is busy, come again"));
    let server = start(&remote);
    retry_after(&server, "1s,1s,1s,1s");
    let id = submit(&server, "busy", &["bob@mock.example"]);
    let recipient = await_state(&server, &id, "failed");
    assert_eq!((&recipient["attempts"], recipient["history"].as_array().unwrap().len()), (&5.into(), 5));
    let bounce = await_inbox(&server, 1).remove(0);
    for part in ["Return-Path: <>", "Auto-Submitted: auto-replied", "Action: failed", "mailbox is busy, come again"] {
        assert!(bounce.contains(part), "no {part:?} in:\n{bounce}");
    }
    wait_until("the queue is empty", || queue(&server, &[]).is_empty());
    assert_eq!(remote.transactions(), 5);
    remote.set_behaviour(|_| Behaviour::Reply(Stage::Rcpt, "550 5.1.1 no such person here"));
    assert_eq!((bounces_before_a_later_one(&server), remote.transactions()), (1, 6));
}

#[test]
fn p7_refused_mail_bounces_at_once_with_the_remote_reply() {
    let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "550 5.1.1 no such person here"));
    let server = start(&remote);
    let id = submit(&server, "refused", &["bob@mock.example"]);
    let bounce = await_inbox(&server, 1).remove(0);
    assert!(
        bounce.contains("no such person here") && bounce.contains("Final-Recipient: rfc822; bob@mock.example"),
        "{bounce}"
    );
    let recipient = await_state(&server, &id, "failed");
    assert_eq!((&recipient["attempts"], &recipient["history"][0]["outcome"]), (&1.into(), &"refused".into()));
    assert_eq!(bounces_before_a_later_one(&server), 1);
}

#[test]
fn interrupted_delivery_is_repeated_once() {
    use Stage::{Body, Data, Dot, Greeting, Hello, Mail, Rcpt};
    // Longer than our timeouts.
    let long = Duration::from_secs(6);
    let manners = [
        Behaviour::Drop(Greeting),
        Behaviour::Drop(Hello),
        Behaviour::Drop(Mail),
        Behaviour::Drop(Rcpt),
        Behaviour::Drop(Data),
        Behaviour::Drop(Body),
        Behaviour::Hang(Greeting, long),
        Behaviour::Hang(Rcpt, long),
        Behaviour::Hang(Data, long),
        Behaviour::Garbage(Greeting),
        Behaviour::Garbage(Mail),
        Behaviour::Garbage(Data),
        Behaviour::Reply(Greeting, "554 5.3.2 go away"),
        Behaviour::Reply(Hello, "421 4.3.2 later"),
        Behaviour::Reply(Mail, "451 4.3.0 later"),
        Behaviour::Reply(Data, "451 4.3.0 later"),
        Behaviour::Reply(Dot, "452 4.3.1 later"),
    ];
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = start(&remote);
    retry_after(&server, "1s,2s,4s,8s");
    for (number, manner) in manners.into_iter().enumerate() {
        remote.await_idle(PATIENCE);
        let from = remote.connections();
        remote.set_behaviour(move |connection| if connection == from { manner } else { Behaviour::Accept });
        // So large that it cannot be sent completely before the server closes the connection.
        let lines = if manner == Behaviour::Drop(Body) { 1_000_000 } else { 1 };
        let id = submit_lines(&server, &format!("interrupted-{number}"), &["bob@mock.example"], lines);
        let recipient = await_state(&server, &id, "delivered");
        assert_eq!(recipient["uncertain"], 0, "{manner:?}");
        assert_eq!(remote.received().len(), number + 1, "{manner:?} {recipient:#}");
    }
    assert_eq!(inbox(&server), Vec::<String>::new());
}

#[test]
fn rfc_1047_connection_closed_after_the_final_dot_is_reported_as_uncertain() {
    let remote = MockSmtpServer::start(|_| Behaviour::Drop(Stage::Dot));
    let server = start(&remote);
    retry_after(&server, "1s,1s,1s,1s");
    let id = submit(&server, "uncertain", &["bob@mock.example"]);
    let start = Instant::now();
    while trace(&server, &id)["recipients"][0]["uncertain"] != 1 {
        assert!(start.elapsed() < PATIENCE, "{:#}", trace(&server, &id));
        sleep(Duration::from_millis(100));
    }
    // A later message is due at once, so a retry that is due too early is sent no later.
    remote.set_behaviour(|_| Behaviour::Accept);
    let later = submit(&server, "later", &["carl@mock.example"]);
    await_state(&server, &later, "delivered");
    assert_eq!(remote.received().len(), 2, "it is not sent again within ten minutes");
    let recipient = await_state(&server, &id, "waiting");
    let waits =
        recipient["due_unix_millis"].as_u64().unwrap() - trace(&server, &id)["queued_unix_millis"].as_u64().unwrap();
    assert!((600_000..720_000).contains(&waits), "{waits}");
    assert!(server.cli(&["trace", &id], "").unwrap().contains("without a final reply: 1"));
}

#[test]
fn greylisted_mail_is_postponed_and_uses_up_no_retry() {
    let remote = MockSmtpServer::start(|connection| match connection {
        0 => Behaviour::Reply(Stage::Rcpt, "450 4.7.1 greylisted"),
        _ => Behaviour::Accept,
    });
    let server = start(&remote);
    // Below the newest level such a reply counts as a failure.
    let start = Instant::now();
    while !server.log().contains("all groups have the newest level") {
        assert!(start.elapsed() < PATIENCE, "{}", server.log());
        sleep(Duration::from_millis(100));
    }
    let id = submit(&server, "grey", &["bob@mock.example"]);
    while trace(&server, &id)["recipients"][0]["history"].as_array().is_none_or(Vec::is_empty) {
        assert!(start.elapsed() < PATIENCE, "{:#}", trace(&server, &id));
        sleep(Duration::from_millis(100));
    }
    let recipient = await_state(&server, &id, "waiting");
    let outcome = &recipient["history"][0]["outcome"];
    assert_eq!((outcome, &recipient["failures"]), (&"postponed by the remote server".into(), &0.into()));
    // The first retries may use the open connection, on which the remote server still refuses the message.
    while trace(&server, &id)["recipients"][0]["state"] != "delivered" {
        assert!(start.elapsed() < PATIENCE, "{:#}", trace(&server, &id));
        server.cli(&["queue", "retry", "--recipient", "bob@mock.example"], "").unwrap();
        sleep(Duration::from_secs(1));
    }
    let recipient = await_state(&server, &id, "delivered");
    assert_eq!((&recipient["failures"], remote.received().len()), (&0.into(), 1));
}

#[test]
fn retries_survive_a_restart_and_a_kill() {
    let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "450 4.2.1 later"));
    let mut server = start(&remote);
    retry_after(&server, "4s,4s,4s,1h");
    let id = submit(&server, "restart", &["bob@mock.example"]);
    let start = Instant::now();
    while remote.transactions() < 1 {
        assert!(start.elapsed() < PATIENCE);
        sleep(Duration::from_millis(20));
    }
    server.terminate().unwrap();
    server.restart().unwrap();
    while remote.transactions() < 2 {
        assert!(start.elapsed() < PATIENCE, "no retry after a restart: {:#}", trace(&server, &id));
        sleep(Duration::from_millis(20));
    }
    server.kill();
    server.restart().unwrap();
    remote.set_behaviour(|_| Behaviour::Accept);
    let recipient = await_state(&server, &id, "delivered");
    assert!(recipient["failures"].as_u64().unwrap() >= 1, "{recipient:#}");
    assert_eq!(remote.received().len(), 1);
}

/// The time of the kill in a round, from a fixed seed.
fn moment(round: u64) -> Duration {
    let mixed = (round + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    Duration::from_millis((mixed >> 32) % 400)
}

/// Message-IDs of acknowledged messages, and of those in progress when the server was killed.
#[derive(Default)]
struct Submitted {
    acknowledged: Vec<String>,
    under_way: Vec<String>,
}

/// Submits some messages one after another, or until the server is killed.
fn submit_some(to: SocketAddr, name: &str) -> Submitted {
    const MESSAGES: u32 = 8;
    let mut submitted = Submitted::default();
    let Ok(mut smtp) = Dialogue::submission(to, "ann") else { return submitted };
    for number in 0..MESSAGES {
        let id = format!("{name}-{number}");
        match submit_in(&mut smtp, &id, &["bob@mock.example"], 1) {
            Ok(id) => submitted.acknowledged.push(id),
            Err(_) => {
                submitted.under_way.push(format!("<{id}@test.example>"));
                break;
            }
        }
    }
    submitted
}

#[test]
fn p2_sigkill_loses_no_mail_and_duplicates_only_uncertain_mail() {
    const ROUNDS: u64 = 12;
    const SUBMITTERS: u64 = 6;
    let remote = MockSmtpServer::start(|_| Behaviour::Slow(Duration::from_millis(60)));
    let mut server = start(&remote);
    retry_after(&server, "1s,1s,1s,1s");
    let mut all = Submitted::default();
    for round in 0..ROUNDS {
        let to = server.address("submission");
        let submitters: Vec<_> = (0..SUBMITTERS)
            .map(|submitter| std::thread::spawn(move || submit_some(to, &format!("kill-{round}-{submitter}"))))
            .collect();
        sleep(moment(round));
        server.kill();
        for submitter in submitters {
            let submitted = submitter.join().unwrap();
            all.acknowledged.extend(submitted.acknowledged);
            all.under_way.extend(submitted.under_way);
        }
        server.restart().unwrap();
    }
    assert!(all.acknowledged.len() > 20, "only {} messages were acknowledged", all.acknowledged.len());
    // Uncertain messages are held for eleven minutes; an operator can release them earlier.
    let start = Instant::now();
    while queue(&server, &[]).iter().any(|item| item["recipients"][0]["uncertain"] == 0) {
        assert!(start.elapsed() < PATIENCE, "{:#?}", queue(&server, &[]));
        sleep(Duration::from_millis(200));
    }
    let start = Instant::now();
    while !queue(&server, &[]).is_empty() {
        server.cli(&["queue", "retry", "--all"], "").unwrap();
        assert!(start.elapsed() < PATIENCE, "{:#?}", queue(&server, &[]));
        sleep(Duration::from_millis(500));
    }
    let mut arrived = BTreeMap::<String, u64>::new();
    for taken in remote.received() {
        let line = taken.text.lines().find_map(|line| line.strip_prefix("Message-ID: ")).unwrap().to_owned();
        *arrived.entry(line).or_default() += 1;
    }
    let mut repeated = 0;
    for (ids, at_least) in [(&all.acknowledged, 1), (&all.under_way, 0)] {
        for id in ids {
            let count = arrived.get(id).copied().unwrap_or(0);
            assert!(count >= at_least, "{id} was acknowledged and did not arrive: {:#}", trace(&server, id));
            if count > 1 {
                let uncertain = trace(&server, id)["recipients"][0]["uncertain"].as_u64().unwrap();
                assert!(count <= 1 + uncertain, "{id} arrived {count} times: {:#}", trace(&server, id));
                repeated += 1;
            }
        }
    }
    println!("{} acknowledged, {} in progress, {repeated} sent twice", all.acknowledged.len(), all.under_way.len());
}

#[test]
fn queued_mail_is_held_released_rerouted_and_cancelled() {
    let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "450 4.2.1 later"));
    let server = start(&remote);
    retry_after(&server, "1h,1h,1h,1h");
    let first = submit(&server, "first", &["bob@mock.example"]);
    let second = submit(&server, "second", &["cid@mock.example"]);
    await_state(&server, &first, "waiting");
    let id = |message: &str| trace(&server, message)["id"].as_str().unwrap().to_owned();
    let start = Instant::now();
    while [&first, &second].iter().any(|message| trace(&server, message)["recipients"][0]["failures"] == 0) {
        assert!(start.elapsed() < PATIENCE);
        sleep(Duration::from_millis(50));
    }
    let said = server.cli(&["queue", "hold", "--destination", "mock.example"], "").unwrap();
    assert!(said.contains("2 recipients"), "{said}");
    assert_eq!(queue(&server, &["--recipient", "bob@mock.example"])[0]["recipients"][0]["state"], "held");

    remote.await_idle(PATIENCE);
    remote.set_behaviour(|_| Behaviour::Accept);
    server.cli(&["queue", "retry", "--all"], "").unwrap();
    assert_eq!(remote.received().len(), 0, "held messages stay until they are released");
    server.cli(&["queue", "release", &id(&first)], "").unwrap();
    await_state(&server, &first, "delivered");
    server.cli(&["queue", "cancel", &id(&second)], "").unwrap();
    await_state(&server, &second, "cancelled");
    let third = {
        remote.await_idle(PATIENCE);
        remote.set_behaviour(|_| Behaviour::Reply(Stage::Rcpt, "450 4.2.1 later"));
        submit(&server, "third", &["dan@mock.example"])
    };
    let start = Instant::now();
    while trace(&server, &third)["recipients"][0]["failures"] == 0 {
        assert!(start.elapsed() < PATIENCE);
        sleep(Duration::from_millis(50));
    }
    remote.await_idle(PATIENCE);
    remote.set_behaviour(|_| Behaviour::Accept);
    server.cli(&["queue", "reroute", &id(&third), "--to", "route:mock"], "").unwrap();
    assert_eq!(await_state(&server, &third, "delivered")["destination"], "route:mock");
    assert_eq!((remote.received().len(), inbox(&server).len()), (2, 0), "a cancelled message causes no bounce");
    let none = server.try_cli(&["queue", "hold"], "").unwrap();
    assert!(!none.status.success(), "a command without a selection is refused");
}
