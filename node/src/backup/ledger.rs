//! The writer's database in the data directory. No restore needs it, so a damaged one is deleted: a new chain begins.

use std::{
    fs,
    path::PathBuf,
    sync::{Arc, Weak},
};

use anyhow::{Context, ensure};
use securanet_kv::{
    KvError,
    rocks::{Profile, RocksStore},
};

const PROFILE: Profile = Profile::state().with_cache_bytes(8 << 20).with_write_buffer_bytes(4 << 20);

/// The folder of the database, which one writer at a time may use.
pub(super) struct LedgerFolder {
    path: PathBuf,
    opened: Weak<RocksStore>,
    /// Damage that a writer has found.
    damage: Option<String>,
}

impl LedgerFolder {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, opened: Weak::new(), damage: None }
    }

    /// Whether a writer still has the database.
    pub(super) fn is_in_use(&self) -> bool {
        self.opened.strong_count() > 0
    }

    /// Whether a writer's error is damage of this database. If so, the next [`Self::open`] replaces it.
    pub(super) fn note_error(&mut self, error: &str) -> bool {
        let damaged = KvError::Damaged { path: self.path.display().to_string(), message: String::new() };
        let is_damaged = error.contains(&damaged.to_string());
        if is_damaged {
            self.damage = Some(error.to_owned());
        }
        is_damaged
    }

    /// Opens the database, or an empty one if it is damaged.
    pub(super) fn open(&mut self) -> anyhow::Result<Arc<RocksStore>> {
        ensure!(!self.is_in_use(), "the previous writer still waits for the destination");
        let opened = match self.damage.clone() {
            Some(damage) => self.replace(&damage),
            None => match RocksStore::open(&self.path, PROFILE) {
                Err(error @ KvError::Damaged { .. }) => self.replace(&error.to_string()),
                other => other.map_err(anyhow::Error::from),
            },
        };
        let store = Arc::new(opened.with_context(|| {
            format!("{} cannot be opened; if you delete this folder, a new chain begins", self.path.display())
        })?);
        self.opened = Arc::downgrade(&store);
        Ok(store)
    }

    fn replace(&mut self, damage: &str) -> anyhow::Result<RocksStore> {
        tracing::warn!(damage, "index of the backup damaged, deleting it and beginning a new chain; check the disk");
        if self.path.exists() {
            fs::remove_dir_all(&self.path)?;
        }
        self.damage = None;
        Ok(RocksStore::open(&self.path, PROFILE)?)
    }
}

#[cfg(test)]
mod tests {
    use securanet_kv::{Durability, KeyValue, Read, WriteBatch};

    use super::*;

    fn fill(folder: &mut LedgerFolder) {
        let mut batch = WriteBatch::new();
        batch.put([1_u8], vec![2_u8]);
        folder.open().unwrap().write(batch, Durability::Synced).unwrap();
    }

    #[test]
    fn ledger_has_one_user_and_is_replaced_only_if_damaged() {
        let data = tempfile::tempdir().unwrap();
        let path = data.path().join("backup");
        let mut folder = LedgerFolder::new(path.clone());
        fill(&mut folder);
        let damaged = |path: PathBuf| KvError::Damaged { path: path.display().to_string(), message: "x".to_owned() };
        assert!(!folder.note_error(&damaged(data.path().join("blob")).to_string()));
        let store = folder.open().unwrap();
        assert_eq!(store.get(&[1]).unwrap(), Some(vec![2]));
        assert!(folder.note_error(&damaged(path.clone()).to_string()));
        assert!(folder.open().is_err(), "it is in use");
        drop(store);
        assert_eq!(folder.open().unwrap().get(&[1]).unwrap(), None);

        fill(&mut folder);
        fs::write(path.join("CURRENT"), "damaged").unwrap();
        assert_eq!(folder.open().unwrap().get(&[1]).unwrap(), None);
    }
}
