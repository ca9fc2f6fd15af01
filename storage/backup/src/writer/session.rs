//! The writer's work since it last read its ledger. An error ends the session, and with it all that no manifest has.

use std::collections::{BTreeMap, BTreeSet};

use securanet_model::{GroupId, UnixMillis, record};

use super::{
    Settings, Source,
    chains::ChainState,
    ledger::{Saved, Unsent},
    log::{self, End},
    packs::{Packs, Uplink},
    snapshot::{Finished, SnapshotJob},
};
use crate::{
    BackupError,
    format::{
        manifest::{CLOCK_MARGIN_MILLIS, LogPart, Manifest, SnapshotMark},
        names::ChainName,
    },
    key::random,
};

/// The chains with their open packs, and the snapshots for the newest.
pub(super) struct Session {
    uplink: Uplink,
    pub(super) saved: Saved,
    /// One for each chain.
    packs: Vec<Packs>,
    job: Option<SnapshotJob>,
    finished: Vec<Finished>,
    /// Groups whose snapshot waits for the next round, with the reason.
    pub(super) postponed: BTreeMap<GroupId, BackupError>,
}

/// The result of a round.
#[derive(Default)]
pub(super) struct Round {
    /// Whether a group has more entries than a round takes.
    pub(super) is_behind: bool,
    /// The first group that could not be read.
    pub(super) error: Option<BackupError>,
}

impl Session {
    /// Continues the chains that the destination has as the ledger knows them.
    pub(super) fn resume(uplink: &Uplink, settings: &Settings) -> Result<Self, BackupError> {
        let mut saved = uplink.ledger.load()?;
        let mut ended = Vec::new();
        let unsent = saved.unsent.take();
        for chain in std::mem::take(&mut saved.chains) {
            let own = ChainName {
                id: chain.name.id.clone(),
                ..ChainName::new(settings.cluster, &settings.node, chain.started, [0; 4])
            };
            let obstacle = match saved.key == uplink.key.id() && own == chain.name {
                true => obstacle(uplink, &chain, unsent.as_ref())?,
                false => Some("the key, the cluster or the store's name has changed"),
            };
            match obstacle {
                None => saved.chains.push(chain),
                Some(why) => {
                    tracing::warn!(chain = %chain.name, why, "backup chain ended");
                    ended.push(chain.name);
                }
            }
        }
        saved.key = uplink.key.id();
        uplink.ledger.save(&saved, &ended)?;
        let packs = saved.chains.iter().map(|chain| Packs::new(uplink, &chain.name)).collect::<Result<_, _>>()?;
        Ok(Self { uplink: uplink.clone(), saved, packs, job: None, finished: Vec::new(), postponed: BTreeMap::new() })
    }

    /// Whether the destination still has all chains as they were written.
    pub(super) fn is_intact(&self) -> Result<bool, BackupError> {
        self.saved
            .chains
            .iter()
            .try_fold(true, |is_intact, chain| Ok(is_intact && obstacle(&self.uplink, chain, None)?.is_none()))
    }

    /// Begins a chain. It replaces one that is not complete, and follows one that is.
    pub(super) fn begin_chain(&mut self, settings: &Settings, now: UnixMillis) -> Result<(), BackupError> {
        let replaced = self.saved.chains.pop_if(|chain| !chain.is_complete).map(|chain| chain.name);
        self.packs.truncate(self.saved.chains.len());
        self.job = None;
        self.finished.clear();
        let name = ChainName::new(settings.cluster, &settings.node, now, random()?);
        tracing::info!(chain = %name, "backup chain begun");
        self.packs.push(Packs::new(&self.uplink, &name)?);
        self.saved.chains.push(ChainState::new(name, now));
        self.uplink.ledger.save(&self.saved, replaced.as_slice())
    }

    /// Tells the store which entries no manifest has yet.
    pub(super) fn keep_logs(&self, source: &dyn Source) {
        keep_logs(&self.saved, source);
    }

    /// Ends the work for the groups that have left the store. Their views keep rows and blobs on its disk.
    pub(super) fn release(&mut self, source: &dyn Source, groups: &[GroupId]) {
        let has_left = |group: GroupId| !groups.contains(&group) && source.has_left(group);
        for chain in &mut self.saved.chains {
            if chain.release(has_left) {
                tracing::info!(chain = %chain.name, "backup of a group ended: this store no longer writes it");
            }
        }
        self.job.take_if(|job| has_left(job.group()));
        self.finished.retain(|finished| !has_left(finished.snapshot.group));
        self.postponed.retain(|group, _| groups.contains(group));
    }

