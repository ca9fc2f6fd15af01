//! The account that an import fills: creates and subscribes mailboxes, and stores the messages that they lack.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde_json::Value;

use super::{
    account::{Account, Answer, NewMessage},
    content::{Digest, has_only_bare_lf, is_packed, to_crlf},
    folder_names::Allowed,
    held::Held,
    prefix::Prefix,
    summary::Summary,
};

/// A message of the source.
pub(crate) struct Incoming {
    /// The target mailbox; it must have been created.
    pub(crate) mailbox: String,
    /// Names the message in reports.
    pub(crate) name: String,
    /// Flags as [`super::flags::accepted`] returns them.
    pub(crate) flags: Vec<String>,
    /// Time of receipt in milliseconds since 1970, if known.
    pub(crate) received_unix_millis: Option<u64>,
    /// The content, with line ends of any kind.
    pub(crate) content: Vec<u8>,
    /// Whether the content was exported from this system and line ends without CR belong to it.
    pub(crate) is_export: bool,
}

/// The account of an import.
pub(crate) struct Target {
    account: Account,
    prefix: Option<Prefix>,
    /// Names that are too long with the prefix.
    shortened: Allowed,
    /// UIDVALIDITY of all mailboxes by name.
    mailboxes: BTreeMap<String, u32>,
    /// Names of mailboxes by special use (`\Sent`).
    special_uses: HashMap<String, String>,
    held: HashMap<String, Held>,
    can_subscribe: bool,
    /// Results.
    pub(crate) summary: Summary,
}

impl Target {
    /// Lists the account's mailboxes.
    pub(crate) async fn open(account: Account, prefix: Option<Prefix>) -> anyhow::Result<Self> {
        let mut target = Self {
            account,
            prefix,
            shortened: Allowed::default(),
            mailboxes: BTreeMap::new(),
            special_uses: HashMap::new(),
            held: HashMap::new(),
            can_subscribe: true,
            summary: Summary::default(),
        };
        target.list().await?;
        Ok(target)
    }

    async fn list(&mut self) -> anyhow::Result<()> {
        self.mailboxes.clear();
        for row in self.account.mailboxes().await? {
            let name = row["name"].as_str().unwrap_or_default().to_owned();
            if let Value::String(special_use) = &row["special_use"] {
                self.special_uses.insert(special_use.clone(), name.clone());
            }
            let uid_validity = row["uid_validity"].as_u64().and_then(|number| number.try_into().ok());
            self.mailboxes.insert(name, uid_validity.unwrap_or_default());
        }
        Ok(())
    }

    /// The account.
    pub(super) const fn account(&self) -> &Account {
        &self.account
    }

    /// The mailbox below which everything is imported.
    pub(super) const fn prefix(&self) -> Option<&Prefix> {
        self.prefix.as_ref()
    }

    /// The mailbox here for an allowed name of the source. All other methods take the result.
    pub(super) fn place(&mut self, name: String) -> String {
        match &self.prefix {
            Some(prefix) => self.shortened.name(&format!("{}/{name}", prefix.as_str())),
            None => name,
        }
    }

    /// Subscribes the prefix and its parents, without which some mail clients hide the mailboxes below.
    pub(super) async fn show_prefix(&mut self) -> anyhow::Result<()> {
        let Some(prefix) = self.prefix.clone().filter(|prefix| self.mailboxes.contains_key(prefix.as_str())) else {
            return Ok(());
        };
        self.summary.notes.insert(0, format!("the imported mailboxes are below {}", prefix.as_str()));
        self.summary.notes.extend(self.shortened.notes());
        self.subscribe(prefix.mailboxes()).await
    }

    /// The account's mailbox with a special use (`\Sent`); none with a prefix, because the source is another person's.
    pub(crate) fn special_use(&self, attribute: &str) -> Option<&str> {
        self.special_uses.get(attribute).filter(|_| self.prefix.is_none()).map(String::as_str)
    }

    /// UIDVALIDITY of a mailbox; none if it does not exist.
    pub(crate) fn uid_validity(&self, mailbox: &str) -> Option<u32> {
        self.mailboxes.get(mailbox).copied()
    }

    /// Creates the mailboxes that are missing. Returns those that could not be created.
    pub(crate) async fn create(&mut self, names: impl IntoIterator<Item = String>) -> anyhow::Result<Vec<String>> {
        let mut failed = Vec::new();
        let mut created = false;
        for name in names {
            if self.mailboxes.contains_key(&name) {
                continue;
            }
            match self.account.create(&name).await {
                Ok(()) => created = true,
                Err(error) => {
                    self.summary.refused.push(format!("mailbox {name}: {error:#}"));
                    failed.push(name);
                }
            }
        }
        if created {
            self.list().await?;
        }
        Ok(failed)
    }

    /// Gives a mailbox another name, if that is free. Child mailboxes move too.
    pub(crate) async fn rename(&mut self, mailbox: &str, to: &str) -> anyhow::Result<()> {
        if !self.mailboxes.contains_key(mailbox) || self.mailboxes.contains_key(to) {
            return Ok(());
        }
        self.account.rename(mailbox, to).await?;
        self.summary.notes.push(format!("mailbox {mailbox} of an earlier import renamed to {to}"));
        self.list().await
    }

