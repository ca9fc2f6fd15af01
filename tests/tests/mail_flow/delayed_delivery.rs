//! Mail for local mailboxes that waits in the queue: delivery reports of success, and delayed release.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    server::{PASSWORD, Server, address, must},
};

/// Submits with the envelope parameters of DSN and FUTURERELEASE, using Python's smtplib. Prints the reply to RCPT.
const CLIENT: &str = r#"
import smtplib, ssl, sys
port, certificate, sender, recipient, password, mail, rcpt = sys.argv[1:]
with smtplib.SMTP_SSL("localhost", int(port), context=ssl.create_default_context(cafile=certificate)) as client:
    client.login(sender, password)
    message = f"From: {sender}\r\nTo: {recipient}\r\nSubject: waits\r\nMessage-ID: <{abs(hash(mail + rcpt))}@test.example>\r\n\r\ntext\r\n"
    client.sendmail(sender, [recipient], message, mail.split(), rcpt.split())
"#;

fn submit(server: &Server, to: &str, mail: &str, rcpt: &str) {
    let mut command = Command::new("python3");
    command.args(["-c", CLIENT, &server.port("submissions").to_string()]).arg(server.certificate());
    command.args([&address("ann"), to, PASSWORD, mail, rcpt]);
    must(command, "").unwrap();
}

/// The messages in an INBOX, oldest first.
fn inbox(server: &Server, local: &str) -> Vec<String> {
    let mut imap = Dialogue::imap(server.address("imap"), local).unwrap();
    let lines = imap.imap_ok("SELECT INBOX").unwrap();
    let exists = lines.iter().find_map(|line| line.strip_prefix("* ")?.strip_suffix(" EXISTS")?.parse::<u32>().ok());
    (1..=exists.unwrap()).map(|uid| String::from_utf8(imap.fetch_message(uid).unwrap()).unwrap()).collect()
}

fn wait_for(server: &Server, local: &str, count: usize) -> Vec<String> {
    let began = Instant::now();
    loop {
        let found = inbox(server, local);
        if found.len() >= count {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(40), "{local} has {} messages: {}", found.len(), server.log());
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn rfc_3461_success_is_reported_for_local_mailboxes() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let (ann, bob) = (address("ann"), address("bob"));
    submit(&server, &bob, "RET=HDRS ENVID=QQ314159", &format!("NOTIFY=SUCCESS,FAILURE ORCPT=rfc822;{bob}"));
    let report = wait_for(&server, "ann", 1).remove(0);
    for line in [
        "Content-Type: multipart/report; report-type=delivery-status;",
        "Original-Envelope-Id: QQ314159",
        &format!("Final-Recipient: rfc822; {bob}"),
        "Action: delivered",
        "Status: 2.0.0",
        "was delivered to this recipient.",
        "Subject: Delivered: waits",
        "Auto-Submitted: auto-replied",
    ] {
        assert!(report.replace("\r\n", " ").contains(line), "{line}: {report}");
    }
    assert!(!report.contains("Remote-MTA"), "{report}");
    let message = wait_for(&server, "bob", 1).remove(0);
    let start = format!("Return-Path: <{ann}>\r\nDelivered-To: {bob}\r\nReceived: from ");
    assert!(message.starts_with(&start) && message.ends_with("\r\n\r\ntext\r\n"), "{message}");
    // Without SUCCESS the message is delivered at once and no report is sent.
    submit(&server, &bob, "", "NOTIFY=FAILURE");
    submit(&server, &bob, "", "NOTIFY=NEVER");
    assert_eq!(inbox(&server, "bob").len(), 3, "delivered before the reply");
    assert_eq!(inbox(&server, "ann").len(), 1);
}

#[test]
fn success_is_reported_only_to_senders_that_request_it() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let (ann, bob) = (address("ann"), address("bob"));
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let mut send = |from: &str, number: u32, recipients: &[String]| {
        smtp.expect(&format!("MAIL FROM:<{from}>"), "250").unwrap();
        recipients.iter().for_each(|recipient| drop(smtp.expect(&format!("RCPT TO:{recipient}"), "250").unwrap()));
        smtp.expect("DATA", "354").unwrap();
        let message =
            format!("From: x@y.example\r\nSubject: {number}\r\nMessage-ID: <{number}@y.example>\r\n\r\ntext\r\n.");
        smtp.expect(&message, "250").unwrap();
    };
    let asks = |to: &str| format!("<{to}> NOTIFY=SUCCESS");
    send("joe@stranger.invalid", 1, &[asks(&bob), format!("<{ann}>")]);
    assert_eq!(inbox(&server, "ann").len(), 1, "without a request for a report the message is delivered at once");
    wait_for(&server, "bob", 1);
    // The sender did not receive the reply and submits the message again.
    send("joe@stranger.invalid", 1, &[asks(&bob), format!("<{ann}>")]);
    send("", 2, &[asks(&bob)]);
    assert_eq!(wait_for(&server, "bob", 2).len(), 2, "mail with a null sender is delivered at once, a duplicate never");
    let began = Instant::now();
    let reports = loop {
        let text = server.cli(&["queue", "list", "--json", "--ended"], "").unwrap();
        let items: serde_json::Value = serde_json::from_str(&text).unwrap();
        let items = items.as_array().unwrap().clone();
        let reports: Vec<_> = items.into_iter().filter(|item| item["origin"] == "report").collect();
        if !reports.is_empty() {
            break reports;
        }
        assert!(began.elapsed() < Duration::from_secs(40), "{text}");
        std::thread::sleep(Duration::from_millis(200));
    };
    assert_eq!(reports.len(), 1, "a duplicate causes no second report: {reports:?}");
    assert!(reports.iter().all(|item| item["sender"] == "<>"), "{reports:?}");
    assert!(reports.iter().all(|item| item["recipients"][0]["address"] == "joe@stranger.invalid"), "{reports:?}");
    assert_eq!((inbox(&server, "ann").len(), inbox(&server, "bob").len()), (1, 2));
}

