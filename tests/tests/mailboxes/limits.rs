//! Requests at and above their limits, on a node with little memory.
//!
//! `prlimit` limits RLIMIT_DATA, the writable memory that a process has reserved. Unlike a cgroup it can be lowered by
//! any user and in any container; RLIMIT_AS would also count what RocksDB maps and never uses. By default the tests are
//! short; with `SECURANET_LONG_TESTS=1` the mailbox has a million messages, the account ten thousand mailboxes and the
//! domain a hundred thousand aliases.

use std::{process::Command, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    server::{DOMAIN, Options, Server, address, must},
};
use serde_json::{Value, json};

/// Data memory that the node may reserve. The default sizes of caches and of the transit memory alone would need 700
/// MiB.
const MEMORY_BYTES: u64 = 1024 * 1024 * 1024;
/// The largest message of these tests: ten times an ordinary one with a picture.
const MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// A million messages take minutes.
const PATIENCE: Duration = Duration::from_secs(600);

fn is_long() -> bool {
    std::env::var_os("SECURANET_LONG_TESTS").is_some()
}

/// A node with little memory and these accounts.
fn small_node(accounts: &[&str]) -> Server {
    let config = format!(
        "[delivery]\nenabled = false\n[store]\ncache_bytes = {}\ntransit_memory_bytes_max = {}\n\
         message_size_bytes_max = {MESSAGE_BYTES}\n",
        16 << 20,
        64 << 20
    );
    let wrapper = vec!["prlimit".to_owned(), format!("--data={MEMORY_BYTES}")];
    Server::start_with(Options { config, wrapper, ..Options::default() }, accounts).unwrap()
}

/// Checks that the node runs and never used more memory than it may reserve.
fn check_memory(server: &mut Server) {
    assert!(server.is_running());
    let peak = server.peak_memory_bytes().unwrap();
    eprintln!("the node had up to {} MiB in use", peak >> 20);
    assert!(peak < MEMORY_BYTES, "{peak}");
}

fn messages(imap: &mut Dialogue, mailbox: &str) -> usize {
    let output = status(&imap.imap_ok(&format!("STATUS {mailbox} (MESSAGES)")).unwrap(), "MESSAGES");
    usize::try_from(output).unwrap()
}

/// Fills the INBOX with this many messages as fast as a client can: by copying.
fn fill(imap: &mut Dialogue, wanted: usize) {
    let first = 64;
    for number in 0..first {
        let message = format!("Subject: {number}\r\nMessage-ID: <{number}@x.example>\r\n\r\nText {number}\r\n");
        assert!(imap.append("INBOX", message.as_bytes()).unwrap().starts_with("OK"));
    }
    imap.imap_ok("SELECT INBOX").unwrap();
    let mut count = first;
    while count < wanted {
        let more = count.min(wanted - count);
        imap.imap_ok(&format!("COPY 1:{more} INBOX")).unwrap();
        count += more;
    }
}

#[test]
fn large_mailbox_is_read_changed_and_emptied_with_little_memory() {
    let wanted = if is_long() { 1_000_000 } else { 20_000 };
    let mut server = small_node(&["ann"]);
    let mut imap = Dialogue::imap_within(server.address("imap"), "ann", PATIENCE).unwrap();
    fill(&mut imap, wanted);
    assert_eq!(messages(&mut imap, "INBOX"), wanted);
    check_pop3(&server, wanted);
    let left = wanted - 100;
    imap.imap_ok("SELECT INBOX").unwrap();
    let rows = imap.imap_ok("UID FETCH 1:* (FLAGS INTERNALDATE)").unwrap();
    assert_eq!(rows.iter().filter(|row| row.contains(" FETCH (")).count(), left);
    imap.imap_ok("STORE 1:* +FLAGS.SILENT (\\Flagged)").unwrap();
    let found = imap.imap_ok("SEARCH FLAGGED").unwrap();
    assert_eq!(found.iter().find(|line| line.starts_with("* SEARCH")).unwrap().split(' ').count() - 2, left);
    imap.imap_ok("CREATE Moved").unwrap();
    imap.imap_ok(&format!("MOVE 1:{} Moved", left / 2)).unwrap();
    assert_eq!(messages(&mut imap, "Moved"), left / 2);
    imap.imap_ok("STORE 1:* +FLAGS.SILENT (\\Deleted)").unwrap();
    imap.imap_ok("EXPUNGE").unwrap();
    imap.imap_ok("DELETE Moved").unwrap();
    assert_eq!(messages(&mut imap, "INBOX"), 0);
    check_memory(&mut server);
    server.restart().unwrap();
}

