//! The store that this process uses: its own, or for a gateway the stores of other nodes.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, bail};
use metrics_exporter_prometheus::PrometheusHandle;
use securanet_admin::Node;
use securanet_gateway::{
    contacts::{self, AddressBooks},
    link::Link,
    listener::connection::Shutdown,
    mail::quarantine,
    model::GroupId,
    store::{client::StoreClient, remote::RemoteStore},
};
use tokio::{
    task::{JoinHandle, JoinSet},
    time::timeout,
};

use crate::{
    backup::survey::BackupSurvey,
    cluster::{
        follow::Follower,
        homes::Homes,
        joining::{
            join::Files,
            renewal::{self, Signer},
        },
        leaving::{expulsion, short_lived, stop_permit},
        node_list::{LinkPeers, NodeList},
    },
    config::Config,
    status::{gateway_node::GatewayNode, leader_contact::LeaderContact, startup::Startup, store_node::StoreNode},
    store::{local_store::LocalStore, purger},
};

/// A transfer of leadership takes a round trip and an election; the stop does not wait longer for nodes that do not respond.
const RESIGN_PATIENCE: Duration = Duration::from_secs(5);

/// How long a starting store waits until its groups retain deleted mail. A member of a cluster may have no majority yet,
/// and must start without one; a single node waits only for its disk.
const RETENTION_PATIENCE_OF_MEMBER: Duration = Duration::from_secs(1);
const RETENTION_PATIENCE_ALONE: Duration = Duration::from_secs(30);

/// The store behind the protocols of this process.
pub(crate) enum Backend {
    /// A store in this process.
    Local(LocalStore),
    /// The stores of other nodes.
    Remote(RemoteStores),
}

/// Connections to the stores of other nodes.
pub(crate) struct RemoteStores {
    store: Arc<RemoteStore>,
    contact: LeaderContact,
    link: Link,
    node_list: Arc<NodeList>,
    peers: Arc<LinkPeers>,
    keeper: JoinHandle<()>,
    homes: Arc<Homes>,
    /// Whether this gateway joins at each start and leaves when it stops.
    is_short_lived: bool,
}

