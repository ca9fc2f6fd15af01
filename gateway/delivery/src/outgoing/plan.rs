//! Conversion plan: the edits with which the next host accepts a message, derived from a [`Scan`].
//!
//! | found | change |
//! |---|---|
//! | none of the following | none |
//! | Return-Path field (RFC 5321 4.4) | removed |
//! | a line over 998 bytes in a leaf part | the part is encoded as quoted-printable (text) or base64 |
//! | the same in base64 or quoted-printable | shorter lines, with the same decoded content |
//! | the same in a header | folded |
//! | bytes above 127 in a leaf part, no 8BITMIME | the part is encoded as quoted-printable (text) or base64 |
//! | either of them outside of the parts | lines broken, `?` for each such byte |
//! | a long line in multipart/signed or /encrypted, or in an unknown encoding | none, because a change would certainly damage the part, while the next host may accept it |
//! | a long line in the body or a signed field of a message with a DKIM signature | none, because the signature would fail, and with it DMARC; unless bytes above 127 need a conversion anyway |
//! | bytes above 127 in multipart/signed or /encrypted, or in an unknown encoding, no 8BITMIME | [`Unsendable`] 5.6.3 |
//! | bytes above 127 in a part's header, no 8BITMIME | [`Unsendable`] 5.6.3 |
//! | UTF-8 in the message's header, no SMTPUTF8 | encoded words (RFC 2047) if mail clients show the same text, else [`Unsendable`] 5.6.7 |
//! | other bytes above 127 in the message's header | none with 8BITMIME, else [`Unsendable`] 5.6.3 |
//! | bare CR or LF | replaced by CRLF, also in signed mail |

use std::{collections::HashMap, ops::Range};

use super::{
    encode::{Encoder, Quoted, RewrapQuoted},
    field::{Kind, TransferEncoding},
    scan::{HighBytes, Leaf, LongLine, ROWS_MAX, Scan},
};

/// The relevant extensions of the next host, from its reply to EHLO.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Path {
    /// RFC 6152 8BITMIME.
    pub eight_bit_mime: bool,
    /// RFC 6531 SMTPUTF8.
    pub smtp_utf8: bool,
}

impl Path {
    /// Whether the host accepts only ASCII. SMTPUTF8 implies 8-bit content (RFC 6531 3.1).
    const fn is_narrow(self) -> bool {
        !self.eight_bit_mime && !self.smtp_utf8
    }
}

/// The reason for which a message cannot be converted for a host. Permanent for that host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unsendable {
    /// The header is UTF-8, and the host does not support that (RFC 6531 3.4).
    #[error("the message header has non-ASCII characters, but the remote server does not support SMTPUTF8")]
    HeaderNeedsUtf8,
    /// The header has bytes above 127 in an unknown character set.
    #[error("the message header has 8-bit characters, but the remote server does not support 8BITMIME")]
    EightBitHeader,
    /// The header of a part or of an enclosed message has bytes above 127.
    #[error("the header of a message part has 8-bit characters, but the remote server does not support 8BITMIME")]
    EightBitPartHeader,
    /// Signed or encrypted parts must not be changed.
    #[error("a signed or encrypted part has 8-bit characters, but the remote server does not support 8BITMIME")]
    EightBitProtected,
    /// The part must not be encoded, or its encoding is unknown.
    #[error("a part has 8-bit characters that cannot be converted, but the remote server does not support 8BITMIME")]
    EightBitUnencodable,
    /// The message exceeds the limit of parts.
    #[error("the message has more than {ROWS_MAX} parts that need conversion for the remote server")]
    TooManyParts,
}

impl Unsendable {
    /// The RFC 3463 status.
    #[must_use]
    pub const fn status(self) -> (u8, u16, u16) {
        match self {
            Self::HeaderNeedsUtf8 => (5, 6, 7),
            _ => (5, 6, 3),
        }
    }
}

/// The replacement for a range of the message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum With {
    Bytes(Vec<u8>),
    Base64 { final_line_end: bool },
    QuotedPrintable,
    RewrapBase64 { final_line_end: bool },
    RewrapQuoted,
    Unshown,
    Fold,
}

impl With {
    /// The encoder for the range, if it needs one.
    pub(super) fn encoder(&self) -> Option<Encoder> {
        Some(match self {
            Self::Bytes(_) => return None,
            Self::Base64 { .. } => Encoder::Base64(Vec::new()),
            Self::QuotedPrintable => Encoder::Quoted(Quoted::default()),
            Self::RewrapBase64 { .. } => Encoder::RewrapBase64(0),
            Self::RewrapQuoted => Encoder::RewrapQuoted(RewrapQuoted::default()),
            Self::Unshown => Encoder::Unshown(0),
            Self::Fold => Encoder::Fold(Vec::new()),
        })
    }

