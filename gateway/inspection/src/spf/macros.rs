//! Macro strings (RFC 7208 7).

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Clone, PartialEq, Eq, Debug)]
enum Piece {
    Literal(String),
    /// `%%`, `%_` or `%-`.
    Escape(&'static str),
    Macro(Macro),
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Macro {
    /// In upper case, the value is URL-escaped.
    letter: char,
    /// How many parts are kept, from the right.
    parts: usize,
    is_reversed: bool,
    delimiters: String,
}

/// A text with macros.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MacroString(Vec<Piece>);

impl MacroString {
    /// Parses an explanation, or the value of an unknown modifier.
    pub(super) fn parse(mut text: &str) -> Option<Self> {
        text.bytes().all(|byte| matches!(byte, b' '..=b'~')).then_some(())?;
        let mut pieces = Vec::new();
        while !text.is_empty() {
            let (piece, size) = match text.as_bytes() {
                [b'%', b'%', ..] => (Piece::Escape("%"), 2),
                [b'%', b'_', ..] => (Piece::Escape(" "), 2),
                [b'%', b'-', ..] => (Piece::Escape("%20"), 2),
                [b'%', b'{', ..] => {
                    text.find('}').and_then(|end| Some((Piece::Macro(Macro::parse(&text[2..end])?), end + 1)))?
                }
                [b'%', ..] => return None,
                _ => {
                    let end = text.find('%').unwrap_or(text.len());
                    (Piece::Literal(text[..end].to_owned()), end)
                }
            };
            pieces.push(piece);
            text = &text[size..];
        }
        Some(Self(pieces))
    }

    /// Parses a domain-spec: it ends with a macro or a top-level label, and has none of the macros for explanations.
    pub(super) fn parse_domain(text: &str) -> Option<Self> {
        let parsed =
            Self::parse(text).filter(|parsed| !['c', 'r', 't'].into_iter().any(|letter| parsed.uses(letter)))?;
        let is_valid = match parsed.0.last()? {
            Piece::Literal(end) => is_top_label(end.strip_suffix('.').unwrap_or(end).rsplit_once('.')?.1),
            Piece::Escape(_) | Piece::Macro(_) => true,
        };
        is_valid.then_some(parsed)
    }

    pub(super) fn uses(&self, letter: char) -> bool {
        self.0.iter().any(|piece| matches!(piece, Piece::Macro(one) if one.letter.eq_ignore_ascii_case(&letter)))
    }

    /// `value`: the value for a macro's name in lower case.
    pub(super) fn expand(&self, value: impl Fn(char) -> String) -> String {
        let expand = |piece: &Piece| match piece {
            Piece::Literal(text) => text.clone(),
            Piece::Escape(text) => (*text).to_owned(),
            Piece::Macro(one) => one.transform(&value(one.letter.to_ascii_lowercase())),
        };
        self.0.iter().map(expand).collect()
    }
}

fn is_top_label(label: &str) -> bool {
    let is_text = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_text && !label.starts_with('-') && !label.ends_with('-') && !label.bytes().all(|byte| byte.is_ascii_digit())
}

impl Macro {
    fn parse(text: &str) -> Option<Self> {
        let letter = text.chars().next().filter(|letter| "slodiphcrtv".contains(letter.to_ascii_lowercase()))?;
        let rest = text[1..].trim_start_matches(|c: char| c.is_ascii_digit());
        let parts = text[1..text.len() - rest.len()].parse().unwrap_or(usize::MAX);
        let delimiters = rest.strip_prefix(['r', 'R']).unwrap_or(rest);
        (parts > 0 && delimiters.chars().all(|c| ".-+,/_=".contains(c))).then(|| Self {
            letter,
            parts,
            is_reversed: delimiters.len() < rest.len(),
            delimiters: if delimiters.is_empty() { "." } else { delimiters }.to_owned(),
        })
    }

    fn transform(&self, value: &str) -> String {
        let mut parts: Vec<_> = value.split(|c| self.delimiters.contains(c)).collect();
        if self.is_reversed {
            parts.reverse();
        }
        let joined = parts[parts.len().saturating_sub(self.parts)..].join(".");
        if self.letter.is_ascii_uppercase() { utf8_percent_encode(&joined, ESCAPED).to_string() } else { joined }
    }
}
