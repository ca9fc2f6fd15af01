//! Delivery of messages to one destination over one connection: route lookup, choice of the host, SMTP transaction.
//!
//! Each message uses the open connection if there is one. If the server has closed it in the meantime, a new one is
//! opened. What a host does not accept goes to the next one ([`super::hosts`]); after a lost connection, first to the
//! host's other addresses. If no host can be reached, all messages waiting for the destination get the same result,
//! except if the failure concerns only this message.
//!
//! A shutdown or the end of the lease interrupts a transaction that has not passed its [`Gate`](super::gate::Gate). The
//! result of a transaction that has passed it is awaited.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use securanet_gateway::{
    model::{GroupId, level::Level, outbound::Outcome},
    store::BoxFuture,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Core,
    destination::{QueuedJob, SessionEnd},
    gate::unless_stopped,
    hosts::{HostResults, Left},
    job::{self, DeliveryJob, Verdict},
    local,
    network::SmtpSession,
    open_session::{Open, OpenSession, keep},
    sending::SendResult,
    tls_optional::TLS_OPTIONAL_PREFIX,
    uplink::Sign,
};
use crate::{
    client::{OpenFailure, postponement::is_postponement},
    metric,
    route::{Hop, RouteFailure},
};

/// How long an idle connection waits for the next message: enough time to fetch more from the queue.
const LINGER: Duration = Duration::from_millis(500);
/// After this time a connection that is still being opened counts as slow.
const SLOW: Duration = Duration::from_secs(5);
/// Retry interval after a local error.
pub(crate) const LOCAL_ERROR_SECONDS: u32 = 60;
/// Retry interval while the uplink is down.
const UPLINK_SECONDS: u32 = 300;
/// First retry interval after a postponement: five minutes, the usual delay of greylisting, and a reserve for clocks
/// that differ.
const POSTPONED_SECONDS: u32 = 330;
/// After a lost connection, other addresses of the host are tried within this time. Later the next host is better: an
/// attempt at ten hosts that accept connections and then stall should end.
const OTHER_ADDRESSES_WITHIN: Duration = Duration::from_secs(600);

/// The next step after a message.
enum Step {
    /// Continue with the next message.
    Next,
    /// Close the connection. The verdict applies to the messages that wait for the destination, if the end says so.
    End(SessionEnd<Verdict>, Verdict),
}

impl Step {
    fn lost() -> Self {
        Self::End(SessionEnd::Lost, job::not_tried(1, "connection lost"))
    }

    fn stopping() -> Self {
        Self::End(SessionEnd::Closed, job::not_tried(1, "the server is shutting down"))
    }
}

/// Sends the first message and the ones that follow it, then reports the end of the connection to the scheduler.
pub(crate) async fn run(core: Arc<Core>, name: Arc<str>, first: QueuedJob<DeliveryJob>) {
    if local::is_local(&name) {
        return local::run(core, name, first).await;
    }
    let _open = metric::OpenSession::new();
    let connection = Connection { core, name };
    let mut session = None;
    let mut next = Some(first);
    let mut end = SessionEnd::Closed;
    let mut verdict = job::not_tried(1, "connection closed");
    while let Some(queued_job) = next.take() {
        match connection.process(queued_job, &mut session).await {
            Step::Next => next = connection.next(session.as_ref().is_some_and(OpenSession::is_reusable)).await,
            Step::End(how, shared) => (end, verdict) = (how, shared),
        }
    }
    if let Some(open) = session {
        open.close().await;
    }
    connection.core.session_ended(&connection.name, end, &verdict).await;
}

/// A connection slot of a destination.
pub(crate) struct Connection {
    pub(crate) core: Arc<Core>,
    pub(crate) name: Arc<str>,
}

/// The state of one attempt, besides its message.
pub(crate) struct Attempt {
    pub(crate) began: Instant,
    pub(crate) tried: HostResults,
    is_bulk: bool,
}

