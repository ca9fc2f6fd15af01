//! Address books for CardDAV, LDAP, sources and the admin API.
//!
//! [`vcard`] reads and converts cards, and [`Contact`] has the fields that all formats share. [`AddressBooks`] changes
//! books in the store and keeps a copy ([`BookCopy`]) of those that are read, so that a search needs one small query.

mod audience;
mod books;
pub mod collect;
mod company;
mod contact;
mod copy;
pub mod files;
mod index;
pub mod local;
mod own_card;
mod photo;
#[cfg(test)]
mod tests;
pub mod vcard;

pub use self::{
    audience::Audience,
    books::{AddressBooks, BookError, BookOwner, tag_of},
    company::{CompanyCard, source_prefix},
    contact::{Contact, Field, Kind},
    copy::{BookCopy, Entry, Position},
    index::{Index, Needle, comparable, fold},
    own_card::SETTINGS_BOOK,
};

/// Bytes as lower-case hexadecimal digits.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

/// The reverse of [`hex`], in any letter case.
#[must_use]
pub fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let digit = |digit: &u8| u8::try_from(char::from(*digit).to_digit(16)?).ok();
    digits.as_bytes().chunks(2).map(|pair| Some(digit(&pair[0])? << 4 | digit(pair.get(1)?)?)).collect()
}

/// A name for a card that is the same for the same text.
#[must_use]
pub fn card_name(prefix: &str, text: &str) -> String {
    format!("{prefix}{}.vcf", hex(&tag_of(text, None).0))
}
