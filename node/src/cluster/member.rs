//! A store as a member of a cluster: start, services for other nodes, and updates of the node list.
//!
//! Start order: the groups, the listener for other nodes (they must reach this one before there is a quorum), then the
//! cluster's identity and keys from group 0, for which a new member waits. The first node of a cluster creates these, the CA
//! and its own certificate.
//!
//! A store that was removed from the cluster or replaced stops itself ([`expulsion`]).

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use aws_lc_rs::rand;
use parking_lot::Mutex;
use securanet_gateway::{
    clock,
    link::{self, Bounds, ClusterId, Credentials, Identity, Link, Served},
    listener::connection::Shutdown,
    model::{
        Freshness, GroupId, NodeName, Query, StoreError,
        directory::{Cluster, DirectoryCommand, DirectoryQuery, DirectoryRefusal, DirectoryReply},
        nodes::{Node, NodeFacts, NodeState},
        queries::{self, TypedQuery},
        request::Topic,
    },
    store::Store,
};
use securanet_kv::rocks::make_directory;
use securanet_raft::{Groups, Settings, Stores};
use tokio::{
    net::TcpListener,
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::timeout,
};
use tonic::service::{Routes, interceptor::InterceptedService};

use super::{
    homes::Homes,
    joining::{
        authority,
        join::{self, Files},
        renewal::{self, Signer},
    },
    leaving::expulsion,
    lifecycle,
    membership::Member,
    node_list::{LinkPeers, NodeList},
    old_copy::OldCopyCheck,
    reports::{self, Reports},
    service::{Opened, Registrar},
};
use crate::{
    backup::service::BackupService,
    config::{Config, roles},
    status::report::Reporter,
    store::{
        damage, replicated_store,
        store_service::{StoreService, permission::stores_only},
    },
};

/// Interval between log lines while the start waits.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Pause between checks whether group 0 has arrived from another node.
const PAUSE: Duration = Duration::from_millis(100);
/// Group 0 is read at least this often, in case a notification of a change was lost.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// This store as a member of its cluster.
pub(crate) struct ClusterMember {
    facts: NodeFacts,
    member: Member,
    files: Files,
    address: SocketAddr,
    pub(crate) node_list: Arc<NodeList>,
    pub(crate) peers: Arc<LinkPeers>,
    opened: Opened,
    old_copy: Arc<OldCopyCheck>,
    homes: Arc<Homes>,
    bulk_bytes_per_second: Option<u64>,
    bound: Mutex<Option<SocketAddr>>,
    /// Not one of the tasks that end before the groups: other nodes replicate to the groups until they have stopped.
    serving: Mutex<Option<JoinHandle<()>>>,
    /// Problem with this node's entry in group 0.
    problem: Mutex<Option<String>>,
    /// Whether the other stores refuse this one.
    expelled: watch::Sender<bool>,
    /// Whether another store has connected to this one since the start.
    is_reached: Arc<AtomicBool>,
}

impl ClusterMember {
    /// From the configuration and the data directory.
    pub(crate) fn new(
        config: &Config,
        cluster: &roles::Cluster,
        member: Member,
        stores: &Stores,
    ) -> anyhow::Result<Self> {
        let folder = cluster.folder(config)?;
        make_directory(&folder).with_context(|| format!("{}", folder.display()))?;
        let node_list = Arc::new(NodeList::load(&folder, cluster.reach.clone())?);
        Ok(Self {
            facts: join::facts(config, cluster),
            old_copy: Arc::new(OldCopyCheck::new(&folder, member.replica, stores.synced_writes())),
            member,
            files: Files::in_directory(&folder),
            address: cluster.address.context("cluster.address")?,
            peers: Arc::new(LinkPeers::new(cluster.site.clone(), node_list.clone())),
            node_list,
            opened: Arc::new(OnceLock::new()),
            homes: Arc::new(Homes::new(cluster.site.clone())),
            bulk_bytes_per_second: cluster.bulk_bytes_per_second,
            bound: Mutex::default(),
            serving: Mutex::default(),
            problem: Mutex::default(),
            expelled: watch::Sender::new(false),
            is_reached: Arc::default(),
        })
    }

