//! Collects the header of a submitted message while it is received, inspects and completes it (RFC 6409 8).
//!
//! A header ends with an empty line, or before the first line that is not a header field. In the second case the
//! missing empty line is added, and the rest becomes the body. The first line of an mbox file (`From `) is removed.
//!
//! Pure functions without I/O. Only the header is buffered, at most [`HEADER_BYTES_MAX`].

use securanet_gateway::model::Address;
use securanet_text::mime::field::{self, Field, Fields, Line};

use crate::grammar::{
    Reply,
    mailboxes::{self, MailboxError},
};

/// Maximum header size in bytes.
pub(crate) const HEADER_BYTES_MAX: usize = 1024 * 1024;
/// Fields that are removed, because they reveal hidden recipients.
const HIDDEN: [&[u8]; 2] = [b"bcc", b"resent-bcc"];

/// A header that is being received.
#[derive(Default)]
pub(crate) struct Collector {
    bytes: Vec<u8>,
    /// `bytes[..checked]` are complete header lines.
    checked: usize,
    has_fields: bool,
}

/// A complete header.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Header {
    /// The header, and the part of the body that was received with it.
    bytes: Vec<u8>,
    /// Where the header ends.
    end: usize,
    /// Where the body begins: after the empty line, if there is one.
    body: usize,
}

/// Properties of a header before it is completed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Facts {
    /// The addresses in From; empty if the field is missing or empty.
    pub(crate) from: Vec<Address>,
    /// The addresses in Sender.
    pub(crate) sender: Vec<Address>,
    /// The addresses in the first Resent-From, which belongs to the last redirection (RFC 5322 3.6.6).
    pub(crate) resent_from: Vec<Address>,
    pub(crate) has_date: bool,
    pub(crate) has_message_id: bool,
    /// It contains non-ASCII bytes.
    pub(crate) has_eight_bit: bool,
}

/// Changes to a header. A new Sender replaces the existing one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Additions {
    pub(crate) from: Option<String>,
    pub(crate) sender: Option<String>,
    pub(crate) date: Option<String>,
    pub(crate) message_id: Option<String>,
    /// The message is redirected: the fields of its author stay as they are, if they are clear.
    pub(crate) is_redirected: bool,
}

/// Kind of a line.
enum LineKind {
    Field,
    Continuation,
    /// The first line of an mbox file.
    Mbox,
    Empty,
    Other,
}

impl Collector {
    /// Adds data (lines end with CRLF); returns the header once it is complete.
    ///
    /// # Errors
    /// The reply, if the header is too long.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<Option<Header>, Reply> {
        let mut searched = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        while let Some(at) = memchr::memchr(b'\n', &self.bytes[searched..]) {
            if let Some(header) = self.line(searched + at + 1) {
                return Ok(Some(header));
            }
            searched = self.checked;
        }
        if self.bytes.len() > HEADER_BYTES_MAX { Err(too_long()) } else { Ok(None) }
    }

    /// Processes the line that ends before `next`.
    fn line(&mut self, next: usize) -> Option<Header> {
        match kind(&self.bytes[self.checked..next], self.has_fields) {
            LineKind::Field | LineKind::Continuation => {
                self.has_fields = true;
                self.checked = next;
                None
            }
            LineKind::Mbox => {
                self.bytes.drain(self.checked..next);
                None
            }
            LineKind::Empty => Some(self.whole(self.checked, next)),
            LineKind::Other => Some(self.whole(self.checked, self.checked)),
        }
    }

    /// Ends the message.
    pub(crate) fn finish(mut self) -> Header {
        let rest = &self.bytes[self.checked..];
        if !rest.is_empty() && matches!(kind(rest, self.has_fields), LineKind::Field | LineKind::Continuation) {
            // With BDAT, the last line may lack its line ending.
            self.bytes.extend_from_slice(b"\r\n");
            self.checked = self.bytes.len();
        }
        self.whole(self.checked, self.checked)
    }

    fn whole(&mut self, end: usize, body: usize) -> Header {
        Header { bytes: std::mem::take(&mut self.bytes), end, body }
    }
}

fn kind(line: &[u8], has_fields: bool) -> LineKind {
    match Line::of(line) {
        Line::Empty => return LineKind::Empty,
        Line::Continuation if has_fields => return LineKind::Continuation,
        Line::Continuation | Line::Start => {}
    }
    let is_mbox = line.starts_with(b"From ") || line.starts_with(b">From ");
    if Field::new(line).has_valid_name() {
        LineKind::Field
    } else if !has_fields && is_mbox {
        LineKind::Mbox
    } else {
        LineKind::Other
    }
}

/// A field's name in lower case, and its value. The collector accepts only fields with a name.
fn parse(field: Field<'_>) -> (Vec<u8>, &[u8]) {
    (field.name().unwrap_or_default().to_ascii_lowercase(), field.value())
}

