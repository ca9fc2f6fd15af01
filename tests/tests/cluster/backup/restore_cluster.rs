//! `securanet backup restore-cluster`: numbers, outbound mail, nodes, interruptions, and backups of earlier releases.

use std::{collections::BTreeSet, fs, path::Path, process::Stdio, sync::Arc, thread::sleep, time::Duration};

use securanet_backup::{BackupKey, destination::Directory, read::Repository};
use securanet_tests::{
    backups::Backups,
    contacts::{self, between},
    dialogue::Dialogue,
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    old_data::{FIXTURES, check_restored},
    probes::wait_until,
    release::{Fixture, run_commands},
    server::{Options, Server, must},
};

const PATIENCE: Duration = Duration::from_secs(60);

fn with(config: String) -> Options {
    Options { config, ..Options::default() }
}

fn deliver(server: &Server, subject: &str) {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let message = format!("From: s@remote.example\r\nSubject: {subject}\r\n\r\n{}", "a line of text\r\n".repeat(3000));
    let reply = smtp.deliver("s@remote.example", &["ann"], &message).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

/// The response to the last of these commands of ann.
fn response(server: &Server, commands: &[&str]) -> Vec<String> {
    run_commands(server, "ann", commands).unwrap().pop().unwrap().answer
}

/// A server whose backup has one message.
fn backed_up(backups: &Backups) -> Server {
    let server = Server::start_with(with(backups.section("a")), &["ann"]).unwrap();
    deliver(&server, "saved");
    server.command("backup run").unwrap();
    server
}

#[test]
fn two_restores_repeat_no_number_and_pop3_ids_stay() {
    let backups = Backups::in_directory().unwrap();
    let mut original = backed_up(&backups);
    let saved = response(&original, &["UIDL"]);
    original.terminate().unwrap();
    original.set_config("");
    let mut servers = vec![original];
    // One right after the other, which may be within a second.
    for _ in 0..2 {
        let server = Server::prepare(Options::default()).unwrap();
        must(backups.restore_command(&server, "latest").unwrap(), "").unwrap();
        servers.push(server);
    }
    let mut seen = BTreeSet::new();
    for server in &mut servers {
        server.restart().unwrap();
        assert_eq!(response(server, &["UIDL"]), saved);
        deliver(server, "new");
        let mut numbers = response(server, &["LIST \"\" * RETURN (STATUS (UIDVALIDITY))"]);
        numbers.retain(|line| line.contains("UIDVALIDITY"));
        assert!(numbers.len() > 1, "{numbers:?}");
        let fetched = response(server, &["EXAMINE INBOX", "FETCH 2 (EMAILID)"]).concat();
        numbers.push(between(&fetched, "EMAILID (", ")").remove(0));
        for number in numbers {
            assert!(seen.insert(number.clone()), "{number} is repeated");
        }
    }
}

fn submit(server: &Server, id: &str) {
    let mut smtp = Dialogue::submission(server.address("submission"), "ann").unwrap();
    smtp.submit("ann", "bob@mock.example", id).unwrap();
}

#[test]
fn restored_cluster_sends_nothing_old_and_admits_only_new_nodes() {
    let backups = Backups::in_directory().unwrap();
    let remote = MockSmtpServer::start(|_| Behaviour::Hang(Stage::Dot, Duration::from_secs(300)));
    let mut a = Server::member("a", with(format!("{}{}", remote.route(), backups.section("a")))).unwrap();
    a.command("create-cluster").unwrap();
    a.restart().unwrap();
    a.add_accounts(&["ann", "bob"]).unwrap();
    let old = a.start_gateway("old", with("[delivery]\nenabled = false\n".to_owned())).unwrap();
    let mut old_store = Server::member("a2", with("[delivery]\nenabled = false\n".to_owned())).unwrap();
    a.add_node(&mut old_store).unwrap();
    let token = a.command("node token").unwrap();
    submit(&a, "old@test.example");
    remote.await_received(1, PATIENCE);
    a.command("backup run").unwrap();
    a.kill();
    remote.set_behaviour(|_| Behaviour::Accept);

    let restore = "backup restore-cluster --at latest --yes";
    assert!(a.command(restore).unwrap_err().to_string().contains("is not empty"));
    fs::remove_dir_all(a.folder().join("data")).unwrap();
    let declined = a.cli(&["backup", "restore-cluster", "--at", "latest"], "n\n").unwrap_err().to_string();
    assert!(declined.contains("not confirmed") && !a.folder().join("data").exists(), "{declined}");
    let printed = a.command(restore).unwrap();
    assert!(printed.contains("Outbound recipients on hold: 1"), "{printed}");
    a.restart().unwrap();

    submit(&a, "new@test.example");
    remote.await_received(2, PATIENCE);
    wait_until("old nodes have connected", || a.log().contains("connection from peer refused"));
    for node in [&old, &old_store] {
        let login = || Dialogue::imap_within(node.address("imap"), "bob", Duration::from_secs(2));
        wait_until("an old node serves no account", || login().is_err());
    }
    let mut b = Server::member("b", with(remote.route())).unwrap();
    assert!(b.cli(&["join", "--token", token.trim()], "").is_err(), "a token of the old cluster");
    a.add_node(&mut b).unwrap();
    wait_until("the new store serves the restored accounts", || Dialogue::imap(b.address("imap"), "bob").is_ok());
    let nodes: serde_json::Value = serde_json::from_str(&a.command("node list --json").unwrap()).unwrap();
    assert_eq!(nodes.as_array().unwrap().len(), 2, "{nodes}");

    let received = remote.received();
    assert!(received.len() == 2 && received[1].text.contains("<new@test.example>"), "{received:?}");
    assert_eq!(response(&a, &["UIDL"]), Vec::<String>::new(), "no bounce");
    assert!(a.command("queue release --all").unwrap().contains("release: 1 recipient"));
    remote.await_received(3, PATIENCE);
    assert!(remote.received()[2].text.contains("<old@test.example>"));
}

/// Kills a restore after it has created its databases. False if it was complete by then.
fn interrupt(backups: &Backups, server: &Server) -> bool {
    let data = server.folder().join("data");
    fs::remove_dir_all(&data).ok();
    let mut child = backups.restore_command(server, "latest").unwrap().stdout(Stdio::null()).spawn().unwrap();
    while !data.join("blob").exists() {
        assert!(child.try_wait().unwrap().is_none_or(|status| status.success()), "the restore failed");
        sleep(Duration::from_millis(1));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    data.join("restore.incomplete").exists()
}

#[test]
fn interrupted_restore_is_refused_by_the_node_and_can_be_repeated() {
    let backups = Backups::in_directory().unwrap();
    let saved = response(&backed_up(&backups), &["UIDL"]);
    let mut server = Server::prepare(Options::default()).unwrap();
    wait_until("a restore is interrupted", || interrupt(&backups, &server));
    let refused = server.restart().unwrap_err().to_string();
    assert!(refused.contains("run `securanet backup restore-cluster` again"), "{refused}");

    must(backups.restore_command(&server, "latest").unwrap(), "").unwrap();
    server.restart().unwrap();
    assert_eq!(response(&server, &["UIDL"]), saved);
    assert!(server.command("scrub").unwrap().contains(" 0 findings"));
}

#[test]
fn backup_of_the_first_format_is_restored_completely() {
    let backups = Backups::unpack(&Path::new(FIXTURES).join("backup-1.tar.gz")).unwrap();
    let key = BackupKey::parse(&fs::read_to_string(backups.folder().join("backup.key")).unwrap()).unwrap();
    let cluster = Repository::new(Arc::new(Directory::new(backups.directory())), key).cluster(None).unwrap();
    let mut periods = cluster.chains.iter().flat_map(|chain| chain.periods());
    assert!(periods.any(|period| period.snapshots.len() > 1), "the fixture has several snapshots");
    backups.command("backup verify --replay").unwrap();
    let mut server = backups.restore("latest", contacts::options()).unwrap();
    check_restored(&mut server, &Fixture::read(backups.folder()).unwrap());
}
