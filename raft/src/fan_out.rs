//! Delivers mail for several groups: one worker in each group that has a queue.
//!
//! A message for several groups is one item in one queue group, which acknowledges it. This worker reads the pending
//! items, executes each delivery at its target group under the delivery's key, and settles the key with the target's
//! result, whether success or refusal. Until it has a result it retries, without limit, with the same key: the target
//! applies a key once. Within a request's deadline it also repeats the same request, so that a retry returns the result
//! of the first attempt if that one was lost.
//!
//! The worker is woken when an item is applied, and by a slow timer in case a wake-up was lost with a leader.
//! Deliveries in progress are limited per target, so that a target without quorum does not delay the others. Those
//! that wait for a moving account do not count. Nothing is stored in memory that the queue does not have.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_model::{
    Answer, Command, Execute, Freshness, GroupId, Query, Reply, RequestId, StoreError,
    account::AccountRefusal,
    delivery::{
        Deliver, DeliverReply, Delivered, DeliveryKey, PendingDelivery, QueueAnswer, QueueCommand, QueueQuery,
        QueueReply,
    },
    limits,
    moves::MoveReply,
};
use tokio::{
    sync::{Notify, watch},
    task::{JoinError, JoinSet},
    time::{sleep, timeout},
};

use crate::{Settings, metric, router::Router, runtime, settings::Clock};

/// Longest interval between two reads of the queue, in case a wake-up was lost.
const LOOK_AGAIN: Duration = Duration::from_secs(30);
/// The same after the queue could not be read: most causes are over within seconds.
const LOOK_AGAIN_SOON: Duration = Duration::from_secs(1);
/// Pause before the first retry of a delivery; doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause between retries: a group without quorum comes back within seconds, or takes minutes.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How far away the deadline of its requests is. The clock of the target's leader may be behind this node's, and it
/// refuses a deadline that is further away than the limit.
const DEADLINE_MILLIS: u64 = limits::REQUEST_DEADLINE_MILLIS_MAX - limits::COMMIT_TIMEOUT_MILLIS;
/// Most rows that one read of the queue requests.
const LOOK_ROWS_MAX: usize = 1000;
/// Deliveries that wait for moving accounts without counting for their target. Each retry is a log entry.
const WAITING_MAX: usize = 128;
/// The longest pause of such a delivery: an account is frozen for seconds at most.
const WAITING_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The worker of one queue group.
pub(crate) struct FanOut {
    deliveries: Deliveries,
    per_target_max: usize,
    draining: watch::Receiver<bool>,
    under_way: BTreeSet<DeliveryId>,
    tasks: JoinSet<DeliveryId>,
    /// Deliveries that have ended since the queue was last read.
    ended: usize,
}

/// The key of a delivery: target and sequence.
type DeliveryId = (GroupId, u64);

/// The context of a single delivery.
#[derive(Clone)]
struct Deliveries {
    queue: GroupId,
    router: Arc<Router>,
    clock: Clock,
    wake: Arc<Notify>,
    /// The deliveries in progress that have met a moving account.
    waiting: Arc<Mutex<BTreeSet<DeliveryId>>>,
}

impl FanOut {
    pub(crate) fn new(
        queue: GroupId,
        router: Arc<Router>,
        settings: &Settings,
        wake: Arc<Notify>,
        draining: watch::Receiver<bool>,
    ) -> Self {
        Self {
            deliveries: Deliveries { queue, router, clock: settings.clock.clone(), wake, waiting: Arc::default() },
            per_target_max: settings.fan_out_per_target_max,
            draining,
            under_way: BTreeSet::new(),
            tasks: JoinSet::new(),
            ended: 0,
        }
    }

    /// Works until the node drains; deliveries in progress are repeated after the next start.
    pub(crate) async fn run(mut self) {
        tokio::select! {
            () = self.deliveries.router.wait_ready(self.deliveries.queue) => {}
            _ = self.draining.wait_for(|draining| *draining) => return,
        }
        loop {
            let look_again = self.begin_more().await;
            if self.wait(look_again).await == Wait::Draining {
                return;
            }
        }
    }

    /// Waits until the queue should be read again.
    async fn wait(&mut self, look_again: Duration) -> Wait {
        loop {
            let idle = self.tasks.is_empty();
            let ended = tokio::select! {
                _ = self.draining.wait_for(|draining| *draining) => return Wait::Draining,
                () = self.deliveries.wake.notified() => return Wait::Look,
                () = sleep(look_again) => return Wait::Look,
                Some(ended) = self.tasks.join_next(), if !idle => ended,
            };
            self.end(ended);
            // Not after each delivery: a read also returns those in progress.
            if self.ended * 2 >= self.per_target_max || self.tasks.len() <= self.deliveries.waiting.lock().len() {
                return Wait::Look;
            }
        }
    }

