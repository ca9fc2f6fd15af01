//! The structure of a message, as far as it matters for conversion.

use std::ops::Range;

use super::{
    field::{Kind, TransferEncoding},
    signed::Signatures,
};

/// Maximum number of parts, containers and lines that may need a change.
pub(super) const ROWS_MAX: usize = 10_000;

/// The kind of bytes above 127 in a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum HighBytes {
    /// There are none.
    #[default]
    Ascii,
    /// They are valid UTF-8.
    Utf8,
    /// They are not valid UTF-8.
    Other,
}

impl HighBytes {
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Ascii, other) | (other, Self::Ascii) => other,
            (Self::Utf8, Self::Utf8) => Self::Utf8,
            _ => Self::Other,
        }
    }

    pub(super) fn of(bytes: &[u8]) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) if text.is_ascii() => Self::Ascii,
            Ok(_) => Self::Utf8,
            Err(_) => Self::Other,
        }
    }
}

/// A leaf part with long lines or bytes above 127.
#[derive(Clone, Debug)]
pub(super) struct Leaf {
    pub(super) body: Range<u64>,
    /// Position for additional header fields: the empty line after its header.
    pub(super) header_end: u64,
    pub(super) kind: Kind,
    pub(super) encoding: TransferEncoding,
    /// Its Content-Transfer-Encoding field.
    pub(super) encoding_field: Option<Range<u64>>,
    /// Number of bytes above 127.
    pub(super) high_bytes: u64,
    pub(super) long_lines: bool,
    /// Inside of multipart/signed or multipart/encrypted.
    pub(super) protected: bool,
    /// It is the message itself and not one of its parts.
    pub(super) is_message: bool,
    /// Its body ends with the message, so no delimiter adds the last CRLF.
    pub(super) is_last: bool,
    /// It has no Content-Type.
    pub(super) lacks_type: bool,
    /// Whether it is UTF-8; valid only without a Content-Type.
    pub(super) is_utf8: bool,
}

/// Text outside of the parts, which mail clients do not show.
#[derive(Clone, Debug)]
pub(super) struct Unshown {
    pub(super) range: Range<u64>,
    pub(super) high_bytes: u64,
    pub(super) long_lines: bool,
    pub(super) protected: bool,
}

/// A line of a header, or a delimiter, that is too long.
#[derive(Clone, Debug)]
pub(super) struct LongLine {
    /// Without its CRLF.
    pub(super) range: Range<u64>,
    /// In the header of the message itself: the name of its field, in lower case.
    pub(super) own_field: Option<Vec<u8>>,
}

/// The result of scanning a message.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    pub(super) size_bytes: u64,
    /// Bytes above 127 in the header of the message itself.
    pub(super) header: HighBytes,
    /// Bytes above 127 in the header of a part.
    pub(super) part_headers: HighBytes,
    pub(super) leaves: Vec<Leaf>,
    pub(super) unshown: Vec<Unshown>,
    /// Content-Transfer-Encoding fields of multiparts and enclosed messages with the value 8bit or binary.
    pub(super) containers: Vec<Range<u64>>,
    pub(super) long_header_lines: Vec<LongLine>,
    pub(super) signatures: Signatures,
    /// A header line is too long, but inside of a protected part.
    pub(super) has_protected_long_header: bool,
    /// Return-Path fields of the message itself.
    pub(super) return_paths: Vec<Range<u64>>,
    /// UTF-8 fields of the message itself, with their ASCII form.
    pub(super) ascii_fields: Vec<(Range<u64>, Vec<u8>)>,
    /// Some UTF-8 fields have no ASCII form.
    pub(super) has_unencodable_field: bool,
    /// Position for additional fields in the message's header; `None` if it has no body.
    pub(super) header_end: Option<u64>,
    pub(super) has_mime_version: bool,
    pub(super) bare_line_ends: bool,
    /// The lists are incomplete because of [`ROWS_MAX`], so the necessary changes are unknown.
    pub(super) overflow: bool,
}
