//! Worker for the outbound queue of one group: fetches due recipients, takes them under a lease and runs the group's
//! timers.
//!
//! It polls the queue when the store reports a change, when memory becomes free, when a result was committed, when the
//! next recipient is due, and at least every 30 seconds in case a wake-up was lost. It holds a lease only while it has
//! recipients in memory.
//!
//! A recipient is claimed in memory, then its envelope is read, then it is taken at the queue. So an error before the
//! last step has no effect on the queue. If it is unknown whether the last step succeeded, the worker abandons the
//! lease; when the lease expires, its recipients are requeued.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use securanet_gateway::model::{
    GroupId, StoreError, UnixMillis,
    outbound::{DueCursor, DueDestination, Origin, RecipientId, Schedule, Taken},
    request::Topic,
};
use tokio::{
    sync::{Notify, mpsc},
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    Core,
    destination::QueuedJob,
    intents::Intent,
    job::{DeliveryJob, Head},
    lease::{Lease, RENEWED_EVERY},
    queue::{LeaseReply, Queue},
    restart::{Task, restart_on_panic},
    results::AttemptResult,
    timers::Timers,
    tls_optional::TLS_OPTIONAL_PREFIX,
};
use crate::metric;

/// Longest interval between two polls, in case a wake-up was lost.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Shortest interval between two polls, so that a burst of messages is fetched at once.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Poll interval while something is due that cannot be started now.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// An unused lease is kept this long, so that a steady trickle of mail does not need a new lease for each message.
const IDLE_LEASE: Duration = Duration::from_secs(10);
/// Time limit for a new lease, which is one commit.
const LEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between attempts to renew a lease while the group does not respond.
const RENEW_AGAIN: Duration = Duration::from_millis(300);
/// Destinations in a page, and recipients of each: together the default memory limit.
const PAGE_DESTINATIONS: u32 = 50;
const PAGE_ROWS: u32 = 100;
/// Recipients in one command.
const TAKE_MAX: usize = 1000;
/// Envelopes that are read concurrently.
const ENVELOPES_AT_ONCE: usize = 16;
/// In the queue's order, four of five recipients of a destination belong to messages with few recipients, as long as
/// there are any.
const SMALL_OF_FIVE: usize = 4;

/// State of a group that its worker shares with all its messages.
#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) group: GroupId,
    in_memory: AtomicUsize,
    wake: Notify,
}

impl Handle {
    pub(crate) fn new(group: GroupId) -> Self {
        Self { group, in_memory: AtomicUsize::new(0), wake: Notify::new() }
    }

    /// Counts claimed recipients. [`Core::release`] ends the claims.
    fn claimed(&self, count: usize) {
        self.in_memory.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn released(&self, count: usize) {
        self.in_memory.fetch_sub(count, Ordering::Relaxed);
    }

    fn is_idle(&self) -> bool {
        self.in_memory.load(Ordering::Relaxed) == 0
    }

    /// Wakes the worker, because something may be due sooner than it knew.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }
}

/// Channels from a group's messages to its queue.
#[derive(Clone)]
pub(crate) struct QueueChannels {
    pub(crate) results: mpsc::Sender<AttemptResult>,
    pub(crate) intents: mpsc::Sender<Intent>,
}

/// A claimed recipient. Its memory is released on drop, unless the recipient was handed on to a message.
struct Claim {
    core: Arc<Core>,
    handle: Arc<Handle>,
    destination: Arc<str>,
    place: RecipientId,
    is_bulk: bool,
    handed_on: bool,
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.handed_on {
            self.core.release(&self.handle, &self.destination, 1);
        }
    }
}

/// Envelope and retry schedule of an item that is about to be taken.
struct Known {
    head: Arc<Head>,
    schedule: Arc<Schedule>,
}

/// The worker of one group.
struct Group {
    core: Arc<Core>,
    handle: Arc<Handle>,
    channels: QueueChannels,
    queue: Queue,
    lease: Option<Arc<Lease>>,
    lease_used: Instant,
    cursor: Option<DueCursor>,
    timers: Timers,
    renewals: JoinSet<()>,
}

/// When to poll again.
struct Next {
    pause: Duration,
    /// More is due than fits into memory.
    is_memory_full: bool,
}

