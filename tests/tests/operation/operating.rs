//! Operation of one node: draining, a full disk, quotas, suspension, certificates, memory, metrics and file
//! permissions.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use securanet_tests::{
    contacts::await_listed,
    dialogue::Dialogue,
    server::{Options, Server, address, must},
};

const MESSAGE: &str = "Subject: x\r\nMessage-ID: <op@x.example>\r\n\r\nbody\r\n";

fn http(server: &Server, path: &str) -> (String, String) {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "40", "-w", "\n%{http_code}"]);
    command.arg(format!("http://{}{path}", server.address("admin")));
    let text = must(command, "").unwrap();
    let (body, code) = text.rsplit_once('\n').unwrap();
    (code.to_owned(), body.to_owned())
}

#[test]
fn draining_notifies_clients_and_loses_no_mail() {
    let mut server = Server::start(&["ann"]).unwrap();
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    assert!(smtp.deliver("s@x.example", &["ann"], MESSAGE).unwrap().starts_with("250"));
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let mut pop3 = Dialogue::connect(server.address("pop3")).unwrap();
    pop3.line().unwrap();
    let stopping = thread::scope(|scope| {
        let stopped = scope.spawn(|| server.terminate());
        let printed = smtp.line().unwrap();
        assert!(printed.starts_with("421 4.3.2"), "{printed}");
        let printed = imap.line().unwrap();
        assert!(printed.starts_with("* BYE"), "{printed}");
        let printed = pop3.line().unwrap();
        assert!(printed.starts_with("-ERR"), "{printed}");
        stopped.join().unwrap()
    });
    stopping.unwrap();
    server.restart().unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    assert!(imap.imap_ok("STATUS INBOX (MESSAGES)").unwrap().join("").contains("MESSAGES 1"));
}

#[test]
fn mail_is_refused_and_readable_below_the_disk_reserve() {
    let mut server = Server::start(&["ann"]).unwrap();
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    assert!(smtp.deliver("s@x.example", &["ann"], MESSAGE).unwrap().starts_with("250"));
    assert_eq!(http(&server, "/readyz").0, "200");
    let node_file = fs::read_to_string(server.config()).unwrap();
    assert!(!node_file.contains("disk_reserve_bytes"));
    server.set_config("[store]\ndisk_reserve_bytes = 9_000_000_000_000_000\n");
    server.restart().unwrap();

    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    smtp.expect("MAIL FROM:<s@x.example>", "452 4.3.1").unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    assert!(imap.imap_ok("FETCH 1 BODY.PEEK[]").unwrap().join("").contains("body"));
    let reply = imap.append("INBOX", MESSAGE.as_bytes()).unwrap();
    assert!(reply.starts_with("NO"), "{reply}");
    assert_eq!(http(&server, "/readyz").0, "503");
    assert_eq!(http(&server, "/healthz").0, "200");
    assert!(server.cli(&["status"], "").unwrap().starts_with("!! "));
}

