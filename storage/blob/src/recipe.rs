//! The recipe: the instructions to restore a stored message byte for byte.
//!
//! A message is a sequence of segments. A large leaf part is a blob: decoded if it is base64 that encoding restores
//! exactly, otherwise unchanged. Everything else is inline, in one block of bytes that is divided among the inline
//! segments in order; if that block is itself large (a giant header, thousands of small parts), it is a blob too.

use securanet_model::{
    content::{BlobRef, bytes_field},
    limits::BLOB_PART_SIZE_BYTES_MIN,
    record,
    summary::{Inside, Part},
};
use serde::{Deserialize, Serialize};

use crate::{
    BlobError,
    base64::{self, Encoded, Layout},
};

/// Blobs of one message. Further parts stay inline, so that a sender cannot make the recipe, or the wait for its blobs,
/// arbitrarily long.
const BLOBS_MAX: usize = 1000;
/// Inline bytes that are stored in the recipe itself; more are stored as a blob.
pub(crate) const INLINE_SIZE_BYTES_MAX: usize = 64 * 1024;

/// Larger than any real part or line; sizes above it could overflow in computations.
const PART_SIZE_BYTES_MAX: u64 = 1 << 48;

/// The instructions to restore a message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Recipe {
    /// Size in bytes of the message.
    pub(crate) size_bytes: u64,
    /// Its segments, in order.
    pub(crate) segments: Vec<Segment>,
    /// The bytes of all inline segments.
    pub(crate) inline: Inline,
}

/// A section of the message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Segment {
    /// The next bytes of the inline block.
    Inline {
        /// Number of bytes.
        size_bytes: u64,
    },
    /// A blob with the unchanged bytes.
    Raw(BlobRef),
    /// A blob whose content has to be base64 encoded.
    Base64 {
        /// The decoded bytes.
        blob: BlobRef,
        /// The lines of the encoded text.
        layout: Layout,
    },
}

/// Location of the inline bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Inline {
    /// In the recipe.
    Here(#[serde(with = "bytes_field")] Vec<u8>),
    /// In a blob.
    Blob(BlobRef),
}

impl Segment {
    /// Number of bytes in the message.
    pub(crate) fn size_bytes(&self) -> u64 {
        match self {
            Self::Inline { size_bytes } => *size_bytes,
            Self::Raw(blob) => blob.size_bytes,
            Self::Base64 { blob, layout } => layout.encoded_size_bytes(blob.size_bytes),
        }
    }
}

impl Recipe {
    /// Encodes the recipe as a record.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let inline = if let Inline::Here(bytes) = &self.inline { bytes.len() } else { 0 };
        record::encode_into(self, Vec::with_capacity(inline + 32 + 64 * self.segments.len()))
    }

    /// Decodes a record and checks the recipe.
    ///
    /// # Errors
    /// [`BlobError::Record`], [`BlobError::Sealed`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, BlobError> {
        let recipe: Self = record::decode(bytes)?;
        recipe.check()?;
        Ok(recipe)
    }

    /// Checks the properties on which readers rely.
    ///
    /// # Errors
    /// [`BlobError::Sealed`] if the recipe is inconsistent.
    fn check(&self) -> Result<(), BlobError> {
        let inconsistent = |what: &str| Err(BlobError::Sealed(format!("the recipe is inconsistent: {what}")));
        let mut inline = 0_u64;
        let mut all = 0_u64;
        for segment in &self.segments {
            match segment {
                Segment::Base64 { layout, .. } if !(1..=PART_SIZE_BYTES_MAX).contains(&layout.line_length) => {
                    return inconsistent("impossible line length");
                }
                Segment::Raw(blob) | Segment::Base64 { blob, .. } if blob.size_bytes > PART_SIZE_BYTES_MAX => {
                    return inconsistent("impossible size of a part");
                }
                Segment::Inline { size_bytes } => inline = inline.saturating_add(*size_bytes),
                Segment::Raw(_) | Segment::Base64 { .. } => {}
            }
            all = all.saturating_add(segment.size_bytes());
        }
        let inline_here = match &self.inline {
            Inline::Here(bytes) => bytes.len() as u64,
            Inline::Blob(blob) => blob.size_bytes,
        };
        if inline != inline_here {
            return inconsistent("size of its inline segments");
        }
        if all != self.size_bytes { inconsistent("size of the message") } else { Ok(()) }
    }
}

