//! What a backup reads from the replicas: committed log entries, and states whose blobs are not collected meanwhile.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use openraft::EntryPayload;
use parking_lot::Mutex;
use securanet_engine::Space;
use securanet_kv::Read;
use securanet_model::{BlobId, Freshness, GroupId, StoreError, record, report::LogPosition};
use tokio::time::Instant;

use crate::{
    RaftError,
    clocks::describe_clock_offset,
    format::{self, LogIdRow},
    group::Group,
    retention::LogSituation,
    types::LogId,
};

/// A backup that has stored nothing for this long keeps no log.
const HOLD_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// A committed log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchivedEntry {
    /// Its place.
    pub position: LogPosition,
    /// The record of its proposal; empty if it has none.
    pub proposal: Bytes,
    /// The blobs that it names.
    pub blobs: Vec<BlobId>,
}

/// The state of a group after one entry. The blobs that it names are kept until the view is dropped.
pub struct HeldState {
    /// Its rows.
    pub view: Arc<dyn Read>,
    /// The space of their keys.
    pub space: Space,
    /// That entry.
    pub position: LogPosition,
}

/// The log entries that a backup still needs. At first it keeps all, because groups purge before the backup has started.
pub struct LogHold {
    bytes_max: u64,
    created: Instant,
    /// The last entry that the backup has of each group, and when it last said so.
    groups: Mutex<BTreeMap<GroupId, Option<(u64, Instant)>>>,
}

impl LogHold {
    /// A hold that ends while the logs of this node exceed this size, which must be below the limit for lagging members.
    #[must_use]
    pub fn new(bytes_max: u64) -> Self {
        Self { bytes_max, created: Instant::now(), groups: Mutex::default() }
    }

    /// Keeps the entries after this index; without one, keeps none.
    pub fn keep(&self, group: GroupId, after: Option<u64>) {
        self.groups.lock().insert(group, after.map(|after| (after, Instant::now())));
    }

    /// The last entry that the backup allows to purge; none if it allows all.
    pub(crate) fn limit(&self, group: GroupId, situation: &LogSituation) -> Option<u64> {
        let (after, since) = self.groups.lock().get(&group).copied().unwrap_or(Some((0, self.created)))?;
        (situation.has_room && situation.bytes <= self.bytes_max && since.elapsed() <= HOLD_AGE_MAX).then_some(after)
    }
}

/// The views of the states that backups read.
#[derive(Default)]
pub(crate) struct HeldViews(Mutex<Vec<(Weak<dyn Read>, Space)>>);

impl HeldViews {
    /// The views that are still in use. A collector must call this after it has read the live states: a view that is
    /// taken later names no blob that they did not.
    pub(crate) fn all(&self) -> Vec<(Arc<dyn Read>, Space)> {
        self.0.lock().iter().filter_map(|(view, space)| Some((view.upgrade()?, *space))).collect()
    }

    /// Takes a view of a replica that is complete.
    pub(crate) fn hold(&self, group: &Group) -> Result<HeldState, StoreError> {
        let id = group.id();
        let unavailable = |why: &str| StoreError::Unavailable(format!("this store's replica {why}"));
        if !group.is_ready() {
            return Err(unavailable("has not caught up since its start"));
        }
        let mut views = self.0.lock();
        // If a snapshot is installed between the two, the generation in the view differs.
        let space = group.replica.space();
        let view = group.replica.kv().snapshot_for_copying();
        if group.replica.is_missing_blobs() {
            return Err(unavailable("is missing message parts"));
        }
        let view: Arc<dyn Read> = view.into();
        // From the view itself: the replica may have advanced since.
        let row =
            view.get(&format::applied_key(id)).map_err(RaftError::from)?.ok_or_else(|| unavailable("is empty"))?;
        let applied: LogIdRow =
            record::decode(&row).map_err(|error| RaftError::Row { group: id, row: "applied", error })?;
        let generation = view.get(&format::generation_key(id)).map_err(RaftError::from)?;
        if generation.map_or(Ok(0), |row| record::decode::<u32>(&row)) != Ok(space.generation) {
            return Err(unavailable("is installing a snapshot"));
        }
        views.retain(|(view, _)| view.strong_count() > 0);
        views.push((Arc::downgrade(&view), space));
        Ok(HeldState { view, space, position: position(applied.into()) })
    }
}

