//! The groups of this store, as the writer's thread reads them.

use std::{cell::Cell, sync::Arc, time::Duration};

use futures::future::join_all;
use securanet_backup::writer::{Entry, Source, State};
use securanet_blob::BlobStore;
use securanet_gateway::{
    clock,
    model::{
        BlobId, GroupId, SiteName, StoreError, UnixMillis,
        level::Level,
        placement::{Layout, ReplicaState},
        policy::{CLUSTER_PAUSED, Scope},
        queries,
        report::LogPosition,
    },
};
use securanet_raft::{ArchivedEntry, GroupStatus, Groups, HeldState, LogHold};
use tokio::{runtime::Handle, sync::watch, time::timeout};

use crate::{
    cluster::{listed, member::query_local_directory},
    store::disk::DiskWatch,
};

/// Enough for an election. A group that needs longer is left to the next round, so that it delays no other.
const GROUP_PATIENCE: Duration = Duration::from_secs(10);

/// The replicas of this store. Its methods block, and must not be called on a thread of the runtime.
#[derive(Clone)]
pub(super) struct Replicas {
    pub(super) groups: Groups,
    pub(super) hold: Arc<LogHold>,
    /// The site of the destination.
    pub(super) site: Option<SiteName>,
    pub(super) blobs: Arc<BlobStore>,
    pub(super) disk: Arc<DiskWatch>,
    pub(super) runtime: Handle,
    /// True when the writer must stop.
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) growth: Cell<LogGrowth>,
}

/// Adds up the growth of the logs from their sizes. What arrives between two looks together with a purge is missed.
#[derive(Clone, Copy, Default)]
pub(super) struct LogGrowth {
    last_bytes: u64,
    total_bytes: u64,
}

/// The policy `cluster.paused` in the local replica: one row, without a request to another node.
pub(super) async fn is_paused(groups: &Groups) -> Result<bool, StoreError> {
    let policy = query_local_directory(groups, queries::policy(CLUSTER_PAUSED, Scope::Cluster)).await?;
    Ok(policy.is_some_and(|(value, _)| value == "true"))
}

async fn in_time<T>(read: impl Future<Output = Result<T, StoreError>>) -> Result<T, String> {
    match timeout(GROUP_PATIENCE, read).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("it has no leader, or this store's replica is behind".to_owned()),
    }
}

/// Whether a replica is complete, and its mail may be written at the destination's site.
fn is_due(layout: Option<&Layout>, status: &GroupStatus, site: Option<&SiteName>) -> bool {
    if status.group == GroupId::DIRECTORY {
        return true;
    }
    let is_complete = listed::replicas(layout, status.group).is_none_or(|replicas| {
        replicas.iter().filter(|one| one.id.get() == status.replica).any(|one| match one.state {
            ReplicaState::Member => true,
            // It may leave before it has received anything.
            ReplicaState::Leaving => status.applied.is_some(),
            ReplicaState::Founding | ReplicaState::Joining | ReplicaState::Removed => false,
        })
    });
    is_complete && layout.is_some_and(|layout| may_write(layout, status.group, site))
}

/// Whether a shard is known, and its mail may be written to a destination at this site.
pub(super) fn may_write(layout: &Layout, shard: GroupId, site: Option<&SiteName>) -> bool {
    layout
        .placement_of(shard)
        .is_some_and(|placement| site.map_or(!placement.is_restricted, |site| placement.allows(site)))
}

/// Whether the layout is current. Until the directory group has replayed its log, it may be one of long ago.
fn knows_layout(statuses: &[GroupStatus]) -> bool {
    statuses.iter().any(|status| status.group == GroupId::DIRECTORY && status.replayed)
}

impl Replicas {
    /// Waits for the result, unless the writer must stop.
    fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        let mut stopping = self.stopping.clone();
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                result = work => Ok(result),
                _ = stopping.wait_for(|is_stopping| *is_stopping) => Err("this store stops".to_owned()),
            }
        })
    }
}

impl Source for Replicas {
    fn now(&self) -> UnixMillis {
        clock::now()
    }

    fn groups(&self) -> Vec<GroupId> {
        let mut statuses = self.groups.status();
        let layout = listed::layout(&self.groups);
        let is_current = layout.is_some() && knows_layout(&statuses);
        statuses.retain(|status| {
            let is_due = is_due(layout.as_deref(), status, self.site.as_ref());
            if is_current && !is_due {
                self.hold.keep(status.group, None);
            }
            is_due
        });
        statuses.iter().map(|status| status.group).collect()
    }

    fn has_left(&self, group: GroupId) -> bool {
        !self.groups.has(group) || (listed::layout(&self.groups).is_some() && knows_layout(&self.groups.status()))
    }

    fn last_shard(&self) -> Option<u32> {
        listed::layout(&self.groups)?.shards_in_use().map(|shard| shard.group.get()).max()
    }

    fn level(&self) -> Level {
        self.groups.levels().highest()
    }

    fn is_paused(&self) -> Result<bool, String> {
        self.wait(in_time(is_paused(&self.groups)))?
    }

    fn has_room(&self) -> bool {
        self.disk.accepting().is_ok()
    }

    fn logged_bytes(&self) -> u64 {
        let bytes: u64 = self.groups.status().iter().map(|status| status.log_bytes).sum();
        let LogGrowth { last_bytes, total_bytes } = self.growth.get();
        let total_bytes = total_bytes + bytes.saturating_sub(last_bytes);
        self.growth.set(LogGrowth { last_bytes: bytes, total_bytes });
        total_bytes
    }

    fn catch_up(&self, groups: &[GroupId]) -> Vec<Result<u64, String>> {
        let all = join_all(groups.iter().map(|group| in_time(self.groups.current_index(*group))));
        self.wait(all).unwrap_or_else(|why| vec![Err(why); groups.len()])
    }

    fn entries(&self, group: GroupId, after: LogPosition, last: u64) -> Result<Option<Vec<Entry>>, String> {
        let entries = self.groups.entries_after(group, after, last).map_err(|error| error.to_string())?;
        let entry = |ArchivedEntry { position, proposal, blobs }| Entry { position, proposal, blobs };
        Ok(entries.map(|entries| entries.into_iter().map(entry).collect()))
    }

    fn state(&self, group: GroupId) -> Result<State, String> {
        let HeldState { view, space, position } = self.groups.hold_state(group).map_err(|error| error.to_string())?;
        Ok(State { view, space, position })
    }

    fn keep_log(&self, group: GroupId, after: Option<u64>) {
        self.hold.keep(group, after);
    }

    fn blobs(&self) -> &Arc<BlobStore> {
        &self.blobs
    }

    fn fetch(&self, group: GroupId, blob: BlobId) -> Result<bool, String> {
        match self.wait(self.groups.fetch(group, &[blob]))? {
            Ok(()) => Ok(true),
            Err(StoreError::Damaged(_)) => Ok(false),
            Err(error) => Err(error.to_string()),
        }
    }
}
