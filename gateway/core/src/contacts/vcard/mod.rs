//! vCards: reads versions 2.1, 3 (RFC 2426) and 4 (RFC 6350), and writes 3 and 4.

mod dates;
mod fields;
mod file;
mod labels;
mod line;
mod media;
mod names;
mod read;
#[cfg(test)]
mod tests;
mod versions;

pub use self::{
    file::{CardFile, FileCard, Omission, read_file},
    line::{escape, fold_line, split, unescape},
};
use self::{
    line::Line,
    read::{Declared, Reading},
};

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

    fn number(self) -> &'static str {
        match self {
            Self::Three => "3.0",
            Self::Four => "4.0",
        }
    }
}

/// Why a text is not a vCard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid vCard: {0}")]
pub struct InvalidCard(pub &'static str);

/// A parsed card.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VCard {
    /// Without one, the lines are those of version 3.
    version: Option<Version>,
    lines: Vec<Line>,
    uid: Option<String>,
    /// Whether its text was not as its version requires.
    is_repaired: bool,
}

/// A property of a card.
#[derive(Clone, Copy, Debug)]
pub struct Property<'a>(&'a Line);

impl<'a> Property<'a> {
    /// Whether it has this name, which may begin with a group.
    #[must_use]
    pub fn is_named(self, name: &str) -> bool {
        let (group, name) = name.split_once('.').map_or((None, name), |(group, name)| (Some(group), name));
        self.0.name.eq_ignore_ascii_case(name) && group.is_none_or(|group| self.0.group.eq_ignore_ascii_case(group))
    }

    /// Its name, in upper case.
    #[must_use]
    pub fn name(self) -> &'a str {
        &self.0.name
    }

    /// Its group; empty if it is in none.
    #[must_use]
    pub fn group(self) -> &'a str {
        &self.0.group
    }

    /// Its value with its escapes.
    #[must_use]
    pub fn value(self) -> &'a str {
        &self.0.value
    }

    /// Each value of its parameters, with the parameter's name in upper case.
    pub fn parameters(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.parameters.iter().map(|parameter| (parameter.name.as_str(), parameter.value.as_str()))
    }

    /// Its line, folded and with its line end.
    #[must_use]
    pub fn to_text(self) -> String {
        let mut text = String::new();
        self.0.write(&mut text);
        text
    }

    /// Its components; empty for binary data.
    #[must_use]
    pub fn components(self) -> Vec<String> {
        match self.0.name.as_str() {
            _ if media::is_binary(self.0) => Vec::new(),
            "N" | "ADR" | "ORG" | "GENDER" | "CLIENTPIDMAP" => split(&self.0.value, ';').map(unescape).collect(),
            "NICKNAME" | "CATEGORIES" => split(&self.0.value, ',').map(|item| unescape(item.trim())).collect(),
            _ => vec![self.0.text()],
        }
    }

    /// The values of a parameter.
    pub fn parameter(self, name: &str) -> impl Iterator<Item = String> {
        let named = self.0.parameters.iter().filter(move |parameter| parameter.name.eq_ignore_ascii_case(name));
        named.map(|parameter| parameter.value.clone())
    }
}

impl VCard {
    fn of(Reading { declared, mut lines, is_repaired, .. }: Reading) -> Self {
        let version = match declared {
            Declared::Current(version) => Some(version),
            Declared::Old | Declared::Missing | Declared::Unknown => None,
        };
        let uid = lines.iter().find(|line| line.name == "UID").map(Line::text).filter(|uid| !uid.is_empty());
        lines.insert(0, Line::new("VERSION", version.unwrap_or(Version::Three).number()));
        Self { version, lines, uid, is_repaired }
    }

