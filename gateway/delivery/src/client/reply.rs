//! Parser for SMTP replies (RFC 5321 4.2) with the enhanced status codes of RFC 3463 and RFC 2034.
//!
//! Lines and bytes of a reply are limited, and control characters are replaced. Invalid replies are errors, which the
//! caller treats as temporary failures. Only the first digit decides between permanent and temporary; an enhanced code
//! of another class keeps its subject and detail.

use bytes::BytesMut;

/// Maximum lines of a reply. The longest EHLO replies in practice have about thirty.
const LINES_MAX: usize = 100;
/// Maximum bytes of a line with its ending. RFC 5321 4.5.3.1.5 allows 512, but detailed error texts need more.
const LINE_BYTES_MAX: usize = 2048;

/// One reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    code: u16,
    status: Option<(u16, u16)>,
    lines: Vec<String>,
}

/// An invalid reply. The connection cannot be used any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReplyError {
    /// A line is too long.
    #[error("a reply line of more than {LINE_BYTES_MAX} bytes")]
    LineTooLong,
    /// There are too many lines.
    #[error("a reply of more than {LINES_MAX} lines")]
    TooManyLines,
    /// It does not begin with a code from 200 to 599 and a space, a hyphen or nothing.
    #[error("an invalid SMTP reply")]
    NoCode,
    /// Its lines have different codes.
    #[error("a reply with different codes in its lines")]
    CodeChanges,
}

impl Reply {
    /// Takes the first complete reply; `None` if more bytes are needed.
    ///
    /// # Errors
    /// [`ReplyError`] as soon as the input cannot become a valid reply.
    pub fn take(input: &mut BytesMut) -> Result<Option<Self>, ReplyError> {
        let mut reply: Option<Self> = None;
        let mut at = 0;
        loop {
            let rest = &input[at..];
            let Some(end) = memchr::memchr(b'\n', &rest[..rest.len().min(LINE_BYTES_MAX)]) else {
                return if rest.len() >= LINE_BYTES_MAX { Err(ReplyError::LineTooLong) } else { Ok(None) };
            };
            let line = &rest[..end];
            let line = Line::parse(line.strip_suffix(b"\r").unwrap_or(line))?;
            at += end + 1;
            let reply = reply.get_or_insert_with(|| Self { code: line.code, status: line.status, lines: Vec::new() });
            if reply.code != line.code {
                return Err(ReplyError::CodeChanges);
            }
            if reply.lines.len() == LINES_MAX {
                return Err(ReplyError::TooManyLines);
            }
            reply.lines.push(line.text);
            if line.last {
                let done = reply.clone();
                let _ = input.split_to(at);
                return Ok(Some(done));
            }
        }
    }

    /// The three digits, 200 to 599.
    #[must_use]
    pub const fn code(&self) -> u16 {
        self.code
    }

    /// 2xx.
    #[must_use]
    pub const fn is_positive(&self) -> bool {
        self.code / 100 == 2
    }

    /// 5xx.
    #[must_use]
    pub const fn is_permanent(&self) -> bool {
        self.code / 100 == 5
    }

    /// The RFC 3463 status. If the server gave none, `otherwise` with the class of the code.
    #[must_use]
    pub fn status(&self, otherwise: (u16, u16)) -> (u8, u16, u16) {
        let (subject, detail) = self.status.unwrap_or(otherwise);
        let class = match self.code / 100 {
            2 => 2,
            5 => 5,
            _ => 4,
        };
        (class, subject, detail)
    }

    /// Subject and detail of the enhanced code, if there is one.
    #[must_use]
    pub const fn detail(&self) -> Option<(u16, u16)> {
        self.status
    }

    /// The lines without their codes; enhanced codes stay in the text.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// The whole reply in one line: `550 5.1.1 no such mailbox`; at most `bytes_max` bytes.
    #[must_use]
    pub fn text(&self, bytes_max: usize) -> String {
        let mut text = self.code.to_string();
        for line in self.lines.iter().filter(|line| !line.is_empty()) {
            text.push(' ');
            text.push_str(line);
        }
        text.truncate(text.floor_char_boundary(bytes_max));
        text
    }
}

/// Received bytes that are not parsed yet.
///
/// A reply that arrives byte by byte is parsed once per line, not once per byte.
#[derive(Debug, Default)]
pub(super) struct Unread {
    bytes: BytesMut,
    /// `bytes[..searched]` have no complete reply.
    searched: usize,
    #[cfg(test)]
    parsed: usize,
}

impl Unread {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Takes the first complete reply.
    ///
    /// # Errors
    /// Those of [`Reply::take`]. A line that is too long is detected at twice the limit at the latest.
    pub(super) fn take(&mut self) -> Result<Option<Reply>, ReplyError> {
        let new = &self.bytes[self.searched..];
        if new.len() < LINE_BYTES_MAX && memchr::memchr(b'\n', new).is_none() {
            return Ok(None);
        }
        #[cfg(test)]
        {
            self.parsed += 1;
        }
        let reply = Reply::take(&mut self.bytes)?;
        self.searched = if reply.is_some() { 0 } else { self.bytes.len() };
        Ok(reply)
    }
}

struct Line {
    code: u16,
    last: bool,
    status: Option<(u16, u16)>,
    text: String,
}

