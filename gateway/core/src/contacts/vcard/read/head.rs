//! Reads what precedes the value of a property: its group, its name and its parameters.

use crate::contacts::vcard::line::{Line, Parameter};

/// The name that a parameter has while it is not known whether it is a type or a label.
pub(super) const NAMELESS: &str = "";

/// The place of the colon before the value.
pub(super) fn end(bytes: &[u8]) -> Option<usize> {
    let mut is_quoted = false;
    let unquoted = bytes.iter().position(|byte| {
        is_quoted ^= *byte == b'"';
        *byte == b':' && !is_quoted
    });
    unquoted.or_else(|| memchr::memchr(b':', bytes))
}

fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |character| {
        is_quoted ^= character == '"';
        character == separator && !is_quoted
    })
}

/// Lotus Notes has `_` in names.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// A property without its value.
pub(super) struct Head {
    pub(super) line: Line,
    /// Whether versions 3 and 4 do not allow how it is written.
    pub(super) is_irregular: bool,
}

impl Head {
    /// `None` if it does not begin with a name.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = split_unquoted(text, ';');
        let written = parts.next()?;
        let (group, name) = written.trim().rsplit_once('.').unwrap_or(("", written.trim()));
        if !is_name(name) || !(group.is_empty() || group.split('.').all(is_name)) {
            return None;
        }
        let mut head = Self {
            line: Line { group: group.replace('.', "-"), name: name.to_ascii_uppercase(), ..Line::default() },
            is_irregular: written != written.trim() || text.matches('"').count() % 2 == 1,
        };
        parts.for_each(|part| head.add(part.trim()));
        Some(head)
    }

    fn add(&mut self, parameter: &str) {
        let parameters = &mut self.line.parameters;
        if let Some((name, values)) = parameter.split_once('=').filter(|(name, _)| is_name(name.trim())) {
            let name = name.trim().to_ascii_uppercase();
            // RFC 6350 has `TYPE="work,voice"` in its examples.
            let values = if name == "TYPE" { values.replace('"', "") } else { values.to_owned() };
            for value in split_unquoted(&values, ',') {
                let value = if name == "LABEL" { value } else { value.trim() };
                parameters.push(Parameter::new(&name, &value.replace('"', "")));
            }
            return;
        }
        self.is_irregular = true;
        let name = match parameter.to_ascii_uppercase().as_str() {
            "" => return,
            "QUOTED-PRINTABLE" | "BASE64" | "7BIT" | "8BIT" => "ENCODING",
            "INLINE" | "URL" | "CONTENT-ID" | "CID" => "VALUE",
            _ => NAMELESS,
        };
        parameters.push(Parameter::new(name, &parameter.replace('"', "")));
    }
}
