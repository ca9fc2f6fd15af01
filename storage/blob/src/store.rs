//! The blobs of a node: one copy of each distinct content, stored in chunks in a key-value store.
//!
//! [`BlobStore::put`] stores content one chunk at a time; it is durable after a [`BlobStore::sync`]. References to a
//! blob are not counted; [`crate::collect`] determines them. After a put or hold, a blob is protected from garbage
//! collection at least for the grace period: its header contains the time, so this also holds after a restart.
//!
//! A put that fails, or is interrupted by the end of the process, leaves chunks without a header. They are not removed
//! at once, because another put of the same content may be writing the same rows; garbage collection removes them.
//!
//! Damage found while reading is an error that names the blob. For puts and holds, a blob with a damaged header does
//! not exist, so its content is written again.

use std::{
    io::Read,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use securanet_kv::{Direction, Durability, KeyRange, KeyValue, KvError, WriteBatch};
use securanet_model::{BlobId, TenantId, UnixMillis};

use crate::{
    BlobError,
    codec::Codecs,
    lease::{Leases, Pin},
    open::{OpenBlob, StoredChunk, read_range},
    stored::{self, ChunkCodec, Header, Table, chunk_count, chunk_key, decode_chunk, encode_chunk},
    sync::GroupSync,
};

/// Default grace period, during which a blob is not collected after it was last put or held: one hour. This is far
/// longer than the lifetime of any request, so almost no lease needs memory.
pub const GRACE_MILLIS: u64 = 3600 * 1000;

/// Result of a put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Put {
    /// The content is new.
    New,
    /// The content existed already.
    Known,
}

/// Protection of a blob that no message references yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The current time.
    pub now: UnixMillis,
    /// The earliest time at which the blob may be collected.
    pub until: UnixMillis,
}

/// Result of verifying a blob's stored bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verified {
    /// The blob is intact.
    Whole {
        /// Size in bytes of the content.
        size_bytes: u64,
        /// Whether the keyed hash was verified too, because the tenant's key was known.
        hashed: bool,
    },
    /// The blob does not exist.
    Missing,
    /// The stored bytes are damaged.
    Damaged {
        /// The damage.
        what: String,
    },
}

/// The blobs of a node. Share it as `Arc<BlobStore>`; all methods may block on the disk.
pub struct BlobStore {
    pub(crate) kv: Arc<dyn KeyValue>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) grace_millis: u64,
    codecs: Codecs,
    syncs: GroupSync,
}

impl BlobStore {
    /// The blobs stored in `kv`, with the default grace period.
    #[must_use]
    pub fn new(kv: Arc<dyn KeyValue>) -> Self {
        Self::with_grace_millis(kv, GRACE_MILLIS)
    }

    /// The blobs stored in `kv`; none of them is collected within `grace_millis` after its last put or hold.
    #[must_use]
    pub fn with_grace_millis(kv: Arc<dyn KeyValue>, grace_millis: u64) -> Self {
        Self { kv, leases: Arc::default(), codecs: Codecs::default(), syncs: GroupSync::default(), grace_millis }
    }

    /// Stores content under its id, unless it exists already (then nothing is read from `content`).
    ///
    /// It is durable only after a [`BlobStore::sync`] that starts after this call has returned, also for `Known`. Needs
    /// memory for about four chunks, whatever the size.
    ///
    /// # Errors
    /// [`BlobError::Size`] if the content has another size; [`BlobError::Content`] if it cannot be read; otherwise
    /// errors of the disk. Unless the blob existed before, it does not exist afterwards.
    pub fn put(&self, id: BlobId, content: &mut dyn Read, size_bytes: u64, lease: Lease) -> Result<Put, BlobError> {
        let pin = self.leases.pin(id);
        match self.touch(&pin, lease)? {
            Some(header) if header.size_bytes == size_bytes => return Ok(Put::Known),
            Some(_) => return Err(BlobError::Size { id, announced_bytes: size_bytes }),
            None => {}
        }
        let header = self.write(id, content, size_bytes, lease.now)?;
        self.keep(id, &header, lease);
        Ok(Put::New)
    }

    /// Makes all previous puts durable. Concurrent callers share one sync of the disk.
    ///
    /// # Errors
    /// [`BlobError::SyncFailed`], now and for all later calls: the process must end.
    pub fn sync(&self) -> Result<(), BlobError> {
        self.syncs.wait(&|| self.kv.sync()).map_err(BlobError::SyncFailed)
    }

