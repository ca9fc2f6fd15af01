//! A content line (RFC 6350 3.3), and the escapes of its value.
//!
//! A value stays in its written form until it is needed, so that a card passes through with all that is not understood.

use std::fmt::Write;

/// Length of a physical line without its end (RFC 6350 3.2).
const LINE_BYTES_MAX: usize = 75;
/// Apple's properties in Apple's spelling.
const SPELLINGS: [&str; 2] = ["X-ABLabel", "X-ABShowAs"];

/// One value of a parameter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Parameter {
    /// In upper case.
    pub(super) name: String,
    /// Without quotes; the escapes of RFC 6868 are not resolved.
    pub(super) value: String,
}

impl Parameter {
    pub(super) fn new(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), value: value.to_owned() }
    }
}

/// A property.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Line {
    /// Empty if it is in no group.
    pub(super) group: String,
    /// In upper case.
    pub(super) name: String,
    pub(super) parameters: Vec<Parameter>,
    /// Unfolded, with the escapes of versions 3 and 4.
    pub(super) value: String,
}

impl Line {
    pub(super) fn new(name: &str, value: impl Into<String>) -> Self {
        Self { name: name.to_owned(), value: value.into(), ..Self::default() }
    }

    pub(super) fn rename(&mut self, name: &str) {
        name.clone_into(&mut self.name);
    }

    /// The value as one text.
    pub(super) fn text(&self) -> String {
        unescape(&self.value)
    }

    pub(super) fn values_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.parameters.iter().filter(move |parameter| parameter.name == name).map(|parameter| parameter.value.as_str())
    }

    pub(super) fn has_parameter(&self, name: &str) -> bool {
        self.values_of(name).next().is_some()
    }

    /// Whether a parameter has this value, in any letter case.
    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        self.values_of(name).any(|own| own.eq_ignore_ascii_case(value))
    }

    /// Adds a value to a parameter, after those that it has.
    pub(super) fn add(&mut self, name: &str, value: &str) {
        let last = self.parameters.iter().rposition(|parameter| parameter.name == name);
        self.parameters.insert(last.map_or(self.parameters.len(), |at| at + 1), Parameter::new(name, value));
    }

    /// Removes the values of a parameter that pass a test, and returns them.
    pub(super) fn take_if(&mut self, name: &str, test: impl Fn(&str) -> bool) -> Vec<String> {
        let taken = self.parameters.extract_if(.., |parameter| parameter.name == name && test(&parameter.value));
        taken.map(|parameter| parameter.value).collect()
    }

    /// Removes a parameter, and returns its values.
    pub(super) fn take(&mut self, name: &str) -> Vec<String> {
        self.take_if(name, |_| true)
    }

    /// Its place among the properties of its name; the preferred one has the lowest.
    ///
    /// Thunderbird writes `PREF=1` into cards of version 3 and leaves an older `TYPE=pref`, so the number counts first.
    pub(super) fn rank(&self) -> Option<u16> {
        let number = self.values_of("PREF").find_map(|number| number.parse::<u8>().ok());
        number.map(|number| 2 * u16::from(number)).or_else(|| self.has("TYPE", "pref").then_some(3))
    }

    /// Appends it, folded and with its line end.
    pub(super) fn write(&self, text: &mut String) {
        let mut line = if self.group.is_empty() { String::new() } else { format!("{}.", self.group) };
        line.push_str(SPELLINGS.into_iter().find(|name| name.eq_ignore_ascii_case(&self.name)).unwrap_or(&self.name));
        let mut previous = None;
        for Parameter { name, value } in &self.parameters {
            let quote = if value.contains([',', ';', ':', ' ']) { "\"" } else { "" };
            // Writing to a string does not fail.
            if previous.replace(name) == Some(name) {
                write!(line, ",{quote}{value}{quote}").ok();
            } else {
                write!(line, ";{name}={quote}{value}{quote}").ok();
            }
        }
        line.push(':');
        line.push_str(&self.value);
        text.push_str(&fold_line(&line));
    }
}

/// Whether a content line cannot contain it.
pub(super) fn is_control(character: char) -> bool {
    character.is_ascii_control() && character != '\t'
}

/// A text as a value, or as a component of one.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut value = String::with_capacity(text.len());
    for character in text.replace("\r\n", "\n").chars() {
        match character {
            '\n' | '\r' => value.push_str("\\n"),
            '\\' | ',' | ';' => value.extend(['\\', character]),
            _ => value.push(character),
        }
    }
    value
}

/// The reverse of [`escape`]. Apple and Google also escape `:` and `"`; any other backslash is text.
#[must_use]
pub fn unescape(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    let mut rest = value.chars().peekable();
    while let Some(character) = rest.next() {
        text.push(match rest.next_if(|next| character == '\\' && "nN\\,;:\"".contains(*next)) {
            Some('n' | 'N') => '\n',
            Some(escaped) => escaped,
            None => character,
        });
    }
    text
}

/// The parts of a value between the separators that are not escaped.
pub fn split(value: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_escaped = false;
    value.split(move |character| {
        let is_separator = character == separator && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_separator
    })
}

/// A content line as it is written: folded, without control characters, and with its line end.
#[must_use]
pub fn fold_line(line: &str) -> String {
    let mut text = String::with_capacity(line.len() + line.len() / 24 + 2);
    let mut start = 0;
    let mut is_escaped = false;
    for character in line.chars().filter(|character| !is_control(*character)) {
        // Some programs resolve escapes before they unfold, so an escape stays in one line.
        is_escaped = character == '\\' && !is_escaped;
        if text.len() - start + character.len_utf8() + usize::from(is_escaped) > LINE_BYTES_MAX {
            text.push_str("\r\n ");
            start = text.len() - 1;
        }
        text.push(character);
    }
    text + "\r\n"
}
