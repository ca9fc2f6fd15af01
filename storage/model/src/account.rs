//! Commands, queries and replies for an account's mailboxes and messages, which live in shard groups.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, BlobId, DomainId, EmailId, Epoch, Flags, MailboxId, MailboxName, ModSeq, RequestId, SpecialUse,
    TenantId, ThreadId, Uid, UidValidity, UnixMillis,
    content::{NewMessage, Sealed},
    directory::Quota,
    level::Level,
    properties::Messages,
};

/// A set of UIDs as sorted, disjoint, inclusive ranges.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UidSet(Vec<(Uid, Uid)>);

impl UidSet {
    /// Every UID.
    #[must_use]
    pub fn all() -> Self {
        Self(vec![(Uid::FIRST, Uid::new(u32::MAX))])
    }

    /// Builds a set from ranges in any order (each may be given backwards, may overlap or touch others).
    #[must_use]
    pub fn from_ranges(ranges: impl IntoIterator<Item = (Uid, Uid)>) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().map(|(a, b)| (a.min(b), a.max(b))).collect();
        ranges.sort_unstable();
        let mut merged: Vec<(Uid, Uid)> = Vec::with_capacity(ranges.len());
        for (first, last) in ranges {
            match merged.last_mut() {
                Some(previous) if first <= previous.1.next() => previous.1 = previous.1.max(last),
                _ => merged.push((first, last)),
            }
        }
        Self(merged)
    }

    /// Builds a set from single UIDs in any order.
    #[must_use]
    pub fn from_uids(uids: impl IntoIterator<Item = Uid>) -> Self {
        Self::from_ranges(uids.into_iter().map(|uid| (uid, uid)))
    }

    /// The ranges, sorted, disjoint, not touching.
    #[must_use]
    pub fn ranges(&self) -> &[(Uid, Uid)] {
        &self.0
    }

    /// Splits the set into sets of at most `uids_max` UIDs each, ascending.
    #[must_use]
    pub fn pieces(&self, uids_max: u64) -> Vec<Self> {
        let uids_max = u32::try_from(uids_max.max(1)).unwrap_or(u32::MAX);
        let mut pieces = Vec::new();
        let mut piece = Vec::new();
        let mut room = uids_max;
        for &(mut first, last) in &self.0 {
            loop {
                let end = last.min(Uid::new(first.get().saturating_add(room - 1)));
                piece.push((first, end));
                room -= end.get() - first.get() + 1;
                if room == 0 {
                    pieces.push(Self(std::mem::take(&mut piece)));
                    room = uids_max;
                }
                if end == last {
                    break;
                }
                first = end.next();
            }
        }
        if !piece.is_empty() {
            pieces.push(Self(piece));
        }
        pieces
    }

    /// The UIDs below `end`.
    #[must_use]
    pub fn below(&self, end: Uid) -> Self {
        let before = |&(first, last): &(Uid, Uid)| {
            (first < end).then(|| (first, last.min(Uid::new(end.get().saturating_sub(1)))))
        };
        Self(self.0.iter().map_while(before).collect())
    }

    /// Whether the UID is in the set.
    #[must_use]
    pub fn contains(&self, uid: Uid) -> bool {
        let after = self.0.partition_point(|range| range.0 <= uid);
        after > 0 && self.0[after - 1].1 >= uid
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of UIDs in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.iter().map(|(first, last)| u64::from(last.get() - first.get()) + 1).sum()
    }

    /// The UIDs above this one.
    #[must_use]
    pub fn above(&self, uid: Uid) -> Self {
        let begin = self.0.partition_point(|range| range.1 <= uid);
        let mut ranges = self.0[begin..].to_vec();
        if let Some(first) = ranges.first_mut() {
            first.0 = first.0.max(uid.next());
        }
        Self(ranges)
    }
}

/// Action of STORE on flags (RFC 9051 6.4.6).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FlagChange {
    /// `FLAGS`
    Replace,
    /// `+FLAGS`
    Add,
    /// `-FLAGS`
    Remove,
}

/// One message of an APPEND.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppendMessage {
    /// The message, with its blobs already stored.
    pub message: NewMessage,
    /// Its flags.
    pub flags: Flags,
}

