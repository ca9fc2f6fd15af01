//! The store of this process: databases, Raft groups and background tasks.

use std::{sync::Arc, time::Duration};

use anyhow::Context;
use futures::future::{OptionFuture, join};
use securanet_blob::{
    intake::{Intake, IntakeSettings},
    keys::ContentKeys,
};
use securanet_gateway::{
    clock,
    listener::connection::Shutdown,
    model::{directory::Cluster, queries},
    store::{Store, client::StoreClient},
};
use securanet_kv::rocks::make_directory;
use securanet_raft::{Groups, Settings, Stores};
use tokio::{task::JoinSet, time::timeout};

use super::{
    blob_maintenance::BlobMaintenance,
    damage,
    disk::DiskWatch,
    forwarding::{ForwardingStore, OtherStores},
    replicated_store::ReplicatedStore,
    transit,
};
use crate::{
    backup::{
        local::{LocalBackup, log_hold},
        survey::BackupSurvey,
    },
    cluster::{
        inventory::LocalInventory,
        joining::enrolment::secrets,
        leaving::short_lived,
        levels,
        member::{self, ClusterMember},
        membership::{DataDirectory, OpenedDirectory},
        move_conditions, placer,
    },
    config::{
        Config,
        enrolment::{Enrolment, gateway_timeout_seconds},
    },
    status::{
        readiness::StoreReadiness,
        report::Reporter,
        startup::{Startup, Step},
        survey::Survey,
    },
};

/// Time for the groups of a single node to become ready. They elect themselves at once, but replaying a long log takes time.
const START_PATIENCE: Duration = Duration::from_secs(600);

/// An open store.
pub(crate) struct LocalStore {
    /// The interface for the protocols.
    pub(crate) store: Arc<dyn Store>,
    /// Its groups.
    pub(crate) groups: Groups,
    /// Its databases.
    pub(crate) stores: Stores,
    /// Its free disk space.
    pub(crate) disk: Arc<DiskWatch>,
    /// Garbage collection and scrub of its blobs.
    pub(crate) blobs: Arc<BlobMaintenance>,
    /// The cluster's id and keys.
    pub(crate) cluster: Cluster,
    /// Collects the reports of all stores.
    pub(crate) survey: Survey,
    /// The backups of all stores.
    pub(crate) backups: Arc<BackupSurvey>,
    /// Whether it can serve.
    pub(crate) readiness: StoreReadiness,
    /// Its membership in a cluster; none for a single node.
    pub(crate) member: Option<Arc<ClusterMember>>,
}

