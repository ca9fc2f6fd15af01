//! Parses the tree of a message's parts (RFC 2045, 2046), which IMAP returns as BODYSTRUCTURE (RFC 9051 7.5.2).
//!
//! The message is read once from start to end. Malformed content becomes a leaf, never an error: a multipart without
//! any part (no boundary, or one that never occurs) is text, and an encoded or too deeply nested message/rfc822 is
//! application/octet-stream. So a leaf is never called multipart/*, message/rfc822 or message/global, and IMAP's
//! grammar can represent every tree. When the limit of parts or texts is reached, the rest of that multipart becomes
//! its last part: unparsed text including delimiters and headers, so that all of it can still be shown, fetched and
//! searched.

use memchr::memchr_iter;
use securanet_model::summary::{Envelope, Inside, Part};

use super::{
    allowance::Allowance,
    boundary::{Boundaries, Delimiter},
    cursor::Cursor,
    envelope,
    format::{self, MediaType},
    header::{Header, Name},
    parameters,
};

/// Levels of nesting that are parsed.
pub const DEPTH_MAX: usize = 64;
/// Number of parts: each takes about 600 bytes of memory wherever the structure is used.
pub const PARTS_MAX: usize = 1000;
/// Charged for each part in addition to its texts: sizes and offsets in the record.
const PART_COST_BYTES: usize = 32;

/// Result of parsing a message.
pub struct Scan<'a> {
    /// The message's header.
    pub header: Header<'a>,
    /// Its envelope.
    pub envelope: Envelope,
    /// Its parts.
    pub structure: Part,
}

/// Parses a whole message. Never fails; its time is linear in the size of the message.
pub fn scan(message: &[u8]) -> Scan<'_> {
    let mut scanner = Scanner {
        message,
        boundaries: Boundaries::new(),
        allowance: Allowance::new(),
        parts_left: PARTS_MAX,
        lines: LineCount { message, at: 0, lines: 0 },
    };
    let entity = scanner.entity(0, Kind::Message, 0);
    Scan { header: entity.header, envelope: entity.envelope, structure: entity.part }
}

/// Context in which a message or part is parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A message: it has an envelope.
    Message,
    /// A part of a multipart; text/plain by default (RFC 2045 5.2).
    Part,
    /// A part of a multipart/digest; message/rfc822 by default (RFC 2046 5.1.5).
    DigestPart,
}

struct Scanner<'a> {
    message: &'a [u8],
    boundaries: Boundaries,
    allowance: Allowance,
    parts_left: usize,
    lines: LineCount<'a>,
}

/// A message or part with its header, and the delimiter at which it ended (`None`: the end of the message).
struct Entity<'a> {
    header: Header<'a>,
    envelope: Envelope,
    part: Part,
    ended_by: Option<Delimiter>,
}

