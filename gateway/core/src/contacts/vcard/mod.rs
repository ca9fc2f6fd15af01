//! vCards (RFC 2426, RFC 6350). The only module that uses `calcard`.

mod fields;
mod versions;

use calcard::{
    Entry, Parser,
    vcard::{VCardEntry, VCardProperty, VCardValue, VCardVersion},
};

/// Properties of a card; the parser needs some hundred bytes for each.
const LINES_MAX: usize = 2000;
/// Separators in a card; each may begin a value or a parameter.
const SEPARATORS_MAX: usize = 50_000;

/// A version of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Version {
    /// RFC 2426.
    Three,
    /// RFC 6350.
    Four,
}

impl Version {
    /// From `3.0` or `4.0`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "3.0" => Some(Self::Three),
            "4.0" => Some(Self::Four),
            _ => None,
        }
    }
}

/// Why a text is not a vCard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid vCard: {0}")]
pub struct InvalidCard(pub &'static str);

/// A parsed card.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VCard(calcard::vcard::VCard);

/// A property of a card.
#[derive(Clone, Copy, Debug)]
pub struct Property<'a>(&'a VCardEntry);

impl<'a> Property<'a> {
    /// Whether it has this name, which may begin with a group.
    #[must_use]
    pub fn is_named(self, name: &str) -> bool {
        let (group, name) = name.split_once('.').map_or((None, name), |(group, name)| (Some(group), name));
        let has_group = |group: &str| self.0.group.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(group));
        self.0.name.as_str().eq_ignore_ascii_case(name) && group.is_none_or(has_group)
    }

    /// Its components; empty for binary data.
    #[must_use]
    pub fn components(self) -> Vec<String> {
        let text = |value: &VCardValue| match value {
            VCardValue::Component(items) => items.join(","),
            VCardValue::PartialDateTime(date) => {
                let mut text = String::new();
                date.format_as_vcard(&mut text, &calcard::vcard::VCardValueType::DateAndOrTime).ok();
                text
            }
            other => other.as_text().unwrap_or_default().to_owned(),
        };
        self.0.values.iter().map(text).collect()
    }

    /// The values of a parameter.
    pub fn parameter(self, name: &str) -> impl Iterator<Item = String> {
        let named = self.0.params.iter().filter(move |parameter| parameter.name.as_str().eq_ignore_ascii_case(name));
        named.map(|parameter| parameter.value.clone().into_text().into_owned())
    }
}

impl VCard {
    /// Parses a text with exactly one card.
    ///
    /// # Errors
    /// [`InvalidCard`].
    pub fn parse(text: &str) -> Result<Self, InvalidCard> {
        if lines(text).count() > LINES_MAX || memchr::memchr2_iter(b';', b',', text.as_bytes()).count() > SEPARATORS_MAX
        {
            return Err(InvalidCard("it has more than 2,000 properties or 50,000 values"));
        }
        // The parser would also read calendars.
        let mut delimiters = lines(text).map(|(_, line)| line.trim_start_matches('\u{feff}').trim());
        let is = |line: Option<&str>, expected: &str| line.is_some_and(|line| line.eq_ignore_ascii_case(expected));
        if !is(delimiters.find(|line| !line.is_empty()), "BEGIN:VCARD") {
            return Err(InvalidCard("it does not begin with BEGIN:VCARD"));
        }
        if !delimiters.any(|line| is(Some(line), "END:VCARD")) || delimiters.any(|line| !line.is_empty()) {
            return Err(InvalidCard("its last line is not its only END:VCARD"));
        }
        match Parser::new(text.trim_start_matches('\u{feff}').trim_start()).entry() {
            Entry::VCard(card) => Ok(Self(card)),
            _ => Err(InvalidCard("its lines cannot be read")),
        }
    }

    /// `None` for an older version, and if it names none.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        match self.0.version()? {
            VCardVersion::V3_0 => Some(Version::Three),
            VCardVersion::V4_0 => Some(Version::Four),
            VCardVersion::V2_0 | VCardVersion::V2_1 => None,
        }
    }

    /// Its UID.
    #[must_use]
    pub fn uid(&self) -> Option<&str> {
        self.0.uid().filter(|uid| !uid.is_empty())
    }

    /// Replaces its UID.
    pub fn set_uid(&mut self, uid: &str) {
        self.retain(|property| !property.is_named("UID"));
        self.0.entries.push(VCardEntry::new(VCardProperty::Uid).with_value(VCardValue::Text(uid.to_owned())));
    }

    /// Its properties.
    pub fn properties(&self) -> impl Iterator<Item = Property<'_>> {
        self.0.entries.iter().map(Property)
    }

    /// Removes the other properties.
    pub fn retain(&mut self, keep: impl Fn(Property<'_>) -> bool) {
        self.0.entries.retain(|entry| entry.name == VCardProperty::Version || keep(Property(entry)));
    }

    /// Removes the values of some properties.
    pub fn clear_values(&mut self, clear: impl Fn(Property<'_>) -> bool) {
        self.0.entries.iter_mut().filter(|entry| clear(Property(entry))).for_each(|entry| entry.values.clear());
    }

    /// Its text in a version, without what that version cannot express.
    #[must_use]
    pub fn into_text(self, version: Version) -> String {
        let mut card = self.0.clone();
        if self.version() != Some(version) {
            card.entries = versions::convert(self.0.entries, version);
        }
        let mut text = String::new();
        // Writing to a string does not fail.
        card.write_to(&mut text, if version == Version::Four { VCardVersion::V4_0 } else { VCardVersion::V3_0 }).ok();
        text
    }
}

/// The logical lines of a text with their offsets, each with its folds and its line end.
pub fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_end = |end: &usize| !text[*end..].starts_with([' ', '\t']) && *end < text.len();
    let ends = memchr::memchr_iter(b'\n', text.as_bytes()).map(|at| at + 1).filter(is_end).chain([text.len()]);
    ends.scan(0, |start, end| Some((*start, &text[std::mem::replace(start, end)..end])))
}