/// A change to one account. The account's shard checks `epoch`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccountCommand {
    /// Creates the account's INBOX and special-use mailboxes. If the account exists, only its quota changes.
    /// A removed account that the shard has retained gets its mailboxes back.
    Provision {
        /// Its tenant.
        tenant: TenantId,
        /// Its domain.
        domain: DomainId,
        /// The account's quota.
        quota: Quota,
    },
    /// Removes the account's mailboxes and messages. A group that retains deleted mail ([`crate::deleted`]) hides them.
    Remove,
    /// Sets the account's quota.
    SetQuota(Quota),
    /// RFC 9051 6.3.4. Missing parents are created too.
    CreateMailbox {
        /// Its name.
        name: MailboxName,
        /// RFC 6154 5.2 CREATE-SPECIAL-USE.
        special_use: Option<SpecialUse>,
    },
    /// RFC 9051 6.3.5. INBOX and mailboxes with children cannot be deleted.
    DeleteMailbox {
        /// Its name.
        name: MailboxName,
    },
    /// RFC 9051 6.3.6. Children move too; renaming INBOX moves its messages into a new mailbox.
    RenameMailbox {
        /// Old name.
        from: MailboxName,
        /// New name.
        to: MailboxName,
    },
    /// RFC 9051 6.3.7 and 6.3.8. The mailbox need not exist.
    Subscribe {
        /// The name.
        name: MailboxName,
        /// `true` subscribes, `false` unsubscribes.
        subscribed: bool,
    },
    /// RFC 9051 6.3.12 and RFC 3502: all messages or none.
    Append {
        /// The target mailbox.
        mailbox: MailboxId,
        /// The messages, in order.
        messages: Vec<AppendMessage>,
    },
    /// RFC 9051 6.4.6, RFC 7162 3.1.3.
    StoreFlags {
        /// The mailbox.
        mailbox: MailboxId,
        /// The messages; unknown UIDs are ignored.
        uids: UidSet,
        /// How `flags` are applied.
        change: FlagChange,
        /// The flags.
        flags: Flags,
        /// Messages with a higher mod-sequence stay unchanged and are reported.
        unchanged_since: Option<ModSeq>,
    },
    /// RFC 9051 6.4.7: all or none.
    Copy {
        /// The source mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// The target mailbox.
        to: MailboxId,
    },
    /// RFC 6851: all or none.
    Move {
        /// The source mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// The target mailbox.
        to: MailboxId,
    },
    /// RFC 9051 6.4.3, RFC 4315 UID EXPUNGE; POP3 QUIT.
    Expunge {
        /// The mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// Expunge only messages with `\Deleted` (IMAP), or all of `uids` (POP3).
        deleted_only: bool,
    },
    /// Acquires or renews the maildrop lock (RFC 1939 3). It expires at `until` unless renewed.
    LockMaildrop {
        /// The POP3 session.
        session: RequestId,
        /// Expiry; at most 10 minutes after the time stamp of the log entry.
        until: UnixMillis,
    },
    /// Releases the maildrop lock; no effect if another session holds it.
    UnlockMaildrop {
        /// The POP3 session.
        session: RequestId,
    },
    /// Stores a message in a mailbox, once per key: a duplicate within [`crate::limits::SUPPRESSION_MILLIS`] is ignored
    /// and answered with a [`UidMap`] without UIDs. The keys share a table with those of duplicate submissions.
    Import {
        /// The target mailbox.
        mailbox: MailboxId,
        /// The message.
        message: Box<AppendMessage>,
        /// Hash of the importer's id for the message.
        key: crate::KeyedHash,
    },
    /// Stores a copy of a submitted message, with `\Seen`, in the account's mailbox with special use `\Sent`; once per
    /// key, like `Import`. For ten minutes an `Append` of the same Message-ID to that mailbox returns this copy instead
    /// of a second one. Refused as [`AccountRefusal::NotSent`] if an earlier command of the same [`crate::Execute`], or
    /// one of its recipients, was refused.
    KeepSent {
        /// The message as submitted.
        message: Box<NewMessage>,
        /// Recognises a duplicate submission.
        key: crate::KeyedHash,
    },
    /// Starts a copy of many messages. Replies with [`AccountReply::CopyBegun`]; `ContinueCopy` then copies the
    /// messages. All or none: a copy that has started is always completed, by the group itself if the client
    /// disappears.
    BeginCopy {
        /// The source mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// The target mailbox.
        to: MailboxId,
    },
    /// Copies the next messages of a copy that `BeginCopy` started.
    ContinueCopy {
        /// The number from [`AccountReply::CopyBegun`].
        copy: u64,
        /// Number of messages to copy at most.
        messages_max: u32,
    },
}