    /// Adds the new entries of all groups to each chain, and writes its manifest.
    pub(super) fn round(
        &mut self,
        source: &dyn Source,
        settings: &Settings,
        time: UnixMillis,
    ) -> Result<Round, BackupError> {
        let groups = source.groups();
        self.release(source, &groups);
        let applied: BTreeMap<GroupId, _> = groups.iter().copied().zip(source.catch_up(&groups)).collect();
        let mut round = Round::default();
        for at in 0..self.saved.chains.len() {
            let logs = self.add_logs(source, at, &applied, time, &mut round)?;
            self.commit(at, logs, source, settings, time)?;
        }
        self.end_older_chains(&groups)?;
        self.keep_logs(source);
        round.error = round.error.or(std::mem::take(&mut self.postponed).into_values().next());
        Ok(round)
    }

    fn add_logs(
        &mut self,
        source: &dyn Source,
        at: usize,
        applied: &BTreeMap<GroupId, Result<u64, String>>,
        time: UnixMillis,
        round: &mut Round,
    ) -> Result<Vec<LogPart>, BackupError> {
        let is_newest = at + 1 == self.saved.chains.len();
        let chain = &mut self.saved.chains[at];
        let mut logs = Vec::new();
        let mut gaps = BTreeSet::new();
        for (&group, period) in &mut chain.open {
            let end = match applied.get(&group) {
                None => continue,
                Some(Err(why)) => End::Failed(BackupError::Source { group, why: why.clone() }),
                Some(Ok(last)) => {
                    let archived = log::archive(source, &mut self.packs[at], group, period.last, *last)?;
                    if let Some(part) = archived.part {
                        logs.push(part);
                        period.last = archived.last;
                        period.last_manifest = chain.next_manifest;
                    }
                    *chain.lost_blobs.entry(group).or_default() += archived.lost_blobs;
                    archived.end
                }
            };
            match end {
                End::Complete => {
                    let until = time.minus_millis(CLOCK_MARGIN_MILLIS);
                    period.until = period.until.max(until);
                    chain.read_until.insert(group, until);
                }
                End::Limit => round.is_behind = true,
                End::Gap => drop(gaps.insert(group)),
                End::Failed(error) => round.error = round.error.take().or(Some(error)),
            }
        }
        for group in gaps {
            tracing::warn!(chain = %chain.name, %group, "backup has a gap until the next snapshot: the log was not kept");
            chain.end_period(group);
            if is_newest {
                self.job.take_if(|job| job.group() == group);
                self.finished.retain(|finished| finished.snapshot.group != group);
            }
        }
        Ok(logs)
    }

    /// Uploads the open pack of a chain, and then the manifest.
    fn commit(
        &mut self,
        at: usize,
        logs: Vec<LogPart>,
        source: &dyn Source,
        settings: &Settings,
        time: UnixMillis,
    ) -> Result<(), BackupError> {
        let finished = if at + 1 == self.saved.chains.len() { std::mem::take(&mut self.finished) } else { Vec::new() };
        let chain = &mut self.saved.chains[at];
        let packs = &mut self.packs[at];
        packs.upload()?;
        chain.stored_bytes += std::mem::take(&mut packs.uploaded_bytes);
        let number = chain.next_manifest;
        for Finished { snapshot, time, lost_blobs } in &finished {
            let mark = SnapshotMark { time: *time, position: snapshot.position, manifest: number };
            chain.open.entry(snapshot.group).and_modify(|period| period.snapshots.push(mark));
            chain.lost_blobs.insert(snapshot.group, *lost_blobs);
        }
        let manifest = Manifest {
            level: source.level(),
            shards: source.last_shard().unwrap_or(0).max(settings.shards),
            number,
            time,
            previous: chain.last_manifest.as_ref().map(|(_, hash)| *hash),
            logs,
            snapshots: finished.into_iter().map(|finished| finished.snapshot).collect(),
            periods: chain.periods(),
            stored_bytes: chain.stored_bytes,
        };
        let name = chain.name.manifest(number, time);
        let bytes = packs.seal_manifest(name.clone(), &record::encode(&manifest))?;
        chain.next_manifest += 1;
        chain.last_manifest = Some((name.clone(), blake3::hash(&bytes).into()));
        chain.stored_bytes += bytes.len() as u64;
        // Saved first: after a crash, no other manifest may get this number.
        self.saved.unsent = Some(Unsent { name: name.clone(), bytes: bytes.to_vec() });
        self.uplink.ledger.save(&self.saved, &[])?;
        self.uplink.upload(&name, bytes)?;
        self.saved.unsent = None;
        Ok(())
    }

