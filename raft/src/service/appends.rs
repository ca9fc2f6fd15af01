//! Receives appends and heartbeats of other nodes.
//!
//! Each session of a connection has a task of its own, so that a group whose disk or gate is slow delays no other; the
//! connection's task only distributes frames. The queue of a session has room for the sender's window, besides commit
//! notifications, which the window does not count. A sender that fills it is refused.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream};
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use prost::Message;
use securanet_model::{BlobId, GroupId};
use securanet_wire::{
    WireError,
    replication::{Append, AppendFrame, AppendReply, ForwardedRequest, LastAppends, Outcome, frame_from_wire, proto},
};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, interval_at, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    group::Group,
    network::{convert, frame_queue::FrameItem, packing::Incoming, pipeline::WINDOW_REQUESTS, rows::UnpackError},
    router::Router,
    runtime::AbortOnDrop,
    types::{Entry, TypeConfig},
};

/// Unanswered heartbeats of one connection; more are refused.
const HEARTBEATS_MAX: usize = 4096;
/// Appends of a session that wait at the gate at the same time: their blobs are fetched together.
const ADMITTED_MAX: usize = 8;
/// Requests of a connection that are being committed; more are refused.
const REQUESTS_MAX: usize = 4096;
/// A larger reply uses a call of its own: a leader's append results would wait behind it.
const REPLY_BYTES_MAX: usize = 64 * 1024;
/// Interval of keep-alive replies while an append waits at the gate, or while the rest of a frame is being received.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// After a frame with this many bytes of entries, another one usually follows.
const LARGE_BYTES: usize = 64 * 1024;
/// How long the next one may take: 1 MiB at 1 Mbit/s.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of one sender's stream.
struct Sender {
    node: Option<String>,
    repeated: LastAppends,
    incoming: Incoming,
}

impl Sender {
    fn new(router: &Router) -> Self {
        Self { node: None, repeated: LastAppends::default(), incoming: Incoming::new(router.network.clone()) }
    }

    fn read(&mut self, frame: proto::AppendFrame) -> Result<AppendFrame, UnpackError> {
        Ok(frame_from_wire(self.incoming.frame(frame)?, &mut self.repeated)?)
    }
}

/// Handles the appends of a connection until it ends.
pub(super) async fn appends(
    router: Arc<Router>,
    mut frames: tonic::Streaming<proto::AppendFrame>,
    replies: mpsc::Sender<QueuedReply>,
) {
    let mut sessions: HashMap<GroupId, Inbound> = HashMap::new();
    let mut sender = Sender::new(&router);
    let mut requests = JoinSet::new();
    let mut expects_until = Instant::now();
    while let Some(frame) = next_with_keepalive(&mut frames, &replies, &mut sender, expects_until).await {
        if frame.appends.iter().map(Append::entries_bytes).sum::<usize>() >= LARGE_BYTES {
            expects_until = Instant::now() + FRAME_TIMEOUT;
        }
        let from: Arc<str> = sender.node.as_deref().unwrap_or_default().into();
        while requests.try_join_next().is_some() {}
        for passed in frame.forwarded_requests {
            let session_replies = SessionReplies { session: passed.session, replica: 0, replies: replies.clone() };
            if requests.len() < REQUESTS_MAX {
                requests.spawn(execute(router.clone(), passed, session_replies));
            } else {
                session_replies.send(Outcome::Refused("too many requests in progress".to_owned())).await;
            }
        }
        for append in frame.appends {
            let current = sessions.get(&append.group).map_or(0, |inbound| inbound.session);
            if append.session < current {
                continue;
            }
            if append.session > current {
                match Inbound::begin(&router, &append, from.clone(), &replies) {
                    Ok(inbound) => drop(sessions.insert(append.group, inbound)),
                    Err(why) => refuse(&replies, &append, why).await,
                }
            }
            if let Some(inbound) = sessions.get(&append.group).filter(|inbound| inbound.session == append.session) {
                let session = append.session;
                let group = append.group;
                let has_entries = !append.entries.is_empty();
                if let Some(append) = inbound.queue.push(append, has_entries) {
                    refuse(&replies, &append, "more appends in flight than the window allows".to_owned()).await;
                    tracing::warn!(from = %from, %group, session, "peer exceeded the append window, session closed");
                    sessions.remove(&group);
                }
            }
        }
    }
}

