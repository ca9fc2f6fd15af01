//! Connects a group's replicas on different nodes.
//!
//! A node implements [`Peers`], which provides connections to other nodes; everything else is here. [`Network`] makes
//! the clients that openraft uses ([`peer`]). Appends of all groups to a node share one stream, compressed between
//! sites ([`packing`]), together with requests that are forwarded to that node as the leader. Heartbeats use another
//! stream on a connection of their own, where those of all groups are gathered for some milliseconds ([`link`]).
//! Appends are pipelined ([`pipeline`]) and start where a voter's log ends ([`ends`]). What the others acknowledge shows
//! whether this replica still leads ([`quorum_acks`]). Interrupted snapshots are resumed ([`snapshot`]).
//! [`ReplicationService`](crate::ReplicationService) handles the requests of other nodes.
//!
//! Every wait is limited: an append waits two seconds for any response on its stream, a vote as long as openraft says,
//! a chunk of a snapshot half a minute; appends and chunks also get the time that their bytes take on a narrow link.
//! Every queue is bounded, so that a fast sender waits for a slow receiver.
//!
//! A single node has no peers ([`NoPeers`]): every call fails. With one voter openraft makes none. The calls return
//! `Unreachable` and not success, so that a wrong membership shows as a group without quorum instead of a group that
//! confirms its own entries.

mod arrivals;
pub(crate) mod convert;
mod ends;
mod forwarded;
pub(crate) mod frame_queue;
mod link;
pub(crate) mod packing;
mod peer;
pub(crate) mod pipeline;
mod probe;
mod quality;
mod quorum_acks;
mod rate_limit;
mod reachability;
mod relayed;
mod reversion;
pub(crate) mod rows;
mod snapshot;
mod window;

use std::{collections::HashMap, sync::Arc, time::Duration};

use openraft::RaftNetworkFactory;
use parking_lot::Mutex;
use prost::Message;
use securanet_model::{BlobId, Execute, GroupId, Reply, StoreError, limits};
use securanet_wire::{
    outcome_from_wire,
    proto::ExecuteReply,
    replication::{
        FetchBlobsRequest, MESSAGE_BYTES_MAX, ReplicaRequest, forward_to_wire, had_from_wire, have_to_wire,
        proto::{self, replication_client::ReplicationClient},
        read_index_from_wire, replica_to_wire, state_outcome_from_wire,
    },
};
use tokio::time::timeout;
use tonic::{Code, Response, Status, transport::Channel};

pub(crate) use self::probe::Relation;
pub use self::quality::LinkStatus;
pub(crate) use self::rows::{join_row, split_row};
use self::{ends::Ends, forwarded::ForwardedContent, link::Link, reachability::Reachability, reversion::Confirmed};
pub(crate) use self::{peer::Peer, quorum_acks::QuorumAcks, rate_limit::RateLimit};
use crate::{
    clocks::Clocks,
    log::GroupLog,
    members::MemberState,
    retention::Slowest,
    state::Replica,
    types::{Member, TypeConfig},
};

/// Heartbeats to one node, and their responses, wait this long for those of other groups, which are sent at the same
/// time. A reader that requests a read index from its leader waits for it, too.
const HEARTBEAT_GATHER: Duration = Duration::from_millis(5);
/// Commit notifications wait this long for entries to share a frame with. A reader at a follower waits for it.
const COMMIT_GATHER: Duration = Duration::from_millis(2);

/// How long items that are not urgent are gathered on a stream of a class.
pub(crate) const fn gather_time(class: PeerClass) -> Duration {
    match class {
        PeerClass::Votes => HEARTBEAT_GATHER,
        _ => COMMIT_GATHER,
    }
}

/// The other node itself responds within the time that a commit may take.
const FORWARD_TIMEOUT: Duration = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS + 1000);

/// Kinds of traffic to another node. Each class has a connection of its own, so that nothing small waits behind
/// something large.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum PeerClass {
    /// Votes, heartbeats and leadership transfers.
    Votes,
    /// Log entries.
    Appends,
    /// Blobs that an entry or a reader waits for.
    Blobs,
    /// Other blobs.
    Bulk,
    /// Snapshots.
    Snapshots,
}

/// Provides connections to other nodes. Implemented where addresses and certificates are known.
pub trait Peers: Send + Sync + 'static {
    /// The connection of a class to a node, or none when the node is not known. It need not be established yet: it
    /// connects at first use, and again after it breaks.
    fn channel(&self, node: &str, class: PeerClass) -> Option<Channel>;

    /// Like [`Self::channel`], for content that may fill a narrow link. A ping waits behind it, so a late reply must not
    /// close the connection.
    fn patient_channel(&self, node: &str, class: PeerClass) -> Option<Channel> {
        self.channel(node, class)
    }

    /// Whether a node is in the same site as this one; none when that is not known.
    fn is_near(&self, _node: &str) -> Option<bool> {
        None
    }
}