const fn position(id: LogId) -> LogPosition {
    LogPosition { term: id.leader_id.term, index: id.index }
}

impl Group {
    /// An applied index that includes all that was acknowledged before the call.
    pub(crate) async fn current_index(&self) -> Result<u64, StoreError> {
        if let Some(off) = self.clock_difference() {
            // The caller's times would not be those of the entries.
            return Err(StoreError::Unavailable(format!(
                "this node has a wrong clock ({})",
                describe_clock_offset(off)
            )));
        }
        self.catch_up(Freshness::Now).await?;
        Ok(self.replica.applied().map_or(0, |id| id.index))
    }

    /// Some entries after `after`, up to the applied index `last`; none if the log does not continue `after`.
    pub(crate) fn entries_after(
        &self,
        after: LogPosition,
        last: u64,
    ) -> Result<Option<Vec<ArchivedEntry>>, StoreError> {
        let log = self.log();
        let purged = || log.ends().purged.map(position);
        let is_gone = || purged().is_some_and(|purged| purged.index > after.index);
        let applied = self.replica.applied();
        // After a snapshot is installed, and until the log is purged, the log may have entries that were never committed.
        let is_committed = applied.is_some_and(|id| log.has(id) || purged() == Some(position(id)));
        let read = log.read_limited(after.index, last.saturating_add(1));
        if is_gone() || last < after.index {
            return Ok(None);
        }
        let mut entries = read.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        if !is_committed {
            return Err(StoreError::Unavailable("this store's replica is installing a snapshot".to_owned()));
        }
        let first = entries.first().map(|entry| position(entry.log_id)).filter(|first| first.index == after.index);
        if first.or_else(purged) != Some(after) {
            return Ok(None);
        }
        if entries.len() == 1 && first.is_some() {
            // That entry alone has filled the limit.
            entries = log
                .read_limited(after.index + 1, last.saturating_add(1))
                .map_err(|error| StoreError::Unavailable(error.to_string()))?;
        }
        entries.retain(|entry| entry.log_id.index > after.index);
        if entries.first().is_some_and(|entry| entry.log_id.index != after.index + 1) {
            return Ok(None);
        }
        let archived = entries.into_iter().map(|entry| {
            let (proposal, blobs) = match &entry.payload {
                EntryPayload::Normal(proposed) => (proposed.record().clone(), proposed.blobs().to_vec()),
                EntryPayload::Blank | EntryPayload::Membership(_) => (Bytes::new(), Vec::new()),
            };
            ArchivedEntry { position: position(entry.log_id), proposal, blobs }
        });
        Ok(Some(archived.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hold_keeps_the_log_from_the_start_and_within_its_limits() {
        let hold = LogHold::new(1000);
        let group = GroupId::new(1);
        let usual = LogSituation {
            flushed: Some(90),
            slowest: None,
            slowest_stalled: Duration::ZERO,
            bytes: 1000,
            has_room: true,
        };
        assert_eq!(hold.limit(group, &usual), Some(0));
        hold.keep(group, Some(40));
        assert_eq!(hold.limit(group, &usual), Some(40));
        assert_eq!(hold.limit(group, &LogSituation { bytes: 1001, ..usual }), None);
        assert_eq!(hold.limit(group, &LogSituation { has_room: false, ..usual }), None);
        tokio::time::advance(HOLD_AGE_MAX + Duration::from_secs(1)).await;
        assert_eq!(hold.limit(group, &usual), None);
        hold.keep(group, None);
        assert_eq!(hold.limit(group, &usual), None);
    }
}
