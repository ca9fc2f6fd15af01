//! The fields of a card in the form in which they are searched: without letter case and accents, in one short text.

use icu_normalizer::DecomposingNormalizerBorrowed;
use icu_properties::{CodePointMapData, props::GeneralCategory};
use memchr::memmem::Finder;

use super::{Contact, Field, Kind};

/// Begins each field; the character of the field follows, then [`VALUE`].
const FIELD: char = '\u{1e}';
/// Begins each value.
const VALUE: char = '\u{1f}';
/// Lower-case letters with a stroke or a hook, and ligatures, which Unicode does not decompose; and what people type.
const UNDECOMPOSED: [(&str, &str); 25] = [
    ("ⱥ", "a"),
    ("æ", "ae"),
    ("ƀɓ", "b"),
    ("ƈȼ", "c"),
    ("đðɗɖ", "d"),
    ("ɇɛəǝ", "e"),
    ("ƒ", "f"),
    ("ǥɠ", "g"),
    ("ħ", "h"),
    ("ɨ", "i"),
    ("ɉ", "j"),
    ("ƙ", "k"),
    ("łƚ", "l"),
    ("ŋɲ", "n"),
    ("øɔɵ", "o"),
    ("œ", "oe"),
    ("ƥ", "p"),
    ("ɍ", "r"),
    ("ß", "ss"),
    ("ŧƭʈ", "t"),
    ("þ", "th"),
    ("ʉ", "u"),
    ("ʋ", "v"),
    ("ƴɏ", "y"),
    ("ƶȥ", "z"),
];
/// The hyphens of RFC 4518 2.6.3 after folding, dashes, and what people write around an area code.
const DIGIT_GROUPING: &str = "-\u{58a}\u{2010}\u{2012}\u{2013}\u{2212}()./";

/// A text in lower case, without accents and invisible characters (RFC 4518 2.2), and with spaces for control characters.
#[must_use]
pub fn fold(text: &str) -> String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    if text.is_ascii() {
        return text.chars().map(|c| plain(c.to_ascii_lowercase())).collect();
    }
    let categories = CodePointMapData::<GeneralCategory>::new();
    let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars());
    let is_ignored = |c: char| matches!(categories.get(c), GeneralCategory::NonspacingMark | GeneralCategory::Format);
    // Upper case first, so that ß equals ss and both forms of sigma are equal.
    let letters = decomposed.filter(|c| !is_ignored(*c)).flat_map(char::to_uppercase);
    let mut folded = String::with_capacity(text.len());
    for letter in letters.flat_map(char::to_lowercase).map(plain) {
        match UNDECOMPOSED.iter().find(|(letters, _)| !letter.is_ascii() && letters.contains(letter)) {
            Some((_, base)) => folded.push_str(base),
            None => folded.push(letter),
        }
    }
    folded
}

/// A text, or a part of one, as a field's matching rule compares it (RFC 4518 2.6): folded, with one space for several.
/// A telephone number has no spaces, hyphens or other characters that only group its digits.
#[must_use]
pub fn comparable(field: Field, text: &str) -> String {
    let mut text = fold(text);
    if field.is_telephone_number() {
        text.retain(|c| !c.is_whitespace() && !DIGIT_GROUPING.contains(c));
    } else {
        let mut follows_space = false;
        text.retain(|c| !(std::mem::replace(&mut follows_space, c == ' ') && c == ' '));
    }
    text
}

const fn mark(field: Field) -> u8 {
    b'A' + field as u8
}

/// A Bloom filter of the sequences of two and three bytes in a text. It is stored in the tree of the cards, so a search
/// passes over most cards without a cache miss for their text.
#[derive(Debug, Default)]
struct Grams([u64; 8]);

impl Grams {
    fn of(text: &[u8]) -> Self {
        let mut words = [0; 8];
        for gram in text.windows(2).chain(text.windows(3)) {
            let hash = gram.iter().fold(1_u32, |hash, byte| (hash << 8) | u32::from(*byte)).wrapping_mul(0x9e37_79b1);
            let bit = (hash >> 23) as usize;
            words[bit / 64] |= 1 << (bit % 64);
        }
        Self(words)
    }

    fn includes(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).fold(0, |missing, (own, wanted)| missing | (wanted & !own)) == 0
    }
}

/// The folded fields of a card.
#[derive(Debug, Default)]
pub struct Index {
    /// What the card stands for.
    pub kind: Kind,
    grams: Grams,
    text: Box<str>,
}

impl Index {
    /// The index of a contact.
    #[must_use]
    pub fn of(contact: &Contact) -> Self {
        let mut text = String::new();
        for (field, value) in contact.values() {
            text.extend([FIELD, mark(field).into(), VALUE]);
            text.push_str(&comparable(field, value));
        }
        Self { kind: contact.kind, grams: Grams::of(text.as_bytes()), text: text.into() }
    }

    /// The values of a field, in the form of [`comparable`].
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
    grams: Grams,
    /// The marks of the fields that must begin with it; empty: it may be anywhere.
    marks: Vec<u8>,
}

impl Needle {
    fn new(text: &str, marks: Vec<u8>) -> Self {
        Self { finder: Finder::new(text).into_owned(), grams: Grams::of(text.as_bytes()), marks }
    }

    /// Any field contains this folded text.
    #[must_use]
    pub fn anywhere(folded: &str) -> Self {
        Self::new(folded, Vec::new())
    }

    /// Alternatives for a text that a user looks for in all fields. One with digits and no letters may be a number.
    #[must_use]
    pub fn of_search(text: &str) -> Vec<Self> {
        let is_number = text.contains(char::is_numeric) && !text.contains(char::is_alphabetic);
        let fields = [Field::Name].into_iter().chain(is_number.then_some(Field::Phone));
        fields.map(|field| Self::anywhere(&comparable(field, text.trim()))).collect()
    }

    /// One of these fields begins with this folded text.
    #[must_use]
    pub fn prefix(folded: &str, fields: &[Field]) -> Self {
        Self::new(&format!("{VALUE}{folded}"), fields.iter().copied().map(mark).collect())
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
        index.grams.includes(&self.grams)
            && self.finder.find_iter(text).any(|at| self.marks.is_empty() || self.marks.contains(&text[at - 1]))
    }
}
