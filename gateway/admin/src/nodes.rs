//! Nodes of the cluster, and the tokens with which new nodes join.

use aws_lc_rs::rand;
use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    clock,
    link::{JoinTicket, fingerprint, sha256},
    model::{
        GroupId, NodeName, ReplicaId, StoreError,
        directory::DirectoryCommand,
        level::Level,
        nodes::{JoinToken, Node, NodeState},
        placement::{Layout, ReplicaState},
        queries,
    },
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams};

/// Stores listed in a token, enough to find one that responds.
const TICKET_STORES_MAX: usize = 8;
const HOUR_MILLIS: u64 = 3_600_000;

/// A node.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct NodeView {
    /// Name.
    name: String,
    /// Site.
    site: String,
    /// Whether it stores mail.
    store: bool,
    /// Whether it serves clients.
    gateway: bool,
    /// Address for other nodes, as `host:port`.
    address: Option<String>,
    /// `active`, `draining` or `removed`.
    state: Life,
    /// Replica id of a store, the same in all its groups.
    replica: Option<u64>,
    /// When it joined, in milliseconds since 1970.
    joined_unix_millis: u64,
}

/// State of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Life {
    /// In normal operation.
    Active,
    /// Moves its work to other nodes.
    Draining,
    /// No longer permitted to connect.
    Removed,
}

impl From<NodeState> for Life {
    fn from(state: NodeState) -> Self {
        match state {
            NodeState::Active => Self::Active,
            NodeState::Draining => Self::Draining,
            NodeState::Removed => Self::Removed,
        }
    }
}

impl From<Life> for NodeState {
    fn from(state: Life) -> Self {
        match state {
            Life::Active => Self::Active,
            Life::Draining => Self::Draining,
            Life::Removed => Self::Removed,
        }
    }
}

impl From<Node> for NodeView {
    fn from(node: Node) -> Self {
        Self {
            name: node.facts.name.to_string(),
            site: node.facts.site.to_string(),
            store: node.facts.store,
            gateway: node.facts.gateway,
            address: node.facts.address,
            state: node.state.into(),
            replica: node.replica.map(|replica| replica.get()),
            joined_unix_millis: node.joined.get(),
        }
    }
}

/// Changes to a node.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeChange {
    /// New state.
    state: Life,
    /// Remove it although it is still a voter.
    #[serde(default)]
    force: bool,
}

/// A join token to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewToken {
    /// Lifetime in hours, 1 to 168.
    hours: u64,
    /// Name of the node that is replaced and gets a new replica id; null for a new node.
    replaces: Option<String>,
}

/// A join token, which is a secret.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct TokenMade {
    /// Argument of `securanet join`.
    token: String,
}

/// Lists all nodes, including removed ones, sorted by name.
#[utoipa::path(get, path = "/v1/nodes", responses((status = 200, body = [NodeView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<NodeView>>, ApiError> {
    Ok(Json(nodes(&api).await?.into_iter().map(NodeView::from).collect()))
}

