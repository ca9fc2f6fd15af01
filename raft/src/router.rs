//! Routes requests and queries to their group.
//!
//! Every request, whatever its origin, is checked here: the blobs that it names must be on this disk before it is
//! proposed, and are protected from garbage collection until its entry names them.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::RwLock;
use securanet_blob::{BlobStore, Lease, intake::LEASE_MILLIS};
use securanet_model::{BlobId, Command, Execute, Freshness, GroupId, Query, StoreError, UnixMillis};
use securanet_wire::{
    WireError, outcome_to_wire,
    proto::ExecuteReply,
    replication::{forward_from_wire, proto},
};

use crate::{
    ahead::{is_large, named_by},
    batch::Outcome,
    gate::{FetchError, Gate, Urgency},
    group::Group,
    levels::KnownLevels,
    network::Network,
    relay::{Answered, Routes},
    runtime,
    settings::Clock,
};

/// Where missing blobs may be.
#[derive(Clone, Copy)]
enum Search<'a> {
    Members,
    /// The sender of the request, if it is a store; then the members; then the other stores.
    AllStores(Option<&'a str>),
}

/// Routes requests and queries to groups, and checks requests.
pub(crate) struct Router {
    /// The replicas on this node. Written only when one is created or deleted.
    pub(crate) groups: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) clock: Clock,
    pub(crate) network: Network,
    pub(crate) gate: Arc<Gate>,
    pub(crate) levels: Arc<KnownLevels>,
    pub(crate) routes: Routes,
    pub(crate) moves: crate::moves::Options,
}

impl Router {
    /// This node's replica of a group. A deleted replica keeps its rows until the last reference is dropped.
    pub(crate) fn group(&self, id: GroupId) -> Result<Arc<Group>, StoreError> {
        self.groups.read().get(&id).cloned().ok_or(StoreError::NoGroup(id))
    }

    /// The replicas on this node, ascending by group.
    pub(crate) fn all(&self) -> Vec<Arc<Group>> {
        self.groups.read().values().cloned().collect()
    }

    /// Commits a request that another node has forwarded.
    pub(crate) async fn execute_forwarded(&self, request: proto::ExecuteRequest) -> Result<ExecuteReply, WireError> {
        let (node, request) = forward_from_wire(request)?;
        self.network.note_forwarded(&node, &request);
        Ok(outcome_to_wire(&self.execute_from(request, &node).await))
    }

    /// Commits a request that another node has forwarded, and that has its blobs. Only if this node leads the group, so
    /// that no request is forwarded twice.
    pub(crate) async fn execute_from(&self, request: Execute, from: &str) -> Outcome {
        // The sender tries another store, also if it is of an older release.
        let group = &self.group(request.group).map_err(|_| StoreError::NotLeader { leader: None })?;
        group.check_leads()?;
        let committing = async {
            self.check_level(group, request.level()).await?;
            self.execute_here(group, request, Some(from)).await
        };
        group.serve(Box::pin(committing)).await
    }

    /// Commits a request, after leasing its blobs: an entry in the log means that they are here.
    pub(crate) async fn execute_here(&self, group: &Group, request: Execute, from: Option<&str>) -> Outcome {
        if request.commands.iter().any(|command| matches!(command, Command::Recover(_) | Command::RecoverByClock(..))) {
            return Err(StoreError::Internal("only `securanet group recover` can recover a group".to_owned()));
        }
        // Before the blobs: they may be at the leader, and only there.
        group.check_leads()?;
        self.secure_blobs(group, &request, from).await?;
        group.send_ahead(&request).await?;
        group.execute(request).await
    }

    /// The groups of the cluster, as far as this node knows.
    pub(crate) fn groups_count(&self) -> usize {
        let listed = self.routes.layout().map_or(0, |layout| layout.shards.len() + 1);
        listed.max(self.groups.read().len())
    }

    /// Protects the blobs of a request from garbage collection until an entry names them, however old they are.
    ///
    /// The lease lasts longer than the request's deadline, after which it is not proposed. From then on its entry
    /// protects the blobs, and an entry is purged only when its rows are durable: so they are protected at all times.
    /// Missing blobs are fetched from the node that sent the request, from another member of the group, or from any
    /// other store: a gateway stores content on a node that is near.
    async fn secure_blobs(&self, group: &Group, request: &Execute, from: Option<&str>) -> Result<(), StoreError> {
        let missing = self.lease_local_blobs(request).await?;
        // A single node has no one to fetch from, and content that a gateway stored here is durable.
        if named_by(request).next().is_none() || group.is_alone() && missing.is_empty() {
            return Ok(());
        }
        self.fetch_all(group, Search::AllStores(from), missing, urgency_of(request), |_| StoreError::NotFound).await?;
        // Also the blobs that were here already: they may be from an earlier attempt that failed before the sync.
        self.gate.sync().await.map_err(StoreError::Unavailable)
    }

