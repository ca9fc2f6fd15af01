//! Imports of Maildir and mbox files: repeated, from changed sources, and from our own export.

use std::{fs, path::Path};

use securanet_tests::{
    dialogue::Dialogue,
    imap::status,
    server::{Server, address},
};

const SEPARATOR: &str = "From w@remote.example Fri May 23 16:35:53 2025\n";

fn import(server: &Server, source: &Path, options: &[&str]) -> String {
    let (address, source) = (address("ann"), source.display().to_string());
    server.cli(&[&["import", &address, &source], options].concat(), "").unwrap()
}

fn count(imap: &mut Dialogue, mailbox: &str) -> u64 {
    status(&imap.imap_ok(&format!("STATUS {mailbox} (MESSAGES)")).unwrap(), "MESSAGES")
}

#[test]
fn repeated_import_adds_only_copies_that_the_mailbox_lacks() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let file = server.folder().join("mbox");
    let mbox = |letters: &str| {
        let message = |letter| format!("{SEPARATOR}Subject: {letter}\n\nFrom my side {letter}\n\n");
        fs::write(&file, letters.chars().map(message).collect::<String>()).unwrap();
        import(&server, &file, &["--mailbox", "Box"])
    };
    for (letters, result, messages) in [
        ("aab", "3 imported, 0 imported before, 0 refused", 3),
        ("aab", "0 imported, 3 imported before, 0 refused", 3),
        ("bcaaa", "2 imported, 3 imported before, 0 refused", 5),
        ("c", "0 imported, 1 imported before, 0 refused", 5),
    ] {
        let told = mbox(letters);
        assert!(told.starts_with(result), "{letters}: {told}");
        assert_eq!(count(&mut imap, "Box"), messages, "{letters}");
    }
    // What was deleted here comes back: an import also restores.
    imap.imap_ok("SELECT Box").unwrap();
    imap.imap_ok("STORE 1:* +FLAGS.SILENT (\\Deleted)").unwrap();
    imap.imap_ok("EXPUNGE").unwrap();
    assert!(mbox("aabc").starts_with("4 imported"), "after deletion");
    assert_eq!(count(&mut imap, "Box"), 4);
}

#[test]
fn maildir_of_dovecot_keeps_names_keywords_and_subscriptions() {
    let server = Server::start(&["ann"]).unwrap();
    let maildir = server.folder().join("Maildir");
    for (folder, file) in [("", "1.a:2,Sa"), (".Entw&APw-rfe", "2.a:2,"), (".50% off", "3.a:2,P"), (".Empty", "")] {
        fs::create_dir_all(maildir.join(folder).join("cur")).unwrap();
        if !file.is_empty() {
            fs::write(maildir.join(folder).join("cur").join(file), format!("Subject: {file}\n\nx\n")).unwrap();
        }
    }
    fs::write(maildir.join("dovecot-keywords"), "0 work\n").unwrap();
    fs::write(maildir.join("subscriptions"), "V\t2\n\nEntw&APw-rfe\n").unwrap();
    // An earlier release has begun, and did not decode names.
    server.cli(&["mailbox", "create", &address("ann"), "Entw&APw-rfe"], "").unwrap();
    let told = import(&server, &maildir, &[]);
    assert!(told.contains("3 imported") && told.contains("50% off"), "{told}");
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let listed = imap.imap_ok("LIST \"\" \"*\"").unwrap().join("\n");
    assert!(listed.contains("Entw&APw-rfe") && !listed.contains("&-") && listed.contains("50_ off"), "{listed}");
    let subscribed = imap.imap_ok("LSUB \"\" \"*\"").unwrap().join("\n");
    assert!(subscribed.contains("Entw&APw-rfe") && !subscribed.contains("50_ off"), "{subscribed}");
    imap.imap_ok("SELECT INBOX").unwrap();
    let flags = imap.imap_ok("FETCH 1 (FLAGS)").unwrap().join("\n");
    assert!(flags.contains("\\Seen") && flags.contains("work"), "{flags}");
}

#[test]
fn export_and_import_give_back_the_same_account() {
    let server = Server::start(&["ann", "bob"]).unwrap();
    let mut ann = Dialogue::imap(server.address("imap"), "ann").unwrap();
    for name in
        ["&AOQ-/&2D3cTg-", "\"a.b\"", "a/b", "WORK", "Work", "\" x \"", "\"&-AOQ-\"", "..", "cur", "\"q\\\"\\\\\""]
    {
        ann.imap_ok(&format!("CREATE {name}")).unwrap();
    }
    ann.imap_ok("UNSUBSCRIBE Archive").unwrap();
    ann.imap_ok("SUBSCRIBE a/b").unwrap();
    for number in 0..12 {
        let text = format!("Subject: {number}\n\nline without CR\n{}", if number % 2 == 0 { "" } else { "end" });
        let keywords: String = (0..number * 4).map(|keyword| format!("k{keyword} ")).collect();
        let options = format!("a/b ({keywords}\\Flagged) \"0{}-Jan-1999 12:00:00 +0000\"", number % 9 + 1);
        ann.send(format!("x APPEND {options} {{{}+}}\r\n{text}\r\n", text.len()).as_bytes()).unwrap();
        let (_, tagged) = ann.imap_until("x").unwrap();
        assert!(tagged.starts_with("OK"), "{tagged}");
    }
    let export = server.folder().join("export").display().to_string();
    server.cli(&["export", &address("ann"), &export], "").unwrap();
    server.cli(&["import", &address("bob"), &export], "").unwrap();
    let mut bob = Dialogue::imap(server.address("imap"), "bob").unwrap();
    let both = |ann: &mut Dialogue, bob: &mut Dialogue, command: &str| {
        let [mut first, mut second] = [ann, bob].map(|session| session.imap_ok(command).unwrap());
        first.sort();
        second.sort();
        assert_eq!(first, second, "{command}");
    };
    both(&mut ann, &mut bob, "LIST \"\" \"*\"");
    for session in [&mut ann, &mut bob] {
        session.imap_ok("EXAMINE a/b").unwrap();
    }
    both(&mut ann, &mut bob, "FETCH 1:* (FLAGS INTERNALDATE BODY.PEEK[])");
    // Flags that were changed since are in the next export.
    ann.imap_ok("SELECT a/b").unwrap();
    ann.imap_ok("STORE 1:3 FLAGS (\\Seen new)").unwrap();
    let told = server.cli(&["export", &address("ann"), &export], "").unwrap();
    assert!(told.starts_with("0 exported, 12 exported before"), "{told}");
    let folder = Path::new(&export).join(".a.b/cur");
    let seen = fs::read_dir(folder)
        .unwrap()
        .filter(|file| file.as_ref().unwrap().file_name().to_string_lossy().rsplit(',').next().unwrap().contains('S'));
    assert_eq!(seen.count(), 3);
}
