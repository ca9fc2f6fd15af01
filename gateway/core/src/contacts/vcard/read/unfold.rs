//! Joins the physical lines of a property: folds, soft line breaks of quoted-printable, and blocks of base64.
//!
//! It works on bytes, because programs also break a line inside a character.

use super::LINES_MAX;

/// Properties that Android writes after a soft line break that nothing continues.
const FOLLOWERS: [&str; 12] =
    ["N", "FN", "TEL", "EMAIL", "ADR", "ORG", "TITLE", "URL", "NOTE", "PHOTO", "BDAY", "X-ANDROID-CUSTOM"];

/// The bytes of a property.
#[derive(Default)]
pub(super) struct Unfolded {
    /// The number of its first physical line.
    pub(super) number: usize,
    pub(super) bytes: Vec<u8>,
    /// Whether one of its lines continues it without being folded.
    pub(super) is_irregular: bool,
    /// Where its value begins.
    value_start: Option<usize>,
    is_quoted_printable: bool,
    is_base64: bool,
    /// Whether its last line ended in a soft line break, which has been removed.
    is_broken: bool,
    /// Whether its value has characters that are neither encoded nor separators. Android encodes all.
    has_plain_text: bool,
}

fn contains(bytes: &[u8], word: &str) -> bool {
    bytes.windows(word.len()).any(|window| window.eq_ignore_ascii_case(word.as_bytes()))
}

impl Unfolded {
    pub(super) fn is(&self, line: &str) -> bool {
        self.bytes.trim_ascii().eq_ignore_ascii_case(line.as_bytes())
    }

    fn push(&mut self, piece: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(piece);
        if self.value_start.is_none() {
            self.value_start = memchr::memchr(b':', piece).map(|at| start + at + 1);
            let head = self.value_start.map_or(piece, |end| &self.bytes[..end]);
            self.is_quoted_printable |= contains(head, "QUOTED-PRINTABLE");
            self.is_base64 |= contains(head, "BASE64") || contains(head, "ENCODING=B");
        }
        if let Some(value_start) = self.value_start.filter(|_| self.is_quoted_printable) {
            let mut runs = self.bytes[value_start.max(start)..].split(|byte| b"=;".contains(byte));
            self.has_plain_text |= runs.any(|run| run.len() > 2);
        }
        self.is_broken = self.is_quoted_printable && piece.trim_ascii_end().ends_with(b"=");
        if self.is_broken {
            self.bytes.truncate(start + piece.trim_ascii_end().len() - 1);
        }
    }

    fn begins_next_property(&self, line: &[u8]) -> bool {
        let name = line.split(|byte| b";:".contains(byte)).next().unwrap_or_default();
        let is_follower = line.contains(&b':') && FOLLOWERS.iter().any(|known| known.as_bytes() == name);
        line.trim_ascii_end().eq_ignore_ascii_case(b"END:VCARD")
            || is_follower && !self.has_plain_text && !self.bytes.ends_with(b"=0A")
    }

    /// Appends a physical line if it belongs to this property.
    fn continue_with(&mut self, line: &[u8], is_old: bool) -> bool {
        if self.is_broken {
            if self.begins_next_property(line) {
                return false;
            }
            // Some programs indent the next line. A space between two bytes of a character can only be that.
            let is_indented = matches!(line, [b' ', b'=', b'8' | b'9' | b'A' | b'B', ..])
                && matches!(self.bytes[..], [.., b'=', b'8'..=b'9' | b'A'..=b'F', _]);
            self.push(&line[usize::from(is_indented)..]);
        } else if let [b' ' | b'\t', rest @ ..] = line {
            // vCard 2.1 folds at white space, which stays (section 2.1.3).
            self.push(if is_old && self.value_start.is_some() { line } else { rest });
        } else if self.is_base64 && !line.is_empty() && !line.contains(&b':') {
            self.is_irregular = true;
            self.push(line);
        } else {
            return line.is_empty();
        }
        true
    }
}

/// The properties in these lines, the first of which has this number; `None` if there are too many.
pub(super) fn lines(bytes: &[u8], number: usize, is_old: bool) -> Option<Vec<Unfolded>> {
    let mut unfolded: Vec<Unfolded> = Vec::new();
    for (number, mut line) in (number..).zip(bytes.split(|byte| *byte == b'\n')) {
        while let [rest @ .., b'\r'] = line {
            line = rest;
        }
        if unfolded.last_mut().is_some_and(|last| last.continue_with(line, is_old)) {
            continue;
        }
        if unfolded.len() == LINES_MAX {
            return None;
        }
        let mut next = Unfolded { number, ..Unfolded::default() };
        next.push(line);
        unfolded.push(next);
    }
    Some(unfolded)
}