    /// The settings with which its groups are opened.
    pub(crate) fn settings(&self, shards: u32) -> Settings {
        let alone = Settings::alone(self.member.node.as_str(), shards, Arc::new(clock::now));
        let voters = if self.member.founder { alone.voters.clone() } else { Vec::new() };
        let bulk_bytes_per_second = self.bulk_bytes_per_second.unwrap_or(alone.bulk_bytes_per_second);
        let replica = self.member.replica;
        let peers = self.peers.clone();
        Settings { replica, voters, peers, bulk_bytes_per_second, ..alone }
    }

    /// The address on which it listens for other nodes.
    pub(crate) fn listen_address(&self) -> Option<SocketAddr> {
        *self.bound.lock()
    }

    /// Waits until the listener for other nodes has stopped, after draining and the end of the groups.
    pub(crate) async fn until_closed(&self) {
        let serving = self.serving.lock().take();
        if let Some(serving) = serving {
            drop(serving.await);
        }
        self.old_copy.save().await;
    }

    /// The groups whose outbound mail this site delivers.
    pub(crate) fn homes(&self) -> Arc<Homes> {
        self.homes.clone()
    }

    /// The node's name.
    pub(crate) fn node(&self) -> &NodeName {
        &self.member.node
    }

    /// Whether another store has connected to this one since the start.
    pub(crate) fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Relaxed)
    }

    /// Requests the reports of the other stores.
    pub(crate) async fn other_reports(&self) -> Reports {
        reports::request(&*self.peers, self.others()).await
    }

    fn others(&self) -> Vec<String> {
        let others = self.node_list.store_names().into_iter().filter(|name| *name != self.member.node);
        others.map(String::from).collect()
    }

    /// Returns when the other stores refuse this one, with the reason.
    async fn until_refused(&self) -> String {
        let why = Box::pin(expulsion::until_refused(&*self.peers, || self.others())).await;
        tracing::error!(
            node = %self.member.node, why,
            "this node was removed from the cluster or replaced: stopping; to join again, use an empty data directory"
        );
        why
    }

    /// Returns when this node must stop, because it was removed from the cluster or replaced.
    /// It fails if it runs on an old copy of its data.
    pub(crate) async fn until_expelled(&self) -> anyhow::Result<()> {
        let mut expelled = self.expelled.subscribe();
        tokio::select! {
            _ = expelled.wait_for(|expelled| *expelled) => Ok(()),
            evidence = self.old_copy.until_found() => Err(self.old_copy_error(&evidence)),
        }
    }

    fn old_copy_error(&self, evidence: &str) -> anyhow::Error {
        damage::old_copy(self.node().as_str(), evidence)
    }

    /// Compares the log with what the other stores know of it. It has connections of its own: the groups must not reach any
    /// node before.
    async fn check_log(&self, groups: &Groups) -> anyhow::Result<()> {
        let peers = LinkPeers::new(self.facts.site.clone(), self.node_list.clone());
        peers.set_link(Link::new(self.files.credentials()?));
        let ((), reports) =
            tokio::join!(self.old_copy.compare(&peers, self.others()), reports::request(&peers, self.others()));
        self.old_copy.compare_with_leaders(&groups.status(), &reports);
        self.old_copy.evidence().map_or(Ok(()), |evidence| Err(self.old_copy_error(&evidence)))
    }

    /// Problem with this node's membership, for the status.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// Starts to serve other nodes, and waits for the cluster's identity and keys.
    pub(crate) async fn start(
        self: &Arc<Self>,
        groups: &Groups,
        reporter: &Arc<Reporter>,
        shards: u32,
        shutdown: &Shutdown,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<Cluster> {
        if self.files.has_certificate() {
            Box::pin(renewal::renew_at_start(&self.files, groups, &self.member)).await?;
            Box::pin(self.check_log(groups)).await?;
            let shown = self.listen(groups, reporter, shutdown, tasks)?;
            let cluster = tokio::select! {
                cluster = self.await_cluster(groups, shards) => cluster,
                never = self.old_copy.keep_comparing(&*self.peers, || self.others()) => match never {},
                evidence = self.old_copy.until_found() => return Err(self.old_copy_error(&evidence)),
                // Otherwise it would wait forever.
                why = self.until_refused() => {
                    bail!("node {} was removed from the cluster or replaced: {why}", self.member.node)
                }
            };
            let ours = ClusterId::new(cluster.id);
            if shown.cluster != ours {
                bail!(
                    "the certificate belongs to {shown}, but the data directory to cluster {ours}: restore the certificate"
                );
            }
            return Ok(cluster);
        }
        if !self.member.founder {
            bail!("node {} has no certificate: join again with `securanet join`", self.member.node);
        }
        let cluster = self.await_cluster(groups, shards).await;
        create_authority(groups, ClusterId::new(cluster.id)).await?;
        change(groups, DirectoryCommand::FoundCluster(self.facts.clone())).await?;
        let node = self.member.node.clone();
        let replica = Some(self.member.replica);
        let identity = Identity { node, cluster: ClusterId::new(cluster.id), replica };
        Box::pin(renewal::sign(&self.files, groups, &identity)).await?;
        tracing::info!(node = %self.member.node, site = %self.facts.site, cluster = %identity.cluster, "cluster created");
        self.listen(groups, reporter, shutdown, tasks)?;
        Ok(cluster)
    }

    /// Serves the store to other nodes from now on, and starts the background tasks of the membership.
    pub(crate) fn open(
        self: &Arc<Self>,
        store: Arc<dyn Store>,
        groups: &Groups,
        shutdown: &Shutdown,
        tasks: &mut JoinSet<()>,
    ) {
        drop(self.opened.set(store));
        let member = self.clone();
        let groups = groups.clone();
        let shutdown = shutdown.clone();
        tasks.spawn(async move {
            tokio::select! {
                () = shutdown.draining() => {}
                () = member.follow_directory(&groups) => {}
                _ = member.old_copy.keep_comparing(&*member.peers, || member.others()) => {}
                () = member.homes.follow_layout(groups.layout()) => {}
                _ = member.until_refused() => {
                    member.expelled.send_replace(true);
                }
            }
        });
    }

    /// Starts the listener for other nodes; returns the identity in the certificate.
    fn listen(
        &self,
        groups: &Groups,
        reporter: &Arc<Reporter>,
        shutdown: &Shutdown,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<Arc<Identity>> {
        let credentials = self.files.credentials()?;
        let shown = credentials.identity();
        if shown.node != self.member.node {
            bail!("the certificate belongs to {shown}, but this is node {}: join again", self.member.node);
        }
        let link = Link::new(credentials.clone());
        self.peers.set_link(link);
        let socket = securanet_gateway::listener::socket::listen(self.address);
        let socket =
            socket.with_context(|| format!("cannot listen on cluster.address {}: choose another one", self.address))?;
        *self.bound.lock() = Some(socket.local_addr()?);
        tracing::info!(address = %socket.local_addr()?, node = %shown.node, cluster = %shown.cluster, "listening for other nodes");
        let files = self.files.clone();
        let signer = Signer::Itself(groups.clone());
        tasks.spawn(renewal::maintain(files, credentials.clone(), signer, shutdown.clone()));
        let serving = serve(socket, credentials, self.served(groups, reporter, shutdown), shutdown.clone());
        *self.serving.lock() = Some(tokio::spawn(serving));
        Ok(shown)
    }

    fn served(&self, groups: &Groups, reporter: &Arc<Reporter>, shutdown: &Shutdown) -> Served {
        let registrar = Registrar {
            node: self.member.node.clone(),
            store: self.opened.clone(),
            groups: groups.clone(),
            reporter: reporter.clone(),
            node_list: self.node_list.clone(),
            peers: self.peers.clone(),
            old_copy: self.old_copy.clone(),
        };
        let opened = self.opened.clone();
        let node_list = self.node_list.clone();
        let admission = reporter.admission.clone();
        let is_store = stores_only(node_list.clone());
        let old_copy = self.old_copy.clone();
        let may_replicate = move |request| old_copy.admit(is_store(request)?);
        let nodes = StoreService::routes(opened, node_list, admission, shutdown.clone())
            .add_service(InterceptedService::new(groups.replication().into_server(), may_replicate))
            .add_service(BackupService::server(reporter.backup.clone()))
            .add_service(registrar.for_nodes());
        let joining = Some(Routes::new(registrar.for_strangers()));
        let groups = groups.clone();
        // A node without support for this level could read neither the groups' logs nor their responses.
        let requires = Arc::new(move || groups.levels().highest());
        Served { nodes, joining, admits: self.admits(), requires }
    }

    /// Admits nodes by the node list, and notes the first store among them.
    fn admits(&self) -> link::AdmissionCheck {
        let admits = self.node_list.admits();
        let node_list = self.node_list.clone();
        let own = self.member.node.clone();
        let is_reached = self.is_reached.clone();
        Arc::new(move |identity: &Identity| {
            admits(identity)?;
            if !is_reached.load(Ordering::Relaxed) && identity.node != own && node_list.is_store(&identity.node) {
                is_reached.store(true, Ordering::Relaxed);
            }
            Ok(())
        })
    }

    /// The cluster's identity and keys. The first node creates them; others wait until group 0 has arrived.
    async fn await_cluster(&self, groups: &Groups, shards: u32) -> Cluster {
        let mut logged = Instant::now();
        loop {
            match query_local_directory(groups, queries::cluster()).await {
                Ok(Some(cluster)) => return cluster,
                Ok(_) if self.member.founder => match initialise_cluster(groups, shards).await {
                    Ok(()) => continue,
                    Err(error) => tracing::warn!(error = format!("{error:#}"), "cluster not created yet, retrying"),
                },
                // Group 0 has not arrived yet.
                Ok(_) | Err(_) => {}
            }
            if logged.elapsed() > LOG_INTERVAL {
                logged = Instant::now();
                let nodes = self.node_list.stores().join(", ");
                tracing::warn!(nodes, "waiting for the directory group from other nodes");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Keeps the node list up to date, and this node's own entry in group 0.
    async fn follow_directory(&self, groups: &Groups) {
        let mut changes = groups.watch(Topic::Directory);
        loop {
            changes.mark_unchanged();
            let forgotten_until = lifecycle::state(groups).await.forgotten_until;
            if let Ok(nodes) = query_local_directory(groups, queries::nodes()).await {
                match self.node_list.update(&nodes) {
                    Ok(_) => self.node_list.forget_gateways_until(forgotten_until),
                    Err(error) => tracing::warn!(error = format!("{error:#}"), "node list not saved"),
                }
                self.homes.update(&nodes);
                self.check_own_entry(groups, &nodes).await;
                self.record_recovery(groups).await;
            }
            drop(timeout(REFRESH_INTERVAL, changes.changed()).await);
        }
    }

    /// Removes nodes from group 0 that a recovery on this node has removed. Needed if group 0 itself was not recovered.
    async fn record_recovery(&self, groups: &Groups) {
        for name in self.node_list.removed_by_recovery() {
            let removed = DirectoryCommand::SetNodeState { name: name.clone(), state: NodeState::Removed };
            match change(groups, removed).await {
                Ok(()) => tracing::info!(node = %name, "lost node removed from the cluster"),
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::error!(node = %name, error, "lost node not removed from the cluster; run `securanet node remove`");
                }
            }
        }
    }

    /// Updates this node's entry in group 0 if its configuration has changed, and records problems with it.
    async fn check_own_entry(&self, groups: &Groups, nodes: &[Node]) {
        // A replica of group 0 that lags may still have the entry of a replaced node with the same name.
        let is_own = |node: &&Node| node.facts.name == self.member.node && node.replica >= Some(self.member.replica);
        let problem = match nodes.iter().find(is_own) {
            None => None,
            Some(node) if node.state == NodeState::Removed => {
                Some(format!("node {} was removed from the cluster: stop it", self.member.node))
            }
            Some(node) if node.replica != Some(self.member.replica) => Some(format!(
                "node {} was replaced by another process: stop this one, or delete its data directory and join under another \
                 name",
                self.member.node
            )),
            Some(node) if node.facts != self.facts => {
                let updated = change(groups, DirectoryCommand::UpdateNode(self.facts.clone())).await;
                updated
                    .err()
                    .map(|error| format!("this node's new configuration is not in the node list yet: {error:#}"))
            }
            Some(_) => None,
        };
        if let Some(problem) = &problem {
            tracing::error!(problem, "problem with this node's membership in the cluster");
        }
        *self.problem.lock() = problem;
    }
}

async fn serve(socket: TcpListener, credentials: Arc<Credentials>, served: Served, shutdown: Shutdown) {
    if let Err(error) = link::serve(socket, credentials, served, Bounds::default(), shutdown.draining()).await {
        tracing::error!(%error, "listener for other nodes failed; restart this node");
    }
}

/// Queries the local replica of a group, which may lag.
pub(crate) async fn query_local<T>(
    groups: &Groups,
    group: GroupId,
    query: TypedQuery<Query, T>,
) -> Result<T, StoreError> {
    let (answer, _) = groups.query(group, query.query, Freshness::Any).await?;
    (query.unpack)(answer)
}

/// Queries the local replica of the directory group, which may lag.
pub(crate) async fn query_local_directory<T>(
    groups: &Groups,
    query: TypedQuery<DirectoryQuery, T>,
) -> Result<T, StoreError> {
    let TypedQuery { query, unpack } = query;
    query_local(groups, GroupId::DIRECTORY, TypedQuery { query: Query::Directory(query), unpack }).await
}

/// Creates the cluster's id and keys. They may exist already, which a replica that still replays its log does not know.
pub(crate) async fn initialise_cluster(groups: &Groups, shards: u32) -> anyhow::Result<()> {
    let mut secret = [0; 80];
    rand::fill(&mut secret).map_err(|_| anyhow::anyhow!("the system's random number generator failed"))?;
    let part = |from: usize| -> [u8; 32] { std::array::from_fn(|at| secret[from + at]) };
    let initialise = DirectoryCommand::Initialise {
        cluster: std::array::from_fn(|at| secret[at]),
        content_key: part(16),
        login_key: part(48),
        shards,
    };
    match replicated_store::commit(groups, initialise).await.context("the cluster's keys were not stored")? {
        DirectoryReply::Refused(DirectoryRefusal::AlreadyInitialised) => Ok(()),
        DirectoryReply::Refused(refusal) => bail!("the directory group refused the cluster's keys: {refusal}"),
        _ => Ok(()),
    }
}

/// Creates the cluster's CA if there is none.
async fn create_authority(groups: &Groups, cluster: ClusterId) -> anyhow::Result<()> {
    while !matches!(query_local_directory(groups, queries::authority()).await, Ok(Some(_))) {
        change(groups, DirectoryCommand::SetAuthority(authority::make(cluster)?)).await?;
    }
    Ok(())
}

/// Commits a change to the directory group; a refusal is an error.
pub(crate) async fn change(groups: &Groups, command: DirectoryCommand) -> anyhow::Result<()> {
    match replicated_store::commit(groups, command).await? {
        DirectoryReply::Refused(refusal) => bail!("refused by the directory group: {refusal}"),
        _ => Ok(()),
    }
}
