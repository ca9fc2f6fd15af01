//! Encoding of values as records: one version byte, then postcard.
//!
//! Everything written to disk or sent to other nodes starts with its version. A record with an unknown version is an
//! error and is never skipped, because the reader does not know what it would lose.

use serde::{Deserialize, Serialize};

/// The version that this code writes.
pub const VERSION: u8 = 1;

/// Reason why a record cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// It has no version byte.
    #[error("the record is empty")]
    Empty,
    /// A newer release wrote it.
    #[error("the record has version {found}; this release reads up to {VERSION}: run the release that wrote it")]
    UnknownVersion {
        /// The version byte found.
        found: u8,
    },
    /// The bytes do not decode.
    #[error("the record is damaged: {0}")]
    Damaged(String),
}

/// Encodes a value as a record of the current version.
///
/// # Panics
/// Never for the types of this crate: they contain nothing that postcard refuses.
#[must_use]
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    encode_into(value, Vec::with_capacity(64))
}

/// Appends the encoded value to `buffer`.
#[must_use]
#[allow(clippy::expect_used, reason = "writing to a Vec fails only for a type that postcard cannot express")]
pub fn encode_into<T: Serialize + ?Sized>(value: &T, mut buffer: Vec<u8>) -> Vec<u8> {
    buffer.push(VERSION);
    postcard::to_extend(value, buffer).expect("a model type is always encodable")
}

/// Decodes a record.
///
/// # Errors
/// [`RecordError`] if it is empty, of an unknown version, or damaged.
pub fn decode<'a, T: Deserialize<'a>>(record: &'a [u8]) -> Result<T, RecordError> {
    match record.split_first() {
        None => Err(RecordError::Empty),
        Some((&VERSION, body)) => postcard::from_bytes(body).map_err(|error| RecordError::Damaged(error.to_string())),
        Some((&found, _)) => Err(RecordError::UnknownVersion { found }),
    }
}