impl AccountCommand {
    /// The lowest level at which a group may have this command in its log.
    #[must_use]
    pub const fn level(&self) -> Level {
        match self {
            Self::BeginCopy { .. } | Self::ContinueCopy { .. } => Level::COPY_STEPS,
            Self::Provision { .. }
            | Self::Remove
            | Self::SetQuota(_)
            | Self::CreateMailbox { .. }
            | Self::DeleteMailbox { .. }
            | Self::RenameMailbox { .. }
            | Self::Subscribe { .. }
            | Self::Append { .. }
            | Self::StoreFlags { .. }
            | Self::Copy { .. }
            | Self::Move { .. }
            | Self::Expunge { .. }
            | Self::LockMaildrop { .. }
            | Self::UnlockMaildrop { .. }
            | Self::Import { .. }
            | Self::KeepSent { .. } => Level::FIRST,
        }
    }

    pub(crate) fn messages(&self) -> Messages<'_> {
        match self {
            Self::Append { messages, .. } => Messages::Appended(messages),
            Self::Import { message, .. } => Messages::One(&message.message),
            Self::KeepSent { message, .. } => Messages::One(message),
            Self::Provision { .. }
            | Self::Remove
            | Self::SetQuota(..)
            | Self::CreateMailbox { .. }
            | Self::DeleteMailbox { .. }
            | Self::RenameMailbox { .. }
            | Self::Subscribe { .. }
            | Self::StoreFlags { .. }
            | Self::Copy { .. }
            | Self::Move { .. }
            | Self::Expunge { .. }
            | Self::LockMaildrop { .. }
            | Self::UnlockMaildrop { .. }
            | Self::BeginCopy { .. }
            | Self::ContinueCopy { .. } => Messages::None,
        }
    }
}

/// Reason for refusing a change to an account. The account is unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum AccountRefusal {
    /// The account is not in this group, or no longer.
    #[error("account is not in this group")]
    NoAccount,
    /// The account is in this group, but with another epoch.
    #[error("account moved: epoch is {0}")]
    WrongEpoch(Epoch),
    /// No such mailbox.
    #[error("mailbox does not exist")]
    NoMailbox,
    /// The name is in use.
    #[error("mailbox exists already")]
    MailboxExists,
    /// Another mailbox has this special use.
    #[error("another mailbox has that special use")]
    SpecialUseTaken,
    /// INBOX cannot be deleted, replaced by a rename, or created below a mailbox without children.
    #[error("INBOX cannot be deleted or replaced")]
    Inbox,
    /// The mailbox has children.
    #[error("mailbox has children: delete or rename them first")]
    HasChildren,
    /// The new name lies below the mailbox itself.
    #[error("a mailbox cannot move below itself")]
    BelowItself,
    /// A limit of [`crate::limits`].
    #[error("at most {0} allowed")]
    TooMany(u64),
    /// RFC 5530 OVERQUOTA.
    #[error("quota exceeded")]
    OverQuota,
    /// Another session has locked the maildrop.
    #[error("maildrop is locked by another session")]
    Locked,
    /// The mailbox has used all 2^32 UIDs: its owner must move the messages to a new mailbox.
    #[error("mailbox has no UIDs left")]
    NoUidsLeft,
    /// The message was not accepted, so no copy is stored in Sent.
    #[error("the message was not sent")]
    NotSent,
}

/// UIDs of messages that a copy, move or append created, in order, with their source UIDs if they have any.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UidMap {
    /// UIDVALIDITY of the target mailbox; `None` if no message was created.
    pub uid_validity: Option<UidValidity>,
    /// UIDs in the source, ascending; empty for an append.
    pub from: Vec<Uid>,
    /// UIDs in the target mailbox, in the same order.
    pub to: Vec<Uid>,
}

/// Reply to a change to an account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccountReply {
    /// Done, without further data.
    Done,
    /// The new mailbox.
    Created(MailboxId),
    /// To `Append`, `Import`, `KeepSent`, `Copy` and `Move`.
    Uids(UidMap),
    /// To `StoreFlags`: the new state of the messages, and the messages left unchanged (RFC 7162 MODIFIED).
    Stored {
        /// Each message of the command that matches `unchanged_since`, changed or not.
        messages: Vec<MessageState>,
        /// The messages changed after `unchanged_since`.
        modified: Vec<Uid>,
    },
    /// To `Expunge`: the expunged UIDs, ascending.
    Expunged(Vec<Uid>),
    /// The change was refused; nothing was changed.
    Refused(AccountRefusal),
    /// To `BeginCopy`: the number of the copy, for `ContinueCopy`.
    CopyBegun(u64),
    /// To `ContinueCopy`.
    Copied {
        /// The messages copied by this command.
        uids: UidMap,
        /// Whether the copy is complete.
        ended: bool,
    },
}

