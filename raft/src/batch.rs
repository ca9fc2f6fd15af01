//! Gathers the requests of one group into proposals.
//!
//! Requests gather while a proposal is being written; when another one may be in flight, all of them share it. So a
//! group with a single client commits each request by itself, and a busy one shares entries, fsyncs and wake-ups,
//! without any timer. Each request is encoded by the task that submits it, so that the serial part only joins bytes.
//! While the node is busy, the batchers of all its groups also wait for each other ([`pacer`]).
//!
//! Limits: number and bytes of waiting requests (beyond: `Busy`), proposals in flight; requests, bytes and rows of a
//! proposal. A request whose caller stops waiting (at its deadline) before it is proposed is not proposed at all.

mod pacer;

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use openraft::errors::ClientWriteError;
pub(crate) use pacer::Pacer;
use parking_lot::Mutex;
use securanet_model::{Execute, GroupId, Reply, StoreError, UnixMillis, record, request::Proposal};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use crate::{
    group::{GroupRaft, not_leader},
    metric::Commits,
    settings::BatchBounds,
    stamp::Stamp,
    types::{Callback, Proposed, TypeConfig},
};

/// Interval at which the batcher checks whether there is a valid time stamp: a fraction of a round trip between sites.
const STAMP_PAUSE: Duration = Duration::from_millis(10);

/// The result of a request: its replies and the index at which it was applied.
pub(crate) type Outcome = Result<(Vec<Reply>, u64), StoreError>;
/// openraft's result of a proposal.
type Written = openraft::raft::ClientWriteResult<TypeConfig>;

/// Gathers requests.
pub(crate) struct Batcher {
    group: GroupId,
    bounds: BatchBounds,
    queue: Mutex<Queue>,
    /// There may be something to propose.
    wake: Notify,
    /// Nothing waits and nothing is in flight.
    idle: Notify,
    commits: Commits,
    pacer: Arc<Pacer>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    in_flight: usize,
    closed: bool,
}

impl Queue {
    /// Drops the requests whose callers have stopped waiting.
    fn drop_abandoned(&mut self) {
        self.waiting.retain(|waiting| !waiting.answer.is_closed());
        self.waiting_bytes = self.waiting.iter().map(|waiting| waiting.encoded.len()).sum();
    }
}

struct Waiting {
    request: Execute,
    /// The request as it is encoded in a proposal's record.
    encoded: Vec<u8>,
    /// The most rows that applying it touches.
    rows: u64,
    answer: oneshot::Sender<Outcome>,
}

/// The callers that wait for one proposal.
struct Waiters {
    answers: Vec<oneshot::Sender<Outcome>>,
    since: Instant,
}

impl Batcher {
    pub(crate) fn new(group: GroupId, bounds: BatchBounds, pacer: Arc<Pacer>) -> Self {
        let queue = Mutex::default();
        let commits = Commits::of(group);
        Self { group, bounds, queue, wake: Notify::new(), idle: Notify::new(), commits, pacer }
    }

    /// The pacer of the node, which counts the pending requests of all groups.
    pub(crate) fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    /// Queues a request that touches at most this many rows.
    ///
    /// # Errors
    /// [`StoreError::Busy`] when too much waits, [`StoreError::Draining`] after [`Batcher::close`],
    /// [`StoreError::Internal`] when the request cannot be encoded.
    pub(crate) fn submit(&self, request: Execute, rows: u64) -> Result<oneshot::Receiver<Outcome>, StoreError> {
        let encoded = encode(&request)?;
        let (answer, outcome) = oneshot::channel();
        let mut queue = self.queue.lock();
        if queue.closed {
            return Err(StoreError::Draining);
        }
        let bytes = queue.waiting_bytes + encoded.len();
        let full = queue.waiting.len() >= self.bounds.waiting_requests_max || bytes > self.bounds.waiting_bytes_max;
        if full && !queue.waiting.is_empty() {
            return Err(StoreError::Busy);
        }
        queue.waiting_bytes = bytes;
        queue.waiting.push_back(Waiting { request, encoded, rows, answer });
        if queue.in_flight < self.bounds.proposals_in_flight {
            self.wake.notify_one();
        }
        Ok(outcome)
    }

    /// Requests that wait, and proposals in flight.
    pub(crate) fn depth(&self) -> (usize, usize) {
        let queue = self.queue.lock();
        (queue.waiting.len(), queue.in_flight)
    }

