//! Collects the `Content-` fields of one header, and lists all that they may mean: of a field that occurs twice, some
//! mail programs use the first and others the last.

use std::collections::BTreeSet;

use securanet_text::{
    encoded_word,
    mime::{allowance::Allowance, cursor::unfold, field::Field, format::MediaType},
    transfer::Decoder,
};

use super::{Found, label::Label, lines::PIECE_BYTES_MAX, parameter::Parameters};

/// The fields of one header. A longer line arrives in pieces, of which the walker sees only the first.
const FIELDS_BYTES_MAX: usize = PIECE_BYTES_MAX - 1;
const PREFIX: &[u8] = b"content-";

/// A transfer encoding that changes how the first bytes of a file are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Encoding {
    /// Also an unknown one, which mail programs do not decode; uuencode is found by its own first line.
    Identity,
    Base64,
    QuotedPrintable,
}

impl Encoding {
    pub(super) fn decoder(self) -> Decoder {
        match self {
            Self::Identity => Decoder::Identity,
            Self::Base64 => Decoder::Base64(Default::default()),
            Self::QuotedPrintable => Decoder::QuotedPrintable(Default::default()),
        }
    }

    /// The encodings that a program may take from the value of a field.
    fn readings(value: &[u8]) -> Vec<Self> {
        let text = encoded_word::decode(&unfold(value)).to_ascii_lowercase();
        let letters: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
        let possible = [
            (Self::Identity, text != "base64" && text != "quoted-printable"),
            (Self::Base64, letters.contains("base64")),
            (Self::QuotedPrintable, letters.contains("quoted")),
        ];
        possible.into_iter().filter(|(_, is_possible)| *is_possible).map(|(encoding, _)| encoding).collect()
    }
}

/// All that a header may say about its body.
#[derive(Default)]
pub(super) struct Description {
    pub(super) label: Label,
    /// Never empty.
    pub(super) encodings: Vec<Encoding>,
    pub(super) boundaries: BTreeSet<Vec<u8>>,
    /// Whether a Content-Type field names another type than multipart.
    pub(super) may_be_leaf: bool,
    pub(super) may_be_digest: bool,
}

/// The `Content-` fields of a header that is being read.
#[derive(Default)]
pub(super) struct Fields {
    bytes: Vec<u8>,
    starts: Vec<usize>,
    is_wanted: bool,
}

impl Fields {
    pub(super) fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    pub(super) fn begin_field(&mut self, line: &[u8], found: &mut Found) {
        let text = line.trim_ascii_start();
        // Exchange takes a parameter from a line that is not indented.
        if self.is_wanted && is_name_parameter(text) {
            self.continue_field(b";", found);
            return self.continue_field(text, found);
        }
        self.is_wanted = has_prefix(text);
        if self.is_wanted && self.bytes.len() + text.len() <= FIELDS_BYTES_MAX {
            self.starts.push(self.bytes.len());
        }
        self.continue_field(text, found);
    }

    pub(super) fn continue_field(&mut self, line: &[u8], found: &mut Found) {
        // Possible in an encoded message. Programs that end a line there see another structure.
        if memchr::memchr_iter(b'\r', line).any(|at| has_prefix(&line[at + 1..])) {
            found.not_checked("a header has a bare CR");
        }
        if self.is_wanted && self.bytes.len() + line.len() > FIELDS_BYTES_MAX {
            self.is_wanted = false;
            found.not_checked("a header is too large");
        } else if self.is_wanted {
            self.bytes.extend_from_slice(line);
        }
    }

    pub(super) fn describe(&self, found: &mut Found) -> Description {
        let mut description = Description::default();
        let mut titles = Vec::new();
        let ends = self.starts.iter().copied().skip(1).chain([self.bytes.len()]);
        for field in self.starts.iter().zip(ends).map(|(&start, end)| Field::new(&self.bytes[start..end])) {
            let value = field.value();
            if field.is("Content-Type") {
                description.read_type(value, found);
            } else if field.is("Content-Disposition") {
                description.read_names(value, found);
                if value.trim_ascii_start().to_ascii_lowercase().starts_with(b"attachment") {
                    description.label.attach();
                }
            } else if field.is("Content-Transfer-Encoding") {
                description.encodings.extend(Encoding::readings(value));
            } else if field.is("Content-Description")
                || field.is("Content-Name")
                || field.is("Content-Location") && !value.contains(&b':')
            {
                titles.push(unfold(value));
            }
        }
        if description.label.takes_name_from_title() {
            titles.iter().for_each(|title| description.label.add_name(&encoded_word::decode(title)));
        }
        if description.encodings.is_empty() {
            description.encodings.push(Encoding::Identity);
        }
        description.encodings.sort_unstable();
        description.encodings.dedup();
        description
    }
}

impl Description {
    fn read_type(&mut self, value: &[u8], found: &mut Found) {
        let media_type = MediaType::read(Some(value), false, &mut Allowance::new());
        if media_type.main == b"message" && media_type.sub == b"partial" {
            found.not_checked("a message is split into several");
        }
        self.label.add_media_type(&media_type);
        self.may_be_leaf |= media_type.main != b"multipart";
        self.may_be_digest |= media_type.sub == b"digest";
        let parameters = self.read_names(value, found);
        if encoded_word::decode(&unfold(value)).to_ascii_lowercase().contains("multipart") {
            for boundary in parameters.values("boundary") {
                self.boundaries.insert(encoded_word::decode(&boundary).trim_ascii_end().into());
                self.boundaries.insert(boundary.trim_ascii_end().into());
            }
        }
    }

    fn read_names(&mut self, value: &[u8], found: &mut Found) -> Parameters {
        let parameters = Parameters::read(value, found);
        for name in ["name", "filename"].into_iter().flat_map(|key| parameters.values(key)) {
            self.label.add_name(&encoded_word::decode(&name));
            self.label.add_name(&String::from_utf8_lossy(&name));
            joined_words(&name).iter().for_each(|joined| self.label.add_name(&encoded_word::decode(joined)));
        }
        parameters
    }
}

/// Adjacent encoded words as one, if there are any. Some programs join them before decoding.
fn joined_words(name: &[u8]) -> Option<Vec<u8>> {
    let lower = name.to_ascii_lowercase();
    let word = &lower[memchr::memmem::find(&lower, b"=?")?..];
    let opening = &word[..=memchr::memchr_iter(b'?', word).nth(2)?];
    let mut joined = Vec::new();
    let mut from = 0;
    for at in memchr::memmem::find_iter(&lower, opening) {
        if let Some(before) = name[from..at].trim_ascii_end().strip_suffix(b"?=") {
            joined.extend_from_slice(before);
            from = at + opening.len();
        }
    }
    (from > 0).then(|| [&joined, &name[from..]].concat())
}

fn is_name_parameter(line: &[u8]) -> bool {
    let end = memchr::memchr2(b'=', b'*', line);
    end.is_some_and(|end| {
        ["name", "filename"].iter().any(|key| line[..end].trim_ascii().eq_ignore_ascii_case(key.as_bytes()))
    })
}

fn has_prefix(text: &[u8]) -> bool {
    text.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
}