impl AccountReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::Refused(..) => true,
            Self::Done
            | Self::Created(..)
            | Self::Uids(..)
            | Self::Stored { .. }
            | Self::Expunged(..)
            | Self::CopyBegun(..)
            | Self::Copied { .. } => false,
        }
    }
}

/// A mailbox with its counters: all that STATUS, LIST and SELECT show, read in O(1).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MailboxInfo {
    /// Its id (RFC 8474 MAILBOXID).
    pub id: MailboxId,
    /// Its name.
    pub name: MailboxName,
    /// Its special use.
    pub special_use: Option<SpecialUse>,
    /// Whether it is subscribed.
    pub subscribed: bool,
    /// UIDVALIDITY.
    pub uid_validity: UidValidity,
    /// The next UID.
    pub uid_next: Uid,
    /// RFC 7162 HIGHESTMODSEQ.
    pub highest_modseq: ModSeq,
    /// Number of messages.
    pub messages: u64,
    /// Number of messages without `\Seen`.
    pub unseen: u64,
    /// Number of messages with `\Deleted`.
    pub deleted: u64,
    /// Sum of sizes in bytes (RFC 8438).
    pub size_bytes: u64,
    /// Sum of sizes of the messages with `\Deleted` (RFC 9208 DELETED-STORAGE).
    pub deleted_size_bytes: u64,
    /// Lowest mod-sequence from which expunged UIDs are remembered (QRESYNC).
    pub horizon: ModSeq,
    /// Keywords in use, now or earlier, for the FLAGS response; at most 256.
    pub keywords: Vec<crate::Keyword>,
}

/// The mutable part of a message in a mailbox.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MessageState {
    /// Its UID.
    pub uid: Uid,
    /// Its mod-sequence.
    pub modseq: ModSeq,
    /// Its flags.
    pub flags: Flags,
    /// The message's id in the account.
    pub email: EmailId,
}

/// A message in a mailbox, with its immutable data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Message {
    /// The mutable part.
    pub state: MessageState,
    /// Its thread.
    pub thread: ThreadId,
    /// Size in bytes, including the recipient's prefix (RFC822.SIZE).
    pub size_bytes: u64,
    /// Size in bytes of the recipient's prefix. It precedes the message; offsets in the summary do not include it.
    pub prefix_size_bytes: u64,
    /// INTERNALDATE.
    pub internal_date: UnixMillis,
    /// RFC 8514 SAVEDATE.
    pub saved_date: UnixMillis,
    /// A record of [`crate::summary::Summary`], if requested. The store opens it before it replies: a gateway gets it
    /// in plaintext, with key 0.
    pub summary: Option<Sealed>,
}

/// Storage used by an account, and its quota (RFC 9208).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct QuotaUsage {
    /// Bytes used; a message in several mailboxes counts once.
    pub bytes: u64,
    /// Messages used; a message in several mailboxes counts once.
    pub messages: u64,
    /// The quota.
    pub quota: Quota,
}

/// Changes in a mailbox since a mod-sequence (RFC 7162).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Changes {
    /// The mailbox as it is now.
    pub mailbox: MailboxInfo,
    /// New and changed messages, ascending by UID.
    pub messages: Vec<MessageState>,
    /// UIDs expunged since; if `since` lies before the horizon, every unused UID below `uid_next`.
    pub vanished: UidSet,
}

