//! The outbound worker: takes due recipients from the queues of all groups, delivers the messages and records the
//! results.
//!
//! There is one worker per process, for all shard groups, also those that are added later ([`shards`]).
//! Each group has a task that polls the queue and takes recipients ([`group`]), one that commits intents ([`intents`])
//! and one that commits results ([`results`]). One task opens connections, as many as the [`scheduler`] allows, and
//! each connection is a task ([`attempt`]). [`Worker::run`] owns and joins all of them.
//!
//! # Guarantees
//!
//! - A recipient is taken under a lease, and its final dot is sent under the same lease ([`lease`]). After the lease
//!   has ended, this worker sends no more final dots, so another worker may take over.
//! - The intent to send the final dot is committed before the dot is written. If the reply is lost, the result is
//!   recorded as uncertain, and the queue waits before the next attempt.
//! - Each result is sent to the queue until it is committed. If it is dropped instead, its lease ends, and the
//!   recipient is requeued.
//! - Local errors do not count as retries.
//! - A task that panics is restarted ([`restart`]) and counted.
//!
//! # Shutdown
//!
//! The worker takes no more recipients and interrupts all transactions that have not passed their final dot. It waits
//! [`DRAIN_TIMEOUT`] for the replies to the others, records all remaining recipients as not tried, and commits these
//! results.

mod attempt;
mod bounce;
mod content;
mod destination;
mod forward;
mod gate;
mod group;
mod hosts;
mod intents;
mod job;
mod lease;
mod local;
mod network;
mod open_session;
mod probe;
mod queue;
mod restart;
mod results;
mod schedule;
mod scheduler;
mod sending;
mod settings;
mod shards;
#[cfg(test)]
mod tests;
mod timers;
mod tls_optional;
mod unsubscribe;
mod unwanted;
mod uplink;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_gateway::{
    clock,
    listener::connection::Shutdown,
    model::{
        GroupId, UnixMillis,
        outbound::{ItemView, Origin, Taken, WorkerId},
    },
    protection::Protection,
    store::{BoxFuture, client::StoreClient},
};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

pub use self::settings::WorkerSettings;
use self::{
    destination::{QueuedJob, SessionEnd},
    group::Handle,
    job::{DeliveryJob, Heads, Verdict},
    lease::Lease,
    network::{Network, SmtpNetwork},
    schedule::Schedules,
    scheduler::{Offered, Scheduler},
    shards::ShardTasks,
    tls_optional::TLS_OPTIONAL_PREFIX,
    uplink::{Change, Sign, Uplink},
};
use crate::{client::Client, dkim::Signer, metric, report::ReportNames, route::Router};

/// Time for the replies to final dots at shutdown. After it, the results are uncertain.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Time to commit results at shutdown. Results that are not committed are lost; the end of the lease requeues the
/// recipients.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long recipients are left to a worker in the group's preferred site; longer than that worker needs to take them.
const LEFT_FOR: Duration = Duration::from_secs(2);

/// Delivers outbound mail.
pub struct Worker {
    parts: Parts,
}

/// The dependencies of a worker.
struct Parts {
    client: StoreClient,
    network: Arc<dyn Network>,
    settings: WorkerSettings,
    names: ReportNames,
    clock: Clock,
    prefers: Preference,
    protection: Option<Arc<Protection>>,
    /// Scheme, host and port of the HTTPS listener.
    web_origin: Option<String>,
}

/// Whether this node is preferred for a group's mail.
type Preference = Arc<dyn Fn(GroupId) -> bool + Send + Sync>;

/// The wall clock: due times in the queue are wall-clock times.
type Clock = Arc<dyn Fn() -> UnixMillis + Send + Sync>;

/// State shared by all tasks of a worker.
pub(crate) struct Core {
    client: StoreClient,
    network: Arc<dyn Network>,
    settings: WorkerSettings,
    names: ReportNames,
    clock: Clock,
    prefers: Preference,
    protection: Option<Arc<Protection>>,
    /// Scheme, host and port of the HTTPS listener.
    web_origin: Option<String>,
    worker: WorkerId,
    scheduler: Mutex<Scheduler<DeliveryJob, Verdict>>,
    uplink: Mutex<Uplink>,
    schedules: Schedules,
    heads: Heads,
    signer: Signer,
    shutdown: Shutdown,
    /// Wakes the task that opens connections.
    work: Notify,
    /// Signals free memory, by counting how often memory became free.
    memory_freed: watch::Sender<u64>,
}

