//! Data directories of earlier releases, with their server's responses to IMAP and POP3 commands.
//!
//! `tests/fixtures/NAME/` holds `data.tar.gz`, the data directory of a killed server, and `answers.json`, the commands
//! and the responses of a server that was restarted on it. Later releases must give the same responses.
//! `src/bin/fixture.rs` creates such a folder.

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::Context;
use serde_json::{Value, json};

use crate::{dialogue::Dialogue, server::Server};

/// The commit of the previous release, from which tests upgrade clusters; `.ci/release` builds it.
const PREVIOUS: &str = "cc45e4e";

/// The binary of the previous release, or the one in `SECURANET_PREVIOUS_BINARY`.
///
/// # Panics
/// When the binary does not exist.
pub fn previous_binary() -> PathBuf {
    let cache = || {
        let folder = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let folder = folder.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cache")));
        folder.unwrap_or_default().join("securanet-mail")
    };
    let named = env::var_os("SECURANET_PREVIOUS_BINARY").map(PathBuf::from);
    let binary = named.unwrap_or_else(|| cache().join(format!("release-{PREVIOUS}")).join("securanet"));
    assert!(binary.is_file(), "{} does not exist: run .ci/release to build it", binary.display());
    binary
}

/// The time since the clock with which all fixtures are written: 1 January 2025, 12:00 UTC.
///
/// # Errors
/// When the machine's clock is before 1970.
pub fn seconds_since_writing() -> anyhow::Result<i64> {
    Ok(i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())? - 1_735_732_800)
}

/// One command and the response, without parts that change between sessions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exchange {
    /// The local part of the account.
    pub account: String,
    /// An IMAP command, or `UIDL` for POP3.
    pub question: String,
    /// The untagged lines.
    pub answer: Vec<String>,
}

/// Sends commands for one account, in order. The session uses IMAP4rev2, which has no `\Recent`: that depends on the
/// session. The response to EXAMINE is left out because its wording may change; STATUS has the same numbers.
///
/// # Errors
/// When a command is refused.
pub fn run_commands(server: &Server, account: &str, questions: &[&str]) -> anyhow::Result<Vec<Exchange>> {
    let mut imap = Dialogue::imap(server.address("imap"), account)?;
    imap.imap_ok("ENABLE IMAP4rev2")?;
    let mut said = Vec::new();
    for &question in questions {
        let answer = match question {
            "UIDL" => unique_ids(server, account)?,
            question if question.starts_with("EXAMINE") => imap.imap_ok(question).map(|_| Vec::new())?,
            question => imap.imap_ok(question)?,
        };
        said.push(Exchange { account: account.to_owned(), question: question.to_owned(), answer });
    }
    Ok(said)
}

fn unique_ids(server: &Server, account: &str) -> anyhow::Result<Vec<String>> {
    let mut pop3 = Dialogue::pop3(server.address("pop3"), account)?;
    pop3.pop3_ok("UIDL")?;
    let list = String::from_utf8(pop3.pop3_body()?)?;
    pop3.pop3_ok("QUIT")?;
    Ok(list.lines().map(str::to_owned).collect())
}

/// The fixture of a release.
pub struct Fixture {
    folder: PathBuf,
    /// An app password of the account `ann`.
    pub device_password: String,
    /// The commands and responses.
    pub said: Vec<Exchange>,
}

impl Fixture {
    /// Reads a fixture.
    ///
    /// # Errors
    /// When it is missing or damaged.
    pub fn read(folder: &Path) -> anyhow::Result<Self> {
        let path = folder.join("answers.json");
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let answers: Value = serde_json::from_str(&text)?;
        let text = |value: &Value| value.as_str().map(str::to_owned).context("a text");
        let said = answers["said"].as_array().context("said")?.iter().map(|said| {
            let answer = said["answer"].as_array().context("answer")?.iter().map(text).collect::<Result<_, _>>()?;
            Ok(Exchange { account: text(&said["account"])?, question: text(&said["question"])?, answer })
        });
        let said = said.collect::<anyhow::Result<_>>()?;
        Ok(Self { folder: folder.to_owned(), device_password: text(&answers["device_password"])?, said })
    }

    /// Writes `answers.json`.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write(folder: &Path, device_password: &str, said: &[Exchange]) -> anyhow::Result<()> {
        let one =
            |said: &Exchange| json!({ "account": said.account, "question": said.question, "answer": said.answer });
        let said: Vec<Value> = said.iter().map(one).collect();
        let answers = json!({ "device_password": device_password, "said": said });
        Ok(fs::write(folder.join("answers.json"), format!("{answers:#}\n"))?)
    }

    /// The archive of the data directory.
    pub fn archive(&self) -> PathBuf {
        self.folder.join("data.tar.gz")
    }
}