/// A query about one account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccountQuery {
    /// All mailboxes, sorted by name, without their keywords, which can take 300 MB in total.
    Mailboxes,
    /// Subscribed names without a mailbox, sorted.
    DanglingSubscriptions,
    /// One mailbox by name (case-sensitive except for INBOX).
    MailboxByName(MailboxName),
    /// One mailbox by id.
    MailboxById(MailboxId),
    /// States of messages, ascending by UID, at most `rows_max` rows. To continue, query again from the last UID + 1.
    States {
        /// The mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// At most this many (1 to 10,000).
        rows_max: u32,
    },
    /// Messages with their immutable data.
    Messages {
        /// The mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// Whether to include summaries.
        with_summary: bool,
        /// At most this many (1 to 1,000).
        rows_max: u32,
    },
    /// Changes since a mod-sequence.
    Changes {
        /// The mailbox.
        mailbox: MailboxId,
        /// Changes after this.
        since: ModSeq,
    },
    /// Storage used by the account, and its quota.
    Quota,
    /// The mailboxes and UIDs that contain a message.
    Instances(EmailId),
    /// The content of a message. Only the store's own reader sends this query.
    Content(EmailId),
    /// The account's change log after a mod-sequence (for JMAP states).
    ChangeLog {
        /// Changes after this.
        since: ModSeq,
        /// At most this many (1 to 10,000).
        rows_max: u32,
    },
    /// The session that holds the maildrop lock at `now`.
    MaildropLock {
        /// The time of the query.
        now: UnixMillis,
    },
    /// A query whose answer is limited to [`crate::limits::PAGE_SIZE_BYTES_MAX`].
    Page(PageQuery),
}

/// A query whose answer ends once its rows take [`crate::limits::PAGE_SIZE_BYTES_MAX`]; it has at least one row if any
/// exists. To continue, query again from the last UID + 1 until an answer has no rows.
///
/// Stores of the first release do not know page queries. Over the network a page query is therefore sent as
/// [`PageQuery::plain`] plus a field that those stores ignore, and the answer may be as large as theirs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PageQuery {
    /// Like [`AccountQuery::States`].
    States {
        /// The mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
    },
    /// Like [`AccountQuery::Messages`].
    Messages {
        /// The mailbox.
        mailbox: MailboxId,
        /// The messages.
        uids: UidSet,
        /// Whether to include summaries.
        with_summary: bool,
    },
    /// Like [`AccountQuery::Changes`], but an answer larger than a page is refused as [`AccountRefusal::TooMany`]. The
    /// client then has to read the states of all messages.
    Changes {
        /// The mailbox.
        mailbox: MailboxId,
        /// Changes after this.
        since: ModSeq,
    },
}

/// Rows of [`PageQuery::States`] requested from a store of the first release: at most 8 KB each.
const PLAIN_STATES_MAX: u32 = 2000;
/// Rows of [`PageQuery::Messages`] without summaries, requested from such a store.
const PLAIN_MESSAGES_MAX: u32 = 1000;
/// Rows of [`PageQuery::Messages`] with summaries, requested from such a store, which stored summaries of up to 1 MB.
const PLAIN_SUMMARIES_MAX: u32 = 24;

impl PageQuery {
    /// The equivalent query for stores of the first release, with a row limit that keeps the answer within one message
    /// between nodes.
    #[must_use]
    pub fn plain(&self) -> AccountQuery {
        match self.clone() {
            Self::States { mailbox, uids } => AccountQuery::States { mailbox, uids, rows_max: PLAIN_STATES_MAX },
            Self::Messages { mailbox, uids, with_summary } => {
                let rows_max = if with_summary { PLAIN_SUMMARIES_MAX } else { PLAIN_MESSAGES_MAX };
                AccountQuery::Messages { mailbox, uids, with_summary, rows_max }
            }
            Self::Changes { mailbox, since } => AccountQuery::Changes { mailbox, since },
        }
    }

    /// The page query for a plain query.
    ///
    /// # Errors
    /// The plain query itself if there is no page query for it.
    pub fn of(plain: AccountQuery) -> Result<Self, AccountQuery> {
        match plain {
            AccountQuery::States { mailbox, uids, .. } => Ok(Self::States { mailbox, uids }),
            AccountQuery::Messages { mailbox, uids, with_summary, .. } => {
                Ok(Self::Messages { mailbox, uids, with_summary })
            }
            AccountQuery::Changes { mailbox, since } => Ok(Self::Changes { mailbox, since }),
            other => Err(other),
        }
    }

    /// Upper bound for the number of rows in the answer.
    #[must_use]
    pub fn rows_max(&self) -> u64 {
        match self {
            Self::States { uids, .. } | Self::Messages { uids, .. } => uids.count(),
            Self::Changes { .. } => u64::MAX,
        }
    }
}

/// The content of one message in one account, sealed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MessageContent {
    /// The recipient's own header fields (Return-Path, Delivered-To), before the message.
    pub prefix: Sealed,
    /// Bytes of the prefix.
    pub prefix_size_bytes: u64,
    /// The recipe.
    pub recipe: Sealed,
    /// Bytes of prefix and message.
    pub size_bytes: u64,
    /// The blobs that the recipe references.
    pub blobs: Vec<BlobId>,
}

