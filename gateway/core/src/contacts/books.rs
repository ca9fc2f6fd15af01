//! Reads and changes books in the store, and keeps the copies of those that were read last.

use std::{sync::Arc, time::Duration};

use lru::LruCache;
use securanet_model::{
    Command, DomainName, Freshness, GroupId, Reply, StoreError, TenantId,
    contacts::{Book, BookCommand, BookRefusal, BookReply, COMPANY_BOOK, CardTag, DEFAULT_BOOK, DETAILS_BOOK, Owner},
    directory::Account,
    level::Level,
    limits::DIRECTORY_LAG_MILLIS,
    queries::{self, BookChanges},
    record,
};
use tokio::sync::{Mutex, OwnedRwLockReadGuard, RwLock};

use super::{BookCopy, Position, own_card::SETTINGS_BOOK};
use crate::{
    metric,
    store::client::{AccountLocation, StoreClient, unexpected},
};

/// Memory of the copies of personal books. The books of the company stay in memory besides.
const CACHE_BYTES: usize = 128 * 1024 * 1024;
/// After this time without a response, a search uses the copy as it is.
const SEARCH_PATIENCE: Duration = Duration::from_secs(2);
/// Commands in one request, and their bytes. A group applies a batch in some tens of milliseconds.
const BATCH_COMMANDS: usize = 500;
const BATCH_BYTES: usize = 256 * 1024;

/// The owner of books, and where they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BookOwner {
    /// The company.
    Company,
    /// An account, with the tenant of its content.
    Account(AccountLocation, TenantId),
}

impl BookOwner {
    /// The owner of an account's books.
    #[must_use]
    pub const fn of(account: &Account) -> Self {
        Self::Account(AccountLocation::of(account), account.tenant)
    }

    const fn place(self) -> (GroupId, Owner) {
        match self {
            Self::Company => (GroupId::DIRECTORY, Owner::Company),
            Self::Account(place, _) => (place.group, Owner::Account(place.account)),
        }
    }

    /// Whether the owner has this book even if nothing was ever stored in it.
    fn always_has(self, book: &str) -> bool {
        if self == Self::Company { [COMPANY_BOOK, DETAILS_BOOK].contains(&book) } else { book == DEFAULT_BOOK }
    }
}

