//! The admin API's view of a node that is a store: status, readiness, scrub and metrics.

use std::{collections::BTreeMap, sync::Arc};

use metrics_exporter_prometheus::PrometheusHandle;
use securanet_admin::{Backups, Capacity, GatewayProfile, Node, NodeStatus, ScrubReport};
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{GroupId, ReplicaId, StoreError},
    store::{BoxFuture, client::StoreClient},
};
use securanet_raft::{Groups, Stores};

use super::{
    capacity::{CapacitySurvey, Reach},
    gateway_profile,
    readiness::StoreReadiness,
    survey::Survey,
};
use crate::{
    backup::survey::BackupSurvey,
    store::{blob_maintenance::BlobMaintenance, disk::DiskWatch},
};

/// This node, for the admin API.
pub(crate) struct StoreNode {
    /// Its hostname.
    pub(crate) hostname: String,
    /// The cluster's id.
    pub(crate) cluster: [u8; 16],
    /// Collects the reports of all stores.
    pub(crate) survey: Survey,
    /// The backups of all stores.
    pub(crate) backups: Arc<BackupSurvey>,
    /// Its databases.
    pub(crate) stores: Stores,
    /// A client of its store.
    pub(crate) client: StoreClient,
    /// Its groups.
    pub(crate) groups: Groups,
    /// Its free disk space.
    pub(crate) disk: Arc<DiskWatch>,
    /// Garbage collection and scrub of its blobs.
    pub(crate) blobs: Arc<BlobMaintenance>,
    /// Its metrics.
    pub(crate) metrics: PrometheusHandle,
    /// The names of its delivery routes; none if it does not deliver.
    pub(crate) routes: Option<Vec<String>>,
    /// Tells whether it is draining.
    pub(crate) shutdown: Shutdown,
    /// Whether it can serve.
    pub(crate) readiness: StoreReadiness,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl StoreNode {
    async fn gather(&self) -> anyhow::Result<NodeStatus> {
        let overview = self.survey.overview().await;
        let mut problems = overview.problems;
        problems.extend(self.problems());
        let stores = self.stores.clone();
        let data_bytes = tokio::task::spawn_blocking(move || {
            [&stores.log, &stores.state, &stores.blob]
                .into_iter()
                .try_fold(0, |sum, store| store.size_on_disk_bytes().map(|bytes| sum + bytes))
        });
        Ok(NodeStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: hex(&self.cluster),
            hostname: self.hostname.clone(),
            problems,
            disk_free_bytes: self.disk.free_bytes(),
            disk_reserve_bytes: self.disk.reserve_bytes(),
            data_bytes: data_bytes.await??,
            nodes: overview.nodes,
            survives: self.survey.member.is_some().then_some(overview.survives),
            groups: overview.groups,
        })
    }

    fn problems(&self) -> Vec<String> {
        let membership = self.survey.member.as_ref().and_then(|member| member.problem());
        let accepting = self.client.store().accepting().err().map(|error| error.to_string());
        membership.into_iter().chain(accepting).collect()
    }
}

impl Node for StoreNode {
    fn status(&self) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async { self.gather().await.map_err(|error| format!("{error:#}")) })
    }

    fn ready(&self) -> Result<(), String> {
        if self.shutdown.is_draining() {
            return Err("draining".to_owned());
        }
        self.client.store().accepting().map_err(|error| error.to_string())?;
        self.readiness.check(&crate::cluster::listed::serving(&self.groups))
    }

    fn scrub(&self) -> BoxFuture<'_, Result<ScrubReport, String>> {
        Box::pin(async { self.blobs.scrub().await.map_err(|error| format!("{error:#}")) })
    }

    fn metrics(&self) -> String {
        self.backups.measure_own();
        self.metrics.render()
    }

    fn votes_of(&self, replica: ReplicaId) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        let voting = self.groups.status().into_iter().filter(move |status| status.voters.contains(&replica.get()));
        let groups = voting.map(|status| status.group.get()).collect();
        Box::pin(async { Ok(groups) })
    }

    fn hand_over(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.groups.transfer_leader(group, to))
    }

    fn gateways(&self) -> Result<BTreeMap<String, GatewayProfile>, String> {
        gateway_profile::received(&self.survey.reporter.admission)
    }

    fn backups(&self) -> Option<Arc<dyn Backups>> {
        Some(self.backups.clone())
    }

    fn capacity(&self) -> Option<Arc<dyn Capacity>> {
        Some(Arc::new(CapacitySurvey { client: self.client.clone(), reach: Reach::Store(self.survey.clone()) }))
    }

    fn routes(&self) -> Option<Vec<String>> {
        self.routes.clone()
    }
}
