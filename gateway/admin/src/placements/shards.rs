//! The shards with their stores: the layout, joined with what the stores report.

use axum::{Json, extract::State};
use securanet_gateway::model::{
    GroupId,
    nodes::Node,
    placement::{ReplicaReport, ReplicaState, Shard, ShardReplica, ShardState},
    queries,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::{Inventories, inventories, layout};
use crate::{Api, ApiError, Problem};

/// All shards.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ShardList {
    /// Sorted by number.
    shards: Vec<ShardView>,
}

/// A shard.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ShardView {
    /// Number.
    shard: u32,
    /// Placement.
    placement: String,
    /// `creating`, `open`, `full`, or `waiting` for its restore.
    state: &'static str,
    /// The site of its leader; null with fewer than three sites.
    home: Option<String>,
    /// The store that leads it; null if none reports that.
    leader: Option<String>,
    /// Accounts; null if no store with a replica responds.
    accounts: Option<u64>,
    /// Size of its mail before compression and deduplication; null likewise.
    size_bytes: Option<u64>,
    /// Replicas.
    replicas: Vec<ShardReplicaView>,
}

/// A replica of a shard.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ShardReplicaView {
    /// Store.
    node: String,
    /// Its site; null for a standalone node.
    site: Option<String>,
    /// Whether it votes, or is to vote; null if only its store knows, which does not respond.
    voter: Option<bool>,
    /// `founding`, `joining`, `member`, `leaving` or `removed`.
    state: &'static str,
    /// Whether its store responds.
    responds: bool,
}

/// Lists the shards with placement, stores, leader and size.
#[utoipa::path(get, path = "/v1/shards", responses((status = 200, body = ShardList), (status = 503, body = Problem)))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<ShardList>, ApiError> {
    let layout = layout(&api).await?;
    let nodes = api.client.read(queries::nodes()).await?;
    let inventories = inventories(&api).await?;
    Ok(Json(ShardList { shards: layout.shards.iter().map(|shard| view(shard, &nodes, &inventories)).collect() }))
}

fn report<'i>(inventories: &'i Inventories, node: &str, group: GroupId) -> Option<&'i ReplicaReport> {
    inventories.get(node)?.as_ref().ok()?.replicas.iter().find(|report| report.group == group)
}

fn view(shard: &Shard, nodes: &[Node], inventories: &Inventories) -> ShardView {
    let site =
        |name: &str| nodes.iter().find(|node| node.facts.name.as_str() == name).map(|node| node.facts.site.to_string());
    let responds = |name: &str| inventories.get(name).is_some_and(Result::is_ok);
    let listed = |replica: &ShardReplica| ShardReplicaView {
        node: replica.node.to_string(),
        site: site(replica.node.as_str()),
        voter: Some(replica.is_voter),
        responds: responds(replica.node.as_str()),
        state: match replica.state {
            ReplicaState::Founding => "founding",
            ReplicaState::Joining => "joining",
            ReplicaState::Member => "member",
            ReplicaState::Leaving => "leaving",
            ReplicaState::Removed => "removed",
        },
    };
    let unlisted = |node: &String| ShardReplicaView {
        node: node.clone(),
        site: site(node),
        voter: report(inventories, node, shard.group).map(|report| report.is_voter),
        state: "member",
        responds: responds(node.as_str()),
    };
    let replicas: Vec<ShardReplicaView> = match &shard.replicas {
        Some(replicas) => replicas.iter().map(listed).collect(),
        None => inventories.keys().map(unlisted).collect(),
    };
    let reports = replicas.iter().filter_map(|one| Some((&one.node, report(inventories, &one.node, shard.group)?)));
    // A deposed leader that does not know it yet has applied less than its successor.
    let best = reports.max_by_key(|(_, report)| (report.is_leader, report.applied));
    ShardView {
        shard: shard.group.get(),
        placement: shard.placement.to_string(),
        state: match shard.state {
            _ if shard.is_waiting() => "waiting",
            ShardState::Creating => "creating",
            ShardState::Open => "open",
            ShardState::Full => "full",
        },
        home: shard.home.as_ref().map(ToString::to_string),
        leader: best.filter(|(_, report)| report.is_leader).map(|(node, _)| node.clone()),
        accounts: best.map(|(_, report)| report.accounts),
        size_bytes: best.map(|(_, report)| report.size_bytes),
        replicas,
    }
}
