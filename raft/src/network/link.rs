//! One stream to another node, shared by all groups.
//!
//! A group's replication opens a session on it. What the sessions send leaves in order, gathered into frames; responses
//! name their session. When the stream breaks, every session ends, and the next session opens a new stream. Nothing is
//! retried here: openraft does that.
//!
//! Where many groups have much to send, the response to one group waits behind what the others send. So a timeout
//! applies to the stream, not to the session: any response shows that the peer is alive. If a session is dropped all
//! the same, its queued appends are discarded; otherwise a saturated link would carry the same entries again and again.
//!
//! Requests that are forwarded to a leader use the same stream, each as a session with one response, and are compressed
//! with the rest. They use a call of their own where they would wait: when they are large, when large appends are
//! queued, or when there are too many sessions.
//!
//! Limits: queued appends ([`OUTGOING_MAX`]), bytes of large ones ([`ROOM_BYTES`], so that small ones do not wait
//! behind more than that), and unread responses of a session ([`SESSION_REPLIES_MAX`]): a peer that sends more
//! responses than it got requests loses the session.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, stream};
use parking_lot::Mutex;
use securanet_wire::replication::{
    Append, AppendFrame, AppendReply, ForwardedRequest, LastAppends, Outcome, frame_to_wire, proto, replies_from_wire,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, sleep_until, timeout},
};

use super::{
    Client, Network, PeerClass, cause,
    frame_queue::{FrameItem, FrameLimits, FrameQueue},
    gather_time,
    packing::{Outgoing, PeerSupport},
    quality::{Quality, slowest_transfer},
};
use crate::runtime::AbortOnDrop;

/// Appends that wait for the stream.
const OUTGOING_MAX: usize = 256;
/// Bytes of large appends that wait for the stream: enough to keep it busy. Each session may have one more that waits
/// for room.
const ROOM_BYTES: usize = 2 * 1024 * 1024;
/// A smaller append waits for no room.
const LARGE_BYTES: usize = 64 * 1024;
/// With this many sessions, requests use calls of their own. The other node accepts four times as many, including those
/// that were dropped here.
const SESSIONS_MAX: usize = 1024;
/// Responses that wait for a session to read them.
const SESSION_REPLIES_MAX: usize = 256;
/// Bytes of entries that share a frame; a larger append is sent alone.
const FRAME_BYTES: usize = 1024 * 1024;
/// Appends that share a frame.
const FRAME_APPENDS_MAX: usize = 1024;
/// A stream that is not established by then has failed. With a new connection it takes three round trips.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// A stream without any response for this long has failed, and its sessions end.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// A session without a response of its own for this long ends, whatever the stream does: its response is lost.
const SESSION_TIMEOUT: Duration = Duration::from_secs(120);
/// On a narrow link, appends may wait this much longer, behind snapshots and blobs.
const NARROW_DELAY: Duration = Duration::from_secs(30);

/// The stream of a class to a node; opened when needed, and again after it has ended.
pub(super) struct Link {
    network: Network,
    node: String,
    class: PeerClass,
    connection: Mutex<Option<Arc<Connection>>>,
}

/// A stream that is open or being opened.
struct Connection {
    outgoing: mpsc::Sender<Waiting>,
    /// Room for large appends.
    room: Arc<Semaphore>,
    support: PeerSupport,
    sessions: Arc<Sessions>,
    quality: Arc<Quality>,
    _task: AbortOnDrop,
}

/// What waits for the stream: an append with its room, or a forwarded request.
enum Waiting {
    Append { append: Append, room: Option<OwnedSemaphorePermit> },
    ForwardedRequest(ForwardedRequest),
}

/// The sessions of a stream.
struct Sessions(Mutex<State>);

struct State {
    last: u64,
    open: HashMap<u64, mpsc::Sender<Outcome>>,
    /// The time of the last response, or of the last frame.
    last_activity: Instant,
    /// Bytes of entries that the sessions wait for a response to.
    unanswered_bytes: usize,
    /// Why the stream has ended.
    ended: Option<String>,
}

