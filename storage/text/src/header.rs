//! Fields of a header: unfolded, with their encoded words decoded.

use crate::{
    encoded_word,
    mime::field::{Field, Fields, Line},
};

/// The fields of a header, unfolded (RFC 5322 2.2.3), in order. An empty line is an empty field.
pub fn fields(header: &[u8]) -> impl Iterator<Item = Vec<u8>> + '_ {
    let mut rest = header;
    std::iter::from_fn(move || {
        let size = match Line::of(rest) {
            Line::Empty => memchr::memchr(b'\n', rest)? + 1,
            Line::Start | Line::Continuation => Fields::at(rest, 0).next()?.raw().len(),
        };
        let (field, behind) = rest.split_at(size);
        let lines = field.split(|&byte| byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        rest = behind;
        Some(lines.collect::<Vec<_>>().concat())
    })
}

/// Decoded text of a field or of a part of it.
#[must_use]
pub fn text(field: &[u8]) -> String {
    encoded_word::decode(field)
}

/// Name of a field in lower case, and the position of its value; `None` if it is not a field.
#[must_use]
pub fn name(field: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (name, value) = Field::new(field).split()?;
    Some((name.to_ascii_lowercase(), field.len() - value.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_unfolded_and_named() {
        let header = b"Subject: =?utf-8?Q?=C3=BCber?=\r\n =?utf-8?Q?all?=\r\nX-Folded : a\r\n\tb\r\n\r\n";
        let fields: Vec<_> = fields(header).collect();
        assert_eq!(name(&fields[0]), Some((b"subject".to_vec(), 8)));
        assert_eq!(text(&fields[0][8..]), " überall");
        assert_eq!(name(&fields[1]), Some((b"x-folded".to_vec(), 10)));
        assert_eq!(text(&fields[1][10..]), " a\tb");
        assert_eq!(name(&fields[2]), None);
    }
}
