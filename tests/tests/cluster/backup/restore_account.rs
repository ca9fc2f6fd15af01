//! `backup browse` and `backup restore`: one account from a snapshot into the running server.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, ensure};
use jiff::Timestamp;
use securanet_tests::{
    contacts::{self, Client},
    dialogue::Dialogue,
    imap::{Row, status},
    messages::with_attachment,
    random::Random,
    real_ports::wait,
    server::{Server, address, binary, must},
};
use serde_json::Value;
use tempfile::TempDir;

/// A server that takes a snapshot every second.
struct BackedUp {
    server: Server,
    destination: TempDir,
    /// A file with only `[backup]`.
    file: PathBuf,
}

impl BackedUp {
    fn start(accounts: &[&str]) -> anyhow::Result<Self> {
        let destination = tempfile::tempdir()?;
        let url = destination.path().display();
        let section = format!("[backup]\nurl = \"{url}\"\ninterval = \"1s\"\nsnapshot_every = \"1s\"\n");
        let mut options = contacts::options();
        options.config += &section;
        let mut server = Server::prepare(options)?;
        let file = server.folder().join("only-backup.toml");
        fs::write(&file, section)?;
        let mut init = Command::new(binary());
        init.args(["backup", "init", "--yes", "--config"]).arg(&file);
        must(init, "")?;
        server.restart()?;
        server.add_accounts(accounts)?;
        wait("all groups have the newest level", || Ok(server.log().contains("all groups have the newest level")))?;
        Ok(Self { server, destination, file })
    }

    fn imap(&self, local: &str) -> anyhow::Result<Dialogue> {
        Dialogue::imap(self.server.address("imap"), local)
    }

    /// Deletes messages from the empty INBOX until one is retained.
    fn await_retention(&self, local: &str) -> anyhow::Result<()> {
        let mut imap = self.imap(local)?;
        wait("deleted mail is retained", || {
            append(&mut imap, "INBOX", &message("Discarded"))?;
            empty(&mut imap, "INBOX")?;
            let listed = self.server.try_cli(&["deleted", "list", &address(local)], "")?;
            Ok(String::from_utf8_lossy(&listed.stdout).contains("Discarded"))
        })
    }

    fn browse(&self, local: &str, words: &[&str]) -> anyhow::Result<String> {
        let mut browse = Command::new(binary());
        browse.args(["backup", "browse", &address(local)]).args(words).arg("--config").arg(&self.file);
        must(browse, "")
    }

    /// Waits for the first snapshots after a time, and returns the listing of an account.
    fn listing(&self, local: &str, at: Timestamp) -> anyhow::Result<Value> {
        let mut listing = Value::Null;
        let mut failure = String::new();
        let waited = wait("there is a later snapshot", || {
            match self.browse(local, &["--at", &at.to_string(), "--json"]) {
                Ok(text) => listing = serde_json::from_str(&text)?,
                Err(error) => failure = error.to_string(),
            }
            let times = ["snapshot_unix_millis", "directory_snapshot_unix_millis"].map(|key| listing[key].as_i64());
            Ok(times.iter().all(|time| *time > Some(at.as_millisecond())))
        });
        waited.context(failure)?;
        Ok(listing)
    }

    fn restore(&self, local: &str, at: Timestamp, words: &[&str]) -> anyhow::Result<String> {
        let (succeeded, said) = self.try_restore(local, at, words)?;
        ensure!(succeeded, "{words:?}: {said}");
        Ok(said)
    }

    /// Checks that a restore fails with this text.
    fn refuses(&self, local: &str, at: Timestamp, words: &[&str], text: &str) -> anyhow::Result<()> {
        let (succeeded, said) = self.try_restore(local, at, words)?;
        ensure!(!succeeded && said.contains(text), "{words:?} did not fail with {text:?}: {said}");
        Ok(())
    }

    fn try_restore(&self, local: &str, at: Timestamp, words: &[&str]) -> anyhow::Result<(bool, String)> {
        let address = address(local);
        let at = at.to_string();
        let mut all = vec!["backup", "restore", address.as_str(), "--at", at.as_str()];
        all.extend(words);
        let output = self.server.try_cli(&all, "")?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(matches!(output.status.code(), Some(0 | 1)), "{}: {said}", output.status);
        Ok((output.status.success(), said))
    }
}

fn message(subject: &str) -> String {
    format!("From: Eve <eve@remote.example>\r\nSubject: {subject}\r\n\r\nText\r\n")
}

fn large_message(size_bytes: usize) -> String {
    let mut random = Random::new(7);
    let content: Vec<u8> = (0..size_bytes).map(|_| random.below(256).to_le_bytes()[0]).collect();
    with_attachment("application/octet-stream", "plan.bin", &content)
}

