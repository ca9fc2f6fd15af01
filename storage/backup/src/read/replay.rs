//! Rebuilds the state of one group: loads a snapshot, and applies the log after it with the engine.

use std::{
    collections::{HashMap, VecDeque},
    ops::ControlFlow,
    sync::Arc,
};

use securanet_blob::BlobStore;
use securanet_engine::Space;
use securanet_kv::{Direction, Durability, KeyValue, Read, WriteBatch};
use securanet_model::{BlobId, Command, UnixMillis, report::LogPosition, request::Proposal};

use super::{Chunks, GroupPlan, Moment, SnapshotView, blobs, decode_blob_rows};
use crate::{
    BackupError,
    format::{
        manifest::{LogEntry, LogPart, StoredBlob, decode},
        object::Kind,
        tree::Digest,
    },
    parallel,
    restore::LostBlob,
};

/// Bytes of rows that are added to the state at once.
const INGEST_BYTES: usize = 32 << 20;
/// Manifests that are read at once.
const MANIFESTS_AHEAD: u64 = 32;

/// A log entry that is not applied yet.
pub(crate) struct Next {
    pub(crate) position: LogPosition,
    pub(crate) proposal: Option<Proposal>,
}

/// A group that is being rebuilt.
pub(crate) struct Replay {
    state: Arc<dyn KeyValue>,
    view: SnapshotView,
    /// The last entry that is applied, and the last of the period.
    position: LogPosition,
    last: u64,
    /// The manifests that are not read yet, and the hash of the one before them.
    manifests: std::ops::Range<u64>,
    previous: Option<[u8; 32]>,
    parts: VecDeque<Result<LogPart, BackupError>>,
    chunks: Option<Chunks>,
    entries: VecDeque<Next>,
    /// The blobs that the entries so far name.
    blobs: HashMap<BlobId, StoredBlob>,
}

impl Replay {
    /// Replaces the group's rows in `state` by those of the snapshot.
    pub(crate) fn load(plan: &GroupPlan, state: Arc<dyn KeyValue>) -> Result<Self, BackupError> {
        let view = SnapshotView::open(&plan.chain, plan.period.group, &plan.snapshot)?;
        let space = view.space();
        if !state.scan(&space.range(), Direction::Forward, 1)?.is_empty() {
            let mut batch = WriteBatch::new();
            batch.delete_range(space.range());
            state.write(batch, Durability::Volatile)?;
        }
        let mut digest = Digest::default();
        let mut waiting = Vec::new();
        let mut bytes = 0;
        view.rows.for_each(|rows| {
            for row in rows {
                digest.add(&row.key, &row.value);
                bytes += row.key.len() + row.value.len();
                waiting.push(([&space.prefix()[..], &row.key].concat(), row.value));
            }
            if bytes >= INGEST_BYTES {
                state.ingest(&mut waiting.drain(..))?;
                bytes = 0;
            }
            Ok(())
        })?;
        state.ingest(&mut waiting.into_iter())?;
        if digest.finish() != view.snapshot.digest {
            let what = format!("the rows of group {} differ from their digest", space.group);
            return Err(BackupError::damaged(&plan.chain.manifest_name(plan.snapshot.manifest), what));
        }
        Ok(Self {
            state,
            position: view.snapshot.position,
            last: plan.period.last.index,
            manifests: view.snapshot.log_from..plan.period.last_manifest.saturating_add(1),
            previous: None,
            parts: VecDeque::new(),
            chunks: None,
            entries: VecDeque::new(),
            blobs: HashMap::new(),
            view,
        })
    }

    pub(crate) const fn space(&self) -> Space {
        self.view.space()
    }

    /// The last entry that is applied.
    pub(crate) const fn position(&self) -> LogPosition {
        self.position
    }

    /// The next entry; none at the end of the period.
    pub(crate) fn peek(&mut self) -> Result<Option<&Next>, BackupError> {
        if self.position.index >= self.last {
            return Ok(None);
        }
        while self.entries.is_empty() {
            self.read_more()?;
        }
        match self.entries.front() {
            Some(next) if next.position.index != self.position.index + 1 => Err(self.lacks_entry()),
            next => Ok(next),
        }
    }

    /// Whether there is a next entry, and it belongs to the state at this moment.
    pub(crate) fn is_due(&mut self, moment: Moment) -> Result<bool, BackupError> {
        let is_due = |proposal: &Proposal| !matches!(moment, Moment::At(time) if proposal.stamp > time);
        Ok(self.peek()?.is_some_and(|next| next.proposal.as_ref().is_none_or(is_due)))
    }

