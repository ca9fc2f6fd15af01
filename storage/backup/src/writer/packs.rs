//! Gathers the chunks of one chain into packs, uploads those, and finds chunks that the chain has already.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use securanet_model::record;
use serde::{Serialize, de::DeserializeOwned};
use zstd::bulk::Compressor;

use super::{
    Control,
    ledger::{self, Ledger, Table},
};
use crate::{
    BackupError, BackupKey,
    destination::Destination,
    format::{
        manifest::Reference,
        names::{ChainName, PackId},
        object::{Builder, Content, Kind},
    },
    key::random,
};

/// Large enough that requests cost little, small enough to be sent again.
const PACK_BYTES: u64 = 16 << 20;
/// With a limit, a pack has what may be sent in two seconds, but at least this much.
const PACK_BYTES_MIN: u64 = 256 << 10;
/// The level of blobs: higher ones save little and would slow delivery.
const ZSTD_LEVEL: i32 = 1;

/// What all chains of a writer share.
#[derive(Clone)]
pub(super) struct Uplink {
    pub(super) destination: Arc<dyn Destination>,
    pub(super) key: BackupKey,
    pub(super) ledger: Ledger,
    pub(super) control: Arc<Control>,
    pub(super) bytes_per_second: Option<u64>,
}

impl Uplink {
    /// Creates an object, and then waits as long as the limit requires.
    pub(super) fn upload(&self, name: &str, bytes: Bytes) -> Result<(), BackupError> {
        let start = Instant::now();
        let size_bytes = bytes.len() as u64;
        self.destination.create(name, bytes)?;
        self.pace(start, size_bytes)
    }

    /// Waits until bytes that were transferred since `start` are within the limit.
    pub(super) fn pace(&self, start: Instant, bytes: u64) -> Result<(), BackupError> {
        let due_millis = self.bytes_per_second.map_or(0, |limit| bytes * 1000 / limit.max(1));
        self.control.sleep(Duration::from_millis(due_millis).saturating_sub(start.elapsed()), false)
    }
}

/// The open pack of a chain.
pub(super) struct Packs {
    uplink: Uplink,
    chain: ChainName,
    hash_key: [u8; 32],
    compressor: Compressor<'static>,
    open: Option<(PackId, Builder)>,
    /// Rows of the index that refer to the open pack.
    unindexed: HashMap<Vec<u8>, Vec<u8>>,
    /// Bytes that were uploaded since they were last taken.
    pub(super) uploaded_bytes: u64,
}

impl Packs {
    pub(super) fn new(uplink: &Uplink, chain: &ChainName) -> Result<Self, BackupError> {
        Ok(Self {
            uplink: uplink.clone(),
            chain: chain.clone(),
            hash_key: uplink.key.of_hashes(),
            compressor: Compressor::new(ZSTD_LEVEL).map_err(failed_compression)?,
            open: None,
            unindexed: HashMap::new(),
            uploaded_bytes: 0,
        })
    }

    /// Adds a chunk of rows, unless the chain has an equal one.
    pub(super) fn add_rows(&mut self, rows: &[u8]) -> Result<Reference, BackupError> {
        let hash = blake3::keyed_hash(&self.hash_key, rows);
        if let Some(known) = self.known(Table::Chunks, hash.as_bytes())? {
            return Ok(known);
        }
        let reference = self.compress_and_add(Kind::Rows, rows)?;
        self.note(Table::Chunks, hash.as_bytes(), &reference);
        Ok(reference)
    }

    pub(super) fn compress_and_add(&mut self, kind: Kind, content: &[u8]) -> Result<Reference, BackupError> {
        let compressed = self.compressor.compress(content).map_err(failed_compression)?;
        let is_compressed = compressed.len() < content.len();
        let data = if is_compressed { &compressed } else { content };
        self.add(Content { kind, is_compressed, size_bytes: content.len(), data })
    }

    /// Adds a chunk. Its reference is valid after the next [`Self::upload`].
    pub(super) fn add(&mut self, content: Content<'_>) -> Result<Reference, BackupError> {
        let pack_bytes = self
            .uplink
            .bytes_per_second
            .map_or(PACK_BYTES, |limit| limit.saturating_mul(2).clamp(PACK_BYTES_MIN, PACK_BYTES));
        if self.open.as_ref().is_some_and(|(_, open)| (open.size_bytes() + content.data.len()) as u64 > pack_bytes) {
            self.upload()?;
        }
        let (pack, builder) = match &mut self.open {
            Some(open) => open,
            none => {
                let pack = PackId(random()?);
                none.insert((pack, Builder::new(&self.uplink.key, self.chain.pack(pack))?))
            }
        };
        let (offset, length) = builder.add(content)?;
        Ok(Reference { pack: *pack, offset, length })
    }

    /// A row of the chain's index.
    pub(super) fn known<T: DeserializeOwned>(&self, table: Table, field: &[u8]) -> Result<Option<T>, BackupError> {
        let key = ledger::key(&self.chain, table, field);
        self.unindexed.get(&key).map_or_else(|| self.uplink.ledger.get(&key), |row| ledger::decode(row).map(Some))
    }

    /// Adds a row to the index, when the open pack is stored.
    pub(super) fn note(&mut self, table: Table, field: &[u8], value: &impl Serialize) {
        self.unindexed.insert(ledger::key(&self.chain, table, field), record::encode(value));
    }

    /// Uploads the open pack. After an error, this object and all references that it has returned must be dropped.
    pub(super) fn upload(&mut self) -> Result<(), BackupError> {
        let Some((pack, builder)) = self.open.take() else { return Ok(()) };
        let (name, bytes) = builder.finish();
        let size_bytes = bytes.len() as u64;
        self.uplink.upload(&name, bytes)?;
        self.uploaded_bytes += size_bytes;
        self.note(Table::Packs, &pack.0, &size_bytes);
        self.uplink.ledger.add(self.unindexed.drain())
    }

    /// A manifest's object.
    pub(super) fn seal_manifest(&mut self, name: String, manifest: &[u8]) -> Result<Bytes, BackupError> {
        let data = self.compressor.compress(manifest).map_err(failed_compression)?;
        let mut builder = Builder::new(&self.uplink.key, name)?;
        builder.add(Content { kind: Kind::Manifest, is_compressed: true, size_bytes: manifest.len(), data: &data })?;
        Ok(builder.finish().1)
    }
}

fn failed_compression(error: std::io::Error) -> BackupError {
    BackupError::Local(format!("compression failed: {error}"))
}
