//! The messages that a mailbox holds, by content.
//!
//! An import adds a message only if the mailbox holds fewer copies of its content than the source. So an import can be
//! repeated at any time, also from a changed source or after an interruption, and needs no record of earlier ones. Only
//! stored messages that have the size of an imported one are read.

use std::collections::{HashMap, HashSet, VecDeque};

use futures::{StreamExt, TryStreamExt, stream};

use super::{
    account::{Account, is_missing, uid_of},
    content::Digest,
};

/// Messages that are read at the same time.
const READ_MAX: usize = 8;

/// The messages of one mailbox that no message of the source has matched yet.
#[derive(Default)]
pub(super) struct Held {
    /// UIDs of messages whose content has not been read, by size.
    unread: HashMap<u64, Vec<u32>>,
    /// UIDs by content.
    unmatched: HashMap<Digest, VecDeque<u32>>,
    /// Number of copies that the mailbox holds, matched ones included.
    copies: HashMap<Digest, u32>,
    /// UIDs that the next listing passes over: this import has added or matched them.
    known: HashSet<u32>,
    last_listed_uid: u32,
}

impl Held {
    /// A mailbox whose messages with these UIDs are matched.
    pub(super) fn without(matched: HashSet<u32>) -> Self {
        Self { known: matched, ..Self::default() }
    }

    /// Lists the messages that are new since the last call.
    pub(super) async fn refresh(&mut self, account: &Account, mailbox: &str) -> anyhow::Result<()> {
        loop {
            let rows = account.messages(mailbox, self.last_listed_uid).await?;
            if rows.is_empty() {
                self.known.clear();
                return Ok(());
            }
            for row in rows {
                let uid = uid_of(&row);
                self.last_listed_uid = uid;
                if !self.known.contains(&uid) {
                    self.unread.entry(row["size_bytes"].as_u64().unwrap_or_default()).or_default().push(uid);
                }
            }
        }
    }

    /// Takes a copy of this content that no other message of the source has matched; returns its UID.
    pub(super) async fn take(
        &mut self,
        account: &Account,
        mailbox: &str,
        size_bytes: u64,
        digest: Digest,
    ) -> anyhow::Result<Option<u32>> {
        if let Some(uids) = self.unread.remove(&size_bytes) {
            let digests = stream::iter(uids).map(|uid| async move {
                match account.content(mailbox, uid).await {
                    Ok(content) => Ok(Some((uid, Digest::of(&content)))),
                    // Deleted since it was listed.
                    Err(error) if is_missing(&error) => Ok(None),
                    Err(error) => Err(error),
                }
            });
            for (uid, digest) in digests.buffered(READ_MAX).try_collect::<Vec<_>>().await?.into_iter().flatten() {
                self.unmatched.entry(digest).or_default().push_back(uid);
                *self.copies.entry(digest).or_default() += 1;
            }
        }
        Ok(self.unmatched.get_mut(&digest).and_then(VecDeque::pop_front))
    }

    /// Adds a message that was imported now.
    pub(super) fn add(&mut self, uid: u32, digest: Digest) {
        self.known.insert(uid);
        *self.copies.entry(digest).or_default() += 1;
    }

    /// Number of copies that the mailbox holds.
    pub(super) fn copies(&self, digest: Digest) -> u32 {
        self.copies.get(&digest).copied().unwrap_or_default()
    }

    /// The highest UID in the last listing.
    pub(super) const fn last_listed_uid(&self) -> u32 {
        self.last_listed_uid
    }
}
