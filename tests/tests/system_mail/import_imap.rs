//! `securanet import ACCOUNT --imap` copies an account from a real Dovecot, over connections that break and in spite of
//! interruptions. `SECURANET_IMPORT_MESSAGES` sets the number of messages.

use std::{
    collections::BTreeMap,
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
    thread::sleep,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    server::{Server, address, binary},
};
use tempfile::TempDir;

/// Includes the first download of Dovecot.
const PATIENCE: Duration = Duration::from_secs(180);
/// Bytes that a breaking connection passes on.
const BREAK_AFTER_BYTES: usize = 60_000;

/// Debian's Dovecot, unpacked but not installed; ended when dropped.
struct Dovecot {
    child: Child,
    folder: TempDir,
    imap: SocketAddr,
}

impl Dovecot {
    fn start() -> Self {
        let folder = tempfile::Builder::new().prefix("securanet-dovecot-").tempdir().unwrap();
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o711)).unwrap();
        let ports = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let [lmtp, imap] = ports.map(|port| port.local_addr().unwrap());
        let child = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("rivals/dovecot"))
            .arg(folder.path())
            .args([lmtp.port().to_string(), imap.port().to_string(), "maildir:~/mail".to_owned()])
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let mut dovecot = Self { child, folder, imap };
        let start = Instant::now();
        while Dialogue::connect(imap).and_then(|mut dialogue| dialogue.line()).is_err() {
            assert!(start.elapsed() < PATIENCE && dovecot.child.try_wait().unwrap().is_none(), "{}", dovecot.log());
            sleep(Duration::from_millis(100));
        }
        dovecot
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    fn session(&self) -> Dialogue {
        let mut session = Dialogue::connect(self.imap).unwrap();
        session.line().unwrap();
        session.imap_ok("LOGIN ann secret").unwrap();
        session
    }
}

impl Drop for Dovecot {
    fn drop(&mut self) {
        Command::new("kill").args(["-TERM", &self.child.id().to_string()]).status().ok();
        self.child.wait().ok();
    }
}

/// Passes connections on to a server, and breaks the first ones.
fn breaking_relay(to: SocketAddr, breaks: usize) -> SocketAddr {
    static LEFT: AtomicUsize = AtomicUsize::new(0);
    LEFT.store(breaks, Ordering::SeqCst);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let at = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let (mut client, mut server) = (client.unwrap(), TcpStream::connect(to).unwrap());
            let (mut commands, mut sink) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut commands, &mut sink));
            std::thread::spawn(move || {
                let (mut buffer, mut passed) = (vec![0; 4096], 0);
                while let Ok(count @ 1..) = server.read(&mut buffer) {
                    passed += count;
                    let breaks = passed > BREAK_AFTER_BYTES
                        && LEFT.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok();
                    if breaks || client.write_all(&buffer[..count]).is_err() {
                        break;
                    }
                }
                client.shutdown(Shutdown::Both).ok();
                server.shutdown(Shutdown::Both).ok();
            });
        }
    });
    at
}

fn message(number: usize) -> String {
    // Some are the same, and one is large.
    let subject = if number.is_multiple_of(50) { 0 } else { number };
    let body = if number == 7 { "0123456789abcdef\r\n".repeat(100_000) } else { "x\r\n".repeat(subject % 40) };
    format!("Subject: {subject}\r\nFrom: w@remote.example\r\n\r\n{body}")
}

/// Appends messages to a folder in one command.
fn append(session: &mut Dialogue, folder: &str, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let flags = ["", "\\Seen", "\\Flagged \\Seen $Forwarded", "work"][number % 4];
        let text = message(number);
        let options = format!("{folder} ({flags}) \"{:02}-Mar-2021 0{}:30:00 +0100\"", number % 28 + 1, number % 10);
        session.send(format!("x APPEND {options} {{{}+}}\r\n{text}\r\n", text.len()).as_bytes()).unwrap();
        let (_, tagged) = session.imap_until("x").unwrap();
        assert!(tagged.starts_with("OK"), "{tagged}");
    }
}

