//! Pipelines the appends of one group to one replica.
//!
//! openraft provides a stream of requests that lasts as long as it leads, and expects the responses in order. Requests
//! are sent as long as the window has room, so a commit takes one round trip however many are in flight. The pipeline
//! fails when something is in flight and the link has received no response for two seconds ([`TIMEOUT`]), plus the
//! time that its bytes take on the slowest supported link.
//!
//! After the first request, one without entries only announces a commit. It is answered only if it is refused: a
//! response would repeat the previous one, and cost both nodes as much as that for an entry.

use std::{collections::VecDeque, sync::Arc};

use futures::{Stream, StreamExt, stream};
use openraft::{
    errors::{RPCError, Timeout, Unreachable},
    network::RPCTypes,
    raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult},
};
use securanet_model::GroupId;
use securanet_wire::replication::{Append, Outcome};
use tokio::time::Instant;

use super::{
    QuorumAcks, convert,
    link::{Link, Session, TIMEOUT},
    quorum_acks::Sent,
};
use crate::types::{TypeConfig, Vote};

/// Requests in flight. openraft itself pipelines 64 on the receiving side.
pub(crate) const WINDOW_REQUESTS: usize = 64;
/// Bytes of entries in flight (a larger request is sent alone): what 100 Mbit/s carry in a round trip of 320 ms.
const WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// The same on a narrow link, which all groups share.
const NARROW_WINDOW_BYTES: usize = 8 * 1024;

type Answer = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Sender and receiver of a group's appends.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) group: GroupId,
    pub(super) own: u64,
    pub(super) target: u64,
    /// The log index of the slowest member, sent with heartbeats.
    pub(super) slowest: Option<u64>,
}

/// Sends the requests of `input` and returns the responses, in order. If the response to the first request is `known`
/// already, it is the only one.
///
/// The session is opened with the first request, not before: after a failure openraft pauses before it provides one,
/// and a session that ended in that pause would end the pause.
pub(super) fn pipeline<S, K>(
    link: &Arc<Link>,
    route: Route,
    acks: &QuorumAcks,
    known: K,
    input: S,
) -> impl Stream<Item = Answer> + Send + use<S, K>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    K: FnOnce(&AppendEntriesRequest<TypeConfig>) -> Option<StreamAppendResult<TypeConfig>> + Send + 'static,
{
    stream::unfold(State::New(link.clone(), acks.clone(), known, input), move |state| async move {
        let begun = match state {
            State::New(link, acks, known, mut input) => {
                let first = input.next().await?;
                if let Some(answer) = known(&first) {
                    return Some((Ok(answer), State::Ended));
                }
                begin(&link, route, acks, &first, input).await
            }
            State::Begun(pipeline) => Ok(pipeline),
            State::Ended => return None,
        };
        match begun {
            Ok(mut pipeline) => {
                let answer = pipeline.next().await?;
                let goes_on = matches!(answer, Ok(Ok(_)));
                Some((answer, if goes_on { State::Begun(pipeline) } else { State::Ended }))
            }
            Err(error) => Some((Err(error), State::Ended)),
        }
    })
}

enum State<S, K> {
    New(Arc<Link>, QuorumAcks, K, S),
    Begun(Pipeline<S>),
    Ended,
}

/// Sends the first request.
async fn begin<S>(
    link: &Arc<Link>,
    route: Route,
    acks: QuorumAcks,
    first: &AppendEntriesRequest<TypeConfig>,
    input: S,
) -> Result<Pipeline<S>, RPCError<TypeConfig>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin,
{
    let session = link.session().map_err(Unreachable::from_string)?;
    let under_way = VecDeque::new();
    let since = Instant::now();
    let input = Some(input);
    let vote = first.vote;
    let mut pipeline = Pipeline { session, route, vote, acks, input, under_way, bytes_under_way: 0, since };
    pipeline.ask(first).await.map(|()| pipeline)
}

struct Pipeline<S> {
    session: Session,
    route: Route,
    /// That of the leader.
    vote: Vote,
    acks: QuorumAcks,
    /// None when it has ended.
    input: Option<S>,
    /// The requests in flight, each with its bytes.
    under_way: VecDeque<(Sent, usize)>,
    bytes_under_way: usize,
    /// The time of the last response, or of the first request sent since then.
    since: Instant,
}

/// Why a pipeline woke up.
enum Event {
    Request(Option<AppendEntriesRequest<TypeConfig>>),
    Reply(Result<Outcome, String>),
    Timeout,
}

impl<S> Pipeline<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin,
{
    /// The next response; none when all requests are answered and no more come.
    async fn next(&mut self) -> Option<Answer> {
        loop {
            if self.input.is_none() && self.under_way.is_empty() {
                return None;
            }
            match self.wait().await {
                Event::Request(None) => self.input = None,
                Event::Request(Some(request)) => {
                    // A request without entries announces a commit.
                    let is_news = request.entries.is_empty();
                    let sent = if is_news { self.tell(&request).await } else { self.ask(&request).await };
                    if let Err(error) = sent {
                        return Some(Err(error));
                    }
                }
                Event::Reply(Ok(outcome)) => {
                    self.since = Instant::now();
                    if let Some(answer) = self.answer(outcome) {
                        return Some(answer);
                    }
                }
                Event::Reply(Err(why)) => return Some(Err(self.unreachable(&why))),
                Event::Timeout => return Some(Err(self.timeout_error())),
            }
        }
    }