/// Runs the worker of a group until the node drains and restarts it after a panic. Returns the tasks that renew the
/// lease, which open sessions still need.
pub(crate) async fn run(core: Arc<Core>, handle: Arc<Handle>, channels: QueueChannels) -> JoinSet<()> {
    let task = Task { name: "group", group: handle.group };
    restart_on_panic(task, &core.shutdown, || Group::new(core.clone(), handle.clone(), channels.clone()).run()).await
}

impl Group {
    fn new(core: Arc<Core>, handle: Arc<Handle>, channels: QueueChannels) -> Self {
        let queue = Queue::new(core.client.clone(), handle.group);
        Self {
            timers: Timers::new(core.clone(), queue.clone()),
            core,
            handle,
            channels,
            queue,
            lease: None,
            lease_used: Instant::now(),
            cursor: None,
            renewals: JoinSet::new(),
        }
    }

    /// Runs until the node drains. Returns the tasks that renew the lease, which open sessions still need.
    async fn run(mut self) -> JoinSet<()> {
        let mut topic = self.core.client.store().watch(Topic::Outbound(self.handle.group));
        let mut memory = self.core.memory_freed.subscribe();
        let draining = self.core.shutdown.draining();
        tokio::pin!(draining);
        loop {
            topic.mark_unchanged();
            memory.mark_unchanged();
            let next = tokio::select! {
                // Checked first, so that a worker whose poll panics still stops.
                biased;
                () = &mut draining => break,
                next = self.poll() => next,
            };
            tokio::select! {
                () = &mut draining => break,
                Ok(()) = topic.changed() => {}
                Ok(()) = memory.changed(), if next.is_memory_full => {}
                () = self.handle.wake.notified() => {}
                () = self.timers.ended() => {}
                () = sleep(next.pause) => {}
            }
            sleep(POLL_INTERVAL_MIN).await;
        }
        self.timers.stop().await;
        self.renewals
    }

    async fn poll(&mut self) -> Next {
        while self.renewals.try_join_next().is_some() {}
        match self.try_poll().await {
            Ok(next) => next,
            Err(error) => {
                // The next poll follows after a change of leader or after the pause.
                tracing::debug!(group = %self.handle.group, %error, "outbound queue unreadable, retrying");
                Next { pause: RETRY_PAUSE, is_memory_full: false }
            }
        }
    }

    async fn try_poll(&mut self) -> Result<Next, StoreError> {
        let now = self.core.now();
        let left_for = self.core.delay_for(self.handle.group);
        let mine = now.minus_millis(u64::try_from(left_for.as_millis()).unwrap_or(u64::MAX));
        self.timers.begin(mine).await?;
        // The preferred worker would have taken over the lease itself, so its recipients are not left to it again.
        let due_by = if self.timers.have_taken_over() { now } else { mine };
        let is_memory_full = self.fetch_due(due_by).await?;
        self.release_idle_lease();
        let depth = self.queue.depth().await?;
        metric::depth(self.handle.group, &depth, now);
        let due_in = depth.next_due.map(|due| {
            let mine = due.plus_millis(u64::try_from(left_for.as_millis()).unwrap_or(0));
            Duration::from_millis(mine.millis_since(self.core.now()))
        });
        let pause = match due_in {
            _ if is_memory_full || self.timers.is_busy() => RETRY_PAUSE,
            Some(due_in) if due_in.is_zero() => RETRY_PAUSE / 4,
            Some(due_in) => due_in,
            None => POLL_INTERVAL_MAX,
        };
        let longest = if self.lease.is_some() { IDLE_LEASE } else { POLL_INTERVAL_MAX };
        Ok(Next { pause: pause.min(longest), is_memory_full })
    }

    fn release_idle_lease(&mut self) {
        let unused = self.handle.is_idle() && self.lease_used.elapsed() >= IDLE_LEASE;
        if unused && let Some(lease) = self.lease.take() {
            lease.end();
        }
    }

