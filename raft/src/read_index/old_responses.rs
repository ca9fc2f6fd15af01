//! Tests that responses to earlier requests confirm no read, with a real leader and scripted voters, which hold their
//! responses back until the test sends them.

use std::{
    collections::{BTreeMap, HashSet},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::{Stream, StreamExt, future::BoxFuture, stream};
use openraft::{async_runtime::watch::WatchReceiver, entry::RaftEntry};
use securanet_model::{
    AccountId, Command, DomainId, Epoch, Execute, Freshness, GroupId, MailboxName, Query, ReplicaId, RequestId,
    StoreError, TenantId, UnixMillis,
    account::{AccountCommand, AccountRef},
    directory::Quota,
};
use securanet_wire::replication::{
    AppendReply, LastAppends, Outcome, Voted, frame_from_wire,
    proto::{
        self,
        replication_server::{Replication, ReplicationServer},
    },
    replies_to_wire, vote_from_wire, vote_outcome_to_wire,
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    time::{sleep, timeout},
};
use tokio_stream::wrappers::{TcpListenerStream, UnboundedReceiverStream};
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Channel, Endpoint, Server},
};

use crate::{Groups, PeerClass, Peers, Settings, Stores, Timing, network::convert};

const GROUP: GroupId = GroupId::new(1);
const TIMEOUT: Duration = Duration::from_secs(30);
/// The leader closes a stream without responses after two seconds.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(300);

/// A voter that follows the leader.
#[derive(Clone)]
struct Voter {
    /// Whether it sends its responses to heartbeats, and to appends.
    answers_heartbeats: Arc<watch::Sender<bool>>,
    answers_appends: Arc<watch::Sender<bool>>,
    received: Arc<watch::Sender<Received>>,
}

/// What it has received for [`GROUP`].
#[derive(Clone, Copy, Default, Debug)]
struct Received {
    heartbeats: u64,
    last_entry: u64,
    /// Appends without entries, which have no response.
    commit_notifications: u64,
}

type ReplyStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Voter {
    async fn start() -> (Self, SocketAddr) {
        let voter = Self {
            answers_heartbeats: Arc::new(watch::Sender::new(true)),
            answers_appends: Arc::new(watch::Sender::new(true)),
            received: Arc::default(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = Server::builder().add_service(ReplicationServer::new(voter.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        (voter, address)
    }

    async fn until(&self, what: &str, is_so: impl FnMut(&Received) -> bool) -> Received {
        let mut received = self.received.subscribe();
        let reached = timeout(TIMEOUT, received.wait_for(is_so)).await;
        *reached.unwrap_or_else(|_| panic!("{what}: {:?}", self.received.borrow())).unwrap()
    }

    /// Handles a stream of appends or heartbeats.
    fn follow(
        &self,
        mut frames: Streaming<proto::AppendFrame>,
        answers: &watch::Sender<bool>,
        is_heartbeats: bool,
    ) -> Response<ReplyStream<proto::ReplyFrame>> {
        let ((replies, waiting), received) = (mpsc::unbounded_channel(), self.received.clone());
        tokio::spawn(async move {
            let mut last = LastAppends::default();
            let mut sessions = HashSet::new();
            while let Ok(Some(frame)) = frames.message().await {
                let frame = frame_from_wire(frame, &mut last).unwrap();
                let clock = frame.clock_asked.map(|asked| Outcome::Clock { asked, wall: now(), right: None });
                let _ = clock.map(|outcome| replies.send(AppendReply { session: 0, replica: 0, outcome }));
                for append in frame.appends {
                    let request = convert::append_from_wire(&append).unwrap();
                    let last_entry = request.entries.last().map(|entry| entry.log_id());
                    let has_reply = sessions.insert(append.session) || last_entry.is_some();
                    if has_reply {
                        let outcome = Outcome::Matched(last_entry.or(request.prev_log_id).map(convert::position));
                        let _ = replies.send(AppendReply { session: append.session, replica: 0, outcome });
                    }
                    if append.group == GROUP {
                        received.send_modify(|received| {
                            received.heartbeats += u64::from(is_heartbeats);
                            received.last_entry = last_entry.map_or(received.last_entry, |id| id.index);
                            received.commit_notifications += u64::from(!has_reply);
                        });
                    }
                }
            }
        });
        let answers = answers.subscribe();
        let replies = UnboundedReceiverStream::new(waiting).then(move |reply| {
            let mut answers = answers.clone();
            async move {
                drop(answers.wait_for(|answers| *answers).await);
                Ok(replies_to_wire(vec![reply]))
            }
        });
        let keepalives = stream::repeat(()).then(|()| async {
            sleep(KEEPALIVE_INTERVAL).await;
            let outcome = Outcome::Waiting { blobs: 0 };
            Ok(replies_to_wire(vec![AppendReply { session: 0, replica: 0, outcome }]))
        });
        Response::new(Box::pin(stream::select(replies, keepalives)))
    }
}

fn not_needed<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("not needed"))
}

#[tonic::async_trait]
impl Replication for Voter {
    type AppendStream = ReplyStream<proto::ReplyFrame>;
    type HeartbeatStream = ReplyStream<proto::ReplyFrame>;
    type SnapshotStream = ReplyStream<proto::SnapshotProgress>;
    type BlobStream = ReplyStream<proto::BlobFrame>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendFrame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        Ok(self.follow(request.into_inner(), &self.answers_appends, false))
    }

    async fn heartbeat(
        &self,
        request: Request<Streaming<proto::AppendFrame>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        Ok(self.follow(request.into_inner(), &self.answers_heartbeats, true))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> Result<Response<proto::VoteReply>, Status> {
        let vote = vote_from_wire(request.into_inner()).unwrap().vote;
        Ok(Response::new(vote_outcome_to_wire(Ok(Voted { vote, granted: true, last: None }))))
    }

    async fn transfer_leader(
        &self,
        _: Request<proto::TransferRequest>,
    ) -> Result<Response<proto::TransferReply>, Status> {
        not_needed()
    }

    async fn execute(
        &self,
        _: Request<proto::ExecuteRequest>,
    ) -> Result<Response<securanet_wire::proto::ExecuteReply>, Status> {
        not_needed()
    }

    async fn state(&self, _: Request<proto::ReplicaRequest>) -> Result<Response<proto::StateReply>, Status> {
        not_needed()
    }

    async fn read_index(&self, _: Request<proto::ReplicaRequest>) -> Result<Response<proto::ReadIndexReply>, Status> {
        not_needed()
    }

    async fn snapshot(
        &self,
        _: Request<Streaming<proto::SnapshotFrame>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        not_needed()
    }

    async fn blob(&self, _: Request<proto::BlobRequest>) -> Result<Response<Self::BlobStream>, Status> {
        not_needed()
    }

    async fn have(&self, _: Request<proto::HaveRequest>) -> Result<Response<proto::HaveReply>, Status> {
        not_needed()
    }

    async fn query(&self, _: Request<proto::QueryRequest>) -> Result<Response<proto::QueryReply>, Status> {
        not_needed()
    }

    async fn claim(&self, _: Request<proto::ClaimRequest>) -> Result<Response<proto::ClaimReply>, Status> {
        not_needed()
    }
}

struct Addresses(BTreeMap<String, SocketAddr>);

impl Peers for Addresses {
    fn channel(&self, node: &str, _class: PeerClass) -> Option<Channel> {
        Some(Endpoint::from_shared(format!("http://{}", self.0.get(node)?)).unwrap().connect_lazy())
    }
}

fn now() -> UnixMillis {
    UnixMillis::new(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64)
}

/// The leader of two scripted voters.
async fn leader() -> (Groups, [Voter; 2]) {
    let ((second, second_address), (third, third_address)) = (Voter::start().await, Voter::start().await);
    let mut settings = Settings::alone("node-1", 1, Arc::new(now));
    settings.voters = (1..=3).map(|replica| (ReplicaId::new(replica), format!("node-{replica}"))).collect();
    let addresses = [("node-2".to_owned(), second_address), ("node-3".to_owned(), third_address)];
    settings.peers = Arc::new(Addresses(BTreeMap::from(addresses)));
    // A long lease, so that the leader goes on while nobody responds.
    settings.timing = Timing { heartbeat_millis: 100, election_millis: 1500..2000, probe_millis: 4000 };
    let groups = Groups::open(settings, &Stores::in_memory()).await.unwrap();
    timeout(TIMEOUT, groups.ready()).await.expect("it was elected");
    (groups, [second, third])
}

fn write(groups: &Groups, number: u8) -> BoxFuture<'static, Result<u64, StoreError>> {
    let account = AccountRef { id: AccountId::new(1), epoch: Epoch::new(0) };
    let quota = Quota { bytes_max: None, messages_max: None };
    let command = match number {
        0 => AccountCommand::Provision { tenant: TenantId::new(1), domain: DomainId::new(1), quota },
        _ => AccountCommand::Subscribe { name: MailboxName::parse(&format!("m{number}")).unwrap(), subscribed: true },
    };
    let request = RequestId::new([number; 16]);
    let deadline = now().plus_millis(20_000);
    let request = Execute { group: GROUP, request, deadline, commands: vec![Command::Account(account, command)] };
    let groups = groups.clone();
    Box::pin(async move { Ok(groups.execute(request).await?.1) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn append_sent_before_a_read_does_not_confirm_its_leader() {
    let (groups, [second, third]) = leader().await;
    let index = write(&groups, 0).await.unwrap();
    for voter in [&second, &third] {
        voter.until("the first write", |received| received.last_entry >= index).await;
        voter.answers_heartbeats.send_replace(false);
        voter.answers_appends.send_replace(false);
    }
    // The append is under way when the read begins.
    let writing = tokio::spawn(write(&groups, 1));
    second.until("the append", |received| received.last_entry > index).await;
    let before = third.until("the append", |received| received.last_entry > index).await;
    let reader = groups.clone();
    let mut reading = tokio::spawn(async move { reader.query(GROUP, Query::Totals, Freshness::Now).await });
    second.until("heartbeats for the read", |received| received.heartbeats > before.heartbeats + 2).await;
    // The third voter's response commits the entry. The second one is notified of that, and then its response to the
    // append arrives.
    let notifications = second.received.borrow().commit_notifications;
    third.answers_appends.send_replace(true);
    let written = writing.await.unwrap().unwrap();
    second.until("the commit", |received| received.commit_notifications > notifications).await;
    second.answers_appends.send_replace(true);
    let group = groups.router().group(GROUP).unwrap();
    let has_arrived = |metrics: &openraft::RaftMetrics<_>| {
        let matched = metrics.replication.as_ref().and_then(|replication| *replication.get(&2)?);
        matched.is_some_and(|id| id.index >= written)
    };
    group.raft.wait(Some(TIMEOUT)).metrics(has_arrived, "the response has arrived").await.unwrap();
    // Meanwhile the voters may have elected another leader, which has acknowledged other writes.
    let early = timeout(Duration::from_millis(300), &mut reading).await;
    assert!(early.is_err(), "nobody has responded to a request from after its beginning: {early:?}");
    second.answers_heartbeats.send_replace(true);
    assert!(reading.await.unwrap().unwrap().1 >= written);
    assert!(group.raft.metrics().borrow_watched().state.is_leader());
}
