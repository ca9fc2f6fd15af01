//! The report of this store's state, for its own status and for other nodes.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use metrics::gauge;
use securanet_gateway::{
    clock,
    listener::connection::Shutdown,
    model::{
        GroupId, Query, ReplicaId, UnixMillis,
        level::Level,
        outbound::OutboundDepth,
        queries::{self, QueueDepth, TypedQuery},
        report::{GroupReport, LogPosition, MemberReport, NodeReport, StoreLevels},
    },
};
use securanet_raft::{GroupStatus, Groups, MemberStatus};
use tokio::time::timeout;

use crate::{
    backup::local::LocalBackup,
    cluster::{inventory::LocalInventory, member::query_local, membership::OpenedDirectory},
    store::{disk::DiskWatch, store_service::Admission},
};

/// A local replica responds at once, unless it has no data yet.
const LOCAL_PATIENCE: Duration = Duration::from_millis(200);
/// Interval at which the age of the queues is measured.
const MEASURE: Duration = Duration::from_secs(10);

const OLDEST_DUE: &str = "securanet_outbound_oldest_due_seconds";
const OLDEST_PENDING: &str = "securanet_queue_oldest_pending_seconds";
const DELETED_BYTES: &str = "securanet_deleted_bytes";
const DISK_RESERVE: &str = "securanet_disk_reserve_bytes";

/// Creates the report.
pub(crate) struct Reporter {
    groups: Groups,
    disk: Arc<DiskWatch>,
    /// The data directory, and the level that a release must support to open it.
    pub(crate) directory: OpenedDirectory,
    /// The requests of other nodes in progress, which show the connected gateways.
    pub(crate) admission: Arc<Admission>,
    /// This store's backup, which has a report of its own.
    pub(crate) backup: Arc<LocalBackup>,
    /// Its capacity and replicas, which have a report of their own too.
    pub(crate) inventory: Arc<LocalInventory>,
}

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    metrics::describe_gauge!(
        OLDEST_DUE,
        "seconds since the oldest due delivery in a group's outbound queue became due; on the leader's node, 0 on others"
    );
    metrics::describe_gauge!(
        OLDEST_PENDING,
        "seconds that the oldest accepted mail in a group has waited for local mailboxes; on the leader's node, 0 on others"
    );
    metrics::describe_gauge!(
        DELETED_BYTES,
        "size of the deleted mail and the removed accounts that a group keeps for recovery"
    );
    metrics::describe_gauge!(DISK_RESERVE, "free disk space below which the store accepts no mail");
}

impl Reporter {
    pub(crate) fn new(
        groups: Groups,
        disk: Arc<DiskWatch>,
        directory: OpenedDirectory,
        backup: Arc<LocalBackup>,
        inventory: Arc<LocalInventory>,
    ) -> Arc<Self> {
        Arc::new(Self { groups, disk, directory, admission: Arc::default(), backup, inventory })
    }

