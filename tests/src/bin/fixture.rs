//! Creates a folder of `tests/fixtures`: a data directory written by this release, and the server's responses to
//! queries on it.
//!
//! Run it once for each release that changes the format on disk, with that release's own binary; the folder is never
//! created again. The server runs with a clock in the past (Debian's `libfaketime`): a group's clock never goes back,
//! so a machine whose clock is behind the one in the data could not write. The program runs with that clock too, so that
//! the certificate of its OpenLDAP server is valid then, and as root in a network of its own.
//!
//! ```sh
//! cargo build -p securanet -p securanet-tests
//! unshare --net --pid --fork --mount-proc sh -c 'ip link set lo up &&
//!     FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME=$((1735732800 - $(date +%s))) \
//!     LD_PRELOAD=/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1 target/debug/fixture tests/fixtures/release-N'
//! ```
//!
//! With `--backup tests/fixtures/backup-N.tar.gz` instead of the folder, it creates a backup with its key and the responses.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, bail, ensure};
use securanet_tests::{
    backups::Backups,
    contacts,
    dialogue::Dialogue,
    random::Random,
    real_ports::wait,
    release::{Fixture, run_commands, seconds_since_writing},
    server::{Options, Server, address, must},
    sources::{Directory, WINDOWS_PASSWORD},
};

const USAGE: &str = "fixture FOLDER | fixture --backup ARCHIVE";
/// Not part of the fixture: RocksDB's info log contains paths of this machine; the other files are created at each
/// start.
const LEFT_OUT: [&str; 5] = ["LOG", "LOG.old*", "LOCK", "admin-token", "addresses.json"];

fn main() -> anyhow::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let (path, is_backup) = match words.as_slice() {
        [folder] => (Path::new(folder), false),
        [option, archive] if option == "--backup" => (Path::new(archive), true),
        _ => bail!(USAGE),
    };
    ensure!(seconds_since_writing()?.abs() < 600, "the clock must be that of all fixtures: see this program's source");
    ensure!(!path.exists(), "{} exists already: a release's fixture is created only once", path.display());
    if is_backup { backup(path) } else { data_directory(path) }
}

/// One chain: snapshots with mail and contacts, then a log with more of both and with deleted mail.
fn backup(archive: &Path) -> anyhow::Result<()> {
    let backups = Backups::in_directory()?;
    let config = format!("{}\n{}", contacts::LISTENERS, backups.section("a"));
    let often = Options { config: format!("{config}snapshot_every = \"2s\"\n"), ..Options::default() };
    let mut server = Server::start_with(often, &["ann", "bob", "cid", "dan"])?;
    server.command("backup run")?;
    let device_password = directory(&server)?;
    mail(&server)?;
    server.command("contact add supplier@remote.example --name Supplier --phone +4930123")?;
    server.command("backup run")?;
    server.terminate()?;
    server.set_config(&config);
    server.restart()?;
    later(&server)?;
    let client = contacts::Client::new(&server, "ann");
    let put = format!("PUT {}contacts/friend.vcf", client.home()?);
    client.expect(201, &put, &["Content-Type: text/vcard"], &contacts::card("friend", "Friend", ""))?;
    server.command("backup run")?;

    // Only what a restore leaves as it is: not the UIDVALIDITY.
    let of_ann = [QUESTIONS[0], "UIDL", "EXAMINE INBOX", ALL, "EXAMINE \"Work/Über\"", ALL, "EXAMINE Drafts", ALL];
    let mut said = run_commands(&server, "ann", &of_ann)?;
    said.extend(run_commands(&server, "bob", &of_ann[..4])?);
    server.terminate()?;
    Fixture::write(backups.folder(), &device_password, &said)?;
    pack(backups.folder(), &["answers.json", "backup.key", "destination"], archive)
}

fn data_directory(folder: &Path) -> anyhow::Result<()> {
    let mut server = Server::start(&["ann", "bob", "cid", "dan"])?;

    let device_password = directory(&server)?;
    mail(&server)?;
    contacts_and_protection(&server)?;
    source(&server)?;
    move_account(&server)?;
    // Flushed data is in tables; what is written from here on is only in the log.
    server.terminate()?;
    server.restart()?;
    later(&server)?;
    server.kill();

    fs::create_dir_all(folder)?;
    pack(server.folder(), &["data"], &folder.join("data.tar.gz"))?;
    server.restart()?;
    // One session for each account, as in the test: the first command that enables CONDSTORE gets another line.
    let of_folder = ["EXAMINE \"Work/Über\"", ALL, "STATUS \"Work/Über\" (MESSAGES)"];
    let mut said = run_commands(&server, "ann", &[&QUESTIONS[..], &of_folder[..]].concat())?;
    said.extend(run_commands(&server, "bob", &QUESTIONS)?);
    Fixture::write(folder, &device_password, &said)
}

