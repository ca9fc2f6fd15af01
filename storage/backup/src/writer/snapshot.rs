//! Adds the snapshot of one group to a chain, in steps between which the logs can be written.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{BlobId, GroupId, UnixMillis};

use super::{Source, State, blobs, packs::Packs};
use crate::{
    BackupError,
    format::{
        manifest::Snapshot,
        tree::{Digest, Row, TreeBuilder},
    },
    restore::blob_page,
};

/// Bytes of rows or of new blobs in a step.
const STEP_BYTES: u64 = 2 << 20;
/// Blobs in a step, if the chain has them already.
const STEP_BLOBS: u32 = 200;

/// A snapshot that is being written.
pub(super) struct SnapshotJob {
    state: State,
    time: UnixMillis,
    log_from: u64,
    rows: TreeBuilder,
    digest: Digest,
    blobs: TreeBuilder,
    lost_blobs: u64,
    next: Next,
}

enum Next {
    Rows { after: Option<Vec<u8>> },
    Blobs { after: Option<BlobId> },
}

/// A snapshot that waits for a manifest.
pub(super) struct Finished {
    pub(super) snapshot: Snapshot,
    pub(super) time: UnixMillis,
    pub(super) lost_blobs: u64,
}

impl SnapshotJob {
    /// For a state that was read at `time`, when the chain's next manifest was `log_from`.
    pub(super) fn new(state: State, time: UnixMillis, log_from: u64, hash_key: [u8; 32]) -> Self {
        Self {
            state,
            time,
            log_from,
            rows: TreeBuilder::new(hash_key),
            digest: Digest::default(),
            blobs: TreeBuilder::new(hash_key),
            lost_blobs: 0,
            next: Next::Rows { after: None },
        }
    }

    pub(super) const fn group(&self) -> GroupId {
        self.state.space.group
    }

    /// Adds some rows or blobs; true when all are added.
    pub(super) fn step(&mut self, source: &dyn Source, packs: &mut Packs) -> Result<bool, BackupError> {
        match &mut self.next {
            Next::Rows { after } => {
                let after = after.take();
                self.add_rows(after, packs).map(|()| false)
            }
            Next::Blobs { after } => {
                let after = *after;
                self.add_blobs(after, source, packs)
            }
        }
    }

    fn add_rows(&mut self, after: Option<Vec<u8>>, packs: &mut Packs) -> Result<(), BackupError> {
        let space = self.state.space;
        let prefix = space.prefix();
        let range = after.map_or(space.truth(), |after| space.truth().after(&[&prefix[..], &after].concat()));
        let mut rows = Vec::new();
        let mut bytes = 0;
        self.state.view.visit(&range, Direction::Forward, &mut |key, value| {
            rows.push(Row { key: key[prefix.len()..].to_vec(), value: value.to_vec() });
            bytes += (key.len() + value.len()) as u64;
            if bytes < STEP_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        self.next = match rows.last() {
            Some(last) => Next::Rows { after: Some(last.key.clone()) },
            None => Next::Blobs { after: None },
        };
        rows.into_iter().try_for_each(|row| {
            self.digest.add(&row.key, &row.value);
            self.rows.add(row, &mut |chunk| packs.add_rows(chunk))
        })
    }

    fn add_blobs(
        &mut self,
        after: Option<BlobId>,
        source: &dyn Source,
        packs: &mut Packs,
    ) -> Result<bool, BackupError> {
        let page = blob_page(&*self.state.view, self.state.space, after, STEP_BLOBS)?;
        let mut bytes = 0;
        for &blob in &page {
            let added = blobs::add(source, packs, self.group(), blob)?;
            self.lost_blobs += u64::from(added.is_lost);
            self.blobs.add(added.row, &mut |chunk| packs.add_rows(chunk))?;
            self.next = Next::Blobs { after: Some(blob) };
            bytes += added.new_bytes;
            if bytes >= STEP_BYTES {
                break;
            }
        }
        Ok(page.is_empty())
    }

    /// Adds the roots, and releases the state.
    pub(super) fn finish(self, packs: &mut Packs) -> Result<Finished, BackupError> {
        let snapshot = Snapshot {
            group: self.group(),
            position: self.state.position,
            log_from: self.log_from,
            rows: self.rows.finish(&mut |chunk| packs.add_rows(chunk))?,
            digest: self.digest.finish(),
            blobs: self.blobs.finish(&mut |chunk| packs.add_rows(chunk))?,
        };
        Ok(Finished { snapshot, time: self.time, lost_blobs: self.lost_blobs })
    }
}