/// Flags and a date may follow the name of the mailbox.
fn append(imap: &mut Dialogue, mailbox: &str, message: &str) -> anyhow::Result<()> {
    let reply = imap.append(mailbox, message.as_bytes())?;
    ensure!(reply.starts_with("OK"), "{reply}");
    Ok(())
}

fn empty(imap: &mut Dialogue, mailbox: &str) -> anyhow::Result<()> {
    imap.imap_ok(&format!("SELECT {mailbox}"))?;
    imap.imap_ok("STORE 1:* +FLAGS.SILENT (\\Deleted)")?;
    imap.imap_ok("CLOSE").map(drop)
}

fn count(imap: &mut Dialogue, mailbox: &str) -> anyhow::Result<u64> {
    Ok(status(&imap.imap_ok(&format!("STATUS {mailbox} (MESSAGES)"))?, "MESSAGES"))
}

/// Imports a message with LF line ends into INBOX, as earlier releases have stored them.
fn import_bare_lf(server: &Server, local: &str, message: &str) -> anyhow::Result<()> {
    let maildir = server.folder().join("maildir");
    for folder in ["cur", "new", "tmp"] {
        fs::create_dir_all(maildir.join(folder))?;
    }
    fs::write(maildir.join("cur/1700000000.1.securanet:2,S"), message)?;
    server.cli(&["import", &address(local), &maildir.display().to_string()], "").map(drop)
}

/// Changes a byte in the middle of all files of at least this size; returns their number.
fn damage(folder: &Path, size_bytes_min: u64) -> anyhow::Result<usize> {
    let mut damaged = 0;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            damaged += damage(&path, size_bytes_min)?;
        } else if fs::metadata(&path).is_ok_and(|metadata| metadata.len() >= size_bytes_min) {
            let mut bytes = fs::read(&path)?;
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::remove_file(&path)?;
            fs::write(&path, bytes)?;
            damaged += 1;
        }
    }
    Ok(damaged)
}

#[test]
fn restore_only_adds_and_can_be_repeated() -> anyhow::Result<()> {
    let backed_up = BackedUp::start(&["ann"])?;
    backed_up.await_retention("ann")?;
    let mut imap = backed_up.imap("ann")?;
    let large = large_message(100_000);
    imap.imap_ok("CREATE Projects")?;
    for subject in ["Stays", "Moves"] {
        append(&mut imap, "INBOX", &message(subject))?;
    }
    append(&mut imap, "INBOX (\\Flagged \\Deleted $Work) \"05-Jan-2021 09:00:00 +0000\"", &large)?;
    append(&mut imap, "Sent", &message("Answer"))?;
    imap.imap_ok("SELECT INBOX")?;
    imap.imap_ok("COPY 1 Projects")?;
    let at = Timestamp::now();
    for command in ["MOVE 2 Archive", "STORE 1 +FLAGS (\\Answered)", "CLOSE"] {
        imap.imap_ok(command)?;
    }
    empty(&mut imap, "Sent")?;
    backed_up.listing("ann", at)?;
    let shown = backed_up.browse("ann", &["--at", &at.to_string(), "--mailbox", "inbox"])?;
    let has_line = |words: [&str; 2]| shown.lines().any(|line| words.iter().all(|word| line.contains(word)));
    ensure!(has_line(["Discarded", "deleted"]) && has_line(["Stays", "eve@remote.example"]), "{shown}");
    ensure!(shown.contains("in the snapshot of") && !shown.contains("Answer"), "{shown}");
    imap.imap_ok("DELETE Projects")?;
    imap.imap_ok("DELETE Junk")?;
    imap.imap_ok("RENAME Sent Gesendet")?;

    let mut client = backed_up.imap("ann")?;
    client.imap_ok("ENABLE QRESYNC")?;
    client.imap_ok("SELECT INBOX")?;
    let before = client.imap_ok("UID FETCH 1:* (FLAGS MODSEQ)")?;
    // The quota interrupts it after the first message.
    backed_up.server.command(&format!("account quota {} --quota-messages 3", address("ann")))?;
    backed_up.refuses("ann", at, &[], "account quota")?;
    backed_up.server.command(&format!("account quota {} --quota-messages 100", address("ann")))?;
    backed_up.restore("ann", at, &[])?;
    let said = backed_up.restore("ann", at, &[])?;
    ensure!(said.contains("messages: 0 restored, 5 present"), "{said}");
    let junk = imap.imap_ok("LIST \"\" Junk")?.concat();
    ensure!(junk.contains("\\Junk"), "{junk}");
    let mut news = Vec::new();
    wait("the client sees the message", || {
        news.extend(client.imap_ok("NOOP")?);
        Ok(news.iter().any(|line| line == "* 2 EXISTS"))
    })?;
    let is_loss =
        |line: &String| ["VANISHED", "EXPUNGE", "UIDVALIDITY", "* 1 FETCH"].iter().any(|word| line.contains(word));
    ensure!(!news.iter().any(is_loss), "{news:?}");
    let after = Row::all(&client.imap_ok("UID FETCH 1:* (FLAGS MODSEQ)")?);
    ensure!(after.len() == 2 && after[0].text == Row::all(&before)[0].text, "{before:?}");
    let restored = client.imap_ok("FETCH 2 (FLAGS INTERNALDATE)")?.concat();
    ensure!(["\\Flagged", "$Work", "5-Jan-2021 09:00:00"].iter().all(|part| restored.contains(part)), "{restored}");
    ensure!(!restored.contains("\\Deleted"), "{restored}");
    ensure!(client.fetch_message(after[1].uid.context("no UID")?)? == large.as_bytes());
    for mailbox in ["Projects", "Gesendet", "Archive"] {
        assert_eq!(count(&mut imap, mailbox)?, 1, "{mailbox}");
    }

    for _ in 0..2 {
        empty(&mut imap, "Gesendet")?;
        backed_up.restore("ann", at, &["--mailbox", "Sent"])?;
        assert_eq!(count(&mut imap, "Gesendet")?, 1);
    }
    backed_up.restore("ann", at, &["--deleted", "--into", "Restored"])?;
    assert_eq!(count(&mut imap, "Restored")?, 1);
    Ok(())
}

