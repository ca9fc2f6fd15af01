//! A line of a vCard 3 in a form that can be compared: built from a row, or taken from a stored card for an export.

use std::collections::{HashMap, HashSet};

use crate::contacts::vcard::{self, Property, VCard};

/// Apple's name for the label of the other lines of its group.
pub(super) const LABEL: &str = "X-ABLABEL";
/// They belong to the stored card, not to the person.
const FRAME: [&str; 6] = ["BEGIN", "END", "VERSION", "UID", "PRODID", "REV"];
/// They state the default.
const DEFAULTS: [&str; 3] = ["TYPE=INTERNET", "TYPE=VOICE", "CHARSET=UTF-8"];

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Line {
    /// In upper case.
    pub(super) name: String,
    /// Sorted, in upper case, with one type in each.
    pub(super) parameters: Vec<String>,
    /// The components or items, unescaped and trimmed.
    pub(super) values: Vec<String>,
    /// The label of its group; may be empty.
    pub(super) label: String,
    /// In lower case; empty for a line that was built.
    pub(super) group: String,
    /// Its unfolded text; empty for a line that was built.
    pub(super) written: String,
}

impl Line {
    pub(super) fn new(name: &str, values: Vec<String>) -> Self {
        Self { name: name.to_owned(), values, ..Self::default() }
    }

    /// `None` if the text is not one line of a card's content.
    pub(super) fn parse(text: &str) -> Option<Self> {
        of_card(&wrap(&format!("{}\r\n", text.trim_start()))).pop()
    }

    fn of(property: Property<'_>) -> Self {
        let parameters = property.parameters().map(|(name, value)| format!("{name}={value}").to_uppercase());
        let mut parameters: Vec<_> = parameters.filter(|parameter| !DEFAULTS.contains(&parameter.as_str())).collect();
        parameters.sort();
        let name = property.name().to_owned();
        let text = |value| vcard::unescape(value).trim().to_owned();
        let values = match separator(&name) {
            Some(separator) => vcard::split(property.value(), separator).map(text).collect(),
            None => vec![text(property.value())],
        };
        let written = property.to_text().replace("\r\n ", "").replace("\r\n", "");
        Self { name, parameters, values, label: String::new(), group: property.group().to_ascii_lowercase(), written }
    }

    pub(super) fn has_type(&self, name: &str) -> bool {
        self.parameters.iter().any(|parameter| parameter.strip_prefix("TYPE=") == Some(name))
    }

    pub(super) fn value(&self, index: usize) -> &str {
        self.values.get(index).map_or("", String::as_str)
    }

    /// Whether both have the same property and values.
    pub(super) fn has_value_of(&self, other: &Self) -> bool {
        let count = self.values.len().max(other.values.len());
        self.name == other.name && (0..count).all(|index| self.value(index) == other.value(index))
    }

    /// Whether both also have the same parameters and label.
    pub(super) fn means(&self, other: &Self) -> bool {
        self.has_value_of(other) && self.parameters == other.parameters && self.label == other.label
    }
}

/// The lines of a card's content, each with the label of its group; none if it is not a card.
pub(super) fn of_card(card: &str) -> Vec<Line> {
    let Ok(card) = VCard::parse(card) else { return Vec::new() };
    let mut lines: Vec<_> = card.properties().filter(|line| !FRAME.contains(&line.name())).map(Line::of).collect();
    let labelling = lines.iter().filter(|line| line.name == LABEL && !line.group.is_empty());
    let labels: HashMap<_, _> = labelling.map(|line| (line.group.clone(), line.value(0).to_owned())).collect();
    lines.iter_mut().for_each(|line| line.label = labels.get(&line.group).cloned().unwrap_or_default());
    lines
}

/// A vCard 3 with these folded lines.
pub(super) fn wrap(lines: &str) -> String {
    format!("BEGIN:VCARD\r\nVERSION:3.0\r\n{lines}END:VCARD\r\n")
}

/// The folded text of lines.
pub(super) fn write(lines: &[Line]) -> String {
    let used: HashSet<_> = lines.iter().map(|line| line.group.as_str()).collect();
    let mut groups = (1_usize..).map(|number| format!("item{number}")).filter(|group| !used.contains(group.as_str()));
    let mut text = String::new();
    for line in lines {
        if !line.written.is_empty() {
            text += &vcard::fold_line(&line.written);
            continue;
        }
        let values: Vec<_> = line.values.iter().map(|value| escape(&line.name, value)).collect();
        let head = [std::slice::from_ref(&line.name), &line.parameters].concat().join(";");
        // Without it, Outlook reads a saved card in the code page of Windows.
        let charset = if values.iter().all(|value| value.is_ascii()) { "" } else { ";CHARSET=UTF-8" };
        let content = format!("{head}{charset}:{}", values.join(&separator(&line.name).unwrap_or(',').to_string()));
        if !line.label.is_empty()
            && let Some(group) = groups.next()
        {
            text += &vcard::fold_line(&format!("{group}.{content}"));
            text += &vcard::fold_line(&format!("{group}.X-ABLabel:{}", vcard::escape(&line.label)));
        } else {
            text += &vcard::fold_line(&content);
        }
    }
    text
}

fn separator(name: &str) -> Option<char> {
    [("N", ';'), ("ADR", ';'), ("ORG", ';'), ("CATEGORIES", ','), ("NICKNAME", ',')]
        .iter()
        .find(|one| one.0 == name)
        .map(|one| one.1)
}

/// A URI is not escaped (RFC 2426 3.6.8).
fn escape(name: &str, value: &str) -> String {
    let is_plain_uri = ["URL", "PHOTO"].contains(&name) && !value.contains(['\\', '\n']);
    if is_plain_uri { value.to_owned() } else { vcard::escape(value) }
}
