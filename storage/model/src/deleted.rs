//! Deleted mail and removed accounts, which stay recoverable until a store purges them.
//!
//! A group retains them from its [`DeletedCommand::Start`] on, so logs from before it keep their results. Shards cannot
//! read policies: they retain everything, and the leader's store applies the [`Terms`] of each account.
//!
//! No commit spans the directory and a shard. The directory decides between the recovery and the purge of a removed
//! account ([`RemovalState`]); the shard follows, and each step can be repeated.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, Address, EmailId, Flags, MailboxName, SpecialUse, UnixMillis,
    account::{AccountRef, AccountRefusal},
    content::Sealed,
    directory::{Account, DirectoryRefusal},
    level::Level,
    properties::{CostKind, Messages, Properties},
};

/// The policy for how long deleted mail and removed accounts stay recoverable.
pub const KEEP: &str = "deleted.keep";
/// The policy for the size of an account's deleted mail.
pub const BYTES_MAX: &str = "deleted.bytes_max";
/// Deleted mail of an account that has neither a quota nor [`BYTES_MAX`].
pub const BYTES_MAX_WITHOUT_QUOTA: u64 = 20 << 30;
/// Emails that one command handles, and that one query examines.
pub const EMAILS_MAX: usize = 2_000;
/// A command ends after the email with which it has touched this many rows: some tens of milliseconds.
pub const STEP_ROWS: u64 = 20_000;
/// Accounts in one query or answer.
pub const ACCOUNTS_MAX: usize = 500;

/// A number of messages and their size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Amount {
    /// Messages.
    pub messages: u64,
    /// Their size in bytes.
    pub bytes: u64,
}

impl Amount {
    /// One message of this size.
    #[must_use]
    pub const fn one(bytes: u64) -> Self {
        Self { messages: 1, bytes }
    }

    /// The sum of both.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self { messages: self.messages.saturating_add(other.messages), bytes: self.bytes.saturating_add(other.bytes) }
    }

    /// This amount without the other.
    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        Self { messages: self.messages.saturating_sub(other.messages), bytes: self.bytes.saturating_sub(other.bytes) }
    }
}

/// What a group retains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Retained {
    /// Deleted messages, also those of removed accounts.
    pub deleted: Amount,
    /// Number of removed accounts.
    pub removed_accounts: u64,
    /// What they used when they were removed.
    pub removed: Amount,
}

/// The deleted mail of one account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeletedTotals {
    /// All of it.
    pub amount: Amount,
    /// The earliest deletion time.
    pub oldest: UnixMillis,
    /// The most that the account used before one of its deletions, since it last had no deleted mail.
    pub used_bytes_peak: u64,
}

/// The last instance of a deleted email.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Deletion {
    /// When it was deleted.
    pub deleted: UnixMillis,
    /// Size in bytes, including the recipient's prefix.
    pub size_bytes: u64,
    /// RFC 8514 SAVEDATE.
    pub saved_date: UnixMillis,
    /// The name of its mailbox at that time.
    pub mailbox: MailboxName,
    /// The special use of that mailbox.
    pub special_use: Option<SpecialUse>,
    /// Its flags, without `\Deleted`.
    pub flags: Flags,
}

/// What tells an operator which message it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Heading {
    /// It was not requested.
    Omitted,
    /// The engine's answer: a record of [`crate::summary::Summary`].
    Sealed(Sealed),
    /// What the store makes of that before it replies.
    Decoded {
        /// The first address of From.
        from: String,
        /// The start of the subject.
        subject: String,
    },
}

/// A deleted message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeletedMessage {
    /// Its id, which it keeps when it is recovered.
    pub email: EmailId,
    /// Where it was.
    pub deletion: Deletion,
    /// Its sender and subject.
    pub heading: Heading,
}

/// The deleted messages that meet all of these conditions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Selection {
    /// Deleted at this time or later.
    pub since: Option<UnixMillis>,
    /// Deleted from this mailbox or one below it.
    pub mailbox: Option<MailboxName>,
    /// With one of these ids, at most [`EMAILS_MAX`]; any if there is none.
    pub emails: Vec<EmailId>,
}

/// Deleted messages, ascending by id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DeletedPage {
    /// Those that were selected; there may be none although a page follows.
    pub messages: Vec<DeletedMessage>,
    /// The next page begins after this id; `None` at the end.
    pub next: Option<EmailId>,
}

/// The policies for the deleted mail of one account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Terms {
    /// [`KEEP`].
    pub keep_millis: u64,
    /// [`BYTES_MAX`], unless it is empty.
    pub bytes_max: Option<u64>,
    /// The account's quota.
    pub quota_bytes: Option<u64>,
}

impl Terms {
    /// The size above which deleted mail is purged early. Usage above the quota counts as quota, so that lowering the
    /// quota first does not make a deletion final.
    #[must_use]
    pub fn limit_bytes(&self, totals: &DeletedTotals) -> u64 {
        let twice = |quota: u64| quota.max(totals.used_bytes_peak).saturating_mul(2);
        self.bytes_max.or(self.quota_bytes.map(twice)).unwrap_or(BYTES_MAX_WITHOUT_QUOTA)
    }

    /// Whether something that was deleted at this time has expired.
    #[must_use]
    pub const fn has_expired(&self, deleted: UnixMillis, now: UnixMillis) -> bool {
        now.millis_since(deleted) >= self.keep_millis
    }

    /// Whether there is something to purge.
    #[must_use]
    pub fn is_due(&self, totals: &DeletedTotals, now: UnixMillis) -> bool {
        self.has_expired(totals.oldest, now) || totals.amount.bytes > self.limit_bytes(totals)
    }
}