    /// Takes due recipients as far as memory allows. Returns whether more are due.
    async fn fetch_due(&mut self, now: UnixMillis) -> Result<bool, StoreError> {
        let mut is_memory_full = false;
        let mut again = false;
        loop {
            let (page, next) = self.queue.due(now, self.cursor.take(), PAGE_DESTINATIONS, PAGE_ROWS).await?;
            let claims = self.claim(&page);
            let due: usize = page.iter().map(|destination| destination.places.len()).sum();
            is_memory_full |= claims.len() < due;
            again |= claims.len() == due && page.iter().any(|each| each.places.len() == PAGE_ROWS as usize);
            let taken = self.take(claims).await?;
            self.cursor = next;
            if self.core.is_full() {
                return Ok(true);
            }
            if self.cursor.is_none() && !(std::mem::take(&mut again) && taken > 0) {
                return Ok(is_memory_full);
            }
        }
    }

    fn claim(&self, page: &[DueDestination]) -> Vec<Claim> {
        let mut claims = Vec::new();
        let mut scheduler = self.core.scheduler.lock();
        for due in page {
            let name = scheduler.known_as(&due.destination);
            let granted = scheduler.claim(Instant::now(), &name, due.places.len(), due.failing_since.is_some());
            let bulk = bulk_of(due.places.len(), due.normal as usize);
            for (&place, is_bulk) in due.places.iter().zip(bulk).take(granted) {
                self.handle.claimed(1);
                let core = self.core.clone();
                let handle = self.handle.clone();
                let destination = name.clone();
                claims.push(Claim { core, handle, destination, place, is_bulk, handed_on: false });
            }
        }
        claims
    }

    /// Takes the claimed recipients at the queue and passes them to the scheduler. Returns their number.
    async fn take(&mut self, claims: Vec<Claim>) -> Result<usize, StoreError> {
        if claims.is_empty() {
            return Ok(0);
        }
        let lease = self.lease().await?;
        let heads = self.heads(&claims).await?;
        let mut count = 0;
        let mut rest = claims;
        while !rest.is_empty() {
            let chunk: Vec<Claim> = rest.drain(..rest.len().min(TAKE_MAX)).collect();
            let places = chunk.iter().map(|claim| claim.place).collect();
            match self.queue.take(lease.epoch(), places, lease.left()).await {
                Ok(Some(taken)) => count += self.offer(chunk, taken, &heads, &lease).await,
                Ok(None) => {
                    lease.end();
                    return Ok(count);
                }
                Err(error) => {
                    tracing::warn!(
                        group = %self.handle.group,
                        %error,
                        "result of taking recipients unknown, lease abandoned"
                    );
                    lease.end();
                    return Err(error);
                }
            }
        }
        Ok(count)
    }

    /// The current lease, or a new one.
    async fn lease(&mut self) -> Result<Arc<Lease>, StoreError> {
        self.lease_used = Instant::now();
        if let Some(lease) = self.lease.as_ref().filter(|lease| lease.is_valid()) {
            return Ok(lease.clone());
        }
        let asked = Instant::now();
        let LeaseReply::Granted(epoch) = self.queue.lease(self.core.worker, None, LEASE_TIMEOUT).await? else {
            return Err(StoreError::Unavailable("lease not granted".to_owned()));
        };
        let lease = Arc::new(Lease::new(epoch, asked));
        self.renewals.spawn(renew(self.core.clone(), self.queue.clone(), lease.clone()));
        self.lease = Some(lease.clone());
        Ok(lease)
    }

