//! Requests with a single reply: votes, leadership transfers, the state of a replica.

use securanet_model::{Execute, GroupId};

use super::{Ballot, Position, ballot, hello_from_wire, hello_to_wire, proto, reason};
use crate::{WireError, execute_from_wire, execute_to_wire};

/// A request for a replica's vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestVote {
    /// The requesting node.
    pub node: String,
    /// The group.
    pub group: GroupId,
    /// The receiving replica.
    pub target: u64,
    /// Only asks whether the vote would be granted.
    pub pre_vote: bool,
    /// The requested vote.
    pub vote: Ballot,
    /// The candidate's last entry.
    pub last: Option<Position>,
    /// The leader itself started this election (leadership transfer).
    pub transfer: bool,
}

/// Result of a [`RequestVote`]: a reply, or the reason why it was not processed.
pub type VoteOutcome = Result<Voted, String>;

/// The reply to a [`RequestVote`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Voted {
    /// The voter's vote afterwards.
    pub vote: Ballot,
    /// Whether the vote is, or would be, granted.
    pub granted: bool,
    /// The voter's last entry.
    pub last: Option<Position>,
}

/// Tells a replica that the leader transfers its leadership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransferRequest {
    /// The sending node.
    pub node: String,
    /// The group.
    pub group: GroupId,
    /// The receiving replica.
    pub target: u64,
    /// The replica that becomes leader.
    pub to: u64,
    /// The current leader's vote.
    pub vote: Ballot,
    /// The leader's last entry.
    pub last: Option<Position>,
}

/// Result of a [`TransferRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransferOutcome {
    /// Accepted; the replica that becomes leader starts an election.
    Accepted,
    /// The vote has changed in the meantime.
    VoteChanged(Ballot),
    /// The log is durable only up to here.
    NotFlushed(Option<Position>),
    /// It was not processed, for this reason.
    Refused(String),
}

/// Encodes a request for a leader on another node. Its reply is that of the store service ([`crate::outcome_to_wire`]).
#[must_use]
pub fn forward_to_wire(node: &str, request: &Execute) -> proto::ExecuteRequest {
    proto::ExecuteRequest { hello: Some(hello_to_wire(node)), request: Some(execute_to_wire(request)) }
}

/// Decodes a request from a peer, and the peer's name.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn forward_from_wire(message: proto::ExecuteRequest) -> Result<(String, Execute), WireError> {
    let request = message.request.ok_or(WireError::Missing("request"))?;
    Ok((hello_from_wire(message.hello)?, execute_from_wire(request)?))
}

/// Asks a replica for its state, or for the index that a reader must have applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaRequest {
    /// The requesting node.
    pub node: String,
    /// The group.
    pub group: GroupId,
    /// The receiving replica.
    pub target: u64,
}

/// State of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaState {
    /// Whether it is missing blobs that its state references.
    pub is_missing_blobs: bool,
}

/// Encodes a request to a replica.
#[must_use]
pub fn replica_to_wire(request: &ReplicaRequest) -> proto::ReplicaRequest {
    proto::ReplicaRequest {
        hello: Some(hello_to_wire(&request.node)),
        group: request.group.get(),
        target: request.target,
        wants_members: false,
        padding: prost::bytes::Bytes::new(),
    }
}

/// Decodes a request to a replica.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn replica_from_wire(request: proto::ReplicaRequest) -> Result<ReplicaRequest, WireError> {
    Ok(ReplicaRequest {
        node: hello_from_wire(request.hello)?,
        group: GroupId::new(request.group),
        target: request.target,
    })
}

/// Encodes a replica's state, or the reason why the request was not processed.
#[must_use]
pub fn state_outcome_to_wire(outcome: Result<ReplicaState, String>) -> proto::StateReply {
    use proto::state_reply::Outcome as Wire;
    let outcome = match outcome {
        Ok(ReplicaState { is_missing_blobs }) => Wire::State(proto::ReplicaState { is_missing_blobs }),
        Err(why) => Wire::Refused(reason(why)),
    };
    proto::StateReply { outcome: Some(outcome), members: Vec::new() }
}

/// Decodes a replica's state.
///
/// # Errors
/// [`WireError`] names the invalid field; the inner result is the peer's.
pub fn state_outcome_from_wire(reply: proto::StateReply) -> Result<Result<ReplicaState, String>, WireError> {
    use proto::state_reply::Outcome as Wire;
    Ok(match reply.outcome.ok_or(WireError::Missing("outcome"))? {
        Wire::State(proto::ReplicaState { is_missing_blobs }) => Ok(ReplicaState { is_missing_blobs }),
        Wire::Refused(why) => Err(reason(why)),
    })
}

/// Encodes the index that a reader must have applied, or the reason why the replica does not return it.
#[must_use]
pub fn read_index_to_wire(outcome: Result<u64, String>) -> proto::ReadIndexReply {
    use proto::read_index_reply::Outcome as Wire;
    let outcome = outcome.map_or_else(|why| Wire::Refused(reason(why)), Wire::Index);
    proto::ReadIndexReply { outcome: Some(outcome) }
}

