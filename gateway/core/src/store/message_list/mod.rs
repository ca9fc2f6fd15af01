//! The UIDs, email ids and system flags of open and recently opened mailboxes, in a gateway's memory.
//!
//! Every change to the messages of a mailbox raises its HIGHESTMODSEQ, so the mailbox's row shows whether a list is
//! current, and nothing has to be invalidated. [`MessageLists`] is the cache. Sessions hold only the [`UidList`], so a
//! change of flags costs them nothing, and an open mailbox outside the cache takes four bytes for each message.
//!
//! Invariant: a list has all changes up to its mod-sequence, and no UID from its UIDNEXT on. If the mailbox changed while
//! the list was read, it also has some later changes; applying them again is harmless.

mod cache;
mod chunked;
#[cfg(test)]
mod tests;

use securanet_model::{
    EmailId, ModSeq, SystemFlags, Uid, UidValidity,
    account::{Changes, MailboxInfo, MessageState},
};

pub use self::{
    cache::{MessageLists, OpenError},
    chunked::{Chunked, HasUid},
};

/// Memory of a list without messages, with its entry in the cache.
const EMPTY_SIZE_BYTES: usize = 512;

/// UIDs in the order of their sequence numbers.
pub type UidList = Chunked<Uid>;

/// A message in a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its UID.
    pub uid: Uid,
    /// Its id in the account.
    pub email: EmailId,
    /// Its flags, without keywords.
    pub flags: SystemFlags,
}

impl Entry {
    const fn of(state: &MessageState) -> Self {
        Self { uid: state.uid, email: state.email, flags: state.flags.system }
    }

    const fn is_unseen(&self) -> bool {
        !self.flags.contains(SystemFlags::SEEN)
    }
}

impl HasUid for Entry {
    fn uid(&self) -> Uid {
        self.uid
    }
}

/// A state of a mailbox. UIDVALIDITY and HIGHESTMODSEQ identify it; the counters reveal a list that is ahead of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Version {
    /// UIDVALIDITY.
    pub uid_validity: UidValidity,
    /// HIGHESTMODSEQ.
    pub modseq: ModSeq,
    /// UIDNEXT.
    pub uid_next: Uid,
    /// Number of messages.
    pub messages: u64,
}

impl Version {
    /// The state that the row of a mailbox describes.
    #[must_use]
    pub const fn of(mailbox: &MailboxInfo) -> Self {
        let MailboxInfo { uid_validity, highest_modseq, uid_next, messages, .. } = *mailbox;
        Self { uid_validity, modseq: highest_modseq, uid_next, messages }
    }
}

/// The messages of a mailbox at one mod-sequence. Cheap to clone.
#[derive(Clone, Debug)]
pub struct MessageList {
    version: Version,
    uids: UidList,
    entries: Chunked<Entry>,
    first_unseen: Option<Uid>,
}

impl MessageList {
    /// The UIDs, ascending.
    #[must_use]
    pub const fn uids(&self) -> &UidList {
        &self.uids
    }

    /// The messages, ascending by UID.
    #[must_use]
    pub const fn entries(&self) -> &Chunked<Entry> {
        &self.entries
    }

    /// The first message without `\Seen`.
    #[must_use]
    pub const fn first_unseen(&self) -> Option<Uid> {
        self.first_unseen
    }

    fn empty(version: Version) -> Self {
        Self { version, uids: UidList::default(), entries: Chunked::default(), first_unseen: None }
    }

    /// Whether it has exactly the messages of this state.
    fn is_at(&self, version: Version) -> bool {
        self.version == version && self.uids.len() as u64 == version.messages
    }

    /// Appends messages with ascending UIDs.
    fn extend(&mut self, states: &[MessageState]) {
        self.uids.extend(states.iter().map(|state| state.uid));
        self.entries.extend(states.iter().map(Entry::of));
        self.first_unseen = self.first_unseen.or_else(|| first_unseen(states));
    }

    /// Applies all changes since its mod-sequence or an earlier one. `None` if they do not continue this list.
    fn updated(mut self, changes: &Changes) -> Option<Self> {
        let version = Version::of(&changes.mailbox);
        if version.uid_validity != self.version.uid_validity || version.modseq < self.version.modseq {
            return None;
        }
        let known = changes.messages.partition_point(|state| state.uid < self.version.uid_next);
        let (changed, new) = changes.messages.split_at(known);
        self.uids.remove(&changes.vanished);
        self.entries.remove(&changes.vanished);
        changed.iter().for_each(|state| self.entries.replace(Entry::of(state)));
        // Messages before both of these were seen, and still are.
        let from = self.first_unseen.into_iter().chain(first_unseen(changed)).min();
        self.first_unseen = from.filter(|_| changes.mailbox.unseen > 0).and_then(|from| {
            self.entries.iter_from(self.entries.count_below(from)).find(Entry::is_unseen).map(|entry| entry.uid)
        });
        self.extend(new);
        self.version = version;
        self.is_at(version).then_some(self)
    }

    fn size_bytes(&self) -> usize {
        size_bytes(self.uids.len() as u64)
    }
}

fn first_unseen(states: &[MessageState]) -> Option<Uid> {
    states.iter().map(Entry::of).find(Entry::is_unseen).map(|entry| entry.uid)
}

/// Memory of a list with this many messages.
fn size_bytes(messages: u64) -> usize {
    let messages = usize::try_from(messages).unwrap_or(usize::MAX);
    messages.saturating_mul(size_of::<Uid>() + size_of::<Entry>()).saturating_add(EMPTY_SIZE_BYTES)
}
