//! Follows the structure of a message line by line, for messages that are not in memory as a whole.
//!
//! [`Walker`] finds the parts that [`super::structure`] records, because both take their rules from the same functions.
//! It has no limit for the number of parts, since it records none. It holds the open boundaries and two fields of the
//! current header.

use super::{
    allowance::Allowance,
    boundary::Boundaries,
    field::{Field, Line},
    format::{self, MediaType},
    header::FIELD_SIZE_BYTES_MAX,
    parameters,
    structure::DEPTH_MAX,
};

/// The beginning of a line in a body that decides whether it is a delimiter.
const BODY_LINE_BYTES: usize = 1024;

/// What a line is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// The first line of a header field.
    Field,
    /// A further line of a field.
    Continuation,
    /// The empty line after a header.
    HeaderEnd(Entity),
    /// A line of a leaf part, or before or after the parts of a multipart.
    Text,
    /// A delimiter. It ends everything inside the multipart of this level.
    Delimiter {
        /// The number of multiparts around its own.
        level: usize,
        /// Whether it ends the multipart; otherwise a header follows.
        closes: bool,
    },
}

/// A message or part whose header has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entity {
    /// From its first Content-Type field.
    pub media_type: MediaType,
    /// Whether it has that field.
    pub has_type: bool,
    /// From its first Content-Transfer-Encoding field, in upper case.
    pub encoding: Vec<u8>,
    /// The number of multiparts around it.
    pub level: usize,
    /// How its body is read.
    pub body: Body,
}

/// How a body is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Body {
    /// As parts between delimiters.
    Parts,
    /// As a message, beginning with its header.
    Message,
    /// As data.
    Leaf,
    /// As data, although it has parts, because [`DEPTH_MAX`] is reached.
    TooDeep,
}

/// An open multipart.
#[derive(Debug)]
struct Multipart {
    is_digest: bool,
    depth: usize,
}

/// A header that is being read.
#[derive(Debug, Default)]
struct OpenHeader {
    is_in_digest: bool,
    has_lines: bool,
    content_type: Option<Vec<u8>>,
    encoding: Option<Vec<u8>>,
    current: Current,
}

/// The field to which a continuation line belongs.
#[derive(Clone, Copy, Debug, Default)]
enum Current {
    ContentType,
    Encoding,
    #[default]
    Other,
}

/// The position in the structure of one message.
#[derive(Debug)]
pub struct Walker {
    boundaries: Boundaries,
    multiparts: Vec<Multipart>,
    /// `None` in a body.
    header: Option<OpenHeader>,
    /// The number of multiparts and messages around the current entity.
    depth: usize,
    reads_epilogues: bool,
}

impl Default for Walker {
    /// At the beginning of a message.
    fn default() -> Self {
        Self {
            boundaries: Boundaries::new(),
            multiparts: Vec::new(),
            header: Some(OpenHeader::default()),
            depth: 0,
            reads_epilogues: false,
        }
    }
}

impl Walker {
    /// At the beginning of the body of a multipart; `None` if the boundary is unusable.
    pub fn in_multipart(boundary: &[u8], is_digest: bool) -> Option<Self> {
        let mut walker = Self { header: None, ..Self::default() };
        walker.open(boundary, is_digest).then_some(walker)
    }

    /// Also finds parts after a closing delimiter, which some mail programs show.
    #[must_use]
    pub const fn reading_epilogues(mut self) -> Self {
        self.reads_epilogues = true;
        self
    }

    /// The number of bytes at the beginning of the next line that [`Walker::line`] needs.
    pub const fn line_bytes_needed(&self) -> usize {
        if self.header.is_some() { FIELD_SIZE_BYTES_MAX } else { BODY_LINE_BYTES }
    }

    /// The boundaries of the open multiparts.
    pub const fn boundaries(&self) -> &Boundaries {
        &self.boundaries
    }

    /// Reads the next line, with its line break. Only its first [`Walker::line_bytes_needed`] bytes are needed.
    pub fn line(&mut self, line: &[u8]) -> Step {
        if let Some(delimiter) = self.boundaries.at(line, 0) {
            return self.delimiter(delimiter.boundary, delimiter.closes);
        }
        if let Some(header) = self.header.take_if(|_| Line::of(line) == Line::Empty) {
            return Step::HeaderEnd(self.begin_body(&header));
        }
        self.header.as_mut().map_or(Step::Text, |header| header.line(line))
    }

    /// After [`Body::Message`]: reads that message as data.
    pub fn skip_message(&mut self) {
        self.header = None;
    }

    fn delimiter(&mut self, level: usize, closes: bool) -> Step {
        let Multipart { is_digest, depth } = self.multiparts[level];
        let stay_open = level + usize::from(!closes || self.reads_epilogues);
        self.multiparts.drain(stay_open..).for_each(|_| self.boundaries.close());
        self.depth = depth + 1;
        self.header = (!closes).then(|| OpenHeader { is_in_digest: is_digest, ..OpenHeader::default() });
        Step::Delimiter { level, closes }
    }

