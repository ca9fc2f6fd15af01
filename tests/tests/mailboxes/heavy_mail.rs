//! Messages with 10,000 parts on a gateway without a store: they can be listed and searched, and clients that do not
//! read responses or that disconnect do not use much memory or CPU time.

use std::{
    fs,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    server::{Options, Server, must},
};

const MESSAGES: usize = 100;
/// Clients that request all structures and read no response.
const SILENT_CLIENTS: usize = 8;
/// Memory limit; with the structures that the first release stored and sent, each of these clients took 250 MB.
const MEMORY_KB_MAX: u64 = 250_000;
const PATIENCE: Duration = Duration::from_secs(90);

fn message(number: usize) -> String {
    let parts = "--b\r\n\r\nx\r\n".repeat(10_000);
    format!(
        "From: s@remote.example\r\nSubject: number {number}\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
         {parts}--b\r\n\r\nlast word\r\n--b--\r\n"
    )
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "timeout: {what}");
        sleep(Duration::from_millis(20));
    }
}

/// The sum of all values of a metric.
fn metric(server: &Server, name: &str) -> f64 {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "40", &format!("http://{}/metrics", server.address("admin"))]);
    let text = must(command, "").unwrap();
    let values = text.lines().filter(|line| line.starts_with(name)).filter_map(|line| line.rsplit_once(' '));
    values.map(|(_, value)| value.parse::<f64>().unwrap()).sum()
}

fn memory_kb_max(server: &Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.process_id())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[test]
fn mailbox_of_messages_with_10_000_parts_is_listed_and_searched_in_bounded_memory() {
    let store = Server::start_store(&["ann"]).unwrap();
    let options = Options { config: "[delivery]\nenabled = false\n".to_owned(), ..Options::default() };
    let mut gateway = store.start_gateway("gateway-1", options).unwrap();
    let mut imap = Dialogue::imap(gateway.address("imap"), "ann").unwrap();
    for number in 0..MESSAGES {
        assert!(imap.append("INBOX", message(number).as_bytes()).unwrap().starts_with("OK"));
    }
    imap.imap_ok("SELECT INBOX").unwrap();
    for item in ["ENVELOPE", "BODYSTRUCTURE"] {
        let lines = imap.imap_ok(&format!("FETCH 1:* {item}")).unwrap();
        assert_eq!(lines.iter().filter(|line| line.contains(item)).count(), MESSAGES, "{item}");
    }
    let found = imap.imap_ok("SEARCH BODY \"last word\" SUBJECT \"number 7\"").unwrap();
    assert_eq!(found, ["* SEARCH 8 71 72 73 74 75 76 77 78 79 80"]);

    let silent: Vec<Dialogue> = (0..SILENT_CLIENTS)
        .map(|_| {
            let mut client = Dialogue::imap(gateway.address("imap"), "ann").unwrap();
            client.imap_ok("SELECT INBOX").unwrap();
            client.send(b"x FETCH 1:* (BODYSTRUCTURE BODY)\r\n").unwrap();
            assert!(client.receives_within(PATIENCE).unwrap());
            client
        })
        .collect();
    let lines = imap.imap_ok("FETCH 1:* BODYSTRUCTURE").unwrap();
    assert_eq!(lines.len(), MESSAGES, "other clients are served meanwhile");
    assert!(memory_kb_max(&gateway) < MEMORY_KB_MAX, "{} KB", memory_kb_max(&gateway));
    drop(silent);

    // With this many messages a search does not end during the test.
    for _ in 0..7 {
        imap.imap_ok("COPY 1:* INBOX").unwrap();
    }
    let searched = || metric(&gateway, "securanet_imap_messages_searched_total");
    let lost = || metric(&gateway, "securanet_imap_sessions_total{end=\"lost\"}");
    wait_until("the clients that do not read are disconnected", || lost() >= SILENT_CLIENTS as f64);
    let (before, words) = (searched(), (0..60).map(|n| format!(" NOT BODY w{n}")).collect::<String>());
    imap.send(format!("x SEARCH{words}\r\n").as_bytes()).unwrap();
    wait_until("it searches", || searched() >= before + 3.0);
    drop(imap);
    wait_until("the search has ended with its client", || lost() > SILENT_CLIENTS as f64);
    assert!(searched() < before + 10_000.0, "the search read all messages");

    let mut imap = Dialogue::imap(gateway.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let before = searched();
    imap.send(format!("x SEARCH{words}\r\n").as_bytes()).unwrap();
    wait_until("it searches again", || searched() >= before + 3.0);
    gateway.terminate().unwrap();
    assert!(!gateway.log().contains("sessions aborted"), "the shutdown waited for a search:\n{}", gateway.log());
}
