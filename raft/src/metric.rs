//! Metrics of replication. Labels: `group`, the number of the group; `member`, the node of one of its members; `from`,
//! `near` for data from nodes of the same site and `far` for data from other sites.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use metrics::{Counter, Histogram, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use parking_lot::Mutex;
use securanet_model::GroupId;

use crate::{GroupStatus, MemberStatus};

const COMMIT_SECONDS: &str = "securanet_commit_seconds";
const COMMIT_REQUESTS: &str = "securanet_commit_requests";
const LOG_SYNC_SECONDS: &str = "securanet_log_sync_seconds";
const LOG_SYNC_JOBS: &str = "securanet_log_sync_jobs";
const STATE_FLUSH_SECONDS: &str = "securanet_state_flush_seconds";
const TERM: &str = "securanet_group_term";
const LEADER: &str = "securanet_group_leader";
const VOTERS: &str = "securanet_group_voters";
const LAST_LOG_INDEX: &str = "securanet_group_last_log_index";
const COMMITTED_INDEX: &str = "securanet_group_committed_index";
const APPLIED_INDEX: &str = "securanet_group_applied_index";
const FLUSHED_INDEX: &str = "securanet_group_flushed_index";
const LOG_BYTES: &str = "securanet_group_log_bytes";
const WAITING_REQUESTS: &str = "securanet_group_waiting_requests";
const CLOCK_AHEAD: &str = "securanet_group_clock_ahead_seconds";
const MISSING_BLOBS: &str = "securanet_group_hollow";
const MISSING_BLOBS_COUNT: &str = "securanet_group_hollow_blobs";
const BLOBS_AWAITED: &str = "securanet_blobs_awaited";
const BLOB_BYTES_AWAITED: &str = "securanet_blobs_awaited_bytes";
const MEMBER_LAG: &str = "securanet_group_member_lag_entries";
const MEMBER_SILENT: &str = "securanet_group_member_silent_seconds";
const PEER_CLOCK: &str = "securanet_peer_clock_ahead_seconds";
const STOPPED: &str = "securanet_group_stopped";
const GATE_MISSING: &str = "securanet_gate_missing_blobs_total";
const BLOBS_FETCHED: &str = "securanet_blobs_fetched_total";
const BLOB_BYTES_FETCHED: &str = "securanet_blobs_fetched_bytes_total";
const BLOBS_PASSED_ON: &str = "securanet_blobs_passed_on_total";
const CONTENT_AHEAD: &str = "securanet_content_ahead_total";
const SNAPSHOTS_INSTALLED: &str = "securanet_group_snapshots_installed_total";
const LEADER_CHANGES: &str = "securanet_group_leader_changes_total";
const JOINT_CONFIGURATIONS: &str = "securanet_group_joint_configurations_total";
const REQUESTS_RECALLED: &str = "securanet_group_requests_recalled_total";
const REQUESTS_PASSED_ON: &str = "securanet_group_requests_passed_on_total";
const DELIVERIES_REPEATED: &str = "securanet_group_deliveries_repeated_total";
const LEASES_FENCED: &str = "securanet_group_leases_fenced_total";

