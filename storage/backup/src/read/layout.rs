//! Which shards a cluster had at a time, and plans for some of them.

use std::sync::Arc;

use securanet_engine::Space;
use securanet_kv::{KeyValue, Read, memory::MemoryStore};
use securanet_model::{
    GroupId, Query, UnixMillis,
    placement::{Layout, ShardState},
    queries::{self, TypedQuery},
};

use super::{Chain, Cluster, Moment, Plan, Replay, SnapshotView};
use crate::{BackupError, format::manifest::Manifest};

/// A group that ends this long before the others does not hold them back.
const BEHIND_MILLIS: u64 = 15 * 60_000;

fn layout_in(state: &dyn Read, space: Space) -> Result<Option<Layout>, BackupError> {
    let TypedQuery { query, unpack } = queries::layout(None);
    let answer = securanet_engine::answer(state, space, &Query::Directory(query))?;
    unpack(answer).map_err(|error| BackupError::Local(error.to_string()))
}

impl SnapshotView {
    /// The layout in a snapshot of the directory group; none if the cluster was not created yet.
    ///
    /// # Errors
    /// Damage, and the errors of the destination.
    pub fn layout(&self) -> Result<Option<Layout>, BackupError> {
        layout_in(self, self.space())
    }
}

impl Chain {
    /// The last time at which a shard is known to have had no mail, because it did not exist.
    pub(super) fn absent_until(&self, group: GroupId) -> Option<UnixMillis> {
        let earlier = self.earlier_shards.get_or_init(|| {
            let mut found = Vec::new();
            // Without the first manifest nothing is known, and the time counts as a gap.
            if let Ok((first, _)) = self.manifest(0) {
                self.find_rises(&first, &self.head, &mut found);
            }
            found.extend(shards_of(&self.head));
            found
        });
        earlier.iter().filter(|(shards, _)| *shards < group.get()).map(|(_, until)| *until).max()
    }

    /// Bisects the manifests between two: shards are never removed.
    fn find_rises(&self, low: &Manifest, high: &Manifest, found: &mut Vec<(u32, UnixMillis)>) {
        if low.shards >= high.shards {
            return;
        }
        let middle = low.number.midpoint(high.number);
        match (middle > low.number).then(|| self.manifest(middle)) {
            Some(Ok((middle, _))) => {
                self.find_rises(low, &middle, found);
                self.find_rises(&middle, high, found);
            }
            Some(Err(_)) | None => found.extend(shards_of(low)),
        }
    }
}

/// The number of shards, and the time up to which the writer had read the directory group.
fn shards_of(manifest: &Manifest) -> Option<(u32, UnixMillis)> {
    let of_directory = manifest.periods.iter().filter(|period| period.group == GroupId::DIRECTORY);
    Some((manifest.shards, of_directory.map(|period| period.until).max()?))
}

impl Cluster {
    /// With the chains of the same cluster in another destination.
    #[must_use]
    pub fn with(mut self, other: Self) -> Self {
        self.chains.extend(other.chains);
        self.chains.sort_by_cached_key(|chain| (chain.name().id.clone(), chain.name().node.clone()));
        self.chains.dedup_by(|a, b| a.name() == b.name());
        self.unreadable.extend(other.unreadable);
        self.unreadable.sort_by(|a, b| a.name.id.cmp(&b.name.id));
        self
    }

    /// The groups that this destination should have. A shard that it never had is left out if it is restricted, and so
    /// may belong to another destination, or if it was not created completely.
    #[must_use]
    pub fn expected_groups(&self) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> = (0..=self.shards()).map(GroupId::new).collect();
        let is_here = |group: &GroupId| self.periods(*group).next().is_some();
        if !groups.iter().all(is_here)
            && let Some(layout) = self.layout_of_all_shards()
        {
            groups.retain(|group| {
                let is_creating = layout.shard(*group).is_some_and(|shard| shard.state == ShardState::Creating);
                let is_restricted = layout.placement_of(*group).is_some_and(|placement| placement.is_restricted);
                is_here(group) || !(is_creating || is_restricted)
            });
        }
        groups
    }

    /// The layout of the newest snapshot, or the latest one if shards were added since; none if it cannot be read.
    fn layout_of_all_shards(&self) -> Option<Layout> {
        let layout = self.snapshot(GroupId::DIRECTORY, None).and_then(|view| view.layout()).ok().flatten()?;
        if layout.shard(GroupId::new(self.shards())).is_some() {
            return Some(layout);
        }
        Some(self.layout(Moment::Latest).unwrap_or(layout))
    }

    /// The layout at a time. The directory group is rebuilt in memory for it.
    ///
    /// # Errors
    /// Those of [`Cluster::plan_of`]; damage in the directory group's backup.
    pub fn layout(&self, moment: Moment) -> Result<Layout, BackupError> {
        let plan = self.plan_of(&[GroupId::DIRECTORY], moment)?;
        let state: Arc<dyn KeyValue> = Arc::new(MemoryStore::new());
        for source in &plan.groups {
            let mut replay = Replay::load(source, state.clone())?;
            while replay.is_due(moment)? {
                replay.step()?;
            }
        }
        let layout = layout_in(&*state, Space { group: GroupId::DIRECTORY, generation: 0 })?;
        layout.ok_or_else(|| BackupError::Choice("the cluster was not created yet at that time".to_owned()))
    }

    /// The newest time that all groups have, except those that are far behind.
    #[must_use]
    pub fn common_end(&self) -> Option<UnixMillis> {
        let end = |group: u32| Some(self.restorable_of(GroupId::new(group)).last()?.1);
        let ends: Vec<UnixMillis> = (0..=self.shards()).filter_map(end).collect();
        let newest = *ends.iter().max()?;
        let of_directory = end(0)?;
        let recent = ends.into_iter().filter(|end| newest.millis_since(*end) < BEHIND_MILLIS);
        Some(recent.fold(of_directory, UnixMillis::min))
    }

    /// Takes each of these groups at this time, or else at the end of its last period before it. The others are
    /// missing.
    ///
    /// # Errors
    /// Chains contradict each other, or one that may be needed cannot be read.
    pub fn plan_until(&self, groups: &[GroupId], time: UnixMillis) -> Result<Plan, BackupError> {
        let mut plan =
            Plan { moment: Moment::At(time), shards: self.shards(), groups: Vec::new(), missing: Vec::new() };
        for &group in groups {
            let last = self.restorable_of(group).into_iter().rfind(|(from, _)| *from <= time);
            let source = last.map(|(_, until)| self.plan_group(group, Moment::At(until.min(time)))).transpose()?;
            match source.flatten() {
                Some(source) => plan.groups.push(source),
                None => plan.missing.push(group),
            }
        }
        let is_whole = plan.missing.is_empty() && plan.behind().next().is_none();
        self.closed_chain().filter(|_| !is_whole).map_or(Ok(plan), Err)
    }
}
