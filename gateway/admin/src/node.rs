//! Data that only the node has: status, readiness, metrics and the scrub.

use std::{collections::BTreeMap, sync::Arc};

use axum::{Json, extract::State, http::StatusCode};
use futures::future::OptionFuture;
use securanet_gateway::{
    model::{GroupId, ReplicaId, StoreError},
    store::BoxFuture,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Backups, Capacity, GatewayProfile, Problem, compromise, sources,
    warnings::{Review, Status},
};

/// Interface to the node that serves the API.
pub trait Node: Send + Sync + 'static {
    /// Status of the node.
    fn status(&self) -> BoxFuture<'_, Result<NodeStatus, String>>;
    /// Whether the node accepts mail, and its store's replicas are complete and current; the error is the reason.
    fn ready(&self) -> Result<(), String>;
    /// Verifies every blob and every reference, which takes as long as reading all blobs. Only one scrub runs at a
    /// time.
    fn scrub(&self) -> BoxFuture<'_, Result<ScrubReport, String>>;
    /// The metrics in Prometheus' text format.
    fn metrics(&self) -> String;
    /// Names of the configured routes that have hosts. `None`: this node delivers no mail and does not know the routes
    /// of the nodes that do.
    fn routes(&self) -> Option<Vec<String>>;
    /// Groups in which a replica is a voter; the error says why this node cannot determine them.
    fn votes_of(&self, replica: ReplicaId) -> BoxFuture<'_, Result<Vec<u32>, String>>;
    /// Transfers leadership of a group from this node to another replica, and waits until that replica leads.
    fn hand_over(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), StoreError>>;
    /// The gateways that are connected to this store, by name; the error names one whose profile is invalid.
    fn gateways(&self) -> Result<BTreeMap<String, GatewayProfile>, String> {
        Ok(BTreeMap::new())
    }
    /// The backups of the cluster; none if this node cannot reach them.
    fn backups(&self) -> Option<Arc<dyn Backups>> {
        None
    }
    /// The capacity and the replicas of the stores; none if this node cannot reach them.
    fn capacity(&self) -> Option<Arc<dyn Capacity>> {
        None
    }
}

/// Status of a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeStatus {
    /// Release.
    pub version: String,
    /// Cluster id.
    pub cluster: String,
    /// Hostname of the node.
    pub hostname: String,
    /// Current problems, worst first.
    pub problems: Vec<String>,
    /// Free bytes on the file system of the data directory.
    pub disk_free_bytes: u64,
    /// The node accepts no mail when less than this is free.
    pub disk_reserve_bytes: u64,
    /// Bytes used by log, state and blobs.
    pub data_bytes: u64,
    /// Nodes of the cluster; empty for a standalone node.
    pub nodes: Vec<ClusterNode>,
    /// Failures that the cluster can tolerate right now; null for a standalone node.
    pub survives: Option<Survives>,
    /// Raft groups.
    pub groups: Vec<ShardStatus>,
}

/// A node of the cluster, as the queried node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterNode {
    /// Name.
    pub name: String,
    /// Site.
    pub site: String,
    /// `store`, `gateway` or `store and gateway`.
    pub roles: String,
    /// `active`, `draining` or `removed`.
    pub state: String,
    /// For a store: whether it responds to the queried node and to the leaders of all groups. For a node that is only a
    /// gateway: whether it is connected to any store. Null if unknown.
    pub answers: Option<bool>,
    /// Groups that it leads.
    pub leads: Vec<u32>,
    /// Number of groups in which it is a voter.
    pub votes: u64,
    /// Free bytes on the file system of its data directory, if it has responded.
    pub disk_free_bytes: Option<u64>,
    /// It accepts no mail when less than this is free.
    pub disk_reserve_bytes: Option<u64>,
    /// Missing blobs: changes from other nodes whose blobs have not arrived, and replicas that are missing blobs.
    pub blobs_awaited: Option<u64>,
    /// Remaining bytes of the blobs that are being fetched.
    pub blobs_awaited_bytes: Option<u64>,
}

/// Failures that leave every group with a majority.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Survives {
    /// Failure of any single node.
    pub any_node: bool,
    /// Failure of any single site.
    pub any_site: bool,
    /// Nodes and sites that must not fail, each with the groups that would stop.
    pub not: Vec<String>,
}

