//! Repeats requests and queries that meet an account between its shards, so that clients only see a slow reply.
//!
//! The engine has not recorded such a request, so it is repeated with the same id.

use std::time::Duration;

use securanet_model::{
    Answer, Execute, Freshness, GroupId, Query, Reply, StoreError,
    limits::COMMIT_TIMEOUT_MILLIS,
    moves::{MoveAnswer, MoveReply},
};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{batch::Outcome, router::Router};

/// The first pause. In one site, an account is frozen for a few commits.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Each try of a request is a log entry.
const PAUSE_MAX: Duration = Duration::from_millis(200);

impl Router {
    /// Commits a request, whichever node leads its group. It waits for a moving account until its deadline.
    pub(crate) async fn execute(&self, request: Execute) -> Outcome {
        let mut pauses: Option<Pauses> = None;
        loop {
            let attempt = self.execute_once(&request);
            let (replies, index) = within(pauses.as_ref().map(|pauses| pauses.until), attempt).await?;
            match replies.first() {
                Some(Reply::Move(MoveReply::Wait)) => {}
                Some(Reply::Move(MoveReply::Moved)) => return Err(StoreError::account_moved()),
                _ => return Ok((replies, index)),
            }
            let left_millis = request.deadline.millis_since((self.clock)());
            pauses.get_or_insert_with(|| Pauses::new(left_millis)).wait().await?;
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
