//! One group on this node: its replica, its log, its batcher, and openraft.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use openraft::{async_runtime::watch::WatchReceiver, errors::ForwardToLeader};
use parking_lot::Mutex;
use securanet_model::{Answer, Execute, Freshness, GroupId, Query, ReplicaId, Reply, StoreError, UnixMillis, limits};
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};

use crate::{
    LogHold, RaftError, Settings,
    batch::Batcher,
    freshness::FollowerFreshness,
    gate::Gate,
    log::GroupLog,
    network::{GroupNetwork, Network, QuorumAcks},
    query,
    read_index::ReadIndexRequests,
    retention::{LogSituation, Slowest},
    settings::Clock,
    standing::Standing,
    state::{IncomingSnapshot, Replica, StateMachine},
    status::GroupStatus,
    types::{Member, TypeConfig},
};

/// openraft for one group.
pub(crate) type GroupRaft = openraft::Raft<TypeConfig, StateMachine>;

/// openraft builds its "snapshot" (only how far the state is durable) and purges within milliseconds; if it takes
/// this long it is stuck, and the next flush tries again.
const PURGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A purge that has not happened after this long has been put off.
const PURGE_PUT_OFF: Duration = Duration::from_secs(1);

/// One group of this node.
pub(crate) struct Group {
    id: GroupId,
    replica_id: u64,
    pub(crate) raft: GroupRaft,
    pub(crate) replica: Arc<Replica>,
    log: GroupLog,
    pub(crate) batcher: Arc<Batcher>,
    /// Serializes large requests.
    pub(crate) turns: Semaphore,
    clock: Clock,
    /// Whether everything that the log held at start is applied (and, on a leader, its first entry).
    ready: watch::Sender<bool>,
    /// The slowest other member, for which the log is retained.
    slowest: Slowest,
    /// Since when this replica leads, while it does.
    leads_since: Mutex<Instant>,
    /// A snapshot that another node sends.
    pub(crate) incoming_snapshot: IncomingSnapshot,
    pub(crate) gate: Arc<Gate>,
    /// Read index requests to the leader.
    pub(crate) read_index_requests: Arc<ReadIndexRequests>,
    /// How recent the state is while another replica leads.
    pub(crate) freshness: Arc<FollowerFreshness>,
    /// What the others have acknowledged while this replica leads.
    pub(crate) acks: QuorumAcks,
    network: Network,
    /// The last entry of the log when the group started, which may have been acknowledged.
    last_at_start: Option<u64>,
    /// Missing blobs that the state names, as far as they were counted.
    missing_blobs: AtomicU64,
    /// Replicas that were removed by recovering the group.
    fenced: BTreeSet<u64>,
    /// Whether the node is about to stop.
    retired: AtomicBool,
    pub(crate) standing: Standing,
}

impl Group {
    /// Starts a group. A new one gets the configured voters, and the first of them initializes it.
    pub(crate) async fn start(
        settings: &Settings,
        network: &Network,
        gate: &Arc<Gate>,
        log: GroupLog,
        fenced: BTreeSet<u64>,
        replica: Arc<Replica>,
    ) -> Result<Self, RaftError> {
        let id = replica.group();
        let replica_id = settings.replica.get();
        let stopped = |message: String| RaftError::Stopped { group: id, message };
        check_together(&log, &replica)?;
        let config = Arc::new(settings.openraft(id)?);
        let machine = StateMachine::new(replica.clone());
        let last_at_start = log.ends().last.map(|id| id.index);
        let slowest = Slowest::new(settings.retention.age);
        let acks = QuorumAcks::new(replica_id);
        let peers =
            GroupNetwork::new(network.clone(), replica_id, replica.clone(), log.clone(), slowest.clone(), acks.clone());
        let raft = GroupRaft::new(replica_id, config, peers, log.clone(), machine).await;
        let raft = raft.map_err(|error| stopped(error.to_string()))?;
        if raft.is_initialized().await.map_err(|error| stopped(error.to_string()))? {
            // The only voter need not wait for a tick to be elected.
            if replica.voters().into_iter().eq([replica_id]) {
                raft.trigger().elect(false).await.map_err(|error| stopped(error.to_string()))?;
            }
        } else if settings.voters.first().is_some_and(|(first, _)| *first == settings.replica) {
            let member = |(replica, node): &(ReplicaId, String)| (replica.get(), Member { node: node.clone() });
            let members: BTreeMap<u64, Member> = settings.voters.iter().map(member).collect();
            raft.initialize(members).await.map_err(|error| stopped(error.to_string()))?;
        }
        Ok(Self {
            id,
            replica_id,
            raft,
            replica,
            batcher: Arc::new(Batcher::new(id, settings.batch, log.pacer())),
            log,
            turns: Semaphore::new(1),
            clock: settings.clock.clone(),
            ready: watch::Sender::new(false),
            slowest,
            leads_since: Mutex::new(Instant::now()),
            incoming_snapshot: IncomingSnapshot::default(),
            gate: gate.clone(),
            read_index_requests: ReadIndexRequests::new(),
            freshness: Arc::default(),
            acks,
            network: network.clone(),
            last_at_start,
            missing_blobs: AtomicU64::new(0),
            fenced,
            retired: AtomicBool::new(false),
            standing: Standing::default(),
        })
    }