/// Status of a Raft group.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ShardStatus {
    /// Group id; 0 is the directory group.
    pub group: u32,
    /// Newest set of commands that it may use. It is raised when all nodes run a release that supports the next set.
    pub level: u32,
    /// Whether this node is the leader.
    pub leads: bool,
    /// Node that leads it, if known.
    pub leader: Option<String>,
    /// Nodes with a voting replica.
    pub voters: Vec<String>,
    /// Nodes with a replica that does not vote.
    pub learners: Vec<String>,
    /// Log entries that the slowest voter is behind; null if no leader reports it.
    pub lag_entries: Option<u64>,
    /// Nodes whose replicas are missing blobs. They do not count as copies when failures are evaluated.
    pub hollow: Vec<String>,
    /// Replicas.
    pub replicas: Vec<ReplicaStatus>,
    /// Raft term.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last_log_index: u64,
    /// Index of the last entry applied.
    pub applied_index: u64,
    /// Number of accounts.
    pub accounts: u64,
    /// Number of messages.
    pub messages: u64,
    /// Size of all messages in bytes.
    pub bytes: u64,
    /// Unfinished deliveries to other groups.
    pub pending: u64,
    /// When the oldest of them was queued, in milliseconds since 1970.
    pub pending_since_unix_millis: Option<u64>,
    /// Held recipients, whose mail no group accepted.
    pub held: u64,
    /// Duplicate submissions that were not stored again.
    pub repeats_suppressed: u64,
    /// Outbound queue.
    pub outbound: OutboundStatus,
}

/// Status of a replica of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplicaStatus {
    /// Node of the replica.
    pub node: String,
    /// Whether it is a voter.
    pub votes: bool,
    /// Log entries that it is behind; null if no leader reports it.
    pub lag_entries: Option<u64>,
    /// Milliseconds since its last response to the leader; null if no leader reports it.
    pub silent_millis: Option<u64>,
    /// Whether it is missing blobs; null if its node does not respond.
    pub hollow: Option<bool>,
    /// Number of missing blobs counted so far.
    pub blobs_lacking: Option<u64>,
}

/// Status of the outbound queue of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct OutboundStatus {
    /// Messages with unfinished recipients.
    pub items: u64,
    /// Recipients that wait for an attempt.
    pub waiting: u64,
    /// Recipients with an attempt in progress.
    pub taken: u64,
    /// Recipients that an operator put on hold.
    pub held: u64,
    /// Recipients delivered since the group was created.
    pub delivered: u64,
    /// Recipients failed since the group was created.
    pub failed: u64,
    /// Attempts since the group was created that may have been delivered without a confirmation.
    pub uncertain: u64,
    /// When the oldest unfinished message was queued, in milliseconds since 1970.
    pub oldest_unix_millis: Option<u64>,
    /// Seconds by which the most overdue work is late; 0 if none is due yet, null if none is scheduled.
    pub oldest_due_seconds: Option<u64>,
}

/// Result of a scrub.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ScrubReport {
    /// Blobs whose checksum, hash and size were verified.
    pub blobs_verified: u64,
    /// References whose blob was checked for existence.
    pub references_verified: u64,
    /// Total number of findings.
    pub findings: u64,
    /// The first findings, at most 1,000.
    pub first_findings: Vec<Finding>,
}

/// A finding of a scrub.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The blob.
    pub blob: String,
    /// Description of the problem.
    pub problem: String,
}

/// Shows the status of the node.
#[utoipa::path(get, path = "/v1/status", responses((status = 200, body = Status), (status = 500, body = Problem)))]
pub(crate) async fn status(State(api): State<Api>) -> Result<Json<Status>, ApiError> {
    let of_sources =
        async { if api.sources.is_some() { sources::problems::all(&api.client).await } else { Vec::new() } };
    let backups = api.node.backups();
    let backup = OptionFuture::from(backups.as_ref().map(|backups| backups.status()));
    let of_accounts = compromise::problems(&api.client);
    let stores = api.node.capacity();
    let capacity = OptionFuture::from(stores.as_ref().map(|stores| stores.status()));
    let (status, backup, capacity, of_sources, of_accounts, mut review) =
        tokio::join!(api.node.status(), backup, capacity, of_sources, of_accounts, Review::read(&api.client));
    let mut status = status.map_err(ApiError::internal)?;
    if let Some(capacity) = &capacity {
        status.problems.extend(capacity.problems.iter().cloned());
        review.warnings.extend(capacity.warnings.iter().cloned());
    }
    status.problems.extend(backup.iter().flat_map(|backup| backup.problems.clone()));
    status.problems.extend(of_sources.into_iter().chain(of_accounts));
    Ok(Json(Status { node: status, review, backup, capacity }))
}

/// Liveness: 200 while the process runs.
#[utoipa::path(get, path = "/healthz", responses((status = 200, body = String)))]
pub(crate) async fn healthz() -> &'static str {
    "ok\n"
}

/// Readiness: 200 if the node accepts mail and its store's replicas are complete and current, otherwise 503 with the
/// reason.
#[utoipa::path(get, path = "/readyz", responses((status = 200, body = String), (status = 503, body = String)))]
pub(crate) async fn readyz(State(api): State<Api>) -> (StatusCode, String) {
    probe(api.node.ready(), "ready")
}

/// The response of a probe: 200 with a word, or 503 with the reason.
pub(crate) fn probe(state: Result<(), String>, good: &str) -> (StatusCode, String) {
    match state {
        Ok(()) => (StatusCode::OK, format!("{good}\n")),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

/// The metrics in Prometheus' text format.
#[utoipa::path(get, path = "/metrics", responses((status = 200, body = String)))]
pub(crate) async fn metrics(State(api): State<Api>) -> String {
    api.node.metrics()
}
