//! Appends, heartbeats, the requests forwarded with them, and the replies.

use std::collections::HashMap;

use prost::bytes::Bytes;
use securanet_model::{GroupId, UnixMillis};

use super::{Ballot, Position, ballot, hello_from_wire, hello_to_wire, proto, reason};
use crate::WireError;

/// Entries of one append.
const ENTRIES_MAX: usize = 1024;
/// Target replicas of one append.
const TARGETS_MAX: usize = 16;
/// Groups whose last append is remembered; repeated appends of further groups are sent in full.
const GROUPS_MAX: usize = 4096;
/// Appends of one frame; also its requests, and its replies.
const APPENDS_MAX: usize = 4096;

/// Appends sent together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AppendFrame {
    /// The sending node; in the first frame of a stream.
    pub node: Option<String>,
    /// The appends.
    pub appends: Vec<Append>,
    /// Requests for groups whose leader is the receiver.
    pub forwarded_requests: Vec<ForwardedRequest>,
    /// Requests the receiver's wall clock: a number that the reply repeats.
    pub clock_asked: Option<u64>,
}

/// A request for a group's leader. It is decoded separately, so that an unknown one does not end the stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForwardedRequest {
    /// A session of its own, with one reply.
    pub session: u64,
    /// A [`proto::ExecuteRequest`].
    pub request: Bytes,
}

/// Entries for a group's log; without entries, a heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Append {
    /// The session on the connection.
    pub session: u64,
    /// The group.
    pub group: GroupId,
    /// The target replicas: one to sixteen.
    pub targets: Vec<u64>,
    /// The leader's vote.
    pub vote: Ballot,
    /// The entry before the first one of `entries`.
    pub previous: Option<Position>,
    /// Rows of the log.
    pub entries: Vec<Bytes>,
    /// The group's last committed entry.
    pub commit: Option<Position>,
    /// In heartbeats: index of the last entry that the slowest member has.
    pub slowest: Option<u64>,
}

impl Append {
    /// Bytes of its entries.
    #[must_use]
    pub fn entries_bytes(&self) -> usize {
        self.entries.iter().map(Bytes::len).sum()
    }
}

/// A reply to an append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppendReply {
    /// The append's session.
    pub session: u64,
    /// The replying replica.
    pub replica: u64,
    /// The result.
    pub outcome: Outcome,
}

/// Result of an append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The log matches the leader's up to here, and is durable.
    Matched(Option<Position>),
    /// The entry before those sent is missing.
    Conflict(Position),
    /// There is a later leader or candidate.
    HigherVote(Ballot),
    /// It was not processed, for this reason.
    Refused(String),
    /// It waits for blobs.
    Waiting {
        /// Number of blobs that it references.
        blobs: u64,
    },
    /// The reply to `clock_asked` of a frame: session and replica are 0.
    Clock {
        /// The number from the request.
        asked: u64,
        /// The receiver's wall clock.
        wall: UnixMillis,
        /// The correct time according to the node, if known.
        right: Option<UnixMillis>,
    },
    /// The result of a forwarded request: a [`crate::proto::ExecuteReply`].
    Executed(Bytes),
}

/// The last append of each group on a stream, so that identical ones are not sent in full again. Each side has one.
#[derive(Debug, Default)]
pub struct LastAppends(HashMap<GroupId, Append>);

impl LastAppends {
    fn shorten(&mut self, append: Append) -> proto::Append {
        let session = append.session;
        let group = append.group;
        if !append.entries.is_empty() {
            self.0.remove(&group);
            return append_to_wire(append);
        }
        let repeats =
            self.0.get(&group).is_some_and(|last| *last == Append { session: last.session, ..append.clone() });
        if repeats {
            return proto::Append { session, group: group.get(), repeats, ..proto::Append::default() };
        }
        if self.0.len() < GROUPS_MAX || self.0.contains_key(&group) {
            self.0.insert(group, append.clone());
        }
        append_to_wire(append)
    }

    fn restore(&mut self, append: proto::Append) -> Result<Append, WireError> {
        if append.repeats {
            let last = self.0.get(&GroupId::new(append.group)).ok_or(WireError::Field("repeats: there was none"))?;
            return Ok(Append { session: append.session, ..last.clone() });
        }
        let append = append_from_wire(append)?;
        if !append.entries.is_empty() {
            self.0.remove(&append.group);
        } else if self.0.len() < GROUPS_MAX || self.0.contains_key(&append.group) {
            self.0.insert(append.group, append.clone());
        }
        Ok(append)
    }
}

fn append_to_wire(append: Append) -> proto::Append {
    proto::Append {
        session: append.session,
        group: append.group.get(),
        targets: append.targets,
        vote: Some(append.vote.into()),
        previous: append.previous.map(Into::into),
        entries: append.entries,
        commit: append.commit.map(Into::into),
        repeats: false,
        slowest: append.slowest,
    }
}

