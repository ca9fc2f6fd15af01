//! Manifests, and the records in the chunks that they refer to.
//!
//! Only a manifest makes chunks part of a backup. Each one repeats what its chain covers, so the newest suffices to plan
//! a restore.

use securanet_model::{
    BlobId, GroupId, TenantId, UnixMillis,
    content::bytes_field,
    level::Level,
    record::{self, RecordError},
    report::LogPosition,
};
use serde::{Deserialize, Serialize};

use super::{
    names::PackId,
    object::{Cipher, HEADER_BYTES, Kind},
};
use crate::{BackupError, BackupKey};

/// More than the clocks of two stores differ. An entry that is stamped at some time is committed within this margin by
/// the writer's clock, and one that is committed is not stamped later than that.
pub(crate) const CLOCK_MARGIN_MILLIS: u64 = 3000;

/// The place of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub(crate) pack: PackId,
    pub(crate) offset: u32,
    pub(crate) length: u32,
}

impl Reference {
    pub(crate) fn end(self) -> u64 {
        u64::from(self.offset) + u64::from(self.length)
    }
}

/// Rows in the order of their keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Tree {
    /// None if there are no rows.
    pub(crate) root: Option<Reference>,
    /// Levels of lists above the rows.
    pub(crate) height: u8,
}

/// What the writer has added in one round.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The highest level of the groups. It is the first field in all releases.
    pub(crate) level: Level,
    /// No later shard may have mail yet; a chain need not have all.
    pub(crate) shards: u32,
    /// Counts from 0 without gaps.
    pub(crate) number: u64,
    /// The start of the round, by the writer's clock.
    pub(crate) time: UnixMillis,
    /// BLAKE3 of the previous manifest's object.
    pub(crate) previous: Option<[u8; 32]>,
    pub(crate) logs: Vec<LogPart>,
    /// The snapshots that were completed.
    pub(crate) snapshots: Vec<Snapshot>,
    /// What the chain covers up to here, ascending by group and time.
    pub(crate) periods: Vec<Period>,
    /// Bytes of the chain's earlier manifests and its packs.
    pub(crate) stored_bytes: u64,
}

/// Consecutive log entries of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LogPart {
    pub(crate) group: GroupId,
    /// The index of the last entry.
    pub(crate) last: u64,
    /// Chunks of [`LogEntry`] lists.
    pub(crate) entries: Vec<Reference>,
    /// Chunks of rows for the blobs that the entries name.
    pub(crate) blobs: Vec<Reference>,
}

/// An entry of a group's log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LogEntry {
    pub(crate) position: LogPosition,
    /// The record of its proposal; empty if it has none.
    #[serde(with = "bytes_field")]
    pub(crate) proposal: Vec<u8>,
}

/// The state of a group after one log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) group: GroupId,
    pub(crate) position: LogPosition,
    /// No earlier manifest has the entries after that one.
    pub(crate) log_from: u64,
    /// The replicated rows, without group and generation in their keys.
    pub(crate) rows: Tree,
    /// Of these rows; see [`super::tree::Digest`].
    pub(crate) digest: [u8; 32],
    /// A row for each blob that the state names.
    pub(crate) blobs: Tree,
}

/// The value of a blob's row; its key is [`blob_key`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum StoredBlob {
    /// Its content.
    Chunks { size_bytes: u64, chunks: Vec<Reference> },
    /// The writer's store had it damaged, or no store had it.
    Lost,
}

/// A group's log without a gap, and the snapshots within it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Period {
    /// The group.
    pub group: GroupId,
    /// Its snapshots, oldest first.
    pub snapshots: Vec<SnapshotMark>,
    /// The log has all entries that are stamped up to this time.
    pub(crate) until: UnixMillis,
    /// Its last entry.
    pub(crate) last: LogPosition,
    /// No later manifest has entries of it.
    pub(crate) last_manifest: u64,
}

/// Where a snapshot is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SnapshotMark {
    /// When the state was read.
    pub time: UnixMillis,
    pub(crate) position: LogPosition,
    /// The manifest that has it.
    pub(crate) manifest: u64,
}

impl SnapshotMark {
    /// The earliest time that can be restored from it.
    pub(crate) const fn from(&self) -> UnixMillis {
        self.time.plus_millis(CLOCK_MARGIN_MILLIS)
    }
}

