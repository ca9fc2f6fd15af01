//! Timers of a group's queue: DSNs, probes of unreachable destinations, expired leases, and deletion of old items.
//!
//! A timer stays due until its action is committed, so only running timers are remembered here. A failed timer is
//! retried after a pause. Several workers may run the same timer, because the queue accepts each DSN only once.
//!
//! Each kind has its own limit, so that slow probes or failing DSNs do not delay the takeover of an expired lease.
//! After it has run, a timer pauses for a moment in any case: the queue uses the group's clock, and a worker whose
//! clock is ahead would otherwise run the same timer in a loop.

use std::{sync::Arc, time::Duration};

use securanet_gateway::model::{
    StoreError, UnixMillis,
    outbound::{OutboundCommand, Timer},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{Core, bounce, queue::Queue, unwanted};
use crate::metric;

/// Pause after a failed timer.
const PAUSE: Duration = Duration::from_secs(5);
/// Pause before the same timer runs again.
const REST: Duration = Duration::from_secs(1);
/// The same for spam that the quarantine cannot take. That may last for days, and each attempt copies the message.
const FULL_QUARANTINE_REST: Duration = Duration::from_secs(300);
/// Timers in one query; the queue's own limit.
const ROWS_MAX: usize = 1000;

/// A kind of timer with its own limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TimerKind {
    /// Leases and deletion: only commits.
    Queue,
    /// DSNs: access to the directory group and the store, and a commit.
    Report,
    /// Probes: network access, for up to half a minute each.
    Probe,
}

impl TimerKind {
    const ALL: [Self; 3] = [Self::Queue, Self::Report, Self::Probe];

    const fn of(timer: &Timer) -> Self {
        match timer {
            Timer::Lease { .. } | Timer::Forget => Self::Queue,
            Timer::End { .. } | Timer::Delay { .. } => Self::Report,
            Timer::Probe { .. } => Self::Probe,
        }
    }

    /// Timers of this kind that run at the same time in a group.
    const fn at_once_max(self) -> usize {
        match self {
            Self::Queue => 8,
            Self::Report | Self::Probe => 32,
        }
    }
}

/// The timers of one group.
pub(crate) struct Timers {
    core: Arc<Core>,
    queue: Queue,
    under_way: Vec<Timer>,
    /// Timers that have run recently, each with the end of its pause.
    resting: Vec<(Instant, Timer)>,
    /// An expired lease was taken over since the last check.
    took_over: bool,
    tasks: JoinSet<Fired>,
}

/// The result of a timer.
struct Fired {
    timer: Timer,
    is_done: bool,
    /// The pause before it runs again, in which it does not count against the limit of its kind.
    rest: Duration,
}

impl Timers {
    pub(crate) fn new(core: Arc<Core>, queue: Queue) -> Self {
        Self { core, queue, under_way: Vec::new(), resting: Vec::new(), took_over: false, tasks: JoinSet::new() }
    }

    /// Whether one of the kinds has reached its limit.
    pub(crate) fn is_busy(&self) -> bool {
        TimerKind::ALL.into_iter().any(|kind| self.is_full(kind))
    }

    fn is_full(&self, kind: TimerKind) -> bool {
        self.under_way.iter().filter(|timer| TimerKind::of(timer) == kind).count() >= kind.at_once_max()
    }

    /// Starts the due timers that are neither running nor pausing.
    pub(crate) async fn begin(&mut self, now: UnixMillis) -> Result<(), StoreError> {
        while let Some(ended) = self.tasks.try_join_next() {
            self.end(ended);
        }
        self.resting.retain(|(until, _)| Instant::now() < *until);
        // Running and pausing timers may still be due, so the query asks for enough additional ones of each kind.
        let known: usize =
            TimerKind::ALL.into_iter().map(TimerKind::at_once_max).sum::<usize>() * 4 + self.resting.len() * 2;
        let rows_max = u32::try_from(known.min(ROWS_MAX)).unwrap_or(u32::MAX);
        for timer in self.queue.timers(now, rows_max).await? {
            let is_known = self.under_way.contains(&timer) || self.resting.iter().any(|(_, rests)| *rests == timer);
            if is_known || self.is_full(TimerKind::of(&timer)) {
                continue;
            }
            self.under_way.push(timer.clone());
            let core = self.core.clone();
            let queue = self.queue.clone();
            self.tasks.spawn(async move {
                let fired = fire(&core, &queue, &timer).await;
                let mut rest = REST;
                if let Err(error) = &fired {
                    tracing::warn!(group = %queue.group(), ?timer, %error, "outbound queue timer failed, retrying");
                    if *error == unwanted::quarantine_full() {
                        rest = FULL_QUARANTINE_REST;
                    } else {
                        sleep(PAUSE).await;
                    }
                }
                Fired { timer, is_done: fired.is_ok(), rest }
            });
        }
        Ok(())
    }

    /// Resolves when a timer has ended.
    pub(crate) async fn ended(&mut self) {
        match self.tasks.join_next().await {
            Some(ended) => self.end(ended),
            None => std::future::pending().await,
        }
    }

    /// Whether an expired lease was taken over since the last call.
    pub(crate) const fn have_taken_over(&mut self) -> bool {
        std::mem::replace(&mut self.took_over, false)
    }

    fn end(&mut self, ended: Result<Fired, tokio::task::JoinError>) {
        match ended {
            Ok(Fired { timer, is_done, rest }) => {
                self.took_over |= is_done && matches!(timer, Timer::Lease { .. });
                self.under_way.retain(|under_way| *under_way != timer);
                self.resting.push((Instant::now() + rest, timer));
            }
            Err(error) => {
                metric::task_panicked("timer");
                // The failed timer is unknown, so all of them are started again.
                tracing::error!(
                    group = %self.queue.group(),
                    %error,
                    "outbound queue timer panicked, all timers restarted; please report this bug"
                );
                self.tasks.abort_all();
                self.under_way.clear();
            }
        }
    }

    /// Interrupts the running timers. They are still due.
    pub(crate) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }
}

async fn fire(core: &Core, queue: &Queue, timer: &Timer) -> Result<(), StoreError> {
    match timer {
        Timer::End { item } => bounce::report_results(core, queue, *item).await,
        Timer::Delay { item } => bounce::report_delays(core, queue, *item).await,
        Timer::Probe { destination } => core.probe(queue, destination).await,
        Timer::Lease { epoch } => {
            queue.execute_all(OutboundCommand::RequeueExpired { epoch: *epoch }).await?;
            metric::took_over();
            Ok(())
        }
        Timer::Forget => queue.execute_all(OutboundCommand::Forget).await.map(drop),
    }
}
