//! A machine that has only `[backup]` and the key, and the servers that write to its destination or are restored from it.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use anyhow::ensure;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    dialogue::Dialogue,
    sent_messages::SentMessages,
    server::{Options, Server, binary, must, run},
};

/// The account that gets the messages.
pub const ACCOUNT: &str = "ann";
/// The subject of all messages.
pub const SUBJECT: &str = "Confidential quarterly figures";

/// A folder with `backup.toml`.
pub struct BackupSite {
    folder: TempDir,
    section: String,
}

impl BackupSite {
    /// `lines` gets the folder, and returns the lines of `[backup]` besides `key_file` and `interval`.
    pub fn new(lines: impl FnOnce(&Path) -> String) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("securanet-backup-").tempdir()?;
        let key = folder.path().join("backup.key");
        let section = format!("[backup]\nkey_file = {key:?}\ninterval = \"1s\"\n{}\n", lines(folder.path()));
        fs::write(folder.path().join("backup.toml"), &section)?;
        Ok(Self { folder, section })
    }

    /// A file in its folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// `securanet backup` with these words, which have no spaces.
    pub fn command(&self, words: &str) -> Command {
        let mut command = Command::new(binary());
        command.arg("backup").args(words.split(' ')).arg("--config").arg(self.path("backup.toml"));
        command
    }

    /// The output of a command that must succeed.
    pub fn succeeds(&self, words: &str) -> anyhow::Result<String> {
        must(self.command(words), "")
    }

    /// The output and the errors of a command that must end with status 1.
    pub fn fails(&self, words: &str) -> anyhow::Result<String> {
        let Output { status, stdout, stderr } = run(self.command(words), "")?;
        let text = String::from_utf8([stdout, stderr].concat())?;
        ensure!(status.code() == Some(1), "backup {words}: {status}\n{text}");
        Ok(text)
    }

    /// The only cluster of `list --json`.
    pub fn cluster(&self) -> anyhow::Result<Value> {
        let mut list: Value = serde_json::from_str(&self.succeeds("list --json")?)?;
        ensure!(list["clusters"].as_array().map(Vec::len) == Some(1), "{list}");
        Ok(list["clusters"][0].take())
    }

    /// Starts a server with [`ACCOUNT`] that writes backups.
    pub fn start_server(&self, mut options: Options) -> anyhow::Result<Server> {
        options.config += &self.section;
        Server::start_with(options, &[ACCOUNT])
    }

    /// Starts a server that `restore-cluster --at latest` has filled, with these further arguments.
    pub fn restore(&self, arguments: &[&str]) -> anyhow::Result<Server> {
        // The first start writes the node file.
        let mut server = Server::prepare(Options::default())?;
        server.restart()?;
        server.terminate()?;
        fs::remove_dir_all(server.folder().join("data"))?;
        write!(fs::File::options().append(true).open(server.config())?, "\n{}", self.section)?;
        server.cli(&[&["backup", "restore-cluster", "--at", "latest", "--yes"][..], arguments].concat(), "")?;
        server.restart()?;
        Ok(server)
    }
}

/// A message with this Message-ID. With 700 lines its body is a blob; with 20 it is in the log.
pub fn message(id: &str, lines: usize) -> String {
    let body: String =
        (0..lines).map(|line| format!("line {line} of {id} with some text to be found again\r\n")).collect();
    format!("From: s@remote.example\r\nSubject: {SUBJECT}\r\nMessage-ID: <{id}>\r\n\r\n{body}")
}

/// Delivers a message to [`ACCOUNT`] and records it; every fourth has a blob. `name` and `number` make its id.
pub fn deliver(smtp: &mut Dialogue, sent: &SentMessages, name: &str, number: usize) -> anyhow::Result<()> {
    let id = format!("{name}-{number}@client.example");
    sent.attempt(&id);
    let text = message(&id, if number.is_multiple_of(4) { 700 } else { 20 });
    let reply = smtp.deliver("s@remote.example", &[ACCOUNT], &text)?;
    ensure!(reply.starts_with("250"), "{reply}");
    sent.acknowledge(&id);
    Ok(())
}

/// Delivers this many messages in one session.
pub fn deliver_many(server: &Server, sent: &SentMessages, name: &str, count: usize) -> anyhow::Result<()> {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
    (0..count).try_for_each(|number| deliver(&mut smtp, sent, name, number))
}