/// Decodes the index that a reader must have applied.
///
/// # Errors
/// [`WireError`] names the invalid field; the inner result is the peer's.
pub fn read_index_from_wire(reply: proto::ReadIndexReply) -> Result<Result<u64, String>, WireError> {
    use proto::read_index_reply::Outcome as Wire;
    Ok(match reply.outcome.ok_or(WireError::Missing("outcome"))? {
        Wire::Index(index) => Ok(index),
        Wire::Refused(why) => Err(reason(why)),
    })
}

/// Encodes a request for a vote.
#[must_use]
pub fn vote_to_wire(request: &RequestVote) -> proto::VoteRequest {
    proto::VoteRequest {
        hello: Some(hello_to_wire(&request.node)),
        group: request.group.get(),
        target: request.target,
        pre_vote: request.pre_vote,
        vote: Some(request.vote.into()),
        last: request.last.map(Into::into),
        transfer: request.transfer,
    }
}

/// Decodes a request for a vote.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn vote_from_wire(request: proto::VoteRequest) -> Result<RequestVote, WireError> {
    Ok(RequestVote {
        node: hello_from_wire(request.hello)?,
        group: GroupId::new(request.group),
        target: request.target,
        pre_vote: request.pre_vote,
        vote: ballot(request.vote)?,
        last: request.last.map(Into::into),
        transfer: request.transfer,
    })
}

/// Encodes the reply to a request for a vote.
#[must_use]
pub fn vote_outcome_to_wire(outcome: VoteOutcome) -> proto::VoteReply {
    use proto::vote_reply::Outcome as Wire;
    let outcome = match outcome {
        Ok(Voted { vote, granted, last }) => {
            Wire::Voted(proto::Voted { vote: Some(vote.into()), granted, last: last.map(Into::into) })
        }
        Err(why) => Wire::Refused(reason(why)),
    };
    proto::VoteReply { outcome: Some(outcome) }
}

/// Decodes the reply to a request for a vote.
///
/// # Errors
/// [`WireError`] names the invalid field; the inner result is the peer's.
pub fn vote_outcome_from_wire(reply: proto::VoteReply) -> Result<VoteOutcome, WireError> {
    use proto::vote_reply::Outcome as Wire;
    match reply.outcome.ok_or(WireError::Missing("outcome"))? {
        Wire::Voted(proto::Voted { vote, granted, last }) => {
            Ok(Ok(Voted { vote: ballot(vote)?, granted, last: last.map(Into::into) }))
        }
        Wire::Refused(why) => Ok(Err(reason(why))),
    }
}

/// Encodes a leadership transfer.
#[must_use]
pub fn transfer_to_wire(request: &TransferRequest) -> proto::TransferRequest {
    proto::TransferRequest {
        hello: Some(hello_to_wire(&request.node)),
        group: request.group.get(),
        target: request.target,
        to: request.to,
        vote: Some(request.vote.into()),
        last: request.last.map(Into::into),
    }
}

/// Decodes a leadership transfer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn transfer_from_wire(request: proto::TransferRequest) -> Result<TransferRequest, WireError> {
    Ok(TransferRequest {
        node: hello_from_wire(request.hello)?,
        group: GroupId::new(request.group),
        target: request.target,
        to: request.to,
        vote: ballot(request.vote)?,
        last: request.last.map(Into::into),
    })
}

/// Encodes the reply to a leadership transfer.
#[must_use]
pub fn transfer_outcome_to_wire(outcome: TransferOutcome) -> proto::TransferReply {
    use proto::transfer_reply::Outcome as Wire;
    let outcome = match outcome {
        TransferOutcome::Accepted => Wire::Accepted(proto::Accepted {}),
        TransferOutcome::VoteChanged(vote) => Wire::VoteChanged(vote.into()),
        TransferOutcome::NotFlushed(upto) => Wire::NotFlushed(proto::Matched { upto: upto.map(Into::into) }),
        TransferOutcome::Refused(why) => Wire::Refused(reason(why)),
    };
    proto::TransferReply { outcome: Some(outcome) }
}

/// Decodes the reply to a leadership transfer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn transfer_outcome_from_wire(reply: proto::TransferReply) -> Result<TransferOutcome, WireError> {
    use proto::transfer_reply::Outcome as Wire;
    Ok(match reply.outcome.ok_or(WireError::Missing("outcome"))? {
        Wire::Accepted(proto::Accepted {}) => TransferOutcome::Accepted,
        Wire::VoteChanged(vote) => TransferOutcome::VoteChanged(vote.into()),
        Wire::NotFlushed(matched) => TransferOutcome::NotFlushed(matched.upto.map(Into::into)),
        Wire::Refused(why) => TransferOutcome::Refused(reason(why)),
    })
}