impl Header {
    fn fields(&self) -> Fields<'_> {
        field::fields(&self.bytes[..self.end])
    }

    /// Inspects the header.
    ///
    /// # Errors
    /// The reply, if the author is ambiguous: two From fields, or an invalid address list.
    pub(crate) fn facts(&self) -> Result<Facts, Reply> {
        let mut facts = Facts { has_eight_bit: !self.bytes[..self.end].is_ascii(), ..Facts::default() };
        let mut froms = 0;
        let mut senders = 0;
        let mut is_resent = false;
        for field in self.fields() {
            let (name, value) = parse(field);
            let is_empty = value.trim_ascii().is_empty();
            match name.as_slice() {
                b"from" if !is_empty => {
                    froms += 1;
                    facts.from = mailboxes::parse(value).map_err(|error| bad_field("From", error))?;
                    if facts.from.is_empty() {
                        return Err(bad_field("From", MailboxError::Address));
                    }
                }
                b"sender" if !is_empty => {
                    senders += 1;
                    facts.sender = mailboxes::parse(value).map_err(|error| bad_field("Sender", error))?;
                }
                b"resent-from" if !is_resent => {
                    is_resent = true;
                    facts.resent_from = mailboxes::parse(value).unwrap_or_default();
                }
                b"date" => facts.has_date |= !is_empty,
                b"message-id" => facts.has_message_id |= !is_empty,
                _ => {}
            }
        }
        if froms > 1 || senders > 1 {
            return Err(Reply::new(550, (6, 0), "Message has more than one From or Sender header"));
        }
        Ok(facts)
    }

    /// The header with the additions and without hidden recipients, the empty line, and the received part of the body.
    pub(crate) fn complete(&self, additions: &Additions) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes.len() + 512);
        for field in self.fields() {
            let (name, value) = parse(field);
            let field = field.raw();
            let is_empty = value.trim_ascii().is_empty();
            let replaced = match name.as_slice() {
                b"from" => is_empty,
                b"sender" => is_empty || additions.sender.is_some(),
                b"date" => is_empty && additions.date.is_some(),
                b"message-id" => is_empty && additions.message_id.is_some(),
                name => HIDDEN.contains(&name),
            };
            if replaced {
                continue;
            }
            let quoted = match name.as_slice() {
                b"from" | b"sender" => mailboxes::quote_names(value, additions.is_redirected),
                _ => None,
            };
            match quoted {
                Some(quoted) => {
                    out.extend_from_slice(&field[..field.len() - value.len()]);
                    out.push(b' ');
                    out.extend_from_slice(&quoted);
                    out.extend_from_slice(b"\r\n");
                }
                None => out.extend_from_slice(field),
            }
        }
        let Additions { from, sender, date, message_id, .. } = additions;
        for (name, value) in [("From", from), ("Sender", sender), ("Date", date), ("Message-ID", message_id)] {
            if let Some(value) = value {
                out.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
            }
        }
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(&self.bytes[self.body..]);
        out
    }
}

fn too_long() -> Reply {
    Reply::new(552, (3, 4), format!("Message header size exceeds fixed limit of {HEADER_BYTES_MAX} bytes"))
}