    /// Whether a CRLF must be added, because that of the range itself is part of the encoded data.
    pub(super) const fn final_line_end(&self) -> bool {
        matches!(self, Self::Base64 { final_line_end: true } | Self::RewrapBase64 { final_line_end: true })
    }
}

/// A range of the message and its replacement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Edit {
    pub(super) range: Range<u64>,
    pub(super) with: With,
}

/// The changes to a message for a [`Path`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// In order and without overlaps.
    pub(super) edits: Vec<Edit>,
    pub(super) fix_line_ends: bool,
    pub(super) size_bytes_about: u64,
    pub(super) eight_bit: bool,
    pub(super) utf8: bool,
}

impl Plan {
    /// Whether the message is sent unchanged.
    #[must_use]
    pub fn is_untouched(&self) -> bool {
        self.edits.is_empty() && !self.fix_line_ends
    }

    /// Whether the converted message has bytes above 127, which requires BODY=8BITMIME.
    #[must_use]
    pub const fn is_eight_bit(&self) -> bool {
        self.eight_bit
    }

    /// Whether the converted header is UTF-8, which requires SMTPUTF8.
    #[must_use]
    pub const fn needs_utf8(&self) -> bool {
        self.utf8
    }
}

impl Scan {
    /// The size of the message.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Whether there are bytes above 127 anywhere.
    #[must_use]
    pub fn is_eight_bit(&self) -> bool {
        self.has_eight_bit_parts() || self.header != HighBytes::Ascii || self.part_headers != HighBytes::Ascii
    }

    /// Whether the header has non-ASCII UTF-8, which requires SMTPUTF8.
    #[must_use]
    pub const fn needs_utf8(&self) -> bool {
        matches!(self.header, HighBytes::Utf8)
    }

    /// The changes for a host. None if the message has neither long lines nor bytes above 127.
    ///
    /// # Errors
    /// [`Unsendable`] if the message cannot be converted for this host.
    pub fn plan(&self, path: Path) -> Result<Plan, Unsendable> {
        self.check(path)?;
        let narrow = path.is_narrow();
        let mut edits = Vec::new();
        let remove = |range: &Range<u64>| Edit { range: range.clone(), with: With::Bytes(Vec::new()) };
        edits.extend(self.return_paths.iter().map(remove));
        if self.header == HighBytes::Utf8 && !path.smtp_utf8 {
            let ascii_fields = |(range, field): &(Range<u64>, Vec<u8>)| Edit {
                range: range.clone(),
                with: With::Bytes(field.clone()),
            };
            edits.extend(self.ascii_fields.iter().map(ascii_fields));
        }
        let keeps_signed = self.keeps_signed(path);
        if !keeps_signed {
            self.edit_body(narrow, &mut edits)?;
        }
        let is_unsigned =
            |line: &LongLine| line.own_field.as_ref().is_some_and(|name| !self.signatures.cover_field(name));
        let folded = self.long_header_lines.iter().filter(|line| !keeps_signed || is_unsigned(line));
        edits.extend(folded.map(|line| Edit { range: line.range.clone(), with: With::Fold }));
        Ok(Plan {
            size_bytes_about: self.size_after(&edits),
            eight_bit: !narrow && self.is_eight_bit(),
            utf8: path.smtp_utf8 && self.needs_utf8(),
            edits: in_order(edits),
            fix_line_ends: self.bare_line_ends,
        })
    }

    /// Whether the message has a DKIM signature, and the host takes its body without a conversion.
    pub(super) fn keeps_signed(&self, path: Path) -> bool {
        self.signatures.cover_body() && !(path.is_narrow() && self.has_eight_bit_parts())
    }

    fn has_eight_bit_parts(&self) -> bool {
        self.leaves.iter().any(|leaf| leaf.high_bytes > 0) || self.unshown.iter().any(|text| text.high_bytes > 0)
    }

    /// Adds the edits of all parts, and of the fields that describe them.
    fn edit_body(&self, narrow: bool, edits: &mut Vec<Edit>) -> Result<(), Unsendable> {
        let mut encoded = false;
        for leaf in &self.leaves {
            encoded |= self.edit_leaf(leaf, narrow, edits)?;
        }
        let unshown = self.unshown.iter().filter(|unshown| !unshown.protected && (narrow || unshown.long_lines));
        edits.extend(unshown.map(|unshown| Edit { range: unshown.range.clone(), with: With::Unshown }));
        if narrow {
            let with = || With::Bytes(b"Content-Transfer-Encoding: 7bit\r\n".to_vec());
            edits.extend(self.containers.iter().map(|range| Edit { range: range.clone(), with: with() }));
        }
        if let Some(at) = self.header_end.filter(|_| encoded && !self.has_mime_version) {
            edits.push(Edit { range: at..at, with: With::Bytes(b"MIME-Version: 1.0\r\n".to_vec()) });
        }
        Ok(())
    }

