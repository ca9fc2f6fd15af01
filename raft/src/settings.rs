//! Settings of a node's groups: identity, timing, and all limits.

use std::{sync::Arc, time::Duration};

use openraft::{Config, SnapshotPolicy};
use securanet_model::{GroupId, ReplicaId, UnixMillis};

use crate::{FatalHook, NoPeers, Peers, RaftError, RetentionPolicy, abort_process, state::flush::FlushPolicy};

/// Reads the wall clock. Leaders stamp entries with it; the engine has no other clock.
pub type Clock = Arc<dyn Fn() -> UnixMillis + Send + Sync>;

/// Whether the disk has room at the moment.
pub type HasRoom = Arc<dyn Fn() -> bool + Send + Sync>;

/// Settings of all groups of a node.
#[derive(Clone)]
pub struct Settings {
    /// This node's name, as in memberships.
    pub node: String,
    /// The replica id of this node in its groups. Never changes for a data directory.
    pub replica: ReplicaId,
    /// The voters of new groups: their replica ids and nodes, the same on every node of a cluster. The first of them
    /// initializes such a group. Empty for a node that is added to existing groups.
    pub voters: Vec<(ReplicaId, String)>,
    /// Provides connections to other nodes.
    pub peers: Arc<dyn Peers>,
    /// The limit for snapshots and other bulk traffic in total, in bytes per second.
    pub bulk_bytes_per_second: u64,
    /// The groups of this node, group 0 among them.
    pub groups: Vec<GroupId>,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// Limits of proposals and waiting requests.
    pub batch: BatchBounds,
    /// When the state is made durable.
    pub flush: FlushPolicy,
    /// How long the log is kept for lagging members.
    pub retention: RetentionPolicy,
    /// Recent log entries that each group keeps in memory, in bytes.
    pub log_cache_bytes_max: usize,
    /// Topics that can be watched separately at the same time. Beyond that, watchers share one: they are woken without
    /// a change, but never miss one.
    pub watch_topics_max: usize,
    /// Deliveries in progress from one group to each other group.
    pub fan_out_per_target_max: usize,
    /// Whether the disk has room: if not, no log is kept for other members.
    pub has_room: HasRoom,
    /// The wall clock.
    pub clock: Clock,
    /// Called when the disk fails.
    pub fatal: FatalHook,
}

impl Settings {
    /// For a single node: group 0 and `shards` shards, replica 1 of each.
    #[must_use]
    pub fn alone(node: impl Into<String>, shards: u32, clock: Clock) -> Self {
        let node = node.into();
        Self {
            voters: vec![(ReplicaId::new(1), node.clone())],
            peers: Arc::new(NoPeers),
            bulk_bytes_per_second: 50 << 20,
            node,
            replica: ReplicaId::new(1),
            groups: (0..=shards).map(GroupId::new).collect(),
            timing: Timing::default(),
            batch: BatchBounds::default(),
            flush: FlushPolicy { bytes: 32 << 20, age: Duration::from_secs(30) },
            retention: RetentionPolicy::default(),
            log_cache_bytes_max: 1 << 20,
            watch_topics_max: 100_000,
            fan_out_per_target_max: 8,
            has_room: Arc::new(|| true),
            clock,
            fatal: abort_process(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), RaftError> {
        let wrong = |what: &str| Err(RaftError::Settings(what.to_owned()));
        let mut groups = self.groups.clone();
        groups.sort_unstable();
        groups.dedup();
        if groups.len() != self.groups.len() || !groups.contains(&GroupId::DIRECTORY) {
            return wrong("groups must be distinct, and group 0 among them");
        }
        let mut voters: Vec<_> = self.voters.iter().map(|(replica, _)| *replica).collect();
        voters.sort_unstable();
        voters.dedup();
        let own = |(replica, node): &(ReplicaId, String)| *replica != self.replica || *node == self.node;
        if voters.len() != self.voters.len() || !self.voters.iter().all(own) {
            return wrong("voters must be distinct, and this node's replica id must not be on another node");
        }
        if self.batch.proposals_in_flight == 0 || self.batch.requests_max == 0 || self.fan_out_per_target_max == 0 {
            return wrong("a limit must not be 0");
        }
        Ok(())
    }

    /// openraft's configuration for one group.
    pub(crate) fn openraft(&self, group: GroupId) -> Result<Config, RaftError> {
        let config = Config {
            cluster_name: format!("group-{group}"),
            // Not the interval, since this crate triggers heartbeats: their timeout, and five of openraft's ticks.
            heartbeat_interval: self.timing.heartbeat_timeout_millis(),
            // Triggered by this crate: see `heartbeat`.
            enable_heartbeat: false,
            election_timeout_min: self.timing.election_millis.start,
            election_timeout_max: self.timing.election_millis.end,
            quorum_loss_probe_interval: Some(self.timing.probe_millis),
            enable_pre_vote: Some(true),
            // A restarted leader has lost what it had not applied durably: it must be elected again.
            enable_leader_restore: Some(false),
            // Triggered by this crate, after a flush: see `Groups`.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            ..Config::default()
        };
        config.validate().map_err(|error| RaftError::Settings(error.to_string()))
    }
}

/// Timing of heartbeats and elections, for round trips of up to 300 ms; the same on every node of a cluster, because
/// the upper election timeout is also the leader's lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Timing {
    /// Interval of a leader's heartbeats, in milliseconds.
    pub heartbeat_millis: u64,
    /// A follower starts an election after a random time in this range (after the lease), in milliseconds.
    pub election_millis: std::ops::Range<u64>,
    /// Interval at which a leader without quorum probes the others, in milliseconds.
    pub probe_millis: u64,
}

impl Timing {
    /// How long a heartbeat waits for its response. The next one is sent only then, so a leader's lease must last for
    /// two round trips: a later response would not keep it. Below the election timeout, as openraft requires.
    fn heartbeat_timeout_millis(&self) -> u64 {
        let useful = (self.election_millis.end / 2).min(self.election_millis.start.saturating_sub(1));
        useful.min(self.heartbeat_millis.saturating_mul(2)).max(self.heartbeat_millis)
    }
}

impl Default for Timing {
    fn default() -> Self {
        // An election starts at a tick of openraft, up to 91 ms late; the lower bound makes up for that.
        Self { heartbeat_millis: 250, election_millis: 550..900, probe_millis: 2500 }
    }
}

/// Limits for gathering a group's requests into proposals.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchBounds {
    /// Proposals in flight. Measured with `examples/commit_rate`; see [`BatchBounds::default`].
    pub proposals_in_flight: usize,
    /// Requests in one proposal.
    pub requests_max: usize,
    /// Bytes of one proposal (a larger request is proposed alone).
    pub bytes_max: usize,
    /// Rows that the requests of one proposal may touch together (a larger request is proposed alone). This many are
    /// applied within some tens of milliseconds.
    pub rows_max: u64,
    /// Requests that may wait; beyond it [`securanet_model::StoreError::Busy`].
    pub waiting_requests_max: usize,
    /// Bytes of requests that may wait; beyond it [`securanet_model::StoreError::Busy`].
    pub waiting_bytes_max: usize,
}

impl Default for BatchBounds {
    fn default() -> Self {
        Self {
            proposals_in_flight: 2,
            requests_max: 512,
            bytes_max: 1 << 20,
            rows_max: 20_000,
            waiting_requests_max: 10_000,
            waiting_bytes_max: 16 << 20,
        }
    }
}
