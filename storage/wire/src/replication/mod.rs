//! Messages between replicas, as validated values.
//!
//! Entries and chunks stay bytes here: they are records of the raft crate, which decodes them itself. The conversions
//! check everything else: required fields are present, names and lists are within their limits, blob hashes have 32
//! bytes. An invalid message is refused as a whole, with the name of the field.

mod append;
pub mod fuzz;
mod pack;
mod relayed;
mod requests;
mod snapshot;

pub use append::{
    Append, AppendFrame, AppendReply, ForwardedRequest, LastAppends, Outcome, frame_from_wire, frame_to_wire,
};
pub use append::{replies_from_wire, replies_to_wire};
pub use pack::{Packer, Unpacker, packing_from_wire, packing_to_wire};
pub use relayed::{
    claim_from_wire, claim_to_wire, fetcher_from_wire, relayed_answer_from_wire, relayed_answer_to_wire,
    relayed_query_from_wire, relayed_query_to_wire,
};
pub use requests::{
    ReplicaRequest, ReplicaState, RequestVote, TransferOutcome, TransferRequest, VoteOutcome, Voted, forward_from_wire,
    forward_to_wire, read_index_from_wire, read_index_to_wire, replica_from_wire, replica_to_wire,
    state_outcome_from_wire, state_outcome_to_wire, transfer_from_wire, transfer_outcome_from_wire,
    transfer_outcome_to_wire, transfer_to_wire, vote_from_wire, vote_outcome_from_wire, vote_outcome_to_wire,
    vote_to_wire,
};
pub use snapshot::{
    BlobRequest, BlobStep, FetchBlobsRequest, SnapshotBegin, SnapshotPosition, SnapshotStep, SnapshotTaken, Urgency,
    begin_from_wire, begin_to_wire, blob_request_from_wire, blob_request_to_wire, blob_step_from_wire, had_from_wire,
    had_to_wire, have_from_wire, have_to_wire, snapshot_frame_from_wire, taken_from_wire, taken_to_wire,
};

use crate::WireError;
pub use crate::securanet::replication::v1 as proto;

/// The protocol version of this release.
pub const VERSION: u32 = 1;
/// Bytes of one message; both sides refuse larger ones.
pub const MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes of blob content in one frame.
pub const BLOB_FRAME_BYTES_MAX: usize = 256 * 1024;
/// Nodes named as holders in a request for a blob.
pub const HOLDERS_MAX: usize = 16;
/// Blobs that one request asks a replica to fetch.
pub const HAVE_BLOBS_MAX: usize = 1000;
/// Bytes of a node's name.
const NODE_BYTES_MAX: usize = 255;
/// Bytes of a reason.
const REASON_BYTES_MAX: usize = 4096;

/// Position of an entry in its group's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Position {
    /// The leader's term.
    pub term: u64,
    /// The leader's replica id.
    pub leader: u64,
    /// The entry's index.
    pub index: u64,
}

/// A vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ballot {
    /// The term.
    pub term: u64,
    /// The replica that gets the vote.
    pub replica: u64,
    /// Whether a majority granted it: the replica is the leader.
    pub committed: bool,
}

impl From<Position> for proto::Position {
    fn from(position: Position) -> Self {
        Self { term: position.term, leader: position.leader, index: position.index }
    }
}

impl From<proto::Position> for Position {
    fn from(position: proto::Position) -> Self {
        Self { term: position.term, leader: position.leader, index: position.index }
    }
}

impl From<Ballot> for proto::Ballot {
    fn from(ballot: Ballot) -> Self {
        Self { term: ballot.term, replica: ballot.replica, committed: ballot.committed }
    }
}

impl From<proto::Ballot> for Ballot {
    fn from(ballot: proto::Ballot) -> Self {
        Self { term: ballot.term, replica: ballot.replica, committed: ballot.committed }
    }
}

fn ballot(ballot: Option<proto::Ballot>) -> Result<Ballot, WireError> {
    ballot.map(Ballot::from).ok_or(WireError::Missing("vote"))
}

fn hello_to_wire(node: &str) -> proto::Hello {
    proto::Hello { version: VERSION, node: node.to_owned() }
}

/// The name of the sending node.
fn hello_from_wire(hello: Option<proto::Hello>) -> Result<String, WireError> {
    let hello = hello.ok_or(WireError::Missing("hello"))?;
    if hello.version != VERSION {
        return Err(WireError::Field("version: this release speaks 1"));
    }
    if is_node(&hello.node) { Ok(hello.node) } else { Err(WireError::Field("node")) }
}

/// Whether this is a valid length for a node's name.
fn is_node(name: &str) -> bool {
    (1..=NODE_BYTES_MAX).contains(&name.len())
}

/// Cuts a reason to its maximum length, for logs.
fn reason(mut reason: String) -> String {
    if reason.len() > REASON_BYTES_MAX {
        let end = (0..=REASON_BYTES_MAX).rev().find(|&at| reason.is_char_boundary(at));
        reason.truncate(end.unwrap_or_default());
    }
    reason
}
