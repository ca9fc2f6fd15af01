//! Asks all stores about their backups, and passes a request for a backup to all writers.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::join_all;
use parking_lot::Mutex;
use securanet_admin::{BackupRun, BackupStatus, BackupWriter, Backups};
use securanet_gateway::{clock, store::BoxFuture};

use super::{
    local::LocalBackup,
    named_stores,
    review::{self, Reports},
    service::{request_report, request_run},
};
use crate::{
    cluster::node_list::{LinkPeers, NodeList},
    config::Config,
};

/// The backups of the cluster, as this node reaches them.
pub(crate) struct BackupSurvey {
    /// None on a gateway.
    pub(super) local: Option<Arc<LocalBackup>>,
    /// None on a single node.
    cluster: Option<(Arc<LinkPeers>, Arc<NodeList>)>,
    /// The writers that the node file names.
    named: Vec<String>,
    /// The writers of the last survey. One that falls silent may be the only node that names itself.
    known: Mutex<BTreeSet<String>>,
}

impl BackupSurvey {
    pub(crate) fn new(
        config: &Config,
        local: Option<Arc<LocalBackup>>,
        cluster: Option<(Arc<LinkPeers>, Arc<NodeList>)>,
    ) -> Arc<Self> {
        Arc::new(Self { local, cluster, named: named_stores(config), known: Mutex::default() })
    }

    fn own(&self, store: &str) -> Option<&LocalBackup> {
        self.local.as_deref().filter(|local| local.node == store)
    }

    async fn reports(&self) -> Reports {
        let mut reports = Reports::new();
        if let Some((peers, nodes)) = &self.cluster {
            let mut stores: Vec<String> = nodes.store_names().into_iter().map(String::from).collect();
            stores.retain(|store| self.own(store).is_none());
            let mut requests = Vec::new();
            for store in &stores {
                requests.push(request_report(&**peers, store));
            }
            let responses = join_all(requests).await;
            reports.extend(stores.into_iter().zip(responses));
        }
        if let Some(local) = &self.local {
            reports.insert(local.node.clone(), Some(local.report().await));
        }
        reports
    }

    /// The state of all writers.
    pub(super) async fn gather(&self) -> BackupStatus {
        let reports = self.reports().await;
        let mut known = self.known.lock();
        let silent = known.iter().filter(|store| matches!(reports.get(*store), Some(None)));
        let status = review::status(&reports, self.named.iter().chain(silent).cloned().collect(), clock::now());
        *known = status.writers.iter().map(|writer| writer.store.clone()).collect();
        status
    }

    async fn run_all(&self, full: bool) -> Result<Vec<BackupRun>, String> {
        let status = self.gather().await;
        if status.writers.is_empty() {
            return Err(match status.silent_stores.as_slice() {
                [] => "no backup is configured: add [backup] to the node file of a store, run `securanet backup init` \
                       there, and restart it"
                    .to_owned(),
                silent => format!("no store that responds writes a backup; no response from {}", silent.join(", ")),
            });
        }
        let mut requests = Vec::new();
        for writer in &status.writers {
            requests.push(self.run_one(writer, full));
        }
        let results = join_all(requests).await;
        let refusals: Vec<&str> =
            results.iter().filter_map(|result| result.as_ref().err()).map(String::as_str).collect();
        if refusals.is_empty() { results.into_iter().collect() } else { Err(refusals.join("; ")) }
    }

    async fn run_one(&self, writer: &BackupWriter, full: bool) -> Result<BackupRun, String> {
        let store = writer.store.clone();
        let until = match (self.own(&store), &self.cluster) {
            (Some(local), _) if writer.is_reported => local.run(full).await,
            (None, Some((peers, _))) if writer.is_reported => request_run(&**peers, &store, full).await,
            _ => Err(writer.error.clone().unwrap_or_default()),
        };
        match until {
            Ok(until_unix_millis) => Ok(BackupRun { store, until_unix_millis }),
            Err(why) => Err(format!("backup of {store} not begun: {why}")),
        }
    }
}

impl Backups for BackupSurvey {
    fn status(&self) -> BoxFuture<'_, BackupStatus> {
        Box::pin(self.gather())
    }

    fn run(&self, full: bool) -> BoxFuture<'_, Result<Vec<BackupRun>, String>> {
        Box::pin(self.run_all(full))
    }
}
