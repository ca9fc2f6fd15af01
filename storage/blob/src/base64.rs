//! Base64 bodies that can be stored decoded, because encoding restores them byte for byte (RFC 2045 6.8).
//!
//! Such a body was written by one encoder: lines of equal length (the last may be shorter), one kind of line break,
//! canonical padding. [`find`] recognises this form. [`Decoder`] decodes it in chunks, encodes each chunk again and
//! compares; on the first difference it fails, and the body is stored as it is. Text before the encoded lines (empty
//! lines) or after them (a line break, a mailing list's footer) does not belong to the encoded body.

use std::io::{self, Read};

use base64::{Engine, engine::general_purpose::STANDARD};
use memchr::memchr;
use serde::{Deserialize, Serialize};

/// Characters that are decoded and compared together: a multiple of 4.
const CHUNK_CHARACTERS: usize = 32 * 1024;

/// A line break.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum LineBreak {
    /// Carriage return and line feed.
    CrLf,
    /// A bare line feed.
    Lf,
}

impl LineBreak {
    const fn bytes(self) -> &'static [u8] {
        match self {
            Self::CrLf => b"\r\n",
            Self::Lf => b"\n",
        }
    }
}

/// The lines of an encoded body.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Layout {
    /// Characters of each line except the last; not 0.
    pub(crate) line_length: u64,
    /// The line break between lines.
    pub(crate) line_break: LineBreak,
}

/// Position and form of an encoded body in a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Encoded {
    /// Offset of its first character.
    pub(crate) start: usize,
    /// Offset after its last character.
    pub(crate) end: usize,
    /// Its lines.
    pub(crate) layout: Layout,
    /// Size in bytes after decoding, if it can be decoded.
    pub(crate) decoded_size_bytes: u64,
}

/// Finds text in the form of an encoded body; only [`Decoder`] checks whether it can be decoded.
pub(crate) fn find(text: &[u8]) -> Option<Encoded> {
    let start = text.iter().position(|byte| !matches!(byte, b'\r' | b'\n'))?;
    let first_break = memchr(b'\n', &text[start..]).map_or(text.len(), |end| start + end);
    let has_cr = first_break < text.len() && text[first_break - 1] == b'\r';
    let line_break = if has_cr { LineBreak::CrLf } else { LineBreak::Lf };
    let line_length = first_break - start - usize::from(has_cr);
    if line_length == 0 {
        return None;
    }
    let mut at = start;
    let mut characters = 0;
    let end = loop {
        let (length, full) = line(&text[at..], line_length, line_break.bytes());
        characters += length;
        at += length;
        if !full || !continues(text[at - 1], &text[at + line_break.bytes().len()..]) {
            break at;
        }
        at += line_break.bytes().len();
    };
    let padding = text[start..end].iter().rev().filter(|byte| !matches!(byte, b'\r' | b'\n')).take(2);
    let padding = padding.take_while(|&&byte| byte == b'=').count();
    let layout = Layout { line_length: line_length as u64, line_break };
    (characters >= 4 && characters.is_multiple_of(4)).then(|| Encoded {
        start,
        end,
        layout,
        decoded_size_bytes: (characters / 4 * 3 - padding) as u64,
    })
}

/// Number of characters in this line, and whether it is full and followed by a line break.
fn line(text: &[u8], line_length: usize, line_break: &[u8]) -> (usize, bool) {
    if text.len() > line_length && text[line_length..].starts_with(line_break) {
        return (line_length, true);
    }
    let rest = &text[..text.len().min(line_length)];
    (rest.iter().position(|byte| !is_character(*byte)).unwrap_or(rest.len()), false)
}

/// Whether the line after `last` belongs to the body: after padding only more padding does (in very short lines).
fn continues(last: u8, text: &[u8]) -> bool {
    text.first().is_some_and(|&byte| if last == b'=' { byte == b'=' } else { is_character(byte) })
}

const fn is_character(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=')
}

/// Reads the decoded bytes of an encoded body; fails at the first difference that encoding would make.
pub(crate) struct Decoder<'a> {
    text: &'a [u8],
    layout: Layout,
    at: usize,
    column: u64,
    characters: Vec<u8>,
    decoded: Vec<u8>,
    read: usize,
}

