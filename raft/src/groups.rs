//! All groups of a node: opens them, routes requests and queries, does periodic maintenance, shuts down.

mod backup;
mod following;
mod lifecycle;
mod links;
mod moves;
mod references;
mod reports;
mod serving;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, Instant},
};

use futures::future::{BoxFuture, join_all, try_join_all};
use parking_lot::{Mutex, RwLock};
use securanet_model::{
    Answer, BlobId, Command, Execute, Freshness, GroupId, Query, ReplicaId, Reply, StoreError,
    level::{Level, Levels},
    request::{Topic, Totals},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{MissedTickBehavior, interval, timeout, timeout_at},
};

pub use self::lifecycle::NewReplica;
use crate::{
    GroupStatus, LogHold, RaftError, Settings, Stores,
    archive::HeldViews,
    clock_alarm::ClockAlarm,
    clocks::Clocks,
    gate::Gate,
    heartbeat,
    log::LogStore,
    metric::Gauges,
    network::{Network, RateLimit},
    relay::{self, Routes},
    router::Router,
    runtime,
    service::ReplicationService,
    state::{Replica, flush::Flusher},
    watches::Watches,
};

/// Interval of periodic maintenance: flush and purge when due, update gauges.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Shutting down waits this long for pending requests; a commit that takes longer has no quorum.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for openraft's own tasks to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// All groups of a node. Clones refer to the same groups.
#[derive(Clone)]
pub struct Groups(Arc<Inner>);

struct Inner {
    settings: Settings,
    router: Arc<Router>,
    stores: Stores,
    log: LogStore,
    watches: Arc<Watches>,
    flusher: Flusher,
    unflushed_bytes: Arc<AtomicU64>,
    clock_alarm: ClockAlarm,
    gauges: Gauges,
    hold: Option<Arc<LogHold>>,
    held_views: HeldViews,
    /// Set when shutting down begins: nothing new is accepted.
    draining: watch::Sender<bool>,
    /// Set when all pending requests are answered.
    answered: watch::Sender<bool>,
    beats: watch::Sender<()>,
    /// Locked while a replica is created or deleted.
    stopped: tokio::sync::Mutex<lifecycle::Stopped>,
    tasks: Mutex<JoinSet<()>>,
    group_tasks: Mutex<BTreeMap<GroupId, JoinSet<()>>>,
}

