//! The message lists of a gateway: reads them, keeps them current, and drops the least recently used ones.

use std::{collections::HashMap, hash::BuildHasher};

use lru::LruCache;
use parking_lot::Mutex;
use securanet_model::{
    MailboxId, MailboxName, ModSeq, StoreError,
    account::{AccountRef, AccountRefusal, Changes, MailboxInfo, UidSet},
    queries,
};

use super::{MessageList, Version, size_bytes};
use crate::{
    keyed_semaphore::KeyedSemaphore,
    metric,
    store::client::{AccountLocation, StoreClient},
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
    lists: LruCache<Key, (MessageList, NameHash)>,
    /// The mailbox that had a name when its list was cached. Only a hint: the store's response has the current name.
    names: HashMap<NameHash, MailboxId>,
    size_bytes: usize,
}

/// Hash of an account and a mailbox name.
type NameHash = u64;

impl MessageLists {
    /// An empty cache. A list that is larger than the limit is read each time.
    #[must_use]
    pub fn new(size_bytes_max: usize) -> Self {
        let cached = Mutex::new(Cached { lists: LruCache::unbounded(), names: HashMap::new(), size_bytes: 0 });
        Self { size_bytes_max, cached, reading: KeyedSemaphore::new(1) }
    }

    /// The messages and the row of a mailbox whose list is cached, in one query. `None`: use [`Self::open`].
    ///
    /// # Errors
    /// The store failed.
    pub async fn reopen(
        &self,
        store: &StoreClient,
        place: AccountLocation,
        name: &MailboxName,
    ) -> Result<Option<(MessageList, MailboxInfo)>, StoreError> {
        let Some((mailbox, list)) = self.cached.lock().by_name(place.account, name) else { return Ok(None) };
        let changes = match store.changes(place, mailbox, list.version.modseq).await {
            Ok(Some(changes)) if changes.mailbox.name == *name && list.version.modseq >= changes.mailbox.horizon => {
                changes
            }
            Ok(_) | Err(OpenError::Refused(_)) => return Ok(None),
            Err(OpenError::Store(error)) => return Err(error),
        };
        if list.is_at(Version::of(&changes.mailbox)) {
            metric::message_list_opened("unchanged");
            return Ok(Some((list, changes.mailbox)));
        }
        Ok(self.update(place.account, list, changes))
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
        self.cached.lock().insert(place.account, &mailbox, &list, self.size_bytes_max);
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
            self.publish(account, &changes.mailbox, list);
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
        let changes = store.changes(place, mailbox.id, list.version.modseq).await?;
        Ok(changes.and_then(|changes| self.update(place.account, list, changes)))
    }

    fn update(&self, account: AccountRef, list: MessageList, changes: Changes) -> Option<(MessageList, MailboxInfo)> {
        let list = list.updated(&changes)?;
        metric::message_list_opened("updated");
        Some((self.publish(account, &changes.mailbox, list), changes.mailbox))
    }

    /// Caches an updated list, unless another session was faster. Returns the copy of it that sessions share.
    fn publish(&self, account: AccountRef, mailbox: &MailboxInfo, list: MessageList) -> MessageList {
        let mut cached = self.cached.lock();
        match cached.lists.peek(&(account, mailbox.id)).map(|(other, _)| other) {
            Some(other) if other.is_at(list.version) => return other.clone(),
            Some(other) if other.version.modseq > list.version.modseq => {}
            _ => cached.insert(account, mailbox, &list, self.size_bytes_max),
        }
        list
    }

    fn get(&self, key: Key) -> Option<MessageList> {
        self.cached.lock().lists.get(&key).map(|(list, _)| list.clone())
    }
}

impl Cached {
    fn by_name(&mut self, account: AccountRef, name: &MailboxName) -> Option<(MailboxId, MessageList)> {
        let mailbox = *self.names.get(&self.names.hasher().hash_one((account, name)))?;
        self.lists.get(&(account, mailbox)).map(|(list, _)| (mailbox, list.clone()))
    }

    fn insert(&mut self, account: AccountRef, mailbox: &MailboxInfo, list: &MessageList, size_bytes_max: usize) {
        if let Some(old) = self.lists.pop_entry(&(account, mailbox.id)) {
            self.forget(&old);
        }
        if list.size_bytes() <= size_bytes_max {
            let name = self.names.hasher().hash_one((account, &mailbox.name));
            self.size_bytes += list.size_bytes();
            self.lists.put((account, mailbox.id), (list.clone(), name));
            self.names.insert(name, mailbox.id);
        }
        while self.size_bytes > size_bytes_max
            && let Some(oldest) = self.lists.pop_lru()
        {
            self.forget(&oldest);
        }
        metric::message_lists_size(self.size_bytes);
    }

    fn forget(&mut self, ((_, mailbox), (list, name)): &(Key, (MessageList, NameHash))) {
        self.size_bytes -= list.size_bytes();
        if self.names.get(name) == Some(mailbox) {
            self.names.remove(name);
        }
    }
}

/// Reads all messages, page by page.
async fn read(store: &StoreClient, place: AccountLocation, mailbox: &MailboxInfo) -> Result<MessageList, OpenError> {
    let mut list = MessageList::empty(Version::of(mailbox));
    let mut uids = UidSet::all().below(mailbox.uid_next);
    while !list.is_at(list.version) && !uids.is_empty() {
        let states = store.read_account(place, queries::page_of_states(mailbox.id, uids.clone())).await??;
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
        match self.read_account(place, queries::page_of_changes(mailbox, since)).await {
            Ok(Ok(changes)) => Ok(Some(changes)),
            // A store of the first release sends all changes or fails.
            Ok(Err(AccountRefusal::TooMany(_))) | Err(StoreError::TooLarge { .. }) => Ok(None),
            Ok(Err(refusal)) => Err(refusal.into()),
            Err(error) => Err(error.into()),
        }
    }
}