impl<'a> Decoder<'a> {
    /// A decoder for `encoded`, which [`find`] returned for `text`.
    pub(crate) fn new(text: &'a [u8], encoded: &Encoded) -> Self {
        let text = &text[encoded.start..encoded.end];
        let characters = Vec::new();
        let decoded = Vec::new();
        Self { text, layout: encoded.layout, at: 0, column: 0, characters, decoded, read: 0 }
    }

    /// Collects the characters of the next lines, up to one chunk.
    fn gather(&mut self) -> io::Result<()> {
        self.characters.clear();
        while self.at < self.text.len() && self.characters.len() < CHUNK_CHARACTERS {
            if self.column == self.layout.line_length {
                let line_break = self.layout.line_break.bytes();
                if !self.text[self.at..].starts_with(line_break) {
                    return Err(not_reversible());
                }
                self.at += line_break.len();
                self.column = 0;
            }
            let line_left = usize::try_from(self.layout.line_length - self.column).unwrap_or(usize::MAX);
            let room = CHUNK_CHARACTERS - self.characters.len();
            let taken = line_left.min(room).min(self.text.len() - self.at);
            self.characters.extend_from_slice(&self.text[self.at..self.at + taken]);
            self.at += taken;
            self.column += taken as u64;
        }
        Ok(())
    }

    fn decode(&mut self) -> io::Result<()> {
        self.gather()?;
        (self.read, self.decoded) = (0, std::mem::take(&mut self.decoded));
        self.decoded.clear();
        STANDARD.decode_vec(&self.characters, &mut self.decoded).map_err(|_| not_reversible())?;
        let mut again = vec![0; self.characters.len()];
        match STANDARD.encode_slice(&self.decoded, &mut again) {
            Ok(length) if again[..length] == self.characters => Ok(()),
            _ => Err(not_reversible()),
        }
    }
}

impl Read for Decoder<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.read == self.decoded.len() {
            if self.at == self.text.len() {
                return Ok(0);
            }
            self.decode()?;
        }
        let length = out.len().min(self.decoded.len() - self.read);
        out[..length].copy_from_slice(&self.decoded[self.read..self.read + length]);
        self.read += length;
        Ok(length)
    }
}

fn not_reversible() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "encoding the decoded bytes gives a different text")
}

impl Layout {
    /// Size in bytes of the encoded body for this decoded size.
    pub(crate) fn encoded_size_bytes(&self, decoded_size_bytes: u64) -> u64 {
        let characters = decoded_size_bytes.div_ceil(3) * 4;
        let breaks = characters.saturating_sub(1) / self.line_length;
        characters + breaks * self.line_break.bytes().len() as u64
    }

    /// Characters before an offset of the encoded body.
    const fn characters_before(&self, offset: u64) -> u64 {
        let stride = self.line_length + self.line_break.bytes().len() as u64;
        let column = offset % stride;
        let column = if column < self.line_length { column } else { self.line_length };
        offset / stride * self.line_length + column
    }

    /// The decoded bytes that are needed for the encoded bytes `start` to `end`.
    pub(crate) fn decoded_range(&self, start: u64, end: u64, decoded_size_bytes: u64) -> std::ops::Range<u64> {
        let first = self.characters_before(start) / 4 * 3;
        let last = self.characters_before(end).div_ceil(4) * 3;
        first.min(decoded_size_bytes)..last.min(decoded_size_bytes)
    }

