//! openraft's client for one replica of one group on another node.

use std::{future::Future, sync::Arc};

use futures::{Stream, StreamExt};
use openraft::{
    OptionalSend, RaftNetworkV2,
    base::{BoxFuture, BoxStream},
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use securanet_wire::{
    WireError,
    replication::{transfer_outcome_from_wire, transfer_to_wire, vote_outcome_from_wire, vote_to_wire},
};
use tokio::time::timeout;

use super::{
    Network, PeerClass, QuorumAcks, cause, convert,
    ends::Ends,
    pipeline::{Route, pipeline},
    reversion::Confirmed,
    snapshot,
};
use crate::{
    retention::Slowest,
    state::{Replica, SnapshotData},
    types::{TypeConfig, Vote},
};

/// Streams of responses, as openraft expects them.
type Answers<'s> = BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// A replica on another node.
pub(crate) struct Peer {
    pub(super) network: Network,
    pub(super) replica: Arc<Replica>,
    pub(super) ends: Ends,
    pub(super) slowest: Slowest,
    pub(super) acks: QuorumAcks,
    pub(super) own: u64,
    pub(super) target: u64,
    pub(super) node: String,
    pub(super) class: PeerClass,
    pub(super) confirmed: Confirmed,
}

impl Peer {
    fn route(&self) -> Route {
        let slowest = (self.class == PeerClass::Votes).then(|| self.slowest.get().0);
        Route { group: self.replica.group(), own: self.own, target: self.target, slowest }
    }

    pub(super) fn unreachable(&self, why: impl std::fmt::Display) -> Unreachable<TypeConfig> {
        let group = self.replica.group();
        let target = self.target;
        let node = &self.node;
        Unreachable::from_string(format!("group {group}, replica {target} on node {node:?}: {why}"))
    }

    /// Makes one call on the connection for votes, within openraft's own deadline.
    async fn call<T>(
        &self,
        option: &RPCOption,
        asked: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Unreachable<TypeConfig>> {
        match timeout(option.hard_ttl(), asked).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.unreachable(cause(&status))),
            Err(_) => Err(self.unreachable(format!("no reply within {} ms", option.hard_ttl().as_millis()))),
        }
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let ask = convert::vote_to_wire(self.network.node(), self.replica.group(), self.target, pre_vote, &request);
        let mut client = self.client(PeerClass::Votes)?;
        let reply = self.call(option, client.vote(vote_to_wire(&ask))).await?;
        let outcome = vote_outcome_from_wire(reply).map_err(|error| self.unreachable(error))?;
        let voted = outcome.map(convert::voted_from_wire).map_err(|why| self.unreachable(why))?;
        if voted.vote_granted && !pre_vote {
            self.ends.note(self.target, request.vote, request.last_log_id, voted.last_log_id);
        }
        Ok(voted)
    }

    pub(super) fn client(&self, class: PeerClass) -> Result<super::Client, Unreachable<TypeConfig>> {
        self.network.client(&self.node, class).map_err(|why| self.unreachable(why))
    }

    pub(super) fn wrong(&self, error: &WireError) -> Unreachable<TypeConfig> {
        self.unreachable(error)
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut answers = self.stream_append(futures::stream::iter([request]), option).await?;
        match answers.next().await {
            Some(Ok(Ok(_))) => Ok(AppendEntriesResponse::Success),
            Some(Ok(Err(StreamAppendError::Conflict(_)))) => Ok(AppendEntriesResponse::Conflict),
            Some(Ok(Err(StreamAppendError::HigherVote(vote)))) => Ok(AppendEntriesResponse::HigherVote(vote)),
            Some(Err(error)) => Err(error),
            None => Err(Unreachable::from_string("the stream ended without a reply").into()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let link = self.network.link(&self.node, self.class);
        let ends = self.ends.clone();
        let target = self.target;
        let known = move |first: &_| ends.answer(target, first);
        let answers = pipeline(&link, self.route(), &self.acks, known, input);
        let replica = format!("group {}, replica {target} on node {}", self.replica.group(), self.node);
        let class = self.class;
        let confirmed = &mut self.confirmed;
        let checked: Answers<'s> = Box::pin(answers.map(move |answer| confirmed.check(class, answer, &replica)));
        Box::pin(async move { Ok(checked) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, true, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Taken(taken) = snapshot.snapshot else {
            return Err(self.unreachable("snapshot has no rows to send").into());
        };
        // If sending is interrupted, openraft requests a snapshot again and gets this one.
        self.replica.hold_snapshot(&taken);
        let sent = tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = snapshot::send(self, vote, &taken) => sent,
        };
        if sent.is_ok() {
            self.replica.release_snapshot(&taken);
        }
        sent
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let ask = convert::transfer_to_wire(self.network.node(), self.replica.group(), self.target, &request);
        let mut client = self.client(PeerClass::Votes)?;
        let reply = self.call(&option, client.transfer_leader(transfer_to_wire(&ask))).await?;
        let outcome = transfer_outcome_from_wire(reply).map_err(|error| self.wrong(&error))?;
        Ok(convert::transferred_from_wire(&request, outcome).map_err(|why| self.unreachable(why))?)
    }
}