/// A node without peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn channel(&self, _node: &str, _class: PeerClass) -> Option<Channel> {
        None
    }
}

/// A client for one connection.
type Client = ReplicationClient<Channel>;

/// Connections to all other nodes, for all groups. Clones share them.
#[derive(Clone)]
pub(crate) struct Network(Arc<Shared>);

struct Shared {
    node: String,
    peers: Arc<dyn Peers>,
    /// At most two for each node that this one leads a group with.
    links: Mutex<HashMap<(String, PeerClass), Arc<Link>>>,
    reachability: Reachability,
    clocks: Clocks,
    rate_limit: RateLimit,
    forwarded: ForwardedContent,
}

impl Network {
    pub(crate) fn new(node: &str, peers: Arc<dyn Peers>, clocks: Clocks, rate_limit: RateLimit) -> Self {
        let node = node.to_owned();
        let links = Mutex::default();
        let reachability = Reachability::default();
        let forwarded = ForwardedContent::default();
        Self(Arc::new(Shared { node, peers, links, reachability, clocks, rate_limit, forwarded }))
    }

    /// This node's name.
    pub(crate) fn node(&self) -> &str {
        &self.0.node
    }

    /// Which nodes are unreachable.
    fn reachability(&self) -> &Reachability {
        &self.0.reachability
    }

    /// Notes that heartbeats, and the clock requests that are sent with them, do not reach a node.
    fn note_unreachable(&self, node: &str, why: &str) {
        self.reachability().note_unreachable(node, why);
        self.clocks().note_unreachable(node);
    }

    /// The clocks of other nodes.
    pub(crate) fn clocks(&self) -> &Clocks {
        &self.0.clocks
    }

    /// The rate limit of bulk traffic.
    pub(crate) fn rate_limit(&self) -> &RateLimit {
        &self.0.rate_limit
    }

    /// The content of forwarded requests, sent and received.
    fn forwarded(&self) -> &ForwardedContent {
        &self.0.forwarded
    }

    /// Notes that a node has forwarded a request to this one.
    pub(crate) fn note_forwarded(&self, node: &str, request: &Execute) {
        if self.is_far(node) {
            self.forwarded().remember(node, request);
        }
    }

    /// Whether a node is known to be in this one's site: requests to it are cheap.
    pub(crate) fn is_near(&self, node: &str) -> bool {
        self.0.peers.is_near(node) == Some(true)
    }

    /// Whether a node is known to be in another site: traffic to it is worth compressing.
    fn is_far(&self, node: &str) -> bool {
        self.0.peers.is_near(node) == Some(false)
    }