impl Sessions {
    fn new() -> Self {
        Self(Mutex::new(State {
            last: 0,
            open: HashMap::new(),
            last_activity: Instant::now(),
            unanswered_bytes: 0,
            ended: None,
        }))
    }

    fn note_activity(&self, at: Instant) {
        let mut state = self.0.lock();
        state.last_activity = state.last_activity.max(at);
    }

    fn is_open(&self, session: u64) -> bool {
        self.0.lock().open.contains_key(&session)
    }

    fn end(&self, why: String) {
        let mut state = self.0.lock();
        state.ended.get_or_insert(why);
        // Their receivers see the end.
        state.open.clear();
    }

    fn has_ended(&self) -> bool {
        self.0.lock().ended.is_some()
    }

    fn answer(&self, reply: AppendReply) {
        let mut state = self.0.lock();
        // The session may have been dropped: nothing waits for its responses then.
        let Some(session) = state.open.get(&reply.session) else { return };
        if session.try_send(reply.outcome).is_err() {
            state.open.remove(&reply.session);
        }
    }
}

impl Link {
    pub(super) fn new(network: Network, node: String, class: PeerClass) -> Self {
        Self { network, node, class, connection: Mutex::new(None) }
    }

    /// Opens a session. The error says why the node cannot be reached.
    pub(super) fn session(&self) -> Result<Session, String> {
        Ok(Session::open(self.connection()?))
    }

    /// Opens a session for a request of this size; none when the request should use a call of its own.
    pub(super) fn session_for(&self, bytes: usize) -> Option<Session> {
        let connection = self.connection().ok()?;
        let is_free = bytes < LARGE_BYTES && connection.room.available_permits() == ROOM_BYTES;
        let is_taken = connection.support.is_confirmed() && connection.sessions.0.lock().open.len() < SESSIONS_MAX;
        (is_free && is_taken).then(|| Session::open(connection))
    }

    fn connection(&self) -> Result<Arc<Connection>, String> {
        let mut standing = self.connection.lock();
        if let Some(connection) = standing.as_ref().filter(|connection| !connection.sessions.has_ended()) {
            return Ok(connection.clone());
        }
        let unknown = |why: &String| {
            if self.class == PeerClass::Votes {
                self.network.note_unreachable(&self.node, why);
            }
        };
        let client = self.network.client(&self.node, self.class).inspect_err(unknown)?;
        let (outgoing, queue) = mpsc::channel(OUTGOING_MAX);
        let room = Arc::new(Semaphore::new(ROOM_BYTES));
        let sessions = Arc::new(Sessions::new());
        let class = self.class;
        let network = self.network.clone();
        let node = self.node.clone();
        // Only heartbeats decide whether a node is reachable: they continue whatever happens to appends.
        let is_votes = class == PeerClass::Votes;
        let clocks = network.clocks().clone();
        let asked = node.clone();
        let ask = move || if is_votes { clocks.request_due(&asked) } else { None };
        let packing = Outgoing::new(network.clone(), node.clone());
        let support = packing.support();
        let peer_support = packing.support();
        let frame = FrameLimits { items_max: FRAME_APPENDS_MAX, bytes_max: FRAME_BYTES, gather: gather_time(class) };
        let frames = frames(FrameQueue::new(queue, frame), sessions.clone(), network.node().to_owned(), packing, ask);
        let open_sessions = sessions.clone();
        let quality = network.quality(&node);
        let is_narrow = quality.measured().is_narrow();
        let task = tokio::spawn(async move {
            let take = |reply: AppendReply| match reply.outcome {
                Outcome::Clock { asked, wall, right } => network.clocks().note_response(&node, asked, wall, right),
                _ => open_sessions.answer(reply),
            };
            let on_response = || {
                open_sessions.note_activity(Instant::now());
                if is_votes {
                    network.reachability().note_reachable(&node);
                }
            };
            let begin_timeout = if is_narrow && !is_votes { BEGIN_TIMEOUT + NARROW_DELAY } else { BEGIN_TIMEOUT };
            let why =
                run(client, Opening { class, time_limit: begin_timeout }, frames, &take, &peer_support, on_response)
                    .await;
            if is_votes {
                network.note_unreachable(&node, &why);
            }
            open_sessions.end(why);
        });
        let connection = Arc::new(Connection { outgoing, room, support, sessions, quality, _task: AbortOnDrop(task) });
        *standing = Some(connection.clone());
        Ok(connection)
    }
}

