//! Executes requests for groups that another node leads: forwards them, and retries until they are committed.
//!
//! When a leader fails and another one is elected, the client only sees one slow request. The request is retried with
//! the same id until its deadline, so that it is applied once, whatever happened to earlier attempts: their entry comes
//! before this one in the log, or never, and the state remembers the replies.
//!
//! Only failures that a retry can fix are retried: there is no leader, or another one; a node cannot be reached, is
//! about to stop, or has no majority. Everything else is returned.
//!
//! A request is forwarded once: the receiving node commits it or names the leader. If a leader does not reply, this
//! node checks whether it is alive. If so, the commit is slow and continues; otherwise the request goes to another
//! leader.

use std::time::Duration;

use securanet_model::{Execute, StoreError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::{
    batch::Outcome,
    group::Group,
    leader::{Leader, Pauses},
    majority, metric,
    router::Router,
};

/// A leader that does not reply for this long, nor to a liveness check, is no longer waited for.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for that check, at the end of the interval: three of the longest round trips, for a new connection.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(1);

impl Router {
    /// Commits a request for a group that serves here, whichever node leads it.
    pub(crate) async fn execute_as_member(&self, group: &Group, request: &Execute) -> Outcome {
        self.check_level(group, request.level()).await?;
        if !majority::fails_early(request) {
            return self.commit(group, request).await;
        }
        tokio::select! {
            biased;
            () = group.until_cut_off() => Err(group.without_majority()),
            outcome = Box::pin(self.commit(group, request)) => outcome,
        }
    }

    /// Repeats a request until it is committed, or its time is over.
    async fn commit(&self, group: &Group, request: &Execute) -> Outcome {
        let time_limit = group.time_limit(request)?;
        let until = Instant::now() + time_limit;
        let mut pauses = Pauses::default();
        let mut leader = Leader::of(&group.raft);
        let mut followed = false;
        // The cause that is returned when the time runs out during an attempt.
        let mut last = "no reply in time".to_owned();
        loop {
            let why = match timeout_at(until, self.try_once(group, leader.as_ref(), request)).await {
                Ok(Err(error @ (StoreError::NotLeader { .. } | StoreError::Unavailable(_)))) => error,
                Ok(answer) => return answer,
                Err(_) => return Err(late(group, time_limit, &last)),
            };
            last = why.to_string();
            // The clock was set while the request waited: any leader refuses it now.
            group.time_limit(request).map_err(|_| late(group, time_limit, &last))?;
            if group.batcher.is_closed() {
                return Err(StoreError::Draining);
            }
            if group.has_stopped() {
                return Err(group.stopped());
            }
            // A leader that still responds could not commit it either.
            if majority::fails_early(request) && group.is_majority_silent() {
                return Err(group.without_majority());
            }
            // Two nodes may each name the other: after following one, pause before the next attempt.
            let named = if followed { None } else { named_by(group, &why) };
            followed = named.is_some();
            if let Some(asked) = leader.filter(|leader| leader.replica != group.replica_id())
                && matches!(why, StoreError::Unavailable(_))
            {
                let fetched = timeout_at(until, async {
                    tokio::select! {
                        () = self.fetch_for_leader(group, request) => {}
                        _ = Leader::wait_for_another(&group.raft, asked.replica) => {}
                    }
                });
                fetched.await.map_err(|_| late(group, time_limit, &last))?;
            }
            if !followed {
                let paused = timeout_at(until, pauses.wait(group)).await;
                paused.map_err(|_| late(group, time_limit, &last))?;
            }
            leader = named.or_else(|| Leader::of(&group.raft));
        }
    }

    /// Commits here, or forwards to the leader.
    async fn try_once(&self, group: &Group, leader: Option<&Leader>, request: &Execute) -> Outcome {
        match leader {
            None => Err(StoreError::NotLeader { leader: None }),
            Some(leader) if leader.replica == group.replica_id() => {
                self.execute_here(group, request.clone(), None).await
            }
            Some(leader) => self.forward_request(group, leader, request).await,
        }
    }

    /// Has a leader commit a request, as long as it is alive and no other leader is known.
    async fn forward_request(&self, group: &Group, leader: &Leader, request: &Execute) -> Outcome {
        metric::request_forwarded(group.id());
        // The leader fetches missing blobs from this node.
        self.lease_local_blobs(request).await?;
        let no_reply = async {
            loop {
                sleep(REPLY_TIMEOUT - LIVENESS_TIMEOUT).await;
                let asked = self.network.member_state(&leader.node, group.id(), leader.replica);
                if !matches!(timeout(LIVENESS_TIMEOUT, asked).await, Ok(Ok(_))) {
                    return;
                }
            }
        };
        tokio::select! {
            answer = self.network.execute(&leader.node, request) => match answer {
                // The other node drains, not this one: there will be another leader.
                Err(StoreError::Draining) => Err(StoreError::Unavailable(format!("node {:?} drains", leader.node))),
                answer => answer,
            },
            another = Leader::wait_for_another(&group.raft, leader.replica) => {
                Err(StoreError::NotLeader { leader: Some(another.node) })
            }
            () = no_reply => Err(StoreError::Unavailable(format!("node {:?} does not respond", leader.node))),
        }
    }
}

/// The leader that an error names, unless it is this node, which would know.
fn named_by(group: &Group, error: &StoreError) -> Option<Leader> {
    let StoreError::NotLeader { leader: Some(node) } = error else { return None };
    group.member_on(node).filter(|leader| leader.replica != group.replica_id())
}

fn late(group: &Group, time_limit: Duration, why: &str) -> StoreError {
    StoreError::Unavailable(format!("no commit in group {} within {time_limit:?}: {why}", group.id()))
}