impl Backend {
    /// Opens the store of this node, or starts to connect to the cluster's stores.
    pub(crate) async fn open(
        config: &Config,
        startup: &Startup,
        shutdown: &Shutdown,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<Self> {
        if config.is_store() {
            return Ok(Self::Local(Box::pin(LocalStore::open(config, startup, shutdown, tasks)).await?));
        }
        let Some(cluster) = &config.cluster else { bail!("a gateway needs [cluster] in its configuration") };
        let folder = cluster.folder(config)?;
        let files = Files::in_directory(&folder);
        if !files.has_certificate() {
            bail!("{}: no certificate: join the cluster with `securanet join --token TOKEN`", folder.display());
        }
        let credentials = files.credentials()?;
        if credentials.left_seconds() <= 0 {
            bail!(
                "{}: the certificate has expired: join again with `securanet join --token TOKEN` and a token of `securanet \
                 node replace {}` on a store",
                credentials.certificate_file().display(),
                cluster.node
            );
        }
        let node_list = Arc::new(NodeList::load(&folder, cluster.reach.clone())?);
        let link = Link::new(credentials.clone()).to(node_list.admits_stores());
        let signer = Signer::Stores(link.clone(), node_list.clone());
        tasks.spawn(renewal::maintain(files, credentials, signer, shutdown.clone()));
        let stores = if cluster.stores.is_empty() { node_list.stores() } else { cluster.stores.clone() };
        let (store, keeper) = RemoteStore::new(&link, &stores).context("cluster.stores")?;
        crate::status::gateway_profile::send(config, &store);
        let peers = Arc::new(LinkPeers::new(cluster.site.clone(), node_list.clone()));
        peers.set_link(link.clone());
        let homes = Arc::new(Homes::new(cluster.site.clone()));
        let cluster = cluster.clone();
        let homes_of = homes.clone();
        let follower = Follower { cluster, store: store.clone(), node_list: node_list.clone(), homes: homes_of };
        tasks.spawn(follower.run(shutdown.clone()));
        let contact = LeaderContact::start(StoreClient::new(store.clone()), shutdown, tasks);
        // Not one of the tasks that end when the node drains: sessions need the stores until they have ended.
        Ok(Self::Remote(RemoteStores {
            store,
            contact,
            link,
            node_list,
            peers,
            keeper: tokio::spawn(keeper),
            homes,
            is_short_lived: config.enrolment.is_some(),
        }))
    }

    /// The groups whose outbound mail this site delivers; none for a single node, which delivers all.
    pub(crate) fn homes(&self) -> Option<Arc<Homes>> {
        match self {
            Self::Local(local) => local.member.as_ref().map(|member| member.homes()),
            Self::Remote(remote) => Some(remote.homes.clone()),
        }
    }

    /// Keeps local accounts and lists in the company address list while this store leads the directory group.
    pub(crate) fn list_local_accounts(&self, books: &Arc<AddressBooks>, shutdown: &Shutdown, tasks: &mut JoinSet<()>) {
        let Self::Local(local) = self else { return };
        let groups = local.groups.clone();
        let books = books.clone();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            tokio::select! {
                () = draining => {}
                () = contacts::local::follow(&books, || groups.is_leader(GroupId::DIRECTORY)) => {}
            }
        });
    }

    /// Sends the notices of the quarantines whose shards this store leads, and deletes their old messages.
    pub(crate) fn maintain_quarantine(&self, shutdown: &Shutdown, tasks: &mut JoinSet<()>) {
        let Self::Local(local) = self else { return };
        let groups = local.groups.clone();
        let client = self.client();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            tokio::select! {
                () = draining => {}
                () = quarantine::maintain_led(&client, |group| groups.is_leader(group)) => {}
            }
        });
    }

    /// Makes the groups retain deleted mail, if possible before the first client, and purges it in those that this store leads.
    pub(crate) async fn maintain_deleted_mail(&self, shutdown: &Shutdown, tasks: &mut JoinSet<()>) {
        let Self::Local(local) = self else { return };
        let groups = local.groups.clone();
        let shards = local.cluster.shards;
        let client = self.client();
        let patience = if local.member.is_some() { RETENTION_PATIENCE_OF_MEMBER } else { RETENTION_PATIENCE_ALONE };
        // The task below tries again.
        timeout(patience, purger::start(&client, shards)).await.ok();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            tokio::select! {
                () = draining => {}
                () = purger::maintain(&client, shards, || groups.ids().filter(|group| groups.is_leader(*group)).collect()) => {}
            }
        });
    }

    /// A client of the store for the protocols.
    pub(crate) fn client(&self) -> StoreClient {
        match self {
            Self::Local(local) => StoreClient::new(local.store.clone()),
            Self::Remote(remote) => StoreClient::new(remote.store.clone()),
        }
    }

    /// The address of the listener for other nodes, if there is one.
    pub(crate) fn cluster_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Local(local) => local.member.as_ref().and_then(|member| member.listen_address()),
            Self::Remote(_) => None,
        }
    }

    /// This node, for the admin API.
    pub(crate) fn admin_node(
        &self,
        config: &Config,
        client: &StoreClient,
        metrics: PrometheusHandle,
        shutdown: &Shutdown,
    ) -> Arc<dyn Node> {
        let hostname = config.hostname.to_string();
        let routes = if config.is_gateway() { config.delivery.routes() } else { None };
        match self {
            Self::Local(local) => Arc::new(StoreNode {
                hostname,
                cluster: local.cluster.id,
                survey: local.survey.clone(),
                backups: local.backups.clone(),
                stores: local.stores.clone(),
                client: client.clone(),
                groups: local.groups.clone(),
                disk: local.disk.clone(),
                blobs: local.blobs.clone(),
                metrics,
                routes,
                shutdown: shutdown.clone(),
                readiness: local.readiness.clone(),
            }),
            Self::Remote(remote) => Arc::new(GatewayNode {
                hostname,
                identity: remote.link.identity(),
                store: remote.store.clone(),
                contact: remote.contact.clone(),
                node_list: remote.node_list.clone(),
                peers: remote.peers.clone(),
                backups: BackupSurvey::new(config, None, Some((remote.peers.clone(), remote.node_list.clone()))),
                metrics,
                routes,
                shutdown: shutdown.clone(),
            }),
        }
    }

    /// Returns when the cluster no longer accepts this node. After an error, the node must exit at once.
    pub(crate) async fn until_refused(&self) -> anyhow::Result<()> {
        match self {
            Self::Local(LocalStore { member: Some(member), .. }) => member.until_expelled().await,
            Self::Remote(remote) if remote.is_short_lived => {
                let stores = || remote.node_list.store_names().into_iter().map(String::from).collect();
                let why = expulsion::until_refused(&*remote.peers, stores).await;
                bail!("{why}; this gateway joins again at its next start")
            }
            _ => std::future::pending().await,
        }
    }

    /// Returns the permit with which this store stopped last; never completes.
    pub(crate) async fn return_stop_permit(&self) {
        match self {
            Self::Local(LocalStore { member: Some(member), survey, .. }) => {
                stop_permit::give_back(survey, member.node()).await
            }
            _ => std::future::pending().await,
        }
    }

    /// Waits until this store may stop, at most for this time.
    pub(crate) async fn take_stop_permit(&self, patience: Duration) {
        if let Self::Local(LocalStore { member: Some(member), survey, .. }) = self {
            stop_permit::take(survey, member.node(), patience).await;
        }
    }

    /// Transfers the leadership of this node's groups to other nodes. To be called before anything else is stopped.
    pub(crate) async fn resign(&self) {
        if let Self::Local(local) = self
            && local.member.is_some()
        {
            drop(timeout(RESIGN_PATIENCE, local.groups.retire()).await);
        }
    }

    /// Stops the store, after all of its users have stopped.
    pub(crate) async fn stop(&self) {
        match self {
            Self::Local(local) => {
                local.survey.reporter.backup.stop().await;
                let stopped = local.groups.shutdown().await;
                if let Some(member) = &local.member {
                    member.until_closed().await;
                }
                match stopped {
                    Ok(()) => tracing::info!("stopped"),
                    Err(error) => {
                        tracing::error!(%error, "final flush failed; no data is lost, the next start replays the log; check the disk")
                    }
                }
            }
            Self::Remote(remote) => {
                if remote.is_short_lived {
                    short_lived::leave(&self.client(), &remote.link.identity()).await;
                }
                remote.keeper.abort();
                tracing::info!("stopped");
            }
        }
    }
}