    /// Parses a text with exactly one card.
    ///
    /// # Errors
    /// [`InvalidCard`].
    pub fn parse(text: &str) -> Result<Self, InvalidCard> {
        if lines(text).count() > read::LINES_MAX {
            return Err(read::TOO_LARGE);
        }
        let mut delimiters = lines(text).map(|(_, line)| line.trim_start_matches('\u{feff}').trim());
        let is = |line: Option<&str>, expected: &str| line.is_some_and(|line| line.eq_ignore_ascii_case(expected));
        if !is(delimiters.find(|line| !line.is_empty()), "BEGIN:VCARD") {
            return Err(InvalidCard("it does not begin with BEGIN:VCARD"));
        }
        if !delimiters.any(|line| is(Some(line), "END:VCARD")) || delimiters.any(|line| !line.is_empty()) {
            return Err(InvalidCard("its last line is not its only END:VCARD"));
        }
        let text = text.trim_start_matches(|first: char| first == '\u{feff}' || first.is_whitespace());
        read::card(text.trim_end().as_bytes(), 1, encoding_rs::WINDOWS_1252).map(Self::of)
    }

    /// `None` for an older version, and if it names none.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        self.version
    }

    /// Its UID.
    #[must_use]
    pub fn uid(&self) -> Option<&str> {
        self.uid.as_deref()
    }

    /// Replaces its UID.
    pub fn set_uid(&mut self, uid: &str) {
        self.retain(|property| !property.is_named("UID"));
        self.lines.push(Line::new("UID", escape(uid)));
        self.uid = Some(uid.to_owned()).filter(|uid| !uid.is_empty());
    }

    /// Its properties.
    pub fn properties(&self) -> impl Iterator<Item = Property<'_>> {
        self.lines.iter().map(Property)
    }

    /// Removes the other properties.
    pub fn retain(&mut self, keep: impl Fn(Property<'_>) -> bool) {
        self.lines.retain(|line| line.name == "VERSION" || keep(Property(line)));
        self.uid.take_if(|_| self.lines.iter().all(|line| line.name != "UID"));
    }

    /// Removes the values of some properties.
    pub fn clear_values(&mut self, clear: impl Fn(Property<'_>) -> bool) {
        self.lines.iter_mut().filter(|line| clear(Property(line))).for_each(|line| line.value.clear());
    }

    /// The same card in a version. Properties may get other names, and those that the version requires are added.
    #[must_use]
    pub fn into_version(mut self, version: Version) -> Self {
        self.lines.retain(|line| line.name != "VERSION");
        if self.version.unwrap_or(Version::Three) != version {
            self.lines = versions::convert(self.lines, version);
        }
        self.lines.insert(0, Line::new("VERSION", version.number()));
        Self { version: Some(version), ..self }
    }

    /// Its text in a version.
    #[must_use]
    pub fn into_text(self, version: Version) -> String {
        write(&self.into_version(version).lines)
    }
}

fn write(lines: &[Line]) -> String {
    let mut text = "BEGIN:VCARD\r\n".to_owned();
    lines.iter().for_each(|line| line.write(&mut text));
    text + "END:VCARD\r\n"
}

/// A stored card for a client: unchanged if it is well formed and has this version, else converted or repaired.
///
/// A card that is rewritten also gets the UID under which it is stored, and a name, if it lacks them.
#[must_use]
pub fn in_version(text: String, version: Version, uid: &str) -> String {
    let Ok(mut card) = VCard::parse(&text) else { return text };
    if card.version == Some(version) && !card.is_repaired {
        return text;
    }
    if card.uid.is_none() {
        card.set_uid(uid);
    }
    if let Some(name) = names::shown(&card.lines) {
        names::add_formatted(&mut card.lines, &name);
    }
    let mut card = card.into_version(version);
    if version == Version::Three {
        names::add_structured(&mut card.lines);
    }
    write(&card.lines)
}

/// The logical lines of a text with their offsets, each with its folds and its line end.
pub fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_end = |end: &usize| !text[*end..].starts_with([' ', '\t']) && *end < text.len();
    let ends = memchr::memchr_iter(b'\n', text.as_bytes()).map(|at| at + 1).filter(is_end).chain([text.len()]);
    ends.scan(0, |start, end| Some((*start, &text[std::mem::replace(start, end)..end])))
}