/// Registers the help texts; called once, after the recorder is installed and before groups are opened (they keep
/// handles).
pub fn describe() {
    crate::moves::describe();
    describe_histogram!(COMMIT_SECONDS, "time from the proposal of requests until they are applied");
    describe_histogram!(COMMIT_REQUESTS, "requests that shared a log entry");
    describe_histogram!(LOG_SYNC_SECONDS, "time to write and sync the log of all groups once");
    describe_histogram!(LOG_SYNC_JOBS, "appends and votes that shared a sync of the log");
    describe_histogram!(STATE_FLUSH_SECONDS, "time to make the state of all groups durable");
    describe_gauge!(TERM, "current term");
    describe_gauge!(LEADER, "1 while this node leads the group and reaches a majority of its voters");
    describe_gauge!(VOTERS, "number of voters, as far as this node knows");
    describe_gauge!(LAST_LOG_INDEX, "last entry of the log");
    describe_gauge!(COMMITTED_INDEX, "last entry known here to be committed");
    describe_gauge!(APPLIED_INDEX, "last entry applied to the state");
    describe_gauge!(FLUSHED_INDEX, "last entry whose effects are durable in the state");
    describe_gauge!(LOG_BYTES, "size of the entries in the log, in bytes");
    describe_gauge!(WAITING_REQUESTS, "requests that wait to be proposed");
    describe_gauge!(CLOCK_AHEAD, "how far the group's clock is ahead of this node's; beyond 30 s writes are refused");
    describe_counter!(GATE_MISSING, "blobs that appends from other nodes had to wait for");
    describe_counter!(BLOBS_FETCHED, "blobs fetched from other nodes");
    describe_counter!(BLOB_BYTES_FETCHED, "bytes of blobs fetched from other nodes");
    describe_counter!(BLOBS_PASSED_ON, "blobs fetched for another node of the same site");
    describe_counter!(
        CONTENT_AHEAD,
        "requests whose large content was sent ahead; outcome `there`: it reached a majority, `late`: not in time"
    );
    describe_counter!(SNAPSHOTS_INSTALLED, "snapshots received from another node and installed");
    describe_counter!(LEADER_CHANGES, "leader changes, counted when an entry of a new leader is applied");
    describe_counter!(JOINT_CONFIGURATIONS, "membership changes with a joint configuration");
    describe_counter!(REQUESTS_RECALLED, "duplicate requests, answered with the stored replies and not applied again");
    describe_counter!(REQUESTS_PASSED_ON, "requests forwarded to the leader, including retries");
    describe_counter!(DELIVERIES_REPEATED, "deliveries between groups that the target had already applied");
    describe_counter!(LEASES_FENCED, "requests of workers refused because their lease had expired");
    describe_gauge!(MISSING_BLOBS, "1 while this replica is missing blobs: it cannot replace another replica");
    describe_gauge!(MISSING_BLOBS_COUNT, "blobs that this replica is missing, as far as they were counted");
    describe_gauge!(
        BLOBS_AWAITED,
        "blobs that this node waits for: those of appends and those that its replicas are missing"
    );
    describe_gauge!(BLOB_BYTES_AWAITED, "bytes still missing from the blobs that are being fetched");
    describe_gauge!(
        MEMBER_LAG,
        "entries that a member is behind; only on the leader's node and after its first response, otherwise 0"
    );
    describe_gauge!(MEMBER_SILENT, "time since a member last responded; only on the leader's node, otherwise 0");
    describe_gauge!(
        PEER_CLOCK,
        "least difference of another node's wall clock from this one's; negative if it is behind"
    );
    describe_gauge!(STOPPED, "1 when the group has stopped after an error; see the node's log");
}

/// The histograms of one group's commits, stored because each commit uses them.
pub(crate) struct Commits {
    seconds: Histogram,
    requests: Histogram,
}

impl Commits {
    pub(crate) fn of(group: GroupId) -> Self {
        let label = group.to_string();
        Self {
            seconds: histogram!(COMMIT_SECONDS, "group" => label.clone()),
            requests: histogram!(COMMIT_REQUESTS, "group" => label),
        }
    }

    pub(crate) fn committed(&self, requests: usize, took: Duration) {
        self.seconds.record(took);
        #[allow(clippy::cast_precision_loss, reason = "a few hundred at most")]
        self.requests.record(requests as f64);
    }
}

/// The histograms of the log's sync thread.
pub(crate) struct Syncs {
    seconds: Histogram,
    jobs: Histogram,
}

impl Syncs {
    pub(crate) fn new() -> Self {
        Self { seconds: histogram!(LOG_SYNC_SECONDS), jobs: histogram!(LOG_SYNC_JOBS) }
    }