    fn end(&mut self, ended: Result<DeliveryId, JoinError>) {
        self.ended += 1;
        match ended {
            Ok(delivery) => drop(self.under_way.remove(&delivery)),
            Err(error) => {
                // The failed delivery is not known, so all of them start again, under their keys.
                tracing::error!(
                    group = %self.deliveries.queue, %error,
                    "delivery task panicked, restarting all; report this bug"
                );
                self.tasks.abort_all();
                self.under_way.clear();
            }
        }
        self.deliveries.waiting.lock().retain(|delivery| self.under_way.contains(delivery));
    }

    /// Reads the queue and starts deliveries, up to the limit of each target; returns the longest time until the next
    /// read.
    async fn begin_more(&mut self) -> Duration {
        self.ended = 0;
        let queue = self.deliveries.queue;
        let router = &self.deliveries.router;
        // Any replica could read the queue; the leader alone delivers from it.
        if !router.leads(queue) {
            return LOOK_AGAIN;
        }
        let waiting = self.deliveries.waiting.lock().clone();
        // The result alternates between targets, so this is enough for each of them.
        let rows = ((self.per_target_max + waiting.len()) * router.groups_count()).min(LOOK_ROWS_MAX);
        let rows_max = u32::try_from(rows).unwrap_or(u32::MAX);
        let query = Query::Queue(QueueQuery::Pending { rows_max });
        let pending = match router.query(queue, query, Freshness::Now).await {
            Ok((Answer::Queue(QueueAnswer::Pending(pending)), _)) => pending,
            Ok((other, _)) => {
                tracing::error!(group = %queue, ?other, "unexpected reply from the engine; report this bug");
                return LOOK_AGAIN;
            }
            Err(error) => {
                tracing::debug!(group = %queue, %error, "queue read failed, retrying");
                return LOOK_AGAIN_SOON;
            }
        };
        for item in pending {
            let Some(key) = item.deliver.key else {
                tracing::error!(group = %queue, "pending delivery has no key and is skipped; report this bug");
                continue;
            };
            let to_target = self.under_way.range((item.target, 0)..=(item.target, u64::MAX));
            let to_target = to_target.filter(|delivery| !waiting.contains(*delivery)).count();
            if to_target < self.per_target_max && self.under_way.insert((item.target, key.sequence)) {
                let deliveries = self.deliveries.clone();
                self.tasks.spawn(async move { deliveries.deliver(item, key).await });
            }
        }
        LOOK_AGAIN
    }
}

/// Why waiting ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wait {
    Look,
    Draining,
}

impl Deliveries {
    /// Delivers one item and settles it; returns when the queue has recorded the result.
    async fn deliver(self, item: PendingDelivery, key: DeliveryKey) -> DeliveryId {
        let target = item.target;
        let reply =
            self.execute_until_answered(target, Command::Deliver(item.deliver.clone()), (target, key.sequence)).await;
        if matches!(reply, Reply::Deliver(DeliverReply::AlreadyApplied)) {
            metric::delivery_repeated(self.queue);
        }
        let refused = match outcome(&item.deliver, reply) {
            Ok(refused) => refused,
            Err(wrong) => {
                // Settling would lose the mail, and retrying at once would loop: the next read of the queue retries.
                let sequence = key.sequence;
                tracing::error!(
                    queue = %self.queue, %target, sequence, wrong,
                    "cross-shard delivery stuck, retrying; check the target group"
                );
                sleep(PAUSE_MAX).await;
                return (target, key.sequence);
            }
        };
        let settle = QueueCommand::Settle { target, sequence: key.sequence, refused };
        match self.execute_until_answered(self.queue, Command::Queue(settle), (target, key.sequence)).await {
            Reply::Queue(QueueReply::Settled) => {}
            other => {
                tracing::error!(queue = %self.queue, ?other, "unexpected reply to a settled delivery; report this bug")
            }
        }
        (target, key.sequence)
    }