    /// A client for a node.
    pub(crate) fn client(&self, node: &str, class: PeerClass) -> Result<Client, String> {
        let client = ReplicationClient::new(self.channel(node, class)?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn channel(&self, node: &str, class: PeerClass) -> Result<Channel, String> {
        // A patient connection that breaks behind a proxy is noticed only after minutes, which commits cannot wait for.
        let is_patient = match class {
            PeerClass::Votes => false,
            PeerClass::Appends => self.quality(node).measured().is_narrow(),
            PeerClass::Blobs | PeerClass::Bulk | PeerClass::Snapshots => true,
        };
        let peers = &self.0.peers;
        let channel = if is_patient { peers.patient_channel(node, class) } else { peers.channel(node, class) };
        channel.ok_or_else(|| format!("node {node:?} is unreachable: its address is not known"))
    }

    /// Commits a request in a group that a node leads.
    pub(crate) async fn execute(&self, node: &str, request: &Execute) -> Result<(Vec<Reply>, u64), StoreError> {
        let unavailable = |why: String| StoreError::Unavailable(format!("node {node:?}: {why}"));
        if self.is_far(node) {
            self.forwarded().keep(request);
        }
        let asked = timeout(FORWARD_TIMEOUT, self.forward_request(node, forward_to_wire(self.node(), request))).await;
        let asked = asked.map_err(|_| unavailable(format!("no reply within {} s", FORWARD_TIMEOUT.as_secs())))?;
        outcome_from_wire(&asked.map_err(unavailable)?).map_err(|error| unavailable(error.to_string()))?
    }

    /// Forwards a request on the stream of appends if it need not wait there, else by a call of its own; also when the
    /// reply is too large for the stream.
    async fn forward_request(&self, node: &str, request: proto::ExecuteRequest) -> Result<ExecuteReply, String> {
        if let Some(session) = self.link(node, PeerClass::Appends).session_for(request.encoded_len()) {
            let reply = session.forward_request(request.encode_to_vec().into()).await?;
            if !reply.is_empty() {
                return ExecuteReply::decode(reply).map_err(|error| error.to_string());
            }
        }
        let mut client = self.client(node, PeerClass::Appends)?;
        client.execute(request).await.map(Response::into_inner).map_err(|status| cause(&status))
    }

    /// Requests the state of a group's replica from a node.
    pub(crate) async fn member_state(&self, node: &str, group: GroupId, target: u64) -> Result<MemberState, String> {
        let mut client = self.client(node, PeerClass::Votes)?;
        let reply = client.state(self.ask(group, target)).await.map_err(|status| cause(&status))?;
        self.0.reachability.note_reachable(node);
        let state = state_outcome_from_wire(reply.into_inner()).map_err(|error| error.to_string())??;
        Ok(MemberState { is_missing_blobs: state.is_missing_blobs })
    }

    /// Has a node store blobs that are here; returns when they are durable there.
    pub(crate) async fn have(&self, node: &str, group: GroupId, target: u64, blobs: &[BlobId]) -> Result<(), String> {
        let failed = |why: &dyn std::fmt::Display| format!("node {node:?}: {why}");
        let ask = FetchBlobsRequest { node: self.node().to_owned(), group, target, blobs: blobs.to_vec() };
        let mut client = self.client(node, PeerClass::Bulk)?;
        match client.have(have_to_wire(&ask)).await {
            Ok(reply) => had_from_wire(reply.into_inner()).map_err(|error| failed(&error))?.map_err(|why| failed(&why)),
            // An older release fetches them when it receives the entry.
            Err(status) if status.code() == Code::Unimplemented => Ok(()),
            Err(status) => Err(failed(&cause(&status))),
        }
    }

    /// Requests the read index from a node that leads a group.
    pub(crate) async fn read_index(&self, node: &str, group: GroupId, target: u64) -> Result<u64, String> {
        let failed = |why: &dyn std::fmt::Display| format!("node {node:?}: {why}");
        let mut client = self.client(node, PeerClass::Votes)?;
        let reply = client.read_index(self.ask(group, target)).await.map_err(|status| failed(&cause(&status)))?;
        self.0.reachability.note_reachable(node);
        let index = read_index_from_wire(reply.into_inner()).map_err(|error| failed(&error))?;
        index.map_err(|why| failed(&why))
    }

    fn ask(&self, group: GroupId, target: u64) -> proto::ReplicaRequest {
        replica_to_wire(&ReplicaRequest { node: self.node().to_owned(), group, target })
    }

    /// The stream of a class to a node, shared by all groups.
    fn link(&self, node: &str, class: PeerClass) -> Arc<Link> {
        let mut links = self.0.links.lock();
        let link = links.entry((node.to_owned(), class));
        link.or_insert_with(|| Arc::new(Link::new(self.clone(), node.to_owned(), class))).clone()
    }
}

/// Makes the clients of one group's replica.
pub(crate) struct GroupNetwork {
    network: Network,
    replica_id: u64,
    replica: Arc<Replica>,
    ends: Ends,
    slowest: Slowest,
    acks: QuorumAcks,
}

impl GroupNetwork {
    pub(crate) fn new(
        network: Network,
        replica_id: u64,
        replica: Arc<Replica>,
        log: GroupLog,
        slowest: Slowest,
        acks: QuorumAcks,
    ) -> Self {
        Self { network, replica_id, replica, ends: Ends::new(log), slowest, acks }
    }

    fn peer(&self, target: u64, member: &Member, class: PeerClass) -> Peer {
        let network = self.network.clone();
        let replica = self.replica.clone();
        let ends = self.ends.clone();
        let slowest = self.slowest.clone();
        let acks = self.acks.clone();
        let own = self.replica_id;
        let node = member.node.clone();
        let confirmed = Confirmed::default();
        Peer { network, replica, ends, slowest, acks, own, target, node, class, confirmed }
    }
}

impl RaftNetworkFactory<TypeConfig> for GroupNetwork {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, PeerClass::Appends)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, PeerClass::Votes)
    }

    async fn new_snapshot_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, PeerClass::Snapshots)
    }
}

/// Why a call to another node failed, such as "connection refused": the innermost cause, without the layers of tonic
/// and h2 around it.
pub(crate) fn cause(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        (text, source) = (error.to_string(), error.source());
    }
    if text.is_empty() { status.code().to_string() } else { text }
}
