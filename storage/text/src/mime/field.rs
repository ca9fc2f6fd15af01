//! Where the fields of a header begin and end, and where the header ends (RFC 5322 2.2).
//!
//! Everything that reads a header uses these rules, so that a check sees the fields that the user will see:
//!
//! - A line ends with LF. A CR alone is an ordinary byte.
//! - The header ends with the first line that consists of LF or CR LF.
//! - A line that begins with a space or a tab continues the line before it.
//! - Every other line begins a [`Field`], also if it is malformed. Its name is the text before the first colon of that
//!   line, without white space at its end (RFC 5322 4.5).
//!
//! Other programs end the header at a malformed line, or join it to its neighbour. [`Field::is_well_formed`] tells
//! where they may disagree.

use std::ops::Range;

use memchr::{memchr, memchr_iter};

/// What a line means in a header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Line {
    /// It begins a field, which may be malformed.
    Start,
    /// It continues the line before it.
    Continuation,
    /// It is the empty line that ends the header.
    Empty,
}

impl Line {
    /// The meaning of the line at the start of `text`, which depends on its first two bytes only.
    pub const fn of(text: &[u8]) -> Self {
        match text {
            [b'\n', ..] | [b'\r', b'\n', ..] => Self::Empty,
            [b' ' | b'\t', ..] => Self::Continuation,
            _ => Self::Start,
        }
    }
}

/// A line of a header with its continuation lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Field<'a> {
    start: usize,
    raw: &'a [u8],
}

impl<'a> Field<'a> {
    /// A field that was collected from a stream; its offset is 0.
    pub const fn new(raw: &'a [u8]) -> Self {
        Self { start: 0, raw }
    }

    /// All its bytes, including the last line break if there is one.
    pub const fn raw(&self) -> &'a [u8] {
        self.raw
    }

    /// The position of [`Field::raw`] in the text that was given to [`fields`].
    pub const fn range(&self) -> Range<usize> {
        self.start..self.start + self.raw.len()
    }

    /// The name as written; `None` if the first line has no colon, or is a continuation line at the header's start.
    pub fn name(&self) -> Option<&'a [u8]> {
        self.split().map(|(name, _)| name)
    }

    /// Whether the field has this name, in any case.
    pub fn is(&self, name: &str) -> bool {
        self.name().is_some_and(|own| own.eq_ignore_ascii_case(name.as_bytes()))
    }

    /// The bytes after the colon: folded, including the last line break. Empty if there is no name.
    pub fn value(&self) -> &'a [u8] {
        self.split().map_or(&[], |(_, value)| value)
    }

    /// [`Field::name`] and [`Field::value`].
    pub fn split(&self) -> Option<(&'a [u8], &'a [u8])> {
        let colon = self.raw.iter().position(|&byte| byte == b':' || byte == b'\n')?;
        let is_named = self.raw[colon] == b':' && Line::of(self.raw) == Line::Start;
        is_named.then(|| (self.raw[..colon].trim_ascii_end(), &self.raw[colon + 1..]))
    }

    /// Whether the name consists of printable ASCII characters, with at most spaces and tabs before the colon.
    pub fn has_valid_name(&self) -> bool {
        self.split().is_some_and(|(name, value)| {
            let gap = &self.raw[name.len()..self.raw.len() - value.len() - 1];
            !name.is_empty() && name.iter().all(u8::is_ascii_graphic) && gap.iter().all(|byte| b" \t".contains(byte))
        })
    }

    /// Whether all programs agree on this field: it has a valid name directly before the colon, no NUL, and CR and LF
    /// only as CR LF.
    pub fn is_well_formed(&self) -> bool {
        let raw = self.raw;
        self.has_valid_name()
            && self.name().is_some_and(|name| raw[name.len()] == b':')
            && memchr(0, raw).is_none()
            && memchr_iter(b'\r', raw).all(|at| raw.get(at + 1) == Some(&b'\n'))
            && memchr_iter(b'\n', raw).all(|at| raw[..at].ends_with(b"\r"))
    }
}

/// The fields of the header at the start of `text`, in order and without gaps. `text` may go on with the body.
pub const fn fields(text: &[u8]) -> Fields<'_> {
    Fields::at(text, 0)
}

/// The size of the header at the start of `text` including its empty line; `None` if there is no empty line.
pub fn header_size(text: &[u8]) -> Option<usize> {
    fields(text).body_start()
}

/// The iterator of [`fields`].
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    text: &'a [u8],
    at: usize,
}

impl<'a> Fields<'a> {
    /// The fields of the header that begins at offset `start`.
    pub const fn at(text: &'a [u8], start: usize) -> Self {
        Self { text, at: start }
    }

    /// The offset after the last field that was returned.
    pub const fn offset(&self) -> usize {
        self.at
    }

    /// Skips the remaining fields, and returns the offset after the empty line; `None` if there is none.
    pub fn body_start(mut self) -> Option<usize> {
        self.by_ref().for_each(drop);
        memchr(b'\n', &self.text[self.at..]).map(|end| self.at + end + 1)
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        let rest = &self.text[self.at..];
        if rest.is_empty() || Line::of(rest) == Line::Empty {
            return None;
        }
        let mut line_ends = memchr_iter(b'\n', rest).map(|end| end + 1);
        let size = line_ends.find(|&end| Line::of(&rest[end..]) != Line::Continuation).unwrap_or(rest.len());
        let field = Field { start: self.at, raw: &rest[..size] };
        self.at += size;
        Some(field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_cover_the_header_including_malformed_lines() {
        let text = b" first: x\r\nA : 1\r\n 2\r\nno colon\n\tB: 3\nC: 4\rD: 5\r\n\r\r\n\r\n body\r\n";
        let names: Vec<_> = fields(text).map(|field| field.name()).collect();
        assert_eq!(names, [None, Some(&b"A"[..]), None, Some(b"C"), None]);
        let joined: Vec<u8> = fields(text).flat_map(|field| &text[field.range()]).copied().collect();
        assert_eq!(joined, text[..text.len() - 9]);
        assert_eq!(header_size(text), Some(text.len() - 7));
        assert_eq!(fields(text).nth(1).unwrap().value(), b" 1\r\n 2\r\n");
        assert_eq!((header_size(b"A: 1\r\n"), header_size(b"\nA: 1\n\n"), header_size(b"")), (None, Some(1), None));
    }

    #[test]
    fn field_that_programs_read_differently_is_not_well_formed() {
        for raw in ["A: 1\r\n", "A:\r\n \u{e4}\r\n", "A: 1"] {
            assert!(Field::new(raw.as_bytes()).is_well_formed(), "{raw:?}");
        }
        for raw in ["A : 1\r\n", "A: 1\n", "A: 1\rB: 2\r\n", "A: \0\r\n"] {
            let field = Field::new(raw.as_bytes());
            assert!(field.has_valid_name() && !field.is_well_formed(), "{raw:?}");
        }
        for raw in [": 1\r\n", "A B: 1\r\n", "A\x0c: 1\r\n", " A: 1\r\n", "A\r\n :1\r\n", "\u{e4}: 1\r\n"] {
            assert!(!Field::new(raw.as_bytes()).has_valid_name(), "{raw:?}");
        }
    }
}