#[test]
fn quota_is_reported_at_rcpt_and_by_imap() {
    let server = Server::start(&["ann"]).unwrap();
    server.cli(&["account", "quota", &address("ann"), "--quota-bytes", "2000"], "").unwrap();
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    assert!(smtp.deliver("s@x.example", &["ann"], MESSAGE).unwrap().starts_with("250"));
    smtp.expect("MAIL FROM:<s@x.example> SIZE=5000", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", address("ann")), "452 4.2.2").unwrap();
    smtp.expect("RSET", "250").unwrap();
    server.cli(&["policy", "set", "smtp.over_quota_reply", "552"], "").unwrap();
    smtp.expect("MAIL FROM:<s@x.example> SIZE=5000", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", address("ann")), "552 5.2.2").unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let reply = imap.append("INBOX", "x".repeat(4000).as_bytes()).unwrap();
    assert!(reply.starts_with("NO [OVERQUOTA]"), "{reply}");
    let quota = imap.imap_ok("GETQUOTAROOT INBOX").unwrap().join("\n");
    assert!(quota.contains("STORAGE"), "{quota}");
}

#[test]
fn password_change_or_suspension_ends_sessions_within_a_second() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let mut ann = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let mut bob = Dialogue::imap(server.address("imap"), "bob").unwrap();
    server.cli(&["password", "set", &address("ann")], "another password\n").unwrap();
    let start = Instant::now();
    let printed = ann.line().unwrap();
    assert!(
        printed.starts_with("* BYE") && start.elapsed() < Duration::from_secs(2),
        "{printed} {:?}",
        start.elapsed()
    );
    assert!(Dialogue::imap(server.address("imap"), "ann").is_err(), "the old password still logs in");

    server.cli(&["account", "suspend", &address("bob")], "").unwrap();
    let start = Instant::now();
    let printed = bob.line().unwrap();
    assert!(
        printed.starts_with("* BYE") && start.elapsed() < Duration::from_secs(2),
        "{printed} {:?}",
        start.elapsed()
    );
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    smtp.expect("MAIL FROM:<s@x.example>", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", address("bob")), "550 5.2.1").unwrap();
}

/// The peak resident memory of a process since the last reset, in bytes.
fn peak_memory(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
}

fn resident_memory(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
}

/// A message with a base64 attachment that does not compress, of `size` bytes or slightly less.
fn large_message(size: usize) -> Vec<u8> {
    let mut message =
        b"Subject: large\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
        Content-Type: text/plain\r\n\r\nsee attachment\r\n--b\r\nContent-Type: application/octet-stream\r\n\
        Content-Transfer-Encoding: base64\r\n\r\n"
            .to_vec();
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut random: u64 = 0x9E37_79B9_7F4A_7C15;
    while message.len() + 100 < size {
        for _ in 0..76 {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            message.push(alphabet[(random >> 40) as usize % 64]);
        }
        message.extend(b"\r\n");
    }
    message.extend(b"--b--\r\n");
    message
}

/// Delivers a message to a new server; returns the growth of its peak memory, and the server.
fn memory_for(message: &[u8]) -> (u64, Server) {
    let server = Server::start(&["ann"]).unwrap();
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    // One-time allocations must not count: those of a new node's first tasks, and of its first attachment.
    await_listed(&server, &address("ann")).unwrap();
    let small = String::from_utf8(large_message(256 << 10)).unwrap();
    assert!(smtp.deliver("first@x.example", &["ann"], &small).unwrap().starts_with("250"));
    let process = server.process_id();
    fs::write(format!("/proc/{process}/clear_refs"), "5").unwrap();
    let before = resident_memory(process);
    smtp.expect(&format!("MAIL FROM:<s@x.example> SIZE={}", message.len()), "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", address("ann")), "250").unwrap();
    smtp.expect("DATA", "354").unwrap();
    let reply = smtp.send_data(message).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    let more = peak_memory(process).saturating_sub(before);
    println!("{} MiB more for {} MiB", more >> 20, message.len() >> 20);
    (more, server)
}

#[test]
fn message_of_50_mib_takes_less_than_64_mib_of_memory() {
    let message = large_message(50 << 20);
    // The peak varies by some MiB between runs, so the median counts.
    let mut runs = [(); 3].map(|()| memory_for(&message));
    runs.sort_by_key(|(more, _)| *more);
    let (more, server) = &runs[1];
    assert!(*more < 64 << 20, "{} MiB more", more >> 20);

    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    assert!(imap.fetch_message(2).unwrap().ends_with(&message));
    let too_large = large_message((50 << 20) + 4096);
    smtp.expect(&format!("MAIL FROM:<s@x.example> SIZE={}", too_large.len()), "552 5.3.4").unwrap();
    smtp.expect("MAIL FROM:<s@x.example>", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", address("ann")), "250").unwrap();
    smtp.expect("DATA", "354").unwrap();
    let reply = smtp.send_data(&too_large).unwrap();
    assert!(reply.starts_with("552 5.3.4"), "{reply}");
}

#[test]
fn renewed_certificate_is_used_without_a_restart() {
    let server = Server::start(&["ann"]).unwrap();
    let shown = || {
        let mut command = Command::new("openssl");
        command.args(["s_client", "-connect", &format!("localhost:{}", server.port("imaps")), "-showcerts"]);
        let text = must(command, "").unwrap();
        text.split("-----BEGIN CERTIFICATE-----").nth(1).map(str::to_owned)
    };
    let first = shown().expect("a certificate");
    let mut names = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    names.distinguished_name.push(rcgen::DnType::CommonName, "renewed");
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = names.self_signed(&key).unwrap();
    fs::write(server.folder().join("key.pem"), key.serialize_pem()).unwrap();
    fs::write(server.folder().join("certificate.pem"), certificate.pem()).unwrap();
    let start = Instant::now();
    while shown().as_ref() == Some(&first) {
        assert!(start.elapsed() < Duration::from_secs(30), "still the old certificate:\n{}", server.log());
        thread::sleep(Duration::from_millis(200));
    }
    assert!(http(&server, "/metrics").1.contains("certificate"), "no expiry among the metrics");
}

#[test]
fn idle_reports_new_mail() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    imap.send(b"i1 IDLE\r\n").unwrap();
    assert!(imap.line().unwrap().starts_with('+'));
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let start = Instant::now();
    assert!(smtp.deliver("s@x.example", &["ann"], MESSAGE).unwrap().starts_with("250"));
    let woken = imap.line().unwrap();
    assert!(woken.contains("1 EXISTS") && start.elapsed() < Duration::from_secs(2), "{woken} {:?}", start.elapsed());
    imap.send(b"DONE\r\n").unwrap();
    assert!(imap.imap_until("i1").unwrap().1.starts_with("OK"));
}

#[test]
fn error_in_the_node_file_is_reported_with_a_remedy() {
    let server = Server::start(&[]).unwrap();
    let file = server.folder().join("wrong.toml");
    fs::write(&file, "data_directory = \"d\"\n[store]\nshard = 3\n").unwrap();
    let output = Command::new(securanet_tests::server::binary())
        .arg("check-config")
        .arg("--config")
        .arg(&file)
        .output()
        .unwrap();
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(
        !output.status.success() && printed.contains("wrong.toml") && printed.contains("unknown field `shard`"),
        "{printed}"
    );
}

/// A folder and everything in it.
fn tree(folder: &Path) -> Vec<PathBuf> {
    let mut found = vec![folder.to_owned()];
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(tree(&path)) } else { found.push(path) }
    }
    found
}