/// Checks POP3 with the same INBOX; deletes the first hundred messages.
fn check_pop3(server: &Server, wanted: usize) {
    let mut pop3 = Dialogue::pop3(server.address("pop3"), "ann").unwrap();
    for command in ["LIST", "UIDL"] {
        assert!(pop3.pop3_ok(command).unwrap().starts_with(&format!("+OK {wanted} messages")));
        assert_eq!(pop3.pop3_body().unwrap().split(|byte| *byte == b'\n').count() - 1, wanted);
    }
    let deletions: String = (1..=100).map(|number| format!("DELE {number}\r\n")).collect();
    pop3.send(deletions.as_bytes()).unwrap();
    for _ in 0..100 {
        assert!(pop3.line().unwrap().starts_with("+OK"));
    }
    pop3.pop3_ok("QUIT").unwrap();
}

/// Sends commands without waiting for responses; returns the tagged responses in order.
fn pipelined(imap: &mut Dialogue, commands: &[String]) -> Vec<String> {
    let mut answers = Vec::new();
    for commands in commands.chunks(100) {
        let lines: String = commands.iter().map(|command| format!("p {command}\r\n")).collect();
        imap.send(lines.as_bytes()).unwrap();
        answers.extend(commands.iter().map(|_| imap.imap_until("p").unwrap().1));
    }
    answers
}

#[test]
fn large_tree_of_mailboxes_is_renamed_and_one_too_many_is_refused() {
    let wanted = if is_long() { 9_900 } else { 500 };
    let mut server = small_node(&["ann"]);
    let mut imap = Dialogue::imap_within(server.address("imap"), "ann", PATIENCE).unwrap();
    let create: Vec<String> = (0..wanted).map(|number| format!("CREATE Tree/{}/{number}", number % 10)).collect();
    assert!(pipelined(&mut imap, &create).iter().all(|answer| answer.starts_with("OK")));
    imap.imap_ok("RENAME Tree Renamed").unwrap();
    assert!(imap.imap_ok("LIST \"\" Tree/*").unwrap().is_empty());
    // The ten mailboxes in between were created with the others.
    assert_eq!(imap.imap_ok("LIST \"\" Renamed/*").unwrap().len(), wanted + 10);
    if is_long() {
        let more: Vec<String> = (0..100).map(|number| format!("CREATE More{number}")).collect();
        let answers = pipelined(&mut imap, &more);
        assert!(answers.iter().any(|answer| answer.starts_with("NO")), "{answers:?}");
    }
    check_memory(&mut server);
}

#[test]
fn message_and_envelope_are_accepted_up_to_their_limits() {
    let mut server = small_node(&["ann"]);
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    // A message that is announced as too large is refused before it is sent.
    smtp.expect(&format!("MAIL FROM:<s@x.example> SIZE={}", MESSAGE_BYTES + 1), "552").unwrap();
    smtp.expect("MAIL FROM:<s@x.example>", "250").unwrap();
    let recipients: String = (0..1000).map(|number| format!("RCPT TO:<ann+{number}@{DOMAIN}>\r\n")).collect();
    smtp.send(recipients.as_bytes()).unwrap();
    assert!((0..1000).all(|_| smtp.reply().unwrap().starts_with("250")));
    smtp.expect(&format!("RCPT TO:<ann+1000@{DOMAIN}>"), "452").unwrap();
    smtp.expect("DATA", "354").unwrap();
    assert!(smtp.send_data(b"Subject: many\r\n\r\nText\r\n").unwrap().starts_with("250"));
    let line = format!("{}\r\n", "x".repeat(76));
    let fields: String = (0..3000).map(|number| format!("X-Field-{number}: {line}")).collect();
    let parts = "--b\r\n\r\nx\r\n".repeat(10_000);
    let nested: String = (0..200)
        .map(|level| format!("Content-Type: multipart/mixed; boundary=b{level}\r\n\r\n--b{level}\r\n"))
        .collect();
    let large = line.repeat(MESSAGE_BYTES * 9 / 10 / line.len());
    let too_large = line.repeat(MESSAGE_BYTES * 11 / 10 / line.len());
    for (message, reply) in [
        (format!("Subject: fields\r\n{fields}\r\nText\r\n"), "250"),
        (format!("Subject: parts\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n{parts}--b--\r\n"), "250"),
        (format!("Subject: nested\r\n{nested}\r\nText\r\n"), "250"),
        (format!("Subject: large\r\n\r\n{large}"), "250"),
        (format!("Subject: too large\r\n\r\n{too_large}"), "552"),
    ] {
        smtp.expect("MAIL FROM:<s@x.example>", "250").unwrap();
        smtp.expect(&format!("RCPT TO:<{}>", address("ann")), "250").unwrap();
        smtp.expect("DATA", "354").unwrap();
        let answer = smtp.send_data(message.as_bytes()).unwrap();
        assert!(answer.starts_with(reply), "{}: {answer}", message.lines().next().unwrap());
    }
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    assert_eq!(imap.imap_ok("FETCH 1:* (ENVELOPE BODYSTRUCTURE)").unwrap().len(), 5);
    check_memory(&mut server);
}

