//! The enrolment and membership services of a store: join requests, certificate renewals and reports.

mod enrol;

use std::sync::{Arc, OnceLock};

use securanet_gateway::{
    link::{ClusterId, Identity, NodeName, PeerInfo, level_of, sha256},
    model::{
        GroupId,
        directory::{Cluster, DirectoryCommand, DirectoryReply},
        level::Level,
        nodes::{Authority, Node, NodeFacts, NodeState},
        queries,
    },
    store::{Store, client::StoreClient},
};
use securanet_raft::Groups;
use securanet_wire::enrolment::{
    Certificate, MESSAGE_BYTES_MAX, NodeJoinRequest, REPORT_BYTES_MAX, StoreAddress, Welcome, join_from_wire,
    joined_to_wire,
    proto::{
        GreetReply, GreetRequest, IntroduceReply, IntroduceRequest, InventoryReply, InventoryRequest, JoinReply,
        JoinRequest, LogMarks, RenewReply, RenewRequest, ReportReply, ReportRequest,
        enrolment_server::{Enrolment, EnrolmentServer},
        membership_server::{Membership, MembershipServer},
    },
    renew_from_wire, renewed_to_wire, report_to_wire,
};
use tonic::{Request, Response, Status};

use super::{
    inventory,
    joining::authority,
    node_list::{LinkPeers, NodeList, incarnation},
    old_copy::OldCopyCheck,
};
use crate::status::report::Reporter;

/// The store of this process, once it is open.
pub(crate) type Opened = Arc<OnceLock<Arc<dyn Store>>>;

/// Handles join requests and signs certificates.
#[derive(Clone)]
pub(crate) struct Registrar {
    pub(super) node: NodeName,
    pub(super) store: Opened,
    pub(super) groups: Groups,
    pub(super) reporter: Arc<Reporter>,
    pub(super) node_list: Arc<NodeList>,
    pub(super) peers: Arc<LinkPeers>,
    pub(super) old_copy: Arc<OldCopyCheck>,
}

/// The reason for a refusal, for the operator of the requesting node.
type Refused = String;

impl Registrar {
    /// The service for nodes without a certificate; they need a join token or an enrolment secret.
    pub(crate) fn for_strangers(&self) -> EnrolmentServer<Self> {
        EnrolmentServer::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The service for nodes with a certificate.
    pub(crate) fn for_nodes(&self) -> MembershipServer<Self> {
        let server = MembershipServer::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        server.max_encoding_message_size(REPORT_BYTES_MAX)
    }

    fn client(&self) -> Result<StoreClient, Refused> {
        let store = self.store.get().ok_or("this store is starting: retry in a few seconds")?;
        Ok(StoreClient::new(store.clone()))
    }

    async fn admit(&self, ask: &NodeJoinRequest) -> Result<Welcome, Refused> {
        let client = self.client()?;
        let key = authority::key_digest(&ask.certificate_request).map_err(|error| format!("{error:#}"))?;
        let token = sha256(&ask.secret);
        check_kind(&client, &token, &ask.facts).await?;
        self.welcome(ask, DirectoryCommand::Join { token, key, facts: ask.facts.clone() }).await
    }

    /// Commits the command that admits a node, and signs its certificate.
    async fn welcome(&self, ask: &NodeJoinRequest, join: DirectoryCommand) -> Result<Welcome, Refused> {
        let client = self.client()?;
        let node = match client.directory(join).await.map_err(|error| error.to_string())? {
            DirectoryReply::Node(node) => node,
            DirectoryReply::Refused(refusal) => return Err(refusal.to_string()),
            other => return Err(format!("unexpected response of the directory group: {other:?}")),
        };
        let cluster = cluster(&client).await?;
        let name = node.facts.name.clone();
        let id = ClusterId::new(cluster.id);
        let identity = Identity { node: name, cluster: id, replica: Some(incarnation(&node)) };
        let certificate = certificate(&client, &identity, &ask.certificate_request).await?;
        let stores = nodes(&client).await?.into_iter().filter(|other| other.state != NodeState::Removed);
        let stores = stores.filter(|other| other.facts.store && other.facts.name != node.facts.name);
        let store = |store: Node| {
            let NodeFacts { name, site, address, .. } = store.facts;
            Some(StoreAddress { node: name, address: address?, site: Some(site) })
        };
        let stores = stores.filter_map(store).collect();
        tracing::info!(node = %node.facts.name, site = %node.facts.site, replica = ?node.replica, "node joined");
        let shards = if self.has_first_shards(&client, &node).await? { cluster.shards } else { 0 };
        Ok(Welcome { certificate, replica: node.replica, shards, stores })
    }

    /// Whether a node that has just joined creates the first shards of `default`. Not if their replicas were listed before.
    async fn has_first_shards(&self, client: &StoreClient, node: &Node) -> Result<bool, Refused> {
        if !node.facts.store || self.groups.levels().of(GroupId::DIRECTORY) < Level::PLACEMENTS {
            return Ok(true);
        }
        let layout = client.read(queries::layout(None)).await.map_err(|error| error.to_string())?;
        let replicas = super::listed::replicas(layout.as_ref(), GroupId::new(1));
        Ok(replicas.is_none_or(|replicas| replicas.iter().any(|replica| Some(replica.id) == node.replica)))
    }

    async fn renew(&self, identity: &Identity, request: &[u8]) -> Result<Certificate, Refused> {
        let client = self.client()?;
        let nodes = nodes(&client).await?;
        let node = nodes.into_iter().find(|node| node.facts.name == identity.node);
        // The connection was accepted with this store's copy of the node list, which may be older than `nodes`.
        let node = node.filter(|node| node.state != NodeState::Removed && Some(incarnation(node)) == identity.replica);
        node.ok_or_else(|| format!("node {} was removed from the cluster or replaced", identity.node))?;
        let renewed = certificate(&client, identity, request).await?;
        tracing::info!(node = %identity.node, "node certificate renewed");
        Ok(renewed)
    }
}

/// The refusal of a node with an older release. It applies even while the cluster is at a lower level, because the level may be
/// raised at any moment without taking the new node into account ([`crate::cluster::levels`]).
fn too_old() -> Refused {
    "the stores of this cluster run a newer release: install it on this node too, then join with the same token"
        .to_owned()
}

/// Refuses a gateway with the name of a former store, and the reverse, because the two kinds have different incarnation
/// numbers. Without a valid token there is no check, so that its result reveals nothing.
async fn check_kind(client: &StoreClient, token: &[u8; 32], facts: &NodeFacts) -> Result<(), Refused> {
    let tokens = client.read(queries::join_tokens()).await.map_err(|error| error.to_string())?;
    if !tokens.iter().any(|waiting| waiting.digest == *token) {
        return Ok(());
    }
    let before = nodes(client).await?.into_iter().find(|node| node.facts.name == facts.name);
    match before.filter(|before| before.facts.store != facts.store) {
        Some(before) => {
            let kind = if before.facts.store { "a store" } else { "a gateway" };
            Err(format!("node {} was {kind} before: choose another name", facts.name))
        }
        None => Ok(()),
    }
}

/// Signs a certificate for a node of the cluster.
async fn certificate(client: &StoreClient, identity: &Identity, request: &[u8]) -> Result<Certificate, Refused> {
    authority::sign(&authority(client).await?, identity, request).map_err(|error| format!("{error:#}"))
}

/// The cluster's CA.
pub(crate) async fn authority(client: &StoreClient) -> Result<Authority, Refused> {
    let authority = client.read(queries::authority()).await.map_err(|error| error.to_string())?;
    authority.ok_or_else(|| "the cluster has no CA".to_owned())
}

async fn cluster(client: &StoreClient) -> Result<Cluster, Refused> {
    let cluster = client.read(queries::cluster()).await.map_err(|error| error.to_string())?;
    cluster.ok_or_else(|| "the cluster has not been created yet".to_owned())
}

/// The node list of the directory group.
pub(crate) async fn nodes(client: &StoreClient) -> Result<Vec<Node>, Refused> {
    client.read(queries::nodes()).await.map_err(|error| error.to_string())
}

fn wrong(error: &securanet_wire::WireError) -> Status {
    Status::invalid_argument(error.to_string())
}

#[tonic::async_trait]
impl Enrolment for Registrar {
    async fn introduce(&self, request: Request<IntroduceRequest>) -> Result<Response<IntroduceReply>, Status> {
        self.introduction(request.get_ref()).await.map(Response::new).map_err(Status::unavailable)
    }