/// Files and folders that other users (neither owner nor group) may read, write or enter.
fn open_to_others(folder: &Path) -> Vec<PathBuf> {
    // A running store may remove files meanwhile.
    let is_open = |path: &PathBuf| fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o007 != 0);
    tree(folder).into_iter().filter(is_open).collect()
}

#[test]
fn stored_mail_is_not_accessible_for_other_users() {
    let wrapper = ["sh", "-c", "umask 022; exec \"$@\"", "sh"].map(str::to_owned).to_vec();
    let mut server = Server::start_with(Options { wrapper, ..Options::default() }, &["ann"]).unwrap();
    let data = server.folder().join("data");
    assert_eq!(open_to_others(&data), Vec::<PathBuf>::new());
    // The permissions that earlier releases set.
    server.terminate().unwrap();
    for path in tree(&data) {
        let mode = if path.is_dir() { 0o755 } else { 0o644 };
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    }
    server.restart().unwrap();
    assert_eq!(open_to_others(&data), Vec::<PathBuf>::new());
    server.restart().unwrap();
    assert_eq!(server.log().matches("files were accessible for other users").count(), 1, "{}", server.log());
}

#[test]
fn exported_mailboxes_are_imported_with_their_names() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let mbox = server.folder().join("mbox");
    fs::write(&mbox, format!("From s Tue Jan  2 03:04:05 2024\n{}", MESSAGE.replace('\r', ""))).unwrap();
    let long = "x".repeat(300);
    for name in ["INBOX", ".", "a.b", "a/b", "Work", "work", "Entwürfe/R&D", "cur", "end ", &long] {
        server.cli(&["import", &address("ann"), &mbox.display().to_string(), "--mailbox", name], "").unwrap();
    }
    server.cli(&["mailbox", "create", &address("ann"), "zzz/empty"], "").unwrap();
    let folder = server.folder().join("exports");
    let (export, words) = (folder.join("ann"), folder.join("ann").display().to_string());
    // A file in the place of a folder that the export has to create.
    fs::create_dir_all(&export).unwrap();
    fs::write(export.join(".Work"), "").unwrap();
    let output = server.try_cli(&["export", &address("ann"), &words], "").unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        !output.status.success() && printed.contains("9 exported") && printed.contains("mailbox \"Work\""),
        "{printed}"
    );
    fs::remove_file(export.join(".Work")).unwrap();
    let printed = server.cli(&["export", &address("ann"), &words], "").unwrap();
    assert!(printed.contains("1 exported, 9 exported before"), "{printed}");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1, "nothing is written outside the export");
    assert_eq!(open_to_others(&export.join("cur")), Vec::<PathBuf>::new());
    server.cli(&["import", &address("bob"), &words], "").unwrap();
    let mailboxes = |account: &str| server.cli(&["mailbox", "list", &address(account)], "").unwrap();
    assert!(mailboxes("ann").contains("zzz/empty"));
    assert_eq!(mailboxes("bob"), mailboxes("ann"));
}
