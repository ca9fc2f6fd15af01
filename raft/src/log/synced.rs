//! The file `log.synced`: the number of the last synced write of the log store, outside of that store.
//!
//! It is written after each sync of the log, and synced itself only when it is created. So after a power failure it may
//! be older than the log, but it never names a write that is not durable. Two slots are written in turn, each in a page
//! of its own: a power failure may destroy the one that was being written. The file has its full size from the start:
//! later writes allocate nothing, so that syncs of the log do not wait for them.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::Path,
};

use securanet_model::UnixMillis;

/// The name of the file.
pub(super) const NAME: &str = "log.synced";
/// A slot: number u64, time u64, CRC-32 of both; big-endian.
const SLOT_BYTES: usize = 20;
/// Distance of the two slots: the largest unit that common disks write at once.
const PAGE_BYTES: usize = 4096;

/// A synced write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SyncedWrite {
    /// Synced writes are numbered from 1 on.
    pub(super) number: u64,
    /// When it was synced, by this machine's clock.
    pub(super) at: UnixMillis,
}

impl SyncedWrite {
    fn encode(self) -> [u8; SLOT_BYTES] {
        let mut slot = [0; SLOT_BYTES];
        slot[..8].copy_from_slice(&self.number.to_be_bytes());
        slot[8..16].copy_from_slice(&self.at.get().to_be_bytes());
        let checksum = crc32fast::hash(&slot[..16]);
        slot[16..].copy_from_slice(&checksum.to_be_bytes());
        slot
    }

    /// None if the slot is torn.
    fn decode(slot: &[u8; SLOT_BYTES]) -> Option<Self> {
        let (content, checksum) = slot.split_last_chunk()?;
        let number = content.first_chunk()?;
        let at = content.last_chunk()?;
        let is_whole = crc32fast::hash(content) == u32::from_be_bytes(*checksum);
        is_whole.then(|| Self { number: u64::from_be_bytes(*number), at: UnixMillis::new(u64::from_be_bytes(*at)) })
    }
}

/// The open file.
pub(super) struct SyncedFile(File);

impl SyncedFile {
    /// Opens the file in this folder and returns the last write that it names. If there is no readable file, one that
    /// names `last` is created.
    pub(super) fn open(folder: &Path, last: SyncedWrite) -> io::Result<(Self, SyncedWrite)> {
        let path = folder.join(NAME);
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let slot = |at: usize| {
            let mut slot = [0; SLOT_BYTES];
            file.read_exact_at(&mut slot, at as u64).ok()?;
            SyncedWrite::decode(&slot)
        };
        let found = slot(0).max(slot(PAGE_BYTES));
        if found.is_none() {
            let mut content = [0; 2 * PAGE_BYTES];
            content[..SLOT_BYTES].copy_from_slice(&last.encode());
            content[PAGE_BYTES..][..SLOT_BYTES].copy_from_slice(&last.encode());
            file.write_all_at(&content, 0)?;
            file.sync_all()?;
            File::open(folder)?.sync_all()?;
        }
        Ok((Self(file), found.unwrap_or(last)))
    }

    /// Removes the file, if there is one.
    pub(super) fn remove(folder: &Path) -> io::Result<()> {
        match fs::remove_file(folder.join(NAME)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Notes a write that is durable.
    pub(super) fn note(&self, write: SyncedWrite) -> io::Result<()> {
        let at = if write.number.is_multiple_of(2) { 0 } else { PAGE_BYTES };
        self.0.write_all_at(&write.encode(), at as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(number: u64) -> SyncedWrite {
        SyncedWrite { number, at: UnixMillis::new(number * 1000) }
    }

    #[test]
    fn slot_is_frozen_and_any_changed_bit_is_noticed() {
        let slot = SyncedWrite { number: 0x0102, at: UnixMillis::new(0x0304) }.encode();
        assert_eq!(slot[..16], [0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4]);
        assert_eq!(slot[16..], [1, 207, 159, 55]);
        for bit in 0..SLOT_BYTES * 8 {
            let mut changed = slot;
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(SyncedWrite::decode(&changed), None, "bit {bit}");
        }
        assert_eq!(SyncedWrite::decode(&[0; SLOT_BYTES]), None, "a page that was never written");
    }

    #[test]
    fn torn_slot_leaves_the_write_before_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log.synced");
        let last = |first| SyncedFile::open(folder.path(), write(first)).unwrap().1.number;
        assert_eq!((last(7), last(1)), (7, 7), "created, then opened");
        let (file, _) = SyncedFile::open(folder.path(), write(1)).unwrap();
        (8..=11).for_each(|number| file.note(write(number)).unwrap());
        assert_eq!((last(1), fs::metadata(&path).unwrap().len()), (11, 8192));
        file.0.write_all_at(b"torn", PAGE_BYTES as u64).unwrap();
        assert_eq!(last(1), 10);
        file.0.write_all_at(b"torn", 0).unwrap();
        assert_eq!((last(20), last(1)), (20, 20), "unreadable, so created again");
        SyncedFile::remove(folder.path()).unwrap();
        SyncedFile::remove(folder.path()).unwrap();
        assert!(!path.exists());
    }
}