    /// Proposes the waiting requests until the batcher is closed and empty. Without a valid time stamp, requests wait
    /// if there will be one soon; otherwise they are refused, because another node is to lead.
    pub(crate) async fn run(self: Arc<Self>, raft: GroupRaft, stamp: impl Fn() -> Stamp) {
        while let Some((proposed, waiters)) = self.next(&stamp).await {
            let batcher = self.clone();
            let callback = Callback::new(move |written| batcher.finish(waiters, written));
            // An error means that openraft has stopped; it has dropped the callback, which notified the waiters.
            if let Err(error) = raft.client_write_ff(proposed, Some(callback)).await {
                tracing::debug!(group = %self.group, %error, "proposal refused");
            }
        }
    }

    async fn next(&self, stamp: &impl Fn() -> Stamp) -> Option<(Proposed, Waiters)> {
        loop {
            if self.can_gather() {
                self.pacer.gather().await;
            }
            let waits_for_stamp = {
                let mut queue = self.queue.lock();
                let stamp = stamp();
                match stamp {
                    Stamp::Now(now) => {
                        if let Some(batch) = self.take(&mut queue, now) {
                            return Some(batch);
                        }
                    }
                    Stamp::Soon => queue.drop_abandoned(),
                    Stamp::Never => self.refuse_all(&mut queue),
                }
                if queue.closed && queue.waiting.is_empty() {
                    self.idle.notify_waiters();
                    return None;
                }
                stamp == Stamp::Soon && !queue.waiting.is_empty()
            };
            // A permit is stored when the wake-up comes before we wait.
            let woken = self.wake.notified();
            if waits_for_stamp {
                let _ = timeout(STAMP_PAUSE, woken).await;
            } else {
                woken.await;
            }
        }
    }

    /// Whether a proposal is due that has room for more requests.
    fn can_gather(&self) -> bool {
        let queue = self.queue.lock();
        let is_due = !queue.waiting.is_empty() && queue.in_flight < self.bounds.proposals_in_flight;
        let has_room = queue.waiting.len() < self.bounds.requests_max
            && queue.waiting_bytes < self.bounds.bytes_max
            && queue.waiting.iter().map(|waiting| waiting.rows).fold(0, u64::saturating_add) < self.bounds.rows_max;
        is_due && has_room && !queue.closed
    }

    /// Takes the waiting requests as one proposal, if another one may be in flight.
    fn take(&self, queue: &mut Queue, now: UnixMillis) -> Option<(Proposed, Waiters)> {
        if queue.in_flight >= self.bounds.proposals_in_flight {
            return None;
        }
        let mut requests = Vec::new();
        let mut encoded = Vec::new();
        let mut answers = Vec::new();
        let mut bytes = 0;
        let mut rows = 0_u64;
        while let Some(front) = queue.waiting.front() {
            let full = requests.len() >= self.bounds.requests_max
                || bytes + front.encoded.len() > self.bounds.bytes_max
                || rows.saturating_add(front.rows) > self.bounds.rows_max;
            if full && !requests.is_empty() {
                break;
            }
            let Some(next) = queue.waiting.pop_front() else { break };
            queue.waiting_bytes -= next.encoded.len();
            if next.answer.is_closed() {
                continue;
            }
            bytes += next.encoded.len();
            rows = rows.saturating_add(next.rows);
            requests.push(next.request);
            encoded.push(next.encoded);
            answers.push(next.answer);
        }
        if requests.is_empty() {
            return None;
        }
        queue.in_flight += 1;
        let record = join(now, &encoded, bytes);
        let proposed = Proposed::new(Proposal { stamp: now, requests }, record);
        Some((proposed, Waiters { answers, since: Instant::now() }))
    }

    fn refuse_all(&self, queue: &mut Queue) {
        queue.waiting_bytes = 0;
        for waiting in queue.waiting.drain(..) {
            drop(waiting.answer.send(Err(StoreError::NotLeader { leader: None })));
        }
        self.idle.notify_waiters();
    }

    /// Ends a proposal: notifies its waiters and makes room for the next.
    fn finish(&self, waiters: Waiters, written: Option<Written>) {
        self.commits.committed(waiters.answers.len(), waiters.since.elapsed());
        match written {
            Some(Ok(response)) => {
                let index = response.log_id.index;
                let mut replies = response.data.0.into_iter();
                for answer in waiters.answers {
                    let outcome = replies.next().map(|replies| (replies, index));
                    let missing = || StoreError::Internal("the engine returned no reply".to_owned());
                    // A waiter whose deadline has passed is gone; its request is applied all the same.
                    drop(answer.send(outcome.ok_or_else(missing)));
                }
            }
            refused => {
                let error = self.unavailable(refused.and_then(Result::err));
                waiters.answers.into_iter().for_each(|answer| drop(answer.send(Err(error.clone()))));
            }
        }
        let mut queue = self.queue.lock();
        queue.in_flight -= 1;
        if !queue.waiting.is_empty() || queue.closed {
            self.wake.notify_one();
            self.idle.notify_waiters();
        }
    }