impl Line {
    fn parse(line: &[u8]) -> Result<Self, ReplyError> {
        let [a @ b'2'..=b'5', b @ b'0'..=b'9', c @ b'0'..=b'9', rest @ ..] = line else {
            return Err(ReplyError::NoCode);
        };
        let digits = [*a, *b, *c].map(|digit| u16::from(digit - b'0'));
        let (last, text) = match rest {
            [] => (true, &[][..]),
            [b' ', text @ ..] => (true, text),
            [b'-', text @ ..] => (false, text),
            _ => return Err(ReplyError::NoCode),
        };
        let text = String::from_utf8_lossy(text);
        let text: String = text.chars().map(|c| if c.is_control() { '?' } else { c }).collect();
        let text = text.trim_end().to_owned();
        let code = digits[0] * 100 + digits[1] * 10 + digits[2];
        Ok(Self { code, last, status: enhanced(&text), text })
    }
}

/// RFC 2034 4: `class "." subject "." detail` before a space or the end.
fn enhanced(text: &str) -> Option<(u16, u16)> {
    let word = text.split(' ').next()?;
    let mut numbers = word.split('.').map(|number| {
        let digits = (1..=3).contains(&number.len()) && number.bytes().all(|byte| byte.is_ascii_digit());
        digits.then(|| number.parse::<u16>().ok()).flatten()
    });
    let class = numbers.next()??;
    let subject = numbers.next()??;
    let detail = numbers.next()??;
    (numbers.next().is_none() && matches!(class, 2 | 4 | 5)).then_some((subject, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(text: &str) -> Result<Option<Reply>, ReplyError> {
        Reply::take(&mut BytesMut::from(text))
    }

    fn complete(text: &str) -> Reply {
        take(text).unwrap().unwrap()
    }

    #[test]
    fn rfc_5321_4_2_1_a_reply_has_one_line_or_several() {
        let mut input = BytesMut::from("250-mx.example.org greets you\r\n250-SIZE 1000\r\n250 HELP\r\n220 next\r\n");
        let reply = Reply::take(&mut input).unwrap().unwrap();
        assert_eq!(reply.lines(), ["mx.example.org greets you", "SIZE 1000", "HELP"]);
        assert_eq!(Reply::take(&mut input).unwrap().unwrap().code(), 220);
        assert!(input.is_empty());
        assert_eq!(complete("250\r\n").lines(), [""]);
        assert_eq!(complete("354 \n").code(), 354);
    }

    #[test]
    fn an_unfinished_reply_stays_in_the_buffer() {
        let whole = "250-a\r\n250 b\r\n";
        for cut in 0..whole.len() {
            let mut input = BytesMut::from(&whole[..cut]);
            assert_eq!(Reply::take(&mut input), Ok(None));
            assert_eq!(input.len(), cut);
        }
    }

    #[test]
    fn reply_that_arrives_byte_by_byte_is_parsed_once_for_each_line() {
        let line = format!("250-{}\r\n", "x".repeat(1000));
        let whole = format!("{}250 end\r\n220 next\r\n", line.repeat(90));
        let (mut unread, mut replies) = (Unread::default(), Vec::new());
        for byte in whole.bytes() {
            unread.push(&[byte]);
            replies.extend(unread.take().unwrap().map(|reply| reply.code()));
        }
        assert_eq!(replies, [250, 220]);
        assert_eq!(unread.parsed, 92);
        assert!(unread.is_empty());
    }

    #[test]
    fn line_without_end_that_arrives_byte_by_byte_is_an_error() {
        let mut unread = Unread::default();
        let refused = (0..2 * LINE_BYTES_MAX).find_map(|_| {
            unread.push(b"2");
            unread.take().err()
        });
        assert_eq!(refused, Some(ReplyError::LineTooLong));
    }

    #[test]
    fn rfc_2034_4_only_first_digit_decides_permanent_or_temporary() {
        assert_eq!(complete("550 5.1.1 no\r\n").status((0, 0)), (5, 1, 1));
        assert_eq!(complete("450 5.7.1 no\r\n").status((0, 0)), (4, 7, 1));
        assert_eq!(complete("550 4.2.1 no\r\n").status((0, 0)), (5, 2, 1));
        assert_eq!(complete("550 no\r\n").status((1, 1)), (5, 1, 1));
        for no_code in ["5.1", "5.1.1.1", "5.1.x", "6.1.1", "5..1", "5.1.1111", "5.1.1x"] {
            assert_eq!(complete(&format!("550 {no_code} x\r\n")).detail(), None, "{no_code}");
        }
    }

    #[test]
    fn invalid_reply_is_an_error_at_once() {
        for garbage in ["hello\r\n", "99 x\r\n", "100 x\r\n", "600 x\r\n", "2500 x\r\n", "25\r\n", "\r\n", "250\tx\r\n"]
        {
            assert_eq!(take(garbage), Err(ReplyError::NoCode), "{garbage:?}");
        }
        assert_eq!(take("250-a\r\n251 b\r\n"), Err(ReplyError::CodeChanges));
        assert_eq!(take(&format!("250 {}", "x".repeat(LINE_BYTES_MAX))), Err(ReplyError::LineTooLong));
        assert_eq!(take(&"250-x\r\n".repeat(LINES_MAX + 1)), Err(ReplyError::TooManyLines));
    }

    #[test]
    fn text_is_one_line_without_control_characters() {
        assert_eq!(complete("550-5.1.1 a\u{7}b\r\n550 5.1.1 c\rd\r\n").text(1000), "550 5.1.1 a?b 5.1.1 c?d");
        assert_eq!(complete("550 äöü\r\n").text(6), "550 ä");
    }
}