fn bad_field(name: &str, error: MailboxError) -> Reply {
    Reply::new(550, (6, 0), format!("Invalid {name} header: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The header of a message that is received in pieces of `step` bytes, and the rest.
    fn collect(message: &str, step: usize) -> (Header, Vec<u8>) {
        let mut collector = Collector::default();
        let mut rest = Vec::new();
        let mut header = None;
        for piece in message.as_bytes().chunks(step) {
            match &header {
                None => header = collector.push(piece).unwrap(),
                Some(_) => rest.extend_from_slice(piece),
            }
        }
        (header.unwrap_or_else(|| collector.finish()), rest)
    }

    #[track_caller]
    fn check(message: &str, additions: &Additions, expect: &str) {
        for step in 1..=message.len().max(1) {
            let (header, rest) = collect(message, step);
            let complete = [header.complete(additions), rest].concat();
            assert_eq!(String::from_utf8(complete).unwrap(), expect, "in steps of {step}");
        }
    }

    #[test]
    fn rfc_6409_8_missing_fields_are_appended() {
        let additions = Additions {
            from: Some("<ann@example.org>".to_owned()),
            date: Some("today".to_owned()),
            message_id: Some("<1@example.org>".to_owned()),
            ..Additions::default()
        };
        let added = "From: <ann@example.org>\r\nDate: today\r\nMessage-ID: <1@example.org>\r\n";
        check("Subject: a\r\n\r\nbody\r\n", &additions, &format!("Subject: a\r\n{added}\r\nbody\r\n"));
        check("", &additions, &format!("{added}\r\n"));
        check("\r\nbody", &additions, &format!("{added}\r\nbody"));
        check("From: \r\nDate:\r\nMessage-ID:\r\n\r\n", &additions, &format!("{added}\r\n"));
    }

    #[test]
    fn bcc_fields_are_removed() {
        let message = "To: a@b.example\r\nBcc: x@y.example,\r\n z@y.example\r\nbCC : c@d.example\r\nResent-Bcc: e@f.example\r\nSubject: a\r\n\r\nBcc: not one\r\n";
        check(message, &Additions::default(), "To: a@b.example\r\nSubject: a\r\n\r\nBcc: not one\r\n");
    }

    #[test]
    fn header_ends_before_first_invalid_field() {
        check("Subject: a\r\nno field\r\n", &Additions::default(), "Subject: a\r\n\r\nno field\r\n");
        check("hello\r\nSubject: a\r\n\r\n", &Additions::default(), "\r\nhello\r\nSubject: a\r\n\r\n");
        check(" folded nothing\r\n", &Additions::default(), "\r\n folded nothing\r\n");
        check("From ann Mon Nov 23\r\nSubject: a\r\n\r\nb\r\n", &Additions::default(), "Subject: a\r\n\r\nb\r\n");
        check("Subject: a\r\n b", &Additions::default(), "Subject: a\r\n b\r\n\r\n");
        check("Subject: a\r\nDate", &Additions::default(), "Subject: a\r\n\r\nDate");
    }

    #[test]
    fn new_sender_replaces_existing_one() {
        let additions = Additions { sender: Some("<bob@example.org>".to_owned()), ..Additions::default() };
        let message = "From: a@b.example\r\nSender: x@y.example\r\n\r\n";
        check(message, &additions, "From: a@b.example\r\nSender: <bob@example.org>\r\n\r\n");
        check(message, &Additions::default(), message);
    }

    #[test]
    fn header_info_has_authors_and_existing_fields() {
        let facts = |message: &str| collect(message, 7).0.facts();
        let address = |text: &str| Address::parse(text).unwrap();
        let found =
            facts("FROM : A <a@b.example>,\r\n\tc@d.example\r\nSender: e@f.example\r\nDate: x\r\n\r\nFrom: body\r\n");
        let expect = Facts {
            from: vec![address("a@b.example"), address("c@d.example")],
            sender: vec![address("e@f.example")],
            has_date: true,
            ..Facts::default()
        };
        assert_eq!(found, Ok(expect));
        assert!(facts("Subject: ä\r\n\r\n").unwrap().has_eight_bit);
        assert!(!facts("Subject: a\r\n\r\nä").unwrap().has_eight_bit);
        let refused = |message: &str| facts(message).unwrap_err().status();
        assert_eq!(refused("From: a@b.example\r\nFrom: c@d.example\r\n\r\n"), "5.6.0");
        assert_eq!(refused("From: nobody\r\n\r\n"), "5.6.0");
        assert_eq!(refused("From: nobody:;\r\n\r\n"), "5.6.0");
    }

    #[test]
    fn names_of_authors_are_quoted_if_needed() {
        let message = "To: Lee, Bob <b@c.example>\r\nFrom : Demo,\r\n\tAnn <a@b.example>\r\n\r\n";
        let quoted = "To: Lee, Bob <b@c.example>\r\nFrom : \"Demo,\r\n\tAnn\" <a@b.example>\r\n\r\n";
        check(message, &Additions::default(), quoted);
        let redirected = Additions { is_redirected: true, ..Additions::default() };
        check(message, &redirected, message);
        check("From: c@d.example <a@b.example>\r\n\r\n", &redirected, "From: \"c@d.example\" <a@b.example>\r\n\r\n");
    }

    #[test]
    fn first_resent_from_names_who_redirects() {
        let message = "Resent-From: Ann <a@b.example>\r\nReceived: x\r\nResent-From: c@d.example\r\n\r\n";
        let facts = collect(message, 7).0.facts().unwrap();
        assert_eq!(facts.resent_from, [Address::parse("a@b.example").unwrap()]);
        let facts = collect("Resent-From: nobody\r\nResent-From: a@b.example\r\n\r\n", 7).0.facts().unwrap();
        assert_eq!(facts.resent_from, []);
    }

    #[test]
    fn header_size_is_limited() {
        let mut collector = Collector::default();
        let line = format!("X: {}\r\n", "x".repeat(1000));
        let refused = (0..2000).find_map(|_| collector.push(line.as_bytes()).err()).unwrap();
        assert_eq!((refused.code(), refused.status().as_str()), (552, "5.3.4"));
        let mut endless = Collector::default();
        assert!((0..2000).any(|_| endless.push(&[b'x'; 1000]).is_err()));
    }
}
