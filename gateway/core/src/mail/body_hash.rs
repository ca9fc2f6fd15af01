//! The hash of a streamed body for DKIM and ARC (RFC 6376 3.4.3, 3.4.4), for signing and for verifying.
//!
//! That of mail-auth is not used: in relaxed form it keeps lines of white space at the end, so that valid signatures fail.

use aws_lc_rs::digest::{Context, Digest, SHA256};

/// Bytes to collect before they are hashed.
const GATHERED_BYTES: usize = 1024;

/// SHA-256 of a body without the empty lines at its end. A bare CR is text; the input must not have a bare LF.
pub struct BodyHash {
    hash: Context,
    is_relaxed: bool,
    /// Buffer that reduces the number of calls of the hash function.
    gathered: Vec<u8>,
    /// White space was read and nothing after it yet.
    space: bool,
    /// The last byte was a CR.
    is_after_cr: bool,
    /// CRLFs that are hashed only if more text follows.
    line_ends: u64,
    /// Something other than empty lines was read.
    any: bool,
}

impl BodyHash {
    /// The simple form: lines are not changed.
    #[must_use]
    pub fn simple() -> Self {
        let hash = Context::new(&SHA256);
        let gathered = Vec::with_capacity(GATHERED_BYTES);
        Self { hash, is_relaxed: false, gathered, space: false, is_after_cr: false, line_ends: 0, any: false }
    }

    /// The relaxed form: white space becomes one space, and is removed before a CRLF.
    #[must_use]
    pub fn relaxed() -> Self {
        Self { is_relaxed: true, ..Self::simple() }
    }

    /// Hashes more input.
    pub fn push(&mut self, mut bytes: &[u8]) {
        while let Some(&first) = bytes.first() {
            let mut length = 1;
            if std::mem::replace(&mut self.is_after_cr, first == b'\r') && first != b'\n' {
                self.text(b"\r");
            }
            match first {
                b'\r' => {}
                b'\n' => (self.line_ends, self.space) = (self.line_ends + 1, false),
                b' ' | b'\t' if self.is_relaxed => self.space = true,
                _ => {
                    length = self.unchanged_length(bytes);
                    self.text(&bytes[..length]);
                }
            }
            bytes = &bytes[length..];
        }
    }

    /// The number of bytes at the beginning that are hashed as they are: a whole line in most text.
    fn unchanged_length(&self, bytes: &[u8]) -> usize {
        let is_white = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
        if !self.is_relaxed {
            return memchr::memchr2(b'\r', b'\n', bytes).unwrap_or(bytes.len());
        }
        let is_changed = |(at, byte): (usize, &u8)| {
            *byte <= b' ' && is_white(byte) && (*byte != b' ' || bytes.get(at + 1).is_none_or(is_white))
        };
        bytes.iter().enumerate().position(is_changed).unwrap_or(bytes.len())
    }

    fn text(&mut self, text: &[u8]) {
        for _ in 0..std::mem::take(&mut self.line_ends) {
            self.write(b"\r\n");
        }
        if std::mem::take(&mut self.space) {
            self.write(b" ");
        }
        self.any = true;
        self.write(text);
    }

    fn write(&mut self, bytes: &[u8]) {
        if self.gathered.len() + bytes.len() <= GATHERED_BYTES {
            return self.gathered.extend_from_slice(bytes);
        }
        self.hash.update(&self.gathered);
        self.hash.update(bytes);
        self.gathered.clear();
    }

    /// Ends the body with one CRLF, except an empty one in relaxed form.
    #[must_use]
    pub fn finish(mut self) -> Digest {
        if self.is_after_cr {
            self.text(b"\r");
        }
        if self.any || !self.is_relaxed {
            self.write(b"\r\n");
        }
        self.hash.update(&self.gathered);
        self.hash.finish()
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::digest;

    use super::*;

    #[track_caller]
    fn check(body: &str, simple: &str, relaxed: &str) {
        for step in [1, 2, 3, 1000, usize::MAX] {
            for (mut hash, form) in [(BodyHash::simple(), simple), (BodyHash::relaxed(), relaxed)] {
                body.as_bytes().chunks(step).for_each(|piece| hash.push(piece));
                let expect = digest::digest(&SHA256, form.as_bytes());
                assert_eq!(hash.finish().as_ref(), expect.as_ref(), "{body:?} as {form:?} in pieces of {step}");
            }
        }
    }

    #[test]
    fn rfc_6376_3_4_5_the_example_of_a_body() {
        check(" C \r\nD \t E\r\n\r\n\r\n", " C \r\nD \t E\r\n", " C\r\nD E\r\n");
    }

    #[test]
    fn bare_carriage_return_is_text() {
        check("a  \rb\r\r\n\r\n", "a  \rb\r\r\n", "a \rb\r\r\n");
        check("\r\n\r", "\r\n\r\r\n", "\r\n\r\r\n");
    }

    #[test]
    fn rfc_6376_3_4_4_empty_lines_and_missing_line_ends() {
        check("", "\r\n", "");
        check("\r\n\r\n", "\r\n", "");
        check(" \t\r\n \r\n", " \t\r\n \r\n", "");
        check("a\r\n\r\n \r\n\r\n", "a\r\n\r\n \r\n", "a\r\n");
        check("a", "a\r\n", "a\r\n");
        check("a \t", "a \t\r\n", "a\r\n");
        check("\r\n\r\na\r\n \r\nb \x0c\r\n", "\r\n\r\na\r\n \r\nb \x0c\r\n", "\r\n\r\na\r\n\r\nb \x0c\r\n");
        let long = format!("{}\r\n", "word ".repeat(40_000));
        check(&long, &long, &format!("{}\r\n", long.trim_end()));
    }
}