    fn unavailable(&self, error: Option<ClientWriteError<TypeConfig>>) -> StoreError {
        let group = self.group;
        StoreError::Unavailable(match error {
            None => format!("group {group} has stopped"),
            Some(ClientWriteError::ForwardToLeader(forward)) => return not_leader(&forward),
            Some(error) => format!("group {group}: {error}"),
        })
    }

    /// Accepts no more requests; those that wait are still proposed.
    pub(crate) fn close(&self) {
        self.queue.lock().closed = true;
        self.wake.notify_one();
    }

    /// Whether it accepts no more requests.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Completes when a closed batcher has nothing waiting and nothing in flight.
    pub(crate) async fn drained(&self) {
        loop {
            let idle = self.idle.notified();
            tokio::pin!(idle);
            idle.as_mut().enable();
            if self.depth() == (0, 0) {
                return;
            }
            idle.await;
        }
    }
}

fn encode(request: &Execute) -> Result<Vec<u8>, StoreError> {
    postcard::to_extend(request, Vec::with_capacity(256)).map_err(|error| StoreError::Internal(error.to_string()))
}

/// The record of a proposal, joined from its encoded requests: the same as `record::encode` returns. postcard writes
/// the fields of a struct and the elements of a sequence one after another, the sequence's length first.
fn join(stamp: UnixMillis, requests: &[Vec<u8>], bytes: usize) -> Bytes {
    let mut record = Vec::with_capacity(bytes + 24);
    record.push(record::VERSION);
    varint(stamp.get(), &mut record);
    varint(requests.len() as u64, &mut record);
    requests.iter().for_each(|request| record.extend_from_slice(request));
    record.into()
}

