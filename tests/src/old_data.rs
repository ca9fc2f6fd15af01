//! Checks that a server which runs on a data directory of an earlier release has all its mail and accounts.

use crate::{
    dialogue::Dialogue,
    imap::status,
    release::{Exchange, Fixture, run_commands},
    server::{Server, address},
};

/// The folder of the fixtures.
pub const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");
/// The fixtures of releases without contacts, sources, bans and quarantine.
pub const MAIL_ONLY: [&str; 2] = ["release-1", "release-2"];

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

/// The same as [`check_mail`] for a restored backup, whose UIDVALIDITYs are new.
pub fn check_restored(server: &mut Server, fixture: &Fixture) {
    check_mail(server, fixture);
    assert!(server.command("contact list").unwrap().contains("supplier@remote.example"));
    let client = crate::contacts::Client::new(server, "ann");
    let card = client.expect(200, &format!("GET {}contacts/friend.vcf", client.home().unwrap()), &[], "").unwrap();
    assert!(card.body.contains("FN:Friend"), "{card:?}");
    server.command(&format!("deleted recover {} --into Recovered", address("ann"))).unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT Recovered").unwrap();
    assert!(String::from_utf8(imap.fetch_message(1).unwrap()).unwrap().contains("@remote.example>"));
}

/// Compares all responses with those of the fixture, then delivers new mail and kills the server.
pub fn check_mail(server: &mut Server, fixture: &Fixture) {
    let messages: usize = fixture.said.iter().map(|said| said.answer.join("").matches("BODY[]").count()).sum();
    assert!(messages >= 12, "{}: only {messages} messages", fixture.archive().display());
    check_answers(server, fixture, &["ann", "bob"]);
    check_directory(server, fixture);
    assert!(server.cli(&["scrub"], "").unwrap().contains(" 0 findings"));
    check_life(server);
    check_answers(server, fixture, &["bob"]);
}
