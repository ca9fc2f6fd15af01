//! The backup and restore of `directory_copy.md`: no number that a client has seen is assigned again (promise P3).

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use securanet_tests::{
    contacts::{self, between},
    dialogue::Dialogue,
    old_data::FIXTURES,
    probes::wait_until,
    server::{Options, Server, must},
};

const PAGE: &str = include_str!("../../../node/src/manual/directory_copy.md");

/// Runs the commands of the page's first (0) or second (1) block, with the folders of this server.
fn follow_page(server: &mut Server, block: usize) {
    let folder = server.folder().display().to_string();
    for line in between(PAGE, "```sh\n", "```")[block].lines() {
        match line.strip_prefix("sudo -u securanet securanet ") {
            Some(words) => drop(server.command(words).unwrap()),
            None if line == "systemctl stop securanet" => server.terminate().unwrap(),
            None if line == "systemctl start securanet" => server.restart().unwrap(),
            None => {
                let line = line.replace("/var/lib/securanet", "data").replace("/backup/securanet", "backup");
                assert!(!line.contains(" /"), "a path outside of the test's folder: {line}");
                let mut shell = Command::new("sh");
                shell.current_dir(&folder).args(["-c", &line]);
                must(shell, "").unwrap();
            }
        }
    }
}

/// Delivers a message and creates a mailbox; returns the numbers that clients get for them.
fn new_numbers(server: &Server, subject: &str) -> BTreeMap<&'static str, String> {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let message = format!("From: s@remote.example\r\nSubject: {subject}\r\n\r\ntext\r\n");
    let reply = smtp.deliver("s@remote.example", &["ann"], &message).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok(&format!("CREATE {subject}")).unwrap();
    let status = imap.imap_ok(&format!("STATUS {subject} (MAILBOXID)")).unwrap().concat();
    let selected = imap.imap_ok("SELECT INBOX").unwrap().concat();
    let fetched = imap.imap_ok("FETCH * (EMAILID MODSEQ)").unwrap().concat();
    let mut pop3 = Dialogue::pop3(server.address("pop3"), "ann").unwrap();
    let count = pop3.pop3_ok("STAT").unwrap().split_whitespace().nth(1).unwrap().to_owned();
    let unique_id = pop3.pop3_ok(&format!("UIDL {count}")).unwrap().split_whitespace().last().unwrap().to_owned();
    BTreeMap::from([
        ("UIDVALIDITY", between(&selected, "UIDVALIDITY ", "]").remove(0)),
        ("MAILBOXID", between(&status, "MAILBOXID (", ")").remove(0)),
        ("EMAILID", between(&fetched, "EMAILID (", ")").remove(0)),
        ("MODSEQ", between(&fetched, "MODSEQ (", ")").remove(0)),
        ("UIDL", unique_id),
    ])
}

/// Stores a card in the first personal address book; returns the book's sync token.
fn new_sync_token(server: &Server, name: &str) -> String {
    let client = contacts::Client::new(server, "ann");
    let book = format!("{}contacts/", client.home().unwrap());
    client
        .expect(201, &format!("PUT {book}{name}.vcf"), &["Content-Type: text/vcard"], &contacts::card(name, name, ""))
        .unwrap();
    client.find(&book, 0, "<d:sync-token/>").unwrap().elements("d:sync-token").remove(0)
}

#[test]
fn no_restore_of_a_backup_repeats_a_number() {
    let mut server = contacts::start(&["ann"]).unwrap();
    new_numbers(&server, "saved");
    new_sync_token(&server, "saved");
    follow_page(&mut server, 0);
    let mut seen = Vec::new();
    for round in ["lost", "first", "second"] {
        if !seen.is_empty() {
            follow_page(&mut server, 1);
        }
        let mut numbers = new_numbers(&server, round);
        numbers.insert("sync token", new_sync_token(&server, round));
        seen.push(numbers);
    }
    for (earlier, later) in [(0, 1), (0, 2), (1, 2)] {
        for (name, value) in &seen[later] {
            assert_ne!(value, &seen[earlier][name], "{name}: {seen:#?}");
        }
        for name in ["UIDVALIDITY", "MODSEQ"] {
            let number = |round: usize| seen[round][name].parse::<u64>().unwrap();
            assert!(number(later) > number(earlier), "{name}: {seen:#?}");
        }
    }
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    assert!(imap.imap_ok("SELECT INBOX").unwrap().concat().contains("* 2 EXISTS"));
    assert!(String::from_utf8(imap.fetch_message(1).unwrap()).unwrap().contains("Subject: saved"));
}

#[test]
fn member_is_restored_only_if_no_other_store_has_the_data() {
    let mut a = Server::create_cluster("a", &["ann"]).unwrap();
    follow_page(&mut a, 0);
    let lost = new_numbers(&a, "lost");
    follow_page(&mut a, 1);
    assert_ne!(new_numbers(&a, "new")["UIDVALIDITY"], lost["UIDVALIDITY"]);

    a.terminate().unwrap();
    let printed = a.command("group recover --restored").unwrap();
    assert!(printed.contains("Stores that joined after the backup are unknown here"), "{printed}");
    a.restart().unwrap();

    let mut b = Server::member("b", Options::default()).unwrap();
    a.add_node(&mut b).unwrap();
    a.terminate().unwrap();
    let before = fs::read(a.folder().join("data/cluster/nodes.json")).unwrap();
    // While a busy store does not respond in time, the command fails too: it has no consent to remove it.
    wait_until("the other store responds, and the restore is refused", || {
        let refused = a.command("group recover --restored").unwrap_err().to_string();
        refused.contains("restored from a backup, and other stores have the data")
    });
    assert_eq!(fs::read(a.folder().join("data/cluster/nodes.json")).unwrap(), before);
}

#[test]
fn backup_below_level_7_keeps_its_level_and_its_numbers_jump() {
    let archive = format!("{FIXTURES}/release-2/data.tar.gz");
    let mut server = Server::start_on(Path::new(&archive)).unwrap();
    let lost = new_numbers(&server, "lost");
    server.kill();
    let data = server.folder().join("data");
    fs::remove_dir_all(&data).unwrap();
    let mut unpack = Command::new("tar");
    unpack.args(["-xzf", archive.as_str(), "-C"]).arg(server.folder());
    must(unpack, "").unwrap();
    let before = fs::read(data.join("node.json")).unwrap();
    server.command("group recover --restored").unwrap();
    assert_eq!(fs::read(data.join("node.json")).unwrap(), before, "the older release can still open it");

    server.restart().unwrap();
    let new = new_numbers(&server, "new");
    for (name, value) in &new {
        assert_ne!(value, &lost[name], "{name}");
    }
    let modseq: u64 = new["MODSEQ"].parse().unwrap();
    assert_eq!(modseq >> 32, 1, "the fixed jump, which the older release can apply");
}
