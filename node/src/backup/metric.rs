//! The metrics of all backups. Each store exports them, so a Prometheus that scrapes only one site knows all writers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use metrics::gauge;
use securanet_admin::{BackupStatus, BackupWriter};
use securanet_gateway::{clock, listener::connection::Shutdown};

use super::{review, shards, survey::BackupSurvey};

/// Interval at which each store asks the others: cheap, and frequent enough for alerts.
const MEASURE: Duration = Duration::from_secs(30);

const WRITERS: &str = "securanet_backup_writers";
const PAUSED: &str = "securanet_backup_paused";
const UNCOVERED: &str = "securanet_backup_uncovered_shards";
const RESTORABLE: &str = "securanet_backup_restorable_timestamp_seconds";
const FAILING: &str = "securanet_backup_failing";
const DAMAGED: &str = "securanet_backup_damaged";
const LOST_BLOBS: &str = "securanet_backup_lost_blobs";
const IMMUTABLE: &str = "securanet_backup_immutable";
const LOCK_TOO_SHORT: &str = "securanet_backup_lock_too_short";
const CHAIN_OVERDUE: &str = "securanet_backup_chain_overdue";
const STORED: &str = "securanet_backup_stored_bytes";

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    metrics::describe_gauge!(WRITERS, "stores that write a backup or are named for it, as this store sees it");
    metrics::describe_gauge!(PAUSED, "1 while purging, backups and synchronisation are paused, as after a restore");
    metrics::describe_gauge!(
        RESTORABLE,
        "the newest time that a store's backup can restore, in seconds since 1970; 0 if none is known, NaN for a former writer"
    );
    metrics::describe_gauge!(UNCOVERED, "shards of which no store has a backup from the last 15 minutes");
    metrics::describe_gauge!(FAILING, "1 while a store's backup fails, or the store does not respond");
    metrics::describe_gauge!(DAMAGED, "1 from the discovery of damage in a backup until a new chain is complete");
    metrics::describe_gauge!(LOST_BLOBS, "message parts that a backup lacks, because no store has them");
    metrics::describe_gauge!(IMMUTABLE, "1 if the destination has Object Lock in compliance mode");
    metrics::describe_gauge!(
        LOCK_TOO_SHORT,
        "1 if the destination's lock is shorter than keep and full_every together"
    );
    metrics::describe_gauge!(CHAIN_OVERDUE, "1 if a new chain should have been complete for three days");
    metrics::describe_gauge!(STORED, "size of the chains that a store still writes");
}

impl BackupSurvey {
    /// Updates the metrics until the node drains.
    pub(crate) async fn measure_until(self: Arc<Self>, shutdown: Shutdown) {
        let measure = async {
            let mut stores = BTreeSet::new();
            loop {
                publish(&self.gather().await, &mut stores);
                tokio::time::sleep(MEASURE).await;
            }
        };
        tokio::select! {
            () = shutdown.draining() => {}
            () = measure => {}
        }
    }

    /// Updates the metrics of this store's writer; to be called for each scrape.
    pub(crate) fn measure_own(&self) {
        if let Some(local) = &self.local
            && let Some(writer) = local.writer()
        {
            publish_writer(&review::from_wire(local.node.clone(), &writer));
        }
    }
}

/// `stores` has those with gauges: a store that no longer writes must raise no alert.
#[allow(clippy::cast_precision_loss, reason = "at most 1,023")]
fn publish(status: &BackupStatus, stores: &mut BTreeSet<String>) {
    gauge!(WRITERS).set(status.writers.len() as f64);
    gauge!(PAUSED).set(f64::from(status.is_paused));
    gauge!(UNCOVERED).set(shards::uncovered(status, clock::now()) as f64);
    let current: BTreeSet<String> = status.writers.iter().map(|writer| writer.store.clone()).collect();
    for store in stores.difference(&current) {
        publish_writer(&BackupWriter { store: store.clone(), is_reported: true, ..BackupWriter::default() });
        gauge!(RESTORABLE, "store" => store.clone()).set(f64::NAN);
    }
    for store in current.difference(stores) {
        gauge!(RESTORABLE, "store" => store.clone()).set(0.0);
    }
    status.writers.iter().for_each(publish_writer);
    *stores = current;
}

/// A writer that is silent or cannot start keeps its last restorable time, so that the alert about its age fires.
#[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
fn publish_writer(writer: &BackupWriter) {
    let store = || writer.store.clone();
    gauge!(FAILING, "store" => store()).set(f64::from(writer.error.is_some()));
    if !writer.is_reported {
        return;
    }
    let restorable = gauge!(RESTORABLE, "store" => store());
    match writer.restorable_until_unix_millis {
        Some(until) => restorable.set(until as f64 / 1000.0),
        None if writer.error.is_none() => restorable.set(0.0),
        None => {}
    }
    gauge!(DAMAGED, "store" => store()).set(f64::from(writer.damage.is_some()));
    gauge!(LOST_BLOBS, "store" => store()).set(writer.lost_blobs as f64);
    gauge!(IMMUTABLE, "store" => store()).set(f64::from(writer.is_immutable == Some(true)));
    gauge!(LOCK_TOO_SHORT, "store" => store()).set(f64::from(writer.is_lock_too_short));
    gauge!(CHAIN_OVERDUE, "store" => store()).set(f64::from(writer.is_chain_overdue));
    gauge!(STORED, "store" => store()).set(writer.stored_bytes as f64);
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn silent_writer_keeps_its_time_and_former_writer_has_none() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let mut stores = BTreeSet::new();
        let mut check = |writers: Vec<BackupWriter>, time: &str, failing: &str| {
            let status = BackupStatus { writers, ..BackupStatus::default() };
            metrics::with_local_recorder(&recorder, || publish(&status, &mut stores));
            let text = recorder.handle().render();
            for (name, value) in [(RESTORABLE, time), (FAILING, failing)] {
                assert!(text.contains(&format!("{name}{{store=\"a\"}} {value}\n")), "{text}");
            }
        };
        let named = BackupWriter { store: "a".to_owned(), ..BackupWriter::default() };
        let silent = BackupWriter { error: Some("it does not respond".to_owned()), ..named.clone() };
        check(vec![silent.clone()], "0", "1");
        check(vec![BackupWriter { is_reported: true, restorable_until_unix_millis: Some(7500), ..named }], "7.5", "0");
        check(vec![silent], "7.5", "1");
        check(Vec::new(), "NaN", "0");
    }
}