impl Worker {
    /// Creates a worker. `router` finds hosts, `client` opens SMTP sessions, `names` are used in DSNs.
    #[must_use]
    pub fn new(
        store: StoreClient,
        router: Router,
        client: Client,
        names: ReportNames,
        settings: WorkerSettings,
    ) -> Self {
        let network = Arc::new(SmtpNetwork::new(router, client));
        Self {
            parts: Parts {
                client: store,
                network,
                settings,
                names,
                clock: Arc::new(clock::now),
                prefers: Arc::new(|_| true),
                protection: None,
                web_origin: None,
            },
        }
    }

    /// Leaves the mail of all other groups to their preferred nodes for two seconds after it becomes due.
    #[must_use]
    pub fn prefers(mut self, prefers: impl Fn(GroupId) -> bool + Send + Sync + 'static) -> Self {
        self.parts.prefers = Arc::new(prefers);
        self
    }

    /// Counts the recipients of accounts that do not exist, as a sign of a break-in.
    #[must_use]
    pub fn with_protection(mut self, protection: Arc<Protection>) -> Self {
        self.parts.protection = Some(protection);
        self
    }

    /// Gives members of lists a link to this HTTPS listener, such as `https://mail.example.org`, to unsubscribe.
    #[must_use]
    pub fn with_web_origin(mut self, origin: Option<String>) -> Self {
        self.parts.web_origin = origin;
        self
    }

    /// Runs until the node drains, then stops as described in the module documentation.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        // Boxed, so that the worker is compiled in this crate and not in its caller's.
        Box::pin(self.run_until(shutdown))
    }

    async fn run_until(self, shutdown: Shutdown) {
        let core = Arc::new(Core::new(self.parts, shutdown));
        let mut tasks = ShardTasks::default();
        let (sessions, ()) = tokio::join!(core.clone().open_sessions(), tasks.follow(&core));
        core.stop(tasks.groups, sessions, tasks.writers).await;
    }
}

impl Core {
    fn new(parts: Parts, shutdown: Shutdown) -> Self {
        let Parts { client, network, settings, names, clock, prefers, protection, web_origin } = parts;
        Self {
            scheduler: Mutex::new(Scheduler::new(settings.limits())),
            uplink: Mutex::new(Uplink::new(Instant::now())),
            schedules: Schedules::new(client.clone()),
            heads: Heads::default(),
            signer: Signer::new(client.clone()),
            worker: WorkerId(uuid::Uuid::new_v4().into_bytes()),
            client,
            network,
            settings,
            names,
            clock,
            prefers,
            protection,
            web_origin,
            shutdown,
            work: Notify::new(),
            memory_freed: watch::Sender::new(0),
        }
    }

    fn now(&self) -> UnixMillis {
        (self.clock)()
    }

    /// How long due recipients of a group are left to another node.
    fn delay_for(&self, group: GroupId) -> Duration {
        if (self.prefers)(group) { Duration::ZERO } else { LEFT_FOR }
    }

    /// Opens connections until the node drains; returns the open ones.
    async fn open_sessions(self: Arc<Self>) -> JoinSet<()> {
        let mut sessions = JoinSet::new();
        loop {
            while !self.shutdown.is_draining() {
                let Some((name, queued_job)) = self.start() else { break };
                sessions.spawn(attempt::run(self.clone(), name, queued_job));
            }
            metric::in_memory(self.scheduler.lock().in_memory());
            let wake_at = self.scheduler.lock().wake_at();
            tokio::select! {
                () = self.shutdown.draining() => return sessions,
                () = self.work.notified() => {}
                () = sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {}
                Some(ended) = sessions.join_next() => self.log_panic(ended),
            }
        }
    }

    fn start(&self) -> Option<(Arc<str>, QueuedJob<DeliveryJob>)> {
        self.scheduler.lock().start(Instant::now())
    }

    /// Logs a panic in a session. Its jobs have ended their leases.
    fn log_panic(&self, ended: Result<(), tokio::task::JoinError>) {
        if let Err(error) = ended {
            metric::task_panicked("session");
            tracing::error!(%error, "delivery task panicked, recipients requeued; please report this bug");
        }
    }