    /// Passes the entries up to this time, and applies only the commands that `keeps` selects.
    pub(crate) fn apply_only(
        &mut self,
        until: UnixMillis,
        keeps: impl Fn(&Command) -> bool,
    ) -> Result<(), BackupError> {
        while self.is_due(Moment::At(until))? {
            if let Some(next) = self.entries.front_mut() {
                next.proposal = next.proposal.take().and_then(|mut proposal| {
                    proposal.requests.iter_mut().for_each(|request| request.commands.retain(&keeps));
                    proposal.requests.retain(|request| !request.commands.is_empty());
                    (!proposal.requests.is_empty()).then_some(proposal)
                });
            }
            self.step()?;
        }
        Ok(())
    }

    /// Applies the next entry and returns it; none at the end of the period.
    pub(crate) fn step(&mut self) -> Result<Option<Next>, BackupError> {
        if self.peek()?.is_none() {
            return Ok(None);
        }
        let Some(next) = self.entries.pop_front() else { return Ok(None) };
        if let Some(proposal) = &next.proposal {
            let applied = securanet_engine::apply(&*self.state, self.space(), proposal)?;
            self.state.write(applied.batch, Durability::Volatile)?;
        }
        self.position = next.position;
        Ok(Some(next))
    }

    /// Frees what was read ahead, as far as it can be read again; all groups of a cluster are open at the same time.
    pub(crate) fn rest(&mut self) {
        self.chunks.iter_mut().for_each(Chunks::forget_window);
    }

    fn lacks_entry(&self) -> BackupError {
        let what = format!("the log of group {} lacks entry {}", self.space().group, self.position.index + 1);
        BackupError::damaged(&self.view.chain.name().to_string(), what)
    }

    fn read_more(&mut self) -> Result<(), BackupError> {
        if let Some(chunk) = self.chunks.as_mut().and_then(Iterator::next) {
            let (pack, content) = chunk?;
            let entries: Vec<LogEntry> = decode(&pack, &content)?;
            for LogEntry { position, proposal } in entries {
                if position.index > self.position.index {
                    let proposal = (!proposal.is_empty()).then(|| decode(&pack, &proposal)).transpose()?;
                    self.entries.push_back(Next { position, proposal });
                }
            }
        } else if let Some(part) = self.parts.pop_front() {
            let part = part?;
            for chunk in Chunks::new(&self.view.chain, Kind::Rows, part.blobs) {
                let (pack, content) = chunk?;
                self.blobs.extend(decode_blob_rows(&pack, &content)?);
            }
            self.chunks = Some(Chunks::new(&self.view.chain, Kind::Log, part.entries));
        } else if self.manifests.is_empty() {
            return Err(self.lacks_entry());
        } else {
            self.read_manifests();
        }
        Ok(())
    }

    /// A fault is kept for the step that needs that manifest.
    fn read_manifests(&mut self) {
        let chain = &self.view.chain;
        let numbers: Vec<u64> = self.manifests.by_ref().take(MANIFESTS_AHEAD as usize).collect();
        for (number, read) in numbers.iter().zip(parallel::map(&numbers, |number| chain.logs(*number))) {
            match read {
                Ok(logs) if self.previous.is_some() && logs.previous != self.previous => {
                    let name = chain.manifest_name(*number);
                    self.parts.push_back(Err(BackupError::damaged(&name, "it does not follow the manifest before it")));
                }
                Ok(logs) => {
                    self.previous = Some(logs.hash);
                    let is_needed =
                        |part: &&LogPart| part.group == self.view.space().group && part.last > self.position.index;
                    self.parts.extend(logs.parts.iter().filter(is_needed).cloned().map(Ok));
                }
                Err(error) => self.parts.push_back(Err(error)),
            }
        }
    }

    /// What the chain has of a blob that the state names.
    pub(crate) fn blob(&self, id: &BlobId) -> Result<Option<StoredBlob>, BackupError> {
        match self.blobs.get(id) {
            Some(stored @ StoredBlob::Chunks { .. }) => Ok(Some(stored.clone())),
            logged => Ok(self.view.blob(id)?.or_else(|| logged.cloned())),
        }
    }

    /// Copies blobs that the state names; returns those that are lost or damaged.
    pub(crate) fn copy_blobs(
        &self,
        ids: &[BlobId],
        to: &BlobStore,
        now: UnixMillis,
    ) -> Result<Vec<LostBlob>, BackupError> {
        let found = ids.iter().map(|id| Ok((*id, self.blob(id)?))).collect::<Result<_, BackupError>>()?;
        blobs::copy(&self.view.chain, found, to, now)
    }
}

/// The digest that a snapshot of this state would have.
pub(crate) fn digest_of(state: &dyn Read, space: Space) -> Result<[u8; 32], BackupError> {
    let mut digest = Digest::default();
    state.visit(&space.truth(), Direction::Forward, &mut |key, value| {
        digest.add(&key[space.prefix().len()..], value);
        ControlFlow::Continue(())
    })?;
    Ok(digest.finish())
}
