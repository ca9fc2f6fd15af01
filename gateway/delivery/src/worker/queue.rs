//! Access to the outbound queue of one group.
//!
//! Intents have a time limit. Results and reports are repeated until they are committed, however long the group has no
//! quorum. This is safe, because the queue recognizes a result by its attempt number and a report by its content.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use securanet_gateway::{
    model::{
        Command, Epoch, Freshness, GroupId, Query, Reply, StoreError, Token, UnixMillis, limits,
        outbound::{
            DueCursor, DueDestination, ItemView, OutboundCommand, OutboundDepth, OutboundReply, RecipientId, Taken,
            Timer, WorkerId,
        },
        queries::{self, TypedQuery},
    },
    store::client::StoreClient,
};
use tokio::time::{sleep, timeout};

/// First pause before a command is repeated; it doubles.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest pause: a group without a quorum recovers within seconds or takes minutes.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The time limit of the store client, plus a second for its last reply.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS + 1000);
/// Queries are answered from memory or disk. If there is no leader, the next poll repeats the query.
const ASK_TIMEOUT: Duration = Duration::from_secs(10);

/// The outbound queue of one group. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Queue {
    client: StoreClient,
    group: GroupId,
    /// Log index of the last change from here. Queries require a replica that has applied it. Recipients taken by other
    /// workers in the meantime may be missing, but taking those again has no effect.
    changed: Arc<AtomicU64>,
}

/// The reply to a lease request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseReply {
    /// The lease is valid, under this number.
    Granted(u64),
    /// The lease has ended.
    Ended,
}

fn unexpected_reply(what: impl std::fmt::Debug) -> StoreError {
    StoreError::Internal(format!("unexpected reply from the outbound queue: {what:?}"))
}

impl Queue {
    pub(crate) fn new(client: StoreClient, group: GroupId) -> Self {
        Self { client, group, changed: Arc::default() }
    }

    pub(crate) const fn group(&self) -> GroupId {
        self.group
    }

    /// Commits one command. After `time_limit` it returns an error, and the command may or may not have been committed.
    async fn execute(&self, command: OutboundCommand, time_limit: Duration) -> Result<OutboundReply, StoreError> {
        let late = |_| StoreError::Unavailable("commit timed out".to_owned());
        let executed = timeout(time_limit, self.client.execute(self.group, vec![Command::Outbound(command)])).await;
        let mut executed = executed.map_err(late)??;
        self.changed.fetch_max(executed.index, Ordering::Relaxed);
        match executed.replies.pop() {
            Some(Reply::Outbound(reply)) => Ok(reply),
            Some(Reply::Unknown) => Err(StoreError::Unavailable("commit result unknown".to_owned())),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Commits one command, however long that takes.
    async fn execute_until_answered(&self, command: &OutboundCommand) -> OutboundReply {
        let mut pause = PAUSE_MIN;
        loop {
            match self.execute(command.clone(), COMMIT_TIMEOUT).await {
                Ok(reply) => return reply,
                Err(error @ (StoreError::Unavailable(_) | StoreError::Busy | StoreError::Draining)) => {
                    tracing::debug!(group = %self.group, %error, "outbound queue commit failed, retrying");
                }
                Err(error) => {
                    tracing::error!(
                        group = %self.group,
                        %error,
                        "outbound queue rejected a command, retrying; check the store of this group"
                    );
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Requests a new lease, or renews one.
    pub(crate) async fn lease(
        &self,
        worker: WorkerId,
        epoch: Option<u64>,
        time_limit: Duration,
    ) -> Result<LeaseReply, StoreError> {
        match self.execute(OutboundCommand::Lease { worker, epoch }, time_limit).await? {
            OutboundReply::Leased { epoch, .. } => Ok(LeaseReply::Granted(epoch)),
            OutboundReply::LeaseEnded => Ok(LeaseReply::Ended),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Takes due recipients; `None` if the lease has ended.
    pub(crate) async fn take(
        &self,
        epoch: u64,
        places: Vec<RecipientId>,
        time_limit: Duration,
    ) -> Result<Option<Vec<Option<Taken>>>, StoreError> {
        match self.execute(OutboundCommand::Take { epoch, places }, time_limit).await? {
            OutboundReply::Taken(taken) => Ok(Some(taken)),
            OutboundReply::LeaseEnded => Ok(None),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Announces the final dot. Returns for each recipient whether it may be sent.
    pub(crate) async fn intend(
        &self,
        epoch: u64,
        places: Vec<(RecipientId, u32)>,
        time_limit: Duration,
    ) -> Result<Vec<bool>, StoreError> {
        let count = places.len();
        match self.execute(OutboundCommand::BeginSending { epoch, places }, time_limit).await? {
            OutboundReply::SendingAllowed(may) if may.len() == count => Ok(may),
            OutboundReply::LeaseEnded => Ok(vec![false; count]),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Commits a result or a report, however long that takes.
    pub(crate) async fn commit(&self, command: &OutboundCommand) -> OutboundReply {
        let reply = self.execute_until_answered(command).await;
        if reply == OutboundReply::OutOfBounds {
            tracing::error!(
                group = %self.group,
                "outbound queue rejected an oversized command; please report this bug"
            );
        }
        reply
    }

    /// Repeats a command that works in steps until nothing is left; returns the number of steps.
    pub(crate) async fn execute_all(&self, command: OutboundCommand) -> Result<u64, StoreError> {
        let mut rounds = 0;
        loop {
            rounds += 1;
            match self.execute(command.clone(), COMMIT_TIMEOUT).await? {
                OutboundReply::Done { more: true } => {}
                OutboundReply::Done { more: false } => return Ok(rounds),
                other => return Err(unexpected_reply(other)),
            }
        }
    }

    async fn read<T>(&self, query: TypedQuery<Query, T>) -> Result<T, StoreError> {
        let late = |_| StoreError::Unavailable("query timed out".to_owned());
        let index = self.changed.load(Ordering::Relaxed);
        let freshness = Freshness::AtLeast(Token { group: self.group, epoch: Epoch::new(0), index });
        timeout(ASK_TIMEOUT, self.client.read_group(self.group, query, freshness)).await.map_err(late)?
    }

    /// A page of due recipients.
    pub(crate) async fn due(
        &self,
        now: UnixMillis,
        after: Option<DueCursor>,
        destinations_max: u32,
        rows_max: u32,
    ) -> Result<(Vec<DueDestination>, Option<DueCursor>), StoreError> {
        self.read(queries::outbound_due(now, after, destinations_max, rows_max)).await
    }

    /// Due timers.
    pub(crate) async fn timers(&self, now: UnixMillis, rows_max: u32) -> Result<Vec<Timer>, StoreError> {
        self.read(queries::outbound_timers(now, rows_max)).await
    }

    /// An item without its recipients.
    pub(crate) async fn envelope(&self, item: u64) -> Result<Option<Box<ItemView>>, StoreError> {
        self.read(queries::outbound_envelope(item)).await
    }

    /// The header fields with the results of an item's checks.
    pub(crate) async fn fields(&self, item: u64) -> Result<String, StoreError> {
        if !self.client.supports_screening(self.group) {
            return Ok(String::new());
        }
        self.read(queries::outbound_fields(item)).await
    }

    /// An item with its recipients.
    pub(crate) async fn item(&self, item: u64) -> Result<Option<Box<ItemView>>, StoreError> {
        self.read(queries::outbound_item(item)).await
    }

    /// Counters of the queue.
    pub(crate) async fn depth(&self) -> Result<OutboundDepth, StoreError> {
        self.read(queries::outbound_depth()).await
    }
}
