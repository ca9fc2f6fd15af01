//! Streams of snapshots and blobs, and requests to fetch blobs.

use prost::bytes::Bytes;
use securanet_model::{BlobId, GroupId, TenantId};

use super::{
    BLOB_FRAME_BYTES_MAX, Ballot, HAVE_BLOBS_MAX, HOLDERS_MAX, ballot, hello_from_wire, hello_to_wire, is_node, proto,
    reason,
};
use crate::WireError;

/// Bytes of a row's key.
const KEY_BYTES_MAX: usize = 64 * 1024;

/// The first frame of a snapshot's stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotBegin {
    /// The sending node.
    pub node: String,
    /// The group.
    pub group: GroupId,
    /// The target replica.
    pub target: u64,
    /// The leader's vote.
    pub vote: Ballot,
    /// The snapshot's id.
    pub id: [u8; 16],
}

/// A frame of a snapshot's stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotStep {
    /// The first one.
    Begin(SnapshotBegin),
    /// A chunk.
    Chunk(Bytes),
}

/// How much of a snapshot the receiver has.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SnapshotPosition {
    /// Chunks.
    pub chunks: u64,
    /// Rows.
    pub rows: u64,
    /// The key of the last row.
    pub after: Option<Bytes>,
}

/// Reply of a snapshot's receiver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotTaken {
    /// Received up to this position.
    Taken(SnapshotPosition),
    /// The snapshot is installed; the receiver's vote.
    Installed(Ballot),
    /// The snapshot was refused, for this reason.
    Refused(String),
}

/// A request for a blob.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlobRequest {
    /// The requesting node.
    pub node: String,
    /// The blob.
    pub blob: BlobId,
    /// Nodes from which the receiver may fetch the blob if it does not have it; at most [`HOLDERS_MAX`].
    pub holders: Vec<String>,
    /// What waits for the blob.
    pub urgency: Urgency,
}

/// What waits for a blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// Nothing: the fetch is limited to the rate of bulk traffic.
    Bulk,
    /// One client request, whose entry is not proposed yet.
    Ahead,
    /// A reader, or a log entry and all later ones.
    Commit,
}

/// Asks a replica to fetch blobs before an entry references them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchBlobsRequest {
    /// The requesting node, which has the blobs.
    pub node: String,
    /// The group.
    pub group: GroupId,
    /// The receiving replica.
    pub target: u64,
    /// The blobs; at most [`HAVE_BLOBS_MAX`].
    pub blobs: Vec<BlobId>,
}

/// A frame of a blob's stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BlobStep {
    /// Size in bytes of the whole blob; the first frame.
    Size(u64),
    /// The next bytes.
    Bytes(Bytes),
    /// The blob does not exist on the peer.
    Missing,
    /// Checksum of the blob's id and content; the last frame.
    Checksum(u32),
    /// The peer's copy is damaged, for this reason.
    Damaged(String),
    /// The peer is still fetching the blob.
    Coming,
}

/// Encodes the first frame of a snapshot's stream.
#[must_use]
pub fn begin_to_wire(begin: &SnapshotBegin) -> proto::SnapshotFrame {
    let begin = proto::SnapshotBegin {
        hello: Some(hello_to_wire(&begin.node)),
        group: begin.group.get(),
        target: begin.target,
        vote: Some(begin.vote.into()),
        id: Bytes::copy_from_slice(&begin.id),
    };
    proto::SnapshotFrame { frame: Some(proto::snapshot_frame::Frame::Begin(begin)) }
}

/// Decodes the first frame of a snapshot's stream.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn begin_from_wire(begin: proto::SnapshotBegin) -> Result<SnapshotBegin, WireError> {
    Ok(SnapshotBegin {
        node: hello_from_wire(begin.hello)?,
        group: GroupId::new(begin.group),
        target: begin.target,
        vote: ballot(begin.vote)?,
        id: begin.id.as_ref().try_into().map_err(|_| WireError::Field("id"))?,
    })
}

/// Decodes a frame of a snapshot's stream.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn snapshot_frame_from_wire(frame: proto::SnapshotFrame) -> Result<SnapshotStep, WireError> {
    use proto::snapshot_frame::Frame;
    match frame.frame.ok_or(WireError::Missing("frame"))? {
        Frame::Begin(begin) => begin_from_wire(begin).map(SnapshotStep::Begin),
        Frame::Chunk(chunk) => Ok(SnapshotStep::Chunk(chunk)),
    }
}

/// Encodes the reply of a snapshot's receiver.
#[must_use]
pub fn taken_to_wire(taken: SnapshotTaken) -> proto::SnapshotProgress {
    use proto::snapshot_progress::Step;
    let step = match taken {
        SnapshotTaken::Taken(SnapshotPosition { chunks, rows, after }) => {
            Step::Taken(proto::SnapshotPosition { chunks, rows, after })
        }
        SnapshotTaken::Installed(vote) => Step::Installed(vote.into()),
        SnapshotTaken::Refused(why) => Step::Refused(reason(why)),
    };
    proto::SnapshotProgress { step: Some(step) }
}

