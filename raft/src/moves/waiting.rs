//! Repeats requests and queries that meet an account between its shards, so that clients only see a slow reply.
//!
//! The engine has not recorded such a request, so it is repeated with the same id. Each try is a log entry and takes up
//! to two round trips, so a store with a replica of the shard looks there for the moment to try again.

use std::time::Duration;

use securanet_engine::Hindrance;
use securanet_model::{
    Answer, Execute, Freshness, GroupId, Query, Reply, StoreError,
    account::AccountRef,
    limits::COMMIT_TIMEOUT_MILLIS,
    moves::{MoveAnswer, MoveQuery, MoveReply},
};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{RaftError, batch::Outcome, query, router::Router};

/// The first pause. In one site, an account is frozen for a few commits.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Each try of a request is a log entry.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// Interval between looks at this store's replicas.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);
/// After this time a request is tried whatever they say: they may be cut off.
const LOOKING_MAX: Duration = Duration::from_secs(1);

impl Router {
    /// Commits a request, whichever node leads its group. It waits for a moving account until its deadline.
    pub(crate) async fn execute(&self, request: Execute) -> Outcome {
        let mut pauses: Option<Pauses> = None;
        loop {
            let attempt = self.execute_once(&request);
            let (mut replies, index) = within(pauses.as_ref().map(|pauses| pauses.until), attempt).await?;
            if replies.first() == Some(&Reply::Move(MoveReply::Wait)) {
                let left_millis = request.deadline.millis_since((self.clock)());
                let pauses = pauses.get_or_insert_with(|| Pauses::new(left_millis));
                pauses.wait().await?;
                let until = pauses.until.min(Instant::now() + LOOKING_MAX);
                let Some(refusal) = Box::pin(self.wait_while_hindered(&request, index, until)).await? else { continue };
                replies = refusal;
            }
            return match replies.first() {
                Some(Reply::Move(MoveReply::Moved)) => Err(StoreError::account_moved()),
                _ => Ok((replies, index)),
            };
        }
    }

    /// Waits while this store's replica shows that a request, which had to wait at `index`, would wait again. Returns
    /// its refusal if the account has left: the source gives the same a round trip later, after Confirm.
    async fn wait_while_hindered(
        &self,
        request: &Execute,
        index: u64,
        until: Instant,
    ) -> Result<Option<Vec<Reply>>, StoreError> {
        while Instant::now() + LOOK_INTERVAL < until {
            let Some(group) = self.serving(request.group) else { break };
            if group.replica.applied().is_some_and(|id| id.index >= index) {
                let (view, space) = group.replica.view();
                let hindrance = securanet_engine::hindrance(&*view, space, request);
                match hindrance.map_err(|error| RaftError::Engine { group: request.group, error })? {
                    None => break,
                    Some(Hindrance::Released(account, refusal)) if self.directory_has(account)? => {
                        return Ok(Some(refusal));
                    }
                    Some(Hindrance::Released(..) | Hindrance::Unsettled) => {}
                }
            }
            // A deleted replica keeps its rows while it is referenced.
            drop(group);
            sleep(LOOK_INTERVAL).await;
        }
        Ok(None)
    }

    /// Whether this store's replica of the directory has the account with this epoch or a later one.
    fn directory_has(&self, account: AccountRef) -> Result<bool, StoreError> {
        let Some(directory) = self.serving(GroupId::DIRECTORY) else { return Ok(false) };
        let query = Query::Move(MoveQuery::Locations(vec![account.id]));
        match query::answer_here(&directory.replica, &query)? {
            Answer::Move(MoveAnswer::Locations(found)) => {
                Ok(found.iter().flatten().any(|location| location.epoch >= account.epoch))
            }
            other => Err(StoreError::Internal(format!("unexpected answer about an account's shard: {other:?}"))),
        }
    }

    /// Answers a query. It waits for a moving account as long as a request does.
    pub(crate) async fn query(
        &self,
        id: GroupId,
        query: Query,
        freshness: Freshness,
    ) -> Result<(Answer, u64), StoreError> {
        if !matches!(query, Query::Account(..) | Query::Contacts(..) | Query::Deleted(_)) {
            return self.query_once(id, query, freshness).await;
        }
        let mut pauses: Option<Pauses> = None;
        loop {
            match self.query_once(id, query.clone(), freshness).await? {
                (Answer::Move(MoveAnswer::Wait), _) => {}
                (Answer::Move(MoveAnswer::Moved), _) => return Err(StoreError::account_moved()),
                answered => return Ok(answered),
            }
            pauses.get_or_insert_with(|| Pauses::new(COMMIT_TIMEOUT_MILLIS)).wait().await?;
        }
    }
}

/// The first attempt needs no timer here.
async fn within(until: Option<Instant>, attempt: impl Future<Output = Outcome>) -> Outcome {
    match until {
        None => attempt.await,
        Some(until) => timeout_at(until, Box::pin(attempt)).await.unwrap_or_else(|_| Err(still_moving())),
    }
}

struct Pauses {
    next: Duration,
    until: Instant,
}

impl Pauses {
    fn new(left_millis: u64) -> Self {
        Self { next: PAUSE_MIN, until: Instant::now() + Duration::from_millis(left_millis.min(COMMIT_TIMEOUT_MILLIS)) }
    }

    async fn wait(&mut self) -> Result<(), StoreError> {
        if Instant::now() + self.next >= self.until {
            return Err(still_moving());
        }
        sleep(self.next).await;
        self.next = (self.next * 3 / 2).min(PAUSE_MAX);
        Ok(())
    }
}

fn still_moving() -> StoreError {
    StoreError::Unavailable("the account is being moved, or its shard was just recovered".to_owned())
}
