//! LDIF (RFC 2849), as Thunderbird and directory servers export it.

use base64::{Engine, prelude::BASE64_STANDARD};

use super::{Cards, FileError};
use crate::contacts::{Contact, Field, vcard};

/// The line of an attribute. A value that could add a line, or is not ASCII, is written in base64.
#[must_use]
pub fn line(attribute: &str, value: &[u8]) -> String {
    match std::str::from_utf8(value) {
        Ok(text)
            if text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
                && !text.starts_with([' ', ':', '<'])
                && !text.ends_with(' ') =>
        {
            format!("{attribute}: {text}\n")
        }
        _ => format!("{attribute}:: {}\n", BASE64_STANDARD.encode(value)),
    }
}

/// A value in a DN (RFC 4514 2.4).
#[must_use]
pub fn escape_in_dn(value: &str) -> String {
    let mut escaped = String::new();
    for (at, c) in value.char_indices() {
        let is_at_edge = (at == 0 && matches!(c, ' ' | '#')) || (c == ' ' && at + 1 == value.len());
        match c {
            _ if c.is_ascii_control() => escaped.push_str(&format!("\\{:02X}", u32::from(c))),
            _ if is_at_edge || "\"+,;<>\\=".contains(c) => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

/// A file with these contacts.
#[must_use]
pub fn write(contacts: impl Iterator<Item = Contact>) -> String {
    let entry = |contact: Contact| {
        let [name, mail] = [Field::Name, Field::Email].map(|field| escape_in_dn(contact.get(field)));
        let values =
            contact.values().filter_map(|(field, value)| Some(line(field.attributes().first()?, value.as_bytes())));
        let dn = line("dn", format!("cn={name},mail={mail}").as_bytes());
        format!("{dn}objectclass: inetOrgPerson\n{}\n", values.collect::<String>())
    };
    contacts.map(entry).collect()
}

pub(super) fn read(text: &str) -> Result<Cards, FileError> {
    let mut cards = Cards::default();
    let mut number = 1;
    // The entry so far, with the number of its first line.
    let mut entry: Option<(Contact, usize)> = None;
    for (_, folded) in vcard::lines(text) {
        let first = number;
        number += folded.matches('\n').count();
        let line = folded.replace('\r', "").replace("\n ", "");
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let (attribute, value) = parse(line.trim_end()).map_err(|why| FileError(format!("line {first}: {why}")))?;
        if attribute.eq_ignore_ascii_case("dn") {
            entry
                .replace((Contact::default(), first))
                .into_iter()
                .for_each(|(contact, first)| cards.add(contact, first));
        } else if attribute.eq_ignore_ascii_case("member") {
            cards.notes.extend(entry.take().map(|(_, first)| format!("line {first} is skipped: it is a mailing list")));
        } else if let (Some((contact, _)), Some(field)) = (&mut entry, Field::of_attribute(attribute)) {
            contact.add(field, &value);
        }
    }
    entry.into_iter().for_each(|(contact, first)| cards.add(contact, first));
    Ok(cards)
}

/// The attribute without its options, and the value; empty for a URL, which is not read.
fn parse(line: &str) -> Result<(&str, String), &'static str> {
    let (attribute, rest) = line.split_once(':').ok_or("there is no colon after the attribute")?;
    let value = match rest.strip_prefix(':') {
        Some(encoded) => {
            let bytes = BASE64_STANDARD.decode(encoded.trim()).map_err(|_| "the value is not base64")?;
            String::from_utf8_lossy(&bytes).into_owned()
        }
        None if rest.starts_with('<') => String::new(),
        None => rest.to_owned(),
    };
    Ok((attribute.split(';').next().unwrap_or_default().trim(), value))
}
