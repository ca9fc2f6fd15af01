//! SMTP replies (RFC 5321 4.2) with enhanced status codes (RFC 3463).
//!
//! A [`Reply`] stores only subject and detail; the class is the first digit of the reply code, so the two always match.
//! The text has one or more lines. Control characters are replaced when it is written, so that no text can forge
//! another reply.

use std::borrow::Cow;

/// One reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    code: u16,
    status: Option<(u16, u16)>,
    text: Cow<'static, str>,
}

/// Longest line of text in bytes, so that with codes and CRLF it stays within the 512 of RFC 5321 4.5.3.1.5.
const TEXT_BYTES_MAX: usize = 490;

impl Reply {
    /// A reply with an enhanced status code: `Reply::new(550, (1, 1), "User unknown")` is
    /// `550 5.1.1 User unknown`. Lines of the text are separated by `\n`.
    #[must_use]
    pub fn new(code: u16, (subject, detail): (u16, u16), text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, status: Some((subject, detail)), text: text.into() }
    }

    /// A reply that has no enhanced status code: greeting, EHLO, 354 (RFC 2034 4).
    #[must_use]
    pub fn plain(code: u16, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, status: None, text: text.into() }
    }

    /// The same codes with another text.
    #[must_use]
    pub fn with_text(self, text: String) -> Self {
        Self { text: text.into(), ..self }
    }

    /// The three-digit reply code.
    #[must_use]
    pub const fn code(&self) -> u16 {
        self.code
    }

    /// 2xx or 3xx.
    #[must_use]
    pub const fn is_positive(&self) -> bool {
        self.code < 400
    }

    /// 5xx: the same command will fail again.
    #[must_use]
    pub const fn is_permanent(&self) -> bool {
        self.code >= 500
    }

    /// The enhanced status code, for example `5.1.1`; empty if there is none.
    #[must_use]
    pub fn status(&self) -> String {
        self.status.map(|(subject, detail)| format!("{}.{subject}.{detail}", self.code / 100)).unwrap_or_default()
    }

    /// The text, lines separated by `\n`.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Appends the reply in wire format.
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut lines = self.text.split('\n').peekable();
        while let Some(line) = lines.next() {
            write_number(out, self.code);
            out.push(if lines.peek().is_some() { b'-' } else { b' ' });
            if let Some((subject, detail)) = self.status {
                for number in [self.code / 100, subject] {
                    write_number(out, number);
                    out.push(b'.');
                }
                write_number(out, detail);
                out.push(b' ');
            }
            let cut = line.floor_char_boundary(TEXT_BYTES_MAX);
            out.extend(line[..cut].bytes().map(|byte| if byte < b' ' || byte == 0x7f { b'?' } else { byte }));
            out.extend_from_slice(b"\r\n");
        }
    }
}

fn write_number(out: &mut Vec<u8>, number: u16) {
    if number >= 10 {
        write_number(out, number / 10);
    }
    let digit = u8::try_from(number % 10).unwrap_or_default();
    out.push(b'0' + digit);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire(reply: &Reply) -> String {
        let mut out = Vec::new();
        reply.write(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn rfc_2034_4_status_class_matches_reply_code() {
        assert_eq!(wire(&Reply::new(550, (1, 1), "User unknown")), "550 5.1.1 User unknown\r\n");
        assert_eq!(wire(&Reply::new(421, (3, 2), "Bye")), "421 4.3.2 Bye\r\n");
        assert_eq!(wire(&Reply::new(550, (6, 11), "bare")), "550 5.6.11 bare\r\n");
        assert_eq!(Reply::new(452, (5, 3), "x").status(), "4.5.3");
    }

    #[test]
    fn rfc_5321_4_2_1_all_lines_except_last_have_hyphen() {
        assert_eq!(wire(&Reply::plain(250, "a\nb\nc")), "250-a\r\n250-b\r\n250 c\r\n");
        assert_eq!(wire(&Reply::new(214, (0, 0), "a\nb")), "214-2.0.0 a\r\n214 2.0.0 b\r\n");
    }

    #[test]
    fn reply_text_cannot_forge_another_line() {
        assert_eq!(wire(&Reply::plain(250, "a\r250 b\u{7}")), "250 a?250 b?\r\n");
        assert!(wire(&Reply::plain(250, "ü".repeat(600))).len() <= 512);
    }
}