    pub(crate) fn synced(&self, jobs: usize, took: Duration) {
        self.seconds.record(took);
        #[allow(clippy::cast_precision_loss, reason = "a handful")]
        self.jobs.record(jobs as f64);
    }
}

/// The counters of the gate.
pub(crate) struct GateMetrics {
    missing: Counter,
    near: Fetched,
    far: Fetched,
    passed_on: Counter,
}

/// Data fetched from nodes of one kind.
struct Fetched {
    blobs: Counter,
    bytes: Counter,
}

impl Fetched {
    fn from(nodes: &'static str) -> Self {
        Self { blobs: counter!(BLOBS_FETCHED, "from" => nodes), bytes: counter!(BLOB_BYTES_FETCHED, "from" => nodes) }
    }
}

impl GateMetrics {
    pub(crate) fn new() -> Self {
        let missing = counter!(GATE_MISSING);
        let passed_on = counter!(BLOBS_PASSED_ON);
        Self { missing, near: Fetched::from("near"), far: Fetched::from("far"), passed_on }
    }

    /// An append waits for this many blobs.
    pub(crate) fn held(&self, missing: usize) {
        self.missing.increment(missing as u64);
    }

    /// A blob has been fetched.
    pub(crate) fn fetched(&self, bytes: u64, is_near: bool) {
        let fetched = if is_near { &self.near } else { &self.far };
        fetched.blobs.increment(1);
        fetched.bytes.increment(bytes);
    }

    /// A blob has been fetched for another node of the site.
    pub(crate) fn passed_on(&self) {
        self.passed_on.increment(1);
    }
}

/// The counters of one group's rare events; stored because each applied entry checks them.
pub(crate) struct RareEvents {
    snapshots_installed: Counter,
    leader_changes: Counter,
    joint_configurations: Counter,
    requests_recalled: Counter,
    leases_fenced: Counter,
}

impl RareEvents {
    pub(crate) fn of(group: GroupId) -> Self {
        let counter = |name: &'static str| counter!(name, "group" => group.to_string());
        Self {
            snapshots_installed: counter(SNAPSHOTS_INSTALLED),
            leader_changes: counter(LEADER_CHANGES),
            joint_configurations: counter(JOINT_CONFIGURATIONS),
            requests_recalled: counter(REQUESTS_RECALLED),
            leases_fenced: counter(LEASES_FENCED),
        }
    }

    /// A snapshot has been installed.
    pub(crate) fn snapshot_installed(&self) {
        self.snapshots_installed.increment(1);
    }

    /// An entry of another leader than the one before it.
    pub(crate) fn leader_changed(&self) {
        self.leader_changes.increment(1);
    }

    /// A membership of two configurations.
    pub(crate) fn joint_configuration(&self) {
        self.joint_configurations.increment(1);
    }

    /// Counts an entry's duplicate requests, and its requests of workers whose lease had expired.
    pub(crate) fn applied(&self, recalled: usize, fenced: usize) {
        self.requests_recalled.increment(recalled as u64);
        self.leases_fenced.increment(fenced as u64);
    }
}

/// The result of sending a request's large content ahead: `there` or `late`.
pub(crate) fn content_ahead(outcome: &'static str) {
    counter!(CONTENT_AHEAD, "outcome" => outcome).increment(1);
}

/// A request is forwarded to the leader of its group.
pub(crate) fn request_forwarded(group: GroupId) {
    counter!(REQUESTS_PASSED_ON, "group" => group.to_string()).increment(1);
}

/// A delivery of this queue had already been applied.
pub(crate) fn delivery_repeated(queue: GroupId) {
    counter!(DELIVERIES_REPEATED, "group" => queue.to_string()).increment(1);
}

pub(crate) fn state_flushed(took: Duration) {
    histogram!(STATE_FLUSH_SECONDS).record(took);
}

/// The gauges of all groups.
#[derive(Default)]
pub(crate) struct Gauges {
    /// The members with gauges. They are reset to 0 when a member is removed, or this node no longer leads.
    published: Mutex<BTreeMap<GroupId, BTreeSet<String>>>,
}

