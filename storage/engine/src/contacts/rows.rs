//! The keys and records of [`Table::Contacts`]: `owner u64 | kind u8 | fields`. The company is owner 0.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId,
    contacts::{
        ACCOUNT_CARDS_MAX, ACCOUNT_TEXT_BYTES_MAX, Book, BookRefusal, COMPANY_CARDS_MAX, Card, CardChange, Owner,
    },
};
use serde::{Deserialize, Serialize};

use crate::{
    EngineError,
    keys::{Key, Space, Table},
    tx::ReadView,
};

/// The kinds of rows, with the other fields of their keys and their values.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// No field: the [`Totals`].
    Totals = 0,
    /// `name text`: a [`BookRow`].
    Book = 1,
    /// `book u64 | number u64`: the last change of a card.
    Change = 2,
    /// `book u64 | name text`: the number of that change.
    Name = 3,
    /// `book u64 | uid text`: the name of the card.
    Uid = 4,
    /// `book u64 | number u64`: the name of a deleted card.
    Tombstone = 5,
}

/// The counters of an owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Totals {
    pub(super) last_change: u64,
    pub(super) cards: u64,
    pub(super) text_bytes: u64,
    /// With photos.
    pub(super) size_bytes: u64,
}

impl Totals {
    pub(super) fn add(&mut self, card: &Card) {
        self.cards += 1;
        self.text_bytes += card.text.len() as u64;
        self.size_bytes += card.size_bytes();
    }

    pub(super) fn remove(&mut self, card: &Card) {
        self.cards = self.cards.saturating_sub(1);
        self.text_bytes = self.text_bytes.saturating_sub(card.text.len() as u64);
        self.size_bytes = self.size_bytes.saturating_sub(card.size_bytes());
    }

    /// Refuses growth above a limit.
    pub(super) fn check_limits(&self, before: &Self, owner: Owner) -> Result<(), BookRefusal> {
        let (cards_max, text_bytes_max) = match owner {
            Owner::Company => (COMPANY_CARDS_MAX, u64::MAX),
            Owner::Account(_) => (ACCOUNT_CARDS_MAX, ACCOUNT_TEXT_BYTES_MAX),
        };
        if self.cards > cards_max.max(before.cards) {
            return Err(BookRefusal::TooMany("cards".to_owned(), cards_max));
        }
        if self.text_bytes > text_bytes_max.max(before.text_bytes) {
            return Err(BookRefusal::TooMany("bytes of cards without their large photos".to_owned(), text_bytes_max));
        }
        Ok(())
    }
}

/// A book.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct BookRow {
    /// The number of the change that created it.
    pub(super) id: u64,
    pub(super) tombstones: u64,
    pub(super) book: Book,
}

/// Builds the keys of one owner.
#[derive(Clone, Copy)]
pub(super) struct Keys {
    space: Space,
    owner: u64,
}

impl Keys {
    pub(super) fn new(space: Space, account: Option<AccountId>) -> Self {
        Self { space, owner: account.map_or(0, AccountId::get) }
    }

    pub(super) fn of(self, kind: Kind) -> Key {
        self.space.key(Table::Contacts).u64(self.owner).u8(kind as u8)
    }

    pub(super) fn book(self, name: &str) -> Key {
        self.of(Kind::Book).bytes(name.as_bytes())
    }

    pub(super) fn in_book(self, kind: Kind, book: u64) -> Key {
        self.of(kind).u64(book)
    }

    pub(super) fn change(self, book: u64, number: u64) -> Key {
        self.in_book(Kind::Change, book).u64(number)
    }

    pub(super) fn text(self, kind: Kind, book: u64, text: &str) -> Key {
        self.in_book(kind, book).bytes(text.as_bytes())
    }

    pub(super) fn book_row(self, view: &ReadView<'_>, name: &str) -> Result<Option<BookRow>, EngineError> {
        view.get_record(&self.book(name))
    }

    pub(super) fn books(self, view: &ReadView<'_>) -> Result<Vec<BookRow>, EngineError> {
        let mut rows = Vec::new();
        view.visit_records(&self.of(Kind::Book).range(), Direction::Forward, |_, row| {
            rows.push(row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(rows)
    }

    /// The card or the tombstone with this name.
    pub(super) fn last_change(
        self,
        view: &ReadView<'_>,
        book: u64,
        name: &str,
    ) -> Result<Option<CardChange>, EngineError> {
        let Some(number) = view.get_record(&self.text(Kind::Name, book, name))? else { return Ok(None) };
        view.get_record(&self.change(book, number))
    }
}