    /// Detects problems that no edit can solve.
    fn check(&self, path: Path) -> Result<(), Unsendable> {
        match self.header {
            HighBytes::Utf8 if !path.smtp_utf8 && (self.has_unencodable_field || self.overflow) => {
                return Err(Unsendable::HeaderNeedsUtf8);
            }
            HighBytes::Other if path.is_narrow() => return Err(Unsendable::EightBitHeader),
            _ => {}
        }
        if !path.is_narrow() {
            return Ok(());
        }
        if self.part_headers != HighBytes::Ascii {
            return Err(Unsendable::EightBitPartHeader);
        }
        if self.unshown.iter().any(|unshown| unshown.protected && unshown.high_bytes > 0) {
            return Err(Unsendable::EightBitProtected);
        }
        if self.overflow { Err(Unsendable::TooManyParts) } else { Ok(()) }
    }

    /// Adds the edits of a leaf part; returns whether its encoding has changed.
    fn edit_leaf(&self, leaf: &Leaf, narrow: bool, edits: &mut Vec<Edit>) -> Result<bool, Unsendable> {
        let high = narrow && leaf.high_bytes > 0;
        if !high && !leaf.long_lines {
            return Ok(false);
        }
        if leaf.protected {
            return if high { Err(Unsendable::EightBitProtected) } else { Ok(false) };
        }
        let Some(with) = coding(leaf) else {
            return if high { Err(Unsendable::EightBitUnencodable) } else { Ok(false) };
        };
        edits.push(Edit { range: leaf.body.clone(), with: with.clone() });
        let name = match with {
            With::Base64 { .. } => "base64",
            With::QuotedPrintable => "quoted-printable",
            _ => return Ok(false),
        };
        let mut fields = format!("Content-Transfer-Encoding: {name}\r\n").into_bytes();
        if leaf.is_message && leaf.lacks_type && leaf.high_bytes > 0 {
            // RFC 1428: an unknown character set is not guessed.
            let charset = if leaf.is_utf8 { "utf-8" } else { "unknown-8bit" };
            fields.extend_from_slice(format!("Content-Type: text/plain; charset={charset}\r\n").as_bytes());
        }
        let range = leaf.encoding_field.clone().unwrap_or(leaf.header_end..leaf.header_end);
        edits.push(Edit { range, with: With::Bytes(fields) });
        Ok(true)
    }

    /// An estimate of the size after the edits, rather too large (RFC 1870 6.1).
    fn size_after(&self, edits: &[Edit]) -> u64 {
        let high: HashMap<u64, u64> = self.leaves.iter().map(|leaf| (leaf.body.start, leaf.high_bytes)).collect();
        let growth: u64 = edits
            .iter()
            .map(|edit| {
                let bytes = edit.range.end - edit.range.start;
                match &edit.with {
                    With::Bytes(with) => with.len() as u64,
                    With::Base64 { .. } => bytes * 2 / 5 + 4,
                    With::QuotedPrintable | With::RewrapQuoted => {
                        bytes / 16 + 4 + 2 * high.get(&edit.range.start).copied().unwrap_or(0)
                    }
                    With::RewrapBase64 { .. } => bytes / 38 + 2,
                    With::Unshown | With::Fold => bytes / 400 + 2,
                }
            })
            .sum();
        self.size_bytes + growth
    }
}

/// The encoding that makes a leaf part's lines short and ASCII; `None` if there is none.
pub(super) fn coding(leaf: &Leaf) -> Option<With> {
    match leaf.encoding {
        TransferEncoding::Base64 => Some(With::RewrapBase64 { final_line_end: leaf.is_last }),
        TransferEncoding::QuotedPrintable => Some(With::RewrapQuoted),
        TransferEncoding::Other => None,
        TransferEncoding::SevenBit | TransferEncoding::EightBit | TransferEncoding::Binary => {
            // If more than a quarter of the bytes needs three characters each, base64 is shorter.
            let mostly_ascii = leaf.high_bytes * 4 < leaf.body.end - leaf.body.start;
            match leaf.kind {
                Kind::Unencodable => None,
                Kind::Text if mostly_ascii => Some(With::QuotedPrintable),
                _ => Some(With::Base64 { final_line_end: leaf.is_last }),
            }
        }
    }
}

/// Sorts edits and drops those inside another one, such as a long line in a removed field.
fn in_order(mut edits: Vec<Edit>) -> Vec<Edit> {
    edits.sort_by_key(|edit| (edit.range.start, std::cmp::Reverse(edit.range.end)));
    let mut end = 0;
    edits.retain(|edit| {
        let kept = edit.range.start >= end;
        end = end.max(edit.range.end);
        kept
    });
    edits
}