/// Blobs and bytes that this node waits for.
pub(crate) fn awaited((blobs, bytes): (u64, u64)) {
    gauge!(BLOBS_AWAITED).set(float(blobs));
    gauge!(BLOB_BYTES_AWAITED).set(float(bytes));
}

/// How far the clocks of other nodes are ahead of this one's, in milliseconds.
#[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
pub(crate) fn clocks(ahead_millis: &[(String, i64)]) {
    for (node, ahead) in ahead_millis {
        gauge!(PEER_CLOCK, "node" => node.clone()).set(*ahead as f64 / 1000.0);
    }
}

impl Gauges {
    /// Sets the gauges of a group.
    pub(crate) fn publish(&self, status: &GroupStatus) {
        let label = status.group.to_string();
        let set = |name: &'static str, value: u64| gauge!(name, "group" => label.clone()).set(float(value));
        set(TERM, status.term);
        set(LEADER, u64::from(status.is_led_here()));
        set(VOTERS, status.voters.len() as u64);
        set(LAST_LOG_INDEX, status.last_log.unwrap_or_default());
        set(COMMITTED_INDEX, status.committed.unwrap_or_default());
        set(APPLIED_INDEX, status.applied.unwrap_or_default());
        set(FLUSHED_INDEX, status.flushed.unwrap_or_default());
        set(LOG_BYTES, status.log_bytes);
        set(WAITING_REQUESTS, status.waiting_requests as u64);
        set(CLOCK_AHEAD, status.clock_ahead_millis / 1000);
        set(MISSING_BLOBS, u64::from(status.is_missing_blobs));
        set(MISSING_BLOBS_COUNT, status.missing_blobs);
        set(STOPPED, u64::from(status.stopped.is_some()));
        self.publish_members(status, &label);
    }

    /// Resets the gauges of a deleted replica, so that no alert stays active. The recorder cannot remove them.
    pub(crate) fn clear(&self, group: GroupId) {
        let indexes = [LAST_LOG_INDEX, COMMITTED_INDEX, APPLIED_INDEX, FLUSHED_INDEX];
        let others = [TERM, LEADER, VOTERS, LOG_BYTES, WAITING_REQUESTS, CLOCK_AHEAD, STOPPED];
        for name in indexes.into_iter().chain(others).chain([MISSING_BLOBS, MISSING_BLOBS_COUNT]) {
            gauge!(name, "group" => group.to_string()).set(0.0);
        }
        let members = self.published.lock().remove(&group);
        for member in members.into_iter().flatten() {
            for name in [MEMBER_LAG, MEMBER_SILENT] {
                gauge!(name, "group" => group.to_string(), "member" => member.clone()).set(0.0);
            }
        }
    }

    fn publish_members(&self, status: &GroupStatus, label: &str) {
        let set = |name: &'static str, member: &str, value: f64| {
            gauge!(name, "group" => label.to_owned(), "member" => member.to_owned()).set(value);
        };
        let known = |member: &&MemberStatus| status.is_leader && !member.leader;
        let mut published = self.published.lock();
        let published = published.entry(status.group).or_default();
        let mut gone = std::mem::take(published);
        for member in status.members.iter().filter(known) {
            // A member that has not responded to this leader yet may have all entries: its silence is the better sign.
            let lag = member.matched.map_or(0, |matched| status.last_log.unwrap_or_default().saturating_sub(matched));
            set(MEMBER_LAG, &member.node, float(lag));
            set(MEMBER_SILENT, &member.node, float(member.silent_millis.unwrap_or_default()) / 1000.0);
            gone.remove(&member.node);
            published.insert(member.node.clone());
        }
        for member in gone {
            set(MEMBER_LAG, &member, 0.0);
            set(MEMBER_SILENT, &member, 0.0);
        }
    }
}

#[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
const fn float(value: u64) -> f64 {
    value as f64
}