/// Commits a forwarded request.
async fn execute(router: Arc<Router>, passed: ForwardedRequest, session_replies: SessionReplies) {
    let outcome = match proto::ExecuteRequest::decode(passed.request) {
        Ok(request) => router.execute_forwarded(request).await.map(|reply| {
            // The sender then repeats the request by a call of its own and gets the stored result.
            let is_small = reply.encoded_len() <= REPLY_BYTES_MAX;
            Outcome::Executed(if is_small { reply.encode_to_vec().into() } else { Bytes::new() })
        }),
        Err(_) => Err(WireError::Field("forwarded_requests: cannot be decoded")),
    };
    // If the connection has ended, the next frame reports it.
    session_replies.send(outcome.unwrap_or_else(|error| Outcome::Refused(error.to_string()))).await;
}

/// Answers the heartbeats of a connection until it ends.
pub(super) async fn heartbeats(
    router: Arc<Router>,
    mut frames: tonic::Streaming<proto::AppendFrame>,
    replies: mpsc::Sender<QueuedReply>,
) {
    let mut sender = Sender::new(&router);
    let mut answering = stream::FuturesUnordered::new();
    loop {
        let frame = tokio::select! {
            frame = next_frame(&mut frames, &replies, &mut sender) => frame,
            Some(reply) = answering.next() => {
                if replies.send(QueuedReply { reply, is_urgent: false }).await.is_err() {
                    return;
                }
                continue;
            }
        };
        let Some(frame) = frame else { return };
        if let Some(node) = &sender.node {
            router.network.note_heard(node);
        }
        if let Some(asked) = frame.clock_asked {
            let clocks = router.network.clocks();
            let outcome = Outcome::Clock { asked, wall: clocks.wall(), right: clocks.agreed() };
            // If the connection has ended, the next frame reports it.
            let reply = AppendReply { session: 0, replica: 0, outcome };
            let _ = replies.send(QueuedReply { reply, is_urgent: false }).await;
        }
        for append in frame.appends {
            match group_for(&router, &append) {
                Ok(_) if answering.len() >= HEARTBEATS_MAX => {
                    refuse(&replies, &append, "too many unanswered heartbeats".to_owned()).await;
                }
                Ok(_) if !append.entries.is_empty() => {
                    refuse(&replies, &append, "heartbeat with entries".to_owned()).await;
                }
                Ok(group) => answering.push(heartbeat(group, append)),
                Err(why) => refuse(&replies, &append, why).await,
            }
        }
    }
}

async fn heartbeat(group: Arc<Group>, append: Append) -> AppendReply {
    let outcome = match convert::append_from_wire(&append) {
        Err(why) => Outcome::Refused(why),
        Ok(request) => {
            let previous = request.prev_log_id;
            match group.raft.append_entries(request).await {
                Err(error) => Outcome::Refused(error.to_string()),
                // Nothing before the first entry can conflict.
                Ok(response) if response.is_conflict() && previous.is_none() => {
                    Outcome::Refused("conflict before the first entry".to_owned())
                }
                // The matching index is not used: openraft only asked whether this replica follows.
                Ok(response) if response.is_success() => {
                    if let Some(slowest) = append.slowest {
                        group.note_slowest(slowest);
                    }
                    Outcome::Matched(None)
                }
                Ok(response) => convert::outcome_to_wire(response.into_stream_result(previous, previous)),
            }
        }
    };
    AppendReply { session: append.session, replica: group.replica_id(), outcome }
}

