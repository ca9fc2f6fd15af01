//! Opens data directories of earlier releases that have contacts, a source, bans and quarantined mail.

use std::fs;

use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    old_data::{FIXTURES, MAIL_ONLY, check_mail},
    real_ports::{program, wait},
    release::{Fixture, seconds_since_writing},
    server::{Options, Server, must},
    sources::WINDOWS_PASSWORD,
    test_network::run_in_namespace,
    wall_clock::WallClock,
};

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

/// In a namespace, because the server connects to its source; with the fixture's clock, because bans and quarantine expire.
#[test]
fn contacts_sources_bans_and_quarantine_of_earlier_releases_are_readable() {
    run_in_namespace(|| {
        let mut folders: Vec<_> = fs::read_dir(FIXTURES).unwrap().map(|entry| entry.unwrap().path()).collect();
        folders.retain(|folder| folder.is_dir() && !MAIL_ONLY.iter().any(|name| folder.ends_with(name)));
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