impl LocalStore {
    /// Opens the store. Order: databases, groups (which replay their logs), the cluster's id and keys, blobs, interface.
    pub(crate) async fn open(
        config: &Config,
        startup: &Startup,
        shutdown: &Shutdown,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<Self> {
        startup.reached(Step::Databases);
        let data = config.data_directory.as_deref().context("data_directory: missing; a store needs one")?;
        make_directory(data).with_context(|| format!("data_directory {}", data.display()))?;
        let made = DataDirectory::open(data, config)?;
        let directory = OpenedDirectory::new(data, made.level());
        let DataDirectory { shards, member, .. } = made;
        let disk =
            DiskWatch::new(data, config.store.disk_reserve_bytes).with_context(|| format!("{}", data.display()))?;
        let stores = damage::open_stores(data, config)?;
        let member = match (&config.cluster, member) {
            (Some(cluster), Some(member)) => Some(Arc::new(ClusterMember::new(config, cluster, member, &stores)?)),
            _ => None,
        };
        let settings = settings(config, member.as_deref(), shards, disk.clone());
        startup.reached(Step::Logs);
        let hold = log_hold(config);
        let opened = Groups::open_with_hold(settings, &stores, hold.clone()).await;
        let groups = opened.map_err(|error| damage::explain(error, config))?;
        let backup = LocalBackup::new(config, &groups, hold);
        let inventory = LocalInventory::new(&groups, &stores, &disk, config.store.capacity_bytes);
        let reporter = Reporter::new(groups.clone(), disk.clone(), directory, backup.clone(), inventory);
        let cluster = match &member {
            Some(member) => {
                startup.reached(Step::Directory);
                Box::pin(member.start(&groups, &reporter, shards, shutdown, tasks)).await?
            }
            None => {
                startup.replays(&groups);
                single_node_cluster(&groups, shards).await?
            }
        };
        startup.reached(Step::Listeners);
        let intake = intake(config, &stores, &cluster);
        tasks.spawn(transit::measure_until(intake.budget().clone(), shutdown.clone()));
        let site = member.as_ref().and(config.cluster.as_ref()).map(|cluster| cluster.site.clone());
        let store =
            ReplicatedStore::new(groups.clone(), intake, stores.blobs.clone(), disk.clone(), shutdown.clone(), site);
        let blobs = BlobMaintenance::new(groups.clone(), &stores, ContentKeys::new(cluster.content_key));
        tasks.spawn(disk.clone().run(shutdown.clone()));
        tasks.spawn(reporter.clone().measure_until(shutdown.clone()));
        tasks.spawn(blobs.clone().collect_until(reporter.inventory.clone(), shutdown.clone()));
        let store = with_forwarding(store, &groups, member.as_deref())?;
        let node = member.as_ref().map_or_else(|| config.hostname.to_string(), |member| member.node().to_string());
        let survey = Survey { node, member: member.clone(), groups: groups.clone(), reporter };
        if let Some(member) = &member {
            member.open(store.clone(), &groups, shutdown, tasks);
            tasks.spawn(survey.clone().measure_until(shutdown.clone()));
            tasks.spawn(maintain_enrolment(config.enrolment.clone(), survey.clone(), shutdown.clone()));
        }
        tasks.spawn(levels::raise_until(survey.clone(), shutdown.clone()));
        tasks.spawn(crate::status::capacity::metric::measure_until(
            StoreClient::new(store.clone()),
            survey.clone(),
            shutdown.clone(),
        ));
        backup.start(data, &cluster, &stores.blobs, &disk);
        let others = member.as_ref().map(|member| (member.peers.clone(), member.node_list.clone()));
        let backups = BackupSurvey::new(config, Some(backup), others);
        tasks.spawn(backups.clone().measure_until(shutdown.clone()));
        tasks.spawn(placer::place_until(survey.clone(), backups.clone(), shutdown.clone()));
        tasks.spawn(move_conditions::supply_until(survey.clone(), backups.clone(), shutdown.clone()));
        let readiness = StoreReadiness::start(StoreClient::new(store.clone()), &survey, shutdown, tasks);
        tracing::info!(shards = cluster.shards, "store open");
        Ok(Self { store, groups, stores, disk, blobs, cluster, survey, backups, readiness, member })
    }
}

/// The interface for the protocols: a member of a cluster forwards for shards that it lacks.
fn with_forwarding(
    store: ReplicatedStore,
    groups: &Groups,
    member: Option<&ClusterMember>,
) -> anyhow::Result<Arc<dyn Store>> {
    let Some(member) = member else { return Ok(Arc::new(store)) };
    let others = OtherStores::start(groups, member.node().clone(), member.peers.clone())?;
    Ok(Arc::new(ForwardingStore::new(Arc::new(store), others)))
}

/// The settings with which the groups are opened.
fn settings(config: &Config, member: Option<&ClusterMember>, shards: u32, disk: Arc<DiskWatch>) -> Settings {
    let mut settings = match member {
        Some(member) => member.settings(shards),
        None => Settings::alone(config.hostname.to_string(), shards, Arc::new(clock::now)),
    };
    settings.has_room = Arc::new(move || disk.accepting().is_ok());
    settings
}

/// What receives the content of messages.
fn intake(config: &Config, stores: &Stores, cluster: &Cluster) -> Arc<Intake> {
    let settings = IntakeSettings {
        message_size_bytes_max: config.store.message_size_bytes_max,
        memory_bytes_max: config.store.transit_memory_bytes_max,
    };
    Intake::new(stores.blobs.clone(), ContentKeys::new(cluster.content_key), settings)
}

/// Adds enrolment secrets and deletes gateways without contact, until the node drains.
async fn maintain_enrolment(settings: Option<Enrolment>, survey: Survey, shutdown: Shutdown) {
    let seconds = settings.as_ref().map_or_else(gateway_timeout_seconds, |settings| settings.gateway_timeout_seconds);
    let secrets = OptionFuture::from(settings.map(|settings| secrets::maintain(settings, survey.groups.clone())));
    tokio::select! {
        () = shutdown.draining() => {}
        _ = join(secrets, short_lived::expire(survey, Duration::from_secs(seconds))) => {}
    }
}

/// The id and keys of a single node; created if the directory group is empty.
async fn single_node_cluster(groups: &Groups, shards: u32) -> anyhow::Result<Cluster> {
    let ready = timeout(START_PATIENCE, groups.ready()).await;
    ready.context("the groups did not become ready in time; see the log above")?;
    loop {
        if let Some(cluster) = member::query_local_directory(groups, queries::cluster()).await? {
            return Ok(cluster);
        }
        member::initialise_cluster(groups, shards).await?;
    }
}