impl Connection {
    /// The next message. With an open connection, waits briefly for one.
    async fn next(&self, is_open: bool) -> Option<QueuedJob<DeliveryJob>> {
        let more = |core: &Core, name: &Arc<str>| core.scheduler.lock().more(Instant::now(), name);
        if self.core.shutdown.is_draining() {
            return None;
        }
        if let Some(queued_job) = more(&self.core, &self.name) {
            return Some(queued_job);
        }
        if !is_open {
            return None;
        }
        let wake = self.core.scheduler.lock().idle(Instant::now(), &self.name, true);
        tokio::select! {
            () = wake.notified() => {}
            () = sleep(LINGER) => {}
            () = self.core.shutdown.draining() => {}
        }
        self.core.scheduler.lock().idle(Instant::now(), &self.name, false);
        if self.core.shutdown.is_draining() { None } else { more(&self.core, &self.name) }
    }

    async fn process(&self, queued_job: QueuedJob<DeliveryJob>, open: &mut Open) -> Step {
        let began = Instant::now();
        let job = queued_job.job;
        if !job.lease.is_valid() {
            return Step::Next;
        }
        if self.core.shutdown.is_draining() {
            job.settle_all(began, &job::not_tried(1, "the server is shutting down")).await;
            return Step::stopping();
        }
        if let Some(verdict) = deadline_exceeded(&job) {
            job.settle_all(began, &verdict).await;
            return Step::Next;
        }
        let mut attempt = Attempt { began, tried: HostResults::default(), is_bulk: queued_job.is_bulk };
        // REQUIRETLS needs its own check of the server, not the one of an earlier connection.
        let reused = if job.requires_tls() { None } else { open.take().filter(OpenSession::is_reusable) };
        let Some(mut reused) = reused else { return self.connect_and_send(job, attempt, open).await };
        let job = match self.send_all(&mut *reused.session, job, &mut attempt).await {
            SendResult::Settled(taken) => return after_host(reused, taken, open).await,
            SendResult::Interrupted => return Step::stopping(),
            SendResult::Stale(job) | SendResult::Again(job) | SendResult::TryNextHost(job, Left::Lost) => job,
            SendResult::TryNextHost(job, left) => {
                attempt.tried.reached = true;
                attempt.tried.finish_host(reused.session.name(), left);
                job
            }
        };
        keep(reused, open).await;
        self.connect_and_send(job, attempt, open).await
    }

    /// Looks up the destination's hosts and tries them in order.
    async fn connect_and_send(&self, mut job: DeliveryJob, mut attempt: Attempt, open: &mut Open) -> Step {
        let shutdown = &self.core.shutdown;
        let hops = match unless_stopped(shutdown, &job.lease, self.route(&job)).await {
            Some(Ok(hops)) => hops,
            // The reply of the connected host counts.
            Some(Err(_)) if attempt.tried.reached => Vec::new(),
            Some(Err(failure)) => return self.no_route(job, &failure, attempt.began).await,
            None => {
                job.stopped(attempt.began).await;
                return Step::stopping();
            }
        };
        let mut hops: VecDeque<(usize, Hop)> = hops.into_iter().enumerate().collect();
        while let Some((order, hop)) = hops.pop_front() {
            if !attempt.tried.wants(&hop.name) {
                continue;
            }
            let Some(hop) = with_requirements(hop, &job, &mut attempt.tried) else { continue };
            let mut session = match unless_stopped(shutdown, &job.lease, self.open(&hop, job.handle.group)).await {
                Some(Ok(session)) => session,
                Some(Err(verdict)) => {
                    attempt.tried.is_specific |= job.requires_tls() && verdict.outcome == Outcome::TemporaryTls;
                    attempt.tried.record_unopened(&job.recipients, &hop.name, &verdict);
                    continue;
                }
                None => {
                    job.stopped(attempt.began).await;
                    return Step::stopping();
                }
            };
            attempt.tried.reached = true;
            let sent = self.send_all(&mut *session, job, &mut attempt).await;
            let session = OpenSession { session, order };
            job = match sent {
                SendResult::Settled(taken) => return after_host(session, taken, open).await,
                SendResult::Interrupted => return Step::stopping(),
                SendResult::TryNextHost(job, Left::Lost) => {
                    let others = at_other_addresses(hop, &*session.session, attempt.began);
                    others.into_iter().for_each(|hop| hops.push_front((order, hop)));
                    job
                }
                SendResult::TryNextHost(job, left) => {
                    attempt.tried.finish_host(&hop.name, left);
                    job
                }
                SendResult::Stale(job) | SendResult::Again(job) => job,
            };
            keep(session, open).await;
        }
        self.finish(job, attempt, open.is_some()).await
    }