    /// Refusals are logged by the joining node only, because it retries until it is admitted.
    async fn enrol(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        let known = level_of(&request);
        let ask = join_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        Ok(Response::new(joined_to_wire(&self.admit_with_secret(&ask, known).await)))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        let known = level_of(&request);
        let ask = join_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let outcome = if known < Level::NEWEST { Err(too_old()) } else { self.admit(&ask).await };
        if let Err(why) = &outcome {
            tracing::warn!(node = %ask.facts.name, why, "join request refused");
        }
        Ok(Response::new(joined_to_wire(&outcome)))
    }
}

#[tonic::async_trait]
impl Membership for Registrar {
    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let peer = request.extensions().get::<PeerInfo>().cloned();
        let peer = peer.ok_or_else(|| Status::unauthenticated("no client certificate"))?;
        let ask = renew_from_wire(request.into_inner()).map_err(|error| wrong(&error))?;
        let outcome = Self::renew(self, &peer.identity, &ask).await;
        Ok(Response::new(renewed_to_wire(&outcome)))
    }

    async fn compare_logs(&self, request: Request<LogMarks>) -> Result<Response<LogMarks>, Status> {
        let store = request.extensions().get::<PeerInfo>().map(|peer| &peer.identity.node);
        let store = store.filter(|node| self.node_list.is_store(node));
        let store = store.ok_or_else(|| Status::permission_denied("only stores compare their logs"))?;
        self.old_copy.receive(store.as_str(), request.get_ref());
        Ok(Response::new(self.old_copy.marks_for(store.as_str())))
    }

    async fn inventory(&self, _request: Request<InventoryRequest>) -> Result<Response<InventoryReply>, Status> {
        let report = self.reporter.inventory.report().await.map_err(Status::unavailable)?;
        Ok(Response::new(inventory::to_wire(&report)))
    }

    async fn greet(&self, _request: Request<GreetRequest>) -> Result<Response<GreetReply>, Status> {
        Ok(Response::new(GreetReply {}))
    }

    async fn report(&self, _request: Request<ReportRequest>) -> Result<Response<ReportReply>, Status> {
        Ok(Response::new(report_to_wire(&self.reporter.report().await)))
    }
}
