//! All that a state has of one account, for a restore from a snapshot: also its deleted mail, and also if it is removed.
//!
//! This is not a query: no node sends it to another, so it needs no level. It reads only the rows of the account.

use std::{collections::BTreeMap, ops::ControlFlow};

use securanet_kv::{Direction, Read};
use securanet_model::{
    AccountId, BlobId, EmailId, Flags, MailboxId, MailboxName, SpecialUse, UnixMillis,
    account::{AccountRef, MailboxInfo, MessageContent},
    contacts::{Book, BookAnswer, BookQuery, CardChange, Owner},
    content::Sealed,
    deleted::Deletion,
    limits::PAGE_SIZE_BYTES_MAX,
};

use super::{
    attached,
    deleted::retired::Retired,
    emails::missing,
    info, instances,
    records::{AccountRow, Email, EmailContent, EmailHead, Instance},
    tables::AccountKeys,
};
use crate::{
    EngineError, contacts,
    keys::{Space, Table},
    tx::Tx,
};

/// Messages in a page, unless their summaries fill it earlier.
const MESSAGES_MAX: usize = 1_000;

/// One account in a state.
pub struct Inventory<'a> {
    /// The state, in which a removed account is visible again. It is never written.
    state: Tx<'a>,
    keys: AccountKeys,
    account: AccountRef,
    mailboxes: BTreeMap<MailboxId, MailboxInfo>,
}

/// Why a state cannot provide an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Absent {
    /// The group has no such account.
    Unknown,
    /// It was removed, and a part of it is purged.
    Purging,
}

/// A message of the account.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// Its id.
    pub email: EmailId,
    /// Size in bytes, including the recipient's prefix.
    pub size_bytes: u64,
    /// INTERNALDATE.
    pub internal_date: UnixMillis,
    /// A record of [`securanet_model::summary::Summary`].
    pub summary: Sealed,
    /// When it was deleted.
    pub deleted: Option<UnixMillis>,
    /// Its instances, at least one; of a deleted message, the last one that it had.
    pub places: Vec<Place>,
}

/// A message in one mailbox.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Place {
    /// The mailbox. That of a deleted message may no longer exist.
    pub mailbox: MailboxName,
    /// The special use of that mailbox.
    pub special_use: Option<SpecialUse>,
    /// The flags of the message there.
    pub flags: Flags,
    /// RFC 8514 SAVEDATE.
    pub saved_date: UnixMillis,
}

impl<'a> Inventory<'a> {
    /// Opens an account of the shard whose state `view` shows.
    ///
    /// # Errors
    /// [`EngineError`].
    pub fn open(view: &'a dyn Read, space: Space, id: AccountId) -> Result<Result<Self, Absent>, EngineError> {
        let keys = AccountKeys::new(space, id);
        let mut state = Tx::new(view, space);
        let row = match state.get_record::<AccountRow>(&keys.state())? {
            Some(row) => row,
            None => match state.get_record::<Retired>(&keys.table(Table::RetiredAccount))? {
                None => return Ok(Err(Absent::Unknown)),
                Some(Retired { purged_below: Some(_), .. }) => return Ok(Err(Absent::Purging)),
                Some(Retired { row, purged_below: None }) => row,
            },
        };
        state.put_record(keys.state(), &row);
        let mailboxes = info::all(&state.view(), keys)?.into_iter().map(|info| (info.id, info)).collect();
        Ok(Ok(Self { state, keys, account: AccountRef { id, epoch: row.epoch }, mailboxes }))
    }

    /// Its mailboxes, oldest first.
    pub fn mailboxes(&self) -> impl Iterator<Item = &MailboxInfo> {
        self.mailboxes.values()
    }

