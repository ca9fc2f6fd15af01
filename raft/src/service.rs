//! Handles the requests of other nodes to this node's groups.

mod appends;
mod blobs;
mod snapshots;

use std::{collections::BTreeSet, pin::Pin, sync::Arc};

use futures::{Stream, StreamExt, stream};
use securanet_model::{GroupId, StoreError};
use securanet_wire::{
    WireError,
    proto::ExecuteReply,
    replication::{
        Ballot, MESSAGE_BYTES_MAX, ReplicaState, SnapshotStep, TransferOutcome, blob_request_from_wire,
        claim_from_wire, had_to_wire, have_from_wire, packing_to_wire, proto,
        proto::replication_server::{Replication, ReplicationServer},
        read_index_to_wire, relayed_answer_to_wire, relayed_query_from_wire, replica_from_wire, replies_to_wire,
        snapshot_frame_from_wire, state_outcome_to_wire, taken_to_wire, transfer_from_wire, transfer_outcome_to_wire,
        vote_from_wire, vote_outcome_to_wire,
    },
};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use self::blobs::BlobSender;
use crate::{
    group::Group,
    network::{
        PeerClass, convert,
        frame_queue::{FrameLimits, FrameQueue},
        gather_time,
    },
    router::Router,
};

/// Replies that wait for a connection; the tasks that produce more of them wait.
const REPLIES_MAX: usize = 1024;
/// Replies that share a frame.
const FRAME_REPLIES_MAX: usize = 256;
/// Bytes of replies to requests that share a frame.
const FRAME_BYTES: usize = 256 * 1024;
/// Queries of other stores in progress; more are refused.
const QUERIES_MAX: usize = 4096;
/// The reason why a retired replica refuses leadership.
const STOPPING: &str = "its node is stopping";

/// The gRPC service for other nodes; a listener adds it to its router.
#[derive(Clone)]
pub struct ReplicationService {
    router: Arc<Router>,
    blob_sender: BlobSender,
    queries: Arc<Semaphore>,
    answered: watch::Receiver<bool>,
}

impl ReplicationService {
    pub(crate) fn new(router: Arc<Router>, answered: watch::Receiver<bool>) -> Self {
        let blob_sender = BlobSender::new(router.gate.clone(), router.blobs.clone());
        Self { router, blob_sender, queries: Arc::new(Semaphore::new(QUERIES_MAX)), answered }
    }

    /// The tonic server, with the protocol's size limits.
    #[must_use]
    pub fn into_server(self) -> ReplicationServer<Self> {
        let server = ReplicationServer::new(self);
        server.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn group(&self, id: GroupId, target: u64) -> Result<Arc<Group>, String> {
        let group = self.router.group(id).map_err(|error| error.to_string())?;
        group.check_target(&[target])?;
        Ok(group)
    }

    /// The same for a request of a candidate or leader, unless that replica was removed.
    fn group_for(&self, id: GroupId, target: u64, sender: &Ballot) -> Result<Arc<Group>, String> {
        let group = self.group(id, target)?;
        let fenced = group.check_not_removed(sender.replica);
        fenced.inspect_err(|why| tracing::warn!(why, "request of a removed replica refused"))?;
        Ok(group)
    }
}

type ReplyStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl ReplicationService {
    /// Ends a stream of replies when the groups shut down: the sender has no reason to end it, and the listener waits
    /// for it.
    fn while_open<T: 'static>(
        &self,
        answers: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> ReplyStream<T> {
        let mut answered = self.answered.clone();
        Box::pin(answers.take_until(async move { drop(answered.wait_for(|answered| *answered).await) }))
    }
}

/// Replies as frames. On the stream of appends, the first frame says that the sender may compress.
fn frames(
    answers: mpsc::Receiver<appends::QueuedReply>,
    class: PeerClass,
) -> impl Stream<Item = Result<proto::ReplyFrame, Status>> + Send {
    let frame = FrameLimits { items_max: FRAME_REPLIES_MAX, bytes_max: FRAME_BYTES, gather: gather_time(class) };
    let frames = stream::unfold(FrameQueue::new(answers, frame), |mut answers| async move {
        let replies = answers.next().await?.into_iter().map(|answer| answer.reply).collect();
        Some((replies_to_wire(replies), answers))
    });
    let first = matches!(class, PeerClass::Appends).then(packing_to_wire);
    stream::iter(first).chain(frames).map(Ok)
}

fn wrong(error: &WireError) -> Status {
    tracing::warn!(%error, "invalid request from peer");
    Status::invalid_argument(error.to_string())
}

#[tonic::async_trait]
impl Replication for ReplicationService {
    type AppendStream = ReplyStream<proto::ReplyFrame>;
    type HeartbeatStream = ReplyStream<proto::ReplyFrame>;
    type SnapshotStream = ReplyStream<proto::SnapshotProgress>;
    type BlobStream = ReplyStream<proto::BlobFrame>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendFrame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (replies, waiting) = mpsc::channel(REPLIES_MAX);
        tokio::spawn(appends::appends(self.router.clone(), request.into_inner(), replies));
        let frames = frames(waiting, PeerClass::Appends);
        Ok(Response::new(self.while_open(frames)))
    }

