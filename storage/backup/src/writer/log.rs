//! Adds the new log entries of one group to a chain, with the blobs that they name.

use std::collections::BTreeSet;

use securanet_model::{GroupId, record, report::LogPosition};

use super::{Source, blobs, packs::Packs};
use crate::{
    BackupError,
    format::{
        manifest::{LogEntry, LogPart},
        object::Kind,
    },
};

/// Bytes of one group in a round. After an outage, each round then saves its progress and frees a part of the log.
const ROUND_BYTES_MAX: u64 = 256 << 20;

/// The result for one group.
pub(super) struct Archived {
    /// The entries that were added, if any.
    pub(super) part: Option<LogPart>,
    /// The last of them, or the last one before.
    pub(super) last: LogPosition,
    pub(super) lost_blobs: u64,
    pub(super) end: End,
}

/// Why no more entries were added.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// All are there.
    Complete,
    /// The round has its share.
    Limit,
    /// The log no longer has the next one.
    Gap,
    /// The group cannot be read now.
    Failed(BackupError),
}

/// Adds the entries after `after`, up to the index `last`.
pub(super) fn archive(
    source: &dyn Source,
    packs: &mut Packs,
    group: GroupId,
    after: LogPosition,
    last: u64,
) -> Result<Archived, BackupError> {
    let mut archived = Archived { part: None, last: after, lost_blobs: 0, end: End::Complete };
    let mut bytes = 0;
    archived.end = loop {
        if bytes >= ROUND_BYTES_MAX {
            break End::Limit;
        }
        match add_next(source, packs, group, last, &mut archived) {
            Ok(Some(added_bytes)) if archived.last.index < last => bytes += added_bytes,
            Ok(Some(_)) => break End::Complete,
            Ok(None) => break End::Gap,
            Err(error @ BackupError::Source { .. }) => break End::Failed(error),
            Err(error) => return Err(error),
        }
    };
    Ok(archived)
}

/// Adds one chunk of entries; returns their size with their blobs, or none at a gap.
fn add_next(
    source: &dyn Source,
    packs: &mut Packs,
    group: GroupId,
    last: u64,
    archived: &mut Archived,
) -> Result<Option<u64>, BackupError> {
    let after = archived.last;
    let read = || source.entries(group, after, last).map_err(|why| BackupError::Source { group, why });
    let Some(entries) = read()? else { return Ok(None) };
    let Some(end) = entries.last().map(|entry| entry.position) else {
        let none = || BackupError::Source { group, why: format!("its log ends before entry {last}") };
        return if after.index < last { Err(none()) } else { Ok(Some(0)) };
    };
    let named: BTreeSet<_> = entries.iter().flat_map(|entry| entry.blobs.iter().copied()).collect();
    let added = named.into_iter().map(|blob| blobs::add(source, packs, group, blob)).collect::<Result<Vec<_>, _>>()?;
    let lost_blobs = added.iter().filter(|blob| blob.is_lost).count() as u64;
    // If the entries were purged meanwhile, their blobs may have been collected.
    if lost_blobs > 0 && read()?.is_none() {
        return Ok(None);
    }
    let blob_bytes: u64 = added.iter().map(|blob| blob.new_bytes).sum();
    let rows: Vec<_> = added.into_iter().map(|blob| blob.row).collect();
    let entries =
        entries.into_iter().map(|entry| LogEntry { position: entry.position, proposal: entry.proposal.into() });
    let chunk = record::encode(&entries.collect::<Vec<_>>());
    let part = archived.part.get_or_insert(LogPart { group, last: 0, entries: Vec::new(), blobs: Vec::new() });
    if !rows.is_empty() {
        part.blobs.push(packs.compress_and_add(Kind::Rows, &record::encode(&rows))?);
    }
    part.entries.push(packs.compress_and_add(Kind::Log, &chunk)?);
    part.last = end.index;
    archived.last = end;
    archived.lost_blobs += lost_blobs;
    Ok(Some(blob_bytes + chunk.len() as u64))
}
