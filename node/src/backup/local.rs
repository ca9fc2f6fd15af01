//! The part of this store in the backup: its writer, if it has one, and its report.

use std::{
    cell::Cell,
    path::Path,
    sync::{
        Arc, OnceLock,
        mpsc::{self, SyncSender},
    },
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use securanet_backup::{
    destination::Protection,
    writer::{Coverage, Settings, Status},
};
use securanet_blob::BlobStore;
use securanet_gateway::{
    clock,
    model::{
        GroupId,
        directory::Cluster,
        placement::{ReplicaState, ShardReplica},
    },
};
use securanet_raft::{Groups, LogHold};
use securanet_wire::enrolment::proto::{BackupGroup, BackupReport, BackupShard, BackupWriter};
use tokio::{
    runtime::Handle,
    sync::{oneshot, watch},
    time::timeout,
};

use super::{
    FOLDER,
    ledger::LedgerFolder,
    named_stores,
    source::{self, Replicas},
    supervisor::{Supervised, Supervisor},
};
use crate::{
    cluster::listed,
    config::{Config, backup::Backup},
    store::disk::DiskWatch,
};

/// A local replica responds at once, unless it has no data yet.
const LOCAL_PATIENCE: Duration = Duration::from_millis(200);
/// A check may wait five seconds for the end of a writer.
pub(super) const CHECK_PATIENCE: Duration = Duration::from_secs(7);
/// Requests that wait for a check; further ones go on without one.
const CHECKS_MAX: usize = 16;

/// The backup of this store.
pub(crate) struct LocalBackup {
    /// The name of this store.
    pub(super) node: String,
    /// The writers that the node file names.
    named: Vec<String>,
    groups: Groups,
    /// None if this store is no writer.
    writes: Option<(Backup, Arc<LogHold>)>,
    shared: Arc<Mutex<Supervised>>,
    /// Set when the supervisor runs.
    checks: OnceLock<SyncSender<oneshot::Sender<()>>>,
    stopping: watch::Sender<bool>,
}

/// What keeps the log of a writer. The groups need it when they open.
pub(crate) fn log_hold(config: &Config) -> Option<Arc<LogHold>> {
    let backup = config.backup.as_ref().filter(|_| config.writes_backup())?;
    Some(Arc::new(LogHold::new(backup.log_bytes_max)))
}

impl LocalBackup {
    /// `hold` is that of [`log_hold`], with which the groups were opened.
    pub(crate) fn new(config: &Config, groups: &Groups, hold: Option<Arc<LogHold>>) -> Arc<Self> {
        Arc::new(Self {
            node: config.cluster.as_ref().map_or_else(|| config.hostname.to_string(), |own| own.node.to_string()),
            named: named_stores(config),
            groups: groups.clone(),
            writes: config.backup.clone().zip(hold),
            shared: Arc::default(),
            checks: OnceLock::new(),
            stopping: watch::channel(false).0,
        })
    }

    /// Starts the writer in the background, if this store is one.
    pub(crate) fn start(&self, data: &Path, cluster: &Cluster, blobs: &Arc<BlobStore>, disk: &Arc<DiskWatch>) {
        let Some((config, hold)) = self.writes.clone() else { return };
        let settings = Settings {
            cluster: cluster.id,
            node: self.node.clone(),
            shards: cluster.shards,
            interval: config.interval(),
            snapshot_every: config.snapshot_every(),
            full_every: config.full_every(),
            bytes_per_second: config.bytes_per_second,
        };
        let replicas = Replicas {
            groups: self.groups.clone(),
            hold,
            site: config.site.clone(),
            blobs: blobs.clone(),
            disk: disk.clone(),
            runtime: Handle::current(),
            stopping: self.stopping.subscribe(),
            growth: Cell::default(),
        };
        let ledger = LedgerFolder::new(data.join(FOLDER));
        let supervisor = Supervisor { config, settings, replicas, ledger, shared: self.shared.clone(), running: None };
        let (checks, requests) = mpsc::sync_channel(CHECKS_MAX);
        self.checks.get_or_init(|| checks);
        // Not joined: a file server that does not respond must not keep the node from stopping.
        let spawned = thread::Builder::new().name("backup-start".to_owned()).spawn(move || supervisor.run(&requests));
        if let Err(error) = spawned {
            tracing::error!(%error, "backup thread not started; restart this node");
            self.shared.lock().obstacle = Some(format!("no thread ({error}); restart this node"));
        }
    }

    /// Stops the writer. To be called before the groups shut down.
    pub(crate) async fn stop(&self) {
        self.stopping.send_replace(true);
        self.check().await;
    }

    /// Makes the supervisor look at the files and at `stopping`, and waits for that.
    async fn check(&self) {
        let (request, done) = oneshot::channel();
        if self.checks.get().is_some_and(|checks| checks.try_send(request).is_ok()) {
            drop(timeout(CHECK_PATIENCE, done).await);
        }
    }

    /// Makes the writer back up now. Returns the time that must become restorable, or the reason for a refusal.
    pub(super) async fn run(&self, full: bool) -> Result<u64, String> {
        if self.writes.is_none() {
            return Err("it writes no backup".to_owned());
        }
        // The operator may just have created the key.
        self.check().await;
        let Supervised { control, is_running, obstacle } = self.shared.lock().clone();
        let Some(control) = control.filter(|_| is_running) else {
            return Err(obstacle.unwrap_or_else(|| "it is starting or stopping; try again".to_owned()));
        };
        control.request(full, clock::now()).map(|until| until.get()).map_err(|refused| refused.to_string())
    }

    /// What this store knows by itself.
    pub(super) async fn report(&self) -> BackupReport {
        let paused = timeout(LOCAL_PATIENCE, source::is_paused(&self.groups)).await;
        let is_paused = matches!(paused, Ok(Ok(true)));
        BackupReport { stores: self.named.clone(), writer: self.writer(), is_paused, shards: self.shards() }
    }

    fn shards(&self) -> Vec<BackupShard> {
        let Some(layout) = listed::layout(&self.groups) else { return Vec::new() };
        let shards = layout.shards_in_use().map(|shard| {
            let restricted = layout.placement_of(shard.group).filter(|placement| placement.is_restricted);
            BackupShard {
                group: shard.group.get(),
                restricted_placement: restricted.map(|placement| placement.name.to_string()).unwrap_or_default(),
                is_waiting: shard.is_waiting(),
            }
        });
        shards.collect()
    }

    /// The state of the writer; none if this store is no writer.
    pub(super) fn writer(&self) -> Option<BackupWriter> {
        let (config, _) = self.writes.as_ref()?;
        let Supervised { control, obstacle, .. } = self.shared.lock().clone();
        let mut status = control.map(|control| control.status()).unwrap_or_default();
        if !status.groups.is_empty() {
            // The writer's last step may be from before they arrived, and their old replicas must wait for it.
            for group in self.listed_groups(config) {
                if let Err(at) = status.groups.binary_search_by_key(&group, |covered| covered.group) {
                    status.groups.insert(at, Coverage { group, from: None, until: None });
                }
            }
        }
        Some(to_wire(status, obstacle, config.keep() + config.full_every()))
    }

    /// The shards that the layout gives to this store, and that it may write to its destination.
    fn listed_groups(&self, config: &Backup) -> Vec<GroupId> {
        let Some(layout) = listed::layout(&self.groups) else { return Vec::new() };
        let is_own = |one: &ShardReplica| {
            one.node.as_str() == self.node && matches!(one.state, ReplicaState::Joining | ReplicaState::Member)
        };
        let own = layout.shards.iter().filter(|shard| shard.listed().iter().any(is_own)).map(|shard| shard.group);
        own.filter(|group| source::may_write(&layout, *group, config.site.as_ref())).collect()
    }
}

/// `lock_needed` is the age at which the first object of a chain may be deleted.
pub(super) fn to_wire(status: Status, obstacle: Option<String>, lock_needed: Duration) -> BackupWriter {
    let (protection, lock_days, protection_note) = match status.protection {
        Some(Protection::Directory) => ("directory", 0, String::new()),
        Some(Protection::Unlocked) => ("unlocked", 0, String::new()),
        Some(Protection::Governance { days }) => ("governance", days, String::new()),
        Some(Protection::Compliance { days }) => ("compliance", days, String::new()),
        Some(Protection::Unknown(why)) => ("unknown", 0, why),
        None => ("unknown", 0, "the destination was not reached yet".to_owned()),
    };
    let groups = status.groups.iter().map(|covered| BackupGroup {
        group: covered.group.get(),
        from_unix_millis: covered.from.map_or(0, |from| from.get()),
        until_unix_millis: covered.until.map_or(0, |until| until.get()),
    });
    BackupWriter {
        groups: groups.collect(),
        restorable_until_unix_millis: status.restorable_until.map_or(0, |until| until.get()),
        is_full_pending: status.is_full_pending,
        is_chain_overdue: status.is_chain_overdue,
        groups_waiting: status.groups_waiting,
        stored_bytes: status.stored_bytes,
        lost_blobs: status.lost_blobs,
        damage: status.damage.unwrap_or_default(),
        error: obstacle.or(status.error).unwrap_or_default(),
        protection: protection.to_owned(),
        protection_note,
        lock_days,
        lock_days_needed: u32::try_from(lock_needed.as_secs().div_ceil(86_400)).unwrap_or(u32::MAX),
    }
}