/// Which stream is opened, and how long that may take.
struct Opening {
    class: PeerClass,
    time_limit: Duration,
}

/// Opens the stream and distributes its responses until it ends; returns why it ended.
async fn run(
    mut client: Client,
    opening: Opening,
    frames: impl Stream<Item = proto::AppendFrame> + Send + 'static,
    take: &impl Fn(AppendReply),
    support: &PeerSupport,
    on_response: impl Fn(),
) -> String {
    let begun = timeout(opening.time_limit, async {
        match opening.class {
            PeerClass::Votes => client.heartbeat(frames).await,
            _ => client.append(frames).await,
        }
    });
    let mut replies = match begun.await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) => return cause(&status),
        Err(_) => return format!("no connection within {} s", opening.time_limit.as_secs()),
    };
    loop {
        match replies.message().await {
            Ok(Some(frame)) => {
                on_response();
                support.read_from(&frame);
                match replies_from_wire(frame) {
                    Ok(replies) => replies.into_iter().for_each(take),
                    Err(error) => return error.to_string(),
                }
            }
            Ok(None) => return "the peer closed the stream".to_owned(),
            Err(status) => return cause(&status),
        }
    }
}

impl Waiting {
    fn session(&self) -> u64 {
        match self {
            Self::Append { append, .. } => append.session,
            Self::ForwardedRequest(passed) => passed.session,
        }
    }
}

impl FrameItem for Waiting {
    fn is_urgent(&self) -> bool {
        match self {
            Self::Append { append, .. } => !append.entries.is_empty(),
            Self::ForwardedRequest(_) => true,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Append { append, .. } => append.entries_bytes(),
            Self::ForwardedRequest(passed) => passed.request.len(),
        }
    }
}

/// Turns queued items into frames, without those of sessions that have ended.
fn frames(
    queue: FrameQueue<Waiting>,
    sessions: Arc<Sessions>,
    node: String,
    outgoing: Outgoing,
    ask: impl Fn() -> Option<u64> + Send + 'static,
) -> impl Stream<Item = proto::AppendFrame> + Send + 'static {
    struct Frames<A> {
        queue: FrameQueue<Waiting>,
        sessions: Arc<Sessions>,
        node: Option<String>,
        /// The number of the next clock request, when one is due.
        ask: A,
        repeated: LastAppends,
        outgoing: Outgoing,
        /// Room of the frame that is being sent.
        rooms: Vec<OwnedSemaphorePermit>,
    }
    let frames = Frames {
        queue,
        sessions,
        node: Some(node),
        ask,
        repeated: LastAppends::default(),
        outgoing,
        rooms: Vec::new(),
    };
    stream::unfold(frames, |mut frames| async move {
        // The last frame has been sent.
        frames.rooms.clear();
        let mut frame = AppendFrame::default();
        while frame.appends.is_empty() && frame.forwarded_requests.is_empty() {
            let mut waiting = frames.queue.next().await?;
            waiting.retain(|waiting| frames.sessions.is_open(waiting.session()));
            for waiting in waiting {
                match waiting {
                    Waiting::Append { append, room } => {
                        frame.appends.push(append);
                        frames.rooms.extend(room);
                    }
                    Waiting::ForwardedRequest(passed) => frame.forwarded_requests.push(passed),
                }
            }
        }
        frames.sessions.note_activity(Instant::now());
        (frame.node, frame.clock_asked) = (frames.node.take(), (frames.ask)());
        let frame = frame_to_wire(frame, &mut frames.repeated);
        let packed = frames.outgoing.frame(frame);
        let packed = packed.inspect_err(|error| tracing::warn!(%error, "append stream failed, reconnecting"));
        Some((packed.ok()?, frames))
    })
}