    /// Executes one command until there is a reply, however long that takes.
    async fn execute_until_answered(&self, group: GroupId, command: Command, delivery: DeliveryId) -> Reply {
        let mut pause = PAUSE_MIN;
        let mut request = self.request(group, command);
        loop {
            let time_limit = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS);
            let tried = timeout(time_limit, self.router.execute_once(&request)).await;
            match tried {
                Ok(Ok((mut replies, _))) => match replies.pop() {
                    Some(Reply::Unknown) | None => {}
                    Some(Reply::Move(MoveReply::Wait)) => {
                        self.make_room(delivery);
                        pause = pause.min(WAITING_PAUSE_MAX);
                    }
                    Some(reply) => return reply,
                },
                Ok(Err(error)) => self.trace(group, &error),
                Err(_) => {}
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
            let left_millis = request.deadline.millis_since((self.clock)());
            if left_millis < limits::COMMIT_TIMEOUT_MILLIS
                && let Some(command) = request.commands.pop()
            {
                request = self.request(group, command);
            }
        }
    }

    /// Lets another delivery to the same target begin while this one waits.
    fn make_room(&self, delivery: DeliveryId) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX && waiting.insert(delivery) {
            self.wake.notify_one();
        }
    }

    fn request(&self, group: GroupId, command: Command) -> Execute {
        let deadline = (self.clock)().plus_millis(DEADLINE_MILLIS);
        let request = RequestId::new(runtime::fresh_id());
        Execute { group, request, deadline, commands: vec![command] }
    }

    fn trace(&self, group: GroupId, error: &StoreError) {
        match error {
            StoreError::Unavailable(_) | StoreError::Busy | StoreError::Draining | StoreError::NotLeader { .. } => {
                tracing::debug!(queue = %self.queue, %group, %error, "cross-shard delivery failed, retrying");
            }
            _ => {
                tracing::error!(
                    queue = %self.queue, %group, %error,
                    "cross-shard delivery refused, retrying; check the target group"
                )
            }
        }
    }
}

/// The recipients that the target refused, with their positions; an error when the delivery cannot be settled.
fn outcome(deliver: &Deliver, reply: Reply) -> Result<Vec<(u32, AccountRefusal)>, &'static str> {
    let Reply::Deliver(reply) = reply else { return Err("unexpected reply from the target") };
    match reply {
        DeliverReply::Outcomes(outcomes) if outcomes.len() == deliver.to.len() => {
            let refused = (0..).zip(outcomes).filter_map(|(position, delivered)| match delivered {
                Delivered::Refused(refusal) => Some((position, refusal)),
                Delivered::Stored { .. } | Delivered::Duplicate | Delivered::Redirected => None,
            });
            Ok(refused.collect())
        }
        DeliverReply::Outcomes(_) => Err("the reply does not match the recipients"),
        // An earlier attempt was applied, and no recipient was refused: the target repeats refusals.
        DeliverReply::AlreadyApplied => Ok(Vec::new()),
        // No queue assigns a sequence beyond the window of its own watermark, and the target's watermark is not below
        // that. So the key is below the target's watermark and was settled before; only a queue that was rebuilt from
        // an old replica sends it again.
        DeliverReply::KeyRefused if deliver.key.is_some_and(is_in_own_window) => Ok(Vec::new()),
        DeliverReply::KeyRefused => Err("the target refused the delivery key"),
    }
}

const fn is_in_own_window(key: DeliveryKey) -> bool {
    key.sequence.saturating_sub(key.settled_below) < limits::FANOUT_WINDOW_MAX
}

#[cfg(test)]
mod tests {
    use securanet_model::{
        content::{NewMessage, Sealed},
        delivery::QuotaRule,
    };

    use super::*;

    #[test]
    fn refused_key_is_settled_only_within_its_own_window() {
        let refused = |sequence| {
            let message = NewMessage {
                size_bytes: 1,
                recipe: Sealed::plain(1, Vec::new()),
                blobs: Vec::new(),
                summary: Sealed::plain(1, Vec::new()),
                thread_keys: Vec::new(),
                internal_date: None,
            };
            let key = Some(DeliveryKey { queue: GroupId::new(1), sequence, settled_below: 5 });
            let deliver = Deliver { key, message, to: Vec::new(), quota: QuotaRule::Admitted };
            outcome(&deliver, Reply::Deliver(DeliverReply::KeyRefused))
        };
        assert_eq!(refused(5), Ok(Vec::new()));
        assert_eq!(refused(4 + limits::FANOUT_WINDOW_MAX), Ok(Vec::new()));
        assert!(refused(5 + limits::FANOUT_WINDOW_MAX).is_err(), "beyond its window: it may not have been applied");
    }
}
