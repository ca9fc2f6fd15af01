//! Streams with which a message is sent to a store or read from it. Frames are bounded, which limits the memory of both
//! sides.

use std::ops::Range;

use bytes::Bytes;
use securanet_model::{
    AccountId, EmailId, Epoch, GroupId, StoreError, TenantId,
    account::AccountRef,
    content::{HeaderChange, Ingested},
    record,
};

use crate::{WireError, convert::decode, packing, proto};

/// Bytes of content in one frame.
pub const FRAME_SIZE_BYTES_MAX: usize = 256 << 10;
/// Bytes of the trace field before a message.
pub const TRACE_SIZE_BYTES_MAX: usize = 64 << 10;
/// Bytes of the name of the client that sends a message: an account's address has at most 320.
pub const ORIGIN_SIZE_BYTES_MAX: usize = 512;
/// Bytes from the beginning of a message that can be returned with its size.
pub const HEAD_SIZE_BYTES_MAX: u32 = 64 << 10;
/// Bytes returned for one range.
pub const RANGE_SIZE_BYTES_MAX: u64 = 1 << 20;

/// A request on the stream that sends a message to a store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PutStep {
    /// Starts the message.
    Begin {
        /// The tenant that owns it.
        tenant: TenantId,
        /// The trace field to put before it.
        trace: Vec<u8>,
        /// The size that the sender announced.
        size_hint_bytes: Option<u64>,
        /// The client that sends it.
        origin: Option<String>,
    },
    /// The next bytes.
    Bytes(Bytes),
    /// The end, with the size in bytes.
    End(u64),
    /// Changes to the header, directly before the end.
    HeaderChanges(Vec<HeaderChange>),
}

/// The store's reply on that stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PutAnswer {
    /// Memory is reserved; the message can be sent.
    Begun,
    /// The message's blobs are durable.
    Ingested(Box<Ingested>),
    /// The message was not accepted.
    Failed(StoreError),
}

/// Location of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// In an account.
    Email(GroupId, AccountRef, EmailId),
    /// In a group's outbound queue.
    Outbound(GroupId, u64),
}

/// A request on the stream that reads a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadStep {
    /// Opens the message and requests this many bytes of its beginning.
    Open(Source, u32),
    /// Requests a range.
    Range(Range<u64>),
}

/// The store's reply on that stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadAnswer {
    /// The message is open.
    Opened {
        /// Size in bytes of the message.
        size_bytes: u64,
        /// Its beginning.
        head: Bytes,
    },
    /// The next part of the range.
    Chunk {
        /// The bytes.
        bytes: Bytes,
        /// Whether this is the last chunk of the range.
        last: bool,
    },
    /// The message cannot be read.
    Failed(StoreError),
}

fn within(field: &'static str, bytes: Bytes, least: usize) -> Result<Bytes, WireError> {
    if (least..=FRAME_SIZE_BYTES_MAX).contains(&bytes.len()) { Ok(bytes) } else { Err(WireError::Field(field)) }
}

/// Encodes a request.
#[must_use]
pub fn put_to_wire(step: PutStep) -> proto::PutFrame {
    use proto::put_frame::Frame;
    let frame = match step {
        PutStep::Begin { tenant, trace, size_hint_bytes, origin } => {
            Frame::Begin(proto::PutBegin { tenant: tenant.get(), trace, size_hint_bytes, origin })
        }
        PutStep::Bytes(bytes) => Frame::Bytes(bytes),
        PutStep::End(size) => Frame::EndSizeBytes(size),
        PutStep::HeaderChanges(changes) => Frame::HeaderChanges(record::encode(&changes)),
    };
    proto::PutFrame { frame: Some(frame) }
}

/// Decodes a request from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn put_from_wire(message: proto::PutFrame) -> Result<PutStep, WireError> {
    use proto::put_frame::Frame;
    match message.frame {
        None => Err(WireError::Missing("frame")),
        Some(Frame::Begin(begin)) if begin.trace.len() > TRACE_SIZE_BYTES_MAX => Err(WireError::Field("trace")),
        Some(Frame::Begin(begin)) if begin.origin.as_ref().is_some_and(|name| name.len() > ORIGIN_SIZE_BYTES_MAX) => {
            Err(WireError::Field("origin"))
        }
        Some(Frame::Begin(begin)) => Ok(PutStep::Begin {
            tenant: TenantId::new(begin.tenant),
            trace: begin.trace,
            size_hint_bytes: begin.size_hint_bytes,
            origin: begin.origin,
        }),
        Some(Frame::Bytes(bytes)) => Ok(PutStep::Bytes(within("bytes", bytes, 1)?)),
        Some(Frame::Packed(packed)) => match packing::unpack(&packed)? {
            proto::PutFrame { frame: Some(Frame::Packed(_)) } => Err(WireError::Field("packed")),
            plain => put_from_wire(plain),
        },
        Some(Frame::EndSizeBytes(size)) => Ok(PutStep::End(size)),
        Some(Frame::HeaderChanges(bytes)) => {
            Ok(PutStep::HeaderChanges(decode("header_changes", &within("header_changes", bytes.into(), 1)?)?))
        }
    }
}