/// Why a book could not be read or changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BookError {
    /// The store refused.
    #[error(transparent)]
    Refused(#[from] BookRefusal),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The tag of a card with this text and domain.
#[must_use]
pub fn tag_of(text: &str, domain: Option<&DomainName>) -> CardTag {
    let mut hasher = blake3::Hasher::new();
    let mut tag = [0; 16];
    hasher.update(domain.map_or("", DomainName::as_str).as_bytes()).update(b"\0").update(text.as_bytes());
    hasher.finalize_xof().fill(&mut tag);
    CardTag(tag)
}

#[derive(Default)]
struct Slot {
    copy: Arc<RwLock<BookCopy>>,
    /// Held while changes are applied, so that concurrent readers fetch them once.
    updating: Mutex<()>,
}

/// Copies with their sizes, and the sum of these.
type Cache = (LruCache<(Owner, String), (Arc<Slot>, usize)>, usize);

/// The address books of a process.
pub struct AddressBooks {
    pub(super) store: StoreClient,
    company: Arc<Slot>,
    cache: parking_lot::Mutex<Cache>,
}

impl AddressBooks {
    /// The freshness for searches. If the store does not respond, they use the last copy.
    pub const FOR_SEARCH: Freshness = Freshness::Within(DIRECTORY_LAG_MILLIS);

    /// Without copies.
    #[must_use]
    pub fn new(store: StoreClient) -> Arc<Self> {
        Arc::new(Self { store, company: Arc::default(), cache: (LruCache::unbounded(), 0).into() })
    }

    /// The store.
    #[must_use]
    pub const fn store(&self) -> &StoreClient {
        &self.store
    }

    /// Refuses while stores of an earlier release could get a query.
    ///
    /// # Errors
    /// [`StoreError::NeedsUpgrade`].
    pub fn check_level(&self, owner: BookOwner) -> Result<(), StoreError> {
        let levels = self.store.store().levels();
        if levels.of(owner.place().0) < Level::CONTACTS {
            return Err(StoreError::NeedsUpgrade { nodes: levels.outdated().to_vec() });
        }
        Ok(())
    }

    /// The books of an owner.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn list(&self, owner: BookOwner, as_of: Freshness) -> Result<Vec<Book>, BookError> {
        let mut books = self.stored_books(owner, as_of).await?;
        books.retain(|book| book.name != SETTINGS_BOOK);
        if owner.always_has(DEFAULT_BOOK) && books.iter().all(|book| book.name != DEFAULT_BOOK) {
            books.insert(0, Book { name: DEFAULT_BOOK.to_owned(), ..Book::default() });
        }
        Ok(books)
    }

    pub(super) async fn stored_books(&self, owner: BookOwner, as_of: Freshness) -> Result<Vec<Book>, BookError> {
        self.check_level(owner)?;
        let (group, of) = owner.place();
        Ok(self.store.read_group(group, queries::books(of), as_of).await??)
    }

    /// The copy of a book, brought up to date. Hold it only briefly: updates wait for it.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn open(
        &self,
        owner: BookOwner,
        name: &str,
        as_of: Freshness,
    ) -> Result<OwnedRwLockReadGuard<BookCopy>, BookError> {
        let key = (owner.place().1, name.to_owned());
        let slot = match key {
            (Owner::Company, _) if name == COMPANY_BOOK => self.company.clone(),
            _ => self.cache.lock().0.get_or_insert(key.clone(), Default::default).0.clone(),
        };
        let updated = self.update(&slot, owner, name, as_of).await;
        let copy = slot.copy.clone().read_owned().await;
        self.account_for(&key, &copy);
        updated.map(|()| copy)
    }

    /// Records the size of a copy, and drops the least recently used ones.
    fn account_for(&self, key: &(Owner, String), copy: &BookCopy) {
        let (copies, total) = &mut *self.cache.lock();
        let Some((_, size_bytes)) = copies.peek_mut(key) else { return };
        *total = *total - std::mem::replace(size_bytes, copy.memory_bytes()) + copy.memory_bytes();
        while *total > CACHE_BYTES
            && let Some((_, (_, size_bytes))) = copies.pop_lru()
        {
            *total -= size_bytes;
        }
        metric::address_books_size(*total);
    }

    async fn update(&self, slot: &Slot, owner: BookOwner, name: &str, mut as_of: Freshness) -> Result<(), BookError> {
        if self.is_usable(slot, owner, name, as_of).await? {
            return Ok(());
        }
        let _updating = slot.updating.lock().await;
        loop {
            let position = slot.copy.read().await.position;
            let BookChanges { book: now, changes, has_more } = self.changes(owner, name, position, as_of).await?;
            if position.continues_in(&now) {
                slot.copy.write().await.apply(now, changes, has_more);
                if !has_more {
                    return Ok(());
                }
            } else if std::mem::replace(&mut as_of, Freshness::Now) == Freshness::Now {
                // Only now: the first replica may have been behind the copy.
                *slot.copy.write().await = BookCopy::default();
            }
        }
    }

    /// Whether a complete copy is current, or is all that a search can get. Concurrent calls do not wait for each other.
    async fn is_usable(&self, slot: &Slot, owner: BookOwner, name: &str, as_of: Freshness) -> Result<bool, BookError> {
        let known = slot.copy.read().await;
        let Some(known) =
            Some(known).filter(|copy| copy.is_complete() && copy.position.read > 0).map(|copy| copy.book.clone())
        else {
            return Ok(false);
        };
        let changes = self.changes(owner, name, Position::end_of(&known), as_of);
        if as_of == Freshness::Now {
            return Ok(changes.await?.book == known);
        }
        match tokio::time::timeout(SEARCH_PATIENCE, changes).await {
            Err(_) | Ok(Err(BookError::Store(_))) => Ok(true),
            Ok(changes) => Ok(changes?.book == known),
        }
    }

    async fn changes(
        &self,
        owner: BookOwner,
        name: &str,
        after: Position,
        as_of: Freshness,
    ) -> Result<BookChanges, BookError> {
        self.check_level(owner)?;
        let (group, of) = owner.place();
        match self.store.read_group(group, queries::book_changes(of, name.to_owned(), after.read), as_of).await? {
            Err(BookRefusal::NoBook) if owner.always_has(name) => {
                let book = Book { name: name.to_owned(), ..Book::default() };
                Ok(BookChanges { book, changes: Vec::new(), has_more: false })
            }
            found => Ok(found?),
        }
    }

    /// Changes a book.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn change(&self, owner: BookOwner, book: &str, command: BookCommand) -> Result<BookReply, BookError> {
        match self.change_all(owner, book, vec![command]).await?.pop() {
            Some(BookReply::Refused(refusal)) => Err(refusal.into()),
            reply => Ok(reply.ok_or_else(|| unexpected("no reply"))?),
        }
    }

    /// Applies commands in batches; returns one reply for each.
    ///
    /// # Errors
    /// [`StoreError`]; earlier batches stay applied.
    pub async fn change_all(
        &self,
        owner: BookOwner,
        book: &str,
        commands: Vec<BookCommand>,
    ) -> Result<Vec<BookReply>, StoreError> {
        self.check_level(owner)?;
        let ((group, owner), mut rest) = (owner.place(), commands.into_iter().peekable());
        let mut replies = Vec::new();
        while rest.peek().is_some() {
            let mut batch = Vec::new();
            let mut size_bytes = 0;
            while let Some(command) = rest.next_if(|_| batch.len() < BATCH_COMMANDS && size_bytes < BATCH_BYTES) {
                size_bytes += record::encode(&command).len();
                batch.push(Command::Contacts(owner, book.to_owned(), command));
            }
            for reply in self.store.execute(group, batch).await?.replies {
                let Reply::Contacts(reply) = reply else {
                    return Err(StoreError::Unavailable(format!("the result of a commit is {reply:?}")));
                };
                replies.push(reply);
            }
        }
        Ok(replies)
    }
}
