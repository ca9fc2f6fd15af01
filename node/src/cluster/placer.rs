//! Runs the placement of replicas ([`securanet_raft::placement`]), and gives it what it needs from other stores.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{BoxFuture, OptionFuture, join};
use securanet_admin::Backups;
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{GroupId, NodeName, report::NodeReport},
};
use securanet_raft::placement::{Coordinator, Placer, StoreReport, Surroundings};
use tokio::sync::Mutex;

use super::{inventory, reports};
use crate::{
    backup::{shards, survey::BackupSurvey},
    status::survey::Survey,
};

/// Free disk space is requested from the stores only when a step is due, and at most this often.
const ASK_AGAIN: Duration = Duration::from_secs(15);

/// Places replicas and maintains the layout, until the node drains. A single node has only a layout.
pub(crate) async fn place_until(survey: Survey, backups: Arc<BackupSurvey>, shutdown: Shutdown) {
    let groups = survey.groups.clone();
    let is_member = survey.member.is_some();
    let stores = Arc::new(Stores { survey, backups, full: Mutex::default() });
    let placer = OptionFuture::from(is_member.then(|| Placer::new(groups.clone(), stores.clone()).run()));
    tokio::select! {
        () = shutdown.draining() => {}
        _ = join(placer, Coordinator::new(groups, stores).run()) => {}
    }
}

struct Stores {
    survey: Survey,
    backups: Arc<BackupSurvey>,
    /// The stores with full disks, and when they were requested.
    full: Mutex<Option<(Instant, BTreeSet<String>)>>,
}

impl Surroundings for Stores {
    fn lost(&self) -> BTreeSet<NodeName> {
        self.survey.member.as_ref().map(|member| member.node_list.removed_by_recovery()).unwrap_or_default()
    }

    fn full_stores(&self, stores: Vec<String>) -> BoxFuture<'_, BTreeSet<String>> {
        Box::pin(async move {
            let Some(member) = &self.survey.member else { return BTreeSet::new() };
            let mut known = self.full.lock().await;
            if let Some((_, full)) = known.as_ref().filter(|(asked, _)| asked.elapsed() < ASK_AGAIN) {
                return full.clone();
            }
            // There is no report of this store: it has no address for itself. It leads the group, so it has a replica already.
            let reports = reports::request(&*member.peers, stores).await;
            let is_full = |report: &NodeReport| report.disk_free_bytes < report.disk_reserve_bytes;
            let full = reports.into_iter().filter(|(_, report)| report.as_ref().is_some_and(is_full));
            let full: BTreeSet<String> = full.map(|(node, _)| node).collect();
            *known = Some((Instant::now(), full.clone()));
            full
        })
    }

    fn is_needed_for_backup(&self, group: GroupId, store: String, others: Vec<String>) -> BoxFuture<'_, bool> {
        Box::pin(async move { shards::is_needed(&self.backups.status().await, group, &store, &others) })
    }

    fn reports(&self, stores: Vec<String>) -> BoxFuture<'_, BTreeMap<String, StoreReport>> {
        Box::pin(async move {
            let reports = inventory::of_stores(&self.survey, stores).await;
            reports.into_iter().filter_map(|(node, report)| Some((node, report.ok()?))).collect()
        })
    }
}