/// Decodes the reply of a snapshot's receiver.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn taken_from_wire(progress: proto::SnapshotProgress) -> Result<SnapshotTaken, WireError> {
    use proto::snapshot_progress::Step;
    Ok(match progress.step.ok_or(WireError::Missing("step"))? {
        Step::Taken(proto::SnapshotPosition { chunks, rows, after }) => {
            if after.as_ref().is_some_and(|key| key.is_empty() || key.len() > KEY_BYTES_MAX) {
                return Err(WireError::Field("after"));
            }
            SnapshotTaken::Taken(SnapshotPosition { chunks, rows, after })
        }
        Step::Installed(vote) => SnapshotTaken::Installed(vote.into()),
        Step::Refused(why) => SnapshotTaken::Refused(reason(why)),
    })
}

/// Encodes a request for a blob.
#[must_use]
pub fn blob_request_to_wire(request: BlobRequest) -> proto::BlobRequest {
    proto::BlobRequest {
        hello: Some(hello_to_wire(&request.node)),
        tenant: request.blob.tenant.get(),
        hash: Bytes::copy_from_slice(&request.blob.hash),
        holders: request.holders,
        bulk: request.urgency == Urgency::Bulk,
        ahead: request.urgency == Urgency::Ahead,
    }
}

/// Decodes a request for a blob.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn blob_request_from_wire(request: proto::BlobRequest) -> Result<BlobRequest, WireError> {
    let node = hello_from_wire(request.hello)?;
    let blob = blob_name(request.tenant, &request.hash)?;
    if request.holders.len() > HOLDERS_MAX || !request.holders.iter().all(|holder| is_node(holder)) {
        return Err(WireError::Field("holders"));
    }
    let urgency = match (request.bulk, request.ahead) {
        (true, _) => Urgency::Bulk,
        (false, true) => Urgency::Ahead,
        (false, false) => Urgency::Commit,
    };
    Ok(BlobRequest { node, blob, holders: request.holders, urgency })
}

pub(super) fn blob_name(tenant: u32, hash: &[u8]) -> Result<BlobId, WireError> {
    let hash = hash.try_into().map_err(|_| WireError::Field("hash"))?;
    Ok(BlobId { tenant: TenantId::new(tenant), hash })
}

/// Encodes a request that a replica fetch blobs.
#[must_use]
pub fn have_to_wire(request: &FetchBlobsRequest) -> proto::HaveRequest {
    let name = |blob: &BlobId| proto::BlobName { tenant: blob.tenant.get(), hash: Bytes::copy_from_slice(&blob.hash) };
    proto::HaveRequest {
        hello: Some(hello_to_wire(&request.node)),
        group: request.group.get(),
        target: request.target,
        blobs: request.blobs.iter().map(name).collect(),
    }
}

/// Decodes a request that a replica fetch blobs.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn have_from_wire(request: proto::HaveRequest) -> Result<FetchBlobsRequest, WireError> {
    if request.blobs.len() > HAVE_BLOBS_MAX {
        return Err(WireError::Field("blobs"));
    }
    Ok(FetchBlobsRequest {
        node: hello_from_wire(request.hello)?,
        group: GroupId::new(request.group),
        target: request.target,
        blobs: request.blobs.iter().map(|name| blob_name(name.tenant, &name.hash)).collect::<Result<_, _>>()?,
    })
}

/// Encodes the reply once a replica has the blobs, or the reason why not.
#[must_use]
pub fn had_to_wire(outcome: Result<(), String>) -> proto::HaveReply {
    use proto::have_reply::Outcome as Wire;
    let outcome = outcome.map_or_else(|why| Wire::Refused(reason(why)), |()| Wire::Had(proto::Had {}));
    proto::HaveReply { outcome: Some(outcome) }
}

/// Decodes that reply.
///
/// # Errors
/// [`WireError`] names the invalid field; the inner result is the peer's.
pub fn had_from_wire(reply: proto::HaveReply) -> Result<Result<(), String>, WireError> {
    use proto::have_reply::Outcome as Wire;
    Ok(match reply.outcome.ok_or(WireError::Missing("outcome"))? {
        Wire::Had(proto::Had {}) => Ok(()),
        Wire::Refused(why) => Err(reason(why)),
    })
}

/// Decodes a frame of a blob's stream.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn blob_step_from_wire(frame: proto::BlobFrame) -> Result<BlobStep, WireError> {
    use proto::blob_frame::Frame;
    match frame.frame.ok_or(WireError::Missing("frame"))? {
        Frame::SizeBytes(size_bytes) => Ok(BlobStep::Size(size_bytes)),
        Frame::Bytes(bytes) if bytes.len() > BLOB_FRAME_BYTES_MAX => Err(WireError::Field("bytes")),
        Frame::Bytes(bytes) => Ok(BlobStep::Bytes(bytes)),
        Frame::Missing(proto::Missing {}) => Ok(BlobStep::Missing),
        Frame::Checksum(checksum) => Ok(BlobStep::Checksum(checksum)),
        Frame::Damaged(why) => Ok(BlobStep::Damaged(reason(why))),
        Frame::Coming(proto::Coming {}) => Ok(BlobStep::Coming),
    }
}
