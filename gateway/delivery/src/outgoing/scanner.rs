//! Scanner for messages: finds long lines and bytes above 127, and the parts to which they belong, in one pass.
//!
//! It has no I/O, and [`Walker`] tells it the structure. It buffers the beginning of one line, one field, and a row for
//! each part that may need a change, all with limits. A structure that is nested too deeply counts as one opaque part.

use std::ops::Range;

use securanet_text::mime::{
    field,
    stream::{Body, Entity, Step, Walker},
};

use super::{
    encode::LINE_BYTES_MAX,
    field::{Kind, TransferEncoding},
    line::{Field, Line, Utf8},
    scan::{HighBytes, Leaf, LongLine, ROWS_MAX, Scan, Unshown},
    words,
};

/// Maximum size of all fields in ASCII form, which are needed if the next host accepts only ASCII.
const ASCII_FIELDS_BYTES_MAX: usize = 256 * 1024;

/// The position of the current line in the structure.
#[derive(Debug)]
enum Place {
    /// With its first Content-Transfer-Encoding field.
    Header(Option<Range<u64>>),
    Leaf(Leaf),
    Unshown(Unshown),
}

/// Reads a message and produces a [`Scan`].
#[derive(Debug)]
pub(crate) struct Scanner {
    at: u64,
    walker: Walker,
    line: Line,
    field: Option<Field>,
    place: Place,
    /// The level of the outermost open multipart that is signed or encrypted.
    protected_level: Option<usize>,
    /// Length of the line ending before the current line.
    line_end_before: u64,
    utf8: Utf8,
    ascii_fields_bytes: usize,
    scan: Scan,
}

impl Scanner {
    /// A scanner at the beginning of a message.
    pub(crate) fn new() -> Self {
        Self {
            at: 0,
            walker: Walker::default(),
            line: Line::default(),
            field: None,
            place: Place::Header(None),
            protected_level: None,
            line_end_before: 0,
            utf8: Utf8::default(),
            ascii_fields_bytes: 0,
            scan: Scan::default(),
        }
    }

