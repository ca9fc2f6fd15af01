//! Adds blobs to a chain, each once, and in the compressed form that the store has.

use securanet_blob::{BlobError, OpenBlob};
use securanet_model::{BlobId, GroupId, record};

use super::{Source, ledger::Table, packs::Packs};
use crate::{
    BackupError,
    format::{
        manifest::{StoredBlob, blob_key},
        object::{Content, Kind},
        tree::Row,
    },
};

/// A blob in a chain.
pub(super) struct Added {
    /// Its row.
    pub(super) row: Row,
    /// Whether the store could not provide it.
    pub(super) is_lost: bool,
    /// The bytes that the chain did not have.
    pub(super) new_bytes: u64,
}

/// Adds a blob that a group names, unless the chain has it.
pub(super) fn add(source: &dyn Source, packs: &mut Packs, group: GroupId, blob: BlobId) -> Result<Added, BackupError> {
    let key = blob_key(&blob);
    let mut new_bytes = 0;
    let stored = match packs.known(Table::Blobs, &key)? {
        Some(known) => known,
        None => match open(source, group, blob)?.map_or_else(|error| Ok(Err(error)), |open| copy(&open, packs))? {
            Ok(stored) => {
                if let StoredBlob::Chunks { size_bytes, .. } = &stored {
                    new_bytes = *size_bytes;
                }
                packs.note(Table::Blobs, &key, &stored);
                stored
            }
            Err(error) if error.is_damage() || matches!(error, BlobError::Missing(_)) => {
                tracing::warn!(%group, %error, "blob not backed up; run `securanet scrub`");
                StoredBlob::Lost
            }
            Err(error) => return Err(error.into()),
        },
    };
    Ok(Added { is_lost: stored == StoredBlob::Lost, row: Row { key, value: record::encode(&stored) }, new_bytes })
}

/// The inner error concerns the blob.
fn open(source: &dyn Source, group: GroupId, blob: BlobId) -> Result<Result<OpenBlob, BlobError>, BackupError> {
    let opened = source.blobs().open(blob);
    let is_missing = matches!(opened, Err(BlobError::Missing(_)));
    if is_missing && source.fetch(group, blob).map_err(|why| BackupError::Source { group, why })? {
        return Ok(source.blobs().open(blob));
    }
    Ok(opened)
}

/// The inner error concerns the blob.
fn copy(blob: &OpenBlob, packs: &mut Packs) -> Result<Result<StoredBlob, BlobError>, BackupError> {
    let mut chunks = Vec::new();
    for chunk in blob.stored_chunks() {
        let chunk = match chunk {
            Ok(chunk) => chunk,
            Err(error) => return Ok(Err(error)),
        };
        let data = chunk.data();
        chunks.push(packs.add(Content {
            kind: Kind::Blob,
            is_compressed: chunk.is_zstd,
            size_bytes: chunk.size_bytes,
            data,
        })?);
    }
    Ok(Ok(StoredBlob::Chunks { size_bytes: blob.size_bytes(), chunks }))
}
