//! Reads at any replica with Raft's ReadIndex (Ongaro's thesis, section 6.4).
//!
//! The leader confirms that it still leads and returns an index; everything that was acknowledged before the request is
//! at or before it. A replica that has applied up to there answers by itself, and one that is still behind waits: it
//! never returns older data. The leader is confirmed by a majority that acknowledges requests from after the read began:
//! neither an earlier request nor a lease counts, so no clock is involved.
//!
//! Concurrent reads share round trips: a read joins a request that is not sent yet, but never one in flight, whose
//! index may be too old for it. Several requests may be in flight ([`REQUESTS_IN_FLIGHT_MAX`]), so that a read waits only a
//! fraction of a round trip until the next one is sent.

use std::{
    collections::BTreeSet,
    future::Future,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use openraft::{ReadPolicy, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use securanet_model::{Freshness, StoreError};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};

use crate::{
    boot_clock::BootInstant,
    group::{Group, GroupRaft},
    leader::{Leader, Pauses},
    network::QuorumAcks,
};

/// The most time that a read waits for a leader and for its replica to catch up. Longer than an election, shorter than
/// the timeout of a client.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Read index requests of a group in flight.
const REQUESTS_IN_FLIGHT_MAX: usize = 4;
/// A leader that does not respond within this time gets another request. It needs a round trip itself, and fails after
/// the upper election timeout.
const ASK_TIMEOUT: Duration = Duration::from_millis(1500);

/// The result of a request: the index, or why there is none.
type Answer = Result<u64, String>;
type ReadIndexRequest = Shared<BoxFuture<'static, Answer>>;

/// The read index requests of one group.
pub(crate) struct ReadIndexRequests {
    /// Not sent yet.
    next: Mutex<Option<ReadIndexRequest>>,
    in_flight: Semaphore,
}

impl ReadIndexRequests {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { next: Mutex::default(), in_flight: Semaphore::new(REQUESTS_IN_FLIGHT_MAX) })
    }

    /// Joins the request that waits to be sent, or makes one, which calls `send` in its turn. The waiting readers drive
    /// it: it is dropped when there are none left.
    fn ask<F>(self: &Arc<Self>, send: impl FnOnce() -> F + Send + 'static) -> ReadIndexRequest
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        let mut next = self.next.lock();
        let read_index_requests = Arc::downgrade(self);
        next.get_or_insert_with(|| Self::in_turn(read_index_requests, send).boxed().shared()).clone()
    }

    async fn in_turn<F: Future<Output = Answer> + Send>(
        read_index_requests: Weak<Self>,
        send: impl FnOnce() -> F,
    ) -> Answer {
        let gone = || "the group is closed".to_owned();
        let read_index_requests = read_index_requests.upgrade().ok_or_else(gone)?;
        let _turn = read_index_requests.in_flight.acquire().await.map_err(|_| gone())?;
        // From here on, new readers make a request of their own.
        drop(read_index_requests.next.lock().take());
        send().await
    }
}

impl Group {
    /// Waits until the state is as recent as a reader requires.
    ///
    /// On a group's only voter the applied state contains everything that was acknowledged, because a request is
    /// acknowledged after it is applied, and no other node can commit anything. It only has to replay first what it
    /// acknowledged before a restart.
    pub(crate) async fn catch_up(&self, freshness: Freshness) -> Result<(), StoreError> {
        let until = Instant::now() + CATCH_UP;
        let index = match freshness {
            Freshness::Any => return Ok(()),
            Freshness::Within(millis) if self.is_newer_than(Duration::from_millis(millis.into())) => return Ok(()),
            // An index of another group means nothing here.
            Freshness::AtLeast(token) if token.group == self.id() => token.index,
            _ => match self.read_index(until).await? {
                Some(index) => index,
                None => return Ok(()),
            },
        };
        let mut position = self.replica.watch_position();
        let reached = position.wait_for(|position| position.applied.is_some_and(|id| id.index >= index));
        match timeout_at(until, reached).await {
            Ok(reached) => reached.map(drop).map_err(|_| self.stopped()),
            Err(_) => Err(self.behind(index)),
        }
    }

