//! The fields of a card in the form in which they are searched: without letter case and accents, in one short text.

use icu_normalizer::DecomposingNormalizerBorrowed;
use icu_properties::{CodePointMapData, props::GeneralCategory};
use memchr::memmem::Finder;

use super::{Contact, Field, Kind};

/// Begins each field; the character of the field follows, then [`VALUE`].
const FIELD: char = '\u{1e}';
/// Begins each value.
const VALUE: char = '\u{1f}';

/// A text in lower case, without accents, and with spaces for control characters.
#[must_use]
pub fn fold(text: &str) -> String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    if text.is_ascii() {
        return text.chars().map(|c| plain(c.to_ascii_lowercase())).collect();
    }
    let categories = CodePointMapData::<GeneralCategory>::new();
    let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars());
    // Upper case first, so that ß equals ss and both forms of sigma are equal.
    let letters =
        decomposed.filter(|c| categories.get(*c) != GeneralCategory::NonspacingMark).flat_map(char::to_uppercase);
    letters.flat_map(char::to_lowercase).map(plain).collect()
}

const fn mark(field: Field) -> u8 {
    b'A' + field as u8
}

/// The folded fields of a card.
#[derive(Debug, Default)]
pub struct Index {
    /// What the card stands for.
    pub kind: Kind,
    text: Box<str>,
}

impl Index {
    /// The index of a contact.
    #[must_use]
    pub fn of(contact: &Contact) -> Self {
        let mut text = String::new();
        for (field, value) in contact.values() {
            text.extend([FIELD, mark(field).into(), VALUE]);
            text.push_str(&fold(value));
        }
        Self { kind: contact.kind, text: text.into() }
    }

    /// The folded values of a field.
    pub fn values(&self, field: Field) -> impl Iterator<Item = &str> {
        self.text.split(FIELD).filter_map(move |item| item.strip_prefix(char::from(mark(field)))?.strip_prefix(VALUE))
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.text.len()
    }
}

/// A test that is much faster than a filter, and excludes most cards before it.
#[derive(Debug)]
pub struct Needle {
    finder: Finder<'static>,
    /// The marks of the fields that must begin with it; empty: it may be anywhere.
    marks: Vec<u8>,
}

impl Needle {
    /// Any field contains this folded text.
    #[must_use]
    pub fn anywhere(folded: &str) -> Self {
        Self { finder: Finder::new(folded).into_owned(), marks: Vec::new() }
    }

    /// One of these fields begins with this folded text.
    #[must_use]
    pub fn prefix(folded: &str, fields: &[Field]) -> Self {
        let marks = fields.iter().copied().map(mark).collect();
        Self { finder: Finder::new(&format!("{VALUE}{folded}")).into_owned(), marks }
    }

    /// Alternatives, with those for the same text combined.
    #[must_use]
    pub fn merged(needles: Vec<Self>) -> Vec<Self> {
        let mut merged: Vec<Self> = Vec::new();
        for needle in needles {
            match merged.iter_mut().find(|other| other.finder.needle() == needle.finder.needle()) {
                Some(other) => other.marks.extend(needle.marks),
                None => merged.push(needle),
            }
        }
        merged
    }

    /// Whether a card has it.
    #[must_use]
    pub fn is_in(&self, index: &Index) -> bool {
        let text = index.text.as_bytes();
        self.finder.find_iter(text).any(|at| self.marks.is_empty() || self.marks.contains(&text[at - 1]))
    }
}
