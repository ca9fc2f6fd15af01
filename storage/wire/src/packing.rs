//! Compression of the frames with which a gateway sends and reads messages, for links between sites.
//!
//! Each frame is packed on its own, so a stream holds no context, and the size of one message reveals nothing about
//! another. The receiver announces support in the metadata of a call; earlier releases announce nothing and get plain
//! frames. [`crate::content`] unpacks them. Requests and responses to queries are not packed: their content is sealed.

use prost::Message;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::{WireError, content::FRAME_SIZE_BYTES_MAX, proto};

const KEY: &str = "securanet-packing";
const FORMAT: &str = "zstd";
/// The fastest regular level, because frames are packed on the threads that serve connections.
const LEVEL: i32 = 1;
/// Frames of at most this size would hardly shrink.
const PLAIN_BYTES_MAX: usize = 256;
/// Smaller results are padded: the HTTP/2 library closes a connection on which many tiny frames wait to be read.
const PACKED_BYTES_MIN: usize = 256;
/// The magic number of padding (RFC 8878 3.1.2).
const SKIPPABLE_FRAME: u32 = 0x184D_2A50;
/// The largest content of a frame, and the fields around it.
const UNPACKED_BYTES_MAX: usize = FRAME_SIZE_BYTES_MAX + 64;

/// Announces that the peer may send packed frames.
pub fn announce(metadata: &mut MetadataMap) {
    metadata.insert(KEY, MetadataValue::from_static(FORMAT));
}

/// Whether the peer accepts packed frames in the format of this release.
#[must_use]
pub fn is_announced(metadata: &MetadataMap) -> bool {
    metadata.get(KEY).is_some_and(|format| format.as_bytes() == FORMAT.as_bytes())
}

/// Packs a frame for a store, if that makes it smaller.
#[must_use]
pub fn pack_put(frame: proto::PutFrame) -> proto::PutFrame {
    pack(&frame).map_or(frame, |packed| proto::PutFrame { frame: Some(proto::put_frame::Frame::Packed(packed)) })
}

/// Packs a frame for a gateway, if that makes it smaller.
#[must_use]
pub fn pack_read(frame: proto::ReadFrame) -> proto::ReadFrame {
    pack(&frame).map_or(frame, |packed| proto::ReadFrame { frame: Some(proto::read_frame::Frame::Packed(packed)) })
}

fn pack(frame: &impl Message) -> Option<Vec<u8>> {
    let size_bytes = frame.encoded_len();
    if size_bytes <= PLAIN_BYTES_MAX {
        return None;
    }
    // Compression fails only without memory, and the plain frame is always valid.
    let mut packed = zstd::bulk::compress(&frame.encode_to_vec(), LEVEL).ok()?;
    if packed.len() < PACKED_BYTES_MIN {
        let padding = PACKED_BYTES_MIN - packed.len();
        packed.extend_from_slice(&SKIPPABLE_FRAME.to_le_bytes());
        packed.extend_from_slice(&u32::try_from(padding).ok()?.to_le_bytes());
        packed.resize(packed.len() + padding, 0);
    }
    // The field for a packed frame takes some bytes too.
    (packed.len() + 8 < size_bytes).then_some(packed)
}

/// Unpacks a frame. It allocates the stated size, after checking it, and no window.
pub(crate) fn unpack<T: Message + Default>(packed: &[u8]) -> Result<T, WireError> {
    let stated = zstd::zstd_safe::get_frame_content_size(packed).ok().flatten();
    let size_bytes = stated.and_then(|size| usize::try_from(size).ok()).filter(|size| *size <= UNPACKED_BYTES_MAX);
    let plain = size_bytes.and_then(|size_bytes| zstd::bulk::decompress(packed, size_bytes).ok());
    plain.and_then(|plain| T::decode(bytes::Bytes::from(plain)).ok()).ok_or(WireError::Field("packed"))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::content::{self, PutStep, ReadAnswer};

    fn text(size_bytes: usize) -> Bytes {
        b"a line of text\r\n".iter().copied().cycle().take(size_bytes).collect()
    }

    fn put_of(packed: Vec<u8>) -> Result<PutStep, WireError> {
        content::put_from_wire(proto::PutFrame { frame: Some(proto::put_frame::Frame::Packed(packed)) })
    }

    #[test]
    fn largest_frames_shrink_and_are_restored() {
        let step = PutStep::Bytes(text(FRAME_SIZE_BYTES_MAX));
        let frame = pack_put(content::put_to_wire(step.clone()));
        assert!((PACKED_BYTES_MIN..1000).contains(&frame.encoded_len()));
        assert_eq!(content::put_from_wire(frame), Ok(step));
        let answer = ReadAnswer::Chunk { bytes: text(FRAME_SIZE_BYTES_MAX), last: true };
        let frame = pack_read(content::read_answer_to_wire(answer.clone()));
        assert!(frame.encoded_len() < 1000);
        assert_eq!(content::read_answer_from_wire(frame), Ok(answer));
    }

    #[test]
    fn small_or_random_content_stays_plain() {
        let mut random = vec![0; 4096];
        aws_lc_rs::rand::fill(&mut random).unwrap();
        for bytes in [text(100), random.into()] {
            let frame = content::put_to_wire(PutStep::Bytes(bytes));
            assert_eq!(pack_put(frame.clone()), frame);
        }
    }

    #[test]
    fn oversized_truncated_joined_or_nested_frame_is_refused() {
        let packed = |size_bytes| pack(&content::put_to_wire(PutStep::Bytes(text(size_bytes)))).unwrap();
        let valid = packed(4096);
        let inner = proto::PutFrame { frame: Some(proto::put_frame::Frame::Packed(valid.clone())) };
        let nested = zstd::bulk::compress(&inner.encode_to_vec(), LEVEL).unwrap();
        let truncated = valid[..valid.len() - 1].to_vec();
        for invalid in [packed(2 * FRAME_SIZE_BYTES_MAX), truncated, valid.repeat(2), nested, Vec::new()] {
            assert_eq!(put_of(invalid), Err(WireError::Field("packed")));
        }
        assert_eq!(put_of(packed(FRAME_SIZE_BYTES_MAX + 1)), Err(WireError::Field("bytes")));
    }

    #[test]
    fn only_the_known_format_counts_as_announced() {
        let mut metadata = MetadataMap::new();
        assert!(!is_announced(&metadata));
        metadata.insert(KEY, MetadataValue::from_static("other"));
        assert!(!is_announced(&metadata));
        announce(&mut metadata);
        assert!(is_announced(&metadata));
    }
}