    /// The index that this replica must have applied; none when it is the only voter, and has everything.
    async fn read_index(&self, until: Instant) -> Result<Option<u64>, StoreError> {
        let mut pauses = Pauses::default();
        loop {
            let asked = async {
                if self.is_alone() {
                    self.wait_ready().await;
                    return Ok(None);
                }
                self.request_once().await.map(Some)
            };
            let why = match timeout_at(until, asked).await {
                Ok(Ok(index)) => return Ok(index),
                Ok(Err(why)) => why,
                Err(_) => return Err(self.without_leader("no reply in time")),
            };
            if self.has_stopped() {
                return Err(self.stopped());
            }
            if timeout_at(until, pauses.wait(self)).await.is_err() {
                return Err(self.without_leader(&why));
            }
        }
    }

    /// Requests the read index from the leader, possibly together with other readers.
    pub(crate) async fn request_once(&self) -> Answer {
        if self.raft.is_leader() {
            return self.confirm_leadership().await;
        }
        let raft = self.raft.clone();
        let network = self.network().clone();
        let id = self.id();
        let own = self.replica_id();
        let acks = self.acks.clone();
        let freshness = self.freshness.clone();
        let state = self.replica.clone();
        let send = move || async move {
            let Leader { replica, node } = Leader::of(&raft).ok_or_else(|| "there is no known leader".to_owned())?;
            if replica == own {
                return confirm(&raft, &acks).await;
            }
            let sent = BootInstant::now();
            let index = tokio::select! {
                asked = timeout(ASK_TIMEOUT, network.read_index(&node, id, replica)) => {
                    let limit_millis = ASK_TIMEOUT.as_millis();
                    asked.unwrap_or_else(|_| Err(format!("no reply from node {node:?} within {limit_millis} ms")))
                }
                () = Leader::until_not_leading(&raft, replica) => Err(format!("node {node:?} no longer leads")),
            }?;
            freshness.note(sent, index, state.applied().map_or(0, |id| id.index));
            Ok(index)
        };
        self.read_index_requests.ask(send).await
    }

    /// Confirms that this replica leads; returns the read index.
    pub(crate) async fn confirm_leadership(&self) -> Answer {
        // Boxed: otherwise its type is part of that of each query, and too deep for the compiler.
        confirm(&self.raft, &self.acks).boxed().await
    }

    /// Whether this replica has everything that was acknowledged longer ago than this.
    fn is_newer_than(&self, age: Duration) -> bool {
        if self.is_alone() {
            return self.is_ready();
        }
        let Some(applied) = self.replica.applied() else { return false };
        let since = if self.raft.is_leader() {
            // It applies an entry before it acknowledges it; its first one is behind all that others acknowledged. So
            // its state had everything when a majority still followed it.
            self.acks.by_majority(applied.leader_id, &voters(&self.raft)).map(|sent| sent.at)
        } else {
            self.freshness.since(applied.index)
        };
        since.is_some_and(|since| since.elapsed() < age)
    }

    fn without_leader(&self, why: &str) -> StoreError {
        StoreError::Unavailable(format!(
            "no leader of group {} with a majority responded within {} s: {why}",
            self.id(),
            CATCH_UP.as_secs()
        ))
    }

    fn behind(&self, index: u64) -> StoreError {
        StoreError::Unavailable(format!(
            "group {} is still catching up after {} s: this replica has not applied entry {index}",
            self.id(),
            CATCH_UP.as_secs()
        ))
    }
}

