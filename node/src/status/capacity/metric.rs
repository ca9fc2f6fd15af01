//! The metrics of fill ratios, round trips, missing replicas and moves. Each store exports those of the whole cluster.

use std::time::Duration;

use metrics::gauge;
use securanet_admin::CapacityStatus;
use securanet_gateway::{listener::connection::Shutdown, store::client::StoreClient};

use super::{CapacitySurvey, Reach};
use crate::status::survey::Survey;

/// Frequent enough for alerts, which wait for many minutes.
const MEASURE: Duration = Duration::from_secs(30);

const FILL: &str = "securanet_store_fill_ratio";
const ROUND_TRIP: &str = "securanet_site_round_trip_seconds";
const REPLICAS_MISSING: &str = "securanet_shard_replicas_missing";
const REPLICAS_JOINING: &str = "securanet_cluster_replicas_joining";
const MOVES: &str = "securanet_account_moves";

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    metrics::describe_gauge!(
        FILL,
        "size of a store's databases divided by its capacity; NaN if it does not report them"
    );
    metrics::describe_gauge!(ROUND_TRIP, "longest round trip between the stores of two sites; NaN if none is measured");
    metrics::describe_gauge!(
        REPLICAS_MISSING,
        "sites at which a shard lacks a complete replica, as this store sees it; only for placements with sites"
    );
    metrics::describe_gauge!(REPLICAS_JOINING, "replicas of shards that stores are receiving");
    metrics::describe_gauge!(
        MOVES,
        "account moves that are unfinished, stalled (unfinished, without progress for 15 minutes), or retained by their source"
    );
}

/// Updates the metrics until the node drains.
pub(crate) async fn measure_until(client: StoreClient, survey: Survey, shutdown: Shutdown) {
    let survey = CapacitySurvey { client, reach: Reach::Store(survey) };
    let measure = async {
        let mut before = CapacityStatus::default();
        loop {
            let status = survey.gather(MEASURE).await;
            publish(&before, &status);
            before = status;
            tokio::time::sleep(MEASURE).await;
        }
    };
    tokio::select! {
        () = shutdown.draining() => {}
        () = measure => {}
    }
}

/// A gauge cannot be removed, so that of a store or link that is no longer listed becomes NaN.
#[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
fn publish(before: &CapacityStatus, status: &CapacityStatus) {
    let gone = before.stores.iter().filter(|old| status.stores.iter().all(|store| store.node != old.node));
    let ratios = status.stores.iter().map(|store| (store, store.fill_ratio));
    for (store, ratio) in ratios.chain(gone.map(|store| (store, None))) {
        gauge!(FILL, "store" => store.node.clone()).set(ratio.unwrap_or(f64::NAN));
    }
    let gone =
        before.links.iter().filter(|old| !status.links.iter().any(|link| link.from == old.from && link.to == old.to));
    let times = status.links.iter().map(|link| (link, link.round_trip_micros));
    for (link, micros) in times.chain(gone.map(|link| (link, None))) {
        let seconds = micros.map_or(f64::NAN, |micros| micros as f64 / 1e6);
        gauge!(ROUND_TRIP, "from" => link.from.clone(), "to" => link.to.clone()).set(seconds);
    }
    for (group, missing) in &status.replicas_missing {
        gauge!(REPLICAS_MISSING, "group" => group.to_string()).set(*missing);
    }
    if status.placements.is_some() {
        gauge!(REPLICAS_JOINING).set(status.replicas_joining);
    }
    if let Some(moves) = status.moves {
        gauge!(MOVES, "state" => "unfinished").set(moves.unfinished as f64);
        gauge!(MOVES, "state" => "stalled").set(moves.stalled as f64);
        gauge!(MOVES, "state" => "retained").set(moves.retained as f64);
    }
}
