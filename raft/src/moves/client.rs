//! The requests and queries of a shard's mover. Each failure becomes a reason for waiting.

use std::{fmt::Debug, sync::Arc};

use securanet_model::{
    Command, Execute, Freshness, GroupId, Query, Reply, RequestId, StoreError,
    limits::COMMIT_TIMEOUT_MILLIS,
    moves::{DirectoryStep, MoveCommand, MoveReply, SourceStep, TargetStep, Transfer, Waiting},
    queries::TypedQuery,
};

use crate::{router::Router, runtime, settings::HasRoom};

/// The result of a part of a move.
pub(super) type Step<T> = Result<T, Waiting>;

/// The context of a shard's moves.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) shard: GroupId,
    pub(super) router: Arc<Router>,
    /// Whether this store's disk has room.
    pub(super) has_room: HasRoom,
}

impl Client {
    pub(super) async fn directory(&self, step: DirectoryStep) -> Step<MoveReply> {
        Ok(self.run(GroupId::DIRECTORY, MoveCommand::Directory(step)).await?.0)
    }

    pub(super) async fn source(&self, transfer: Transfer, step: SourceStep) -> Step<MoveReply> {
        self.own(MoveCommand::Source(transfer, step)).await
    }

    /// Also returns the index of the step in the source's log.
    pub(super) async fn freeze(&self, transfer: Transfer) -> Step<(MoveReply, u64)> {
        self.run(self.shard, MoveCommand::Source(transfer, SourceStep::Freeze)).await
    }

    pub(super) async fn own(&self, command: MoveCommand) -> Step<MoveReply> {
        Ok(self.run(self.shard, command).await?.0)
    }

    /// Also returns the index of the step in the target's log.
    pub(super) async fn target(&self, transfer: Transfer, step: TargetStep) -> Step<(MoveReply, u64)> {
        self.run(transfer.ticket.target, MoveCommand::Target(transfer, step)).await
    }

    async fn run(&self, group: GroupId, command: MoveCommand) -> Step<(MoveReply, u64)> {
        let (mut replies, index) = self.execute(group, vec![Command::Move(command)]).await?;
        match replies.pop() {
            Some(Reply::Move(reply)) => Ok((reply, index)),
            other => Err(unexpected(group, &other)),
        }
    }

    pub(super) async fn execute(&self, group: GroupId, commands: Vec<Command>) -> Step<(Vec<Reply>, u64)> {
        let deadline = (self.router.clock)().plus_millis(COMMIT_TIMEOUT_MILLIS);
        let request = Execute { group, request: RequestId::new(runtime::fresh_id()), deadline, commands };
        let (replies, index) = self.router.execute(request).await.map_err(|error| failed(group, &error))?;
        if replies.contains(&Reply::Unknown) { Err(Waiting::Unavailable(group)) } else { Ok((replies, index)) }
    }

    /// Reads everything that the group has acknowledged.
    pub(super) async fn ask<T>(&self, group: GroupId, query: TypedQuery<Query, T>) -> Step<T> {
        self.query(group, query, Freshness::Now).await
    }

    /// Reads this store's replica without a round trip, to look for work.
    pub(super) async fn peek<T>(&self, group: GroupId, query: TypedQuery<Query, T>) -> Step<T> {
        self.query(group, query, Freshness::Any).await
    }

    pub(super) async fn query<T>(&self, group: GroupId, query: TypedQuery<Query, T>, freshness: Freshness) -> Step<T> {
        let TypedQuery { query, unpack } = query;
        let (answer, _) = self.router.query(group, query, freshness).await.map_err(|error| failed(group, &error))?;
        unpack(answer).map_err(|error| failed(group, &error))
    }
}

pub(super) fn failed(group: GroupId, error: &StoreError) -> Waiting {
    match error {
        StoreError::Internal(_) | StoreError::Damaged(_) | StoreError::TooLarge { .. } => unexpected(group, error),
        _ => {
            tracing::debug!(%group, %error, "step of an account move failed, retrying");
            Waiting::Unavailable(group)
        }
    }
}

pub(super) fn unexpected(group: GroupId, reply: &dyn Debug) -> Waiting {
    tracing::warn!(%group, ?reply, "unexpected reply to a step of an account move, retrying");
    Waiting::Unexpected(group)
}