    /// Scans more input.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let end = memchr::memchr(b'\n', bytes);
            let (piece, rest) = bytes.split_at(end.map_or(bytes.len(), |at| at + 1));
            if matches!(&self.place, Place::Leaf(leaf) if leaf.lacks_type) {
                self.utf8.push(piece);
            }
            let text = if end.is_some() { &piece[..piece.len() - 1] } else { piece };
            self.line.push(text, self.walker.line_bytes_needed());
            self.at += piece.len() as u64;
            if end.is_some() {
                self.end_line(1);
            }
            bytes = rest;
        }
    }

    /// Ends the message and returns the result.
    pub(crate) fn finish(mut self) -> Scan {
        if self.line.bytes > 0 {
            self.end_line(0);
        }
        self.end_field();
        let end = self.at;
        self.close_place(end, true);
        self.scan.size_bytes = self.at;
        self.scan
    }

    fn end_line(&mut self, line_feed: u64) {
        let mut line = std::mem::take(&mut self.line);
        let crlf = line.cr && line_feed == 1;
        self.scan.bare_line_ends |= line.bare_cr || (line.cr || line_feed == 1) && !crlf;
        let kept_bytes = line.kept.len();
        line.kept.extend((line_feed == 1).then_some(b'\n'));
        let step = self.walker.line(&line.kept);
        line.kept.truncate(kept_bytes);
        if crlf {
            line.bytes -= 1;
            if line.kept.len() as u64 > line.bytes {
                line.kept.pop();
            }
        }
        self.take_line(step, &line);
        self.line_end_before = u64::from(crlf) + line_feed;
        line.clear(self.at);
        self.line = line;
    }

    fn take_line(&mut self, step: Step, line: &Line) {
        match step {
            Step::Field => {
                self.end_field();
                self.take_header_line(line);
            }
            Step::Continuation => self.take_header_line(line),
            Step::HeaderEnd(entity) => {
                self.end_field();
                self.end_header(&entity, line);
            }
            Step::Text => self.take_text(line),
            Step::Delimiter { level, closes } => self.take_delimiter(level, closes, line),
        }
    }

    /// Whether the current line is in the header of the message itself.
    const fn is_in_own_header(&self) -> bool {
        self.scan.header_end.is_none()
    }

    const fn unshown(&self, protected: bool) -> Place {
        Place::Unshown(Unshown { range: self.at..self.at, high_bytes: 0, long_lines: false, protected })
    }

    const fn take_text(&mut self, line: &Line) {
        if let Place::Leaf(Leaf { high_bytes, long_lines, .. })
        | Place::Unshown(Unshown { high_bytes, long_lines, .. }) = &mut self.place
        {
            *high_bytes += line.high_bytes;
            *long_lines |= line.bytes > LINE_BYTES_MAX as u64;
        }
    }

    fn take_delimiter(&mut self, level: usize, closes: bool, line: &Line) {
        self.end_field();
        self.close_place(line.start.saturating_sub(self.line_end_before), false);
        self.protected_level = self.protected_level.filter(|&protected| protected <= level);
        // The text after a boundary is not limited.
        self.note_unencodable_line(line);
        self.place = if closes { self.unshown(self.protected_level.is_some()) } else { Place::Header(None) };
    }

    fn take_header_line(&mut self, line: &Line) {
        let field = self.field.get_or_insert_with(|| Field { range: line.start..line.start, ..Field::default() });
        field.range.end = self.at;
        field.keep(line);
        self.note_unencodable_line(line);
    }

    /// Records what must change in a line to which no transfer encoding applies.
    fn note_unencodable_line(&mut self, line: &Line) {
        let is_long = line.bytes > LINE_BYTES_MAX as u64;
        if is_long && self.protected_level.is_some() {
            self.scan.has_protected_long_header = true;
        } else if is_long {
            let own = self.field.as_ref().filter(|_| self.is_in_own_header());
            let name =
                own.and_then(|field| field::Field::new(&field.kept[..field.kept.len().min(LINE_BYTES_MAX)]).name());
            let long = LongLine {
                range: line.start..line.start + line.bytes,
                own_field: name.map(<[u8]>::to_ascii_lowercase),
            };
            self.row(|scan| scan.long_header_lines.push(long));
        }
        if line.high_bytes > 0 {
            let bytes = if line.bytes > line.kept.len() as u64 { HighBytes::Other } else { HighBytes::of(&line.kept) };
            let place = if self.is_in_own_header() { &mut self.scan.header } else { &mut self.scan.part_headers };
            *place = place.and(bytes);
        }
    }

    /// Processes the current field, which is now complete.
    fn end_field(&mut self) {
        let Some(field) = self.field.take() else { return };
        let read = field::Field::new(&field.kept);
        if let Place::Header(encoding_field @ None) = &mut self.place
            && read.is("Content-Transfer-Encoding")
        {
            *encoding_field = Some(field.range.clone());
        }
        if !self.is_in_own_header() {
            return;
        }
        if field.high {
            self.encode_field(&field);
        }
        if read.is("MIME-Version") {
            self.scan.has_mime_version = true;
        } else if read.is("DKIM-Signature") {
            self.scan.signatures.add(read.value(), field.cut);
        } else if read.is("Return-Path") {
            self.row(|scan| scan.return_paths.push(field.range));
        }
    }

    /// Computes the ASCII form of a field with bytes above 127.
    fn encode_field(&mut self, field: &Field) {
        let is_whole = !field.cut && field::Field::new(&field.kept).name().is_some();
        let text = std::str::from_utf8(&field.kept).ok().filter(|_| is_whole);
        match text.and_then(words::encode_field) {
            Some(ascii_fields) if self.ascii_fields_bytes + ascii_fields.len() <= ASCII_FIELDS_BYTES_MAX => {
                self.ascii_fields_bytes += ascii_fields.len();
                self.row(|scan| scan.ascii_fields.push((field.range.clone(), ascii_fields)));
            }
            _ => self.scan.has_unencodable_field = true,
        }
    }

    /// Processes the empty line after a header.
    fn end_header(&mut self, entity: &Entity, line: &Line) {
        let encoding_field = if let Place::Header(field) = &mut self.place { field.take() } else { None };
        let is_message = self.is_in_own_header();
        self.scan.header_end.get_or_insert(line.start);
        let encoding = TransferEncoding::named(&entity.encoding);
        let protected = self.protected_level.is_some();
        let subtype = entity.media_type.sub.as_slice();
        self.place = match entity.body {
            Body::Parts => {
                self.note_container(encoding, encoding_field);
                if matches!(subtype, b"signed" | b"encrypted") {
                    self.protected_level.get_or_insert(entity.level);
                }
                self.unshown(protected)
            }
            // message/global is encoded as a whole (RFC 6532 3.5), because its header may be UTF-8.
            Body::Message if subtype != b"global" => {
                self.note_container(encoding, encoding_field);
                Place::Header(None)
            }
            Body::Message | Body::Leaf | Body::TooDeep => {
                self.walker.skip_message();
                self.utf8 = Utf8::default();
                Place::Leaf(Leaf {
                    body: self.at..self.at,
                    header_end: line.start,
                    kind: Kind::of(&entity.media_type),
                    encoding,
                    encoding_field,
                    high_bytes: 0,
                    long_lines: false,
                    protected,
                    is_message,
                    is_last: false,
                    lacks_type: !entity.has_type,
                    is_utf8: true,
                })
            }
        };
    }

    fn note_container(&mut self, encoding: TransferEncoding, field: Option<Range<u64>>) {
        if matches!(encoding, TransferEncoding::EightBit | TransferEncoding::Binary)
            && let Some(field) = field
        {
            self.row(|scan| scan.containers.push(field));
        }
    }

    /// Ends the current place before `end`.
    fn close_place(&mut self, end: u64, is_last: bool) {
        let fresh = Place::Unshown(Unshown { range: end..end, high_bytes: 0, long_lines: false, protected: false });
        match std::mem::replace(&mut self.place, fresh) {
            Place::Leaf(mut leaf) if leaf.high_bytes > 0 || leaf.long_lines => {
                leaf.body.end = end.max(leaf.body.start);
                leaf.is_last = is_last;
                leaf.is_utf8 = self.utf8.is_valid();
                self.row(|scan| scan.leaves.push(leaf));
            }
            Place::Unshown(mut unshown) if unshown.high_bytes > 0 || unshown.long_lines => {
                unshown.range.end = end.max(unshown.range.start);
                self.row(|scan| scan.unshown.push(unshown));
            }
            _ => {}
        }
    }

    fn row(&mut self, push: impl FnOnce(&mut Scan)) {
        let scan = &self.scan;
        let rows = scan.leaves.len() + scan.unshown.len() + scan.containers.len() + scan.long_header_lines.len();
        if rows + scan.return_paths.len() + scan.ascii_fields.len() < ROWS_MAX {
            push(&mut self.scan);
        } else {
            self.scan.overflow = true;
        }
    }
}