impl Period {
    /// The first and the last restorable time; none until the log has passed a snapshot.
    #[must_use]
    pub fn times(&self) -> Option<(UnixMillis, UnixMillis)> {
        Some((self.usable().next()?.from(), self.until))
    }

    /// The snapshots that the log has passed.
    pub(crate) fn usable(&self) -> impl DoubleEndedIterator<Item = &SnapshotMark> {
        self.snapshots.iter().filter(|mark| mark.from() <= self.until && mark.position.index <= self.last.index)
    }
}

impl Manifest {
    /// Reads a whole object.
    pub(crate) fn open(key: &BackupKey, name: &str, object: &[u8]) -> Result<Self, BackupError> {
        let cipher = Cipher::of(key, name, object)?;
        let frame = object.get(HEADER_BYTES..).unwrap_or_default();
        Self::decode(name, &cipher.open(Kind::Manifest, HEADER_BYTES as u64, frame)?)
    }

    pub(crate) fn decode(name: &str, content: &[u8]) -> Result<Self, BackupError> {
        let level: Level = decode(name, content)?;
        if level > Level::NEWEST {
            let what = format!("level {level}; this release knows level {}", Level::NEWEST);
            return Err(BackupError::Newer { object: name.to_owned(), what });
        }
        decode(name, content)
    }
}

/// Decodes a record of the object with this name.
pub(crate) fn decode<'a, T: Deserialize<'a>>(name: &str, content: &'a [u8]) -> Result<T, BackupError> {
    record::decode(content).map_err(|error| match error {
        RecordError::UnknownVersion { found } => {
            BackupError::Newer { object: name.to_owned(), what: format!("records of version {found}") }
        }
        RecordError::Empty | RecordError::Damaged(_) => BackupError::damaged(name, error),
    })
}

/// The key of a blob's row, which sorts like the id.
pub(crate) fn blob_key(blob: &BlobId) -> Vec<u8> {
    [&blob.tenant.get().to_be_bytes()[..], &blob.hash].concat()
}

/// The blob of a row's key.
pub(crate) fn blob_of(key: &[u8]) -> Option<BlobId> {
    let (tenant, hash) = key.split_first_chunk()?;
    Some(BlobId { tenant: TenantId::new(u32::from_be_bytes(*tenant)), hash: hash.try_into().ok()? })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{super::names::hex, *};

    pub(crate) fn sample() -> Manifest {
        let reference = Reference { pack: PackId([1; 16]), offset: 44, length: 300 };
        let position = LogPosition { term: 2, index: 9 };
        let group = GroupId::new(3);
        let time = UnixMillis::new(5000);
        let rows = Tree { root: Some(reference), height: 1 };
        let blobs = Tree { root: None, height: 0 };
        let snapshots = vec![SnapshotMark { time, position, manifest: 4 }];
        Manifest {
            level: Level::SIXTH,
            shards: 8,
            number: 4,
            time,
            previous: None,
            logs: vec![LogPart { group, last: 9, entries: vec![reference], blobs: Vec::new() }],
            snapshots: vec![Snapshot { group, position, log_from: 3, rows, digest: [5; 32], blobs }],
            periods: vec![Period { group, snapshots, until: time, last: position, last_manifest: 4 }],
            stored_bytes: 6,
        }
    }

    #[test]
    fn manifest_is_frozen() {
        let reference = "01".repeat(16) + "2cac02";
        let log = format!("030901{reference}00");
        let snapshot = format!("0302090301{reference}01{}0000", "05".repeat(32));
        let period = "030188270209048827020904";
        assert_eq!(hex(&record::encode(&sample())), format!("0106080488270001{log}01{snapshot}01{period}06"));
    }

    #[test]
    fn appended_field_is_ignored() {
        let longer = record::encode(&(sample(), vec![GroupId::new(3)]));
        assert_eq!(Manifest::decode("m", &longer), Ok(sample()));
    }

    #[test]
    fn newer_level_is_refused_before_the_rest_is_read() {
        let newer = record::encode(&Level::new(Level::NEWEST.get() + 1));
        assert!(matches!(Manifest::decode("m", &newer), Err(BackupError::Newer { .. })));
        assert_eq!(Manifest::decode("m", &record::encode(&sample())), Ok(sample()));
    }
}
