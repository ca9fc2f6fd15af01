//! COPY of a mailbox into itself doubles it each time without using quota. A node with little memory must survive this,
//! serve other accounts meanwhile, and start again with the entries in its log.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    server::{Options, Server},
};

/// Data memory that the node may reserve (RLIMIT_DATA, which any user may lower).
const MEMORY_BYTES: u64 = 1024 * 1024 * 1024;
/// A copy of a million messages takes minutes.
const PATIENCE: Duration = Duration::from_secs(900);
/// Several times more than a COPY that is a single log entry.
const MESSAGES: u64 = 32_768;

/// A client of another account that changes a flag again and again until `stop` is set; returns the longest response
/// time.
fn bystander(server: &Server, stop: Arc<AtomicBool>) -> thread::JoinHandle<Duration> {
    let mut imap = Dialogue::imap(server.address("imap"), "bob").unwrap();
    thread::spawn(move || {
        let mut longest = Duration::ZERO;
        while !stop.load(Ordering::SeqCst) {
            let asked = Instant::now();
            assert!(imap.append("INBOX", b"Subject: small\r\n\r\nx\r\n").unwrap().starts_with("OK"));
            longest = longest.max(asked.elapsed());
            thread::sleep(Duration::from_millis(20));
        }
        longest
    })
}

fn messages(imap: &mut Dialogue) -> u64 {
    status(&imap.imap_ok("STATUS INBOX (MESSAGES)").unwrap(), "MESSAGES")
}

#[test]
fn mailbox_doubled_by_copy_does_not_stop_its_node() {
    let wanted = if std::env::var_os("SECURANET_LONG_TESTS").is_some() { u64::MAX } else { MESSAGES };
    let config = "[delivery]\nenabled = false\n[store]\ncache_bytes = 16777216\ntransit_memory_bytes_max = 104857600\n";
    let wrapper = vec!["prlimit".to_owned(), format!("--data={MEMORY_BYTES}")];
    let options = Options { config: config.to_owned(), wrapper, ..Options::default() };
    let mut server = Server::start_with(options, &["ann", "bob"]).unwrap();
    let mut imap = Dialogue::imap_within(server.address("imap"), "ann", PATIENCE).unwrap();
    imap.append("INBOX", b"Subject: one\r\n\r\nx\r\n").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let bob = bystander(&server, stop.clone());
    let mut expected = 1;
    while expected < wanted {
        let (_, tagged) = imap.imap_say("COPY 1:* INBOX").unwrap();
        if !tagged.starts_with("OK") {
            assert!(tagged.starts_with("NO [LIMIT]"), "{tagged}");
            break;
        }
        expected *= 2;
    }
    stop.store(true, Ordering::SeqCst);
    let longest = bob.join().unwrap();
    eprintln!("{expected} messages; longest response time for another account {longest:?}");
    assert_eq!(messages(&mut imap), expected, "a COPY copies all messages or none");
    imap.imap_ok("MOVE 1:* Archive").unwrap();
    server.kill();
    server.restart().unwrap();
    let mut imap = Dialogue::imap_within(server.address("imap"), "ann", PATIENCE).unwrap();
    assert_eq!(messages(&mut imap), 0);
    imap.imap_ok("SELECT Archive").unwrap();
    assert_eq!(status(&imap.imap_ok("STATUS Archive (MESSAGES)").unwrap(), "MESSAGES"), expected);
}