/// postcard's unsigned integer: seven bits a byte, low ones first.
fn varint(mut value: u64, into: &mut Vec<u8>) {
    while value >= 0x80 {
        into.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    into.push(value as u8);
}

#[cfg(test)]
mod tests {
    use securanet_model::{Command, RequestId, delivery::QueueCommand};

    use super::*;

    fn request(number: u8) -> Execute {
        let settle = QueueCommand::Settle { target: GroupId::new(3), sequence: 1 << 40, refused: Vec::new() };
        Execute {
            group: GroupId::new(1),
            request: RequestId::new([number; 16]),
            deadline: UnixMillis::new(u64::MAX),
            commands: vec![Command::Queue(settle); usize::from(number) % 3],
        }
    }

    #[test]
    fn joined_requests_are_the_record_of_their_proposal() {
        for (stamp, count) in [(0, 0), (127, 1), (128, 2), (1_700_000_000_000, 127), (u64::MAX, 200)] {
            let stamp = UnixMillis::new(stamp);
            let requests: Vec<_> = (0..count).map(request).collect();
            let encoded: Vec<_> = requests.iter().map(|request| encode(request).unwrap()).collect();
            let bytes = encoded.iter().map(Vec::len).sum();
            let expected = record::encode(&Proposal { stamp, requests });
            assert_eq!(join(stamp, &encoded, bytes), expected, "{count} requests");
        }
    }

    fn take(batcher: &Batcher) -> Option<(Proposed, Waiters)> {
        batcher.take(&mut batcher.queue.lock(), UnixMillis::new(1))
    }

    fn batcher(bounds: BatchBounds) -> Batcher {
        Batcher::new(GroupId::new(1), bounds, Arc::default())
    }

    #[test]
    fn proposal_takes_all_waiting_requests_within_its_limits() {
        let batcher = batcher(BatchBounds { proposals_in_flight: 2, requests_max: 3, ..BatchBounds::default() });
        let answers: Vec<_> = (0..5).map(|n| batcher.submit(request(n), 1).unwrap()).collect();
        let sizes: Vec<_> = (0..3).map(|_| take(&batcher).map(|(_, waiters)| waiters.answers.len())).collect();
        assert_eq!(sizes, [Some(3), Some(2), None]);
        assert_eq!(batcher.depth(), (0, 2));
        drop(answers);
    }

    #[test]
    fn only_a_due_proposal_with_room_waits_for_a_round() {
        let can_gather = |bounds: BatchBounds| {
            let batcher = batcher(bounds);
            assert!(!batcher.can_gather(), "nothing waits");
            let _answers = [1, 2].map(|number| batcher.submit(request(number), 10).unwrap());
            batcher.can_gather()
        };
        let bounds = BatchBounds::default();
        assert!(can_gather(bounds));
        assert!(!can_gather(BatchBounds { requests_max: 2, ..bounds }));
        assert!(!can_gather(BatchBounds { bytes_max: 10, ..bounds }));
        assert!(!can_gather(BatchBounds { rows_max: 20, ..bounds }));
        assert!(!can_gather(BatchBounds { proposals_in_flight: 0, ..bounds }));
    }

    #[tokio::test]
    async fn requests_that_arrive_during_a_round_share_its_proposal() {
        let batcher = batcher(BatchBounds::default());
        batcher.pacer.stay_busy();
        let stamp = || Stamp::Now(UnixMillis::new(1));
        let _first = batcher.submit(request(1), 1).unwrap();
        let mut next = Box::pin(batcher.next(&stamp));
        assert!(futures::poll!(next.as_mut()).is_pending());
        let _second = batcher.submit(request(2), 1).unwrap();
        assert_eq!(next.await.unwrap().1.answers.len(), 2);
    }

    #[test]
    fn request_larger_than_a_proposal_is_proposed_alone() {
        let batcher = batcher(BatchBounds { bytes_max: 10, proposals_in_flight: 9, ..BatchBounds::default() });
        let _answers: Vec<_> = (0..3).map(|n| batcher.submit(request(n), 1).unwrap()).collect();
        assert_eq!(take(&batcher).map(|(_, waiters)| waiters.answers.len()), Some(1));
    }

    #[test]
    fn requests_with_many_rows_do_not_share_a_proposal() {
        let batcher = batcher(BatchBounds { rows_max: 100, proposals_in_flight: 9, ..BatchBounds::default() });
        let _answers: Vec<_> =
            [60, 40, 1, 500, 1].into_iter().map(|rows| batcher.submit(request(1), rows).unwrap()).collect();
        let sizes: Vec<_> = (0..5).map(|_| take(&batcher).map(|(_, waiters)| waiters.answers.len())).collect();
        assert_eq!(sizes, [Some(2), Some(1), Some(1), Some(1), None]);
    }

    #[test]
    fn request_without_a_waiting_caller_is_not_proposed() {
        let batcher = batcher(BatchBounds::default());
        drop(batcher.submit(request(1), 1).unwrap());
        assert!(take(&batcher).is_none());
        assert_eq!(batcher.depth(), (0, 0));
        assert_eq!(batcher.queue.lock().waiting_bytes, 0);
    }

    #[test]
    fn dropped_proposal_notifies_its_waiters_and_makes_room() {
        let batcher = batcher(BatchBounds { proposals_in_flight: 1, ..BatchBounds::default() });
        let mut answer = batcher.submit(request(1), 1).unwrap();
        let (_, waiters) = take(&batcher).unwrap();
        batcher.finish(waiters, None);
        assert!(matches!(answer.try_recv().unwrap(), Err(StoreError::Unavailable(_))));
        assert_eq!(batcher.depth(), (0, 0));
    }

    #[tokio::test]
    async fn requests_without_a_time_stamp_are_refused_and_later_ones_proposed() {
        use futures::FutureExt;
        let batcher = batcher(BatchBounds::default());
        let mut turned_away = batcher.submit(request(1), 1).unwrap();
        assert!(batcher.next(&|| Stamp::Never).now_or_never().is_none());
        assert_eq!(turned_away.try_recv().unwrap(), Err(StoreError::NotLeader { leader: None }));
        assert_eq!((batcher.depth(), batcher.queue.lock().waiting_bytes), ((0, 0), 0));
        let _proposed = batcher.submit(request(1), 1).unwrap();
        drop(batcher.submit(request(1), 1).unwrap());
        assert!(batcher.next(&|| Stamp::Soon).now_or_never().is_none());
        assert_eq!(batcher.depth(), (1, 0), "a dropped request has gone");
        let (proposed, _) = batcher.next(&|| Stamp::Now(UnixMillis::new(7))).now_or_never().unwrap().unwrap();
        assert_eq!(proposed.proposal().unwrap().stamp, UnixMillis::new(7));
    }

    #[test]
    fn closed_batcher_accepts_no_requests() {
        let batcher = batcher(BatchBounds::default());
        batcher.close();
        assert_eq!(batcher.submit(request(1), 1).err(), Some(StoreError::Draining));
    }
}
