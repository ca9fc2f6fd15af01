//! The files with contacts that mail programs export: vCard, CSV and LDIF. The content shows which one it is.

pub mod csv;
pub mod ldif;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::{
    Contact, Field, card_name,
    vcard::{self, VCard, Version},
};

/// Why a file cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct FileError(pub String);

/// The content of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cards {
    /// As vCards of version 3 or 4; those of a vCard file unchanged.
    pub cards: Vec<String>,
    /// What was left out.
    pub notes: Vec<String>,
}

impl Cards {
    /// Adds a contact that begins in this line of the file.
    fn add(&mut self, contact: Contact, line: usize) {
        let contact = contact.named();
        match [Field::Email, Field::Name].map(|field| contact.get(field)) {
            [_, ""] => self.notes.push(format!("line {line} is skipped: it has no name and no address")),
            identity => {
                let uid = card_name("import-", &identity.join("\n").to_lowercase());
                self.cards.push(contact.to_vcard(uid.trim_end_matches(".vcf")));
            }
        }
    }
}

/// Reads a file in UTF-8, UTF-16 or Windows-1252.
///
/// # Errors
/// [`FileError`] names the line or the column.
pub fn read(bytes: &[u8]) -> Result<Cards, FileError> {
    let text = decode(bytes);
    let text = if text.contains('\n') { text } else { text.replace('\r', "\n").into() };
    if text.contains('\0') {
        return Err(FileError("the file is not text: export the contacts as vCard, CSV or LDIF".to_owned()));
    }
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
    match first.ok_or_else(|| FileError("the file is empty".to_owned()))?.to_ascii_lowercase() {
        first if first.starts_with("begin:") => Ok(read_vcards(&text)),
        first if first.starts_with("dn:") || first.starts_with("version:") => ldif::read(&text),
        _ => csv::read(&text),
    }
}

fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let guess = || match bytes {
        [1..=255, 0, ..] => UTF_16LE,
        [0, 1..=255, ..] => UTF_16BE,
        _ if std::str::from_utf8(bytes).is_ok() => encoding_rs::UTF_8,
        _ => WINDOWS_1252,
    };
    Encoding::for_bom(bytes).map_or_else(guess, |(encoding, _)| encoding).decode_with_bom_removal(bytes).0
}

fn read_vcards(text: &str) -> Cards {
    let mut cards = Cards::default();
    let mut start = 0;
    let mut count = 0;
    for (offset, line) in vcard::lines(text) {
        let end = offset + line.len();
        if !line.trim().eq_ignore_ascii_case("END:VCARD") && end < text.len() {
            continue;
        }
        let card = text[std::mem::replace(&mut start, end)..end].trim_start_matches(['\u{feff}', '\r', '\n', ' ']);
        count += 1;
        match VCard::parse(card) {
            Ok(parsed) if parsed.version().is_none() => cards.cards.push(parsed.into_text(Version::Three)),
            Ok(_) => cards.cards.push(card.to_owned()),
            Err(_) if card.trim().is_empty() => {}
            Err(error) => cards.notes.push(format!("card {count} is skipped: {error}")),
        }
    }
    cards
}
