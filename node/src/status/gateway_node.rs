//! The admin API's view of a node that is only a gateway. It has no groups and no data, and collects the status from the stores.

use std::{sync::Arc, time::Duration};

use metrics_exporter_prometheus::PrometheusHandle;
use securanet_admin::{Backups, Capacity, Node, NodeStatus, ScrubReport};
use securanet_gateway::{
    link::Identity,
    listener::connection::Shutdown,
    model::{
        Freshness, GroupId, ReplicaId, StoreError, level::Level, lifecycle::Lifecycle, nodes, placement::Layout,
        queries,
    },
    store::{BoxFuture, Store, client::StoreClient, remote::RemoteStore},
};
use tokio::time::timeout;

use super::{
    capacity::{CapacitySurvey, Reach},
    leader_contact::LeaderContact,
    overview::{Overview, votes_of},
};
use crate::{
    backup::survey::BackupSurvey,
    cluster::{
        node_list::{LinkPeers, NodeList},
        reports::{self, Reports},
    },
};

/// Time to wait for the node list, which needs a leader of the directory group.
const NODES_PATIENCE: Duration = Duration::from_secs(1);

/// This node, for the admin API.
pub(crate) struct GatewayNode {
    /// Its hostname.
    pub(crate) hostname: String,
    /// Its name in the cluster, and the cluster's id.
    pub(crate) identity: Arc<Identity>,
    /// Its connections to the stores.
    pub(crate) store: Arc<RemoteStore>,
    /// Whether these stores have a majority.
    pub(crate) contact: LeaderContact,
    /// Its copy of the node list.
    pub(crate) node_list: Arc<NodeList>,
    /// Connections for requests to single stores.
    pub(crate) peers: Arc<LinkPeers>,
    /// The backups of all stores.
    pub(crate) backups: Arc<BackupSurvey>,
    /// Its metrics.
    pub(crate) metrics: PrometheusHandle,
    /// The names of its delivery routes; none if it does not deliver.
    pub(crate) routes: Option<Vec<String>>,
    /// Tells whether it is draining.
    pub(crate) shutdown: Shutdown,
}

impl GatewayNode {
    async fn gather(&self) -> NodeStatus {
        let (reports, nodes, lifecycle, layout) =
            tokio::join!(self.store_reports(), self.nodes(), self.lifecycle(), self.layout());
        let overview =
            Overview::with_layout(Some(self.identity.node.as_str()), &reports, &nodes, &lifecycle, layout.as_ref());
        let mut problems = overview.problems;
        problems.extend(self.store.unreachable().iter().map(|store| format!("store {store} cannot be reached")));
        problems.extend(self.store.accepting().err().map(|error| error.to_string()));
        NodeStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: self.identity.cluster.to_string(),
            hostname: self.hostname.clone(),
            problems,
            disk_free_bytes: 0,
            disk_reserve_bytes: 0,
            data_bytes: 0,
            survives: (!overview.groups.is_empty()).then_some(overview.survives),
            nodes: overview.nodes,
            groups: overview.groups,
        }
    }

    /// Requests the reports of all stores.
    async fn store_reports(&self) -> Reports {
        reports::request(&*self.peers, self.node_list.store_names().into_iter().map(String::from)).await
    }

    /// Short-lived gateways and stopped stores; none if the stores do not respond or may not know the query.
    async fn lifecycle(&self) -> Lifecycle {
        if self.store.level(GroupId::DIRECTORY) < Level::LIFECYCLE {
            return Lifecycle::default();
        }
        let client = StoreClient::new(self.store.clone());
        match timeout(NODES_PATIENCE, client.read(queries::lifecycle())).await {
            Ok(Ok(lifecycle)) => lifecycle,
            _ => Lifecycle::default(),
        }
    }

    /// The layout at the nearest store; none if the stores do not respond or may not know the query.
    async fn layout(&self) -> Option<Layout> {
        if self.store.level(GroupId::DIRECTORY) < Level::PLACEMENTS {
            return None;
        }
        let client = StoreClient::new(self.store.clone());
        timeout(NODES_PATIENCE, client.read_as(queries::layout(None), Freshness::Any)).await.ok()?.ok()?
    }

    /// The node list from the directory group; if that has no leader, the stores in this gateway's copy.
    async fn nodes(&self) -> Vec<nodes::Node> {
        let client = StoreClient::new(self.store.clone());
        match timeout(NODES_PATIENCE, client.read(queries::nodes())).await {
            Ok(Ok(nodes)) => nodes,
            _ => self.node_list.store_nodes(),
        }
    }
}

impl Node for GatewayNode {
    fn status(&self) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async { Ok(self.gather().await) })
    }

    fn ready(&self) -> Result<(), String> {
        if self.shutdown.is_draining() {
            return Err("draining".to_owned());
        }
        self.store.accepting().map_err(|error| error.to_string())?;
        self.contact.check()
    }

    fn scrub(&self) -> BoxFuture<'_, Result<ScrubReport, String>> {
        Box::pin(async { Err("a gateway has no data to scrub: run this on a store".to_owned()) })
    }

    fn metrics(&self) -> String {
        self.metrics.render()
    }

    fn votes_of(&self, replica: ReplicaId) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        Box::pin(async move { votes_of(&self.store_reports().await, replica) })
    }

    fn hand_over(&self, _group: GroupId, _to: ReplicaId) -> BoxFuture<'_, Result<(), StoreError>> {
        let refused = "a gateway cannot be the leader of a group: send this to the store that is";
        Box::pin(async { Err(StoreError::Unavailable(refused.to_owned())) })
    }

    fn backups(&self) -> Option<Arc<dyn Backups>> {
        Some(self.backups.clone())
    }

    fn capacity(&self) -> Option<Arc<dyn Capacity>> {
        let client = StoreClient::new(self.store.clone());
        Some(Arc::new(CapacitySurvey { client, reach: Reach::Gateway(self.peers.clone()) }))
    }

    fn routes(&self) -> Option<Vec<String>> {
        self.routes.clone()
    }
}