/// One entry of an account's change log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Changed {
    /// A mailbox was created.
    MailboxCreated(MailboxId),
    /// A mailbox's name, use or subscription changed.
    MailboxUpdated(MailboxId),
    /// A mailbox was deleted.
    MailboxDestroyed(MailboxId),
    /// A message was added.
    EmailCreated(EmailId),
    /// A message's flags or mailboxes changed.
    EmailUpdated(EmailId),
    /// A message was removed from its last mailbox.
    EmailDestroyed(EmailId),
}

/// Answer to an [`AccountQuery`]. `None` if the object does not exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccountAnswer {
    /// The account or the mailbox is not in this group.
    Refused(AccountRefusal),
    /// To `Mailboxes`.
    Mailboxes(Vec<MailboxInfo>),
    /// To `DanglingSubscriptions`.
    Names(Vec<MailboxName>),
    /// To `MailboxByName` and `MailboxById`.
    Mailbox(Option<Box<MailboxInfo>>),
    /// To `States`.
    States(Vec<MessageState>),
    /// To `Messages`.
    Messages(Vec<Message>),
    /// To `Changes`.
    Changes(Box<Changes>),
    /// To `Quota`.
    Quota(QuotaUsage),
    /// To `Instances`.
    Instances(Vec<(MailboxId, Uid)>),
    /// To `Content`.
    Content(Option<Box<MessageContent>>),
    /// To `ChangeLog`: rows in order; `None` if `since` lies before the first entry of the log.
    ChangeLog(Option<Vec<(ModSeq, Changed)>>),
    /// To `MaildropLock`.
    MaildropLock(Option<RequestId>),
}

/// An account and its epoch, as the sender of a command or query knows them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct AccountRef {
    /// The account.
    pub id: AccountId,
    /// The epoch.
    pub epoch: Epoch,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uid_set_from_ranges_is_sorted_and_merged() {
        let uid = Uid::new;
        let set = UidSet::from_ranges([(uid(9), uid(7)), (uid(1), uid(2)), (uid(3), uid(3)), (uid(8), uid(12))]);
        assert_eq!(set.ranges(), [(uid(1), uid(3)), (uid(7), uid(12))]);
        let inside: Vec<u32> = (0..15).filter(|&n| set.contains(uid(n))).collect();
        assert_eq!(inside, [1, 2, 3, 7, 8, 9, 10, 11, 12]);
        assert!(UidSet::all().contains(uid(u32::MAX)));
    }

    #[test]
    fn uid_set_pieces_contain_the_same_uids() {
        let uid = Uid::new;
        let set = UidSet::from_ranges([(uid(1), uid(5)), (uid(8), uid(8)), (uid(10), uid(13))]);
        let pieces: Vec<_> = set.pieces(4).iter().map(|piece| piece.ranges().to_vec()).collect();
        let expected = [
            vec![(uid(1), uid(4))],
            vec![(uid(5), uid(5)), (uid(8), uid(8)), (uid(10), uid(11))],
            vec![(uid(12), uid(13))],
        ];
        assert_eq!(pieces, expected);
        assert_eq!(UidSet::all().pieces(1 << 31).iter().map(UidSet::count).sum::<u64>(), UidSet::all().count());
        assert_eq!(set.pieces(set.count()), std::slice::from_ref(&set));
        assert_eq!(UidSet::default().pieces(3), []);
        assert_eq!(set.below(uid(8)).ranges(), [(uid(1), uid(5))]);
        assert_eq!(set.below(uid(11)).ranges(), [(uid(1), uid(5)), (uid(8), uid(8)), (uid(10), uid(10))]);
    }

    #[test]
    fn uid_set_above_uid_has_all_higher_uids() {
        let uid = Uid::new;
        let set = UidSet::from_ranges([(uid(1), uid(3)), (uid(7), uid(9))]);
        assert_eq!(set.count(), 6);
        assert_eq!(set.above(uid(2)).ranges(), [(uid(3), uid(3)), (uid(7), uid(9))]);
        assert_eq!(set.above(uid(3)).ranges(), [(uid(7), uid(9))]);
        assert_eq!(set.above(uid(5)).ranges(), [(uid(7), uid(9))]);
        assert!(set.above(uid(9)).is_empty() && UidSet::all().above(uid(u32::MAX)).is_empty());
    }
}
