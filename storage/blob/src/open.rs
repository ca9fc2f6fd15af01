//! Reading any range of a blob's content, chunk by chunk.

use std::{ops::Range, sync::Arc};

use securanet_model::{BlobId, limits::BLOB_CHUNK_SIZE_BYTES_MAX};

use crate::{BlobError, BlobStore, lease::Pin, stored::Header};

const CHUNK_SIZE_BYTES: u64 = BLOB_CHUNK_SIZE_BYTES_MAX as u64;

/// A blob that is open for reading, which protects it from garbage collection. Sequential reads in small steps
/// decompress each chunk once; the chunk is dropped after its last byte, so that many open blobs do not keep a chunk
/// each.
pub struct OpenBlob {
    store: Arc<BlobStore>,
    pin: Pin,
    header: Header,
    last: Option<(u32, Vec<u8>)>,
}

/// A part of a blob as it is stored, with a valid checksum.
pub struct StoredChunk {
    /// Whether its data is a zstd frame.
    pub is_zstd: bool,
    /// Size in bytes of its content.
    pub size_bytes: usize,
    pub(crate) row: Vec<u8>,
    pub(crate) data_at: usize,
}

impl StoredChunk {
    /// Its content, or the zstd frame of it.
    #[must_use]
    pub fn data(&self) -> &[u8] {
        &self.row[self.data_at..]
    }
}

impl OpenBlob {
    pub(crate) const fn new(store: Arc<BlobStore>, pin: Pin, header: Header) -> Self {
        Self { store, pin, header, last: None }
    }

    /// Size in bytes of the content.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.header.size_bytes
    }

    /// Its parts in order, without decompressing them. The errors are those of [`Self::read`].
    pub fn stored_chunks(&self) -> impl Iterator<Item = Result<StoredChunk, BlobError>> {
        (0..self.header.chunks).map(|index| self.store.stored_chunk(&self.pin.id(), &self.header, index))
    }

    /// The bytes `range` of the content, at most 1 MiB.
    ///
    /// # Errors
    /// [`BlobError::Range`], [`BlobError::Damaged`]; errors of the disk.
    pub fn read(&mut self, range: Range<u64>) -> Result<Vec<u8>, BlobError> {
        let id = self.pin.id();
        let header = self.header;
        read_range(&id, &header, range, &mut self.last, |index| self.store.chunk(&id, &header, index))
    }
}

/// Assembles a range from chunks; `last` is the chunk in which the previous range ended.
pub(crate) fn read_range(
    id: &BlobId,
    header: &Header,
    range: Range<u64>,
    last: &mut Option<(u32, Vec<u8>)>,
    chunk: impl Fn(u32) -> Result<Vec<u8>, BlobError>,
) -> Result<Vec<u8>, BlobError> {
    let start = range.start;
    let end = range.end;
    let size_bytes = header.size_bytes;
    if start > end || end > size_bytes || end - start > CHUNK_SIZE_BYTES {
        return Err(BlobError::Range { id: *id, start, end, size_bytes });
    }
    let mut out = Vec::new();
    let mut at = start;
    while at < end {
        // The range is inside the blob, whose chunk numbers fit into 32 bits.
        let index = (at / CHUNK_SIZE_BYTES) as u32;
        let content = match last.take() {
            Some((known, content)) if known == index => content,
            _ => chunk(index)?,
        };
        let chunk_start = u64::from(index) * CHUNK_SIZE_BYTES;
        let within = (at - chunk_start) as usize..content.len().min((end - chunk_start) as usize);
        at = chunk_start + within.end as u64;
        if within.start == 0 && within.end == content.len() && out.is_empty() {
            out = content;
            continue;
        }
        if out.is_empty() {
            out.reserve_exact((end - start) as usize);
        }
        out.extend_from_slice(&content[within.clone()]);
        if within.end < content.len() {
            *last = Some((index, content));
        }
    }
    Ok(out)
}