impl Groups {
    /// Starts the replicas on the disk, and creates the configured ones that it never had, with the configured voters.
    /// They replay in the background: see [`Groups::ready`].
    ///
    /// # Errors
    /// [`RaftError`]: invalid settings, the directory of another replica, groups that are not configured, damaged rows,
    /// a log that has lost synced writes, a disk error.
    pub fn open(settings: Settings, stores: &Stores) -> BoxFuture<'_, Result<Self, RaftError>> {
        // Boxed: the body of an async function is compiled in each crate that awaits it, and this one contains openraft.
        Box::pin(Self::start(settings, stores, None))
    }

    async fn start(settings: Settings, stores: &Stores, hold: Option<Arc<LogHold>>) -> Result<Self, RaftError> {
        settings.check()?;
        stores.lost_writes().map_or(Ok(()), |lost| Err(RaftError::LostWrites(lost)))?;
        let log = LogStore::open(stores.log.clone(), settings.log_cache_bytes_max, settings.fatal.clone())?;
        let identities = log.identify(settings.replica.get(), &settings.groups)?;
        let unflushed_bytes = Arc::new(AtomicU64::new(0));
        let rate_limit = RateLimit::new(settings.bulk_bytes_per_second);
        let clocks = Clocks::new(settings.clock.clone());
        let network = Network::new(&settings.node, settings.peers.clone(), clocks, rate_limit);
        let gate = Gate::new(network.clone(), stores.blobs.clone(), settings.clock.clone(), settings.fatal.clone());
        let (suspect, suspects) = mpsc::unbounded_channel();
        let router = Router {
            groups: RwLock::default(),
            blobs: stores.blobs.clone(),
            clock: settings.clock.clone(),
            network,
            gate,
            levels: Arc::default(),
            routes: Routes::new(suspect),
            moves: crate::moves::Options::default(),
        };
        let inner = Inner {
            router: Arc::new(router),
            stores: stores.clone(),
            log,
            watches: Arc::new(Watches::new(settings.watch_topics_max)),
            flusher: Flusher::new(stores.state.clone(), unflushed_bytes.clone(), settings.fatal.clone()),
            unflushed_bytes,
            settings,
            clock_alarm: ClockAlarm::default(),
            gauges: Gauges::default(),
            hold,
            held_views: HeldViews::default(),
            draining: watch::Sender::new(false),
            answered: watch::Sender::new(false),
            beats: watch::Sender::new(()),
            stopped: tokio::sync::Mutex::default(),
            tasks: Mutex::default(),
            group_tasks: Mutex::default(),
        };
        inner.open_all(identities).await?;
        // So that `ready` knows the members. The task that repeats this reports a failure.
        drop(inner.router.read_routes(true));
        let groups = Self(Arc::new(inner));
        groups.spawn_tasks(suspects);
        Ok(groups)
    }

    pub(crate) fn router(&self) -> &Router {
        &self.0.router
    }

    /// Starts the tasks that belong to no single group.
    fn spawn_tasks(&self, suspects: mpsc::UnboundedReceiver<GroupId>) {
        let inner = &self.0;
        let router = || inner.router.clone();
        let mut tasks = inner.tasks.lock();
        let every = Duration::from_millis(inner.settings.timing.heartbeat_millis);
        tasks.spawn(heartbeat::beat(every, inner.beats.clone()));
        tasks.spawn(self.watch_links());
        tasks.spawn(run_maintenance(Arc::downgrade(inner), inner.draining.subscribe()));
        tasks.spawn(following::follow(Arc::downgrade(inner), router(), inner.draining.subscribe()));
        let cancellable: [BoxFuture<'static, ()>; 3] = [
            Box::pin(following::read_layouts(router(), inner.watches.watch(Topic::Directory))),
            Box::pin(relay::probe_suspects(router(), suspects)),
            Box::pin(relay::update_levels(router())),
        ];
        for work in cancellable {
            let running = until_draining(inner.draining.subscribe(), work);
            tasks.spawn(async move { running.await.unwrap_or_default() });
        }
    }

    /// Returns when all groups have a leader and have applied what they acknowledged before this start. Replicas that
    /// are joining, leaving or not listed in the layout do not count.
    pub async fn ready(&self) {
        join_all(self.0.router.all().iter().map(|group| group.wait_ready_or_aside())).await;
    }

    /// Whether [`Groups::ready`] would return at once. Until then no blob may be deleted: the state does not yet
    /// contain all references.
    #[must_use]
    pub fn replayed(&self) -> bool {
        self.0.router.all().iter().all(|group| !group.delays_store())
    }

    /// The gRPC service for requests of other nodes to these groups.
    #[must_use]
    pub fn replication(&self) -> ReplicationService {
        ReplicationService::new(self.0.router.clone(), self.0.answered.subscribe())
    }

    /// Commits a request; returns its replies, one per command, and the index at which it was applied.
    ///
    /// This node need not have the group: the leader commits the request, even if it is elected in the meantime. Waits
    /// until the request's deadline, at most [`securanet_model::limits::COMMIT_TIMEOUT_MILLIS`]. The same request may
    /// be sent again until then: it is applied once.
    ///
    /// # Errors
    /// [`StoreError::NoGroup`]; [`StoreError::NeedsUpgrade`] when the group's level is too low for a command;
    /// [`StoreError::NotFound`] when it names a blob that neither this node nor a member of the group has;
    /// [`StoreError::Busy`] when too many requests wait; [`StoreError::Draining`]; [`StoreError::Unavailable`] when it
    /// is not known to be committed (it may be, later), and for a deadline too far away.
    pub async fn execute(&self, request: Execute) -> Result<(Vec<Reply>, u64), StoreError> {
        if *self.0.draining.borrow() {
            return Err(StoreError::Draining);
        }
        if request.commands.iter().any(|command| matches!(command, Command::RaiseLevel(_))) {
            return Err(StoreError::Internal("only stores may raise the level of a group".to_owned()));
        }
        self.0.router.execute(request).await
    }

    /// The levels of all groups, and the nodes that prevent higher ones, as far as this node knows. From memory.
    #[must_use]
    pub fn levels(&self) -> Arc<Levels> {
        self.0.router.levels.get()
    }

    /// Notes levels of groups that may have no replica here, as other stores report them, and the nodes that must be
    /// upgraded before the next level can be used.
    pub fn learn_levels(&self, levels: &Levels) {
        for (group, level) in (0..).zip(levels.groups()) {
            self.0.router.levels.raise(GroupId::new(group), *level);
        }
        self.0.router.levels.set_outdated(levels.outdated().to_vec());
    }

    /// The groups of this node, ascending.
    pub fn ids(&self) -> impl Iterator<Item = GroupId> {
        let ids: Vec<GroupId> = self.0.router.groups.read().keys().copied().collect();
        ids.into_iter()
    }

    /// Raises the level of each group that this node leads and that is lower; returns how many there were. All stores
    /// and gateways of the cluster must support the level: a replica that does not stops at the entry.
    ///
    /// # Errors
    /// Those of [`Groups::execute`]; some groups may have been raised by then.
    pub async fn raise_levels(&self, to: Level) -> Result<usize, StoreError> {
        let router = &self.0.router;
        let lower = self.ids().filter(|group| router.leads(*group) && router.levels.get().of(*group) < to);
        Ok(try_join_all(lower.map(|group| router.raise_level(group, to))).await?.len())
    }

    /// Adds a replica on another node to a group, as a learner: it receives all entries and has no vote. Does nothing
    /// if it exists.
    ///
    /// # Errors
    /// [`StoreError::NotLeader`]: call that node. [`StoreError::Unavailable`] says why it is not possible, or not yet.
    pub async fn add_learner(&self, group: GroupId, replica: ReplicaId, node: &str) -> Result<(), StoreError> {
        self.0.router.group(group)?.add_learner(replica, node).await
    }

    /// Promotes a learner to a voter, once it has caught up and has all blobs.
    ///
    /// # Errors
    /// Those of [`Groups::add_learner`].
    pub async fn promote(&self, group: GroupId, replica: ReplicaId) -> Result<(), StoreError> {
        self.0.router.group(group)?.promote(replica).await
    }

    /// Demotes a voter to a learner.
    ///
    /// # Errors
    /// Those of [`Groups::add_learner`].
    pub async fn demote(&self, group: GroupId, replica: ReplicaId) -> Result<(), StoreError> {
        self.0.router.group(group)?.demote(replica).await
    }

    /// Removes a replica from a group, whether its node is alive or not.
    ///
    /// # Errors
    /// Those of [`Groups::add_learner`].
    pub async fn remove_replica(&self, group: GroupId, replica: ReplicaId) -> Result<(), StoreError> {
        self.0.router.group(group)?.remove(replica).await
    }

    /// Transfers the leadership of a group to another voter, and waits until that one leads.
    ///
    /// # Errors
    /// Those of [`Groups::add_learner`].
    pub async fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> Result<(), StoreError> {
        self.0.router.group(group)?.transfer_leadership(to).await
    }

    /// Transfers the leadership of all groups that this node leads, concurrently. This is the first step when a node
    /// stops: otherwise the others would wait for an election, and until then send requests to a node that no longer
    /// listens. Groups without a suitable voter stay.
    pub async fn resign(&self) {
        let resigned = join_all(self.0.router.all().iter().map(|group| group.resign())).await;
        let left = resigned.into_iter().filter(|resigned| !resigned).count();
        if left > 0 {
            tracing::info!(
                groups = left,
                "leadership not transferred, groups are unavailable until an election or a restart"
            );
        }
    }

    /// Like [`Groups::resign`], and leadership does not return until the groups are opened again.
    pub async fn retire(&self) {
        self.0.router.all().iter().for_each(|group| group.retire());
        self.resign().await;
    }

    /// Answers a query from a state that is as recent as requested; also returns its applied index. This node need not
    /// lead the group: if necessary, it requests the read index from the leader.
    ///
    /// # Errors
    /// [`StoreError::NoGroup`]; [`StoreError::Unavailable`] when for five seconds no leader responds, or the replica
    /// has not caught up; [`StoreError::Damaged`] when the state cannot be decoded.
    pub async fn query(&self, group: GroupId, query: Query, freshness: Freshness) -> Result<(Answer, u64), StoreError> {
        self.0.router.query(group, query, freshness).await
    }

    /// Fetches missing blobs from other members of the group: a replica that installed a snapshot reads message content
    /// from them until it has all of it.
    ///
    /// # Errors
    /// [`StoreError::NoGroup`]; [`StoreError::Unavailable`] when a member that may have one cannot be reached;
    /// [`StoreError::Damaged`] when none has it.
    pub async fn fetch(&self, group: GroupId, blobs: &[BlobId]) -> Result<(), StoreError> {
        self.0.router.read_through(group, blobs).await
    }

    /// Wakes on each change of the topic that becomes visible from now on; the value is the index of the last one (0
    /// before the first). It may wake without a change, but never misses one.
    #[must_use]
    pub fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        self.0.watches.watch(topic)
    }

    /// Totals of each group of this node, ascending by group.
    ///
    /// # Errors
    /// Those of [`Groups::query`].
    pub async fn totals(&self) -> Result<Vec<(GroupId, Totals)>, StoreError> {
        let mut totals = Vec::new();
        for group in self.ids() {
            match self.query(group, Query::Totals, Freshness::Now).await?.0 {
                Answer::Totals(sums) => totals.push((group, sums)),
                Answer::WrongGroup => {}
                other => return Err(StoreError::Internal(format!("unexpected reply from the engine: {other:?}"))),
            }
        }
        Ok(totals)
    }

    /// The status of each group on this node, ascending by group.
    #[must_use]
    pub fn status(&self) -> Vec<GroupStatus> {
        self.0.router.all().iter().map(|group| group.status()).collect()
    }

    /// Blobs that this node waits for: those of appends at the gate, and those that its replicas are missing, as far as
    /// they were counted; and the bytes that are still missing from fetches that have started.
    #[must_use]
    pub fn awaited(&self) -> (u64, u64) {
        let (blobs, bytes) = self.0.router.gate.awaited();
        (blobs + self.0.router.all().iter().map(|group| group.missing_blobs()).sum::<u64>(), bytes)
    }

    /// Whether this node leads a group, as far as it knows; false for a group that it does not have.
    #[must_use]
    pub fn is_leader(&self, group: GroupId) -> bool {
        self.0.router.leads(group)
    }

    /// Whether the members of a group are missing blobs that their states name. Requests this from all members, for at
    /// most two seconds; none for one that does not respond.
    ///
    /// # Errors
    /// [`StoreError::NoGroup`]; [`StoreError::NotLeader`]: call that node.
    pub async fn member_states(&self, group: GroupId) -> Result<BTreeMap<ReplicaId, Option<bool>>, StoreError> {
        let states = self.0.router.group(group)?.member_states().await?;
        Ok(states.into_iter().map(|(replica, is_missing_blobs)| (ReplicaId::new(replica), is_missing_blobs)).collect())
    }

    /// Makes all applied entries durable in the state, and purges the logs up to there. Before a blob without
    /// references is deleted, the removal of its last reference must be durable: this ensures it.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] when the disk fails; the process ends then.
    pub async fn flush(&self) -> Result<(), StoreError> {
        self.0.flush_and_purge().await.map_err(StoreError::from)
    }

    /// Accepts no more requests, lets pending ones end, makes the state durable and stops. The next start then has
    /// nothing to replay.
    ///
    /// # Errors
    /// [`RaftError`] when the state could not be made durable; the log still has everything.
    pub async fn shutdown(&self) -> Result<(), RaftError> {
        let inner = &self.0;
        inner.draining.send_replace(true);
        // No replica is created or deleted after this.
        drop(inner.stopped.lock().await);
        let all = inner.router.all();
        let groups = || all.iter();
        groups().for_each(|group| group.batcher.close());
        if timeout(DRAIN_TIMEOUT, join_all(groups().map(|group| group.batcher.drained()))).await.is_err() {
            tracing::warn!("pending requests not committed in time, shutting down without them");
        }
        let flushed = inner.flush_and_purge().await;
        // Requests that other nodes forwarded are answered by now: their streams can end.
        inner.answered.send_replace(true);
        join_all(groups().map(|group| group.stop(STOP_TIMEOUT))).await;
        let mut sets: Vec<JoinSet<()>> = std::mem::take(&mut *inner.group_tasks.lock()).into_values().collect();
        sets.push(std::mem::take(&mut *inner.tasks.lock()));
        let until = tokio::time::Instant::now() + STOP_TIMEOUT;
        for mut tasks in sets {
            if timeout_at(until, async { while tasks.join_next().await.is_some() {} }).await.is_err() {
                tracing::warn!("group tasks did not end in time, aborting them");
                tasks.shutdown().await;
            }
        }
        let log = inner.clone();
        let closed = runtime::spawn_blocking(move || log.log.close()).await;
        closed.map_err(|error| RaftError::Settings(format!("log close cancelled: {error}")))?;
        flushed
    }
}