    /// Records the results after the last host.
    async fn finish(&self, job: DeliveryJob, attempt: Attempt, is_open: bool) -> Step {
        if !attempt.tried.reached && !attempt.tried.is_specific {
            return self.no_host(job, attempt).await;
        }
        settle_tried(job, &attempt).await;
        if is_open || attempt.tried.is_specific { Step::Next } else { Step::lost() }
    }

    fn route<'a>(&'a self, job: &DeliveryJob) -> BoxFuture<'a, Result<Vec<Hop>, RouteFailure>> {
        let network = &self.core.network;
        let fresh = job.was_no_such_domain();
        match self.name.strip_prefix(TLS_OPTIONAL_PREFIX) {
            Some(destination) => network.route_without_policy(destination, fresh),
            None => network.route(&self.name, fresh),
        }
    }

    /// Opens an SMTP session for a message of this group.
    async fn open(&self, hop: &Hop, group: GroupId) -> Result<Box<dyn SmtpSession>, Verdict> {
        let opened = self.open_in_time(hop).await;
        metric::opened(opened.is_ok());
        match opened {
            Ok(session) => {
                self.core.record_sign(&self.name, Sign::Response);
                Ok(session)
            }
            Err(failure) => Err(self.postponed(group, self.classify(failure))),
        }
    }

    /// Opens an SMTP session. While it takes long, its connection slot is free for another one.
    async fn open_in_time(&self, hop: &Hop) -> Result<Box<dyn SmtpSession>, OpenFailure> {
        let mut opening = self.core.network.open(hop);
        if let Ok(opened) = timeout(SLOW, &mut opening).await {
            return opened;
        }
        let Some(_slow) = Slow::begin(&self.core, &self.name) else { return opening.await };
        opening.await
    }

    /// Turns a failure into a verdict. While the uplink is down, a silent host is a local error.
    fn classify(&self, failure: OpenFailure) -> Verdict {
        let sign = Sign::of(&failure);
        self.core.record_sign(&self.name, sign);
        let mut verdict = Verdict::from(failure);
        if verdict.outcome == Outcome::TemporaryConnection && sign == Sign::Silence && self.core.is_uplink_down() {
            verdict.outcome = Outcome::NotTried { again_after: UPLINK_SECONDS };
        }
        verdict
    }

    /// Marks a reply that names greylisting or a rate limit: it uses up no retry. Queues of a lower level do not limit
    /// how often that may happen, so it counts there.
    pub(crate) fn postponed(&self, group: GroupId, verdict: Verdict) -> Verdict {
        let is_reply = verdict.answer_is_remote
            && matches!(verdict.outcome, Outcome::TemporaryAnswer | Outcome::TemporaryConnection);
        let is_limited = || self.core.client.store().level(group) >= Level::DELIVERY_TIME;
        if is_reply && is_postponement(verdict.status, &verdict.answer) && is_limited() {
            return Verdict { outcome: Outcome::NotTried { again_after: POSTPONED_SECONDS }, ..verdict };
        }
        verdict
    }

    async fn no_route(&self, job: DeliveryJob, failure: &RouteFailure, began: Instant) -> Step {
        metric::no_route(failure);
        if let RouteFailure::NoRoute(why) = failure {
            tracing::error!(
                destination = %self.name,
                why,
                "route not configured on this node, mail stays queued; add the route to node.toml or change the \
                 destination"
            );
        }
        let verdict = job::local_verdict(failure.outcome(), failure.status(), failure.to_string());
        job.settle_failure(began, &verdict).await;
        Step::End(SessionEnd::SettleWaiting, verdict)
    }

    /// Handles the case that no host could be reached. If other connections to the destination are open, it merely
    /// limits their number, and the message is left to them.
    async fn no_host(&self, job: DeliveryJob, attempt: Attempt) -> Step {
        let recipients = job.recipients.len();
        let queued_job = QueuedJob { job, recipients, is_bulk: attempt.is_bulk };
        let Some(QueuedJob { job, .. }) = self.core.scheduler.lock().leave_to_others(&self.name, queued_job) else {
            return Step::lost();
        };
        let verdict = attempt.tried.shared(&job.recipients);
        settle_tried(job, &attempt).await;
        let answer = match verdict.is_postponed() {
            true => verdict.answer,
            false => format!("destination unreachable a moment ago: {}", verdict.answer),
        };
        let shared = Verdict { answer, ..verdict };
        Step::End(SessionEnd::Unreachable(shared.clone()), shared)
    }
}

