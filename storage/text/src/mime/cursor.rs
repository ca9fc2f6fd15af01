//! Lexical elements of header fields: folding, white space, comments, quoted strings (RFC 5322 2.2.3, 3.2).
//!
//! An opening quote or parenthesis that is never closed is an ordinary character. The cursor remembers it and does not
//! search again, so that the time for a field is linear in its length.

/// Whether the byte is folding white space.
pub const fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// The text without surrounding white space.
pub fn trim(text: &[u8]) -> &[u8] {
    let Some(first) = text.iter().position(|&byte| !is_space(byte)) else { return &[] };
    let last = text.iter().rposition(|&byte| !is_space(byte)).unwrap_or(first);
    &text[first..=last]
}

/// The trimmed text without folding: it has no CR, LF or NUL (RFC 5322 2.2.3).
pub fn unfold(text: &[u8]) -> Vec<u8> {
    let text = trim(text);
    let mut unfolded = Vec::with_capacity(text.len());
    append_line_text(&mut unfolded, text);
    unfolded
}

/// Appends text without CR, LF and NUL, which are not allowed in IMAP strings of one line.
pub fn append_line_text(out: &mut Vec<u8>, text: &[u8]) {
    if text.iter().any(|byte| matches!(byte, b'\r' | b'\n' | 0)) {
        out.extend(text.iter().filter(|byte| !matches!(byte, b'\r' | b'\n' | 0)));
    } else {
        out.extend_from_slice(text);
    }
}

/// Appends the content of a quoted string without its quoting backslashes (RFC 5322 3.2.4).
pub fn append_unquoted(out: &mut Vec<u8>, inside: &[u8]) {
    let mut quoted = false;
    for &byte in inside {
        if byte == b'\\' && !quoted {
            quoted = true;
            continue;
        }
        quoted = false;
        if !matches!(byte, b'\r' | b'\n' | 0) {
            out.push(byte);
        }
    }
}

/// A position in the text of one field.
pub struct Cursor<'a> {
    text: &'a [u8],
    at: usize,
    comments_close: bool,
    quotes_close: bool,
    literals_close: bool,
}

impl<'a> Cursor<'a> {
    /// The position at the start of `text`.
    pub const fn new(text: &'a [u8]) -> Self {
        Self { text, at: 0, comments_close: true, quotes_close: true, literals_close: true }
    }

    /// The current byte; `None` at the end.
    pub fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    /// Skips the current byte.
    pub fn advance(&mut self) {
        self.at = (self.at + 1).min(self.text.len());
    }

    /// Skips the current byte if it equals `byte`.
    pub fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    /// Takes bytes as long as `wanted` returns true.
    pub fn take_while(&mut self, wanted: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = &self.text[self.at..];
        let taken = &rest[..rest.iter().position(|&byte| !wanted(byte)).unwrap_or(rest.len())];
        self.at += taken.len();
        taken
    }

    /// At `(`: takes a comment and returns its content, including nested comments; takes nothing if it is never closed.
    pub fn comment(&mut self) -> Option<&'a [u8]> {
        if self.peek() != Some(b'(') || !self.comments_close {
            return None;
        }
        let inside = &self.text[self.at + 1..];
        let mut depth = 1_usize;
        let mut quoted = false;
        for (index, &byte) in inside.iter().enumerate() {
            match byte {
                _ if quoted => quoted = false,
                b'\\' => quoted = true,
                b'(' => depth += 1,
                b')' => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                self.at += index + 2;
                return Some(&inside[..index]);
            }
        }
        self.comments_close = false;
        None
    }

    /// At `"`: takes a quoted string and returns its content, with backslashes; takes nothing if it is never closed.
    pub fn quoted(&mut self) -> Option<&'a [u8]> {
        if self.peek() != Some(b'"') || !self.quotes_close {
            return None;
        }
        let inside = &self.text[self.at + 1..];
        let mut quoted = false;
        for (index, &byte) in inside.iter().enumerate() {
            match byte {
                _ if quoted => quoted = false,
                b'\\' => quoted = true,
                b'"' => {
                    self.at += index + 2;
                    return Some(&inside[..index]);
                }
                _ => {}
            }
        }
        self.quotes_close = false;
        None
    }

    /// At `[`: takes a domain literal and returns it with its brackets; takes nothing if it is never closed.
    pub fn literal(&mut self) -> Option<&'a [u8]> {
        if self.peek() != Some(b'[') || !self.literals_close {
            return None;
        }
        let rest = &self.text[self.at..];
        let Some(end) = memchr::memchr(b']', rest) else {
            self.literals_close = false;
            return None;
        };
        self.at += end + 1;
        Some(&rest[..=end])
    }

    /// Skips white space and comments.
    pub fn skip_space_and_comments(&mut self) {
        loop {
            self.take_while(is_space);
            if self.comment().is_none() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfolding_removes_line_breaks_and_keeps_white_space() {
        assert_eq!(unfold(b" a\r\n b\r\n\tc \r\n"), b"a b\tc");
        assert_eq!(unfold(b" \r\n "), b"");
        assert_eq!(unfold(b"a\0b"), b"ab");
    }

    #[test]
    fn comments_may_be_nested_and_have_quoted_characters() {
        let mut cursor = Cursor::new(b"(a (b) \\) c) d");
        assert_eq!(cursor.comment(), Some(&b"a (b) \\) c"[..]));
        cursor.skip_space_and_comments();
        assert_eq!(cursor.peek(), Some(b'd'));
    }

    #[test]
    fn unclosed_delimiter_is_an_ordinary_character() {
        let mut cursor = Cursor::new(b"(((( \" [");
        assert_eq!(cursor.comment(), None);
        assert_eq!(cursor.take_while(|byte| byte != b'"'), b"(((( ");
        assert_eq!(cursor.quoted(), None);
        cursor.advance();
        cursor.advance();
        assert_eq!(cursor.literal(), None);
        assert_eq!(cursor.peek(), Some(b'['));
    }
}
