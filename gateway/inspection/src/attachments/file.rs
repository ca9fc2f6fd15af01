//! Recognises the content of one file by its first bytes, and opens it if it can contain other files.

use securanet_text::mime::field::{Field, fields};

use super::{Found, message::Message, outlook::Compound, signed::Signed, tnef::Tnef, uuencode::Uuencode};

/// The bytes by which content is recognised.
const START_BYTES: usize = 512;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Types by their first bytes. Executables have a zero byte soon, which a text with the same beginning has not.
const SIGNATURES: [(&[u8], &str); 10] = [
    (b"MZ", "exe"),
    (b"\x7fELF", "elf"),
    (b"L\0\0\0\x01\x14\x02\0", "lnk"),
    (b"ITSF\x03", "chm"),
    (b"PK\x03\x04", "zip"),
    (b"Rar!\x1a\x07", "rar"),
    (b"7z\xbc\xaf\x27\x1c", "7z"),
    (b"MSCF\0", "cab"),
    (b"\x1f\x8b\x08", "gz"),
    (b"%PDF-", "pdf"),
];
const IMAGES: [&[u8]; 6] = [b"\x89PNG\r\n", b"\xff\xd8\xff", b"GIF8", b"RIFF", b"II*\0", b"MM\0*"];
/// The first entry of a document that is a zip file; its name begins at byte 30.
const DOCUMENT_ENTRIES: [&[u8]; 4] =
    [b"[Content_Types].xml", b"_rels/.rels", b"docProps/", b"mimetypeapplication/vnd.oasis.opendocument."];

/// What the first bytes of a file show.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// A type that can be blocked.
    Typed(&'static str),
    /// An office document or an Outlook message.
    Document,
    Image,
    /// The header of a message.
    Header,
    Text {
        has_words: bool,
    },
    Unknown,
}

/// What a file is according to its container.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expectation {
    Message,
    /// The text of a message. A message that is quoted in it is only text.
    ShownText,
    Any,
}

enum Container {
    Message(Box<Message>),
    Tnef(Box<Tnef>),
    Compound(Compound),
    Signed(Box<Signed>),
    Text(Box<Uuencode>),
}

/// A file that is being read.
pub(super) struct File {
    expectation: Expectation,
    start: Vec<u8>,
    /// `None` while the first bytes are collected.
    content: Option<Content>,
    containers: Vec<Container>,
}

impl File {
    /// `None` if too many files are open, which is reported.
    pub(super) fn open(expectation: Expectation, found: &mut Found) -> Option<Self> {
        found.open_file().then(|| Self { expectation, start: Vec::new(), content: None, containers: Vec::new() })
    }

    /// A file that is read by this reader only.
    pub(super) fn of_message(message: Message, found: &mut Found) -> Option<Self> {
        let file = Self::open(Expectation::Message, found)?;
        Some(Self { content: Some(Content::Header), containers: vec![Container::Message(Box::new(message))], ..file })
    }

    pub(super) fn wants_more(&self) -> bool {
        self.content.is_none() || !self.containers.is_empty()
    }

    pub(super) fn push(&mut self, mut bytes: &[u8], found: &mut Found) {
        if self.content.is_none() {
            let (first, rest) = bytes.split_at(bytes.len().min(START_BYTES - self.start.len()));
            self.start.extend_from_slice(first);
            if self.start.len() < START_BYTES {
                return;
            }
            self.recognise(found);
            bytes = rest;
        }
        for container in &mut self.containers {
            match container {
                Container::Message(message) => message.push(bytes, found),
                Container::Tnef(tnef) => tnef.push(bytes, found),
                Container::Compound(compound) => compound.push(bytes),
                Container::Signed(signed) => signed.push(bytes, found),
                Container::Text(text) => text.push(bytes, found),
            }
        }
    }

    pub(super) fn finish(mut self, found: &mut Found) -> Content {
        let content = self.content.unwrap_or_else(|| self.recognise(found));
        for container in self.containers {
            match container {
                Container::Message(mut message) => message.finish(found),
                Container::Tnef(tnef) => tnef.finish(found),
                Container::Compound(compound) => compound.finish(found),
                Container::Signed(signed) => signed.finish(found),
                Container::Text(text) => text.finish(found),
            }
        }
        found.close_file();
        content
    }

    fn recognise(&mut self, found: &mut Found) -> Content {
        let bytes = std::mem::take(&mut self.start);
        let start = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&bytes);
        let content = content_of(start);
        if start.starts_with(Tnef::SIGNATURE) {
            self.containers.push(Container::Tnef(Box::new(Tnef::new())));
        } else if start.starts_with(Compound::SIGNATURE) {
            self.containers.push(Container::Compound(Compound::default()));
        } else if Signed::begins(start) {
            self.containers.push(Container::Signed(Box::default()));
        }
        let may_be_message = self.expectation == Expectation::Any && (content == Content::Header || has_field(start));
        if self.expectation == Expectation::Message || may_be_message {
            self.containers.push(Container::Message(Box::new(Message::new())));
        }
        let is_text = matches!(content, Content::Text { .. } | Content::Header);
        if self.expectation == Expectation::ShownText || self.expectation == Expectation::Any && is_text {
            self.containers.push(Container::Text(Box::default()));
        }
        self.content = Some(content);
        self.push(start, found);
        content
    }
}

fn content_of(start: &[u8]) -> Content {
    let signature = SIGNATURES.iter().find(|(signature, _)| start.starts_with(signature));
    let is_document =
        || start.get(30..).is_some_and(|name| DOCUMENT_ENTRIES.iter().any(|entry| name.starts_with(entry)));
    let is_text = start.iter().all(|byte| !byte.is_ascii_control() || b"\t\r\n\x0c\x1b".contains(byte));
    match signature {
        Some((_, "zip")) if is_document() => Content::Document,
        Some((_, kind)) if *kind != "exe" || start.contains(&0) => Content::Typed(kind),
        _ if start.starts_with(Compound::SIGNATURE) => Content::Document,
        _ if IMAGES.iter().any(|signature| start.starts_with(signature)) => Content::Image,
        _ if !is_text => Content::Unknown,
        _ if is_header(start) => Content::Header,
        // A short program may have no control character, but it is rarely UTF-8.
        _ if std::str::from_utf8(start).is_err_and(|error| error.error_len().is_some()) && is_mostly_high(start) => {
            Content::Unknown
        }
        _ => Content::Text { has_words: start.trim_ascii().iter().any(u8::is_ascii_whitespace) },
    }
}

fn is_mostly_high(start: &[u8]) -> bool {
    start.iter().filter(|byte| !byte.is_ascii()).count() * 4 > start.len()
}

/// Whether the text begins with a field, or with the first line of an mbox file.
fn is_header(start: &[u8]) -> bool {
    start.starts_with(b"From ") || fields(start).next().is_some_and(|field| is_usual(&field))
}

/// Whether a field follows other lines, which programs skip.
fn has_field(start: &[u8]) -> bool {
    fields(start).any(|field| is_usual(&field))
}

fn is_usual(field: &Field<'_>) -> bool {
    let is_word = |name: &[u8]| name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte));
    field.has_valid_name() && field.name().is_some_and(is_word)
}
