//! Copies blobs from a chain into a blob store.

use std::{io, sync::Arc};

use securanet_blob::{BlobError, BlobStore, Lease};
use securanet_model::{BlobId, UnixMillis};

use super::{Chain, Chunks};
use crate::{
    BackupError,
    format::{
        manifest::{Reference, StoredBlob, blob_of, decode},
        object::Kind,
        tree::Row,
    },
    restore::LostBlob,
};

/// The blobs in a chunk of the pack with this name.
pub(crate) fn decode_blob_rows(pack: &str, content: &[u8]) -> Result<Vec<(BlobId, StoredBlob)>, BackupError> {
    let invalid = || BackupError::damaged(pack, "a row has no valid blob id");
    let rows: Vec<Row> = decode(pack, content)?;
    rows.iter().map(|row| Ok((blob_of(&row.key).ok_or_else(invalid)?, decode(pack, &row.value)?))).collect()
}

/// Stores blobs, given what the chain has of each, and returns those that it cannot provide.
pub(super) fn copy(
    chain: &Arc<Chain>,
    blobs: Vec<(BlobId, Option<StoredBlob>)>,
    store: &BlobStore,
    now: UnixMillis,
) -> Result<Vec<LostBlob>, BackupError> {
    let mut lost = Vec::new();
    let mut stored: Vec<(BlobId, u64, Vec<Reference>)> = Vec::new();
    for (blob, found) in blobs {
        match found {
            Some(StoredBlob::Chunks { size_bytes, chunks }) => stored.push((blob, size_bytes, chunks)),
            Some(StoredBlob::Lost) => {
                lost.push(LostBlob { blob, why: "the store had lost it before the backup".into() })
            }
            None => lost.push(LostBlob { blob, why: "the backup does not list it".to_owned() }),
        }
    }
    stored.sort_by_key(|(_, _, chunks)| chunks.first().copied());
    let mut chunks = Chunks::new(chain, Kind::Blob, stored.iter().flat_map(|(_, _, chunks)| chunks).copied());
    for (blob, size_bytes, references) in &stored {
        let mut content =
            Content { chunks: chunks.by_ref().take(references.len()), rest: io::Cursor::default(), error: None };
        let put = store.put(*blob, &mut content, *size_bytes, Lease { now, until: now });
        content.chunks.for_each(drop);
        match (put, content.error) {
            (Ok(_), _) => {}
            (_, Some(error)) if error.is_in_object() => lost.push(LostBlob { blob: *blob, why: error.to_string() }),
            (_, Some(error)) => return Err(error),
            (Err(error @ BlobError::Size { .. }), None) => lost.push(LostBlob { blob: *blob, why: error.to_string() }),
            (Err(error), None) => return Err(error.into()),
        }
    }
    Ok(lost)
}

/// The chunks of one blob as a stream.
struct Content<I> {
    chunks: I,
    rest: io::Cursor<Vec<u8>>,
    error: Option<BackupError>,
}

impl<I: Iterator<Item = <Chunks as Iterator>::Item>> io::Read for Content<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.position() == self.rest.get_ref().len() as u64 {
            match self.chunks.next() {
                None => return Ok(0),
                Some(Ok((_, chunk))) => self.rest = io::Cursor::new(chunk),
                Some(Err(error)) => return Err(io::Error::other(self.error.insert(error).clone())),
            }
        }
        self.rest.read(buffer)
    }
}
