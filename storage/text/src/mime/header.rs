//! The header of a message or part: its known fields and its end (RFC 5322 2.2, RFC 2045 3).
//!
//! The lines are read once. A header ends with its empty line; if that is missing, at a delimiter line of an enclosing
//! multipart, or at the end of the message. Lines that are not fields (a `From ` line, garbage) are skipped: ending the
//! header there would show the rest of it as text.

use super::{
    boundary::Boundaries,
    field::{Field, Fields},
};

/// Bytes of one field that are read; about 4,000 addresses fit.
pub const FIELD_SIZE_BYTES_MAX: usize = 256 * 1024;
/// Known fields of one header that are read; each name occurs once in a correct message.
const FIELDS_MAX: usize = 256;

/// The fields that a summary or a recipe needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Name {
    /// `Bcc`
    Bcc,
    /// `Cc`
    Cc,
    /// `Content-Description`
    ContentDescription,
    /// `Content-Disposition`
    ContentDisposition,
    /// `Content-ID`
    ContentId,
    /// `Content-Language`
    ContentLanguage,
    /// `Content-Location`
    ContentLocation,
    /// `Content-MD5`
    ContentMd5,
    /// `Content-Transfer-Encoding`
    ContentTransferEncoding,
    /// `Content-Type`
    ContentType,
    /// `Date`
    Date,
    /// `Delivered-To`
    DeliveredTo,
    /// `From`
    From,
    /// `In-Reply-To`
    InReplyTo,
    /// `Message-ID`
    MessageId,
    /// `Received`
    Received,
    /// `References`
    References,
    /// `Reply-To`
    ReplyTo,
    /// `Sender`
    Sender,
    /// `Subject`
    Subject,
    /// `To`
    To,
}

impl Name {
    fn parse(name: &[u8]) -> Option<Self> {
        let known: &[(&str, Self)] = match name.len() {
            2 => &[("To", Self::To), ("Cc", Self::Cc)],
            3 => &[("Bcc", Self::Bcc)],
            4 => &[("From", Self::From), ("Date", Self::Date)],
            6 => &[("Sender", Self::Sender)],
            7 => &[("Subject", Self::Subject)],
            8 => &[("Reply-To", Self::ReplyTo), ("Received", Self::Received)],
            10 => &[("Message-ID", Self::MessageId), ("References", Self::References), ("Content-ID", Self::ContentId)],
            11 => &[("In-Reply-To", Self::InReplyTo), ("Content-MD5", Self::ContentMd5)],
            12 => &[("Content-Type", Self::ContentType), ("Delivered-To", Self::DeliveredTo)],
            16 => &[("Content-Language", Self::ContentLanguage), ("Content-Location", Self::ContentLocation)],
            19 => {
                &[("Content-Disposition", Self::ContentDisposition), ("Content-Description", Self::ContentDescription)]
            }
            25 => &[("Content-Transfer-Encoding", Self::ContentTransferEncoding)],
            _ => &[],
        };
        known.iter().find(|(text, _)| name.eq_ignore_ascii_case(text.as_bytes())).map(|&(_, name)| name)
    }
}

/// The known fields of one header, in order, with their raw values (folded, including the last line break).
pub struct Header<'a> {
    fields: Vec<(Name, &'a [u8])>,
    received: u32,
    end: usize,
}

impl<'a> Header<'a> {
    /// Reads the header that starts at `start`.
    pub fn read(message: &'a [u8], start: usize, boundaries: &Boundaries) -> Self {
        let mut header = Self { fields: Vec::new(), received: 0, end: message.len() };
        let mut fields = Fields::at(message, start);
        for field in fields.by_ref() {
            if field.raw().starts_with(b"--") && boundaries.at(message, field.range().start).is_some() {
                header.end = field.range().start;
                return header;
            }
            header.keep(field);
        }
        header.end = fields.body_start().unwrap_or(message.len());
        header
    }

    /// Offset of the body.
    pub const fn end(&self) -> usize {
        self.end
    }

    /// Number of Received fields.
    pub const fn received_count(&self) -> u32 {
        self.received
    }

    /// The value of the first field of this name.
    pub fn first(&self, name: Name) -> Option<&'a [u8]> {
        self.all(name).next()
    }

    /// The values of all fields of this name.
    pub fn all(&self, name: Name) -> impl Iterator<Item = &'a [u8]> {
        self.fields.iter().filter(move |field| field.0 == name).map(|field| field.1)
    }

    fn keep(&mut self, field: Field<'a>) {
        let Some((name, value)) = field.split() else { return };
        match Name::parse(name) {
            Some(Name::Received) => self.received = self.received.saturating_add(1),
            Some(name) if self.fields.len() < FIELDS_MAX => {
                if self.fields.is_empty() {
                    self.fields.reserve(12);
                }
                self.fields.push((name, &value[..value.len().min(FIELD_SIZE_BYTES_MAX)]));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> Header<'_> {
        Header::read(text, 0, &Boundaries::new())
    }

    #[test]
    fn field_names_match_in_any_case_and_with_space_before_the_colon() {
        let header = read(b"subject : a\r\n b\r\nX-Other: 1\r\nTO: x\nTo: y\r\n\r\nFrom: body");
        assert_eq!(header.first(Name::Subject), Some(&b" a\r\n b\r\n"[..]));
        assert_eq!(header.all(Name::To).collect::<Vec<_>>(), [&b" x\n"[..], b" y\r\n"]);
        assert_eq!(header.first(Name::From), None);
        assert_eq!(header.end(), 44);
    }

    #[test]
    fn header_ends_at_empty_line_delimiter_or_end_of_message() {
        assert_eq!(read(b"\r\nbody").end(), 2);
        assert_eq!(read(b"From x\nA: b\n\nbody").end(), 13);
        assert_eq!(read(b"To: x").end(), 5);
        assert_eq!(read(b"").end(), 0);
        let mut boundaries = Boundaries::new();
        boundaries.open(b"b");
        let header = Header::read(b"To: x\r\n--b\r\nCc: y\r\n\r\n", 0, &boundaries);
        assert_eq!((header.end(), header.first(Name::Cc)), (7, None));
    }

    #[test]
    fn received_fields_are_all_counted_and_others_limited() {
        let header = "Received: x\r\nTo: y\r\n".repeat(1000);
        let header = read(header.as_bytes());
        assert_eq!((header.received_count(), header.all(Name::To).count()), (1000, FIELDS_MAX));
    }
}