const ALL: &str = "UID FETCH 1:* (FLAGS INTERNALDATE SAVEDATE RFC822.SIZE MODSEQ EMAILID THREADID ENVELOPE \
                   BODYSTRUCTURE PREVIEW BODY.PEEK[])";
const QUESTIONS: [&str; 6] = [
    "LIST (SUBSCRIBED) \"\" * RETURN (SPECIAL-USE)",
    "LIST \"\" * RETURN (SUBSCRIBED STATUS (MESSAGES UNSEEN DELETED SIZE UIDNEXT UIDVALIDITY HIGHESTMODSEQ MAILBOXID))",
    "GETQUOTAROOT INBOX",
    "UIDL",
    "EXAMINE INBOX",
    ALL,
];

fn directory(server: &Server) -> anyhow::Result<String> {
    let [ann, bob, cid, dan] = ["ann", "bob", "cid", "dan"].map(address);
    server.cli(&["alias", "add", &address("sales"), &ann], "")?;
    server.cli(&["list", "set", &address("team"), &ann, &bob, &address("sales"), "--owner", &bob], "")?;
    server.cli(&["domain", "add", "bücher.example"], "")?;
    server.cli(&["alias", "add", "info@bücher.example", &bob], "")?;
    server.cli(&["domain", "set", "bücher.example", "--catch-all", &ann], "")?;
    server.cli(&["account", "quota", &bob, "--quota-bytes", "10M"], "")?;
    server.cli(&["account", "suspend", &cid], "")?;
    server.cli(&["account", "remove", &dan, "--yes"], "")?;
    server.cli(&["policy", "set", "smtp.over_quota_reply", "552"], "")?;
    let output = server.cli(&["password", "app-add", &ann, "phone"], "")?;
    output.split_whitespace().last().map(str::to_owned).context(output.clone())
}

fn mail(server: &Server) -> anyhow::Result<()> {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
    let mut deliver = |to: &str, message: &str| {
        smtp.expect("MAIL FROM:<s@remote.example>", "250")?;
        smtp.expect(&format!("RCPT TO:<{to}>"), "250")?;
        smtp.expect("DATA", "354")?;
        let reply = smtp.send_data(message.as_bytes())?;
        ensure!(reply.starts_with("250"), "{reply}");
        anyhow::Ok(())
    };
    let answer = plain("answer").replace("\r\n\r\n", "\r\nIn-Reply-To: <plain@remote.example>\r\n\r\n");
    for message in [plain("plain"), answer, attached(), forwarded(), broken()] {
        deliver(&address("ann"), &message)?;
        deliver(&address("bob"), &message)?;
    }
    deliver(&address("team"), &plain("to the team"))?;
    let mut imap = Dialogue::imap(server.address("imap"), "ann")?;
    imap.imap_ok("ENABLE UTF8=ACCEPT")?;
    imap.imap_ok("CREATE \"Work/Über\"")?;
    imap.imap_ok("SUBSCRIBE \"Work/Über\"")?;
    imap.imap_ok("CREATE Gone")?;
    imap.imap_ok("SUBSCRIBE Gone")?;
    imap.imap_ok("DELETE Gone")?;
    deliver(&address("ann+work"), &plain("by its tag"))?;
    imap.imap_ok("SELECT INBOX")?;
    imap.imap_ok("STORE 1 +FLAGS (\\Seen \\Answered $Forwarded Eigenes)")?;
    imap.imap_ok("STORE 2 +FLAGS (\\Flagged)")?;
    imap.imap_ok("COPY 1,3 \"Work/Über\"")?;
    imap.imap_ok("MOVE 2 Archive")?;
    Ok(())
}

fn contacts_and_protection(server: &Server) -> anyhow::Result<()> {
    wait("the level is raised", || Ok(server.log().contains("all groups have the newest level")))?;
    server.command("contact add supplier@remote.example --name Supplier --phone +4930123")?;
    server.command(&format!("contact set {} --department Sales", address("ann")))?;
    server.command("ban add 198.18.0.0/24 --for 30d --reason scanner")?;
    server.command("policy set filter.blocked_types exe")?;
    let mut number = 0;
    // The policy applies after some seconds; until then the mail is delivered.
    server.add_account("eve")?;
    wait("a message is quarantined", || {
        number += 1;
        let message = format!(
            "From: s@remote.example\r\nSubject: blocked {number}\r\nMIME-Version: 1.0\r\n\
             Content-Type: application/octet-stream; name=\"setup.exe\"\r\n\r\nin quarantine\r\n"
        );
        Dialogue::smtp(server.address("smtp"), "EHLO")?.deliver("s@remote.example", &["eve"], &message)?;
        Ok(server.command("quarantine list")?.contains("s@remote.example"))
    })
}

