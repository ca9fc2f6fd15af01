//! The writer's own data on the store's disk: how far its chains are, and which chunks they have.
//!
//! ```text
//! 0x01                           Saved
//! 0x02 | chain | 0x01 | hash 32  Reference   a chunk of rows
//! 0x02 | chain | 0x02 | blob 36  StoredBlob  a blob
//! 0x02 | chain | 0x03 | pack 16  u64         a pack and its size
//! ```
//! None of it is needed to read a backup. Without it, the writer begins a new chain.

use std::sync::Arc;

use securanet_kv::{Direction, Durability, KeyRange, KeyValue, WriteBatch};
use securanet_model::{UnixMillis, content::bytes_field, record};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::chains::ChainState;
use crate::{
    BackupError,
    format::names::{ChainName, PackId},
};

const SAVED: [u8; 1] = [1];
const INDEX: u8 = 2;

/// A table of a chain's index.
#[derive(Clone, Copy)]
pub(super) enum Table {
    Chunks = 1,
    Blobs = 2,
    Packs = 3,
}

/// What the writer continues with after a restart.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Saved {
    /// The id of the chains' key.
    pub(super) key: String,
    /// The chains that are written, oldest first: two until the newer one is complete.
    pub(super) chains: Vec<ChainState>,
    /// The last manifest, until the destination has confirmed it.
    pub(super) unsent: Option<Unsent>,
    /// When an operator last requested a new chain.
    pub(super) last_full: Option<UnixMillis>,
    /// Damage in a chain, until a later one is complete.
    pub(super) damage: Option<String>,
}

/// A manifest that is sent again with the same bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Unsent {
    pub(super) name: String,
    #[serde(with = "bytes_field")]
    pub(super) bytes: Vec<u8>,
}

/// The writer's database. Clones share it.
#[derive(Clone)]
pub(super) struct Ledger(pub(super) Arc<dyn KeyValue>);

impl Ledger {
    /// The saved state; an empty one if it cannot be decoded, as after a downgrade.
    pub(super) fn load(&self) -> Result<Saved, BackupError> {
        let Some(row) = self.0.get(&SAVED)? else { return Ok(Saved::default()) };
        Ok(record::decode(&row).unwrap_or_else(|error| {
            tracing::warn!(%error, "state of the backup not readable, beginning a new chain");
            Saved::default()
        }))
    }

    /// Saves the state durably, and deletes the indexes of the chains that have ended.
    pub(super) fn save(&self, saved: &Saved, ended: &[ChainName]) -> Result<(), BackupError> {
        let mut batch = WriteBatch::new();
        batch.put(SAVED, record::encode(saved));
        ended.iter().for_each(|chain| batch.delete_range(KeyRange::prefix(prefix(chain))));
        if saved.chains.is_empty() {
            // Also the indexes of chains whose state could not be decoded.
            batch.delete_range(KeyRange::prefix([INDEX]));
        }
        Ok(self.0.write(batch, Durability::Synced)?)
    }

    pub(super) fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, BackupError> {
        self.0.get(key)?.map(|row| decode(&row)).transpose()
    }

    /// Adds rows to an index. If a crash loses them, their chunks are only sent again.
    pub(super) fn add(&self, rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<(), BackupError> {
        let mut batch = WriteBatch::new();
        rows.for_each(|(key, value)| batch.put(key, value));
        Ok(self.0.write(batch, Durability::Buffered)?)
    }

    /// The pack of a chain after this one, with its size.
    pub(super) fn next_pack(
        &self,
        chain: &ChainName,
        after: Option<PackId>,
    ) -> Result<Option<(PackId, u64)>, BackupError> {
        let all = KeyRange::prefix(key(chain, Table::Packs, &[]));
        let rest = after.map_or(all.clone(), |after| all.after(&key(chain, Table::Packs, &after.0)));
        let Some((key, size)) = self.0.scan(&rest, Direction::Forward, 1)?.pop() else { return Ok(None) };
        Ok(key.last_chunk().map(|pack| PackId(*pack)).zip(Some(decode(&size)?)))
    }
}

/// The key of a row in a chain's index.
pub(super) fn key(chain: &ChainName, table: Table, field: &[u8]) -> Vec<u8> {
    [&prefix(chain)[..], &[table as u8], field].concat()
}

fn prefix(chain: &ChainName) -> Vec<u8> {
    [&[INDEX][..], chain.id.as_bytes()].concat()
}

pub(super) fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T, BackupError> {
    record::decode(row).map_err(|error| BackupError::Local(format!("index of the backup: {error}")))
}
