//! Writes an account to standard output, as the archive of the Maildir that [`crate::transfer::export()`] would write.
//!
//! The files that describe a folder come before its messages where that is possible, so that an import need not correct
//! anything. Everything else is printed on standard error.

use std::{
    fs::File,
    io::{self, BufWriter, IsTerminal, Write},
    mem::ManuallyDrop,
    os::fd::AsFd,
};

use anyhow::{Context, ensure};
use indicatif::ProgressBar;
use securanet_gateway::mail::visible::visible;
use serde_json::Value;
use tar::{Builder, EntryType, Header};

use super::INCOMPLETE;
use crate::{
    api::AdminApi,
    transfer::{
        PROBLEMS_SHOWN_MAX,
        account::{Account, flags_of, uid_of},
        books::{self, Pages},
        export::message_name,
        folder_names::{self, Portable},
        maildir::{self, Extra, Extras, Keywords, Subscriptions, maildir_flags},
        progress,
    },
};

/// Not all file systems store a later time, so such a date is also written to the folder's [`Extras`].
const FILE_TIME_UNIX_MILLIS_MAX: u64 = i32::MAX as u64 * 1000;
/// The size of a member comes before its content, so a book is collected in memory: in parts of about this size.
const BOOK_PART_BYTES: usize = 16 << 20;

/// Writes the account with this address to standard output.
pub(crate) async fn export(api: &AdminApi, address: &str) -> anyhow::Result<()> {
    let stdout = io::stdout();
    ensure!(
        !stdout.is_terminal(),
        "standard output is a terminal: redirect the archive to a file or a pipe; with kubectl or docker, leave out -t"
    );
    let account = Account::new(api.clone(), address);
    let mailboxes = account.mailboxes().await?;
    let bar = progress(mailboxes.iter().filter_map(|row| row["messages"].as_u64()).sum(), "exporting")?;
    // `Stdout` would write at each line end.
    let output = Output::new(BufWriter::with_capacity(1 << 16, File::from(stdout.as_fd().try_clone_to_owned()?)));
    let mut exporter = Exporter { account, output, bar, exported: 0, problems: Vec::new() };
    let written = exporter.write(api, address, &mailboxes).await;
    exporter.bar.finish_and_clear();
    written.context("the archive is incomplete: standard output cannot be written")?;
    exporter.report()
}

/// A running export. Its methods fail only if the output does; other problems are collected.
struct Exporter {
    account: Account,
    output: Output<BufWriter<File>>,
    bar: ProgressBar,
    exported: u64,
    problems: Vec<String>,
}

/// A folder that is written.
struct Folder {
    /// Its path with a final `/`; empty for INBOX.
    path: String,
    keywords: Keywords,
    extras: Extras,
}

impl Exporter {
    async fn write(&mut self, api: &AdminApi, address: &str, mailboxes: &[Value]) -> io::Result<()> {
        let mut names = Portable::default();
        let folders: Vec<_> = mailboxes.iter().map(|mailbox| (mailbox, names.folder(name(mailbox)))).collect();
        self.output.file(folder_names::FILE, names.text()?.as_bytes())?;
        // Earlier releases do not say which mailboxes are subscribed.
        if mailboxes.iter().all(|mailbox| mailbox["subscribed"].is_boolean()) {
            let subscribed = folders.iter().filter(|(mailbox, _)| mailbox["subscribed"] == true);
            let text = Subscriptions::dovecot_text(subscribed.map(|(_, folder)| folder.as_deref().unwrap_or("INBOX")));
            self.output.file(maildir::DOVECOT_SUBSCRIPTIONS, text.as_bytes())?;
        }
        for (mailbox, folder) in folders {
            self.mailbox(mailbox, folder.map(|folder| folder + "/").unwrap_or_default()).await?;
        }
        self.books(api, address).await?;
        if !self.problems.is_empty() {
            let lines: String = self.problems.iter().map(|problem| format!("{}\n", visible(problem))).collect();
            self.output.file(INCOMPLETE, lines.as_bytes())?;
        }
        self.output.finish()
    }

    async fn mailbox(&mut self, mailbox: &Value, path: String) -> io::Result<()> {
        if !path.is_empty() {
            self.output.directory(&path)?;
        }
        for part in folder_names::PARTS {
            self.output.directory(&format!("{path}{part}/"))?;
        }
        let mut folder = Folder { path, keywords: Keywords::default(), extras: Extras::default() };
        let mut after = 0;
        loop {
            let rows = self.account.messages(name(mailbox), after).await.unwrap_or_else(|error| {
                self.problems.push(format!("mailbox {}: {error:#}", mailbox["name"]));
                Vec::new()
            });
            let Some(last) = rows.last() else { break };
            after = uid_of(last);
            self.page(mailbox, &mut folder, &rows).await?;
        }
        match folder.extras.text()? {
            Some(text) => self.output.file(&format!("{}{}", folder.path, maildir::EXTRAS), text.as_bytes()),
            None => Ok(()),
        }
    }