    /// Protects an existing blob for a command that is about to reference it; returns whether the blob exists.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn hold(&self, id: BlobId, lease: Lease) -> Result<bool, BlobError> {
        let pin = self.leases.pin(id);
        Ok(self.touch(&pin, lease)?.is_some())
    }

    /// Whether the blob exists. Without [`BlobStore::hold`] or [`BlobStore::open`] it may be deleted right afterwards.
    ///
    /// # Errors
    /// Errors of the disk; [`BlobError::Damaged`].
    pub fn contains(&self, id: BlobId) -> Result<bool, BlobError> {
        Ok(self.header(&id)?.is_some())
    }

    /// Size in bytes of the blob's content, if it exists.
    ///
    /// # Errors
    /// Errors of the disk; [`BlobError::Damaged`].
    pub fn size_bytes(&self, id: BlobId) -> Result<Option<u64>, BlobError> {
        Ok(self.header(&id)?.map(|header| header.size_bytes))
    }

    /// Opens a blob for reading and protects it until the result is dropped.
    ///
    /// # Errors
    /// [`BlobError::Missing`], [`BlobError::Damaged`]; errors of the disk.
    pub fn open(self: &Arc<Self>, id: BlobId) -> Result<OpenBlob, BlobError> {
        let pin = self.leases.pin(id);
        let header = self.header(&id)?.ok_or(BlobError::Missing(id))?;
        Ok(OpenBlob::new(self.clone(), pin, header))
    }

    /// The bytes `range` of the blob's content, at most 1 MiB. For sequential reads use [`BlobStore::open`].
    ///
    /// # Errors
    /// [`BlobError::Missing`], [`BlobError::Range`], [`BlobError::Damaged`]; errors of the disk.
    pub fn read(&self, id: BlobId, range: Range<u64>) -> Result<Vec<u8>, BlobError> {
        let _pin = self.leases.pin(id);
        let header = self.header(&id)?.ok_or(BlobError::Missing(id))?;
        read_range(&id, &header, range, &mut None, |index| self.chunk(&id, &header, index))
    }

    /// Deletes a blob, even if it is referenced, unless it is open, being written or under a lease; returns whether it
    /// did. Used for damaged blobs that will be put again; unreferenced blobs are left to garbage collection.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn delete(&self, id: BlobId, now: UnixMillis) -> Result<bool, BlobError> {
        let deleted = self.leases.if_unheld(id, now, || {
            let mut batch = WriteBatch::new();
            batch.delete(Table::Headers.key(&id));
            batch.delete(Table::Unfinished.key(&id));
            batch.delete_range(KeyRange::prefix(Table::Chunks.key(&id)));
            self.kv.write(batch, Durability::Buffered)
        });
        Ok(deleted.transpose()?.is_some())
    }

    /// Blobs in order of their ids after `after`, at most `rows_max`.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn list(&self, after: Option<BlobId>, rows_max: usize) -> Result<Vec<BlobId>, BlobError> {
        let mut range = KeyRange::prefix([Table::Headers as u8]);
        if let Some(after) = after {
            range = range.after(&Table::Headers.key(&after));
        }
        let mut ids = Vec::new();
        if rows_max > 0 {
            self.kv.visit(&range, Direction::Forward, &mut |key, _| {
                ids.extend(stored::id_of(key));
                if ids.len() < rows_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        Ok(ids)
    }

    /// Reads the whole blob and verifies checksums, sizes, and (if `hasher` knows the tenant's key) that the hash of
    /// its content matches its id.
    ///
    /// # Errors
    /// Errors of the disk. Damage is a result, not an error.
    pub fn verify(
        &self,
        id: BlobId,
        hasher: &dyn Fn(TenantId) -> Option<blake3::Hasher>,
    ) -> Result<Verified, BlobError> {
        let _pin = self.leases.pin(id);
        match self.verify_pinned(id, hasher(id.tenant)) {
            Err(BlobError::Missing(_)) => Ok(Verified::Missing),
            Err(BlobError::Damaged { what, .. } | BlobError::Kv(KvError::Damaged { message: what, .. })) => {
                Ok(Verified::Damaged { what })
            }
            other => other,
        }
    }

    fn verify_pinned(&self, id: BlobId, mut hasher: Option<blake3::Hasher>) -> Result<Verified, BlobError> {
        let header = self.header(&id)?.ok_or(BlobError::Missing(id))?;
        for index in 0..header.chunks {
            let content = self.chunk(&id, &header, index)?;
            if let Some(hasher) = &mut hasher {
                hasher.update(&content);
            }
        }
        match &hasher {
            Some(hasher) if *hasher.finalize().as_bytes() != id.hash => {
                Err(BlobError::Damaged { id, what: "the hash of its content does not match its id".to_owned() })
            }
            _ => Ok(Verified::Whole { size_bytes: header.size_bytes, hashed: hasher.is_some() }),
        }
    }

    /// Writes the chunks of new content; the header is written in one batch with the last chunk.
    fn write(&self, id: BlobId, content: &mut dyn Read, size_bytes: u64, now: UnixMillis) -> Result<Header, BlobError> {
        let wrong_size = BlobError::Size { id, announced_bytes: size_bytes };
        let Ok(chunks) = u32::try_from(chunk_count(size_bytes)) else { return Err(wrong_size) };
        let mut header = Header { size_bytes, stored_size_bytes: 0, chunks, put_at: now };
        let mut batch = WriteBatch::new();
        if chunks > 1 {
            batch.put(Table::Unfinished.key(&id), stored::encode_unfinished(now));
        }
        let mut buffer = Vec::with_capacity(header.chunk_size_bytes(0));
        for index in 0..chunks {
            let chunk_size_bytes = header.chunk_size_bytes(index);
            buffer.clear();
            content.take(chunk_size_bytes as u64).read_to_end(&mut buffer).map_err(BlobError::Content)?;
            if buffer.len() < chunk_size_bytes {
                return Err(wrong_size);
            }
            let key = chunk_key(&id, index);
            let (codec, compressed) = self.codecs.shrink(&buffer)?;
            let row = encode_chunk(&key, codec, buffer.len(), compressed.as_deref().unwrap_or(&buffer));
            header.stored_size_bytes += row.len() as u64;
            batch.put(key, row);
            if index + 1 < chunks {
                self.kv.write(std::mem::take(&mut batch), Durability::Buffered)?;
            }
        }
        if content.read(&mut [0]).map_err(BlobError::Content)? > 0 {
            return Err(wrong_size);
        }
        batch.put(Table::Headers.key(&id), header.encode(&id));
        if chunks > 1 {
            batch.delete(Table::Unfinished.key(&id));
        }
        self.kv.write(batch, Durability::Buffered)?;
        Ok(header)
    }

    /// The header of a pinned blob, if it exists and is intact. Updates its time if necessary.
    fn touch(&self, pin: &Pin, lease: Lease) -> Result<Option<Header>, BlobError> {
        let id = pin.id();
        let mut header = match self.header(&id) {
            Ok(Some(header)) => header,
            Ok(None) => return Ok(None),
            Err(error) if error.is_damage() => return Ok(None),
            Err(error) => return Err(error),
        };
        // Not each time: the logo of a large mailing list is put thousands of times a day.
        if lease.now.millis_since(header.put_at) > self.grace_millis / 4 {
            header.put_at = lease.now;
            let mut batch = WriteBatch::new();
            batch.put(Table::Headers.key(&id), header.encode(&id));
            self.kv.write(batch, Durability::Buffered)?;
        }
        self.keep(id, &header, lease);
        Ok(Some(header))
    }

    /// Stores a lease that lasts longer than the grace period after the header's time.
    fn keep(&self, id: BlobId, header: &Header, lease: Lease) {
        if lease.until > header.put_at.plus_millis(self.grace_millis) {
            self.leases.keep(id, lease.until);
        }
    }

    pub(crate) fn header(&self, id: &BlobId) -> Result<Option<Header>, BlobError> {
        let Some(row) = self.kv.get(&Table::Headers.key(id))? else { return Ok(None) };
        Header::decode(id, &row).map(Some).map_err(|what| BlobError::Damaged { id: *id, what })
    }

    pub(crate) fn chunk(&self, id: &BlobId, header: &Header, index: u32) -> Result<Vec<u8>, BlobError> {
        let chunk = self.stored_chunk(id, header, index)?;
        let codec = if chunk.is_zstd { ChunkCodec::Zstd } else { ChunkCodec::Plain };
        self.codecs.expand(codec, chunk.data(), chunk.size_bytes).map_err(|what| damaged_chunk(id, index, &what))
    }

    pub(crate) fn stored_chunk(&self, id: &BlobId, header: &Header, index: u32) -> Result<StoredChunk, BlobError> {
        let damaged = |what: String| damaged_chunk(id, index, &what);
        let key = chunk_key(id, index);
        let row = self.kv.get(&key)?.ok_or_else(|| damaged("missing".to_owned()))?;
        let size_bytes = header.chunk_size_bytes(index);
        let (codec, stored) = decode_chunk(&key, &row, size_bytes).map_err(damaged)?;
        let data_at = row.len() - stored.len();
        Ok(StoredChunk { is_zstd: codec == ChunkCodec::Zstd, size_bytes, row, data_at })
    }

    pub(crate) fn is_grace_over(&self, header: &Header, now: UnixMillis) -> bool {
        header.put_at.plus_millis(self.grace_millis) <= now
    }
}

fn damaged_chunk(id: &BlobId, index: u32, what: &str) -> BlobError {
    BlobError::Damaged { id: *id, what: format!("chunk {index}: {what}") }
}
