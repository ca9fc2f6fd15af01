//! Collects the reports of all stores, for the status and for the metric of the losses that the cluster survives.

use std::{sync::Arc, time::Duration};

use metrics::gauge;
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{nodes::Node, queries},
};
use securanet_raft::Groups;
use tokio::time::timeout;

use super::{overview::Overview, report::Reporter};
use crate::cluster::{
    lifecycle,
    member::{ClusterMember, query_local_directory},
    reports::Reports,
};

/// A local replica responds at once, unless it has no data yet.
const LOCAL_PATIENCE: Duration = Duration::from_millis(200);
/// Interval at which each store collects reports for the metric: cheap, and frequent enough for alerts.
const MEASURE: Duration = Duration::from_secs(30);

const SURVIVES: &str = "securanet_survives";

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    metrics::describe_gauge!(
        SURVIVES,
        "1 while any one node (loss=\"node\") or any one site (loss=\"site\") may be lost and no group stops, as this store sees it"
    );
}

/// Collects reports on a store.
#[derive(Clone)]
pub(crate) struct Survey {
    /// The name of this store in the groups' memberships.
    pub(crate) node: String,
    /// Its membership in a cluster; none for a single node.
    pub(crate) member: Option<Arc<ClusterMember>>,
    /// Its groups.
    pub(crate) groups: Groups,
    /// Creates its own report.
    pub(crate) reporter: Arc<Reporter>,
}

impl Survey {
    /// Requests all reports in parallel and combines them.
    pub(crate) async fn overview(&self) -> Overview {
        let lifecycle = timeout(LOCAL_PATIENCE, lifecycle::state(&self.groups));
        let (reports, nodes, lifecycle) = tokio::join!(self.reports(), self.nodes(), lifecycle);
        Overview::of(Some(&self.node), &reports, &nodes, &lifecycle.unwrap_or_default())
    }

    /// The reports of all stores.
    pub(crate) async fn reports(&self) -> Reports {
        let (own, mut reports) = tokio::join!(self.reporter.report(), self.others());
        reports.insert(self.node.clone(), Some(own));
        reports
    }

    /// The reports of the other stores; empty for a single node.
    pub(crate) async fn others(&self) -> Reports {
        match &self.member {
            Some(member) => member.other_reports().await,
            None => Reports::new(),
        }
    }

    /// The node list in the local replica of the directory group; empty for a single node.
    pub(crate) async fn nodes(&self) -> Vec<Node> {
        let nodes = timeout(LOCAL_PATIENCE, query_local_directory(&self.groups, queries::nodes()));
        match nodes.await {
            Ok(Ok(nodes)) if self.member.is_some() => nodes,
            _ => Vec::new(),
        }
    }

    /// Updates the metric until the node drains.
    pub(crate) async fn measure_until(self, shutdown: Shutdown) {
        let measure = async {
            loop {
                let survives = self.overview().await.survives;
                gauge!(SURVIVES, "loss" => "node").set(f64::from(survives.any_node));
                gauge!(SURVIVES, "loss" => "site").set(f64::from(survives.any_site));
                tokio::time::sleep(MEASURE).await;
            }
        };
        tokio::select! {
            () = shutdown.draining() => {}
            () = measure => {}
        }
    }
}