    /// Writes messages, after their keywords if there are new ones: of two members with one path, the later one counts.
    async fn page(&mut self, mailbox: &Value, folder: &mut Folder, rows: &[Value]) -> io::Result<()> {
        let known = folder.keywords.dovecot_text();
        let paths: Vec<String> = rows.iter().map(|row| folder.describe(mailbox, row)).collect();
        let keywords = folder.keywords.dovecot_text();
        if keywords != known {
            self.output.file(&format!("{}{}", folder.path, maildir::DOVECOT_KEYWORDS), keywords.as_bytes())?;
        }
        for (row, path) in rows.iter().zip(paths) {
            self.bar.inc(1);
            let uid = uid_of(row);
            match self.account.content(name(mailbox), uid).await {
                Ok(content) => {
                    self.output.message(&path, received_unix_millis(row), &content)?;
                    self.exported += 1;
                }
                Err(error) => self.problems.push(format!("mailbox {}, UID {uid}: {error:#}", mailbox["name"])),
            }
        }
        Ok(())
    }

    async fn books(&mut self, api: &AdminApi, address: &str) -> io::Result<()> {
        let listed = books::list(api, address).await.unwrap_or_else(|error| {
            self.problems.push(format!("address books: {error:#}"));
            None
        });
        let Some(listed) = listed.filter(|listed| !listed.is_empty()) else { return Ok(()) };
        let path = |file: &str| format!("{}/{file}", books::FOLDER);
        self.output.directory(&path(""))?;
        self.output.file(&path(books::LIST), &serde_json::to_vec_pretty(&listed)?)?;
        for (number, book) in listed.iter().enumerate() {
            let mut pages = Pages::of(address, book);
            let mut text = String::new();
            let mut part = 0;
            while let Some(page) = pages.next(api).await.unwrap_or_else(|error| {
                self.problems.push(format!("address book {}: {error:#}", book["name"]));
                None
            }) {
                if text.len() >= BOOK_PART_BYTES {
                    self.output.file(&path(&books::file_name(number, part)), text.as_bytes())?;
                    text.clear();
                    part += 1;
                }
                text += &page;
            }
            self.output.file(&path(&books::file_name(number, part)), text.as_bytes())?;
            eprintln!("{} contacts of address book {} exported", pages.cards, visible(name(book)));
        }
        Ok(())
    }

    fn report(self) -> anyhow::Result<()> {
        eprintln!("{} messages exported", self.exported);
        for problem in self.problems.iter().take(PROBLEMS_SHOWN_MAX) {
            eprintln!("!! {}", visible(problem));
        }
        let failed = self.problems.len();
        ensure!(failed == 0, "export incomplete: {failed} problems, listed in {INCOMPLETE}; repeat the command");
        Ok(())
    }
}

impl Folder {
    /// The path of a message with its flags. Keeps what neither path nor file can hold.
    fn describe(&mut self, mailbox: &Value, row: &Value) -> String {
        let name = message_name(mailbox, uid_of(row));
        let (letters, rest) = maildir_flags(flags_of(row), &mut self.keywords);
        let keywords = rest.into_iter().map(str::to_owned).collect();
        let late = Some(received_unix_millis(row)).filter(|at| *at > FILE_TIME_UNIX_MILLIS_MAX);
        self.extras.add(&name, Extra { keywords, received_unix_millis: late });
        format!("{}cur/{name}:2,{letters}", self.path)
    }
}

fn name(row: &Value) -> &str {
    row["name"].as_str().unwrap_or_default()
}

fn received_unix_millis(row: &Value) -> u64 {
    row["internal_date_unix_millis"].as_u64().unwrap_or_default()
}

/// The members of an archive, for their owner only.
pub(super) struct Output<W: Write> {
    /// A dropped builder writes the end of an archive, with which a failed export would look complete.
    builder: ManuallyDrop<Builder<W>>,
    now_unix_seconds: u64,
}

impl<W: Write> Output<W> {
    pub(super) fn new(writer: W) -> Self {
        let now_unix_seconds = jiff::Timestamp::now().as_second().unsigned_abs();
        Self { builder: ManuallyDrop::new(Builder::new(writer)), now_unix_seconds }
    }

    pub(super) fn directory(&mut self, path: &str) -> io::Result<()> {
        self.member(EntryType::Directory, path, self.now_unix_seconds, &[])
    }

    pub(super) fn file(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        self.member(EntryType::Regular, path, self.now_unix_seconds, content)
    }

    pub(super) fn message(&mut self, path: &str, received_unix_millis: u64, content: &[u8]) -> io::Result<()> {
        let seconds = received_unix_millis / 1000;
        let millis = received_unix_millis % 1000;
        if millis != 0 || received_unix_millis > FILE_TIME_UNIX_MILLIS_MAX {
            // The crate's own extended headers have no name, which some programs take for the end of the archive. A record
            // begins with its length, which has two digits for any time.
            let record = format!(" mtime={seconds}.{millis:03}\n");
            self.member(EntryType::XHeader, "PaxHeader", 0, format!("{}{record}", record.len() + 2).as_bytes())?;
        }
        self.member(EntryType::Regular, path, seconds, content)
    }

    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.builder.finish()?;
        self.builder.get_mut().flush()
    }

    fn member(&mut self, kind: EntryType, path: &str, unix_seconds: u64, content: &[u8]) -> io::Result<()> {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(if kind.is_dir() { 0o700 } else { 0o600 });
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(unix_seconds);
        header.set_size(content.len() as u64);
        self.builder.append_data(&mut header, path, content)
    }
}