    /// From now on this replica starts no election and accepts no leadership.
    pub(crate) fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
        self.raft.runtime_config().elect(false);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Waits until the group has applied everything that it acknowledged before the start. After that, until openraft
    /// stops, it disables ticks while this replica is the only voter, and wakes the queue worker of a new leader.
    pub(crate) async fn recover(&self) {
        // Without a deadline: replay takes as long as it takes, and shutting down ends it.
        if !self.replayed().await {
            return;
        }
        if let Err(error) = self.name_own_node().await {
            tracing::error!(group = %self.id, %error, "group still has the node's old name; restart the node to retry");
        }
        self.ready.send_replace(true);
        // Ticks start elections and heartbeats. The only voter needs neither, and twenty ticks a second of nine
        // groups cost more than a percent of a core.
        let mut server = self.raft.server_metrics();
        let mut led = self.raft.is_leader();
        loop {
            self.raft.runtime_config().tick(!self.is_alone());
            let leads = self.raft.is_leader();
            if leads && !led {
                *self.leads_since.lock() = Instant::now();
                self.replica.effects().fan_out.notify_one();
                self.update_slowest();
                // The others learn of the new leader, and send their clocks, before the next tick. The only error is
                // that openraft has stopped, which is handled below.
                let _ = self.raft.trigger().heartbeat().await;
            }
            led = leads;
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until the group has committed and applied what the log held at the start; false when openraft has stopped.
    /// Later entries do not count: under load there are always some that are not committed.
    async fn replayed(&self) -> bool {
        let at_start = self.last_at_start;
        let committed = self.raft.wait(None);
        let committed = committed.metrics(
            |metrics| {
                let committed = metrics.cluster_committed.map(|id| id.index);
                committed.is_some() && committed >= at_start
            },
            "what the log held at start is committed",
        );
        let Ok(metrics) = committed.await else { return false };
        let committed = metrics.cluster_committed.map(|id| id.index);
        let mut position = self.replica.watch_position();
        position.wait_for(|position| position.applied.map(|id| id.index) >= committed).await.is_ok()
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    pub(crate) fn replica_id(&self) -> u64 {
        self.replica_id
    }

    pub(crate) fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    pub(crate) async fn wait_ready(&self) {
        if !self.is_ready() {
            // The sender lives as long as `self`.
            drop(self.ready.subscribe().wait_for(|ready| *ready).await);
        }
    }

    /// Commits a request that this replica leads; waits until its deadline, at most [`limits::COMMIT_TIMEOUT_MILLIS`].
    pub(crate) async fn execute(&self, request: Execute) -> Result<(Vec<Reply>, u64), StoreError> {
        let time_limit = self.time_limit(&request)?;
        let committed = timeout(time_limit, async {
            self.wait_ready().await;
            self.admit(request).await
        });
        let late = || StoreError::Unavailable(format!("no commit in group {} within {time_limit:?}", self.id));
        committed.await.unwrap_or_else(|_| Err(late()))
    }

    /// How long a request may wait for its commit.
    pub(crate) fn time_limit(&self, request: &Execute) -> Result<Duration, StoreError> {
        let now = (self.clock)();
        let left_millis = request.deadline.millis_since(now);
        if left_millis == 0 {
            let late_seconds = now.millis_since(request.deadline) / 1000;
            return Err(StoreError::Unavailable(format!(
                "the request's deadline passed {late_seconds} s ago: it waited too long, or the clock of its sender is \
                 behind this node's"
            )));
        }
        if left_millis > limits::REQUEST_DEADLINE_MILLIS_MAX {
            return Err(StoreError::Unavailable(format!(
                "the request's deadline is {} s away, at most {} s are allowed: the clock of its sender is ahead of \
                 this node's",
                left_millis / 1000,
                limits::REQUEST_DEADLINE_MILLIS_MAX / 1000
            )));
        }
        Ok(Duration::from_millis(left_millis.min(limits::COMMIT_TIMEOUT_MILLIS)))
    }

    /// Whether openraft has stopped the group.
    pub(crate) fn has_stopped(&self) -> bool {
        self.raft.metrics().borrow_watched().running_state.is_err()
    }

    pub(crate) fn stopped(&self) -> StoreError {
        StoreError::Unavailable(format!("group {} has stopped", self.id))
    }

    /// Runs a query on the current state, once it is as recent as requested; also returns the applied index.
    pub(crate) async fn query(&self, query: Query, freshness: Freshness) -> Result<(Answer, u64), StoreError> {
        self.catch_up(freshness).await?;
        query::answer(&self.replica, query).await
    }

    /// Whether this replica leads and is the only voter.
    pub(crate) fn is_alone(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.state.is_leader() && metrics.membership_config.voter_ids().eq([self.replica_id])
    }

    /// Whether the group has other members, voters or not. A new one is promoted only while it responds to heartbeats.
    pub(crate) fn has_others(&self) -> bool {
        self.raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .nodes()
            .any(|(replica, _)| *replica != self.replica_id)
    }

    /// How long this replica has led, while it does.
    pub(crate) fn leading_for(&self) -> Duration {
        self.leads_since.lock().elapsed()
    }

    /// Refuses what came for other replicas of the group.
    pub(crate) fn check_target(&self, targets: &[u64]) -> Result<(), String> {
        let group = self.id;
        let own = self.replica_id;
        let is_target = targets.contains(&own);
        is_target.then_some(()).ok_or_else(|| format!("group {group}: this is replica {own}, it was for {targets:?}"))
    }

    /// Refuses requests of a removed replica: it may have a longer log, or a greater term.
    pub(crate) fn check_not_removed(&self, sender: u64) -> Result<(), String> {
        if self.fenced.contains(&sender) {
            let group = self.id;
            let own = self.replica_id;
            return Err(format!(
                "replica {sender} of group {group} was removed when replica {own} recovered the group: stop its node, \
                 it no longer belongs to this cluster"
            ));
        }
        Ok(())
    }

    /// Sets the number of blobs that are known to be missing here.
    pub(crate) fn set_missing_blobs(&self, blobs: u64) {
        self.missing_blobs.store(blobs, Ordering::Relaxed);
    }

    /// Blobs that are known to be missing here.
    pub(crate) fn missing_blobs(&self) -> u64 {
        self.missing_blobs.load(Ordering::Relaxed)
    }

    pub(crate) const fn log(&self) -> &GroupLog {
        &self.log
    }

    pub(crate) fn log_bytes(&self) -> u64 {
        self.log.ends().bytes
    }

    /// Lets openraft purge the log up to the flushed state, except what the retention policy or a backup keeps.
    pub(crate) async fn purge(&self, settings: &Settings, hold: Option<&LogHold>, node_log_bytes: u64) {
        let Some(flushed) = self.replica.flushed() else { return };
        self.update_slowest();
        let (slowest, slowest_stalled) = self.slowest.get();
        let slowest = self.may_lead_others().then_some(slowest);
        let flushed_index = Some(flushed.index);
        let bytes = node_log_bytes;
        let has_room = (settings.has_room)();
        let situation = LogSituation { flushed: flushed_index, slowest, slowest_stalled, bytes, has_room };
        let Some(upto) = settings.retention.purge_upto(situation) else { return };
        let upto = hold.and_then(|hold| hold.limit(self.id, &situation)).map_or(upto, |limit| limit.min(upto));
        if self.log.ends().purged.is_some_and(|purged| purged.index >= upto) {
            return;
        }
        // openraft purges no further than its last snapshot, so it is first given the flushed index.
        let purged = async {
            let mut snapshots = self.raft.watch_snapshot_progress();
            self.raft.trigger().snapshot().await?;
            // An error means that openraft has stopped; purging reports that itself.
            let _ = snapshots.wait_until_ge(&Some(flushed)).await;
            self.raft.trigger().purge_log(upto).await?;
            // It is delayed while a follower still reads there, and then happens later.
            let wait = self.raft.wait(Some(PURGE_PUT_OFF));
            let _ = wait.metrics(|metrics| metrics.purged.is_some_and(|id| id.index >= upto), "purged").await;
            Ok::<_, openraft::errors::Fatal<TypeConfig>>(())
        };
        match timeout(PURGE_TIMEOUT, purged).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(group = %self.id, %error, "log purge failed"),
            Err(_) => tracing::warn!(group = %self.id, "log purge timed out, retrying after the next flush"),
        }
    }

    /// Notes the matching indexes of the other members, which only the leader knows.
    pub(crate) fn update_slowest(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return };
        let matched = |replica: &u64| replication.get(replica).copied().flatten().map_or(0, |id| id.index);
        let others = metrics.membership_config.nodes().map(|(replica, _)| *replica);
        let others = others.filter(|replica| *replica != self.replica_id).map(|replica| (replica, matched(&replica)));
        self.slowest.note_all(others, metrics.last_log_index.unwrap_or_default());
    }

    /// Notes the last entry that the slowest member has, as the leader says.
    pub(crate) fn note_slowest(&self, matched: u64) {
        self.slowest.note(matched, self.log.ends().last.map_or(0, |id| id.index));
    }

    /// Whether this replica leads other members, or may: it then needs the entries that they lack.
    fn may_lead_others(&self) -> bool {
        self.members().len() > 1 && self.voters().contains(&self.replica_id)
    }

    /// The group's clock: the latest stamp of its entries.
    pub(crate) fn latest_stamp(&self) -> Option<UnixMillis> {
        let (view, space) = self.replica.view();
        // An error also occurs when entries are applied or queries answered, and stops the group.
        securanet_engine::clock(&*view, space).ok().flatten()
    }

    pub(crate) fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let (ends, (waiting, in_flight)) = (self.log.ends(), self.batcher.depth());
        GroupStatus {
            group: self.id,
            replica: self.replica_id,
            leader: metrics.current_leader,
            is_leader: metrics.state.is_leader(),
            term: metrics.current_term,
            voters: metrics.membership_config.voter_ids().collect(),
            members: self.member_statuses(&metrics),
            committed: metrics.cluster_committed.map(|id| id.index),
            replayed: self.is_ready(),
            last_log: ends.last.map(|id| id.index),
            last_log_term: ends.last.map(|id| id.leader_id.term),
            applied: self.replica.applied().map(|id| id.index),
            flushed: self.replica.flushed().map(|id| id.index),
            purged: ends.purged.map(|id| id.index),
            log_bytes: ends.bytes,
            waiting_requests: waiting,
            proposals_in_flight: in_flight,
            clock_ahead_millis: self.latest_stamp().map_or(0, |stamp| stamp.millis_since((self.clock)())),
            is_missing_blobs: self.replica.is_missing_blobs(),
            missing_blobs: self.missing_blobs(),
            stopped: metrics.running_state.err().map(|error| error.to_string()),
        }
    }
}

/// The error for a request that reached a node that does not lead.
pub(crate) fn not_leader(forward: &ForwardToLeader<TypeConfig>) -> StoreError {
    StoreError::NotLeader { leader: forward.leader_node.as_ref().map(|member| member.node.clone()) }
}

/// Whether log and state can belong together. openraft would start anew, or skip what is missing.
fn check_together(log: &GroupLog, replica: &Replica) -> Result<(), RaftError> {
    let inconsistent = |message: String| Err(RaftError::Log { group: log.group(), message });
    let purged = log.ends().purged;
    let applied = replica.applied();
    if purged > applied {
        let index = |id: Option<crate::types::LogId>| id.map_or("nothing".to_owned(), |id| id.index.to_string());
        let purged = index(purged);
        let applied = index(applied);
        return inconsistent(format!(
            "the log is purged up to {purged}, but the state ends at {applied}: they belong to different replicas"
        ));
    }
    if applied.is_some() && !log.has_voted() {
        return inconsistent(
            "the state has entries, but the log was never used: they belong to different replicas".to_owned(),
        );
    }
    Ok(())
}
