//! Assembles the messages and photos of a snapshot. The blobs of one batch are in memory at a time.

use std::{collections::BTreeSet, sync::Arc};

use securanet_backup::{read::SnapshotView, restore::LostBlob};
use securanet_blob::{BlobError, BlobStore, Reader, reader::READ_SIZE_BYTES_MAX};
use securanet_engine::{EngineError, inventory::Inventory};
use securanet_gateway::{
    clock,
    model::{BlobId, EmailId, account::MessageContent},
};
use securanet_kv::{KvError, memory::MemoryStore};

/// A batch ends with the message that reaches this size. Its blobs are requested side by side.
const BATCH_BYTES: u64 = 16 << 20;

/// A content, or the reason why the backup cannot provide it.
pub(super) type Content = Result<Vec<u8>, String>;

/// Calls `each` with the positions and the contents of these ids, in order.
///
/// # Errors
/// If the destination fails; damage concerns only the contents that it touches.
pub(super) fn read(
    view: &SnapshotView,
    inventory: &Inventory<'_>,
    emails: &[EmailId],
    mut each: impl FnMut(usize, Content) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut rest = emails.iter().enumerate().peekable();
    while rest.peek().is_some() {
        let mut batch: Vec<(usize, Result<MessageContent, String>)> = Vec::new();
        let mut size_bytes = 0;
        while let Some((at, email)) = rest.next_if(|_| size_bytes < BATCH_BYTES) {
            let content = match inventory.content(*email) {
                Ok(content) => Ok(content),
                Err(error @ EngineError::Kv(KvError::Io { .. })) => return Err(error.into()),
                Err(error) => Err(error.to_string()),
            };
            size_bytes += content.as_ref().map_or(0, |content| content.size_bytes);
            batch.push((at, content));
        }
        let contents = batch.iter().filter_map(|(_, content)| content.as_ref().ok());
        let blobs: BTreeSet<BlobId> = contents.flat_map(|content| &content.blobs).copied().collect();
        let store = Arc::new(BlobStore::new(Arc::new(MemoryStore::new())));
        let lost = copy(view, &Vec::from_iter(blobs), &store)?;
        for (at, content) in batch {
            each(at, content.and_then(|content| assemble(&store, &content, &lost)))?;
        }
    }
    Ok(())
}

/// Damage in the table of blobs fails a whole request, so the blobs are then requested one by one.
fn copy(view: &SnapshotView, blobs: &[BlobId], store: &BlobStore) -> anyhow::Result<Vec<LostBlob>> {
    match (view.copy_blobs(blobs, store, clock::now()), blobs) {
        (Ok(lost), _) => Ok(lost),
        (Err(error), _) if !error.is_in_object() => Err(error.into()),
        (Err(error), [blob]) => Ok(vec![LostBlob { blob: *blob, why: error.to_string() }]),
        (Err(_), _) => {
            let mut lost = Vec::new();
            for one in blobs.chunks(1) {
                lost.extend(copy(view, one, store)?);
            }
            Ok(lost)
        }
    }
}

fn assemble(store: &Arc<BlobStore>, content: &MessageContent, lost: &[LostBlob]) -> Content {
    if let Some(lost) = lost.iter().find(|lost| content.blobs.contains(&lost.blob)) {
        return Err(format!("a part of it is lost: {}", lost.why));
    }
    whole(store, content).map_err(|error| error.to_string())
}

fn whole(store: &Arc<BlobStore>, content: &MessageContent) -> Result<Vec<u8>, BlobError> {
    let reader = Reader::open(store, content)?;
    let mut bytes = Vec::new();
    for start in (0..reader.size_bytes()).step_by(READ_SIZE_BYTES_MAX as usize) {
        bytes.extend_from_slice(&reader.read(start..reader.size_bytes())?);
    }
    Ok(bytes)
}
