//! Collects the cards of a file and the remarks on it, and keeps cards apart that look like one person.

use std::{
    collections::{HashMap, hash_map::Entry},
    fmt,
};

use securanet_model::contacts::{CARD_BYTES_MAX, COMPANY_CARDS_MAX};

use super::{
    FileError,
    draft::Draft,
    drop_media, identity,
    line::{self, Line},
    quoted,
};
use crate::contacts::{Contact, Field, vcard::VCard};

/// Remarks on a file. All are printed; a file with more is not what it was taken for.
const REMARKS_MAX: usize = 1_000_000;
/// Titles of unknown columns or attributes in the remark on one row.
const TITLES_MAX: usize = 30;
/// Space for the line with the UID.
const UID_BYTES: usize = 64;
/// A card within these limits is within those of a vCard and of a [`Contact`].
const PLAIN_BYTES_MAX: usize = 32 * 1024;
const PLAIN_LINES_MAX: usize = 28;

/// The content of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Import {
    /// In the order of the file.
    pub cards: Vec<ImportedCard>,
    /// What was left out or guessed, by line.
    pub remarks: Vec<Remark>,
}

/// A card of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportedCard {
    /// The line in which it begins, from 1.
    pub line: usize,
    /// The number of earlier cards of the file with the same [`identity::person`].
    pub namesakes: usize,
    /// A vCard 3 or 4 with a UID and a name.
    pub text: String,
}

/// Something that was left out or guessed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Remark {
    /// Its line, from 1.
    pub line: usize,
    /// What and why.
    pub text: String,
    /// Whether a whole contact is left out.
    pub is_lost_contact: bool,
}

impl fmt::Display for Remark {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "line {}: {}", self.line, self.text)
    }
}

/// An [`Import`] while its file is read.
#[derive(Default)]
pub(super) struct Builder {
    import: Import,
    /// Whether bytes of a card or in base64 were not UTF-8.
    pub(super) used_fallback: bool,
    /// The first line of each content, by its hash or UID.
    contents: HashMap<String, usize>,
    /// The number of cards of each person.
    persons: HashMap<String, usize>,
}

impl Builder {
    pub(super) fn push(&mut self, remark: Remark) {
        self.import.remarks.push(remark);
    }

    pub(super) fn note(&mut self, line: usize, text: String) {
        self.push(Remark { line, text, is_lost_contact: false });
    }

    pub(super) fn lose(&mut self, line: usize, why: &str) {
        self.push(Remark { line, text: format!("the contact is left out: {why}"), is_lost_contact: true });
    }

    /// Names columns or attributes but not their values, which may be passwords.
    pub(super) fn note_unknown(&mut self, line: usize, kind: &str, titles: &[&str]) {
        let named: Vec<_> = titles.iter().take(TITLES_MAX).map(|title| quoted(title)).collect();
        let more = titles.len() - named.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        if !named.is_empty() {
            self.note(line, format!("the values of unknown {kind} are left out: {}{more}", named.join(", ")));
        }
    }

    /// Adds the card of a row.
    pub(super) fn add_row(&mut self, line: usize, draft: Draft) -> Result<(), FileError> {
        self.check_limits(line)?;
        let finished = draft.finish();
        finished.remarks.into_iter().for_each(|text| self.note(line, text));
        let lines = match finished.lines {
            Ok(lines) => lines,
            Err(why) => {
                self.lose(line, why);
                return Ok(());
            }
        };
        let mut text = line::wrap(&line::write(&lines));
        let content = identity::uid(&text);
        let plain = name_and_address(&lines).filter(|_| text.len() <= PLAIN_BYTES_MAX);
        let contact =
            plain.or_else(|| self.fit(line, &mut text, CARD_BYTES_MAX - UID_BYTES).map(|card| card.contact()));
        if let Some(contact) = contact
            && self.is_first(line, content)
        {
            let person = identity::person(&contact);
            let namesakes = self.count(person.clone());
            let uid = identity::uid(&format!("{namesakes}\n{person}"));
            let text = text.replacen("VERSION:3.0\r\n", &format!("VERSION:3.0\r\nUID:{uid}\r\n"), 1);
            self.import.cards.push(ImportedCard { line, namesakes, text });
        }
        Ok(())
    }

    /// Adds a card of a vCard file. Its reader gives cards with different content different UIDs.
    pub(super) fn add_vcard(&mut self, line: usize, mut text: String) -> Result<(), FileError> {
        self.check_limits(line)?;
        if let Some(card) = self.fit(line, &mut text, CARD_BYTES_MAX)
            && self.is_first(line, card.uid().unwrap_or(&text).to_owned())
        {
            let namesakes = self.count(identity::person(&card.contact()));
            self.import.cards.push(ImportedCard { line, namesakes, text });
        }
        Ok(())
    }

    /// Makes a card small enough; `None`, after a remark, if that is impossible.
    fn fit(&mut self, line: usize, text: &mut String, size_bytes_max: usize) -> Option<VCard> {
        drop_media(text, size_bytes_max).into_iter().for_each(|remark| self.note(line, remark));
        if text.len() > size_bytes_max {
            self.lose(line, &format!("it has {} bytes, and a card may have 1 MiB", text.len()));
            return None;
        }
        VCard::parse(text).map_err(|error| self.lose(line, &error.to_string())).ok()
    }

    /// Whether no earlier card has this content.
    fn is_first(&mut self, line: usize, content: String) -> bool {
        match self.contents.entry(content) {
            Entry::Occupied(first) => {
                let first = *first.get();
                self.note(line, format!("the contact is the same as in line {first}, and is imported once"));
                false
            }
            Entry::Vacant(first) => {
                first.insert(line);
                true
            }
        }
    }

    /// Counts a card of a person; returns the number of earlier ones.
    fn count(&mut self, person: String) -> usize {
        let count = self.persons.entry(person).or_default();
        std::mem::replace(count, *count + 1)
    }

    pub(super) fn check_limits(&self, line: usize) -> Result<(), FileError> {
        if self.import.cards.len() as u64 >= COMPANY_CARDS_MAX {
            return Err(FileError(format!("line {line}: the file has more than {COMPANY_CARDS_MAX} contacts")));
        }
        match self.import.remarks.get(REMARKS_MAX) {
            Some(last) => {
                Err(FileError(format!("more than {REMARKS_MAX} values would be left out, such as in {last}")))
            }
            None => Ok(()),
        }
    }

    pub(super) fn finish(mut self) -> Import {
        self.import.remarks.sort_by_key(|remark| remark.line);
        self.import
    }
}

/// What [`identity::person`] needs of a usual row with a mail address. To parse its card would take as long as to build it.
fn name_and_address(lines: &[Line]) -> Option<Contact> {
    if lines.len() > PLAIN_LINES_MAX || lines.iter().any(|line| !line.written.is_empty()) {
        return None;
    }
    let address = lines.iter().filter(|line| line.name == "EMAIL").min_by_key(|line| !line.has_type("PREF"))?;
    let shown = lines.iter().find(|line| line.name == "FN")?;
    let parts = lines.iter().find(|line| line.name == "N")?;
    let mut contact = Contact::default();
    contact.add(Field::Name, shown.value(0));
    contact.add(Field::Surname, parts.value(0));
    contact.add(Field::GivenName, parts.value(1));
    contact.add(Field::Email, address.value(0));
    Some(contact)
}