/// Records the result that counts for each recipient. If all failed because of TLS, the message may be sent without it.
async fn settle_tried(job: DeliveryJob, attempt: &Attempt) {
    let results: Vec<Verdict> = job.recipients.iter().map(|taken| attempt.tried.result(taken.place)).collect();
    let is_tls = |verdict: &Verdict| verdict.outcome == Outcome::TemporaryTls;
    if let Some(first) = results.first().filter(|_| results.iter().all(is_tls)) {
        return job.settle_failure(attempt.began, first).await;
    }
    job.settle(attempt.began, results.into_iter().map(Some).collect()).await.done();
}

/// The host with the TLS requirements of the message; `None` if it cannot meet them.
fn with_requirements(hop: Hop, job: &DeliveryJob, tried: &mut HostResults) -> Option<Hop> {
    if !job.requires_tls() {
        return Some(hop);
    }
    let name = hop.name.clone();
    let hop = hop.requiring_tls();
    if hop.is_none() {
        tried.is_specific = true;
        tried.record_all(&job.recipients, &unproven(&name));
    }
    hop
}

/// The host with the addresses that were not tried before its connection was lost; `None` if there are none, or if the
/// attempt has taken too long.
fn at_other_addresses(hop: Hop, session: &dyn SmtpSession, began: Instant) -> Option<Hop> {
    let addresses = session.other_addresses().to_vec();
    let has_time = began.elapsed() < OTHER_ADDRESSES_WITHIN;
    (has_time && !addresses.is_empty()).then_some(Hop { addresses, ..hop })
}

async fn after_host(session: OpenSession, taken: bool, open: &mut Open) -> Step {
    let is_reusable = keep(session, open).await;
    // A connection that has reached its message limit was not lost.
    if is_reusable || taken { Step::Next } else { Step::lost() }
}

/// A slow connection, which does not count against the connection limit while this value lives.
struct Slow<'a>(&'a Core);

impl<'a> Slow<'a> {
    fn begin(core: &'a Core, name: &Arc<str>) -> Option<Self> {
        let counts_no_more = core.scheduler.lock().slow(Instant::now(), name);
        core.work.notify_one();
        counts_no_more.then_some(Self(core))
    }
}

impl Drop for Slow<'_> {
    fn drop(&mut self) {
        self.0.scheduler.lock().awake();
    }
}

/// RFC 8689 2: the host name comes from an unsigned DNS answer.
fn unproven(host: &str) -> Verdict {
    let answer = format!("REQUIRETLS: neither DNSSEC nor MTA-STS confirms {host} as a mail server of the destination");
    job::local_verdict(Outcome::Permanent, (5, 7, 10), answer)
}

/// RFC 2852 4.1.4: with mode R, a message is returned after its deadline.
pub(crate) fn deadline_exceeded(job: &DeliveryJob) -> Option<Verdict> {
    let by = job.head.view.options.deliver_by.filter(|by| by.or_return && job.core.now() >= by.by)?;
    let late_seconds = job.core.now().millis_since(by.by) / 1000;
    let answer = format!("delivery deadline (DELIVERBY) exceeded by {late_seconds} s");
    Some(job::local_verdict(Outcome::Permanent, (5, 4, 7), answer))
}