impl<'a> Scanner<'a> {
    fn entity(&mut self, start: usize, kind: Kind, depth: usize) -> Entity<'a> {
        self.parts_left = self.parts_left.saturating_sub(1);
        self.allowance.charge(PART_COST_BYTES);
        let header = Header::read(self.message, start, &self.boundaries);
        let envelope = match kind {
            Kind::Message => envelope::read(&header, &mut self.allowance),
            Kind::Part | Kind::DigestPart => Envelope::default(),
        };
        if depth == 0 {
            self.allowance.reserve_for_parts();
        }
        let mut part = self.describe(&header, kind);
        let lines_before = self.lines.before(header.end());
        let ended_by = self.body(&mut part, header.end(), depth);
        part.header_offset = start as u64;
        self.measure(&mut part, header.end(), lines_before, ended_by);
        Entity { header, envelope, part, ended_by }
    }

    /// Stores position and size of the body that starts at `start` and ends at this delimiter.
    fn measure(&mut self, part: &mut Part, start: usize, lines_before: u64, ended_by: Option<Delimiter>) {
        let end = ended_by.map_or(self.message.len(), |delimiter| delimiter.body_end).max(start);
        part.body_offset = start as u64;
        part.body_size_bytes = (end - start) as u64;
        let unfinished_line = end > start && self.message[end - 1] != b'\n';
        part.lines = self.lines.before(end) - lines_before + u64::from(unfinished_line);
    }

    /// The rest of a multipart from `start` on, as one text part.
    fn rest(&mut self, start: usize, ended_by: Option<Delimiter>) -> Part {
        let mut part = Part { encoding: b"8BIT".to_vec(), header_offset: start as u64, ..Part::default() };
        become_text(&mut part, vec![(b"charset".to_vec(), b"utf-8".to_vec())]);
        let lines_before = self.lines.before(start);
        self.measure(&mut part, start, lines_before, ended_by);
        part
    }

    /// The part's properties according to its header.
    fn describe(&mut self, header: &Header<'_>, kind: Kind) -> Part {
        let allowance = &mut self.allowance;
        let mut part = Part::default();
        set_type(&mut part, MediaType::read(header.first(Name::ContentType), kind == Kind::DigestPart, allowance));
        part.encoding = format::transfer_encoding(header.first(Name::ContentTransferEncoding));
        allowance.charge(part.encoding.len());
        let mut text = |name| header.first(name).map(|value| allowance.text(value));
        part.id = text(Name::ContentId);
        part.description = text(Name::ContentDescription);
        part.md5 = text(Name::ContentMd5);
        part.location = text(Name::ContentLocation);
        part.disposition = header.first(Name::ContentDisposition).and_then(|value| disposition(value, allowance));
        part.language = header.first(Name::ContentLanguage).map_or_else(Vec::new, |value| languages(value, allowance));
        part
    }

    /// Parses the body that starts at `start`, including nested parts; returns the delimiter at which it ended.
    fn body(&mut self, part: &mut Part, start: usize, depth: usize) -> Option<Delimiter> {
        let may_nest = depth + 1 < DEPTH_MAX && self.may_go_on();
        if part.media_type == b"multipart" {
            let own = parameters::boundary(&part.parameters)
                .filter(|_| may_nest)
                .and_then(|boundary| self.boundaries.open(&boundary));
            let ended_by = match own {
                Some(own) => self.multipart(part, own, start, depth),
                None => self.boundaries.find(self.message, start),
            };
            if part.inside == Inside::Nothing {
                become_text(part, Vec::new());
            }
            return ended_by;
        }
        if format::is_message(&part.media_type, &part.media_subtype) {
            if may_nest && !format::is_encoded(&part.encoding) {
                let entity = self.entity(start, Kind::Message, depth + 1);
                part.inside = Inside::Message(Box::new((entity.envelope, entity.part)));
                return entity.ended_by;
            }
            if !format::is_encoded(&part.encoding) && !self.may_go_on() {
                become_text(part, Vec::new());
                return self.boundaries.find(self.message, start);
            }
            (part.media_type, part.media_subtype) = (b"application".to_vec(), b"octet-stream".to_vec());
        }
        self.boundaries.find(self.message, start)
    }

    fn multipart(&mut self, part: &mut Part, own: usize, start: usize, depth: usize) -> Option<Delimiter> {
        let kind = if part.media_subtype == b"digest" { Kind::DigestPart } else { Kind::Part };
        let mut parts = Vec::new();
        let mut found = self.boundaries.find(self.message, start);
        while let Some(delimiter) = found.filter(|found| found.boundary == own && !found.closes && self.may_go_on()) {
            let entity = self.entity(delimiter.next, kind, depth + 1);
            parts.push(entity.part);
            found = entity.ended_by;
        }
        self.boundaries.close();
        let ended_by = match found {
            Some(delimiter) if delimiter.boundary == own => {
                let outer = self.boundaries.find(self.message, delimiter.next);
                if !delimiter.closes {
                    parts.push(self.rest(delimiter.next, outer));
                }
                outer
            }
            outer => outer,
        };
        if !parts.is_empty() {
            part.inside = Inside::Parts(parts);
        }
        ended_by
    }

    const fn may_go_on(&self) -> bool {
        self.parts_left > 0 && !self.allowance.is_used_up()
    }
}

/// RFC 2045 5.2: text/plain, in US-ASCII unless the parameters say otherwise.
fn become_text(part: &mut Part, parameters: Vec<parameters::Parameter>) {
    set_type(part, MediaType::plain_text(parameters));
}

fn set_type(part: &mut Part, media_type: MediaType) {
    part.media_type = media_type.main;
    part.media_subtype = media_type.sub;
    part.parameters = media_type.parameters;
}

fn disposition(value: &[u8], allowance: &mut Allowance) -> Option<(Vec<u8>, Vec<parameters::Parameter>)> {
    let mut cursor = Cursor::new(value);
    let kind = parameters::token(&mut cursor).to_ascii_lowercase();
    (!kind.is_empty()).then(|| (allowance.grant(kind), parameters::parameters(&mut cursor, allowance)))
}

/// RFC 3282: language tags, separated by commas.
fn languages(value: &[u8], allowance: &mut Allowance) -> Vec<Vec<u8>> {
    const TAGS_MAX: usize = 64;
    let tags = value.split(|&byte| byte == b',').map(|tag| parameters::token(&mut Cursor::new(tag)));
    tags.filter(|tag| !tag.is_empty()).take(TAGS_MAX).map(|tag| allowance.text(tag)).collect()
}

/// Counts line ends before a position. Positions (nearly always) increase, so each byte is read only once.
struct LineCount<'a> {
    message: &'a [u8],
    at: usize,
    lines: u64,
}

impl LineCount<'_> {
    fn before(&mut self, place: usize) -> u64 {
        let count = |text: &[u8]| memchr_iter(b'\n', text).count() as u64;
        if place >= self.at {
            self.lines += count(&self.message[self.at..place]);
        } else {
            // An empty part: its body starts after the line break that belongs to the next delimiter.
            self.lines -= count(&self.message[place..self.at]);
        }
        self.at = place;
        self.lines
    }
}