    fn begin_body(&mut self, header: &OpenHeader) -> Entity {
        let media_type = MediaType::read(header.content_type.as_deref(), header.is_in_digest, &mut Allowance::new());
        let encoding = format::transfer_encoding(header.encoding.as_deref());
        let level = self.multiparts.len();
        let boundary =
            (media_type.main == b"multipart").then(|| parameters::boundary(&media_type.parameters)).flatten();
        let is_message = format::is_message(&media_type.main, &media_type.sub) && !format::is_encoded(&encoding);
        let body = if (boundary.is_some() || is_message) && self.depth + 1 >= DEPTH_MAX {
            Body::TooDeep
        } else if is_message {
            self.depth += 1;
            self.header = Some(OpenHeader::default());
            Body::Message
        } else if boundary.is_some_and(|boundary| self.open(&boundary, media_type.sub == b"digest")) {
            Body::Parts
        } else {
            Body::Leaf
        };
        Entity { media_type, has_type: header.content_type.is_some(), encoding, level, body }
    }

    fn open(&mut self, boundary: &[u8], is_digest: bool) -> bool {
        let is_usable = self.boundaries.open(boundary).is_some();
        self.multiparts.extend(is_usable.then_some(Multipart { is_digest, depth: self.depth }));
        is_usable
    }
}

impl OpenHeader {
    fn line(&mut self, line: &[u8]) -> Step {
        let continues = std::mem::replace(&mut self.has_lines, true) && Line::of(line) == Line::Continuation;
        let field = Field::new(line);
        if !continues {
            self.current = if self.content_type.is_none() && field.is("Content-Type") {
                Current::ContentType
            } else if self.encoding.is_none() && field.is("Content-Transfer-Encoding") {
                Current::Encoding
            } else {
                Current::Other
            };
        }
        let value = match self.current {
            Current::ContentType => Some(self.content_type.get_or_insert_default()),
            Current::Encoding => Some(self.encoding.get_or_insert_default()),
            Current::Other => None,
        };
        if let Some(value) = value {
            let more = if continues { line } else { field.value() };
            value.extend_from_slice(&more[..more.len().min(FIELD_SIZE_BYTES_MAX - value.len())]);
        }
        if continues { Step::Continuation } else { Step::Field }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
    use securanet_model::summary::{Inside, Part};

    use super::*;
    use crate::mime::structure::scan;

    const LINES: [&str; 20] = [
        "\r\n",
        "\r\n",
        "\n",
        "\r\r\n",
        "text\r\n",
        " boundary=c\r\n",
        "--a\r\n",
        "--a junk\r\n",
        "--a--\r\n",
        "--ab\r\n",
        "--ab--\n",
        "--c\r\n",
        "Content-Type: multipart/mixed; boundary=a\r\n\r\n--a\r\n",
        "content-type : multipart/digest; boundary*0=a; boundary*1=b\r\n\r\n--ab\r\n",
        "Content-Type: multipart/mixed;\r\n",
        "Content-Type: message/rfc822\r\n",
        "Content-Type: message/global\r\n\r\n",
        "Content-Type: nonsense\r\n",
        "Content-Transfer-Encoding: base64\r\n",
        "Content-Transfer-Encoding: (x) 8bit\r\n",
    ];

    /// Offset and encoding of each body that follows an empty line.
    fn stored(message: &[u8], part: &Part, bodies: &mut Vec<(usize, Vec<u8>)>) {
        let header = &message[part.header_offset as usize..part.body_offset as usize];
        if crate::mime::field::header_size(header).is_some() {
            bodies.push((part.body_offset as usize, part.encoding.clone()));
        }
        match &part.inside {
            Inside::Nothing => {}
            Inside::Parts(parts) => parts.iter().for_each(|part| stored(message, part, bodies)),
            Inside::Message(inner) => stored(message, &inner.1, bodies),
        }
    }

    fn compare(message: &[u8]) {
        let (mut walker, mut walked, mut at) = (Walker::default(), Vec::new(), 0);
        for line in message.split_inclusive(|&byte| byte == b'\n') {
            at += line.len();
            if let Step::HeaderEnd(entity) = walker.line(line) {
                walked.push((at, entity.encoding));
            }
        }
        let mut bodies = Vec::new();
        stored(message, &scan(message).structure, &mut bodies);
        assert_eq!(walked, bodies, "{:?}", String::from_utf8_lossy(message));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(2045), ..ProptestConfig::default() })]

        #[test]
        fn walker_finds_the_parts_that_the_store_records(lines in vec(select(&LINES[..]), 0..40)) {
            compare(lines.concat().as_bytes());
        }
    }

    #[test]
    fn walker_stops_at_the_depth_at_which_the_store_stops() {
        let level =
            |at| format!("Content-Type: message/rfc822\n\nContent-Type: multipart/x; boundary={at}\n\n--{at}\n");
        compare((0..100).map(level).collect::<String>().as_bytes());
    }
}