    /// The current state, without requests to other nodes or a majority.
    pub(crate) async fn report(&self) -> NodeReport {
        let (blobs_awaited, blobs_awaited_bytes) = self.groups.awaited();
        let watcher_levels = self.admission.watchers();
        NodeReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            disk_free_bytes: self.disk.free_bytes(),
            disk_reserve_bytes: self.disk.reserve_bytes(),
            blobs_awaited,
            blobs_awaited_bytes,
            groups: join_all(self.groups.status().into_iter().map(|status| self.group(status))).await,
            watchers: Some(watcher_levels.keys().cloned().collect()),
            watcher_levels,
            levels: StoreLevels {
                newest: Level::NEWEST,
                prepared: self.directory.level(),
                groups: self.groups.levels().groups().to_vec(),
            },
        }
    }

    async fn group(&self, status: GroupStatus) -> GroupReport {
        let totals = self.query(status.group, queries::totals());
        let queue = self.query(status.group, queries::queue_depth());
        let outbound = self.query(status.group, queries::outbound_depth());
        let (totals, queue, outbound) = tokio::join!(totals, queue, outbound);
        let totals = totals.unwrap_or_default();
        // The directory has no queue.
        let QueueDepth { pending, held, oldest: pending_since } =
            queue.unwrap_or(QueueDepth { pending: 0, held: 0, oldest: None });
        let last = status.last_log.unwrap_or_default();
        GroupReport {
            group: status.group,
            replica: ReplicaId::new(status.replica),
            leads: status.is_leader,
            leader: status.leader.map(ReplicaId::new),
            term: status.term,
            members: status.members.iter().map(|member| member_report(member, status.is_leader, last)).collect(),
            is_missing_blobs: status.is_missing_blobs,
            missing_blobs: status.missing_blobs,
            replayed: status.replayed,
            stopped: status.stopped,
            last: status.last_log_term.zip(status.last_log).map(|(term, index)| LogPosition { term, index }),
            applied: status.applied,
            clock_ahead_millis: status.clock_ahead_millis,
            totals,
            pending,
            pending_since,
            held,
            outbound: outbound.unwrap_or_default(),
        }
    }

    /// Queries the local replica, which may lag: a report is needed even if the group has no leader.
    async fn query<T>(&self, group: GroupId, query: TypedQuery<Query, T>) -> Option<T> {
        timeout(LOCAL_PATIENCE, query_local(&self.groups, group, query)).await.ok()?.ok()
    }

    /// The age in seconds of a group's oldest mail for local mailboxes.
    async fn pending_seconds(&self, group: GroupId) -> Option<u64> {
        self.query(group, queries::queue_depth()).await?.oldest.map(seconds_since)
    }

    /// Updates the metrics until the node drains.
    pub(crate) async fn measure_until(self: Arc<Self>, shutdown: Shutdown) {
        gauge!(DISK_RESERVE).set(float(self.disk.reserve_bytes()));
        let draining = shutdown.draining();
        tokio::pin!(draining);
        loop {
            for status in self.groups.status().iter().filter(|status| status.group != GroupId::DIRECTORY) {
                let depth = self.query(status.group, queries::outbound_depth()).await;
                if let Some(Some(retained)) = self.query(status.group, queries::retained()).await {
                    let bytes = retained.deleted.plus(retained.removed).bytes;
                    gauge!(DELETED_BYTES, "group" => status.group.to_string()).set(float(bytes));
                }
                // A replica without a leader may be old.
                let current = depth.as_ref().filter(|_| status.leader.is_some());
                current
                    .into_iter()
                    .for_each(|depth| securanet_delivery::metric::depth(status.group, depth, clock::now()));
                let (due, pending) = if status.is_leader {
                    (depth.as_ref().and_then(due_seconds), self.pending_seconds(status.group).await)
                } else {
                    (None, None)
                };
                for (name, seconds) in [(OLDEST_DUE, due), (OLDEST_PENDING, pending)] {
                    gauge!(name, "group" => status.group.to_string()).set(float(seconds.unwrap_or_default()));
                }
            }
            tokio::select! {
                () = &mut draining => return,
                () = tokio::time::sleep(MEASURE) => {}
            }
        }
    }
}

/// Seconds since the oldest due delivery of an outbound queue became due.
pub(crate) fn due_seconds(depth: &OutboundDepth) -> Option<u64> {
    depth.next_due.map(seconds_since)
}

pub(crate) fn seconds_since(then: UnixMillis) -> u64 {
    clock::now().millis_since(then) / 1000
}

fn member_report(member: &MemberStatus, leads: bool, last: u64) -> MemberReport {
    MemberReport {
        replica: ReplicaId::new(member.replica),
        node: member.node.clone(),
        voter: member.voter,
        // Unknown until a member has responded to this leader: it may have all entries.
        lag: member.matched.filter(|_| leads).map(|matched| last.saturating_sub(matched)),
        silent_millis: member.silent_millis,
        clock_off_millis: member.clock_off_millis,
    }
}

#[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
const fn float(value: u64) -> f64 {
    value as f64
}