/// Confirms that this replica leads; returns the read index.
///
/// openraft determines the index and sends heartbeats, but may take the response to an earlier append for one to them
/// ([`QuorumAcks`]).
async fn confirm(raft: &GroupRaft, acks: &QuorumAcks) -> Answer {
    let begun = acks.mark();
    let confirmed = raft.get_read_linearizer(ReadPolicy::ReadIndex).await.map_err(|error| error.to_string())?;
    let read = *confirmed.read_log_id();
    let acknowledged = acks.wait_later(begun, *read.committed_leader_id(), || voters(raft));
    tokio::select! {
        biased;
        waited = timeout(ASK_TIMEOUT, acknowledged) => {
            let late = |_| format!("no majority has confirmed the leader within {} ms", ASK_TIMEOUT.as_millis());
            waited.map(|()| read.index()).map_err(late)
        }
        () = Leader::until_not_leading(raft, *raft.node_id()) => Err("this replica no longer leads".to_owned()),
    }
}

/// The voters of the membership; of both memberships during a change.
fn voters(raft: &GroupRaft) -> Vec<BTreeSet<u64>> {
    raft.server_metrics().borrow_watched().membership_config.get_joint_config().clone()
}

#[cfg(test)]
mod old_responses;
#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::watch;

    use super::*;

    /// A leader that counts requests and answers when it may, with the number of the request.
    struct Asked {
        count: Arc<AtomicU64>,
        may_answer: watch::Receiver<bool>,
    }

    impl Asked {
        fn ask(&self, read_index_requests: &Arc<ReadIndexRequests>) -> ReadIndexRequest {
            let (count, mut may_answer) = (self.count.clone(), self.may_answer.clone());
            read_index_requests.ask(move || async move {
                let number = count.fetch_add(1, Ordering::SeqCst) + 1;
                may_answer.wait_for(|may| *may).await.map_err(|error| error.to_string())?;
                Ok(number)
            })
        }
    }

    fn asked() -> (Arc<ReadIndexRequests>, Asked, watch::Sender<bool>) {
        let (answer, may_answer) = watch::channel(false);
        (ReadIndexRequests::new(), Asked { count: Arc::default(), may_answer }, answer)
    }

    #[tokio::test]
    async fn reads_share_a_request_only_before_it_is_sent() {
        let (read_index_requests, asked, answer) = asked();
        // Polled once each, so that they are sent.
        let mut sent: Vec<_> = Vec::new();
        for number in 1..=REQUESTS_IN_FLIGHT_MAX as u64 {
            let mut request = asked.ask(&read_index_requests);
            assert!(futures::poll!(&mut request).is_pending());
            assert_eq!(asked.count.load(Ordering::SeqCst), number, "a request in flight was joined");
            sent.push(request);
        }
        let mut joined: Vec<_> = (0..100).map(|_| asked.ask(&read_index_requests)).collect();
        for request in &mut joined {
            assert!(futures::poll!(request).is_pending());
        }
        assert_eq!(asked.count.load(Ordering::SeqCst), REQUESTS_IN_FLIGHT_MAX as u64, "too many requests in flight");
        answer.send_replace(true);
        assert_eq!(futures::future::join_all(sent).await, [Ok(1), Ok(2), Ok(3), Ok(4)]);
        let next = REQUESTS_IN_FLIGHT_MAX as u64 + 1;
        assert!(futures::future::join_all(joined).await.into_iter().all(|answer| answer == Ok(next)));
        assert_eq!(asked.ask(&read_index_requests).await, Ok(next + 1));
    }

    #[tokio::test]
    async fn cancelled_read_does_not_affect_others() {
        let (read_index_requests, asked, answer) = asked();
        let mut first = asked.ask(&read_index_requests);
        let mut others: Vec<_> = (0..REQUESTS_IN_FLIGHT_MAX).map(|_| asked.ask(&read_index_requests)).collect();
        assert!(futures::poll!(&mut first).is_pending());
        drop(first);
        drop(others.split_off(1));
        answer.send_replace(true);
        assert_eq!(others[0].clone().await, Ok(1));
        // Nor does a request that was never polled.
        drop(asked.ask(&read_index_requests));
        assert_eq!(asked.ask(&read_index_requests).await, Ok(2));
    }
}