    /// Ends the older chains once the newest covers all groups, and saves the state.
    fn end_older_chains(&mut self, groups: &[GroupId]) -> Result<(), BackupError> {
        let mut ended = Vec::new();
        let older = self.saved.chains.len().saturating_sub(1);
        if let Some(newest) = self.saved.chains.last_mut().filter(|newest| !newest.is_complete)
            && groups.iter().all(|group| newest.covers(*group))
        {
            tracing::info!(chain = %newest.name, bytes = newest.stored_bytes, "backup chain complete");
            newest.is_complete = true;
            self.saved.damage = None;
            ended.extend(self.saved.chains.drain(..older).map(|chain| chain.name));
            self.packs.drain(..older);
        }
        self.uplink.ledger.save(&self.saved, &ended)
    }

    /// Begins the snapshot of the first of these groups that can be read, unless one is being written; true if one is.
    pub(super) fn begin_snapshot(&mut self, source: &dyn Source, due: &[GroupId]) -> bool {
        let Some(chain) = self.saved.chains.last_mut() else { return false };
        for &group in due {
            let is_finished = self.finished.iter().any(|finished| finished.snapshot.group == group);
            if self.job.is_some() || is_finished || self.postponed.contains_key(&group) {
                continue;
            }
            if !chain.open.contains_key(&group) {
                // Before the state is read, so that the entry after it cannot be purged in between.
                source.keep_log(group, Some(0));
            }
            match source.state(group) {
                Ok(state) => {
                    // A replica that still replays its log is behind the chain.
                    if chain.open.get(&group).is_some_and(|period| period.last.index > state.position.index) {
                        self.postponed
                            .insert(group, BackupError::Source { group, why: "it replays its log".to_owned() });
                        continue;
                    }
                    chain.begin_period(group, state.position);
                    self.job =
                        Some(SnapshotJob::new(state, source.now(), chain.next_manifest, self.uplink.key.of_hashes()));
                }
                Err(why) => drop(self.postponed.insert(group, BackupError::Source { group, why })),
            }
        }
        self.job.is_some()
    }

    /// Continues the snapshot. When it is finished, returns the first time that can be restored from it.
    pub(super) fn continue_snapshot(&mut self, source: &dyn Source) -> Result<Option<UnixMillis>, BackupError> {
        let (Some(mut job), Some(packs)) = (self.job.take(), self.packs.last_mut()) else { return Ok(None) };
        let group = job.group();
        let full = || BackupError::Source { group, why: "no snapshot while the disk is below its reserve".to_owned() };
        match if source.has_room() { job.step(source, packs) } else { Err(full()) } {
            Ok(false) => self.job = Some(job),
            Ok(true) => {
                let finished = job.finish(packs)?;
                let from = finished.time.plus_millis(CLOCK_MARGIN_MILLIS);
                self.finished.push(finished);
                return Ok(Some(from));
            }
            Err(error @ BackupError::Source { .. }) => drop(self.postponed.insert(group, error)),
            Err(error) => return Err(error),
        }
        Ok(None)
    }
}

/// Tells the store which entries no manifest of these chains has yet.
pub(super) fn keep_logs(saved: &Saved, source: &dyn Source) {
    for group in source.groups() {
        source.keep_log(group, saved.chains.iter().filter_map(|chain| Some(chain.open.get(&group)?.last.index)).min());
    }
}

/// Why a chain cannot be continued. Sends its last manifest again if that is unconfirmed.
fn obstacle(uplink: &Uplink, chain: &ChainState, unsent: Option<&Unsent>) -> Result<Option<&'static str>, BackupError> {
    let numbered = |number| uplink.destination.list(&chain.name.manifest_prefix(number));
    let other_writer = "the destination has other manifests: the data directory was replaced by a copy";
    let not_there = "the destination lacks its last manifest";
    if !numbered(chain.next_manifest)?.is_empty() {
        return Ok(Some(other_writer));
    }
    let Some((name, hash)) = &chain.last_manifest else { return Ok(None) };
    let last = chain.next_manifest - 1;
    // A destination that was emptied while the writer ran has only the later ones.
    if last > 0 && numbered(0)?.is_empty() {
        return Ok(Some("the destination lacks its first manifest"));
    }
    match (numbered(last)?.as_slice(), unsent.filter(|unsent| unsent.name == *name)) {
        ([], Some(unsent)) => {
            // Otherwise it would be all that another destination has of the chain.
            if last > 0 && numbered(last - 1)?.is_empty() {
                return Ok(Some(not_there));
            }
            uplink.upload(name, unsent.bytes.clone().into()).map(|()| None)
        }
        ([], None) => Ok(Some(not_there)),
        ([object], _)
            if object.name == *name && (1..=crate::format::object::OBJECT_BYTES_MAX).contains(&object.size_bytes) =>
        {
            let bytes = uplink.destination.read(object, 0..object.size_bytes)?;
            Ok((blake3::hash(&bytes) != *hash).then_some("its last manifest was changed"))
        }
        _ => Ok(Some(other_writer)),
    }
}