/// Drains, reactivates or removes a node.
#[utoipa::path(patch, path = "/v1/nodes/{name}", params(("name" = String, Path)), request_body = NodeChange,
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(new): input::Json<NodeChange>,
) -> Result<StatusCode, ApiError> {
    let name: NodeName = name.parse().map_err(ApiError::unprocessable)?;
    if new.state != Life::Active
        && !new.force
        && let Some(layout) = layout(&api).await?
    {
        check_site_remains(&layout, &nodes(&api).await?, &name)?;
        if new.state == Life::Removed {
            check_no_replicas(&layout, &name)?;
        }
    }
    if new.state == Life::Removed && !new.force {
        let there = nodes(&api).await?.into_iter().find(|node| node.facts.name == name);
        if let Some(replica) = there.and_then(|node| node.replica) {
            check_no_votes(&api, &name, replica).await?;
        }
    }
    change(&api, DirectoryCommand::SetNodeState { name, state: new.state.into() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The layout; none while stores of older releases may not know it.
async fn layout(api: &Api) -> Result<Option<Layout>, ApiError> {
    if api.client.store().level(GroupId::DIRECTORY) < Level::PLACEMENTS {
        return Ok(None);
    }
    Ok(api.client.read(queries::layout(None)).await?)
}

/// Refuses to drain or remove a store if its site would then have too few for a placement: the drain would never end.
fn check_site_remains(layout: &Layout, nodes: &[Node], name: &NodeName) -> Result<(), ApiError> {
    let stores = || nodes.iter().filter(|node| node.facts.store && node.state == NodeState::Active);
    let Some(site) = stores().find(|node| node.facts.name == *name).map(|node| &node.facts.site) else { return Ok(()) };
    let count = stores().filter(|node| node.facts.site == *site).count();
    let needing = layout.placements.values().find(|one| one.replicas_at(site) >= count);
    let Some(placement) = needing.map(|placement| &placement.name) else { return Ok(()) };
    let wrong = if count == 1 {
        format!("node {name} is the last store of site {site}, which placement {placement} needs")
    } else {
        format!("placement {placement} has five voters, and needs both active stores of site {site}")
    };
    Err(ApiError::new(StatusCode::CONFLICT, wrong).remedy(format!(
        "add a store at {site}, or change the placement with `securanet placement set {placement}`; if the node is lost, remove \
         it with --force"
    )))
}

/// Refuses the removal of a store that a shard still needs.
fn check_no_replicas(layout: &Layout, name: &NodeName) -> Result<(), ApiError> {
    let held = layout.shards.iter().filter(|shard| {
        shard.replicas.iter().flatten().any(|replica| replica.node == *name && replica.state != ReplicaState::Removed)
    });
    let shards = held.map(|shard| shard.group.to_string()).collect::<Vec<_>>().join(", ");
    if shards.is_empty() {
        return Ok(());
    }
    Err(ApiError::new(StatusCode::CONFLICT, format!("node {name} still has replicas of shards {shards}")).remedy(
        format!(
            "run `securanet node drain {name}` first and wait until it has none; if it is lost, remove it with --force"
        ),
    ))
}

/// Refuses the removal of a store that is still a voter in a group.
async fn check_no_votes(api: &Api, name: &NodeName, replica: ReplicaId) -> Result<(), ApiError> {
    let votes = api.node.votes_of(replica).await.map_err(|why| {
        let unknown = format!("cannot determine whether node {name} still has votes: {why}");
        ApiError::new(StatusCode::CONFLICT, unknown).remedy("try again, or run the command on a store")
    })?;
    if votes.is_empty() {
        return Ok(());
    }
    let groups = votes.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    Err(ApiError::new(StatusCode::CONFLICT, format!("node {name} still has votes in groups {groups}")).remedy(format!(
        "run `securanet node drain {name}` first and wait until it has none; if it is lost, remove it with --force"
    )))
}

/// Transfers leadership of a group from the queried node to another node.
#[utoipa::path(put, path = "/v1/nodes/{name}/leads/{group}",
    params(("name" = String, Path), ("group" = u32, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem), (status = 503, body = Problem)))]
pub(crate) async fn lead(
    State(api): State<Api>,
    PathParams((name, group)): PathParams<(String, u32)>,
) -> Result<StatusCode, ApiError> {
    let name: NodeName = name.parse().map_err(ApiError::unprocessable)?;
    let there = nodes(&api).await?.into_iter().find(|node| node.facts.name == name);
    let replica = there.and_then(|node| node.replica);
    let replica = replica.ok_or_else(|| ApiError::not_found(format!("store {name} in the cluster")))?;
    let layout = layout(&api).await?;
    let replica = match layout.as_ref().and_then(|layout| layout.shard(GroupId::new(group))?.replicas.as_ref()) {
        Some(replicas) => replicas.iter().find(|replica| replica.node == name).map(|replica| replica.id),
        None => Some(replica),
    };
    let replica = replica.ok_or_else(|| ApiError::not_found(format!("replica of group {group} on store {name}")))?;
    match api.node.hand_over(GroupId::new(group), replica).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(StoreError::NoGroup(_)) => Err(ApiError::not_found(format!("group {group}"))),
        Err(StoreError::NotLeader { leader: Some(leader) }) => {
            let wrong = format!("this node does not lead group {group}: node {leader} does");
            Err(ApiError::new(StatusCode::CONFLICT, wrong).remedy(format!("run the command on node {leader}")))
        }
        Err(error) => Err(error.into()),
    }
}