    /// Appends the encoded bytes `start` to `end`; `decoded` are the bytes of [`Self::decoded_range`].
    pub(crate) fn append_encoded(&self, out: &mut Vec<u8>, start: u64, end: u64, decoded: &[u8]) {
        let mut characters = vec![0; decoded.len().div_ceil(3) * 4];
        let encoded = STANDARD.encode_slice(decoded, &mut characters).unwrap_or_default();
        debug_assert_eq!(encoded, characters.len());
        let first = self.characters_before(start);
        let mut rest = characters.get((first % 4) as usize..).unwrap_or_default();
        let stride = self.line_length + self.line_break.bytes().len() as u64;
        let mut at = start;
        while at < end {
            let column = at % stride;
            let until = end.min(at - column + stride);
            if column < self.line_length {
                let length = (until - at).min(self.line_length - column);
                let Some((line, more)) = rest.split_at_checked(length as usize) else { return };
                out.extend_from_slice(line);
                rest = more;
                at += length;
            } else {
                let line_break = self.line_break.bytes();
                out.extend_from_slice(&line_break[(column - self.line_length) as usize..][..(until - at) as usize]);
                at = until;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(decoded: &[u8], line_length: usize, line_break: &str) -> Vec<u8> {
        let characters = STANDARD.encode(decoded);
        let lines: Vec<&str> =
            characters.as_bytes().chunks(line_length).map(|line| std::str::from_utf8(line).unwrap()).collect();
        lines.join(line_break).into_bytes()
    }

    fn decode(text: &[u8]) -> Option<(Encoded, Vec<u8>)> {
        let encoded = find(text)?;
        let mut decoded = Vec::new();
        Decoder::new(text, &encoded).read_to_end(&mut decoded).ok()?;
        assert_eq!(decoded.len() as u64, encoded.decoded_size_bytes);
        Some((encoded, decoded))
    }

    #[test]
    fn any_range_of_any_layout_is_restored() {
        let bytes: Vec<u8> = (0..200_u8).map(|n| n.wrapping_mul(167)).collect();
        for size in [1, 2, 3, 4, 5, 56, 57, 58, 113, 114, 115, 200] {
            for (line_length, line_break) in
                [(76, "\r\n"), (76, "\n"), (4, "\r\n"), (1, "\n"), (7, "\r\n"), (998, "\n")]
            {
                let text = encode(&bytes[..size], line_length, line_break);
                let (encoded, decoded) = decode(&text).unwrap();
                assert_eq!((encoded.start, encoded.end, decoded.as_slice()), (0, text.len(), &bytes[..size]));
                assert_eq!(encoded.layout.encoded_size_bytes(size as u64), text.len() as u64);
                for start in 0..=text.len() {
                    let end = (start + 97).min(text.len());
                    let range = encoded.layout.decoded_range(start as u64, end as u64, size as u64);
                    let mut out = Vec::new();
                    let needed = &decoded[range.start as usize..range.end as usize];
                    encoded.layout.append_encoded(&mut out, start as u64, end as u64, needed);
                    assert_eq!(out, text[start..end], "{size} {line_length} {start}");
                }
            }
        }
    }

    #[test]
    fn large_body_is_decoded_in_chunks() {
        let bytes: Vec<u8> = (0..300_000_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        for line_length in [76, 75, 100_000] {
            let text = encode(&bytes, line_length, "\r\n");
            assert!(decode(&text).unwrap().1 == bytes);
        }
    }

    #[test]
    fn text_around_the_encoded_body_is_excluded() {
        let (encoded, decoded) = decode(b"\r\n\r\nZm9v\r\nYmE=\r\n\r\n____\r\nfooter").unwrap();
        assert_eq!((encoded.start, encoded.end, decoded), (4, 14, b"fooba".to_vec()));
        let (encoded, _) = decode(b"Zm9v\nYmFy\n").unwrap();
        assert_eq!((encoded.start, encoded.end), (0, 9));
    }

    #[test]
    fn body_that_encoding_would_change_is_refused() {
        for text in [
            "",
            "\r\n",
            "Zm9",
            "Zm9vYg==Zm9v",
            "Zm9v\r\nYm",
            "Zm9vYh==",
            "Zm 9v",
            "Zm9v\r\nYm Fy\r\nZm9v",
            "====",
            "Zm9vZ\r\nm9\r\n9vZm9v",
            "Zm8\r\nZm8=",
        ] {
            assert_eq!(decode(text.as_bytes()), None, "{text:?}");
        }
        // Another line break in the middle ends the body there.
        assert_eq!(decode(b"Zm9v\r\nYmFy\nZm9v\r\nYmFy").unwrap().0.end, 10);
    }
}
