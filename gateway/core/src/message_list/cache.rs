//! The message lists of a gateway: reads them, keeps them current, and drops the least recently used ones.

use lru::LruCache;
use parking_lot::Mutex;
use securanet_model::{
    MailboxId, ModSeq, StoreError,
    account::{AccountAnswer, AccountQuery, AccountRef, AccountRefusal, Changes, MailboxInfo, PageQuery, UidSet},
};

use super::{MessageList, Version, size_bytes};
use crate::{
    client::{AccountLocation, StoreClient, unexpected},
    keyed_semaphore::KeyedSemaphore,
    metric,
};

type Key = (AccountRef, MailboxId);

/// Why the messages of a mailbox could not be listed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpenError {
    /// The mailbox or the account was deleted or moved.
    #[error(transparent)]
    Refused(#[from] AccountRefusal),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A cache of message lists with a memory limit.
pub struct MessageLists {
    size_bytes_max: usize,
    cached: Mutex<Cached>,
    /// Locks of the mailboxes that are being read: sessions that open one at the same time share the result.
    reading: KeyedSemaphore<Key>,
}

struct Cached {
    lists: LruCache<Key, MessageList>,
    size_bytes: usize,
}

impl MessageLists {
    /// An empty cache. A list that is larger than the limit is read each time.
    #[must_use]
    pub fn new(size_bytes_max: usize) -> Self {
        let cached = Mutex::new(Cached { lists: LruCache::unbounded(), size_bytes: 0 });
        Self { size_bytes_max, cached, reading: KeyedSemaphore::new(1) }
    }

    /// The messages of a mailbox whose row the caller has just read, and the row that belongs to them: the same one or
    /// a later one.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn open(
        &self,
        store: &StoreClient,
        place: AccountLocation,
        mailbox: MailboxInfo,
    ) -> Result<(MessageList, MailboxInfo), OpenError> {
        let key = (place.account, mailbox.id);
        let cached = self.get(key);
        let tried = cached.as_ref().map(|list| list.version);
        if let Some(opened) = self.reuse(cached, store, place, &mailbox).await? {
            return Ok(opened);
        }
        let fits = size_bytes(mailbox.messages) <= self.size_bytes_max;
        let _reading = if fits { self.reading.acquire(key).await } else { None };
        let read_meanwhile = self.get(key).filter(|list| Some(list.version) != tried);
        if let Some(opened) = self.reuse(read_meanwhile, store, place, &mailbox).await? {
            return Ok(opened);
        }
        let list = read(store, place, &mailbox).await?;
        metric::message_list_opened("read");
        // It also replaces a list with a higher mod-sequence, which is left if the store was restored from a backup.
        self.cached.lock().insert(key, &list, self.size_bytes_max);
        Ok((list, mailbox))
    }

    /// The list of a mailbox in exactly this state, if it is cached.
    #[must_use]
    pub fn at(&self, account: AccountRef, mailbox: MailboxId, version: Version) -> Option<MessageList> {
        self.get((account, mailbox)).filter(|list| list.is_at(version))
    }

    /// Updates a cached list with all changes after `since`, which a session has read for itself.
    pub fn apply(&self, account: AccountRef, since: ModSeq, changes: &Changes) {
        let key = (account, changes.mailbox.id);
        let is_continued = |list: &MessageList| (since..changes.mailbox.highest_modseq).contains(&list.version.modseq);
        if let Some(list) = self.get(key).filter(is_continued).and_then(|list| list.updated(changes)) {
            self.publish(key, list);
        }
    }

    /// Brings a cached list up to date; `None` if the mailbox has to be read.
    async fn reuse(
        &self,
        cached: Option<MessageList>,
        store: &StoreClient,
        place: AccountLocation,
        mailbox: &MailboxInfo,
    ) -> Result<Option<(MessageList, MailboxInfo)>, OpenError> {
        let Some(list) = cached else { return Ok(None) };
        if list.is_at(Version::of(mailbox)) {
            metric::message_list_opened("unchanged");
            return Ok(Some((list, mailbox.clone())));
        }
        if list.version.uid_validity != mailbox.uid_validity || list.version.modseq < mailbox.horizon {
            return Ok(None);
        }
        let Some(changes) = store.changes(place, mailbox.id, list.version.modseq).await? else { return Ok(None) };
        let Some(list) = list.updated(&changes) else { return Ok(None) };
        metric::message_list_opened("updated");
        Ok(Some((self.publish((place.account, mailbox.id), list), changes.mailbox)))
    }

    /// Caches an updated list, unless another session was faster. Returns the copy of it that sessions share.
    fn publish(&self, key: Key, list: MessageList) -> MessageList {
        let mut cached = self.cached.lock();
        match cached.lists.peek(&key) {
            Some(other) if other.is_at(list.version) => return other.clone(),
            Some(other) if other.version.modseq > list.version.modseq => {}
            _ => cached.insert(key, &list, self.size_bytes_max),
        }
        list
    }

    fn get(&self, key: Key) -> Option<MessageList> {
        self.cached.lock().lists.get(&key).cloned()
    }
}

impl Cached {
    fn insert(&mut self, key: Key, list: &MessageList, size_bytes_max: usize) {
        self.size_bytes -= self.lists.pop(&key).map_or(0, |old| old.size_bytes());
        if list.size_bytes() <= size_bytes_max {
            self.size_bytes += list.size_bytes();
            self.lists.put(key, list.clone());
        }
        while self.size_bytes > size_bytes_max
            && let Some((_, oldest)) = self.lists.pop_lru()
        {
            self.size_bytes -= oldest.size_bytes();
        }
        metric::message_lists_size(self.size_bytes);
    }
}

/// Reads all messages, page by page.
async fn read(store: &StoreClient, place: AccountLocation, mailbox: &MailboxInfo) -> Result<MessageList, OpenError> {
    let mut list = MessageList::empty(Version::of(mailbox));
    let mut uids = UidSet::all().below(mailbox.uid_next);
    while !list.is_at(list.version) && !uids.is_empty() {
        let query = AccountQuery::Page(PageQuery::States { mailbox: mailbox.id, uids: uids.clone() });
        let states = match store.query_account(place, query).await? {
            AccountAnswer::States(states) => states,
            AccountAnswer::Refused(refusal) => return Err(refusal.into()),
            other => return Err(unexpected(other).into()),
        };
        let Some(last) = states.last() else { break };
        uids = uids.above(last.uid);
        list.extend(&states);
    }
    Ok(list)
}

impl StoreClient {
    /// All changes in a mailbox after a mod-sequence; `None` if they do not fit into one response.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn changes(
        &self,
        place: AccountLocation,
        mailbox: MailboxId,
        since: ModSeq,
    ) -> Result<Option<Changes>, OpenError> {
        match self.query_account(place, AccountQuery::Page(PageQuery::Changes { mailbox, since })).await {
            Ok(AccountAnswer::Changes(changes)) => Ok(Some(*changes)),
            // A store of the first release sends all changes or fails.
            Ok(AccountAnswer::Refused(AccountRefusal::TooMany(_))) | Err(StoreError::TooLarge { .. }) => Ok(None),
            Ok(AccountAnswer::Refused(refusal)) => Err(refusal.into()),
            Ok(other) => Err(unexpected(other).into()),
            Err(error) => Err(error.into()),
        }
    }
}