    /// The envelopes of the claimed recipients, by item.
    async fn heads(&self, claims: &[Claim]) -> Result<BTreeMap<u64, Known>, StoreError> {
        let mut items: Vec<u64> = claims.iter().map(|claim| claim.place.item).collect();
        items.sort_unstable();
        items.dedup();
        let read = stream::iter(items).map(|item| async move {
            let Some(head) = self.core.heads.of(&self.core, &self.queue, item).await? else { return Ok(None) };
            let schedule = self.core.schedules.of(&head.view.origin).await?;
            Ok::<_, StoreError>(Some((item, Known { head, schedule })))
        });
        let found: Vec<_> = read.buffer_unordered(ENVELOPES_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// The retry times of a route override those of the sender's policies.
    fn schedule(&self, destination: &str, policies: &Arc<Schedule>) -> Arc<Schedule> {
        let destination = destination.strip_prefix(TLS_OPTIONAL_PREFIX).unwrap_or(destination);
        self.core.network.times(destination).map_or_else(|| policies.clone(), |times| Arc::new(times.over(policies)))
    }

    /// Passes taken recipients to the scheduler, grouped by item and destination.
    async fn offer(
        &self,
        claims: Vec<Claim>,
        taken: Vec<Option<Taken>>,
        known: &BTreeMap<u64, Known>,
        lease: &Arc<Lease>,
    ) -> usize {
        let mut count = 0;
        let mut jobs: Vec<(Arc<str>, QueuedJob<DeliveryJob>)> = Vec::new();
        let mut open: BTreeMap<(u64, Arc<str>), usize> = BTreeMap::new();
        for (mut claim, taken) in claims.into_iter().zip(taken) {
            let (Some(taken), Some(known)) = (taken, known.get(&claim.place.item)) else { continue };
            count += 1;
            let destination = self.core.routed(&known.head.view, &taken, &claim.destination);
            if destination != claim.destination {
                // The route of a TLS report does not apply to other mail for the destination.
                let aside = known.head.view.origin == Origin::TlsReport;
                let queued = (!aside).then_some(taken.recipient.destination.as_str());
                let moved = (&claim.destination, &destination);
                self.core.scheduler.lock().reclaim(Instant::now(), queued, moved, 1);
            }
            let key = (claim.place.item, destination.clone());
            let at = open.get(&key).copied().filter(|&at| jobs[at].1.recipients < self.core.recipients_max());
            let at = at.unwrap_or_else(|| {
                let job = DeliveryJob {
                    core: self.core.clone(),
                    handle: self.handle.clone(),
                    results: self.channels.results.clone(),
                    intents: self.channels.intents.clone(),
                    lease: lease.clone(),
                    head: known.head.clone(),
                    schedule: self.schedule(&destination, &known.schedule),
                    destination: destination.clone(),
                    recipients: Vec::new(),
                };
                jobs.push((destination, QueuedJob { job, recipients: 0, is_bulk: claim.is_bulk }));
                jobs.len() - 1
            });
            if !known.head.unsubscribe.as_ref().is_some_and(|list| list.is_personal(&taken)) {
                open.insert(key, at);
            }
            let queued_job = &mut jobs[at].1;
            queued_job.job.recipients.push(taken);
            queued_job.recipients += 1;
            claim.handed_on = true;
        }
        let now = Instant::now();
        for (job, verdict) in self.core.offer(jobs) {
            job.settle_failure(now, &verdict).await;
        }
        count
    }
}

/// Which of a destination's recipients belong to bulk messages, derived from the queue's order.
fn bulk_of(places: usize, small: usize) -> impl Iterator<Item = bool> {
    let mut left = (small.min(places), places - small.min(places));
    (0..places).map(move |at| {
        let bulks_turn = at % (SMALL_OF_FIVE + 1) == SMALL_OF_FIVE;
        let is_bulk = if bulks_turn { left.1 > 0 } else { left.0 == 0 };
        if is_bulk {
            left.1 -= 1
        } else {
            left.0 -= 1
        }
        is_bulk
    })
}

/// Renews a lease until it ends.
async fn renew(core: Arc<Core>, queue: Queue, lease: Arc<Lease>) {
    let mut pause = RENEWED_EVERY;
    while lease.is_valid() {
        tokio::select! {
            () = sleep(pause) => {}
            () = lease.ended() => break,
        }
        let asked = Instant::now();
        match queue.lease(core.worker, Some(lease.epoch()), lease.left()).await {
            Ok(LeaseReply::Granted(_)) => {
                lease.renewed(asked);
                pause = RENEWED_EVERY;
            }
            Ok(LeaseReply::Ended) => lease.end(),
            Err(_) => pause = RENEW_AGAIN,
        }
    }
    let dropped = core.drop_jobs(&lease, queue.group());
    if dropped > 0 {
        tracing::warn!(group = %queue.group(), recipients = dropped, "lease expired, recipients requeued");
        metric::lease_lost();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_recipients_are_derived_from_queue_order() {
        let cases =
            [(0, 0, ""), (3, 3, "lll"), (3, 0, "bbb"), (7, 5, "llllblb"), (12, 8, "llllbllllbbb"), (8, 6, "llllbllb")];
        for (places, small, expected) in cases {
            let text: String = bulk_of(places, small).map(|is_bulk| if is_bulk { 'b' } else { 'l' }).collect();
            assert_eq!(text, expected, "{places} places, {small} letters");
        }
    }
}
