//! Decides which cards are the same person, so that a second import makes no duplicates and no person replaces another.
//!
//! A name alone does not identify a person, nor does an address: namesakes have the first in common, a family or an
//! office the second.

use crate::contacts::{Contact, Field, card_name};

const PHONES: [Field; 4] = [Field::Phone, Field::Mobile, Field::HomePhone, Field::Fax];

/// The name, and with it the first address, or else a telephone number, or else the company and the street.
///
/// Names of stored cards are derived from it: a change makes the next import add all contacts again.
#[must_use]
pub fn person(contact: &Contact) -> String {
    let name = match [Field::GivenName, Field::Surname].map(|field| contact.get(field)) {
        ["", _] | [_, ""] => contact.get(Field::Name).to_owned(),
        both => both.join(" "),
    };
    let address = contact.all(Field::Email).next().map(str::to_owned);
    let place = || format!("{}\n{}", contact.get(Field::Company), contact.get(Field::Street));
    format!("{name}\n{}", address.or_else(|| numbers(contact).min()).unwrap_or_else(place)).to_lowercase()
}

/// Whether two cards have a name, an address or a telephone number in common.
#[must_use]
pub fn have_anything_in_common(one: &Contact, other: &Contact) -> bool {
    let marks = |contact: &Contact| -> Vec<String> {
        let texts = contact.all(Field::Name).chain(contact.all(Field::Email));
        texts.map(str::to_lowercase).chain(numbers(contact)).collect()
    };
    let others = marks(other);
    marks(one).iter().any(|mark| others.contains(mark))
}

/// The UIDs that earlier releases could give to the card of a row.
#[must_use]
pub fn former_uids(contact: &Contact) -> [String; 2] {
    let both = format!("{} {}", contact.get(Field::GivenName), contact.get(Field::Surname));
    [contact.get(Field::Name), both.trim()]
        .map(|name| uid(&format!("{}\n{name}", contact.get(Field::Email)).to_lowercase()))
}

/// A UID that is the same for the same text.
pub(super) fn uid(text: &str) -> String {
    card_name("import-", text).trim_end_matches(".vcf").to_owned()
}

fn numbers(contact: &Contact) -> impl Iterator<Item = String> {
    let all = PHONES.into_iter().flat_map(|field| contact.all(field));
    all.map(|number| number.replace(|c: char| !c.is_ascii_digit(), "")).filter(|digits| !digits.is_empty())
}