    /// Subscribes mailboxes, so that mail clients show them.
    pub(crate) async fn subscribe(&mut self, names: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
        for name in names {
            if !self.can_subscribe {
                break;
            }
            match self.account.subscribe(&name).await {
                Ok(true) => {}
                Ok(false) => {
                    self.can_subscribe = false;
                    let note = "the imported mailboxes are not subscribed: upgrade this node and repeat the command";
                    self.summary.notes.push(note.to_owned());
                }
                Err(error) => self.summary.notes.push(format!("mailbox {name} is not subscribed: {error:#}")),
            }
        }
        Ok(())
    }

    /// Replaces the flags of a stored message.
    pub(crate) async fn set_flags(&self, mailbox: &str, uid: u32, flags: &[String]) -> anyhow::Result<bool> {
        self.account.set_flags(mailbox, uid, flags).await
    }

    /// Lists a mailbox again. The messages with these UIDs belong to messages of the source that are not put again.
    pub(crate) async fn prepare(&mut self, mailbox: &str, matched: HashSet<u32>) -> anyhow::Result<()> {
        let mut held = Held::without(matched);
        held.refresh(&self.account, mailbox).await?;
        self.held.insert(mailbox.to_owned(), held);
        Ok(())
    }

    /// Stores a message, unless the mailbox holds a copy that no other message of the source has matched. Returns the UID of
    /// the copy, or none if the message was refused.
    ///
    /// # Errors
    /// If no further message can be stored either.
    pub(crate) async fn put(&mut self, message: &Incoming) -> anyhow::Result<Option<u32>> {
        let mailbox = message.mailbox.as_str();
        if !self.held.contains_key(mailbox) {
            self.prepare(mailbox, HashSet::new()).await?;
        }
        if message.is_export && has_only_bare_lf(&message.content) {
            match self.put_content(message, &message.content, true).await? {
                Put::Done(uid) => return Ok(uid),
                Put::NoBareLf => {}
            }
        }
        let (content, substitutions) = to_crlf(&message.content);
        let imported = self.summary.imported;
        let Put::Done(uid) = self.put_content(message, &content, false).await? else { return Ok(None) };
        if self.summary.imported > imported {
            self.summary.substitutions.bare_cr += substitutions.bare_cr;
            self.summary.substitutions.nul += substitutions.nul;
        }
        Ok(uid)
    }

    /// As [`Self::put`], for a file of a Maildir: one that only its server can read is refused.
    pub(super) async fn put_file(&mut self, message: &Incoming) -> anyhow::Result<Option<u32>> {
        if !message.is_export && is_packed(&message.content) {
            let problem = "the file is compressed or encrypted; copy the account from its server with --imap";
            self.summary.refused.push(format!("{}/{}: {problem}", message.mailbox, message.name));
            return Ok(None);
        }
        self.put(message).await
    }

    async fn put_content(&mut self, message: &Incoming, content: &[u8], bare_lf: bool) -> anyhow::Result<Put> {
        let Self { account, held, mailboxes, summary, .. } = self;
        let mailbox = message.mailbox.as_str();
        let held = held.entry(mailbox.to_owned()).or_default();
        let size_bytes = content.len() as u64;
        let digest = Digest::of(content);
        let mut salt = 0;
        loop {
            let mut there = held.take(account, mailbox, size_bytes, digest).await?;
            if there.is_none() && bare_lf {
                // Releases before this one have converted it.
                let (converted, _) = to_crlf(content);
                there = held.take(account, mailbox, converted.len() as u64, Digest::of(&converted)).await?;
            }
            if let Some(uid) = there {
                summary.known += 1;
                return Ok(Put::Done(Some(uid)));
            }
            let uid_validity = mailboxes.get(mailbox).copied().unwrap_or_default();
            let new = NewMessage {
                mailbox,
                key: &key(uid_validity, digest, held.copies(digest), salt),
                flags: &message.flags,
                received_unix_millis: message.received_unix_millis,
                content,
                bare_lf,
            };
            match account.import(&new).await? {
                Answer::Stored(uid) => {
                    held.add(uid, digest);
                    summary.imported += 1;
                    return Ok(Put::Done(Some(uid)));
                }
                Answer::Refused(why) => {
                    summary.refused.push(format!("{mailbox}/{}: {why}", message.name));
                    return Ok(Put::Done(None));
                }
                Answer::NoBareLf => return Ok(Put::NoBareLf),
                // Either a request of an interrupted import was completed after the mailbox was listed, or the message was
                // imported within 72 hours and deleted since. The listing tells; in the second case it is imported again.
                Answer::Known => {
                    held.refresh(account, mailbox).await?;
                    salt = held.last_listed_uid().max(salt + 1);
                }
            }
        }
    }
}

enum Put {
    Done(Option<u32>),
    NoBareLf,
}

/// The key of the next copy of a content. It is the same after an interruption, as long as the copy has not been stored.
fn key(uid_validity: u32, digest: Digest, copies: u32, salt: u32) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(digest.bytes());
    for number in [uid_validity, copies, salt] {
        hasher.update(&number.to_be_bytes());
    }
    hasher.finalize().to_hex()[..32].to_owned()
}
