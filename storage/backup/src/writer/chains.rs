//! How far a chain is written.

use std::collections::BTreeMap;

use securanet_model::{GroupId, UnixMillis, report::LogPosition};
use serde::{Deserialize, Serialize};

use crate::format::{
    manifest::Period,
    names::{ChainName, PackId},
};

/// A chain that is being written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ChainState {
    pub(super) name: ChainName,
    pub(super) started: UnixMillis,
    /// Whether all groups were restorable from it once.
    pub(super) is_complete: bool,
    /// Whether it was found damaged.
    pub(super) is_damaged: bool,
    pub(super) next_manifest: u64,
    /// The name and the hash of the last manifest.
    pub(super) last_manifest: Option<(String, [u8; 32])>,
    /// The periods that have ended with a gap.
    pub(super) ended: Vec<Period>,
    /// The period of each group whose log is being written; it has no snapshot at first.
    pub(super) open: BTreeMap<GroupId, Period>,
    /// By group: the time that its last complete round has covered. After the clock was set back, the period claims more.
    pub(super) read_until: BTreeMap<GroupId, UnixMillis>,
    /// By group: lost blobs in the last snapshot and in the log since.
    pub(super) lost_blobs: BTreeMap<GroupId, u64>,
    pub(super) stored_bytes: u64,
    pub(super) read_back: ReadBack,
}

/// How far the packs of a chain were read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ReadBack {
    /// When the last daily share was granted.
    pub(super) granted: UnixMillis,
    /// What is left of that share.
    pub(super) bytes_left: u64,
    /// The last pack that was read.
    pub(super) after: Option<PackId>,
}

impl ChainState {
    pub(super) const fn new(name: ChainName, started: UnixMillis) -> Self {
        Self {
            name,
            started,
            is_complete: false,
            is_damaged: false,
            next_manifest: 0,
            last_manifest: None,
            ended: Vec::new(),
            open: BTreeMap::new(),
            read_until: BTreeMap::new(),
            lost_blobs: BTreeMap::new(),
            stored_bytes: 0,
            read_back: ReadBack { granted: started, bytes_left: 0, after: None },
        }
    }

    /// Begins to write a group's log after this entry, unless it is being written.
    pub(super) fn begin_period(&mut self, group: GroupId, last: LogPosition) {
        let last_manifest = self.next_manifest;
        let new = Period { group, snapshots: Vec::new(), until: UnixMillis::new(0), last, last_manifest };
        self.open.entry(group).or_insert(new);
    }

    /// Ends a group's period.
    pub(super) fn end_period(&mut self, group: GroupId) {
        self.ended.extend(self.open.remove(&group).filter(|period| !period.snapshots.is_empty()));
    }

    /// Ends the periods of the groups that have left the store, and forgets their counts; true if there was one.
    pub(super) fn release(&mut self, has_left: impl Fn(GroupId) -> bool) -> bool {
        let left: Vec<GroupId> = self.open.keys().copied().filter(|group| has_left(*group)).collect();
        left.iter().for_each(|group| self.end_period(*group));
        self.read_until.retain(|group, _| !has_left(*group));
        self.lost_blobs.retain(|group, _| !has_left(*group));
        !left.is_empty()
    }

    /// The first restorable time of a group's open period.
    pub(super) fn since(&self, group: GroupId) -> Option<UnixMillis> {
        Some(self.open.get(&group)?.times()?.0)
    }

    /// The periods that have a snapshot, by group and time.
    pub(super) fn periods(&self) -> Vec<Period> {
        let open = self.open.values().filter(|period| !period.snapshots.is_empty());
        let mut periods: Vec<Period> = self.ended.iter().chain(open).cloned().collect();
        periods.sort_by_key(|period| period.group);
        periods
    }

    /// Whether the group is restorable in its open period.
    pub(super) fn covers(&self, group: GroupId) -> bool {
        self.open.get(&group).is_some_and(|period| period.times().is_some())
    }

    /// The newest restorable time of a group.
    pub(super) fn until(&self, group: GroupId) -> Option<UnixMillis> {
        let periods = self.ended.iter().filter(|period| period.group == group).chain(self.open.get(&group));
        periods.filter_map(|period| Some(period.times()?.1)).max().min(self.read_until.get(&group).copied())
    }

    /// The time of the last snapshot in a group's open period.
    pub(super) fn last_snapshot(&self, group: GroupId) -> Option<UnixMillis> {
        Some(self.open.get(&group)?.snapshots.last()?.time)
    }

    /// The snapshots of all groups.
    pub(super) fn snapshots(&self) -> usize {
        self.ended.iter().chain(self.open.values()).map(|period| period.snapshots.len()).sum()
    }
}