#[test]
fn purged_account_is_restored_into_another_with_its_contacts() -> anyhow::Result<()> {
    let backed_up = BackedUp::start(&["ann", "bob"])?;
    let server = &backed_up.server;
    backed_up.await_retention("bob")?;
    let bare_lf = "Subject: Old\n\nText\n";
    import_bare_lf(server, "bob", bare_lf)?;
    append(&mut backed_up.imap("bob")?, "Drafts", &large_message(1_000_000))?;
    let with_photo = contacts::card("carl", "Carl", &contacts::photo(40_000));
    let edited = contacts::card("dora", "Dora Edited", "");
    let put = |local: &str, name: &str, card: &str| {
        let client = Client::new(server, local);
        client.expect(201, &format!("PUT {}contacts/{name}", client.home()?), &[], card).map(drop)
    };
    put("bob", "carl.vcf", &with_photo)?;
    put("bob", "dora.vcf", &contacts::card("dora", "Dora", ""))?;
    put("ann", "other.vcf", &edited)?;
    server.command(&format!("account remove {} --yes", address("bob")))?;
    for alias in ["bob", "sales"] {
        server.command(&format!("alias add {} {}", address(alias), address("ann")))?;
    }
    let at = Timestamp::now();
    let listing = backed_up.listing("bob", at)?;
    ensure!(listing["removed_unix_millis"].is_u64() && listing["address_books"][0]["cards"] == 2, "{listing}");
    backed_up.refuses("sales", at, &[], "only an alias of")?;
    server.command(&format!("alias remove {}", address("bob")))?;
    server.command(&format!("deleted purge {} --yes", address("bob")))?;

    let ann = address("ann");
    backed_up.refuses("bob", at, &[], "account recover")?;
    backed_up.refuses("nobody", at, &[], "has no account")?;
    backed_up.refuses("bob", at, &["--account-id", "999"], "--account-id")?;
    backed_up.refuses("bob", at, &["--to", &ann, "--mailbox", "Nowhere"], "has no mailbox")?;
    backed_up.refuses("bob", at, &["--to", &ann, "--id", "999"], "has no message 999")?;
    let said = backed_up.restore("bob", at, &["--to", &ann])?;
    ensure!(said.contains("messages: 2 restored") && said.contains("contacts: 1 added, 0 changed, 1 there"), "{said}");
    let said = backed_up.restore("bob", at, &["--to", &ann])?;
    ensure!(said.contains("messages: 0 restored") && said.contains("contacts: 0 added"), "{said}");
    let mut imap = backed_up.imap("ann")?;
    imap.imap_ok("SELECT INBOX")?;
    assert_eq!(imap.fetch_message(1)?, bare_lf.as_bytes());
    let export = server.folder().join("export");
    server.cli(&["export", &ann, &export.display().to_string()], "")?;
    let cards = fs::read_to_string(export.join("securanet-address-books/1.vcf"))?;
    ensure!(cards.len() == with_photo.len() + edited.len() && cards.contains(&with_photo) && cards.contains(&edited));

    server.add_account("bob")?;
    backed_up.refuses("bob", at, &[], "belongs to another account")?;
    ensure!(damage(backed_up.destination.path(), 900_000)? > 0, "no pack has the attachment");
    backed_up.refuses("bob", at, &["--yes"], "!! Drafts/message")?;
    let mut imap = backed_up.imap("bob")?;
    assert_eq!([count(&mut imap, "INBOX")?, count(&mut imap, "Drafts")?], [1, 0]);
    Ok(())
}