    /// The next messages after this one, ascending by id; none at the end.
    ///
    /// # Errors
    /// [`EngineError`].
    pub fn messages(&self, after: Option<EmailId>) -> Result<Vec<Message>, EngineError> {
        let all = self.keys.table(Table::Email).range();
        let range = match after {
            Some(after) => all.after(&self.keys.email(Table::Email, after)),
            None => all,
        };
        let mut rows = Vec::new();
        let mut size_bytes = 0;
        self.state.view().visit_records(&range, Direction::Forward, |mut fields, row: Email| {
            let _account = fields.u64()?;
            size_bytes += row.summary.bytes.len();
            rows.push((EmailId::new(fields.u64()?), row));
            let is_full = rows.len() >= MESSAGES_MAX || size_bytes >= PAGE_SIZE_BYTES_MAX;
            Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        rows.into_iter().map(|(email, row)| self.message(email, row)).collect()
    }

    fn message(&self, email: EmailId, Email { head, summary }: Email) -> Result<Message, EngineError> {
        let lacks_row = || missing(self.keys, email);
        let mut places = Vec::new();
        for (mailbox, uid) in instances::of_email(&self.state.view(), self.keys, email, usize::MAX)? {
            let instance: Option<Instance> = self.state.get_record(&self.keys.instance(mailbox, uid))?;
            let Instance { flags, saved_date, .. } = instance.ok_or_else(lacks_row)?;
            let info = self.mailboxes.get(&mailbox).ok_or_else(lacks_row)?;
            places.push(Place { mailbox: info.name.clone(), special_use: info.special_use, flags, saved_date });
        }
        let mut deleted = None;
        if places.is_empty() {
            let deletion: Option<Deletion> = self.state.get_record(&self.keys.email(Table::DeletedEmail, email))?;
            let Deletion { deleted: time, mailbox, special_use, flags, saved_date, .. } =
                deletion.ok_or_else(lacks_row)?;
            deleted = Some(time);
            places.push(Place { mailbox, special_use, flags, saved_date });
        }
        Ok(Message { email, size_bytes: head.size_bytes, internal_date: head.internal_date, summary, deleted, places })
    }

    /// The content of a message, or of the photo of a card.
    ///
    /// # Errors
    /// [`EngineError`], also if there is no such content.
    pub fn content(&self, email: EmailId) -> Result<MessageContent, EngineError> {
        let view = self.state.view();
        let lacks_row = || missing(self.keys, email);
        let Some(head) = view.get_record::<EmailHead>(&self.keys.email(Table::Email, email))? else {
            return attached::content(&view, self.keys, email)?.ok_or_else(lacks_row);
        };
        let content: Option<EmailContent> = view.get_record(&self.keys.email(Table::EmailContent, email))?;
        let EmailContent { prefix, recipe } = content.ok_or_else(lacks_row)?;
        let blobs: Vec<BlobId> = match head.blobs {
            0 => Vec::new(),
            _ => view.get_record(&self.keys.email(Table::EmailBlobs, email))?.ok_or_else(lacks_row)?,
        };
        let EmailHead { prefix_size_bytes, size_bytes, .. } = head;
        Ok(MessageContent { prefix, prefix_size_bytes, recipe, size_bytes, blobs })
    }

    /// Its address books, sorted by name.
    ///
    /// # Errors
    /// [`EngineError`].
    pub fn books(&self) -> Result<Vec<Book>, EngineError> {
        match self.ask(&BookQuery::Books)? {
            BookAnswer::Books(books) => Ok(books),
            other => Err(self.unexpected(&other)),
        }
    }

    /// The next cards of a book, and the records of deleted ones, after the change with this number; none at the end.
    ///
    /// # Errors
    /// [`EngineError`], also if there is no such book.
    pub fn cards(&self, book: &str, after: u64) -> Result<Vec<CardChange>, EngineError> {
        match self.ask(&BookQuery::Changes(book.to_owned(), after))? {
            BookAnswer::Changes { changes, .. } => Ok(changes),
            other => Err(self.unexpected(&other)),
        }
    }

    fn ask(&self, query: &BookQuery) -> Result<BookAnswer, EngineError> {
        contacts::answer(&self.state.view(), Owner::Account(self.account), query)
    }

    fn unexpected(&self, answer: &BookAnswer) -> EngineError {
        EngineError::Inconsistent(format!("account {}: address books: {answer:?}", self.account.id))
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::{
        Command, DomainId, Epoch, SystemFlags, TenantId, Uid,
        account::{AccountCommand, AppendMessage, UidSet},
        contacts::BookCommand,
        content::NewMessage,
        deleted::DeletedCommand,
        directory::Quota,
    };

    use super::*;
    use crate::harness::Group;

    const ACCOUNT: AccountRef = AccountRef { id: AccountId::new(7), epoch: Epoch::new(0) };
    const INBOX: MailboxId = MailboxId::new(1);
    const ARCHIVE: MailboxId = MailboxId::new(2);

    fn run(group: &mut Group, command: Command) {
        let reply = group.run(command);
        assert!(!reply.is_refusal(), "{reply:?}");
    }

    fn change(group: &mut Group, command: AccountCommand) {
        run(group, Command::Account(ACCOUNT, command));
    }

    fn group_with(messages: usize) -> Group {
        let mut group = Group::new(1);
        run(&mut group, Command::Deleted(DeletedCommand::Start));
        let quota = Quota::default();
        change(&mut group, AccountCommand::Provision { tenant: TenantId::new(1), domain: DomainId::new(1), quota });
        let message = NewMessage {
            size_bytes: 1,
            recipe: Sealed::plain(1, vec![5]),
            blobs: Vec::new(),
            summary: Sealed::plain(1, Vec::new()),
            thread_keys: Vec::new(),
            internal_date: None,
        };
        let messages = vec![AppendMessage { message, flags: Flags::new(SystemFlags::SEEN, []) }; messages];
        change(&mut group, AccountCommand::Append { mailbox: INBOX, messages });
        group
    }

    fn open(group: &Group) -> Inventory<'_> {
        Inventory::open(&group.store, group.space, ACCOUNT.id).unwrap().unwrap()
    }

    #[test]
    fn removed_account_is_listed_with_its_deleted_mail_and_books() {
        let mut group = group_with(2);
        let uid = |uid| UidSet::from_uids([Uid::new(uid)]);
        change(&mut group, AccountCommand::Copy { mailbox: INBOX, uids: uid(1), to: ARCHIVE });
        change(&mut group, AccountCommand::Expunge { mailbox: INBOX, uids: uid(2), deleted_only: false });
        let book = BookCommand::Put { is_new: true, title: None, description: None };
        run(&mut group, Command::Contacts(Owner::Account(ACCOUNT), "club".to_owned(), book));
        change(&mut group, AccountCommand::Remove);

        let inventory = open(&group);
        let messages = inventory.messages(None).unwrap();
        let names = |message: &Message| message.places.iter().map(|place| place.mailbox.to_string()).collect();
        let found: Vec<(Vec<String>, bool)> = messages.iter().map(|one| (names(one), one.deleted.is_some())).collect();
        assert_eq!(found, [(vec!["INBOX".to_owned(), "Archive".to_owned()], false), (vec!["INBOX".to_owned()], true)]);
        assert_eq!(messages[1].places[0].flags.system, SystemFlags::SEEN);
        assert_eq!(inventory.content(messages[1].email).unwrap().recipe.bytes, [5]);
        assert_eq!(inventory.books().unwrap()[0].name, "club");
        assert!(inventory.cards("club", 0).unwrap().is_empty());
    }

    #[test]
    fn messages_are_listed_in_pages() {
        let group = group_with(MESSAGES_MAX + 1);
        let inventory = open(&group);
        let first = inventory.messages(None).unwrap();
        let second = inventory.messages(first.last().map(|message| message.email)).unwrap();
        assert_eq!([first.len(), second.len()], [MESSAGES_MAX, 1]);
        assert!(inventory.messages(Some(second[0].email)).unwrap().is_empty());
    }

    #[test]
    fn unknown_account_is_absent() {
        let group = group_with(1);
        let other = Inventory::open(&group.store, group.space, AccountId::new(8)).unwrap();
        assert_eq!(other.err(), Some(Absent::Unknown));
    }
}