    async fn wait(&mut self) -> Event {
        let window_bytes = if self.session.is_narrow() { NARROW_WINDOW_BYTES } else { WINDOW_BYTES };
        let has_room =
            self.under_way.is_empty() || self.under_way.len() < WINDOW_REQUESTS && self.bytes_under_way < window_bytes;
        let waits = !self.under_way.is_empty();
        let no_reply = self.session.no_reply(self.since);
        let next = async {
            match &mut self.input {
                Some(input) if has_room => input.next().await,
                _ => futures::future::pending().await,
            }
        };
        tokio::select! {
            reply = self.session.reply() => Event::Reply(reply),
            request = next => Event::Request(request),
            () = no_reply, if waits => Event::Timeout,
        }
    }

    /// Sends a request that is answered.
    async fn ask(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), RPCError<TypeConfig>> {
        let append = self.append(request);
        let bytes = append.entries_bytes();
        self.under_way.push_back((self.acks.mark(), bytes));
        self.bytes_under_way += bytes;
        self.session.set_unanswered(self.bytes_under_way);
        self.send(append).await?;
        if self.under_way.len() == 1 {
            self.since = Instant::now();
        }
        Ok(())
    }

    /// Sends a request that is answered only if it is refused.
    async fn tell(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), RPCError<TypeConfig>> {
        self.send(self.append(request)).await
    }

    fn append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Append {
        let append = convert::append_to_wire(self.session.id(), self.route.group, self.route.target, request);
        Append { slowest: self.route.slowest, ..append }
    }

    async fn send(&mut self, append: Append) -> Result<(), RPCError<TypeConfig>> {
        tokio::select! {
            () = self.session.send(append) => Ok(()),
            () = self.session.no_reply(Instant::now()) => Err(self.timeout_error()),
        }
    }

    fn answer(&mut self, outcome: Outcome) -> Option<Answer> {
        let answer = match outcome {
            // Clock replies are handled by the link, and the reply to a forwarded request is no response to an append.
            Outcome::Waiting { .. } | Outcome::Clock { .. } | Outcome::Executed(_) => return None,
            Outcome::Matched(upto) => Ok(Ok(upto.map(convert::log_id))),
            Outcome::Conflict(at) => Ok(Err(StreamAppendError::Conflict(convert::log_id(at)))),
            Outcome::HigherVote(vote) => Ok(Err(StreamAppendError::HigherVote(convert::vote(vote)))),
            Outcome::Refused(why) => Err(self.unreachable(&why)),
        };
        match self.under_way.pop_front() {
            Some((sent, bytes)) => {
                self.bytes_under_way -= bytes;
                self.session.set_unanswered(self.bytes_under_way);
                if matches!(answer, Ok(Ok(_))) {
                    self.acks.note(&self.vote, self.route.target, sent);
                }
            }
            None if matches!(answer, Ok(Ok(_))) => {
                return Some(Err(self.unreachable("the peer sent more replies than it got requests")));
            }
            // A commit notification was refused.
            None => {}
        }
        Some(answer)
    }

    fn unreachable(&self, why: &str) -> RPCError<TypeConfig> {
        Unreachable::from_string(format!("group {}, replica {}: {why}", self.route.group, self.route.target)).into()
    }

    fn timeout_error(&self) -> RPCError<TypeConfig> {
        let Route { own: id, target, .. } = self.route;
        Timeout { action: RPCTypes::AppendEntries, id, target, timeout: TIMEOUT }.into()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use securanet_model::UnixMillis;

    use super::*;
    use crate::{
        clocks::Clocks,
        network::{Network, NoPeers, PeerClass, RateLimit},
        types::Vote,
    };

    /// Regression test: each failure was returned before openraft had begun to pause, and a leader whose follower
    /// refused connections did nothing else.
    #[tokio::test]
    async fn unreachable_node_is_reported_once_per_request() {
        let clocks = Clocks::new(Arc::new(|| UnixMillis::new(0)));
        let network = Network::new("here", Arc::new(NoPeers), clocks, RateLimit::new(1));
        let link = network.link("there", PeerClass::Appends);
        let route = Route { group: GroupId::new(1), own: 1, target: 2, slowest: None };
        let acks = QuorumAcks::new(1);
        let mut pausing = Box::pin(pipeline(&link, route, &acks, |_| None, stream::pending()));
        assert!(pausing.next().now_or_never().is_none(), "answered what nobody asked");
        let request =
            AppendEntriesRequest { vote: Vote::new(1, 1), prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let mut asked = Box::pin(pipeline(&link, route, &acks, |_| None, stream::iter([request])));
        assert!(matches!(asked.next().await, Some(Err(RPCError::Unreachable(_)))));
        assert!(asked.next().await.is_none());
    }
}