/// The next frame. While one is expected, keep-alive replies are sent: the sender does not see how much of a frame has
/// arrived.
async fn next_with_keepalive(
    frames: &mut tonic::Streaming<proto::AppendFrame>,
    replies: &mpsc::Sender<QueuedReply>,
    sender: &mut Sender,
    expects_until: Instant,
) -> Option<AppendFrame> {
    loop {
        let keepalive_at = Instant::now() + KEEPALIVE_INTERVAL;
        tokio::select! {
            frame = next_frame(frames, replies, sender) => return frame,
            () = sleep_until(keepalive_at), if keepalive_at < expects_until => {}
        }
        // No session has this number.
        let reply = AppendReply { session: 0, replica: 0, outcome: Outcome::Waiting { blobs: 0 } };
        replies.send(QueuedReply { reply, is_urgent: true }).await.ok()?;
    }
}

/// The next frame; none when the connection has ended or must be closed.
async fn next_frame(
    frames: &mut tonic::Streaming<proto::AppendFrame>,
    replies: &mpsc::Sender<QueuedReply>,
    sender: &mut Sender,
) -> Option<AppendFrame> {
    let frame = tokio::select! {
        frame = frames.message() => frame.ok().flatten()?,
        () = replies.closed() => return None,
    };
    let frame = match sender.read(frame) {
        Ok(frame) => frame,
        Err(error) => {
            tracing::warn!(from = sender.node.as_deref(), %error, "invalid frame from peer, stream closed");
            return None;
        }
    };
    if let Some(from) = &frame.node {
        sender.node = Some(from.clone());
    }
    if sender.node.is_none() {
        tracing::warn!("append stream without the sender's node name, stream closed");
        return None;
    }
    Some(frame)
}

fn group_for(router: &Router, append: &Append) -> Result<Arc<Group>, String> {
    let group = router.group(append.group).map_err(|error| error.to_string())?;
    group.check_not_removed(append.vote.replica)?;
    group.check_target(&append.targets)?;
    Ok(group)
}

async fn refuse(replies: &mpsc::Sender<QueuedReply>, append: &Append, why: String) {
    let replica = append.targets.first().copied().unwrap_or_default();
    let reply = AppendReply { session: append.session, replica, outcome: Outcome::Refused(why) };
    // If the connection has ended, the next frame reports it.
    let _ = replies.send(QueuedReply { reply, is_urgent: true }).await;
}

/// A group's session.
struct Inbound {
    session: u64,
    queue: Queue<Append>,
    _task: AbortOnDrop,
}

impl Inbound {
    fn begin(
        router: &Router,
        first: &Append,
        from: Arc<str>,
        replies: &mpsc::Sender<QueuedReply>,
    ) -> Result<Self, String> {
        let group = group_for(router, first)?;
        let (queue, waiting) = Queue::new();
        let session = first.session;
        let session_replies = SessionReplies { session, replica: group.replica_id(), replies: replies.clone() };
        let running = run(group.clone(), from, waiting, session_replies);
        let task = tokio::spawn(async move { drop(group.unless_deleted(running).await) });
        Ok(Self { session, queue, _task: AbortOnDrop(task) })
    }
}

/// The appends of a session that wait for its task.
struct Queue<T>(mpsc::Sender<T>);

impl<T> Queue<T> {
    fn new() -> (Self, mpsc::Receiver<T>) {
        let (queue, waiting) = mpsc::channel(2 * WINDOW_REQUESTS);
        (Self(queue), waiting)
    }

    /// Returns an append with entries if there is no room for it. A commit notification never takes the room of the
    /// window: it is dropped, and repeated by the next heartbeat.
    fn push(&self, append: T, has_entries: bool) -> Option<T> {
        if !has_entries && self.0.capacity() <= WINDOW_REQUESTS {
            return None;
        }
        if let Err(mpsc::error::TrySendError::Full(append)) = self.0.try_send(append) { Some(append) } else { None }
    }
}

/// Sends the replies of a session.
#[derive(Clone)]
pub(super) struct SessionReplies {
    session: u64,
    replica: u64,
    replies: mpsc::Sender<QueuedReply>,
}

impl SessionReplies {
    /// Returns whether it could be sent.
    pub(super) async fn send(&self, outcome: Outcome) -> bool {
        let reply = AppendReply { session: self.session, replica: self.replica, outcome };
        self.replies.send(QueuedReply { reply, is_urgent: true }).await.is_ok()
    }
}

