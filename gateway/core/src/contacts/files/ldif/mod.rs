//! LDIF (RFC 2849), as Thunderbird, `ldifde`, `ldapsearch` and `slapcat` export it.

pub(super) mod attributes;
mod entry;

use base64::{Engine, prelude::BASE64_STANDARD};
use encoding_rs::Encoding;

use self::entry::Entry;
use super::{
    Builder, FileError,
    draft::Target,
    flat::{Flat, Place},
    quoted,
};
use crate::contacts::{Contact, vcard};

/// Our export has the lines of a card that no attribute holds in such comments, which other programs skip.
const VCARD_LINE: &str = "#vcard";
/// Lines of an entry; a large group has one for each member.
const ENTRY_LINES_MAX: usize = 1_000_000;
/// The attributes of an export.
const EXPORTED: &str = "cn givenName sn mozillaNickname mail telephoneNumber mobile homePhone pager \
    facsimileTelephoneNumber o ou title physicalDeliveryOfficeName postOfficeBox street mozillaWorkStreet2 l st postalCode co \
    mozillaHomeStreet mozillaHomeLocalityName mozillaHomeState mozillaHomePostalCode mozillaHomeCountryName \
    mozillaHomeStreet2 labeledURI description";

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
    write_cards(contacts.map(|contact| contact.to_vcard("export")))
}

/// A file with all values of these vCards of version 3.
#[must_use]
pub fn write_cards(cards: impl Iterator<Item = impl AsRef<str>>) -> String {
    let place = |title: &'static str| {
        let (target, label) = attributes::meaning(&title.to_lowercase())?;
        let target = if target == Target::CommonName { Target::DisplayName } else { target };
        let is_repeated = matches!(target, Target::Email | Target::Phone | Target::Url | Target::Text(_));
        Some(Place { title, target, label, is_repeated })
    };
    let places: Vec<_> = EXPORTED.split_whitespace().filter_map(place).collect();
    let mut text = String::new();
    for card in cards {
        let Flat { values, lines } = Flat::of(card.as_ref(), &places);
        let all =
            || places.iter().zip(&values).flat_map(|(place, texts)| texts.iter().map(move |text| (place.title, text)));
        let first = |title| all().find(|one| one.0 == title).map(|one| escape_in_dn(one.1)).unwrap_or_default();
        text += &line("dn", format!("cn={},mail={}", first("cn"), first("mail")).as_bytes());
        text += "objectclass: inetOrgPerson\n";
        let lines = lines.iter().map(|line| (VCARD_LINE, line));
        text.extend(all().chain(lines).map(|(attribute, value)| line(attribute, value.as_bytes())));
        text.push('\n');
    }
    text
}

/// A logical line.
struct Attribute {
    line: usize,
    /// Without options.
    written: String,
    /// In lower case.
    name: String,
    /// All options in lower case, such as `lang-ja;phonetic`, if one is a language (RFC 3866).
    language: Option<String>,
    /// `None` for a URL, which is not read.
    value: Option<Vec<u8>>,
}

impl Attribute {
    fn parse(line: usize, text: &str) -> Result<Self, &'static str> {
        let (description, rest) = text.split_once(':').ok_or("there is no colon after the attribute")?;
        let value = match rest.strip_prefix(':') {
            Some(encoded) => Some(BASE64_STANDARD.decode(encoded.trim()).map_err(|_| "the value is not base64")?),
            None => (!rest.starts_with('<')).then(|| rest.trim().into()),
        };
        let written = description.split(';').next().unwrap_or_default().trim().to_owned();
        let language =
            description.split_once(';').map(|(_, all)| all.to_lowercase()).filter(|all| all.contains("lang-"));
        Ok(Self { line, name: written.to_lowercase(), written, language, value })
    }

    fn lossy(&self) -> String {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default()).into_owned()
    }
}

pub(super) fn read(text: &str, fallback: &'static Encoding, builder: &mut Builder) -> Result<(), FileError> {
    let mut block = Vec::new();
    let mut number = 1;
    let mut follows_blank = false;
    for (_, folded) in vcard::lines(text) {
        let first = number;
        number += folded.matches('\n').count();
        let unfolded = folded.replace("\n ", "").replace("\n\t", "");
        let line = unfolded.trim();
        let is_comment = line.starts_with('#') && line.split(':').next() != Some(VCARD_LINE);
        follows_blank |= line.is_empty();
        // A hyphen ends a modification.
        if line.is_empty() || line == "-" || is_comment {
            continue;
        }
        let attribute = Attribute::parse(first, line).map_err(|why| FileError(format!("line {first}: {why}")))?;
        if std::mem::take(&mut follows_blank) || attribute.name == "dn" {
            read_block(&std::mem::take(&mut block), fallback, builder)?;
        } else if block.len() >= ENTRY_LINES_MAX {
            return Err(FileError(format!("line {first}: the entry has more than {ENTRY_LINES_MAX} lines")));
        }
        block.push(attribute);
    }
    read_block(&block, fallback, builder)
}

fn read_block(block: &[Attribute], fallback: &'static Encoding, builder: &mut Builder) -> Result<(), FileError> {
    let [first, attributes @ ..] = block else { return Ok(()) };
    match (first.name.as_str(), attributes.first()) {
        ("dn", _) => return Entry { dn: first, attributes, fallback }.read(builder),
        // `ldapsearch` prints its result after the entries, and references between them.
        ("search", Some(result)) if result.name == "result" && !result.lossy().starts_with("0 ") => {
            let text = format!("the file lacks contacts, because its search ended with {}", quoted(&result.lossy()));
            builder.push(super::Remark { line: result.line, text, is_lost_contact: true });
        }
        ("ref", _) => builder.note(first.line, format!("the reference to {} is skipped", quoted(&first.lossy()))),
        ("search", _) | ("version", None) => {}
        (_, _) => builder.lose(first.line, "its entry does not begin with \"dn:\""),
    }
    builder.check_limits(first.line)
}