/// Encodes a reply.
#[must_use]
pub fn put_answer_to_wire(answer: &PutAnswer) -> proto::PutReply {
    use proto::put_reply::Step;
    let step = match answer {
        PutAnswer::Begun => Step::Begun(proto::Begun {}),
        PutAnswer::Ingested(ingested) => Step::Ingested(record::encode(ingested)),
        PutAnswer::Failed(error) => Step::Error(record::encode(error)),
    };
    proto::PutReply { step: Some(step) }
}

/// Decodes a reply from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn put_answer_from_wire(message: &proto::PutReply) -> Result<PutAnswer, WireError> {
    use proto::put_reply::Step;
    match &message.step {
        None => Err(WireError::Missing("step")),
        Some(Step::Begun(_)) => Ok(PutAnswer::Begun),
        Some(Step::Ingested(ingested)) => Ok(PutAnswer::Ingested(Box::new(decode("ingested", ingested)?))),
        Some(Step::Error(error)) => Ok(PutAnswer::Failed(decode("error", error)?)),
    }
}

/// Encodes a request.
#[must_use]
pub fn read_to_wire(step: &ReadStep) -> proto::ReadRequest {
    use proto::{read_open, read_request::Step};
    let step = match step {
        ReadStep::Open(source, head_bytes) => {
            let source = match *source {
                Source::Email(group, account, email) => read_open::Source::Email(proto::EmailSource {
                    group: group.get(),
                    account: account.id.get(),
                    epoch: account.epoch.get(),
                    email: email.get(),
                }),
                Source::Outbound(group, item) => {
                    read_open::Source::Outbound(proto::OutboundSource { group: group.get(), item })
                }
            };
            Step::Open(proto::ReadOpen { source: Some(source), head_bytes: *head_bytes })
        }
        ReadStep::Range(range) => Step::Range(proto::ReadRange { start: range.start, end: range.end }),
    };
    proto::ReadRequest { step: Some(step) }
}

/// Decodes a request from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn read_from_wire(message: &proto::ReadRequest) -> Result<ReadStep, WireError> {
    use proto::{read_open, read_request::Step};
    match &message.step {
        None => Err(WireError::Missing("step")),
        Some(Step::Range(range)) if range.start > range.end => Err(WireError::Field("range")),
        Some(Step::Range(range)) => Ok(ReadStep::Range(range.start..range.end)),
        Some(Step::Open(open)) if open.head_bytes > HEAD_SIZE_BYTES_MAX => Err(WireError::Field("head_bytes")),
        Some(Step::Open(open)) => {
            let source = match &open.source {
                None => return Err(WireError::Missing("source")),
                Some(read_open::Source::Email(email)) => Source::Email(
                    GroupId::new(email.group),
                    AccountRef { id: AccountId::new(email.account), epoch: Epoch::new(email.epoch) },
                    EmailId::new(email.email),
                ),
                Some(read_open::Source::Outbound(outbound)) => {
                    Source::Outbound(GroupId::new(outbound.group), outbound.item)
                }
            };
            Ok(ReadStep::Open(source, open.head_bytes))
        }
    }
}

/// Encodes a reply.
#[must_use]
pub fn read_answer_to_wire(answer: ReadAnswer) -> proto::ReadFrame {
    use proto::read_frame::Frame;
    let frame = match answer {
        ReadAnswer::Opened { size_bytes, head } => Frame::Opened(proto::Opened { size_bytes, head }),
        ReadAnswer::Chunk { bytes, last } => Frame::Chunk(proto::Chunk { bytes, last }),
        ReadAnswer::Failed(error) => Frame::Error(record::encode(&error)),
    };
    proto::ReadFrame { frame: Some(frame) }
}

/// Decodes a reply from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn read_answer_from_wire(message: proto::ReadFrame) -> Result<ReadAnswer, WireError> {
    use proto::read_frame::Frame;
    match message.frame {
        None => Err(WireError::Missing("frame")),
        Some(Frame::Error(error)) => Ok(ReadAnswer::Failed(decode("error", &error)?)),
        Some(Frame::Packed(packed)) => match packing::unpack(&packed)? {
            proto::ReadFrame { frame: Some(Frame::Packed(_)) } => Err(WireError::Field("packed")),
            plain => read_answer_from_wire(plain),
        },
        Some(Frame::Chunk(chunk)) => {
            Ok(ReadAnswer::Chunk { bytes: within("bytes", chunk.bytes, 0)?, last: chunk.last })
        }
        Some(Frame::Opened(opened)) => {
            let head = within("head", opened.head, 0)?;
            if head.len() as u64 > opened.size_bytes {
                return Err(WireError::Field("head"));
            }
            Ok(ReadAnswer::Opened { size_bytes: opened.size_bytes, head })
        }
    }
}
