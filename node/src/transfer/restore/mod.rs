//! The account that `securanet backup restore` fills: an import that first looks for each message in all mailboxes.
//!
//! It sends only requests that add something. The caller reads the backup, which blocks, between the steps:
//! [`Restore::compare`], [`Restore::note_content`], [`Restore::missing`], [`Restore::put`], [`Restore::finish`].

mod contacts;
mod matching;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    os::fd::OwnedFd,
};

use anyhow::{Context, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use securanet_gateway::model::{MailboxId, MailboxName, SpecialUse, directory};
use serde_json::Value;

pub(crate) use self::matching::Saved;
use self::matching::{Matching, Undecided, Visible};
use super::{
    account::{Account, is_missing, uid_of},
    cards::Totals,
    content::Digest,
    state,
    summary::print_some,
    target::{Incoming, Target},
};
use crate::{
    api::{AdminApi, escape},
    terminal::say,
};

/// Messages of the account that are read at the same time.
const READ_MAX: usize = 4;

/// A restore into one account.
pub(crate) struct Restore {
    target: Target,
    /// Whether this is the account of the backup, so that its ids mean the same.
    is_original: bool,
    /// The account's mailboxes at the start.
    mailboxes: Vec<Value>,
    /// For each special use of the backup, its mailbox here, which may be missing.
    special_uses: BTreeMap<SpecialUse, String>,
    matching: Matching,
    /// Contents of saved messages, by position.
    digests: HashMap<usize, Digest>,
    /// By mailbox, the UIDs that stand for saved messages; until the first message is put there.
    taken: HashMap<String, HashSet<u32>>,
    prepared: HashSet<String>,
    /// The contents that were put.
    added: HashSet<Digest>,
    contacts: Option<Totals>,
    _lock: OwnedFd,
}

impl Restore {
    /// Opens the account with this address for the mail of `original`. Waits for other imports into it.
    pub(crate) async fn open(api: &AdminApi, address: &str, original: &directory::Account) -> anyhow::Result<Self> {
        let shown = match api.get(&format!("/v1/accounts/{}", escape(address))).await {
            Err(error) if is_missing(&error) => bail!(
                "{error}; if it was removed, try `securanet account recover {address}`; otherwise create it with \
                 `securanet account add`, or restore into another account with --to ADDRESS"
            ),
            shown => shown?,
        };
        let address = shown["address"].as_str().unwrap_or(address);
        // Unrelated clusters count their ids alike.
        let is_original = shown["id"] == original.id.get() && shown["created_unix_millis"] == original.created.get();
        let lock = state::lock(address)?;
        let account = Account::new(api.clone(), address);
        Ok(Self {
            mailboxes: account.mailboxes().await?,
            target: Target::open(account, None).await?,
            is_original,
            special_uses: BTreeMap::new(),
            matching: Matching::default(),
            digests: HashMap::new(),
            taken: HashMap::new(),
            prepared: HashSet::new(),
            added: HashSet::new(),
            contacts: None,
            _lock: lock,
        })
    }

    /// The main address of the account.
    pub(crate) fn address(&self) -> &str {
        self.target.account().address()
    }

    /// Whether it is the account of the backup, and not another one with the same or another address.
    pub(crate) const fn is_original(&self) -> bool {
        self.is_original
    }

    /// The mailbox here for one of the backup, which may have been renamed since. The first one with a special use gets it
    /// if it is created.
    pub(crate) fn place(
        &mut self,
        name: &MailboxName,
        special_use: Option<SpecialUse>,
        id: Option<MailboxId>,
    ) -> String {
        let mailbox = place(&self.mailboxes, name, special_use, id.filter(|_| self.is_original));
        if let Some(special_use) = special_use {
            self.special_uses.entry(special_use).or_insert_with(|| mailbox.clone());
        }
        mailbox
    }

    /// The mailbox for a name that an operator has typed, possibly in another case.
    pub(crate) fn typed(&self, name: &MailboxName) -> String {
        let names = self.mailboxes.iter().filter_map(|row| row["name"].as_str());
        let similar = names.filter(|own| own.eq_ignore_ascii_case(name.as_str()));
        similar.max_by_key(|own| *own == name.as_str()).unwrap_or(name.as_str()).to_owned()
    }

    /// Lists all messages of the account, and finds those that have the ids of saved ones.
    pub(crate) async fn compare(&mut self, saved: Vec<Saved>) -> anyhow::Result<Undecided> {
        let mut visible = Vec::new();
        for mailbox in self.mailboxes.iter().filter_map(|row| row["name"].as_str()) {
            let mut after_uid = 0;
            loop {
                let rows = self.target.account().messages(mailbox, after_uid).await?;
                let Some(last) = rows.last() else { break };
                after_uid = uid_of(last);
                for row in &rows {
                    let number = |field: &str| row[field].as_u64().with_context(|| format!("a message lacks {field}"));
                    visible.push(Visible {
                        mailbox: mailbox.to_owned(),
                        uid: uid_of(row),
                        email: row["email_id"].as_u64().filter(|_| self.is_original),
                        size_bytes: number("size_bytes")?,
                        received_unix_millis: number("internal_date_unix_millis")?,
                    });
                }
            }
        }
        self.matching = Matching::by_id(saved, visible);
        Ok(self.matching.undecided())
    }

    /// The message at a position of the list that was compared.
    pub(crate) fn saved(&self, at: usize) -> &Saved {
        &self.matching.saved[at]
    }

    /// Remembers the content of a saved message.
    pub(crate) fn note_content(&mut self, at: usize, content: &[u8]) {
        self.digests.insert(at, Digest::of(content));
    }

    /// Reads the account's side of a comparison, and returns the positions of the messages to put, in order.
    pub(crate) async fn missing(&mut self, undecided: &Undecided, bar: &ProgressBar) -> anyhow::Result<Vec<usize>> {
        let account = self.target.account();
        let visible = &self.matching.visible;
        let reads = stream::iter(undecided.visible.iter().copied()).map(|at| async move {
            let content = account.content(&visible[at].mailbox, visible[at].uid).await;
            bar.inc(1);
            match content {
                Ok(content) => Ok((at, Digest::of(&content))),
                // It may have been moved, and would then be added again.
                Err(error) if is_missing(&error) => Err(error.context("the account has changed: repeat the command")),
                Err(error) => Err(error),
            }
        });
        let read: HashMap<usize, Digest> = reads.buffered(READ_MAX).try_collect().await?;
        self.matching.by_content(&self.digests, &read);
        self.taken = self.matching.taken();
        self.target.summary.known = self.matching.present().count() as u64;
        let mut moved: BTreeMap<&str, u64> = BTreeMap::new();
        for (_, copy) in self.matching.present().filter(|(saved, copy)| saved.mailbox != copy.mailbox) {
            *moved.entry(copy.mailbox.as_str()).or_default() += 1;
        }
        let notes = moved.iter().map(|(mailbox, count)| format!("{count} of the present messages are in {mailbox}"));
        self.target.summary.notes.extend(notes);
        Ok(self.matching.missing())
    }

    /// Creates those of these mailboxes that are missing, and subscribes the new ones that are marked.
    pub(crate) async fn create(&mut self, mut mailboxes: BTreeMap<String, bool>) -> anyhow::Result<()> {
        mailboxes.retain(|name, _| self.target.uid_validity(name).is_none());
        for name in mailboxes.keys() {
            let special = self.special_uses.iter().find(|(_, mailbox)| *mailbox == name);
            if let Some(attribute) = special.map(|(special_use, _)| special_use.attribute())
                && !self.target.account().create_special(name, attribute).await?
            {
                self.target.summary.notes.push(format!("the node has refused the special use {attribute} for {name}"));
            }
        }
        let failed = self.target.create(mailboxes.keys().cloned()).await?;
        mailboxes.retain(|name, _| !failed.contains(name));
        self.target.summary.notes.extend(mailboxes.keys().map(|name| format!("mailbox {name} created")));
        mailboxes.retain(|_, is_subscribed| *is_subscribed);
        self.target.subscribe(mailboxes.into_keys()).await
    }

    /// Adds a missing message, or reports why the backup cannot provide it.
    ///
    /// # Errors
    /// If no further message can be stored either, as when the quota is reached.
    pub(crate) async fn put(&mut self, at: usize, content: Result<Vec<u8>, String>) -> anyhow::Result<()> {
        let Saved { email, mailbox, flags, received_unix_millis, is_deleted, .. } = self.saved(at).clone();
        let name = format!("message {email}");
        let content = match content {
            Ok(content) if self.target.uid_validity(&mailbox).is_some() => content,
            unusable => {
                let why = unusable.err().unwrap_or_else(|| "its mailbox is missing; try --into".to_owned());
                self.report(format!("{mailbox}/{name}: {why}"));
                return Ok(());
            }
        };
        let digest = Digest::of(&content);
        if is_deleted && self.added.contains(&digest) {
            self.target.summary.known += 1;
            return Ok(());
        }
        if self.prepared.insert(mailbox.clone()) {
            self.target.prepare(&mailbox, self.taken.remove(&mailbox).unwrap_or_default()).await?;
        }
        let received_unix_millis = Some(received_unix_millis);
        let message = Incoming { mailbox, name, flags, received_unix_millis, content, is_export: true };
        if self.target.put(&message).await?.is_some() {
            self.added.insert(digest);
        }
        Ok(())
    }

    /// Records something that was not restored.
    pub(crate) fn report(&mut self, problem: String) {
        self.target.summary.refused.push(problem);
    }

    /// Prints the results.
    ///
    /// # Errors
    /// If anything was not restored.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        let summary = &self.target.summary;
        println!("messages: {} restored, {} present", summary.imported, summary.known);
        let replaced = summary.substitutions.bare_cr + summary.substitutions.nul;
        if replaced > 0 {
            println!("{replaced} bare CRs and NULs replaced, which the store no longer accepts");
        }
        print_some(&summary.notes, "");
        let contacts = self.contacts.map_or(Ok(()), Totals::finish);
        // All are listed, because the operator needs their ids to look for them in another backup.
        summary.refused.iter().for_each(|problem| say!("!! {problem}"));
        let failed = summary.refused.len();
        ensure!(failed == 0, "not restored: {failed}; the lines that begin with !! say which and why");
        contacts
    }
}

