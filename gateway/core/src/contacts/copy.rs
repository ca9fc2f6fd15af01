//! A gateway's copy of a book: its cards without large photos, and its tombstones.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
    sync::Arc,
};

use securanet_model::contacts::{Book, Card, CardChange};

use super::{Contact, Field, Index, Needle, company::is_own_card, vcard::VCard};

/// Memory of an entry besides its texts.
const ENTRY_BYTES: usize = 350;

/// How far a reader has followed a book.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// The last change that it has read; 0 at the beginning.
    pub read: u64,
    /// It has no card that was deleted up to this change. Above `read` during its first reading.
    pub clean: u64,
}

impl Position {
    /// After all changes of a book.
    #[must_use]
    pub const fn end_of(book: &Book) -> Self {
        Self { read: book.last_change, clean: book.last_change }
    }

    /// Whether the book still has all changes that the reader lacks.
    #[must_use]
    pub fn continues_in(self, book: &Book) -> bool {
        self.read == 0 || (book.horizon..=book.last_change).contains(&self.clean)
    }

    /// After a part of the changes, up to this one.
    #[must_use]
    pub fn advanced(self, book: &Book, read: u64) -> Self {
        Self { read, clean: if self.read == 0 { book.last_change } else { self.clean.max(read) } }
    }
}

/// A card in a copy.
#[derive(Debug)]
pub struct Entry {
    /// The number of its last change.
    pub number: u64,
    /// Its name.
    pub name: String,
    /// The card.
    pub card: Card,
}

impl Entry {
    /// Its fields.
    #[must_use]
    pub fn contact(&self) -> Contact {
        VCard::parse(&self.card.text).map(|card| card.contact()).unwrap_or_default()
    }
}

/// A copy of a book.
#[derive(Debug, Default)]
pub struct BookCopy {
    pub(super) book: Book,
    pub(super) position: Position,
    pub(super) size_bytes: usize,
    cards: BTreeMap<String, (Index, Arc<Entry>)>,
    tombstones: BTreeMap<String, u64>,
    /// How often the cards of this server's accounts and lists have each alias, in its comparable form.
    own_aliases: HashMap<String, usize>,
}

impl BookCopy {
    /// The book.
    #[must_use]
    pub const fn book(&self) -> &Book {
        &self.book
    }

    /// The card with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<Entry>> {
        self.cards.get(name).map(|(_, entry)| entry)
    }

    /// All cards, by name.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.cards.values().map(|(_, entry)| entry)
    }

    /// The names of deleted cards, with the numbers of these changes.
    pub fn tombstones(&self) -> impl Iterator<Item = (&str, u64)> {
        self.tombstones.iter().map(|(name, number)| (name.as_str(), *number))
    }

    /// The cards after a name that have one of the needles; `None`: all of them.
    pub fn candidates<'a>(
        &'a self,
        needles: Option<&'a [Needle]>,
        after: &'a str,
    ) -> impl Iterator<Item = &'a (Index, Arc<Entry>)> {
        let cards = self.cards.range::<str, _>((Bound::Excluded(after), Bound::Unbounded)).map(|(_, card)| card);
        cards.filter(move |(index, _)| needles.is_none_or(|needles| needles.iter().any(|needle| needle.is_in(index))))
    }

    /// Whether the card of one of this server's accounts or lists has this alias, in its comparable form.
    pub(super) fn has_own_alias(&self, alias: &str) -> bool {
        self.own_aliases.contains_key(alias)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.position == Position::end_of(&self.book)
    }

    /// Applies a page of the changes after its position.
    pub(super) fn apply(&mut self, book: Book, changes: Vec<CardChange>, has_more: bool) {
        self.position = match changes.last() {
            Some(last) if has_more => self.position.advanced(&book, last.number),
            _ => Position::end_of(&book),
        };
        for CardChange { number, name, card } in changes {
            self.remove(&name);
            let Some(card) = card else {
                self.tombstones.insert(name, number);
                continue;
            };
            self.tombstones.remove(&name);
            let entry = Entry { number, name: name.clone(), card };
            let indexed = (Index::of(&entry.contact()), Arc::new(entry));
            self.size_bytes += size_bytes(&indexed);
            for alias in indexed.0.values(Field::Alias).filter(|_| is_own_card(&name)) {
                *self.own_aliases.entry(alias.to_owned()).or_default() += 1;
            }
            self.cards.insert(name, indexed);
        }
        if book.horizon > self.book.horizon {
            self.tombstones.retain(|_, number| *number > book.horizon);
        }
        self.book = book;
    }

    fn remove(&mut self, name: &str) {
        let Some(indexed) = self.cards.remove(name) else { return };
        self.size_bytes -= size_bytes(&indexed);
        for alias in indexed.0.values(Field::Alias).filter(|_| is_own_card(name)) {
            match self.own_aliases.get_mut(alias) {
                Some(count) if *count > 1 => *count -= 1,
                _ => {
                    self.own_aliases.remove(alias);
                }
            }
        }
    }

    /// Its memory.
    pub(super) fn memory_bytes(&self) -> usize {
        self.size_bytes + (1 + self.tombstones.len()) * ENTRY_BYTES
    }
}

fn size_bytes((index, entry): &(Index, Arc<Entry>)) -> usize {
    ENTRY_BYTES + index.size_bytes() + 2 * entry.name.len() + entry.card.uid.len() + entry.card.text.len()
}
