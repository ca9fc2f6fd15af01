//! Imports the Maildir in an archive while it is read.
//!
//! A message is stored when it arrives, so UIDs have the order of the archive. Files with keywords may come after it, and
//! a hard link has no content of its own, so the name and the UID of each message are kept until the end.

use std::{
    collections::{BTreeMap, HashMap},
    io::Read,
};

use anyhow::{Context, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;

use super::{
    input::{Input, Kind, Member},
    layout::{self, Control, FolderPath, Layout, Role},
};
use crate::transfer::{
    account::{flags_of, uid_of},
    books, flags,
    folder_names::{self, Allowed, Names},
    local::{EXPORTED, MESSAGE_BYTES_MAX},
    maildir::{self, Extras, Keywords, Subscriptions, without_flags},
    target::{Incoming, Target},
};

/// All files that are kept in memory: those that describe folders, and cards that come before the list of their books.
const CONTROL_BYTES_MAX: u64 = 256 << 20;

/// Imports an archive; the messages of the Maildir's top level belong to `mailbox`.
pub(crate) async fn import(bytes: Box<dyn Read>, mailbox: &str, target: &mut Target) -> anyhow::Result<()> {
    let mut input = Input::open(bytes)?;
    let mut importer = Importer { top_mailbox: mailbox.to_owned(), ..Importer::default() };
    let bar = ProgressBar::no_length().with_style(ProgressStyle::with_template("importing {pos} files {per_sec}")?);
    for member in input.members()? {
        importer.member(&mut member?, target).await?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    let end = input.finish();
    let finished = importer.finish(target).await;
    end.and(finished)
}

#[derive(Default)]
struct Importer {
    top_mailbox: String,
    layout: Layout,
    names: Names,
    allowed: Allowed,
    folders: BTreeMap<FolderPath, Folder>,
    subscriptions: Option<Subscriptions>,
    books: Option<Vec<Value>>,
    /// Files of cards that wait for the list, with the position of their book in it.
    cards: Vec<(usize, Vec<u8>)>,
    /// Whether cards were read, for the positions in the list.
    books_read: Vec<usize>,
    control_bytes: u64,
}

#[derive(Default)]
struct Folder {
    mailbox: Mailbox,
    keywords: Keywords,
    courier_files: Vec<(String, String)>,
    extras: Extras,
    /// By file name with flags.
    messages: HashMap<Box<str>, Stored>,
}

#[derive(Default)]
enum Mailbox {
    /// Neither `cur` nor a message has been read.
    #[default]
    Unknown,
    Created(String),
    /// The cause has been reported.
    Refused,
}

/// A message as it was sent to the account.
struct Stored {
    uid: u32,
    /// Separated by spaces.
    flags: Box<str>,
    received_unix_millis: u64,
}

impl Importer {
    async fn member(&mut self, member: &mut Member<'_>, target: &mut Target) -> anyhow::Result<()> {
        let role = self.layout.role(&member.path, member.kind == Kind::Directory)?;
        let path = maildir::unicode(&member.path);
        let mut problem = |text: &str| target.summary.refused.push(format!("{path}: {text}"));
        let linked = match &member.kind {
            Kind::HardLink(earlier) => Some(self.layout.role(earlier, false)?),
            Kind::Directory | Kind::File | Kind::Sparse | Kind::Special => None,
        };
        match role {
            // tar writes a file that it was given twice as a link to itself.
            role if linked.as_ref() == Some(&role) => {}
            Role::Other if member.kind == Kind::Special => {
                target.summary.notes.push(format!("{path} is a symbolic link or a special file, and is not read"));
            }
            Role::Other => {}
            Role::Folder(folder) => drop(self.mailbox(&folder, target).await?),
            _ if member.kind == Kind::Special => problem("not a regular file; pack it with `tar --dereference`"),
            _ if member.kind == Kind::Sparse => problem("a sparse file; unpack the archive and import the folder"),
            Role::Control(_) if linked.is_some() => problem("a hard link; pack it with `tar --hard-dereference`"),
            Role::Control(control) => self.control(control, member, target).await.with_context(|| path.clone())?,
            Role::Message { .. } if member.size_bytes() > MESSAGE_BYTES_MAX => problem("larger than 1 GiB"),
            Role::Message { folder, file, is_new } => {
                let content = match linked {
                    Some(earlier) => self.stored_content(&earlier, target).await?,
                    None => Some(member.read()?),
                };
                let problem = match content {
                    None => "a hard link to a file that was not imported; pack it with `tar --hard-dereference`",
                    // Any directory may be called `new`, and it is too early to tell whether this one has a `cur`.
                    Some(content) if is_new && !self.is_folder(&folder) && !begins_as_message(&content) => {
                        "not a message"
                    }
                    Some(content) => {
                        let found = Found { file, modified_unix_millis: member.modified_unix_millis, content };
                        return self.message(folder, found, target).await;
                    }
                };
                target.summary.refused.push(format!("{path}: {problem}"));
            }
        }
        Ok(())
    }

    fn is_folder(&self, path: &FolderPath) -> bool {
        self.folders.get(path).is_some_and(|folder| !matches!(folder.mailbox, Mailbox::Unknown))
    }

    /// The mailbox of a folder, which is created at the first call; none if the folder cannot be imported.
    async fn mailbox(&mut self, path: &FolderPath, target: &mut Target) -> anyhow::Result<Option<String>> {
        if !self.is_folder(path) {
            let mailbox = match self.name(path) {
                Ok(name) => {
                    let name = target.place(self.allowed.name(&name));
                    if target.create([name.clone()]).await?.is_empty() {
                        Mailbox::Created(name)
                    } else {
                        Mailbox::Refused
                    }
                }
                Err(cause) => {
                    target.summary.refused.push(format!("folder {}: {cause}", path.join("/")));
                    Mailbox::Refused
                }
            };
            self.folders.entry(path.clone()).or_default().mailbox = mailbox;
        }
        Ok(self.folders.get(path).and_then(Folder::mailbox).map(str::to_owned))
    }

    fn name(&self, path: &[String]) -> Result<String, String> {
        let nested =
            || "a Maildir has no folder at this place; pack one Maildir, with `tar -C MAILDIR -cf - .`".to_owned();
        match path {
            [] => Ok(self.top_mailbox.clone()),
            [only] if folder_names::is_hashed(only) && !self.names.is_export() => Err(format!(
                "its name is in {0}, which must come first: pack the export with `tar -C FOLDER -cf - {0} .`",
                folder_names::FILE
            )),
            _ => layout::levels(path).and_then(|levels| self.names.mailbox(&levels)).ok_or_else(nested),
        }
    }

    async fn message(&mut self, path: FolderPath, found: Found, target: &mut Target) -> anyhow::Result<()> {
        let Some(mailbox) = self.mailbox(&path, target).await? else { return Ok(()) };
        let Found { file, modified_unix_millis, content } = found;
        let folder = self.folders.entry(path).or_default();
        if folder.messages.contains_key(file.as_str()) {
            return Ok(());
        }
        let name = without_flags(&file).0.to_owned();
        let received_unix_millis = folder.received_unix_millis(&file).unwrap_or(modified_unix_millis);
        let incoming = Incoming {
            mailbox,
            is_export: name.contains(EXPORTED),
            name,
            flags: folder.flags(&file),
            received_unix_millis: Some(received_unix_millis),
            content,
        };
        if let Some(uid) = target.put_file(&incoming).await? {
            let flags = incoming.flags.join(" ").into();
            folder.messages.insert(file.into(), Stored { uid, flags, received_unix_millis });
        }
        Ok(())
    }

    /// The content of an earlier member, from the account; none if it is not there.
    async fn stored_content(&self, earlier: &Role, target: &Target) -> anyhow::Result<Option<Vec<u8>>> {
        let Role::Message { folder, file, .. } = earlier else { return Ok(None) };
        let place =
            self.folders.get(folder).and_then(|folder| folder.mailbox().zip(folder.messages.get(file.as_str())));
        let Some((mailbox, stored)) = place else { return Ok(None) };
        Ok(Some(target.account().content(mailbox, stored.uid).await?.into()))
    }

    async fn control(&mut self, control: Control, member: &mut Member<'_>, target: &mut Target) -> anyhow::Result<()> {
        let total_bytes = self.control_bytes.saturating_add(member.size_bytes());
        ensure!(
            total_bytes <= CONTROL_BYTES_MAX,
            "keywords and contacts need more than 256 MiB of memory: unpack the archive and import the folder"
        );
        if !matches!(control, Control::Cards(_)) || self.books.is_none() {
            self.control_bytes = total_bytes;
        }
        let bytes = member.read()?;
        let text = || String::from_utf8_lossy(&bytes).into_owned();
        match control {
            Control::DovecotKeywords(folder) => self.folders.entry(folder).or_default().keywords.set_dovecot(&text()),
            Control::CourierKeywords { folder, file } => {
                self.folders.entry(folder).or_default().courier_files.push((file, text()));
            }
            Control::Extras(folder) => self.folders.entry(folder).or_default().extras = serde_json::from_slice(&bytes)?,
            Control::FolderNames => self.names = Names::parse(&bytes)?,
            Control::DovecotSubscriptions => self.subscriptions = Some(Subscriptions::parse(&text())),
            Control::CourierSubscriptions => {
                self.subscriptions.get_or_insert_with(|| Subscriptions::parse(&text()));
            }
            Control::BookList => self.books = Some(serde_json::from_slice(&bytes)?),
            Control::Cards(number) => self.cards.push((number, bytes)),
            Control::Incomplete => {
                target.summary.refused.extend(text().lines().map(|line| format!("missing in the export: {line}")));
            }
        }
        self.store_cards(target).await;
        Ok(())
    }

    /// Stores the cards that have been read, once their books are known.
    async fn store_cards(&mut self, target: &mut Target) {
        let Some(listed) = &self.books else { return };
        for (number, bytes) in self.cards.drain(..) {
            self.books_read.push(number);
            let stored = match listed.get(number) {
                Some(book) => books::store(target, book, &books::file_name(number, 0), &bytes).await,
                None => Err(anyhow::anyhow!("it is not in {}", books::LIST)),
            };
            if let Err(error) = stored {
                target.summary.refused.push(format!("address book {}: {error:#}", number + 1));
            }
        }
    }

    /// Applies what only the whole archive tells.
    async fn finish(mut self, target: &mut Target) -> anyhow::Result<()> {
        ensure!(self.folders.keys().any(|path| self.is_folder(path)), "the archive has no Maildir: no folder cur");
        target.summary.notes.extend(self.allowed.notes());
        if !self.cards.is_empty() {
            target.summary.refused.push(format!("address books: the archive lacks {}", books::LIST));
        }
        for number in
            (0..self.books.map_or(0, |listed| listed.len())).filter(|number| !self.books_read.contains(number))
        {
            target.summary.refused.push(format!("address books: the archive lacks {}", books::file_name(number, 0)));
        }
        for (path, folder) in &mut self.folders {
            folder.keywords.set_courier(std::mem::take(&mut folder.courier_files));
            let Some(mailbox) = folder.mailbox() else { continue };
            let is_listed = |list: &Subscriptions| layout::levels(path).is_some_and(|levels| list.contains(&levels));
            if path.is_empty() || self.subscriptions.as_ref().is_none_or(is_listed) {
                target.subscribe([mailbox.to_owned()]).await?;
            }
            folder.add_late_keywords(mailbox, target).await?;
            folder.report_late_dates(mailbox, target);
        }
        Ok(())
    }
}

/// A message in the archive.
struct Found {
    file: String,
    modified_unix_millis: u64,
    content: Vec<u8>,
}

impl Folder {
    fn mailbox(&self) -> Option<&str> {
        match &self.mailbox {
            Mailbox::Created(name) => Some(name),
            Mailbox::Unknown | Mailbox::Refused => None,
        }
    }

    /// The flags of a message, as far as the members so far tell.
    fn flags(&self, file: &str) -> Vec<String> {
        let more = self.extras.get(without_flags(file).0).into_iter().flat_map(|extra| &extra.keywords);
        flags::accepted(maildir::imap_flags(file, &self.keywords).iter().chain(more).map(String::as_str))
    }

    fn received_unix_millis(&self, file: &str) -> Option<u64> {
        self.extras.get(without_flags(file).0)?.received_unix_millis
    }

    /// Sets keywords that were read after their messages, also for the messages of an interrupted import. Flags that a
    /// user has changed stay.
    async fn add_late_keywords(&self, mailbox: &str, target: &mut Target) -> anyhow::Result<()> {
        let is_late = |(file, stored): &(&str, &Stored)| self.flags(file).join(" ") != *stored.flags;
        let messages = self.messages.iter().map(|(file, stored)| (&**file, stored));
        let late: BTreeMap<u32, (&str, &Stored)> = messages.filter(is_late).map(|late| (late.1.uid, late)).collect();
        let mut after = 0;
        while let Some((next, _)) = late.range(after..).find(|(uid, _)| **uid > after) {
            let rows = target.account().messages(mailbox, next - 1).await?;
            after = rows.last().map_or(u32::MAX, uid_of);
            for row in &rows {
                let Some((file, stored)) = late.get(&uid_of(row)) else { continue };
                let is_unchanged = flags::accepted(flags_of(row)).join(" ").eq_ignore_ascii_case(&stored.flags);
                if is_unchanged && !target.set_flags(mailbox, stored.uid, &self.flags(file)).await? {
                    let problem = "keywords are missing: upgrade this node and repeat the command";
                    target.summary.refused.push(format!("mailbox {mailbox}: {problem}"));
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The date of a stored message cannot be changed.
    fn report_late_dates(&self, mailbox: &str, target: &mut Target) {
        for (file, stored) in &self.messages {
            if self.received_unix_millis(file).is_some_and(|at| at.abs_diff(stored.received_unix_millis) >= 1000) {
                let cause = format!("{} came after it", maildir::EXTRAS);
                target.summary.notes.push(format!("{mailbox}/{file} has the date of its file: {cause}"));
            }
        }
    }
}

/// Whether the first line is a header field or the separator of an mbox file.
fn begins_as_message(content: &[u8]) -> bool {
    let name = content.iter().take_while(|byte| byte.is_ascii_graphic() && **byte != b':').count();
    content.starts_with(b"From ") || (name > 0 && content.get(name) == Some(&b':'))
}
