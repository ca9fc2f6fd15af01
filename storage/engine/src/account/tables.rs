//! The keys of an account's rows.
//!
//! | table | key after the table byte | value | limit |
//! |---|---|---|---|
//! | `AccountState` | account | [`records::AccountRow`] | 1 an account |
//! | `Mailbox` | account, mailbox | [`records::MailboxRow`] | `MAILBOXES_MAX` |
//! | `MailboxCounters` | account, mailbox | [`records::MailboxCounters`] | 1 a mailbox |
//! | `MailboxKeywords` | account, mailbox | the keywords, in order of first use | 256 keywords |
//! | `MailboxByName` | account, lower-case name, 0, name | mailbox | 1 a mailbox |
//! | `Subscription` | account, name | nothing | `MAILBOXES_MAX` |
//! | `Instance` | account, mailbox, uid | [`records::Instance`] | the quota |
//! | `InstanceByModSeq` | account, mailbox, modseq, uid | nothing | 1 an instance |
//! | `Tombstones` | account, mailbox, modseq | `UidSet` | `TOMBSTONES_PER_MAILBOX_MAX` UIDs |
//! | `Email` | account, email | [`records::EmailHead`], then the sealed summary | the quota |
//! | `EmailContent` | account, email | [`records::EmailContent`] | 1 an email |
//! | `EmailBlobs` | account, email | the blobs' ids | 1 an email that has blobs |
//! | `EmailInstance` | account, email, mailbox, uid | nothing | 1 an instance |
//! | `ThreadKey` | account, keyed hash | [`records::ThreadKey`] | 8 an email |
//! | `ChangeLog` | account, modseq | what changed, sorted | `CHANGES_PER_ACCOUNT_MAX` entries |
//! | `MaildropLock` | account | [`records::MaildropLock`] | 1 an account |
//! | `DuplicateDelivery` | day, account, keyed hash | the delivery's stamp | four days of deliveries |
//! | `SentCopy` | account, keyed hash of a Message-ID | [`records::SentCopy`] | `sent::REMEMBERED_MAX` |
//! | `Copy` | account, copy, part u8 | 0: the plan; 1: the progress | 2 a copy in steps |
//! | `Contacts` | account, kind, fields | see `crate::contacts` | `ACCOUNT_CARDS_MAX` cards |
//! | `AttachedContent` | account, email | size and recipe | 1 a card |
//! | `DeletedEmail`, `DeletedByTime`, `DeletedTotals`, `RetiredAccount` | account, fields | see `super::deleted` | the policies |
//! | `DomainUsage` | domain | [`records::DomainUsageRow`] | 1 a domain |
//! | `AccountsGroup` | | [`records::GroupRow`] | 1 |
//!
//! All tables are replicated: they are byte-equal on all replicas. Content, emails and instances have separate rows, so
//! that listing flags reads neither envelopes nor bodies. The rows that each delivery rewrites (account, counters,
//! domain) are small and separate from those that it only reads.
//!
//! [`records::AccountRow`]: super::records::AccountRow
//! [`records::MailboxRow`]: super::records::MailboxRow
//! [`records::MailboxCounters`]: super::records::MailboxCounters
//! [`records::Instance`]: super::records::Instance
//! [`records::EmailHead`]: super::records::EmailHead
//! [`records::EmailContent`]: super::records::EmailContent
//! [`records::ThreadKey`]: super::records::ThreadKey
//! [`records::MaildropLock`]: super::records::MaildropLock
//! [`records::SentCopy`]: super::records::SentCopy
//! [`records::DomainUsageRow`]: super::records::DomainUsageRow
//! [`records::GroupRow`]: super::records::GroupRow

use securanet_kv::KeyRange;
use securanet_model::{AccountId, EmailId, KeyedHash, MailboxId, MailboxName, ModSeq, Uid};

use crate::keys::{Key, Space, Table};

/// The tables whose keys begin with the account. Their rows are deleted with it.
pub(crate) const OF_ONE_ACCOUNT: [Table; 20] = [
    Table::AccountState,
    Table::Mailbox,
    Table::MailboxCounters,
    Table::MailboxKeywords,
    Table::MailboxByName,
    Table::Subscription,
    Table::Instance,
    Table::InstanceByModSeq,
    Table::Tombstones,
    Table::Email,
    Table::EmailContent,
    Table::EmailBlobs,
    Table::EmailInstance,
    Table::ThreadKey,
    Table::ChangeLog,
    Table::MaildropLock,
    Table::SentCopy,
    Table::Copy,
    Table::Contacts,
    Table::AttachedContent,
];