/// All messages of a folder in order, without their UIDs: date, flags and content.
fn content(session: &mut Dialogue, folder: &str) -> Vec<String> {
    session.imap_ok(&format!("EXAMINE {folder}")).unwrap();
    if status(&session.imap_ok(&format!("STATUS {folder} (MESSAGES)")).unwrap(), "MESSAGES") == 0 {
        return Vec::new();
    }
    let mut rows = Vec::new();
    for item in ["INTERNALDATE", "FLAGS", "BODY.PEEK[]"] {
        let lines = session.imap_ok(&format!("FETCH 1:* ({item})")).unwrap();
        let lines = lines.into_iter().filter(|line| line.contains(" FETCH ("));
        for (at, line) in lines.enumerate() {
            let (_, told) = line.split_once(" FETCH (").unwrap();
            let mut words: Vec<&str> = told.split([' ', '(', ')']).filter(|word| *word != "\\Recent").collect();
            if item == "FLAGS" {
                words.sort_unstable();
            }
            words.retain(|word| !word.is_empty() || item == "BODY.PEEK[]");
            if rows.len() == at {
                rows.push(String::new());
            }
            // Dovecot writes the day with a zero, and we with a blank.
            rows[at] += &words.join(" ").replace("INTERNALDATE \" ", "INTERNALDATE \"0");
        }
    }
    rows
}

struct Import<'s> {
    server: &'s Server,
    from: SocketAddr,
}

impl Import<'_> {
    fn start(&self) -> Child {
        let from = self.from.to_string();
        let mut child = Command::new(binary())
            .args(["import", &address("ann"), "--imap", &from, "--user", "ann", "--config"])
            .arg(self.server.config())
            .env("XDG_STATE_HOME", self.server.folder())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(b"secret\n").unwrap();
        child
    }

    /// Runs to the end; returns what is printed.
    fn complete(&self) -> String {
        let output = self.start().wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        text
    }
}

#[test]
fn account_is_copied_completely_although_connections_break_and_the_import_is_killed_twice() {
    let count = std::env::var("SECURANET_IMPORT_MESSAGES").map_or(300, |text| text.parse().unwrap());
    let (dovecot, server) = (Dovecot::start(), Server::start(&["ann"]).unwrap());
    let mut there = dovecot.session();
    for folder in ["Work", "Work.Old", "B&APw-cher", "\"Sent Items\"", "Empty", "\"50_ off\""] {
        there.imap_ok(&format!("CREATE {folder}")).unwrap();
    }
    for folder in ["INBOX", "Work.Old", "\"Sent Items\""] {
        there.imap_ok(&format!("SUBSCRIBE {folder}")).unwrap();
    }
    append(&mut there, "INBOX", 0..count * 2 / 3);
    append(&mut there, "Work.Old", 0..count / 4);
    append(&mut there, "\"Sent Items\"", 0..count - count * 2 / 3 - count / 4);
    let import = Import { server: &server, from: breaking_relay(dovecot.imap, 2) };
    let mut here = Dialogue::imap(server.address("imap"), "ann").unwrap();
    for (round, share) in [(1, count / 5), (2, count / 2)] {
        let mut running = import.start();
        let start = Instant::now();
        while status(&here.imap_ok("STATUS INBOX (MESSAGES)").unwrap(), "MESSAGES") < share as u64 {
            assert!(start.elapsed() < PATIENCE, "no progress in round {round}");
            assert!(running.try_wait().unwrap().is_none(), "{}", import.complete());
            sleep(Duration::from_millis(20));
        }
        running.kill().unwrap();
        running.wait().unwrap();
        append(&mut there, "INBOX", round * 100_000..round * 100_000 + 10);
    }
    there.imap_ok("SELECT INBOX").unwrap();
    there.imap_ok("STORE 1:5 +FLAGS (\\Answered)").unwrap();
    let told = import.complete();
    assert!(told.contains(", 0 refused"), "{told}");

    let mailboxes = BTreeMap::from([
        ("INBOX", "INBOX"),
        ("Work", "Work"),
        ("Work.Old", "Work/Old"),
        ("B&APw-cher", "B&APw-cher"),
        ("\"Sent Items\"", "Sent"),
        ("Empty", "Empty"),
    ]);
    for (folder, mailbox) in &mailboxes {
        let (original, copy) = (content(&mut there, folder), content(&mut here, mailbox));
        assert_eq!(original.len(), copy.len(), "{folder}");
        for (number, (original, copy)) in original.iter().zip(&copy).enumerate() {
            assert!(original == copy, "{folder}, message {number}: {original:.300} became {copy:.300}");
        }
    }
    let subscribed = here.imap_ok("LSUB \"\" \"*\"").unwrap().join("\n");
    assert!(subscribed.contains("Work/Old") && !subscribed.contains("Empty"), "{subscribed}");

    let again = import.complete();
    assert!(again.starts_with("0 imported"), "{again}");
    // On another machine nothing is known of the first import.
    for entry in fs::read_dir(server.folder().join("securanet")).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    let again = import.complete();
    assert!(again.starts_with("0 imported"), "{again}");
}