    async fn stop(
        self: Arc<Self>,
        mut groups: JoinSet<JoinSet<()>>,
        mut sessions: JoinSet<()>,
        mut writers: JoinSet<()>,
    ) {
        let mut renewals = Vec::new();
        while let Some(ended) = groups.join_next().await {
            renewals.extend(ended.ok());
        }
        // Another worker may try the waiting recipients at once.
        let waiting = self.scheduler.lock().drain(|_| true);
        let began = Instant::now();
        let not_tried = job::not_tried(1, "the server is shutting down");
        let give_back = async {
            for (_, queued_job) in waiting {
                queued_job.job.settle_all(began, &not_tried).await;
            }
        };
        let open = async { while sessions.join_next().await.is_some() {} };
        if timeout(DRAIN_TIMEOUT, async { tokio::join!(give_back, open) }).await.is_err() {
            tracing::warn!("no reply to some final dots before shutdown, results recorded as uncertain");
        }
        sessions.shutdown().await;
        // The last job owns the last sender, so the tasks end when their channels close.
        let settled = async { while writers.join_next().await.is_some() {} };
        if timeout(SETTLE_TIMEOUT, settled).await.is_err() {
            tracing::warn!(
                "delivery results not committed before shutdown, recipients will be retried or marked uncertain"
            );
        }
        drop(renewals);
    }

    /// The destination under which a recipient waits: that of the matching route, if there is one. An operator's choice
    /// overrides routes. TLS reports wait separately. `claimed` is the destination under which the recipient was
    /// claimed.
    fn routed(&self, view: &ItemView, taken: &Taken, claimed: &Arc<str>) -> Arc<str> {
        let recipient = &taken.recipient;
        let by_operator = recipient.destination != recipient.address.host();
        let name = if by_operator {
            recipient.destination.clone()
        } else {
            self.network.destination_of(&view.sender, &recipient.address)
        };
        let is_tls_optional = view.origin == Origin::TlsReport;
        let name = if is_tls_optional { format!("{TLS_OPTIONAL_PREFIX}{name}") } else { name };
        if name == **claimed { claimed.clone() } else { Arc::from(name) }
    }

    fn recipients_max(&self) -> usize {
        self.settings.recipients_per_message_max
    }

    fn is_full(&self) -> bool {
        self.scheduler.lock().in_memory() >= self.settings.recipients_in_memory_max
    }

    /// Adds jobs to the scheduler. Returns those that get the recent verdict of their destination instead.
    fn offer(&self, jobs: Vec<(Arc<str>, QueuedJob<DeliveryJob>)>) -> Vec<(DeliveryJob, Verdict)> {
        let mut unreachable = Vec::new();
        let now = Instant::now();
        let mut scheduler = self.scheduler.lock();
        for (name, queued_job) in jobs {
            let insists = queued_job.job.recipients.iter().any(|taken| taken.off_schedule);
            match scheduler.offer(now, &name, queued_job, insists) {
                Offered::Queued => {}
                Offered::Unreachable(queued_job, verdict) => unreachable.push((queued_job.job, verdict)),
            }
        }
        drop(scheduler);
        self.work.notify_one();
        unreachable
    }

    /// Frees the memory of recipients that are done or were not taken.
    fn release(&self, handle: &Handle, destination: &Arc<str>, count: usize) {
        handle.released(count);
        if self.scheduler.lock().release(destination, count) {
            self.memory_freed.send_modify(|times| *times += 1);
        }
    }

    /// Drops the waiting jobs of an ended lease; returns their number of recipients.
    fn drop_jobs(&self, lease: &Arc<Lease>, group: GroupId) -> usize {
        let of_lease = |job: &DeliveryJob| job.handle.group == group && Arc::ptr_eq(&job.lease, lease);
        let dropped = self.scheduler.lock().drain(of_lease);
        dropped.iter().map(|(_, queued_job)| queued_job.recipients).sum()
    }

    /// Reports the end of a connection. The waiting jobs of the destination get `verdict` if the end says so.
    async fn session_ended(&self, name: &Arc<str>, end: SessionEnd<Verdict>, verdict: &Verdict) {
        let now = Instant::now();
        let unreachable = self.scheduler.lock().ended(now, name, end);
        self.work.notify_one();
        for queued_job in unreachable {
            queued_job.job.settle_failure(now, verdict).await;
        }
    }

    /// Records a sign that the uplink works or does not.
    fn record_sign(&self, destination: &str, sign: Sign) {
        match self.uplink.lock().record(Instant::now(), destination, sign) {
            Change::None => {}
            Change::Down => {
                metric::uplink_down(true);
                tracing::error!(
                    "no destination answers, uplink considered down, retries not counted; check network and port 25"
                );
            }
            Change::Up => {
                metric::uplink_down(false);
                tracing::info!("uplink restored");
            }
        }
    }

    fn is_uplink_down(&self) -> bool {
        self.uplink.lock().is_down(Instant::now())
    }
}