/// Builds the keys of one account.
#[derive(Clone, Copy, Debug)]
pub(super) struct AccountKeys {
    space: Space,
    account: AccountId,
}

impl AccountKeys {
    pub(super) fn new(space: Space, account: AccountId) -> Self {
        Self { space, account }
    }

    pub(super) fn account(self) -> AccountId {
        self.account
    }

    /// The key prefix of the account's rows in a table of [`OF_ONE_ACCOUNT`].
    pub(super) fn table(self, table: Table) -> Key {
        self.space.key(table).u64(self.account.get())
    }

    /// The account's only row in the table.
    pub(super) fn state(self) -> Key {
        self.table(Table::AccountState)
    }

    pub(super) fn maildrop_lock(self) -> Key {
        self.table(Table::MaildropLock)
    }

    /// The row or rows of a mailbox in a table whose keys continue with the mailbox.
    pub(super) fn mailbox(self, table: Table, mailbox: MailboxId) -> Key {
        self.table(table).u32(mailbox.get())
    }

    pub(super) fn name(self, name: &MailboxName) -> Key {
        self.names_without_case(name).bytes(name.as_str().as_bytes())
    }

    /// The key prefix of all names that differ from this one only in the case of ASCII letters.
    pub(super) fn names_without_case(self, name: &MailboxName) -> Key {
        self.table(Table::MailboxByName).text(&name.as_str().to_ascii_lowercase())
    }

    /// The key prefix of all names below this one, case-insensitively.
    pub(super) fn names_below(self, name: &MailboxName) -> Key {
        let below = name.as_str().to_ascii_lowercase() + "/";
        self.table(Table::MailboxByName).bytes(below.as_bytes())
    }

    pub(super) fn subscription(self, name: &MailboxName) -> Key {
        self.table(Table::Subscription).bytes(name.as_str().as_bytes())
    }

    pub(super) fn instance(self, mailbox: MailboxId, uid: Uid) -> Key {
        self.mailbox(Table::Instance, mailbox).u32(uid.get())
    }

    /// The instances with UIDs from `first` to `last`, both included.
    pub(super) fn instances(self, mailbox: MailboxId, (first, last): (Uid, Uid)) -> KeyRange {
        KeyRange { start: self.instance(mailbox, first).into(), end: self.instance(mailbox, last).range().end }
    }

    pub(super) fn by_modseq(self, mailbox: MailboxId, modseq: ModSeq, uid: Uid) -> Key {
        self.mailbox(Table::InstanceByModSeq, mailbox).u64(modseq.get()).u32(uid.get())
    }

    pub(super) fn tombstones(self, mailbox: MailboxId, modseq: ModSeq) -> Key {
        self.mailbox(Table::Tombstones, mailbox).u64(modseq.get())
    }

    /// The rows after `since` in a table of the mailbox that is sorted by mod-sequence.
    pub(super) fn after(self, table: Table, mailbox: MailboxId, since: ModSeq) -> KeyRange {
        let all = self.mailbox(table, mailbox);
        KeyRange { start: all.clone().u64(since.get().saturating_add(1)).into(), end: all.range().end }
    }

    /// The row of an email in a table whose keys continue with the email.
    pub(super) fn email(self, table: Table, email: EmailId) -> Key {
        self.table(table).u64(email.get())
    }

    pub(super) fn email_instance(self, email: EmailId, mailbox: MailboxId, uid: Uid) -> Key {
        self.email(Table::EmailInstance, email).u32(mailbox.get()).u32(uid.get())
    }

    pub(super) fn thread_key(self, key: &KeyedHash) -> Key {
        self.table(Table::ThreadKey).bytes(&key.0)
    }

    pub(super) fn sent_copy(self, own: &KeyedHash) -> Key {
        self.table(Table::SentCopy).bytes(&own.0)
    }

    pub(super) fn changes(self, modseq: ModSeq) -> Key {
        self.table(Table::ChangeLog).u64(modseq.get())
    }

    /// The change log's rows after `since`.
    pub(super) fn changes_after(self, since: ModSeq) -> KeyRange {
        KeyRange {
            start: self.changes(ModSeq::new(since.get().saturating_add(1))).into(),
            end: self.table(Table::ChangeLog).range().end,
        }
    }

    /// The row that detects duplicates of a message delivered on `day`.
    pub(super) fn duplicate(self, day: u32, key: &KeyedHash) -> Key {
        self.duplicates(day).bytes(&key.0)
    }

    /// The key prefix of the account's duplicate detection rows of a day.
    pub(super) fn duplicates(self, day: u32) -> Key {
        self.space.key(Table::DuplicateDelivery).u32(day).u64(self.account.get())
    }
}