#[test]
fn header_of_a_submitted_message_above_its_limit_is_refused() {
    let server = small_node(&["ann"]);
    let mut submission = Dialogue::submission(server.address("submission"), "ann").unwrap();
    for (kilobytes, reply) in [(100, "250"), (1100, "55")] {
        let field = format!("X-Field: {}\r\n", "x".repeat(1013));
        let text = format!("From: {}\r\n{}\r\nText\r\n", address("ann"), field.repeat(kilobytes));
        submission.expect(&format!("MAIL FROM:<{}>", address("ann")), "250").unwrap();
        submission.expect(&format!("RCPT TO:<{}>", address("ann")), "250").unwrap();
        submission.expect("DATA", "354").unwrap();
        let answer = submission.send_data(text.as_bytes()).unwrap();
        assert!(answer.starts_with(reply), "{kilobytes} KiB: {answer}");
    }
}

#[test]
fn imap_command_above_its_limit_is_refused_before_it_is_sent() {
    let mut server = small_node(&["ann"]);
    let mut client = Dialogue::connect(server.address("imap")).unwrap();
    client.line().unwrap();
    let refused = |answer: &str| answer.starts_with("NO") || answer.starts_with("BAD");
    assert!(refused(&client.imap_say("LOGIN {5000}").unwrap().1));
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let too_large = vec![b'x'; MESSAGE_BYTES + 1];
    assert!(refused(&imap.append("INBOX", &too_large).unwrap()));
    assert!(imap.append("INBOX", b"Subject: one\r\n\r\nText\r\n").unwrap().starts_with("OK"));
    imap.imap_ok("SELECT INBOX").unwrap();
    for (command, is_taken) in [
        (format!("SEARCH {}", "NOT SEEN ".repeat(900).trim_end()), true),
        (format!("SEARCH {}", "NOT SEEN ".repeat(2100).trim_end()), false),
        (format!("FETCH 1 ({})", "BODY.PEEK[1] ".repeat(20).trim_end()), true),
        (format!("FETCH 1 ({})", "BODY.PEEK[1] ".repeat(300).trim_end()), false),
        (format!("NOOP {}", "x".repeat(100_000)), false),
        ("NOOP".to_owned(), true),
    ] {
        let (_, answer) = imap.imap_say(&command).unwrap();
        assert_eq!(answer.starts_with("OK"), is_taken, "{:.40}: {answer}", command);
    }
    swell(&server);
    check_memory(&mut server);
}

/// Ten thousand bytes that decompress to ten million: a command that is much too long.
fn swell(server: &Server) {
    let script = "import base64, sys, zlib\npacker = zlib.compressobj(9, zlib.DEFLATED, -15)\n\
                  packed = packer.compress(b't NOOP ' + b'x' * 10_000_000 + b'\\r\\n') + packer.flush(zlib.Z_SYNC_FLUSH)\n\
                  sys.stdout.write(base64.b64encode(packed).decode())";
    let mut python = Command::new("python3");
    python.args(["-c", script]);
    let packed = STANDARD.decode(must(python, "").unwrap()).unwrap();
    assert!(packed.len() < 20_000);
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("COMPRESS DEFLATE").unwrap();
    imap.send(&packed).unwrap();
    // The response is compressed too.
    imap.bytes(1).unwrap();
}

#[test]
fn list_of_ten_thousand_members_is_accepted_and_a_larger_one_refused() {
    let mut server = small_node(&["ann"]);
    let api = server.api().unwrap();
    let members = |count: usize| -> Vec<String> { (0..count).map(|number| format!("m{number}@x.example")).collect() };
    let path = format!("/v1/lists/all@{DOMAIN}");
    let (status, answer) = api.request("PUT", &path, Some(&json!({ "members": members(10_001) }))).unwrap();
    assert_eq!(status, 422, "{answer}");
    let (status, answer) = api.request("PUT", &path, Some(&json!({ "members": members(10_000) }))).unwrap();
    assert!((200..300).contains(&status), "{answer}");
    let (status, _) = api.request("PUT", &path, Some(&json!({ "members": ["x".repeat(5 << 20)] }))).unwrap();
    assert_eq!(status, 413);
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    smtp.expect("MAIL FROM:<s@x.example>", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<all@{DOMAIN}>"), "250").unwrap();
    let aliases = if is_long() { 100_000 } else { 300 };
    for number in 0..aliases {
        let alias = json!({ "address": format!("a{number}@{DOMAIN}"), "target": address("ann") });
        assert_eq!(api.request("POST", "/v1/aliases", Some(&alias)).unwrap().0, 201);
    }
    let (_, listed) = api.request("GET", "/v1/aliases", None).unwrap();
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed.as_array().unwrap().len(), aliases);
    check_memory(&mut server);
}
