//! Collects the reports of all stores, for the status and for the metrics of the whole cluster.
//!
//! Each store exports these metrics, so a Prometheus that scrapes only one site knows the state of all.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use metrics::gauge;
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{nodes::Node, queries},
};
use securanet_raft::Groups;
use tokio::time::timeout;

use super::{
    overview::{Gateways, Overview},
    report::Reporter,
};
use crate::cluster::{
    lifecycle, listed,
    member::{ClusterMember, query_local_directory},
    reports::Reports,
};

/// A local replica responds at once, unless it has no data yet.
const LOCAL_PATIENCE: Duration = Duration::from_millis(200);
/// Interval at which each store collects reports for the metrics: cheap, and frequent enough for alerts.
const MEASURE: Duration = Duration::from_secs(30);

const SURVIVES: &str = "securanet_survives";
const HAS_LEADER: &str = "securanet_cluster_group_has_leader";
const GATEWAYS: &str = "securanet_cluster_gateways";
const SITE_GATEWAYS: &str = "securanet_cluster_site_gateways";
const STORES: &str = "securanet_cluster_stores";
const STORE_SITES: &str = "securanet_cluster_store_sites";

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    super::capacity::metric::describe();
    metrics::describe_gauge!(
        SURVIVES,
        "1 while any one node (loss=\"node\") or any one site (loss=\"site\") may be lost and no group stops, as this store sees it"
    );
    metrics::describe_gauge!(HAS_LEADER, "1 while any node leads the group with a majority, as this store sees it");
    metrics::describe_gauge!(GATEWAYS, "gateways that run, as this store sees it");
    metrics::describe_gauge!(SITE_GATEWAYS, "gateways that run at a site, as this store sees it");
    metrics::describe_gauge!(STORES, "active stores in the node list, whether they respond or not");
    metrics::describe_gauge!(STORE_SITES, "sites of the active stores in the node list");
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
        let layout = listed::layout(&self.groups);
        Overview::with_layout(Some(&self.node), &reports, &nodes, &lifecycle.unwrap_or_default(), layout.as_deref())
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

    /// Updates the metrics until the node drains.
    pub(crate) async fn measure_until(self, shutdown: Shutdown) {
        let measure = async {
            let mut sites = BTreeSet::new();
            loop {
                let overview = self.overview().await;
                publish_groups(&overview);
                publish_stores(&overview);
                publish_gateways(&overview.gateways, &mut sites);
                tokio::time::sleep(MEASURE).await;
            }
        };
        tokio::select! {
            () = shutdown.draining() => {}
            () = measure => {}
        }
    }
}

fn publish_groups(overview: &Overview) {
    gauge!(SURVIVES, "loss" => "node").set(f64::from(overview.survives.any_node));
    gauge!(SURVIVES, "loss" => "site").set(f64::from(overview.survives.any_site));
    for group in &overview.groups {
        gauge!(HAS_LEADER, "group" => group.group.to_string()).set(f64::from(group.leader.is_some()));
    }
    for group in &overview.unreported {
        gauge!(HAS_LEADER, "group" => group.to_string()).set(0.0);
    }
}

/// Alerts use these numbers to tell lost redundancy from a cluster that is too small for it.
#[allow(clippy::cast_precision_loss, reason = "at most 256")]
fn publish_stores(overview: &Overview) {
    if overview.nodes.is_empty() {
        return;
    }
    let stores = || overview.nodes.iter().filter(|node| node.roles.starts_with("store") && node.state == "active");
    gauge!(STORES).set(stores().count() as f64);
    gauge!(STORE_SITES).set(stores().map(|node| &node.site).collect::<BTreeSet<_>>().len() as f64);
}

/// `sites` has those with a gauge: a site whose last node has left the list must get 0.
fn publish_gateways(gateways: &Gateways, sites: &mut BTreeSet<String>) {
    let Some(total) = gateways.total else { return };
    gauge!(GATEWAYS).set(total);
    sites.extend(gateways.by_site.keys().cloned());
    for site in &*sites {
        // The label `site` is usually that of the scraped node.
        gauge!(SITE_GATEWAYS, "at" => site.clone()).set(gateways.by_site.get(site).copied().unwrap_or(0));
    }
}
