//! Walks the parts of one message as the store does, and adds the readings of other mail programs where they differ.
//!
//! A further reading begins for another boundary or transfer encoding in the same header, at a line in a header that is
//! not a field, and at a line that only begins like a delimiter.

use securanet_text::{
    mime::{
        field::Field,
        format::{is_encoded, is_message},
        parameters,
        stream::{Body, Entity, Step, Walker},
    },
    transfer::Decoder,
};

use super::{
    Found,
    file::File,
    header::{Description, Encoding, Fields},
    label::{Declared, Label},
    lines::{Lines, Piece},
};

/// A message that is being read.
pub(super) struct Message {
    lines: Lines,
    parts: Parts,
}

struct Parts {
    walker: Walker,
    fields: Fields,
    /// Whether the current line belongs to a header.
    is_in_header: bool,
    /// Whether a reading has begun before the end of the current header.
    has_early_body: bool,
    readings: Vec<Reading>,
    /// The part after the last line that only begins like a delimiter.
    stray: Option<Reading>,
    decoded: Vec<u8>,
}

/// One way to read a body.
struct Reading {
    /// It ends at a delimiter of a lower level.
    level: usize,
    decoder: Decoder,
    file: File,
    label: Option<Label>,
}

impl Message {
    pub(super) fn new() -> Self {
        Self::with(Walker::default())
    }

    fn with(walker: Walker) -> Self {
        let parts = Parts {
            walker: walker.reading_epilogues(),
            fields: Fields::default(),
            is_in_header: false,
            has_early_body: false,
            readings: Vec::new(),
            stray: None,
            decoded: Vec::new(),
        };
        Self { lines: Lines::default(), parts }
    }

    pub(super) fn push(&mut self, bytes: &[u8], found: &mut Found) {
        self.lines.push(bytes, |piece| self.parts.read(&piece, found));
    }

    pub(super) fn finish(&mut self, found: &mut Found) {
        self.lines.flush(|piece| self.parts.read(&piece, found));
        self.parts.end_header(found);
        self.parts.end_readings(0, found);
    }
}

impl Parts {
    fn read(&mut self, piece: &Piece<'_>, found: &mut Found) {
        let line = piece.bytes;
        if !piece.starts_line {
            if self.is_in_header {
                self.fields.continue_field(line, found);
            }
            return self.feed(line, found);
        }
        let step = self.walker.line(line);
        self.is_in_header = matches!(step, Step::Field | Step::Continuation);
        match step {
            Step::Field | Step::Continuation => {
                self.header_line(line, step == Step::Field, found);
                self.feed(line, found);
            }
            Step::HeaderEnd(entity) => {
                self.feed(line, found);
                self.begin_body(&entity, found);
            }
            Step::Text => {
                self.feed(line, found);
                if self.walker.boundaries().is_prefix_of(line) {
                    self.begin_stray(found);
                }
            }
            Step::Delimiter { level, .. } => {
                // With text after the boundary, it is an ordinary line for most programs.
                if self.walker.boundaries().is_exactly(line) {
                    self.end_header(found);
                    self.end_readings(level + 1, found);
                }
                self.feed(line, found);
            }
        }
    }

    fn header_line(&mut self, line: &[u8], starts_field: bool, found: &mut Found) {
        let may_begin_body =
            if starts_field { !Field::new(line).has_valid_name() } else { line.trim_ascii().is_empty() };
        if may_begin_body && !self.has_early_body && !self.fields.is_empty() {
            self.has_early_body = true;
            let description = self.fields.describe(found);
            let level = self.walker.boundaries().depth();
            self.begin_multiparts(&description, level, None, found);
            // The names are judged with the body after the empty line.
            self.begin_files(&description.encodings, &description.label.without_domains(), level, found);
        }
        if starts_field {
            self.fields.begin_field(line, found);
        } else {
            self.fields.continue_field(line, found);
        }
    }

    fn begin_body(&mut self, entity: &Entity, found: &mut Found) {
        let mut description = self.take_description(found);
        if is_message(&entity.media_type.main, &entity.media_type.sub) {
            description.label.declare(Declared::Message);
        }
        let mut walked = None;
        let mut file_level = entity.level;
        match entity.body {
            Body::Parts => {
                walked = parameters::boundary(&entity.media_type.parameters);
                // The text before the first delimiter is shown if there is no delimiter.
                file_level += usize::from(!description.may_be_leaf && !is_encoded(&entity.encoding));
            }
            Body::Message => self.walker.skip_message(),
            Body::Leaf => {}
            Body::TooDeep => return found.not_checked("parts are nested too deeply"),
        }
        self.begin_multiparts(&description, entity.level, walked.as_deref(), found);
        self.begin_files(&description.encodings, &description.label, file_level, found);
    }

    /// Begins a reading for each boundary and encoding, except for the one that the walker follows.
    fn begin_multiparts(&mut self, description: &Description, level: usize, walked: Option<&[u8]>, found: &mut Found) {
        for boundary in &description.boundaries {
            for &encoding in &description.encodings {
                if encoding == Encoding::Identity && walked.map(<[u8]>::trim_ascii_end) == Some(boundary.as_slice()) {
                    continue;
                }
                match Walker::in_multipart(boundary, description.may_be_digest) {
                    Some(walker) => {
                        let file = File::of_message(Message::with(walker), found);
                        self.readings.extend(file.map(|file| Reading::new(level, encoding, file, None)));
                    }
                    None => found.not_checked("a boundary is empty or too long"),
                }
            }
        }
    }

    fn begin_files(&mut self, encodings: &[Encoding], label: &Label, level: usize, found: &mut Found) {
        for &encoding in encodings {
            let file = File::open(label.expectation(), found);
            self.readings.extend(file.map(|file| Reading::new(level, encoding, file, Some(label.clone()))));
        }
    }

    /// RFC 2046 5.1.1 lets a program ignore any text after the boundary.
    fn begin_stray(&mut self, found: &mut Found) {
        self.stray.take().into_iter().for_each(|reading| reading.finish(found));
        let level = self.walker.boundaries().depth();
        self.stray =
            File::of_message(Message::new(), found).map(|file| Reading::new(level, Encoding::Identity, file, None));
    }

    fn take_description(&mut self, found: &mut Found) -> Description {
        self.has_early_body = false;
        std::mem::take(&mut self.fields).describe(found)
    }

    /// Ends a header that has no empty line.
    fn end_header(&mut self, found: &mut Found) {
        if !self.fields.is_empty() {
            self.take_description(found).label.judge_without_content(found);
        }
    }

    fn feed(&mut self, bytes: &[u8], found: &mut Found) {
        for reading in self.readings.iter_mut().chain(&mut self.stray).filter(|reading| reading.file.wants_more()) {
            self.decoded.clear();
            reading.decoder.push(bytes, &mut self.decoded);
            reading.file.push(&self.decoded, found);
        }
    }

    /// Ends the readings of this level and above.
    fn end_readings(&mut self, level: usize, found: &mut Found) {
        self.readings.extend(self.stray.take());
        self.readings.extract_if(.., |reading| reading.level >= level).for_each(|reading| reading.finish(found));
    }
}

impl Reading {
    fn new(level: usize, encoding: Encoding, file: File, label: Option<Label>) -> Self {
        Self { level, decoder: encoding.decoder(), file, label }
    }

    fn finish(mut self, found: &mut Found) {
        let mut rest = Vec::new();
        self.decoder.finish(&mut rest);
        self.file.push(&rest, found);
        let content = self.file.finish(found);
        self.label.iter().for_each(|label| label.judge(content, found));
    }
}