/// A reply that waits to be sent.
pub(super) struct QueuedReply {
    pub(super) reply: AppendReply,
    is_urgent: bool,
}

impl FrameItem for QueuedReply {
    fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    fn bytes(&self) -> usize {
        if let Outcome::Executed(reply) = &self.reply.outcome { reply.len() } else { 0 }
    }
}

/// Passes a session's appends to openraft, in order, and sends the results.
async fn run(group: Arc<Group>, from: Arc<str>, waiting: mpsc::Receiver<Append>, session_replies: SessionReplies) {
    let admitting = group.clone();
    let refusing = session_replies.clone();
    let admitted = ReceiverStream::new(waiting)
        .map(move |append| admit(admitting.clone(), from.clone(), append, refusing.clone()))
        .buffered(ADMITTED_MAX);
    // The first refused append ends the session: those behind it would have no predecessor.
    let requests = admitted.take_while(|admitted| futures::future::ready(admitted.is_some()));
    // openraft reads them in a task of its own. That must end with this one, or it would keep a deleted replica.
    let (_running, ended) = oneshot::channel::<()>();
    let requests = requests.filter_map(futures::future::ready).take_until(ended);
    let mut results = pin!(group.raft.stream_append(requests));
    let mut last = None;
    while let Some(result) = results.next().await {
        let outcome = match result {
            Ok(result) => convert::outcome_to_wire(result),
            Err(error) => Outcome::Refused(error.to_string()),
        };
        // An append with entries matches more than the one before. Otherwise it announced a commit, and needs no reply.
        if last.as_ref() != Some(&outcome) && !session_replies.send(outcome.clone()).await {
            return;
        }
        last = Some(outcome);
    }
}

/// Checks an append and passes it through the gate; none when it is refused.
async fn admit(
    group: Arc<Group>,
    from: Arc<str>,
    append: Append,
    session_replies: SessionReplies,
) -> Option<AppendEntriesRequest<TypeConfig>> {
    let admitted = async {
        let request = convert::append_from_wire(&append)?;
        pass(&group, &from, &request, &session_replies).await?;
        Ok::<_, String>(request)
    };
    match admitted.await {
        Ok(request) => Some(request),
        Err(why) => {
            tracing::warn!(group = %append.group, from = %from, why, "append refused");
            session_replies.send(Outcome::Refused(why)).await;
            None
        }
    }
}

/// Waits at the gate and sends keep-alive replies meanwhile.
async fn pass(
    group: &Group,
    from: &str,
    request: &AppendEntriesRequest<TypeConfig>,
    session_replies: &SessionReplies,
) -> Result<(), String> {
    let mut blobs: Vec<BlobId> = request.entries.iter().flat_map(blobs_of).copied().collect();
    if blobs.is_empty() {
        return Ok(());
    }
    blobs.sort_unstable();
    blobs.dedup();
    let named = blobs.len() as u64;
    let holders = group.holders(Some(from));
    let mut pass = pin!(group.gate.pass(&holders, group.id(), blobs));
    let mut keepalive = interval_at(Instant::now() + KEEPALIVE_INTERVAL, KEEPALIVE_INTERVAL);
    loop {
        tokio::select! {
            passed = &mut pass => return passed,
            _ = keepalive.tick() => drop(session_replies.send(Outcome::Waiting { blobs: named }).await),
        }
    }
}

fn blobs_of(entry: &Entry) -> &[BlobId] {
    match &entry.payload {
        EntryPayload::Normal(proposed) => proposed.blobs(),
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a follower that was behind closed the sessions of a leader that kept to its window.
    #[test]
    fn commit_notifications_leave_room_for_the_whole_window() {
        let (queue, _waiting) = Queue::new();
        for request in 0..WINDOW_REQUESTS {
            (0..3).for_each(|_| assert_eq!(queue.push(request, false), None));
            assert_eq!(queue.push(request, true), None);
        }
        assert!((0..=WINDOW_REQUESTS).any(|request| queue.push(request, true).is_some()), "the queue has no limit");
    }
}