impl Inner {
    fn replicas(&self) -> Vec<Arc<Replica>> {
        self.router.all().iter().map(|group| group.replica.clone()).collect()
    }

    async fn flush_and_purge(&self) -> Result<(), RaftError> {
        self.flusher.flush(&self.replicas()).await?;
        self.purge().await;
        Ok(())
    }

    async fn purge(&self) {
        let all = self.router.all();
        let groups = || all.iter();
        let log_bytes = groups().map(|group| group.log_bytes()).sum();
        join_all(groups().map(|group| group.purge(&self.settings, self.hold.as_deref(), log_bytes))).await;
    }

    async fn maintain(self: &Arc<Self>) {
        // Space of the entries that the previous round purged.
        let inner = self.clone();
        if let Ok(Err(error)) = runtime::spawn_blocking(move || inner.log.reclaim_space()).await {
            tracing::error!(%error, "log flush failed; check the disk");
        }
        let flushed = self.flusher.flush_if_due(&self.replicas(), self.settings.flush, Instant::now()).await;
        match flushed {
            Ok(true) => self.purge().await,
            Ok(false) => {}
            Err(error) => tracing::error!(%error, "state flush failed; check the disk"),
        }
        let clocks = self.router.network.clocks();
        // Held to the end, so that the gauges of a deleted replica are cleared after they are set here.
        let groups = self.router.all();
        for group in &groups {
            group.incoming_snapshot.drop_expired();
            group.replica.drop_expired_snapshot();
            group.latest_stamp().into_iter().for_each(|stamp| clocks.stamped(stamp));
        }
        let statuses: Vec<GroupStatus> = groups.iter().map(|group| group.status()).collect();
        statuses.iter().for_each(|status| self.gauges.publish(status));
        crate::metric::awaited(Groups(self.clone()).awaited());
        crate::metric::clocks(&clocks.all());
        let apart = groups.iter().find_map(|group| group.clock_difference());
        self.clock_alarm.check(apart, &statuses, Instant::now());
    }
}

/// Runs work until the node drains; none if it does so first.
async fn until_draining<T>(mut draining: watch::Receiver<bool>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        _ = draining.wait_for(|draining| *draining) => None,
        done = work => Some(done),
    }
}

/// Flushes and purges when due, until the groups are dropped.
async fn run_maintenance(inner: std::sync::Weak<Inner>, mut draining: watch::Receiver<bool>) {
    let mut tick = interval(MAINTENANCE_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            _ = draining.wait_for(|draining| *draining) => return,
        }
        let Some(inner) = inner.upgrade() else { return };
        inner.maintain().await;
    }
}