/// The directory's decision about a removed account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RemovalState {
    /// It can be recovered or purged.
    Recoverable,
    /// It is in the directory again; its shard may not have followed yet.
    Recovering,
    /// Its shard may have begun to purge it.
    Purging,
}

/// A removed account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemovedAccount {
    /// The account as it was.
    pub account: Account,
    /// When it was removed.
    pub removed: UnixMillis,
    /// What happens to it.
    pub state: RemovalState,
    /// Its policies; `None` if one has a value that this release does not understand.
    pub terms: Option<Terms>,
}

/// A change to deleted mail or a removed account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeletedCommand {
    /// Any group: retains from now on. The directory must start before the shards, or a shard would retain an account
    /// of which the directory has no record.
    Start,
    /// Shard: puts deleted emails into mailboxes again, in this order, with new UIDs. Others are skipped.
    Recover {
        /// The account.
        account: AccountRef,
        /// The emails.
        emails: Vec<EmailId>,
        /// The mailbox for all of them, instead of their own. Missing mailboxes are created.
        into: Option<MailboxName>,
    },
    /// Shard: destroys deleted emails. One with another deletion time was recovered meanwhile, and is skipped.
    Purge {
        /// The account, which may be removed.
        account: AccountId,
        /// The emails with their deletion times.
        emails: Vec<(EmailId, UnixMillis)>,
    },
    /// Directory: adds a removed account again, suspended. Then [`crate::account::AccountCommand::Provision`] makes its
    /// mailboxes visible, and [`Self::FinishRecovery`] follows.
    RecoverAccount {
        /// The account.
        account: AccountId,
        /// Its new address, instead of the former one.
        address: Option<Address>,
    },
    /// Directory: deletes the record of an account that is being recovered.
    FinishRecovery(AccountId),
    /// Directory: decides that a removed account is purged, unless it was recovered meanwhile.
    ClaimAccount {
        /// The account.
        account: AccountId,
        /// When it was removed.
        removed: UnixMillis,
    },
    /// Shard: destroys the next part of a claimed account. To be repeated while the reply is [`DeletedReply::More`].
    PurgeAccount(AccountId),
    /// Directory: deletes the record of a claimed account, after its shard has purged it.
    ForgetAccount(AccountId),
}

impl DeletedCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        let cost = match self {
            Self::Recover { .. } | Self::Purge { .. } | Self::PurgeAccount(_) | Self::RecoverAccount { .. } => {
                CostKind::Step
            }
            Self::Start | Self::FinishRecovery(_) | Self::ClaimAccount { .. } | Self::ForgetAccount(_) => {
                CostKind::Bounded
            }
        };
        Properties { cost, ..Properties::new(Level::DELETED_MAIL, Messages::None) }
    }
}

/// Reply to a [`DeletedCommand`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeletedReply {
    /// Done, without further data.
    Done,
    /// To `PurgeAccount`: something is left.
    More,
    /// To `Recover` and `Purge`.
    Handled {
        /// Number of emails from the start of the list that need not be sent again; at least one, if there is any.
        emails: u32,
        /// Those that were recovered or purged.
        amount: Amount,
    },
    /// To `RecoverAccount`.
    Account {
        /// The account as it is now.
        account: Box<Account>,
        /// What could not be restored, for the operator.
        notes: Vec<String>,
    },
    /// The shard has refused; nothing was changed.
    AccountRefused(AccountRefusal),
    /// The directory has refused; nothing was changed.
    DirectoryRefused(DirectoryRefusal),
}

impl DeletedReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::AccountRefused(_) | Self::DirectoryRefused(_) => true,
            Self::Done | Self::More | Self::Handled { .. } | Self::Account { .. } => false,
        }
    }
}

/// A query about deleted mail or removed accounts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeletedQuery {
    /// Any group: what it retains.
    Retained,
    /// Shard: the next accounts with deleted mail after this one, at most [`ACCOUNTS_MAX`].
    Accounts(Option<AccountId>),
    /// Shard: the usage of a removed account.
    Retired(AccountId),
    /// Shard: a page of deleted messages.
    Messages {
        /// The account, which may be removed.
        account: AccountId,
        /// The messages.
        selection: Selection,
        /// [`DeletedPage::next`] of the previous page.
        after: Option<EmailId>,
        /// Whether to include headings.
        with_headings: bool,
    },
    /// Shard: the next emails to purge, at most [`EMAILS_MAX`]. Expired ones come first. If there are none, the highest
    /// ids above the limit follow, so that a loop of APPEND and EXPUNGE displaces no older message.
    Due {
        /// The account.
        account: AccountId,
        /// Its policies.
        terms: Terms,
        /// The time of the query.
        now: UnixMillis,
    },
    /// Directory: the policies of at most [`ACCOUNTS_MAX`] accounts, which may be removed.
    Terms(Vec<AccountId>),
    /// Directory: the next removed accounts after this one, at most [`ACCOUNTS_MAX`].
    RemovedAccounts(Option<AccountId>),
    /// Directory: one removed account.
    RemovedAccount(AccountId),
}

/// Answer to a [`DeletedQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeletedAnswer {
    /// To `Retained`; `None` before `Start`.
    Retained(Option<Retained>),
    /// To `Accounts`.
    Accounts(Vec<(AccountId, DeletedTotals)>),
    /// To `Retired`; `None` if the shard has no such account.
    Retired(Option<Amount>),
    /// To `Messages`.
    Messages(DeletedPage),
    /// To `Due`: emails with their deletion times.
    Due(Vec<(EmailId, UnixMillis)>),
    /// To `Terms`, in the same order; `None` for an unknown account, or a value that this release does not understand.
    Terms(Vec<Option<Terms>>),
    /// To `RemovedAccounts` and `RemovedAccount`.
    RemovedAccounts(Vec<RemovedAccount>),
}
