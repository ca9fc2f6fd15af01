//! Opens data directories of earlier releases and checks that all data is there.

use std::{fs, path::Path};

use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    real_ports::{program, wait},
    release::{Exchange, Fixture, run_commands, seconds_since_writing},
    server::{Options, Server, address, must},
    sources::WINDOWS_PASSWORD,
    test_network::run_in_namespace,
    wall_clock::WallClock,
};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");
/// The fixtures of releases without contacts, sources, bans and quarantine.
const MAIL_ONLY: [&str; 2] = ["release-1", "release-2"];

fn check_answers(server: &Server, fixture: &Fixture, accounts: &[&str]) {
    for &account in accounts {
        let of_account: Vec<&Exchange> = fixture.said.iter().filter(|said| said.account == account).collect();
        let questions: Vec<&str> = of_account.iter().map(|said| said.question.as_str()).collect();
        assert!(!questions.is_empty(), "no queries for {account}");
        for (today, then) in run_commands(server, account, &questions).unwrap().iter().zip(of_account) {
            assert_eq!(today, then, "{account}, {}", then.question);
        }
    }
}

fn check_directory(server: &Server, fixture: &Fixture) {
    let accounts = server.cli(&["account", "list"], "").unwrap();
    for (local, known) in [("ann", true), ("bob", true), ("cid", true), ("dan", false)] {
        assert_eq!(accounts.contains(&address(local)), known, "{accounts}");
    }
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    smtp.expect("MAIL FROM:<s@remote.example>", "250").unwrap();
    let catch_all = "anyone@xn--bcher-kva.example".to_owned();
    for (to, reply) in [
        (address("sales"), "250"),
        (address("team"), "250"),
        (address("postmaster"), "250"),
        (catch_all, "250"),
        (address("cid"), "550 5.2.1"),
        (address("dan"), "550 5.1.1"),
        ("x@elsewhere.example".to_owned(), "550 5.7.1"),
    ] {
        smtp.expect(&format!("RCPT TO:<{to}>"), reply).unwrap();
    }
    smtp.expect("RSET", "250").unwrap();
    // A quota, and the reply above it.
    smtp.expect("MAIL FROM:<s@remote.example> SIZE=11000000", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{}>", address("bob")), "552 5.2.2").unwrap();
    let mut imap = Dialogue::connect(server.address("imap")).unwrap();
    imap.line().unwrap();
    imap.imap_ok(&format!("LOGIN {} {:?}", address("ann"), fixture.device_password)).unwrap();
}

/// New mail is stored after the old one, and survives a crash of this release.
fn check_life(server: &mut Server) {
    let uid_next = |server: &Server, local: &str| {
        let mut imap = Dialogue::imap(server.address("imap"), local).unwrap();
        status(&imap.imap_ok("STATUS INBOX (UIDNEXT)").unwrap(), "UIDNEXT")
    };
    let before = uid_next(server, "ann");
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let message = "Subject: today\r\nMessage-ID: <today@remote.example>\r\n\r\nstill here\r\n";
    assert!(smtp.deliver("s@remote.example", &["sales"], message).unwrap().starts_with("250"));
    assert_eq!(uid_next(server, "ann"), before + 1);
    server.kill();
    server.restart().unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let uid = u32::try_from(before).unwrap();
    assert!(imap.fetch_message(uid).unwrap().ends_with(message.as_bytes()));
}

/// Contacts, a ban, a quarantined message, and a source whose server is gone.
fn check_later_features(server: &Server) {
    for (command, expected) in [
        ("contact list --format csv", &["supplier@remote.example", "+4930123", "Sales", "reader1@lib.example"][..]),
        ("ban list", &["198.18.0.0/24", "scanner"]),
        ("source show lib", &["127.0.0.15"]),
        ("account list", &["reader1@lib.example", "reader2@lib.example"]),
    ] {
        let output = server.try_cli(&command.split(' ').collect::<Vec<_>>(), "").unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        assert!(expected.iter().all(|part| output.contains(part)), "{command}: {output}");
    }
    let mut imap = Dialogue::connect(server.address("imap")).unwrap();
    imap.line().unwrap();
    imap.imap_ok(&format!("LOGIN reader1@lib.example {WINDOWS_PASSWORD}")).expect("the cached verifier decides");

    let mut imap = Dialogue::imap(server.address("imap"), "eve").unwrap();
    let mut uid_next = || status(&imap.imap_ok("STATUS INBOX (UIDNEXT)").unwrap(), "UIDNEXT");
    let (before, listed) = (uid_next(), server.command("quarantine list").unwrap());
    let id = listed.lines().nth(1).and_then(|line| line.split_whitespace().next()).expect("a quarantined message");
    server.command(&format!("quarantine release {id}")).unwrap();
    wait("the released message arrives", || Ok(uid_next() > before)).unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    assert!(imap.fetch_message(u32::try_from(before).unwrap()).unwrap().ends_with(b"in quarantine\r\n"));
}

fn check_mail(server: &mut Server, fixture: &Fixture) {
    let messages: usize = fixture.said.iter().map(|said| said.answer.join("").matches("BODY[]").count()).sum();
    assert!(messages >= 12, "{}: only {messages} messages", fixture.archive().display());
    check_answers(server, fixture, &["ann", "bob"]);
    check_directory(server, fixture);
    assert!(server.cli(&["scrub"], "").unwrap().contains(" 0 findings"));
    check_life(server);
    check_answers(server, fixture, &["bob"]);
}

#[test]
fn data_of_earlier_releases_is_readable() {
    for name in MAIL_ONLY {
        let fixture = Fixture::read(&Path::new(FIXTURES).join(name)).unwrap();
        check_mail(&mut Server::start_on(&fixture.archive()).unwrap(), &fixture);
    }
}

/// In a namespace, because the server connects to its source; with the fixture's clock, because bans and quarantine expire.
#[test]
fn contacts_sources_bans_and_quarantine_of_earlier_releases_are_readable() {
    run_in_namespace(|| {
        let mut folders: Vec<_> = fs::read_dir(FIXTURES).unwrap().map(|entry| entry.unwrap().path()).collect();
        folders.retain(|folder| !MAIL_ONLY.iter().any(|name| folder.ends_with(name)));
        assert!(!folders.is_empty());
        for folder in folders {
            let fixture = Fixture::read(&folder).unwrap();
            let clock = WallClock::new(3600 - seconds_since_writing().unwrap()).unwrap();
            let mut server = Server::prepare(Options { wrapper: clock.wrapper(), ..Options::default() }).unwrap();
            let (archive, into) = (fixture.archive().display().to_string(), server.folder().display().to_string());
            must(program("tar", &["-xzf", &archive, "-C", &into]), "").unwrap();
            server.restart().unwrap();
            check_later_features(&server);
            check_mail(&mut server, &fixture);
        }
    });
}