/// Chooses among the rows of an account's mailboxes.
fn place(mailboxes: &[Value], name: &MailboxName, special_use: Option<SpecialUse>, id: Option<MailboxId>) -> String {
    let by_id = id.and_then(|id| mailboxes.iter().find(|row| row["id"] == id.get()));
    let by_use = special_use.and_then(|wanted| mailboxes.iter().find(|row| row["special_use"] == wanted.attribute()));
    by_id.or(by_use).and_then(|row| row["name"].as_str()).unwrap_or(name.as_str()).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn renamed_mailboxes_are_found() {
        let mailboxes = [
            json!({ "id": 2, "name": "Gesendet", "special_use": "\\Sent" }),
            json!({ "id": 3, "name": "Old projects", "special_use": null }),
            json!({ "id": 4, "name": "Projects", "special_use": null }),
        ];
        for (name, special_use, id, expected) in [
            ("Sent", Some(SpecialUse::Sent), None, "Gesendet"),
            ("Trash", Some(SpecialUse::Trash), None, "Trash"),
            ("Projects", None, Some(3), "Old projects"),
            ("Projects", None, Some(9), "Projects"),
        ] {
            let name = MailboxName::parse(name).unwrap();
            assert_eq!(place(&mailboxes, &name, special_use, id.map(MailboxId::new)), expected);
        }
    }
}
