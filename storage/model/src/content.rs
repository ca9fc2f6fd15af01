//! Message content as the engine and the log store it: sealed bytes, sizes and blob ids.
//!
//! A store splits, compresses and seals a message *before* it proposes the log entry, so that neither the log nor the
//! engine contains plaintext once encryption is switched on.

use serde::{Deserialize, Serialize};

use crate::{BlobId, KeyId, KeyedHash, UnixMillis};

/// Compression of sealed bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Codec {
    /// Not compressed.
    Plain,
    /// One zstd frame.
    Zstd,
}

/// Compressed and, unless the key id is 0, encrypted bytes. Only the store's content code opens them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sealed {
    /// Version of the content's layout.
    pub format: u8,
    /// The compression.
    pub codec: Codec,
    /// The encryption key.
    pub key: KeyId,
    /// The sealed bytes.
    #[serde(with = "bytes_field")]
    pub bytes: Vec<u8>,
}

impl Sealed {
    /// Bytes that are neither compressed nor encrypted.
    #[must_use]
    pub const fn plain(format: u8, bytes: Vec<u8>) -> Self {
        Self { format, codec: Codec::Plain, key: KeyId::new(0), bytes }
    }
}

/// A message's reference to a blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct BlobRef {
    /// The blob.
    pub id: BlobId,
    /// Size of its decoded, uncompressed bytes.
    pub size_bytes: u64,
}

/// A message ready for a command: its blobs are durable, and its small parts are included here.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewMessage {
    /// Size in bytes of the message as a client fetches it, without a recipient's prefix.
    pub size_bytes: u64,
    /// The recipe, including all inline bytes.
    pub recipe: Sealed,
    /// The blobs that the recipe references, distinct, sorted.
    pub blobs: Vec<BlobRef>,
    /// A record of [`crate::summary::Summary`].
    pub summary: Sealed,
    /// Keyed hashes of Message-ID, In-Reply-To and References, the message's own id first. They determine its thread.
    pub thread_keys: Vec<KeyedHash>,
    /// INTERNALDATE; `None`: the time of the commit.
    pub internal_date: Option<UnixMillis>,
}

/// A store's reply after it has received a message and made its blobs durable.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ingested {
    /// The message for use in commands.
    pub message: NewMessage,
    /// Number of Received fields in the received message (RFC 5321 6.3), without our own trace field.
    pub received_count: u32,
    /// Keyed hash of the Message-ID and of the content without our own trace field, to recognise duplicate submissions.
    pub duplicate_key: KeyedHash,
    /// The Message-ID as written, for traces and logs; at most 255 bytes.
    pub message_id: Option<String>,
    /// Addresses of the first hundred (the newest) Delivered-To fields of the received message, in canonical form.
    /// Forwarding uses them to detect loops.
    pub delivered_to: Vec<String>,
    /// Until this time the store keeps the blobs for a command that references them.
    pub lease_until: UnixMillis,
}

/// Size of all changes to the header of one message.
pub const HEADER_CHANGES_BYTES_MAX: usize = 64 * 1024;

/// A change that a filter makes to the header of a received message. A field includes its name and its CRLF.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum HeaderChange {
    /// Inserts a field before the one at this position, counted from 0; at the end if there is none.
    Insert(u32, Vec<u8>),
    /// Replaces one of the received fields with a name, counted from 0; an empty field deletes it. If there is none, the
    /// field is added at the end.
    Replace(String, u32, Vec<u8>),
}

/// `serde_bytes` for a `Vec<u8>`: one length and one copy instead of element by element.
pub mod bytes_field {
    use std::fmt;

    use serde::{Deserializer, Serializer, de::Visitor};

    /// Serialises as bytes.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    /// Deserialises bytes.
    ///
    /// # Errors
    /// Those of the deserializer.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Bytes;
        impl Visitor<'_> for Bytes {
            type Value = Vec<u8>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }
            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
                Ok(bytes)
            }
        }
        deserializer.deserialize_byte_buf(Bytes)
    }
}