/// Accounts and lists of a source, and the cached verifier of one user.
fn source(server: &Server) -> anyhow::Result<()> {
    let ldap = Directory::openldap(3)?;
    server.command("domain add lib.example")?;
    let line = format!(
        "source add lib --kind ldap --server ldap://{} --reader cn=svc-mail,dc=lib,dc=example --authority {}",
        ldap.address,
        ldap.authority().display()
    );
    server.cli(&line.split(' ').collect::<Vec<_>>(), WINDOWS_PASSWORD)?;
    server.command("source sync lib")?;
    let mut imap = Dialogue::connect(server.address("imap"))?;
    imap.line()?;
    imap.imap_ok(&format!("LOGIN reader1@lib.example {WINDOWS_PASSWORD}"))?;
    wait("its users have cards", || Ok(server.command("contact list")?.contains("reader1@lib.example")))
}

/// A stored layout, and an account that has moved: one shard has imported its rows, and another one retains them.
fn move_account(server: &Server) -> anyhow::Result<()> {
    wait("the layout is stored", || Ok(server.log().contains("layout of shards changed")))?;
    let ann = address("ann");
    // The account may be there already.
    server.try_cli(&["account", "move", &ann, "--to-shard", "1", "--wait", "--yes"], "")?;
    server.command(&format!("account move {ann} --to-shard 2 --wait --yes"))?;
    wait("the account has moved", || Ok(server.log().contains("account moved")))
}

fn later(server: &Server) -> anyhow::Result<()> {
    let mut imap = Dialogue::imap(server.address("imap"), "ann")?;
    imap.imap_ok("SELECT INBOX")?;
    imap.imap_ok("STORE 4 +FLAGS (\\Deleted)")?;
    imap.imap_ok("EXPUNGE")?;
    imap.imap_ok("STORE 2 +FLAGS.SILENT (Later)")?;
    let reply = imap.append("Drafts", plain("appended").as_bytes())?;
    ensure!(reply.starts_with("OK"), "{reply}");
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
    let reply = smtp.deliver("s@remote.example", &["bob"], &plain("in the log only"))?;
    ensure!(reply.starts_with("250"), "{reply}");
    Ok(())
}

fn plain(subject: &str) -> String {
    let id = subject.replace(' ', "-");
    format!(
        "From: Jürgen <s@remote.example>\r\nTo: team@test.example\r\nSubject: {subject}\r\n\
         Date: Wed, 1 Jan 2025 10:00:00 +0100\r\nMessage-ID: <{id}@remote.example>\r\n\
         Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: 8bit\r\n\r\nGrüße: {subject}\r\n"
    )
}

/// Has a part that is stored decoded, as a blob of its own.
fn attached() -> String {
    let mut random = Random::new(1);
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut line = || (0..76).map(|_| char::from(alphabet[random.below(64)])).collect::<String>() + "\r\n";
    let lines: String = (0..400).map(|_| line()).collect();
    format!(
        "Subject: attached\r\nMessage-ID: <attached@remote.example>\r\nMIME-Version: 1.0\r\n\
         Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n\r\n<p>see <b>below</b>\r\n\
         --b\r\nContent-Type: application/octet-stream; name=\"a b\"\r\nContent-Transfer-Encoding: base64\r\n\
         Content-Disposition: attachment; filename=\"a b\"\r\n\r\n{lines}--b--\r\n"
    )
}

fn forwarded() -> String {
    let inner = plain("inside").replace("8bit", "8bit\r\nX-Inner: yes");
    format!(
        "Subject: =?utf-8?q?weiterg=C3=A9leitet?=\r\nMessage-ID: <forwarded@remote.example>\r\nMIME-Version: 1.0\r\n\
         Content-Type: multipart/digest; boundary=b\r\n\r\npreamble\r\n--b\r\n\r\n{inner}--b--\r\nepilogue\r\n"
    )
}

/// Not terminated, with an invalid header line and invalid base64.
fn broken() -> String {
    "Subject: broken\r\nno field\r\nMessage-ID: <broken@remote.example>\r\nContent-Type: multipart/mixed; boundary=\"b\r\n\
     \r\n--b\r\nContent-Transfer-Encoding: base64\r\n\r\nnot base64!\r\n"
        .to_owned()
}

fn pack(folder: &Path, names: &[&str], archive: &Path) -> anyhow::Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mtime=@0", "-I", "gzip -9n"]);
    tar.args(LEFT_OUT.map(|name| format!("--exclude={name}")));
    tar.arg("-cf").arg(archive).arg("-C").arg(folder).args(names);
    must(tar, "").map(drop)
}