/// Encodes a frame.
#[must_use]
pub fn frame_to_wire(frame: AppendFrame, repeated: &mut LastAppends) -> proto::AppendFrame {
    proto::AppendFrame {
        hello: frame.node.as_deref().map(hello_to_wire),
        appends: frame.appends.into_iter().map(|append| repeated.shorten(append)).collect(),
        forwarded_requests: frame
            .forwarded_requests
            .into_iter()
            .map(|ForwardedRequest { session, request }| proto::ForwardedRequest { session, request })
            .collect(),
        clock_asked: frame.clock_asked,
        ..proto::AppendFrame::default()
    }
}

/// Decodes a frame from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn frame_from_wire(frame: proto::AppendFrame, repeated: &mut LastAppends) -> Result<AppendFrame, WireError> {
    if !frame.packed.is_empty() {
        return Err(WireError::Field("packed: it is not unpacked"));
    }
    if frame.appends.len() > APPENDS_MAX {
        return Err(WireError::Field("appends: too many in one frame"));
    }
    if frame.forwarded_requests.len() > APPENDS_MAX {
        return Err(WireError::Field("forwarded_requests: too many in one frame"));
    }
    let node = frame.hello.map(|hello| hello_from_wire(Some(hello))).transpose()?;
    let appends = frame.appends.into_iter().map(|append| repeated.restore(append)).collect::<Result<_, _>>()?;
    let forwarded_requests = frame
        .forwarded_requests
        .into_iter()
        .map(|proto::ForwardedRequest { session, request }| ForwardedRequest { session, request });
    Ok(AppendFrame { node, appends, forwarded_requests: forwarded_requests.collect(), clock_asked: frame.clock_asked })
}

fn append_from_wire(append: proto::Append) -> Result<Append, WireError> {
    if append.targets.is_empty() || append.targets.len() > TARGETS_MAX {
        return Err(WireError::Field("targets"));
    }
    if append.entries.len() > ENTRIES_MAX {
        return Err(WireError::Field("entries: too many in one append"));
    }
    Ok(Append {
        session: append.session,
        group: GroupId::new(append.group),
        targets: append.targets,
        vote: ballot(append.vote)?,
        previous: append.previous.map(Into::into),
        entries: append.entries,
        commit: append.commit.map(Into::into),
        slowest: append.slowest,
    })
}

/// Encodes replies.
#[must_use]
pub fn replies_to_wire(replies: Vec<AppendReply>) -> proto::ReplyFrame {
    use proto::append_reply::Outcome as Wire;
    let reply = |AppendReply { session, replica, outcome }: AppendReply| {
        let outcome = match outcome {
            Outcome::Matched(upto) => Wire::Matched(proto::Matched { upto: upto.map(Into::into) }),
            Outcome::Conflict(position) => Wire::Conflict(position.into()),
            Outcome::HigherVote(vote) => Wire::HigherVote(vote.into()),
            Outcome::Refused(why) => Wire::Refused(reason(why)),
            Outcome::Waiting { blobs } => Wire::Waiting(proto::Waiting { blobs }),
            Outcome::Clock { asked, wall, right } => {
                let right_unix_millis = right.map_or(0, UnixMillis::get);
                Wire::Clock(proto::Clock { asked, unix_millis: wall.get(), right_unix_millis })
            }
            Outcome::Executed(reply) => Wire::Executed(reply),
        };
        proto::AppendReply { session, replica, outcome: Some(outcome) }
    };
    proto::ReplyFrame { replies: replies.into_iter().map(reply).collect(), ..proto::ReplyFrame::default() }
}

/// Decodes replies from a peer.
///
/// # Errors
/// [`WireError`] names the invalid field.
pub fn replies_from_wire(frame: proto::ReplyFrame) -> Result<Vec<AppendReply>, WireError> {
    use proto::append_reply::Outcome as Wire;
    if frame.replies.len() > APPENDS_MAX {
        return Err(WireError::Field("replies: too many in one frame"));
    }
    let reply = |proto::AppendReply { session, replica, outcome }: proto::AppendReply| {
        let outcome = match outcome.ok_or(WireError::Missing("outcome"))? {
            Wire::Matched(matched) => Outcome::Matched(matched.upto.map(Into::into)),
            Wire::Conflict(position) => Outcome::Conflict(position.into()),
            Wire::HigherVote(vote) => Outcome::HigherVote(vote.into()),
            Wire::Refused(why) => Outcome::Refused(reason(why)),
            Wire::Waiting(waiting) => Outcome::Waiting { blobs: waiting.blobs },
            Wire::Clock(clock) => {
                let right = Some(UnixMillis::new(clock.right_unix_millis)).filter(|right| right.get() > 0);
                Outcome::Clock { asked: clock.asked, wall: UnixMillis::new(clock.unix_millis), right }
            }
            Wire::Executed(reply) => Outcome::Executed(reply),
        };
        Ok(AppendReply { session, replica, outcome })
    };
    frame.replies.into_iter().map(reply).collect()
}
