//! The books as the account of a request sees them.

use std::sync::Arc;

use securanet_gateway::{
    contacts::{AddressBooks, Audience, BookCopy, BookOwner, Entry, SETTINGS_BOOK},
    model::{
        Freshness,
        contacts::{Book, SYNC_CARDS_MAX},
        directory::Account,
        policy::Scope,
    },
};
use securanet_web::StatusCode;
use tokio::sync::OwnedRwLockReadGuard;

use crate::{
    habits::Program,
    path::{BookPath, Resource},
    refusal::Refusal,
};

/// The account of a request.
pub(crate) struct Session {
    pub(crate) books: Arc<AddressBooks>,
    pub(crate) account: Arc<Account>,
    pub(crate) program: Program,
}

/// A book and the part of it that the account sees. Drop it before the response is sent.
pub(crate) struct View {
    pub(crate) copy: OwnedRwLockReadGuard<BookCopy>,
    pub(crate) audience: Audience,
}

impl View {
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.copy.entries().filter(|entry| self.audience.sees(&entry.card))
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<Entry>> {
        self.copy.get(name).filter(|entry| self.audience.sees(&entry.card)).cloned()
    }

    pub(crate) fn book(&self) -> &Book {
        self.copy.book()
    }
}

impl Session {
    pub(crate) fn href(&self, resource: &Resource) -> String {
        self.program.shown(resource).href(self.account.id)
    }

    /// What a path or URL names for this account.
    pub(crate) fn resource(&self, href: &str) -> Option<Resource> {
        let resource = self.program.meant(Resource::parse(href, self.account.id)?);
        let is_internal =
            matches!(&resource, Resource::Book(book) | Resource::Card(book, _) if book.name() == SETTINGS_BOOK);
        (!is_internal).then_some(resource)
    }

    /// Refuses a book or a card that is missing.
    pub(crate) async fn check_exists(&self, resource: &Resource) -> Result<(), Refusal> {
        let exists = match resource {
            Resource::Root | Resource::Principal | Resource::Home => true,
            Resource::Book(BookPath::Personal(name)) => self
                .books
                .list(BookOwner::of(&self.account), Freshness::Now)
                .await?
                .iter()
                .any(|book| book.name == *name),
            Resource::Book(BookPath::Company | BookPath::Directory) => self.audience().await? != Audience::Nothing,
            Resource::Card(book, name) => self.open(book).await?.get(name).is_some(),
        };
        if exists { Ok(()) } else { Err(Refusal::NotFound) }
    }

    pub(crate) fn owner(&self, book: &BookPath) -> BookOwner {
        if matches!(book, BookPath::Personal(_)) { BookOwner::of(&self.account) } else { BookOwner::Company }
    }

    /// The owner of a book that is to be changed.
    pub(crate) fn writer(&self, book: &BookPath) -> Result<BookOwner, Refusal> {
        Some(self.owner(book))
            .filter(|owner| *owner != BookOwner::Company)
            .ok_or_else(|| Refusal::dav("need-privileges"))
    }

    pub(crate) async fn audience(&self) -> Result<Audience, Refusal> {
        Ok(Audience::of(self.books.store(), Some(&self.account)).await?)
    }

    pub(crate) async fn open(&self, book: &BookPath) -> Result<View, Refusal> {
        let audience = if matches!(book, BookPath::Personal(_)) { Audience::All } else { self.audience().await? };
        if audience == Audience::Nothing {
            return Err(Refusal::NotFound);
        }
        let as_of = if *book == BookPath::Directory { AddressBooks::FOR_SEARCH } else { Freshness::Now };
        Ok(View { copy: self.books.open(self.owner(book), book.name(), as_of).await?, audience })
    }

    /// Like [`Self::open`], for a request that reads all cards. Phones freeze on a large company address list.
    pub(crate) async fn open_whole(&self, book: &BookPath) -> Result<View, Refusal> {
        let cards_max = match book {
            BookPath::Personal(_) => return self.open(book).await,
            BookPath::Company => self.books.store().policy(SYNC_CARDS_MAX, Scope::Account(self.account.id)).await?,
            BookPath::Directory => return Err(Refusal::dav("supported-report")),
        };
        let view = self.open(book).await?;
        if view.entries().nth(cards_max.parse().unwrap_or(0)).is_some() {
            let text = format!("the company address list has more than {cards_max} cards: search it, or use LDAP");
            return Err(Refusal::Text(StatusCode::FORBIDDEN, text));
        }
        Ok(view)
    }
}
