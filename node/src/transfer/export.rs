//! Export of an account to a Maildir, from which [`crate::transfer::import`] restores the same mailboxes and messages.
//!
//! A repeated export fetches only new messages and updates the flags of the others.

use std::{
    collections::HashMap,
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::Context;
use indicatif::ProgressBar;
use serde_json::Value;

use super::{
    account::{Account, flags_of, uid_of},
    books,
    folder_names::Folders,
    local::EXPORTED,
    maildir::{
        DOVECOT_KEYWORDS, DOVECOT_SUBSCRIPTIONS, Extra, Extras, Keywords, Subscriptions, maildir_flags, without_flags,
    },
    progress,
    summary::print_some,
};
use crate::api::AdminApi;

/// Writes the account with this address to a Maildir.
pub(crate) async fn export(api: &AdminApi, address: &str, destination: &Path) -> anyhow::Result<()> {
    let account = Account::new(api.clone(), address);
    let mailboxes = account.mailboxes().await?;
    let total = mailboxes.iter().filter_map(|row| row["messages"].as_u64()).sum();
    let bar = progress(total, "exporting")?;
    let mut exporter = Exporter { account, bar, exported: 0, skipped: 0, problems: Vec::new() };
    for (mailbox, folder) in exporter.make_folders(destination, &mailboxes)? {
        if let Err(error) = exporter.export(mailbox, &folder).await {
            exporter.problems.push(format!("mailbox {}: {error:#}", mailbox["name"]));
        }
    }
    if let Err(error) = books::export(api, address, destination).await {
        exporter.problems.push(format!("address books: {error:#}"));
    }
    exporter.report()
}

/// A running export. Failures are reported at the end and do not stop it.
struct Exporter {
    account: Account,
    bar: ProgressBar,
    exported: u64,
    /// Messages that were in the Maildir before.
    skipped: u64,
    problems: Vec<String>,
}

impl Exporter {
    /// Creates the folders of all mailboxes, so that their names are stored before the first message.
    fn make_folders<'m>(&mut self, root: &Path, mailboxes: &'m [Value]) -> anyhow::Result<Vec<(&'m Value, PathBuf)>> {
        let place = || format!("{}", root.display());
        let mut folders = Folders::open(root).with_context(place)?;
        let mut made = Vec::new();
        for mailbox in mailboxes {
            let uid_validity = mailbox["uid_validity"].as_u64().unwrap_or_default();
            match folders.make(mailbox["name"].as_str().unwrap_or_default(), uid_validity) {
                Ok(folder) => made.push((mailbox, folder)),
                Err(error) => self.problems.push(format!("mailbox {}: {error}", mailbox["name"])),
            }
        }
        folders.save().with_context(place)?;
        // Earlier releases do not say which mailboxes are subscribed.
        if mailboxes.iter().all(|mailbox| mailbox["subscribed"].is_boolean()) {
            let subscribed = made.iter().filter(|(mailbox, _)| mailbox["subscribed"] == true);
            let name = |folder: &PathBuf| if folder == root { "INBOX".into() } else { file_name(folder) };
            let names: Vec<String> = subscribed.map(|(_, folder)| name(folder)).collect();
            let text = Subscriptions::dovecot_text(names.iter().map(String::as_str));
            fs::write(root.join(DOVECOT_SUBSCRIPTIONS), text).with_context(place)?;
        }
        Ok(made)
    }

    async fn export(&mut self, mailbox: &Value, path: &Path) -> anyhow::Result<()> {
        let mut folder = Folder::open(path)?;
        let named = mailbox["name"].as_str().unwrap_or_default();
        let mut after = 0;
        loop {
            let rows = self.account.messages(named, after).await?;
            if rows.is_empty() {
                return Ok(folder.extras.save(path)?);
            }
            for row in &rows {
                self.bar.inc(1);
                let uid = uid_of(row);
                after = uid;
                let name = message_name(mailbox, uid);
                if folder.update(&name, row)? {
                    self.skipped += 1;
                    continue;
                }
                match self.account.content(named, uid).await {
                    Ok(bytes) => folder.write(&name, row, &bytes)?,
                    Err(error) => {
                        self.problems.push(format!("mailbox {}, UID {uid}: {error:#}", mailbox["name"]));
                        continue;
                    }
                }
                self.exported += 1;
            }
        }
    }

    fn report(self) -> anyhow::Result<()> {
        self.bar.finish_and_clear();
        let exported = self.exported;
        let failed = self.problems.len();
        println!("{exported} exported, {} exported before", self.skipped);
        print_some(&self.problems, "!! ");
        anyhow::ensure!(
            failed == 0,
            "export incomplete: {failed} problems; repeat the command for the remaining messages"
        );
        Ok(())
    }
}

/// The file name of a message without its flags.
pub(super) fn message_name(mailbox: &Value, uid: u32) -> String {
    format!("{}.{uid}{EXPORTED}", mailbox["uid_validity"])
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// A folder that is written.
struct Folder {
    path: PathBuf,
    /// Names with flags of the messages in `cur`, by name without flags.
    files: HashMap<String, String>,
    keywords: Keywords,
    extras: Extras,
}

impl Folder {
    fn open(path: &Path) -> anyhow::Result<Self> {
        let mut files = HashMap::new();
        for entry in fs::read_dir(path.join("cur"))? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            files.insert(without_flags(&name).0.to_owned(), name);
        }
        Ok(Self { path: path.to_owned(), files, keywords: Keywords::of(path), extras: Extras::default() })
    }

    /// Updates the flags of a message that was exported before. False if it was not.
    fn update(&mut self, name: &str, row: &Value) -> anyhow::Result<bool> {
        let Some(file) = self.files.get(name).cloned() else { return Ok(false) };
        let current = self.path.join("cur").join(file);
        let to = self.describe(name, row, fs::metadata(&current)?.modified()?)?;
        if to != current {
            fs::rename(current, to)?;
        }
        Ok(true)
    }

    fn write(&mut self, name: &str, row: &Value, bytes: &[u8]) -> anyhow::Result<()> {
        let new = self.path.join("tmp").join(name);
        let mut file = fs::File::create(&new)?;
        file.write_all(bytes)?;
        file.set_modified(received(row))?;
        file.sync_all()?;
        let to = self.describe(name, row, file.metadata()?.modified()?)?;
        fs::rename(new, to)?;
        Ok(())
    }

    /// The path of a message with its flags. Keeps what neither path nor file can hold.
    fn describe(&mut self, name: &str, row: &Value, modified: SystemTime) -> anyhow::Result<PathBuf> {
        let known = self.keywords.dovecot_text();
        let (letters, rest) = maildir_flags(flags_of(row), &mut self.keywords);
        let keywords = self.keywords.dovecot_text();
        if keywords != known {
            fs::write(self.path.join(DOVECOT_KEYWORDS), keywords)?;
        }
        let received = (modified != received(row)).then(|| row["internal_date_unix_millis"].as_u64()).flatten();
        let keywords = rest.into_iter().map(str::to_owned).collect();
        self.extras.add(name, Extra { keywords, received_unix_millis: received });
        Ok(self.path.join("cur").join(format!("{name}:2,{letters}")))
    }
}

fn received(row: &Value) -> SystemTime {
    let since = Duration::from_millis(row["internal_date_unix_millis"].as_u64().unwrap_or(0));
    UNIX_EPOCH.checked_add(since).unwrap_or(UNIX_EPOCH)
}