    async fn heartbeat(
        &self,
        request: Request<Streaming<proto::AppendFrame>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        let (replies, waiting) = mpsc::channel(REPLIES_MAX);
        tokio::spawn(appends::heartbeats(self.router.clone(), request.into_inner(), replies));
        Ok(Response::new(self.while_open(frames(waiting, PeerClass::Votes))))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> Result<Response<proto::VoteReply>, Status> {
        let ask = vote_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let outcome = match self.group_for(ask.group, ask.target, &ask.vote) {
            Err(why) => Err(why),
            Ok(group) => {
                let vote = convert::vote_from_wire(&ask);
                let voted = if ask.pre_vote { group.raft.pre_vote(vote).await } else { group.raft.vote(vote).await };
                voted.map(|voted| convert::voted_to_wire(&voted)).map_err(|error| error.to_string())
            }
        };
        Ok(Response::new(vote_outcome_to_wire(outcome)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferRequest>,
    ) -> Result<Response<proto::TransferReply>, Status> {
        let ask = transfer_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let outcome = match self.group_for(ask.group, ask.target, &ask.vote) {
            Err(why) => TransferOutcome::Refused(why),
            // It would lead without blobs that other members would request from it.
            Ok(group) if ask.to == ask.target && group.replica.is_missing_blobs() => {
                TransferOutcome::Refused("this replica is still missing blobs".to_owned())
            }
            Ok(group) if ask.to == ask.target && group.is_retired() => TransferOutcome::Refused(STOPPING.to_owned()),
            Ok(group) => match group.raft.handle_transfer_leader(convert::transfer_from_wire(&ask)).await {
                Ok(response) => convert::transferred_to_wire(response),
                Err(error) => TransferOutcome::Refused(error.to_string()),
            },
        };
        Ok(Response::new(transfer_outcome_to_wire(outcome)))
    }

    async fn execute(&self, request: Request<proto::ExecuteRequest>) -> Result<Response<ExecuteReply>, Status> {
        let reply = self.router.execute_forwarded(request.into_inner()).await;
        Ok(Response::new(reply.map_err(|error| wrong(&error))?))
    }

    async fn state(&self, request: Request<proto::ReplicaRequest>) -> Result<Response<proto::StateReply>, Status> {
        let wants_members = request.get_ref().wants_members;
        let ask = replica_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let group = self.group(ask.group, ask.target);
        let members = match &group {
            Ok(group) if wants_members => group.serve(group.committed_members()).await.unwrap_or_default(),
            Ok(_) | Err(_) => BTreeSet::new(),
        };
        // A leader requests the state before a transfer, during which it would accept no writes.
        let group = group.and_then(|group| if group.is_retired() { Err(STOPPING.to_owned()) } else { Ok(group) });
        let state = group.map(|group| ReplicaState { is_missing_blobs: group.replica.is_missing_blobs() });
        Ok(Response::new(proto::StateReply { members: members.into_iter().collect(), ..state_outcome_to_wire(state) }))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReplicaRequest>,
    ) -> Result<Response<proto::ReadIndexReply>, Status> {
        let ask = replica_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let index = match self.group(ask.group, ask.target) {
            Ok(group) => group.confirm_leadership().await,
            Err(why) => Err(why),
        };
        Ok(Response::new(read_index_to_wire(index)))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotFrame>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let mut frames = request.into_inner();
        let first = frames.message().await?.ok_or_else(|| Status::invalid_argument("empty snapshot stream"))?;
        let begin = match snapshot_frame_from_wire(first).map_err(|error| wrong(&error))? {
            SnapshotStep::Begin(begin) => begin,
            SnapshotStep::Chunk(_) => {
                return Err(Status::invalid_argument("snapshot stream must begin with its header"));
            }
        };
        let group = self.group_for(begin.group, begin.target, &begin.vote).map_err(Status::failed_precondition)?;
        let (answers, waiting) = mpsc::channel(8);
        let receiving = snapshots::receive(group.clone(), begin, frames, answers);
        tokio::spawn(async move { group.unless_deleted(receiving).await });
        let answers = ReceiverStream::new(waiting).map(|taken| Ok(taken_to_wire(taken)));
        Ok(Response::new(self.while_open(answers)))
    }

    async fn blob(&self, request: Request<proto::BlobRequest>) -> Result<Response<Self::BlobStream>, Status> {
        let ask = blob_request_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        Ok(Response::new(Box::pin(ReceiverStream::new(self.blob_sender.answer(ask)))))
    }

    async fn have(&self, request: Request<proto::HaveRequest>) -> Result<Response<proto::HaveReply>, Status> {
        let ask = have_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let outcome = match self.group(ask.group, ask.target) {
            Ok(group) => {
                let holders = group.holders(Some(&ask.node));
                // A long transfer must not delay the deletion of the replica.
                drop(group);
                self.router.gate.have_ahead(&holders, ask.blobs).await
            }
            Err(why) => Err(why),
        };
        Ok(Response::new(had_to_wire(outcome)))
    }

    async fn query(&self, request: Request<proto::QueryRequest>) -> Result<Response<proto::QueryReply>, Status> {
        let (group, query, freshness) = relayed_query_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let answered = match self.queries.try_acquire() {
            Ok(_permit) => self.router.query_here(group, query, freshness).await,
            Err(_) => Err(StoreError::Busy),
        };
        Ok(Response::new(relayed_answer_to_wire(&answered, self.router.levels.get().of(group))))
    }

    async fn claim(&self, request: Request<proto::ClaimRequest>) -> Result<Response<proto::ClaimReply>, Status> {
        let (node, blob) = claim_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        Ok(Response::new(proto::ClaimReply { fetcher: self.router.gate.claim(blob, &node) }))
    }
}