/// The part of a stream that belongs to one group or one forwarded request.
pub(super) struct Session {
    id: u64,
    connection: Arc<Connection>,
    replies: mpsc::Receiver<Outcome>,
    /// Its part of the unanswered bytes of the stream.
    unanswered_bytes: usize,
}

impl Session {
    fn open(connection: Arc<Connection>) -> Self {
        let (answers, replies) = mpsc::channel(SESSION_REPLIES_MAX);
        let mut state = connection.sessions.0.lock();
        state.last += 1;
        let id = state.last;
        if state.ended.is_none() {
            state.open.insert(id, answers);
        }
        drop(state);
        Self { id, connection, replies, unanswered_bytes: 0 }
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn is_narrow(&self) -> bool {
        self.connection.quality.measured().is_narrow()
    }

    /// Sets the bytes of entries that this session waits for a response to.
    pub(super) fn set_unanswered(&mut self, bytes: usize) {
        if bytes != self.unanswered_bytes {
            let mut state = self.connection.sessions.0.lock();
            state.unanswered_bytes = state.unanswered_bytes + bytes - self.unanswered_bytes;
            self.unanswered_bytes = bytes;
        }
    }

    /// Sends an append; waits while too much is queued.
    pub(super) async fn send(&self, append: Append) {
        let bytes = append.entries_bytes();
        let room = match u32::try_from(bytes.min(ROOM_BYTES)) {
            Ok(room) if bytes >= LARGE_BYTES => self.connection.room.clone().acquire_many_owned(room).await.ok(),
            _ => None,
        };
        // An error means that the stream has ended, which the next response reports.
        let _ = self.connection.outgoing.send(Waiting::Append { append, room }).await;
    }

    /// Forwards a request; returns its result, or why that is not known.
    pub(super) async fn forward_request(mut self, request: Bytes) -> Result<Bytes, String> {
        let passed = ForwardedRequest { session: self.id, request };
        // As above.
        let _ = self.connection.outgoing.send(Waiting::ForwardedRequest(passed)).await;
        match self.reply().await? {
            Outcome::Executed(reply) => Ok(reply),
            Outcome::Refused(why) => Err(why),
            other => Err(format!("the peer sent an unexpected reply to a request: {other:?}")),
        }
    }

    /// Completes when no response can be expected any more to what was sent, or last answered, at this time.
    ///
    /// The sender does not see how much has arrived, so it allows for the slowest supported link: repeating appends
    /// that are still on their way would fill that link. A broken connection ends the stream earlier.
    pub(super) fn no_reply(&self, since: Instant) -> impl Future<Output = ()> + Send + use<> {
        let sessions = self.connection.sessions.clone();
        let quality = self.connection.quality.clone();
        async move {
            sleep_until(since + TIMEOUT).await;
            loop {
                let last_activity = sessions.0.lock().last_activity;
                let transfer = slowest_transfer(sessions.0.lock().unanswered_bytes);
                let delay = if quality.measured().is_narrow() { NARROW_DELAY } else { Duration::ZERO };
                let until = (last_activity.max(since) + TIMEOUT).min(since + SESSION_TIMEOUT) + transfer + delay;
                if until <= Instant::now() {
                    return;
                }
                // The allowance shrinks when other sessions get their responses.
                sleep_until(until.min(Instant::now() + TIMEOUT)).await;
            }
        }
    }

    /// The next response. The error says why the stream has ended.
    pub(super) async fn reply(&mut self) -> Result<Outcome, String> {
        let ended = || {
            let state = self.connection.sessions.0.lock();
            state.ended.clone().unwrap_or_else(|| "the peer sent more replies than it got requests".to_owned())
        };
        match self.replies.recv().await {
            Some(outcome) => Ok(outcome),
            None => Err(ended()),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.set_unanswered(0);
        self.connection.sessions.0.lock().open.remove(&self.id);
    }
}
