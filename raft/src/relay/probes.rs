//! Background queries to other stores: whether a failing group is back, and which level a shard has.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use securanet_model::{Freshness, GroupId, Query, placement::ShardState};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::router::Router;

/// Pause between two probes of a failing group.
const PROBE_PAUSE: Duration = Duration::from_millis(250);
/// Interval at which shards below the directory's level are checked.
const LEVELS_INTERVAL: Duration = Duration::from_secs(2);
/// Shards that are checked at the same time.
const LEVELS_AT_ONCE: usize = 16;

/// Probes each failing group until it confirms a leader, so that no request has to wait to find that out.
pub(crate) async fn probe_suspects(router: Arc<Router>, mut suspects: mpsc::UnboundedReceiver<GroupId>) {
    let mut probes = JoinSet::new();
    while let Some(group) = suspects.recv().await {
        while probes.try_join_next().is_some() {}
        probes.spawn(probe(router.clone(), group));
    }
}

async fn probe(router: Arc<Router>, id: GroupId) {
    while router.routes.failing_for(id).is_some() {
        if router.serving(id).is_some()
            || router.query_at_stores(id, &Query::Totals, Freshness::Now, false).await.is_ok()
        {
            return router.routes.note_reachable(id);
        }
        sleep(PROBE_PAUSE).await;
    }
}

/// Learns the levels of shards on other stores, and raises new shards that this store leads to the level of the
/// directory group, which all nodes support.
pub(crate) async fn update_levels(router: Arc<Router>) {
    let mut layouts = router.routes.subscribe();
    loop {
        let layout = layouts.borrow_and_update().clone();
        let levels = router.levels.get();
        let mut lower = Vec::new();
        for shard in layout.iter().flat_map(|layout| &layout.shards) {
            if levels.of(shard.group) < levels.of(GroupId::DIRECTORY) {
                lower.push((shard.group, shard.state == ShardState::Creating));
            }
        }
        let updating = stream::iter(lower).for_each_concurrent(LEVELS_AT_ONCE, |(id, is_new)| {
            let router = router.clone();
            async move { update_level(&router, id, is_new).await }
        });
        updating.await;
        let _ = timeout(LEVELS_INTERVAL, layouts.changed()).await;
    }
}

async fn update_level(router: &Router, id: GroupId, is_new: bool) {
    let updated = if is_new && router.leads(id) {
        router.raise_level(id, router.levels.get().of(GroupId::DIRECTORY)).await
    } else if router.serving(id).is_none() {
        router.query_at_stores(id, &Query::Totals, Freshness::Any, false).await.map(drop)
    } else {
        Ok(())
    };
    if let Err(error) = updated {
        tracing::debug!(group = %id, %error, "level not updated, retrying");
    }
}