/// A section of a message that is being split.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Piece<'a> {
    /// Stored inline.
    Inline(&'a [u8]),
    /// Stored as a blob without changes.
    Raw(&'a [u8]),
    /// Stored as a decoded blob if it can be decoded: a body that contains base64.
    Base64(&'a [u8], Encoded),
}

/// Splits a message into pieces, which together are the whole message.
pub(crate) fn cut<'a>(message: &'a [u8], structure: &Part) -> Vec<Piece<'a>> {
    let mut leaves = Vec::new();
    collect_large_leaves(structure, &mut leaves);
    let mut pieces = Vec::with_capacity(2 * leaves.len() + 1);
    let mut at = 0;
    for leaf in leaves {
        let Ok(start) = usize::try_from(leaf.body_offset) else { continue };
        let Some(body) = message.get(start..start + leaf.body_size_bytes as usize).filter(|_| start >= at) else {
            continue;
        };
        push_inline(&mut pieces, &message[at..start]);
        pieces.push(match base64::find(body).filter(|found| leaf.encoding == b"BASE64" && is_worth_it(body, found)) {
            Some(encoded) => Piece::Base64(body, encoded),
            None => Piece::Raw(body),
        });
        at = start + body.len();
    }
    push_inline(&mut pieces, &message[at..]);
    pieces
}

fn push_inline<'a>(pieces: &mut Vec<Piece<'a>>, bytes: &'a [u8]) {
    if !bytes.is_empty() {
        pieces.push(Piece::Inline(bytes));
    }
}

/// Text around the base64 is stored inline, so it must be short.
const fn is_worth_it(body: &[u8], encoded: &Encoded) -> bool {
    let around = body.len() - (encoded.end - encoded.start);
    encoded.end - encoded.start >= BLOB_PART_SIZE_BYTES_MIN as usize && around < BLOB_PART_SIZE_BYTES_MIN as usize / 4
}

fn collect_large_leaves<'p>(part: &'p Part, leaves: &mut Vec<&'p Part>) {
    match &part.inside {
        Inside::Parts(parts) => parts.iter().for_each(|part| collect_large_leaves(part, leaves)),
        Inside::Message(message) => collect_large_leaves(&message.1, leaves),
        Inside::Nothing if part.body_size_bytes >= BLOB_PART_SIZE_BYTES_MIN && leaves.len() < BLOBS_MAX => {
            leaves.push(part);
        }
        Inside::Nothing => {}
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::{BlobId, TenantId};

    use super::*;
    use crate::base64::LineBreak;

    fn recipe() -> Recipe {
        let blob = |byte, size_bytes| BlobRef { id: BlobId { tenant: TenantId::new(9), hash: [byte; 32] }, size_bytes };
        let layout = Layout { line_length: 76, line_break: LineBreak::CrLf };
        Recipe {
            size_bytes: 5 + 20_000 + 78 + 4,
            segments: vec![
                Segment::Inline { size_bytes: 5 },
                Segment::Raw(blob(1, 20_000)),
                Segment::Base64 { blob: blob(2, 58), layout },
            ],
            inline: Inline::Here(b"A: b\n".to_vec()),
        }
    }

    #[test]
    fn recipe_encoding_is_frozen() {
        let frozen = "01f79c0103000501090101010101010101010101010101010101010101010101010101010101010101a09c01020902020202\
                      020202020202020202020202020202020202020202020202020202023a4c000005413a20620a";
        let hex: String = recipe().encode().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, frozen);
        let bytes: Vec<u8> =
            (0..hex.len() / 2).map(|at| u8::from_str_radix(&frozen[2 * at..2 * at + 2], 16).unwrap()).collect();
        assert_eq!(Recipe::decode(&bytes).unwrap(), recipe());
    }

    #[test]
    fn inconsistent_recipe_is_refused() {
        let mut changed = recipe();
        changed.size_bytes += 1;
        assert!(Recipe::decode(&changed.encode()).is_err());
        let mut changed = recipe();
        changed.inline = Inline::Here(b"A: b".to_vec());
        assert!(Recipe::decode(&changed.encode()).is_err());
        let mut changed = recipe();
        let Segment::Base64 { layout, .. } = &mut changed.segments[2] else { panic!("not base64") };
        layout.line_length = 0;
        assert!(Recipe::decode(&changed.encode()).is_err());
    }

    #[test]
    fn sizes_that_could_overflow_are_refused() {
        for (line, part) in [(u64::MAX, 58), (76, u64::MAX), (1, u64::MAX / 3), (PART_SIZE_BYTES_MAX + 1, 58)] {
            let mut changed = recipe();
            let Segment::Base64 { layout, blob } = &mut changed.segments[2] else { panic!("not base64") };
            (layout.line_length, blob.size_bytes) = (line, part);
            assert!(Recipe::decode(&changed.encode()).is_err(), "{line} {part}");
        }
        let mut changed = recipe();
        changed.segments = vec![Segment::Raw(BlobRef { size_bytes: u64::MAX, ..blob_of(&changed) })];
        assert!(Recipe::decode(&changed.encode()).is_err());
    }

    fn blob_of(recipe: &Recipe) -> BlobRef {
        match recipe.segments[1] {
            Segment::Raw(blob) => blob,
            _ => panic!("not raw"),
        }
    }
}