/// Creates a token with which one node can join.
#[utoipa::path(post, path = "/v1/node-tokens", request_body = NewToken,
    responses((status = 200, body = TokenMade), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn add_token(
    State(api): State<Api>,
    input::Json(new): input::Json<NewToken>,
) -> Result<Json<TokenMade>, ApiError> {
    let replaces = new.replaces.map(|name| name.parse::<NodeName>()).transpose();
    let replaces = replaces.map_err(ApiError::unprocessable)?;
    let stores = nodes(&api).await?.into_iter().filter(|node| node.state == NodeState::Active && node.facts.store);
    let addresses: Vec<String> = stores.filter_map(|node| node.facts.address).take(TICKET_STORES_MAX).collect();
    if addresses.is_empty() {
        return Err(ApiError::new(StatusCode::CONFLICT, "this node is not part of a cluster").remedy(
            "to create a cluster, stop this node, add [cluster] to its node file and run `securanet create-cluster`",
        ));
    }
    let mut secret = [0; 32];
    rand::fill(&mut secret).map_err(|_| ApiError::internal("the random number generator of the system failed"))?;
    let expires = clock::now().plus_millis(new.hours.saturating_mul(HOUR_MILLIS));
    let token = JoinToken { digest: sha256(&secret), expires, replaces };
    // Stored first: on a gateway, the refusal advises the operator to run this command on a store.
    change(&api, DirectoryCommand::PutJoinToken(token)).await?;
    let authority = api.client.read(queries::authority()).await;
    let authority = authority.map_err(|error| ApiError::from(error).remedy("run this command on a store"))?;
    let authority = authority.ok_or_else(|| ApiError::internal("the directory does not have the cluster's CA"))?;
    let authority = fingerprint(&authority.certificate);
    let authority =
        authority.ok_or_else(|| ApiError::internal("the certificate of the cluster's CA cannot be read"))?;
    Ok(Json(TokenMade { token: JoinTicket { authority, secret, addresses }.expose() }))
}

async fn nodes(api: &Api) -> Result<Vec<Node>, ApiError> {
    Ok(api.client.read(queries::nodes()).await?)
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{UnixMillis, nodes::NodeFacts, placement::Placement};

    use super::*;

    fn store(name: &str) -> Node {
        let site = name[..1].parse().unwrap();
        let facts = NodeFacts { name: name.parse().unwrap(), site, store: true, gateway: false, address: None };
        Node { facts, state: NodeState::Active, replica: None, joined: UnixMillis::new(0) }
    }

    #[test]
    fn store_that_its_site_needs_is_not_drained() {
        let nodes = ["a1", "a2", "b1", "b2", "b3", "c1", "d1"].map(store);
        for (voters, expected) in [(3, vec!["c1"]), (5, vec!["a1", "a2", "c1"])] {
            let sites = ["a", "b", "c"].map(|site| site.parse().unwrap()).to_vec();
            let placement =
                Placement { name: "europe".parse().unwrap(), sites, voters, copies: Vec::new(), is_restricted: false };
            let mut layout = Layout::initial(1);
            layout.placements.insert(placement.name.clone(), placement);
            let names = nodes.iter().map(|node| &node.facts.name);
            let needed = names.filter(|name| check_site_remains(&layout, &nodes, name).is_err());
            assert_eq!(needed.map(NodeName::as_str).collect::<Vec<_>>(), expected);
        }
    }
}
