//! An account as a tar archive, imports below a prefix, and what the commands do on a terminal.

use std::{
    env, fs,
    process::{Command, Output},
};

use securanet_tests::{
    contacts,
    dialogue::Dialogue,
    server::{PASSWORD, Server, address, binary, run},
};
use serde_json::Value;

/// Runs a script in the server's folder. As in a container, the commands have no directory for files of their own.
fn try_bash(server: &Server, script: &str, input: &str) -> Output {
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", script]).current_dir(server.folder());
    bash.env("PATH", format!("{}:{}", binary().parent().unwrap().display(), env::var("PATH").unwrap()));
    bash.env("SECURANET_CONFIG", server.config()).env("XDG_STATE_HOME", "/dev/null").env("TMPDIR", "/dev/null");
    bash.env("ANN", address("ann")).env("BOB", address("bob"));
    run(bash, input).unwrap()
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn bash(server: &Server, script: &str) -> String {
    let output = try_bash(server, script, "");
    assert!(output.status.success(), "{script}: {}", printed(&output));
    printed(&output)
}

fn assert_fails(server: &Server, script: &str, cause: &str) {
    let output = try_bash(server, script, "");
    assert!(!output.status.success() && printed(&output).contains(cause), "{script}: {}", printed(&output));
}

fn mailboxes(server: &Server, local: &str) -> Vec<Value> {
    serde_json::from_str(&server.cli(&["mailbox", "list", &address(local), "--json"], "").unwrap()).unwrap()
}

/// Name, special use and subscription of the mailboxes that have messages, and their number.
fn filled(server: &Server, local: &str) -> Vec<String> {
    let line =
        |row: &Value| format!("{} {} {} {}", row["name"], row["special_use"], row["subscribed"], row["messages"]);
    let rows = mailboxes(server, local);
    rows.iter().filter(|row| row["messages"] != 0).map(|row| line(row).replace('"', "")).collect()
}

/// An export to a folder, without what differs between accounts: the UIDVALIDITY in the names of messages.
fn content(server: &Server, local: &str) -> String {
    let files = "find . -path '*/cur/*' -printf '%p %T@ ' -exec md5sum {} ';' -o -type f -exec grep -Hn '' {} +";
    let script = format!(
        "securanet export {} of-{local} >/dev/null; cd of-{local}; {files} | sed -E 's,[0-9]+([.][0-9]+[.]securanet),\\1,g' | sort",
        address(local)
    );
    bash(server, &script)
}

/// A server on which `ann` has mailboxes with unusual names, 44 keywords, and a contact.
fn start(others: &[&str]) -> Server {
    let server = contacts::start(&[&["ann"], others].concat()).unwrap();
    let mut ann = Dialogue::imap(server.address("imap"), "ann").unwrap();
    for name in ["&AOQ-/a.b", "Empty", &"x".repeat(300)] {
        ann.imap_ok(&format!("CREATE {name}")).unwrap();
    }
    ann.imap_ok("SUBSCRIBE &AOQ-/a.b").unwrap();
    for number in 0..12 {
        let text = format!("Subject: {number}\n\nline without CR\n");
        let keywords: String = (0..number * 4).map(|keyword| format!("k{keyword} ")).collect();
        let options = format!("&AOQ-/a.b ({keywords}\\Flagged) \"01-Jan-1999 12:00:00 +0000\"");
        ann.send(format!("x APPEND {options} {{{}+}}\r\n{text}\r\n", text.len()).as_bytes()).unwrap();
        assert!(ann.imap_until("x").unwrap().1.starts_with("OK"));
    }
    for name in ["INBOX", "Sent", &"x".repeat(300)] {
        assert!(ann.append(name, format!("Subject: {name}\r\n\r\n").as_bytes()).unwrap().starts_with("OK"));
    }
    fs::write(server.folder().join("card.vcf"), contacts::card("u1", "Ida", "EMAIL:ida@remote.example")).unwrap();
    bash(&server, "securanet contact import card.vcf --account $ANN");
    server
}

#[test]
fn archive_has_the_same_content_as_the_folder() {
    let server = start(&["bob", "eve"]);
    let expected = content(&server, "ann");
    assert!(expected.contains("1.vcf") && expected.contains("securanet-messages.json"), "{expected}");
    let told = bash(&server, "securanet export $ANN - | tee ann.tar | securanet import $BOB -");
    assert!(told.contains("15 messages exported") && told.contains("15 imported"), "{told}");
    assert_eq!(content(&server, "bob"), expected);
    assert_eq!(bash(&server, "mkdir unpacked; tar -C unpacked -xf ann.tar --warning=no-timestamp"), "");
    assert_eq!(bash(&server, "diff -r of-ann unpacked"), "");
    bash(&server, &format!("securanet import {} unpacked", address("eve")));
    assert_eq!(content(&server, "eve"), expected);
    let told = bash(&server, "gzip ann.tar; securanet import $BOB ann.tar.gz");
    assert!(told.contains("0 imported, 15 imported before"), "{told}");
}

#[test]
fn import_of_a_cut_off_archive_fails_and_is_completed_by_the_whole_one() {
    let server = start(&["bob"]);
    let expected = content(&server, "ann");
    // Keywords and the list of books come after all that they describe.
    let members = "echo ./; find . -name '*folders.json'; find . -name '*.vcf' -o -path '*/cur*' | sort -V; \
                   find . -name '*keywords' -o -name '*messages.json' -o -name books.json -o -name subscriptions";
    bash(&server, &format!("cd of-ann; ({members}) | tar --format=posix --no-recursion -T - -cf ../ann.tar"));
    let block = "$(tar -Rtf ann.tar | sed -nE 's/^block ([0-9]+):.*keywords$/\\1/p')";
    assert_fails(&server, &format!("head -c $((512 * {block})) ann.tar | securanet import $BOB -"), "cut off");
    let told = bash(&server, "gzip < ann.tar | securanet import $BOB -");
    assert!(told.contains("0 imported, 15 imported before"), "{told}");
    assert_eq!(content(&server, "bob"), expected);
    let late_names = "tar -C of-ann --sort=name -cf - . | securanet import $BOB -";
    assert_fails(&server, late_names, "securanet-folders.json, which must come first");
}

#[test]
fn archive_of_a_maildir_is_imported_with_its_hard_links() {
    let server = Server::start(&["bob"]).unwrap();
    bash(
        &server,
        "mkdir -p home/Maildir/{.,.Work}/{cur,new,tmp}; cd home/Maildir; printf 'Subject: a\\n\\n' > cur/1:2,Sa; \
         ln cur/1:2,Sa .Work/cur/2:2,; printf 'Subject: b\\n\\n' | tee tmp/4 > new/3; echo '0 work' > dovecot-keywords",
    );
    let told = bash(&server, "tar -czf - home | securanet import $BOB -");
    assert!(told.contains("3 imported"), "{told}");
    assert_eq!(filled(&server, "bob"), ["INBOX null true 2", "Work null true 1"]);
    let mut bob = Dialogue::imap(server.address("imap"), "bob").unwrap();
    bob.imap_ok("EXAMINE INBOX").unwrap();
    assert_eq!(bob.imap_ok("SEARCH SEEN KEYWORD work").unwrap()[0].split_whitespace().count(), 3);
    let import = "| securanet import $BOB -";
    assert_fails(&server, &format!("ln -s 3 home/Maildir/new/5; tar -cf - home {import}"), "not a regular file");
    assert_fails(&server, &format!("tar -C home/Maildir/cur -Pcf - ../new {import}"), "must not contain `..`");
    assert_fails(&server, &format!("tar -cf - key.pem {import}"), "no Maildir");
    let sparse = "mkdir -p holes/cur; truncate -s 1M holes/cur/6; tar --sparse --format=posix -cf - holes";
    assert_fails(&server, &format!("{sparse} {import}"), "holes/cur/6: a sparse file");
    bash(&server, "mkdir -p packed/cur; gzip < home/Maildir/new/3 > packed/cur/7");
    for script in [format!("tar -cf - packed {import}"), "securanet import $BOB packed".to_owned()] {
        assert_fails(&server, &script, "INBOX/7: the file is compressed or encrypted");
    }
    let incomplete = "mkdir -p part/cur; echo 'UID 7' > part/securanet-incomplete.txt; tar -cf - part";
    assert_fails(&server, &format!("{incomplete} {import}"), "missing in the export: UID 7");
}

#[test]
fn prefix_keeps_mail_and_contacts_of_each_source_apart() {
    let server = start(&["bob"]);
    let long = "x".repeat(300);
    let mbox = "From a@b.example Fri May 23 16:35:53 2025\nX-Gmail-Labels: Sent\nSubject: a\n\n";
    fs::write(server.folder().join("mbox"), mbox).unwrap();
    bash(&server, "securanet export $ANN folder");
    let imap = format!("--imap {} --tls none --user $ANN < <(echo '{PASSWORD}')", server.address("imap"));
    let mut expected = Vec::new();
    for (prefix, source) in [("A", "- < <(securanet export $ANN -)"), ("F", "folder"), ("I", &imap)] {
        for result in ["15 imported, 0", "0 imported, 15"] {
            let told = bash(&server, &format!("securanet import $BOB --prefix Former/{prefix}/ {source}"));
            assert!(told.contains(result), "{source}: {told}");
        }
        let below = ["INBOX null true 1", "Sent null true 1", &format!("{long} null false 1"), "ä/a.b null true 12"];
        expected.extend(below.map(|line| format!("Former/{prefix}/{line}")));
    }
    bash(&server, "securanet import $BOB mbox --prefix M; securanet import $BOB mbox --prefix M --by-label");
    expected.extend(["M/INBOX null true 1", "M/Sent null true 1"].map(str::to_owned));
    assert_eq!(filled(&server, "bob"), expected);
    assert!(mailboxes(&server, "bob").iter().any(|row| row["name"] == "Former" && row["subscribed"] == true));
    let titles = "securanet export $BOB - 2>/dev/null | tar -xO --wildcards '*/books.json' | jq -r '.[].title' | sort";
    assert_eq!(bash(&server, titles), "Former/A: contacts\nFormer/F: contacts\n");
}

#[test]
fn terminal_gets_no_archive_and_is_asked_before_messages_are_deleted() {
    let server = Server::start(&["ann"]).unwrap();
    let on_terminal = |words: &str, typed: &str| {
        let output = try_bash(&server, &format!("script -qec 'securanet {words}' /dev/null"), typed);
        (output.status.success(), printed(&output))
    };
    for words in ["export $ANN -", "import $ANN -"] {
        let (succeeded, told) = on_terminal(words, "");
        assert!(!succeeded && told.contains("is a terminal"), "{told}");
    }
    let mut ann = Dialogue::imap(server.address("imap"), "ann").unwrap();
    for name in ["INBOX/Asked", "Forced", "Script"] {
        ann.imap_ok(&format!("CREATE {name}")).unwrap();
        ann.append(name, b"Subject: a\r\n\r\n").unwrap();
    }
    ann.imap_ok("CREATE Empty").unwrap();
    for (typed, is_deleted) in [("\n", false), ("no\n", false), ("Y\n", true)] {
        let (succeeded, told) = on_terminal("mailbox delete $ANN inbox/Asked", typed);
        assert!(succeeded == is_deleted && told.contains("its 1 message? [y/N]"), "{told}");
        assert_eq!(filled(&server, "ann").len(), if is_deleted { 2 } else { 3 });
    }
    for words in ["mailbox delete $ANN Empty", "mailbox delete $ANN Forced --yes"] {
        let (succeeded, told) = on_terminal(words, "");
        assert!(succeeded && !told.contains("[y/N]"), "{told}");
    }
    assert_eq!(bash(&server, "securanet mailbox delete $ANN Script"), "mailbox Script deleted\n");
    assert_eq!(filled(&server, "ann"), [""; 0]);
}