    /// Fetches the missing blobs of a request, as far as possible: its leader may be able to reach this node, but not
    /// the one that has them.
    pub(crate) async fn fetch_for_leader(&self, group: &Group, request: &Execute) {
        if let Ok(missing) = self.lease_local_blobs(request).await {
            // The next attempt of the request reports what is still missing.
            let _ =
                self.fetch_all(group, Search::Members, missing, urgency_of(request), |_| StoreError::NotFound).await;
        }
    }

    /// Fetches missing blobs that a state names, to read them.
    pub(crate) async fn read_through(&self, id: GroupId, blobs: &[BlobId]) -> Result<(), StoreError> {
        let elsewhere = || StoreError::Unavailable(format!("the content of group {id} is on other stores"));
        let group = &self.group(id).map_err(|error| if self.routes.has_shard(id) { elsewhere() } else { error })?;
        let missing = self.gate.hold(blobs.to_vec()).await.map_err(StoreError::Unavailable)?;
        let nowhere = |blob| StoreError::Damaged(format!("no member of group {id} has blob {blob}"));
        self.fetch_all(group, Search::Members, missing, Urgency::Commit, nowhere).await
    }

    /// Fetches blobs with a waiting request or reader.
    async fn fetch_all(
        &self,
        group: &Group,
        search: Search<'_>,
        blobs: Vec<BlobId>,
        urgency: Urgency,
        nowhere: impl Fn(BlobId) -> StoreError,
    ) -> Result<(), StoreError> {
        let holders = group.holders(if let Search::AllStores(from) = search { from } else { None });
        for blob in blobs {
            let mut sources = holders.sources(blob);
            if matches!(search, Search::AllStores(_)) {
                let others = self.gate.other_stores(&sources);
                sources.extend(others);
            }
            let Err(why) = self.gate.fetch(&sources, blob, urgency).await else { continue };
            tracing::warn!(group = %group.id(), %blob, %why, "blob not available on any reachable node");
            return Err(match why {
                FetchError::NotFound => nowhere(blob),
                // Another node may have it: a retry may succeed.
                why => StoreError::Unavailable(format!("blob {blob}: {why}")),
            });
        }
        Ok(())
    }

    /// Leases the blobs of a request that are here; returns the others. A node that forwards a request leases them too:
    /// the leader fetches them from it.
    pub(crate) async fn lease_local_blobs(&self, request: &Execute) -> Result<Vec<BlobId>, StoreError> {
        let named: Vec<BlobId> = named_by(request).map(|blob| blob.id).collect();
        if named.is_empty() {
            return Ok(named);
        }
        let blobs = self.blobs.clone();
        let now = (self.clock)();
        // It may write, and then wait for the disk.
        let held = runtime::spawn_blocking(move || lease_all(&blobs, &named, now)).await;
        held.map_err(|error| StoreError::Internal(format!("blob lease cancelled: {error}")))?
    }

    /// Whether this node leads a group, as far as it knows.
    pub(crate) fn leads(&self, id: GroupId) -> bool {
        self.group(id).is_ok_and(|group| group.raft.is_leader())
    }

    /// Waits until the group has replayed.
    pub(crate) async fn wait_ready(&self, id: GroupId) {
        if let Ok(group) = self.group(id) {
            group.wait_ready().await;
        }
    }

    /// Answers the query of another store from this one's replica, so that no query is forwarded twice.
    pub(crate) async fn query_here(&self, id: GroupId, query: Query, freshness: Freshness) -> Answered {
        let group = self.serving(id).ok_or(StoreError::NotLeader { leader: None })?;
        group.serve(group.query(query, freshness)).await
    }
}

/// Content that is sent ahead of its entry does not take the place of others at the gate either.
fn urgency_of(request: &Execute) -> Urgency {
    if is_large(request) { Urgency::Ahead } else { Urgency::Commit }
}

/// Leases blobs for as long as those of a new message; returns those that are missing.
fn lease_all(blobs: &BlobStore, named: &[BlobId], now: UnixMillis) -> Result<Vec<BlobId>, StoreError> {
    let lease = Lease { now, until: now.plus_millis(LEASE_MILLIS) };
    let mut missing = Vec::new();
    for &id in named {
        if !blobs.hold(id, lease).map_err(|error| StoreError::Damaged(error.to_string()))? {
            missing.push(id);
        }
    }
    Ok(missing)
}
