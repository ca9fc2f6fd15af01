//! Input that real clients send, on a real store: sets of many UIDs, old mail, and a client that returns after an expunge.

use securanet_tests::{
    dialogue::Dialogue,
    imap::{code_number, status},
    server::Server,
};

const MESSAGE: &[u8] = b"From: s@x.example\r\nSubject: one of many\r\n\r\nbody\r\n";
/// Messages after doubling a mailbox fourteen times; every second one is more than COPY handles in one step.
const DOUBLINGS: u32 = 14;
const UIDS: u32 = 20_000;

fn login(server: &Server) -> Dialogue {
    Dialogue::imap(server.address("imap"), "ann").unwrap()
}

#[test]
fn commands_with_twenty_thousand_scattered_uids_are_executed() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = login(&server);
    assert!(imap.append("INBOX", MESSAGE).unwrap().starts_with("OK"));
    for _ in 0..DOUBLINGS {
        imap.imap_ok("SELECT INBOX").unwrap();
        imap.imap_ok("COPY 1:* INBOX").unwrap();
    }
    imap.imap_ok("SELECT INBOX").unwrap();
    let (all, half) = (1_u64 << DOUBLINGS, 1_u64 << (DOUBLINGS - 1));
    let odd: Vec<String> = (0..UIDS).map(|at| (at * 2 + 1).to_string()).collect();
    let odd = odd.join(",");
    let rows = imap.imap_ok(&format!("UID FETCH {odd} (UID RFC822.SIZE)")).unwrap();
    assert_eq!(rows.len() as u64, half);
    imap.imap_ok(&format!("UID COPY {odd} Archive")).unwrap();
    imap.imap_ok(&format!("UID STORE {odd} +FLAGS.SILENT (\\Deleted)")).unwrap();
    let found = imap.imap_ok(&format!("UID SEARCH RETURN (COUNT) DELETED UID {odd}")).unwrap();
    assert!(found.iter().any(|line| line.contains(&format!("COUNT {half}"))), "{found:?}");
    imap.imap_ok(&format!("UID EXPUNGE {odd}")).unwrap();
    let even: Vec<String> = (1..=UIDS).map(|at| (at * 2).to_string()).collect();
    imap.imap_ok(&format!("UID MOVE {} Trash", even.join(","))).unwrap();
    let messages = |imap: &mut Dialogue, name: &str| {
        status(&imap.imap_ok(&format!("STATUS {name} (MESSAGES)")).unwrap(), "MESSAGES")
    };
    assert_eq!(messages(&mut imap, "INBOX"), 0);
    assert_eq!(messages(&mut imap, "Archive") + messages(&mut imap, "Trash"), all);
}

#[test]
fn old_message_is_returned_by_imap_and_pop3_with_crlf() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = login(&server);
    imap.imap_ok("SELECT INBOX").unwrap();
    let old = "Subject: a\0b\nDate: Fri, 3 Feb 1965 18:28:47 +0000\r\r\nlone\rCR\n.\n";
    let command = format!("APPEND INBOX \"3-Feb-1965 18:28:47 +0000\" {{{}+}}\r\n{old}", old.len());
    imap.imap_ok(&command).unwrap();
    let stored = "Subject: a?b\r\nDate: Fri, 3 Feb 1965 18:28:47 +0000\r\n\r\nlone\r\nCR\r\n.\r\n";
    assert_eq!(imap.fetch_message(1).unwrap(), stored.as_bytes());
    let rows = imap.imap_ok("FETCH 1 (INTERNALDATE RFC822.SIZE)").unwrap().join("");
    assert!(rows.contains("\" 1-Jan-1970 00:00:00 +0000\""), "{rows}");
    assert!(rows.contains(&format!("RFC822.SIZE {}", stored.len())), "{rows}");
    let mut pop3 = Dialogue::pop3(server.address("pop3"), "ann").unwrap();
    pop3.pop3_ok("RETR 1").unwrap();
    assert_eq!(pop3.pop3_body().unwrap(), stored.as_bytes());
}

#[test]
fn rfc_7162_6_client_that_returns_with_its_modseq_learns_of_the_expunge_it_missed() {
    let server = Server::start(&["ann"]).unwrap();
    let (mut client, mut other) = (login(&server), login(&server));
    for _ in 0..3 {
        client.append("INBOX", MESSAGE).unwrap();
    }
    client.imap_ok("ENABLE QRESYNC").unwrap();
    let selected = client.imap_ok("SELECT INBOX").unwrap();
    let validity = code_number(&selected, "UIDVALIDITY");
    other.imap_ok("SELECT INBOX").unwrap();
    other.imap_ok("UID STORE 2 +FLAGS.SILENT (\\Deleted)").unwrap();
    other.imap_ok("EXPUNGE").unwrap();
    // The report of the expunge is delayed during STORE, whose MODSEQ is higher.
    let lines = client.imap_ok("STORE 1 +FLAGS (\\Seen)").unwrap();
    assert!(!lines.iter().any(|line| line.contains("VANISHED")), "{lines:?}");
    let known = code_number(&lines, "HIGHESTMODSEQ");
    drop(client);
    let mut client = login(&server);
    client.imap_ok("ENABLE QRESYNC").unwrap();
    let lines = client.imap_ok(&format!("SELECT INBOX (QRESYNC ({validity} {known}))")).unwrap();
    assert!(lines.contains(&"* VANISHED (EARLIER) 2".to_owned()), "{lines:?}");
}
