//! Recovery of deleted mail and removed accounts, with the real binary and its command line.

use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    server::{Server, address},
};
use serde_json::Value;

/// A message that is large enough for a blob.
fn message(subject: &str) -> Vec<u8> {
    let body = format!("a line of the message {subject}\r\n").repeat(1000);
    format!("From: S <s@x.example>\r\nSubject: =?utf-8?q?=C3=A4_{subject}?=\r\n\r\n{body}").into_bytes()
}

fn imap(server: &Server, local: &str) -> Dialogue {
    Dialogue::imap(server.address("imap"), local).unwrap()
}

fn fetch(imap: &mut Dialogue, mailbox: &str, uid: u32) -> Vec<u8> {
    imap.imap_ok(&format!("EXAMINE {mailbox}")).unwrap();
    imap.fetch_message(uid).unwrap()
}

fn json(server: &Server, words: &str) -> Value {
    serde_json::from_str(&server.command(&format!("{words} --json")).unwrap()).unwrap()
}

fn refusal(server: &Server, words: &str) -> String {
    let output = server.try_cli(&words.split(' ').collect::<Vec<_>>(), "").unwrap();
    assert!(!output.status.success(), "{words}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn mail_deleted_by_imap_pop3_or_with_its_mailbox_returns_unchanged() {
    let server = Server::start(&["ann"]).unwrap();
    let ann = address("ann");
    let mut client = imap(&server, "ann");
    client.imap_ok("CREATE Projects/Old").unwrap();
    for (mailbox, subject) in [("INBOX", "imap"), ("INBOX", "pop3"), ("Projects/Old", "api"), ("INBOX", "purged")] {
        assert!(client.append(mailbox, &message(subject)).unwrap().starts_with("OK"));
    }
    for command in ["SELECT INBOX", "STORE 1,3 +FLAGS (\\Deleted \\Flagged)", "CLOSE"] {
        client.imap_ok(command).unwrap();
    }
    let mut pop3 = Dialogue::pop3(server.address("pop3"), "ann").unwrap();
    pop3.pop3_ok("DELE 1").unwrap();
    pop3.pop3_ok("QUIT").unwrap();
    server.command(&format!("mailbox delete {ann} Projects/Old --yes")).unwrap();
    assert_eq!(json(&server, &format!("account show {ann}"))["used_bytes"], 0);
    assert_eq!(json(&server, "status")["deleted"]["messages"], 4);
    let listed = json(&server, &format!("deleted list {ann} --since 1h"));
    assert_eq!([&listed[0]["from"], &listed[0]["subject"]], ["s@x.example", "ä imap"]);

    let purge = format!("deleted purge {ann} --id {}", listed[3]["id"]);
    assert!(refusal(&server, &purge).contains("not confirmed"));
    assert_eq!(json(&server, &format!("{purge} --yes"))["messages"], 1);
    let recover = format!("deleted recover {ann}");
    assert!(refusal(&server, &format!("{recover} --id {}", listed[3]["id"])).contains("not among"));
    assert_eq!(json(&server, &format!("{recover} --mailbox Projects"))["messages"], 1);
    assert_eq!(json(&server, &format!("{recover} --id {} --into Recovered", listed[1]["id"]))["messages"], 1);
    assert_eq!(json(&server, &format!("{recover} --since 2d"))["messages"], 1);
    assert_eq!(json(&server, &recover)["messages"], 0);

    assert_eq!(fetch(&mut client, "Projects/Old", 1), message("api"));
    assert_eq!(fetch(&mut client, "Recovered", 1), message("pop3"));
    assert_eq!(fetch(&mut client, "INBOX", 4), message("imap"));
    let flags = client.imap_ok("UID FETCH 4 FLAGS").unwrap().concat();
    assert!(flags.contains("\\Flagged") && !flags.contains("\\Deleted"), "{flags}");

    for command in ["SELECT INBOX", "UID MOVE 4 Trash", "SELECT Trash", "STORE 1 +FLAGS (\\Deleted)", "CLOSE"] {
        client.imap_ok(command).unwrap();
    }
    client.imap_ok("RENAME Trash Papierkorb").unwrap();
    assert_eq!(json(&server, &recover)["messages"], 1);
    assert_eq!(fetch(&mut client, "Papierkorb", 2), message("imap"));
    server.command(&format!("mailbox delete {ann} Recovered --yes")).unwrap();
    assert_eq!(json(&server, &format!("{recover} --into archive/"))["messages"], 1);
    assert_eq!(fetch(&mut client, "Archive", 1), message("pop3"));
}

#[test]
fn removed_account_returns_with_its_mail_password_and_aliases() {
    let server = Server::start(&["bob"]).unwrap();
    let [bob, bob2, sales, taken] = ["bob", "bob2", "sales", "taken"].map(address);
    assert!(imap(&server, "bob").append("INBOX", &message("kept")).unwrap().starts_with("OK"));
    for alias in [&sales, &taken] {
        server.command(&format!("alias add {alias} {bob}")).unwrap();
    }
    server.command(&format!("account remove {bob} --yes")).unwrap();
    assert!(refusal(&server, &format!("deleted list {bob}")).contains("account recover"));
    assert_eq!(json(&server, "account list --removed")[0]["address"], bob);
    server.add_account("bob").unwrap();
    server.command(&format!("alias add {taken} {bob}")).unwrap();
    assert_eq!(status(&imap(&server, "bob").imap_ok("STATUS INBOX (MESSAGES)").unwrap(), "MESSAGES"), 0);

    assert!(refusal(&server, &format!("account recover {bob}")).contains("--as"));
    let output = server.command(&format!("account recover {bob} --as {bob2}")).unwrap();
    assert!(output.contains(&format!("not restored: alias {taken}")) && !output.contains(&sales), "{output}");
    assert_eq!(json(&server, &format!("account show {bob2}"))["status"], "suspended");
    server.command(&format!("account resume {bob2}")).unwrap();
    assert_eq!(fetch(&mut imap(&server, "sales"), "INBOX", 1), message("kept"));

    server.command(&format!("account remove {bob2} --yes")).unwrap();
    assert_eq!(json(&server, &format!("deleted purge {bob2} --yes"))["removed_accounts"], 1);
    assert!(refusal(&server, &format!("account recover {bob2}")).contains("there is no removed account"));
    assert_eq!(json(&server, "status")["deleted"]["bytes"], 0);
}