#[test]
fn trace_finds_mail_that_was_delivered_at_once() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let (ann, bob) = (address("ann"), address("bob"));
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let message = "From: x@y.example\r\nMessage-ID: <here@y.example>\r\n\r\ntext\r\n";
    let reply = smtp.deliver("s@y.example", &["ann"], message).unwrap();
    let log_id = reply.split_whitespace().last().unwrap();
    for id in ["here@y.example", "<here@y.example>", log_id] {
        let output = server.cli(&["trace", id, "--to", &ann], "").unwrap();
        for part in [&format!("in INBOX of {ann}, UID 1,"), "from <s@y.example> to ", "received from "] {
            assert!(output.contains(part), "{part}: {output}");
        }
    }
    let nowhere = server.cli(&["trace", "here@y.example", "--to", &bob], "").unwrap_err().to_string();
    assert!(nowhere.contains("search the log"), "{nowhere}");
    assert!(server.cli(&["trace", log_id, "--to", &bob], "").is_err());
    let not_queued = server.cli(&["trace", log_id], "").unwrap_err().to_string();
    assert!(not_queued.contains("--to ADDRESS"), "{not_queued}");
}

#[test]
fn rfc_4865_held_mail_is_released_on_time_after_a_crash() {
    let mut server = Server::start(&["ann", "bob", "carl"]).unwrap();
    let bob = address("bob");
    let began = Instant::now();
    submit(&server, &bob, "HOLDFOR=8", "");
    assert_eq!(inbox(&server, "bob").len(), 0);
    server.kill();
    server.restart().unwrap();
    while began.elapsed() < Duration::from_secs(7) {
        assert_eq!(inbox(&server, "bob").len(), 0, "after {:?}", began.elapsed());
        std::thread::sleep(Duration::from_millis(200));
    }
    wait_for(&server, "bob", 1);
    assert!(began.elapsed() >= Duration::from_secs(8));
    // A second copy or a report would be due before this message.
    submit(&server, &address("carl"), "HOLDFOR=1", "");
    wait_for(&server, "carl", 1);
    assert_eq!((inbox(&server, "bob").len(), inbox(&server, "ann").len()), (1, 0), "delivered once, without a report");
}

/// Waits for a line of the log that has all these parts.
fn logged(server: &Server, parts: &[&str]) -> String {
    let began = Instant::now();
    loop {
        let log = server.log();
        if let Some(line) = log.lines().find(|line| parts.iter().all(|part| line.contains(part))) {
            return line.to_owned();
        }
        assert!(began.elapsed() < Duration::from_secs(40), "no line has {parts:?}: {log}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn log_names_local_recipients_and_a_new_postmaster() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let (ann, bob) = (address("ann"), address("bob"));
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let mut line_of = |to: &[&str]| {
        let reply = smtp.deliver("s@y.example", to, "From: x@y.example\r\n\r\ntext\r\n").unwrap();
        logged(&server, &[reply.split_whitespace().last().unwrap(), "outcome="])
    };
    let line = line_of(&["ann", "bob"]);
    assert!(line.contains(&format!(" to=\"{ann}, {bob}\"")) && !line.contains("accounts="), "{line}");
    let line = line_of(&["abuse"]);
    assert!(line.contains(&format!(" to=\"{}\" accounts=\"{ann}\"", address("abuse"))), "{line}");

    submit(&server, &address("abuse"), "HOLDFOR=2", "");
    logged(&server, &["queued message delivered", &format!("accounts=\"{ann}\"")]);

    server.cli(&["account", "suspend", &ann], "").unwrap();
    logged(&server, &["WARN", "postmaster or abuse changed", &format!("before=\"{ann}\" now=\"{bob}\"")]);
}
