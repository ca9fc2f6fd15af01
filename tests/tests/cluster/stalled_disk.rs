//! A disk that does not respond: no mail is acknowledged, reads continue, and a refused message that is sent again is
//! stored once.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    server::{Options, Server},
};

/// Duration of each thread's next sync: longer than a client waits for a commit (30 s) plus the time until the second
/// attempt.
const STALL_MICROS: u64 = 38_000_000;

fn message(id: &str) -> String {
    format!("Subject: x\r\nMessage-ID: <{id}@x.example>\r\n\r\nbody of {id}\r\n")
}

/// Runs the server; once the flag file exists, its syncs stall. strace is the server's parent, because some kernels let
/// only ancestors trace a process.
fn stalling(flag: &str) -> Vec<String> {
    let script = format!(
        "\"$@\" & server=$!; until [ -e {flag} ]; do sleep 0.05; done; exec strace -f -qq -o {flag}.trace -p $server \
         -e trace=fdatasync,fsync -e inject=fdatasync,fsync:delay_enter={STALL_MICROS}:when=1"
    );
    ["sh", "-c", &script, "sh"].map(str::to_owned).into()
}

/// Waits until strace has attached to every thread of the server.
fn wait_until_traced(server: &Server) {
    let start = Instant::now();
    let tasks = format!("/proc/{}/task", server.process_id());
    let traced = || {
        fs::read_dir(&tasks).unwrap().all(|task| {
            let status = fs::read_to_string(task.unwrap().path().join("status")).unwrap_or_default();
            !status.contains("TracerPid:\t0")
        })
    };
    while !traced() {
        assert!(start.elapsed() < Duration::from_secs(20), "strace cannot trace the server");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn mail_without_a_commit_is_refused_temporarily_and_stored_once() {
    let folder = tempfile::tempdir().unwrap();
    let flag = folder.path().join("stall");
    let options = Options { wrapper: stalling(&flag.display().to_string()), ..Options::default() };
    let server = Server::start_with(options, &["ann", "bob"]).unwrap();
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    assert!(smtp.deliver("s@x.example", &["ann"], &message("before")).unwrap().starts_with("250"));
    let mut reader = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let mut writer = Dialogue::imap(server.address("imap"), "bob").unwrap();
    fs::write(&flag, "").unwrap();
    wait_until_traced(&server);

    let refused = |reply: &str, begun: Instant, what: &str| {
        let took = begun.elapsed().as_secs();
        assert!((25..36).contains(&took), "reply to {what} after {took} s: {reply:?}");
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            let begun = Instant::now();
            let reply = smtp.deliver("s@x.example", &["ann"], &message("stalled")).unwrap();
            assert!(reply.starts_with("451 4.3.0"), "{reply}");
            refused(&reply, begun, "DATA");
        });
        scope.spawn(|| {
            let begun = Instant::now();
            let reply = writer.append("INBOX", message("appended").as_bytes()).unwrap();
            assert!(reply.starts_with("NO [UNAVAILABLE]"), "{reply}");
            refused(&reply, begun, "APPEND");
        });
        thread::sleep(Duration::from_secs(1));
        let begun = Instant::now();
        let selected = reader.imap_ok("SELECT INBOX").unwrap();
        assert!(selected.contains(&"* 1 EXISTS".to_owned()), "{selected:?}");
        assert!(reader.fetch_message(1).unwrap().ends_with(b"body of before\r\n"));
        assert!(begun.elapsed() < Duration::from_secs(5), "the read waited for the disk: {:?}", begun.elapsed());
    });

    // The sender tries again. Its first message may be in the log already.
    let reply = smtp.deliver("s@x.example", &["ann"], &message("stalled")).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    let lines = reader.imap_ok("NOOP").unwrap();
    assert!(lines.contains(&"* 2 EXISTS".to_owned()), "{lines:?}");
    assert!(reader.fetch_message(2).unwrap().ends_with(b"body of stalled\r\n"));
    assert!(server.cli(&["scrub"], "").unwrap().contains(" 0 findings"));
}
