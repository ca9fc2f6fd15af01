//! Accesses stores over the network: the implementation of [`Store`] for a process that is not a store itself.
//!
//! Stores are configured by address. The guarantees are those of a local store: an acknowledged change is durable, a
//! request with an ID is applied once, a watch never misses the last change. If a store is unavailable, the next one is
//! tried, with one deadline for all attempts; a caller gets [`StoreError::Unavailable`] only after it has passed. This
//! module holds no state that cannot be recovered from a store.

mod content;
mod holders;
mod node;
mod routing;
mod sink;
mod topics;
mod transfers;
mod uploads;
mod watch_stream;

use std::{future::Future, sync::Arc, time::Duration};

use securanet_model::{
    EmailId, Execute, Freshness, GroupId, Query, StoreError, TenantId, UnixMillis,
    account::AccountRef,
    level::{Level, Levels},
    limits,
    placement::Layout,
    request::Topic,
};
use securanet_wire::{
    answer_from_wire,
    content::{PutStep, Source},
    execute_to_wire,
    link::{Link, LinkError},
    outcome_from_wire, query_to_wire,
};
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::{Instant, interval, sleep},
};
use tonic::Request;

use self::{
    content::RemoteContent,
    holders::Holders,
    node::{StoreNode, TryError, protocol_error, until},
    routing::Stores,
    topics::Topics,
    uploads::Uploads,
};
use crate::{
    clock,
    store::{Answered, BoxFuture, Content, ContentSink, Executed, Store, origin::Origin},
};

/// Timeout for a query with all attempts; longer than a failover.
const QUERY_PATIENCE: Duration = Duration::from_secs(10);
/// Interval at which a waiting request checks whether the wall clock was changed.
const CLOCK_LOOK: Duration = Duration::from_millis(500);
/// A larger difference is not clock drift.
const CLOCK_STEP: Duration = Duration::from_secs(2);
/// Topics without watchers are removed at this interval, in ticks.
const SWEEP_TICKS: u32 = 30;
/// Watchers of a shard without a connected store are notified at this interval, in ticks.
const UNSERVED_TICKS: u32 = 5;

/// The metadata of a stream with which a store forwards content or watches. The receiver does not forward it again.
pub const FORWARDED_KEY: &str = "securanet-forwarded";
/// The metadata of a new message that has the number of its group, see [`Store::put_in`].
pub const GROUP_KEY: &str = "securanet-group";

/// The metadata of a watch stream that has the gateway's profile. Stores of earlier releases ignore it.
pub const PROFILE_KEY: &str = "securanet-profile-bin";
/// In base64 it must fit into the 16 KiB that a store accepts for the headers of a request.
pub const PROFILE_BYTES_MAX: usize = 8 * 1024;

/// The stores of the cluster.
pub struct RemoteStore {
    link: Link,
    stores: Arc<Stores>,
    topics: Arc<Topics>,
    uploads: Uploads,
}

impl RemoteStore {
    /// A client for the stores at these addresses (`host:port`), and the future that maintains the connections: run it
    /// as long as the client is used. Call it inside a tokio runtime.
    ///
    /// # Errors
    /// [`LinkError::Address`].
    pub fn new(
        link: &Link,
        addresses: &[String],
    ) -> Result<(Arc<Self>, impl Future<Output = ()> + Send + use<>), LinkError> {
        let (store, connections) = Self::without_stores(link, false);
        store.set_stores(addresses)?;
        Ok((store, connections))
    }

    /// Like [`Self::new`], for a store that forwards to others: it uses only those that have the group, and has none
    /// before [`Self::set_stores`].
    pub fn forwarding(link: &Link) -> (Arc<Self>, impl Future<Output = ()> + Send + use<>) {
        Self::without_stores(link, true)
    }

    fn without_stores(link: &Link, is_forwarding: bool) -> (Arc<Self>, impl Future<Output = ()> + Send + use<>) {
        let stores = Arc::new(Stores::new(is_forwarding));
        let topics = Arc::new(Topics::new());
        let uploads = Uploads::new(stores.clone());
        let store = Arc::new(Self { link: link.clone(), stores: stores.clone(), topics: topics.clone(), uploads });
        (store, maintain_connections(stores, topics))
    }

    /// Sets the stores of each shard, which get its requests, content and subscriptions. With an outdated layout requests
    /// and content are forwarded, but watchers depend on the next one.
    pub fn set_layout(&self, layout: Arc<Layout>) {
        let holders = Holders::new(layout);
        self.stores.set_holders(holders.clone());
        self.topics.set_holders(holders);
    }

    /// Whether a store is known to accept a message for this group at the moment.
    #[must_use]
    pub fn accepts_for(&self, group: GroupId) -> bool {
        !self.stores.receivers(Some(group)).is_empty()
    }

    /// Replaces the list of stores. Connections to known stores are kept. Removed stores get no more requests.
    ///
    /// # Errors
    /// [`LinkError::Address`]; then nothing is changed.
    pub fn set_stores(&self, addresses: &[String]) -> Result<(), LinkError> {
        self.stores
            .set(addresses, |address| StoreNode::new(&self.link, address, self.stores.is_forwarding).map(Arc::new))
    }

    /// Sets the description of this gateway that the stores get with each connection. Call it before the connections are
    /// maintained. Returns `false` if it is longer than [`PROFILE_BYTES_MAX`], or if one is set already.
    #[must_use]
    pub fn set_profile(&self, profile: Vec<u8>) -> bool {
        profile.len() <= PROFILE_BYTES_MAX && self.stores.profile.set(profile).is_ok()
    }

    /// Sets the stores in this gateway's site, which are preferred for requests and mail. Content for and from
    /// other stores is compressed.
    pub fn set_near(&self, names: impl IntoIterator<Item = String>) {
        self.stores.set_near(names.into_iter().collect());
    }

    /// The addresses of the stores that are currently unreachable.
    #[must_use]
    pub fn unreachable(&self) -> Vec<String> {
        let gone = self.stores.nodes().into_iter().filter(|node| !node.is_reachable());
        gone.map(|node| node.address().to_owned()).collect()
    }

    /// Refuses a request that older stores do not support.
    fn check_level(&self, request: &Execute) -> Result<(), StoreError> {
        let needed = request.level();
        if needed <= Level::FIRST || needed <= self.level(request.group) {
            return Ok(());
        }
        let mut nodes = self.levels().outdated().to_vec();
        let silent = self.stores.nodes().into_iter().filter(|node| node.levels().is_none()).map(|node| node.name());
        nodes.extend(silent.filter(|name| !nodes.contains(name)).collect::<Vec<_>>());
        Err(StoreError::NeedsUpgrade { nodes })
    }
}

async fn maintain_connections(stores: Arc<Stores>, topics: Arc<Topics>) {
    let mut watch_tasks = WatchTasks { tasks: JoinSet::new(), by_place: Vec::new() };
    let mut changes = stores.changes();
    let mut ticks = interval(Duration::from_secs(1));
    let mut count = 0_u32;
    loop {
        changes.mark_unchanged();
        watch_tasks.look(&stores, &topics);
        tokio::select! {
            _ = ticks.tick() => {}
            // The sender exists as long as the stores.
            Ok(()) = changes.changed() => continue,
        }
        topics.tick();
        count = count.wrapping_add(1);
        if count.is_multiple_of(UNSERVED_TICKS) {
            topics.notify_unserved();
        }
        if count.is_multiple_of(SWEEP_TICKS) {
            topics.sweep();
        }
    }
}

/// The watch task of each store.
struct WatchTasks {
    tasks: JoinSet<()>,
    /// `None` for a removed store.
    by_place: Vec<Option<AbortHandle>>,
}

impl WatchTasks {
    /// Starts tasks for new stores, and stops those of removed ones.
    fn look(&mut self, stores: &Stores, topics: &Arc<Topics>) {
        while self.tasks.try_join_next().is_some() {}
        for _ in self.by_place.len()..stores.places() {
            let at = topics.add_store();
            let task = stores.at(at).map(|node| {
                self.tasks.spawn(watch_stream::run(at, node, topics.clone(), stores.profile.get().cloned()))
            });
            self.by_place.push(task);
        }
        for (at, task) in self.by_place.iter_mut().enumerate() {
            if stores.at(at).is_none()
                && let Some(task) = task.take()
            {
                task.abort();
                topics.disconnected(at);
            }
        }
    }
}

async fn execute_at(node: Arc<StoreNode>, request: Arc<Execute>, patience: Duration) -> Result<Executed, TryError> {
    let mut message = Request::new(execute_to_wire(&request));
    message.set_timeout(patience);
    let reply =
        node.requests().execute(message).await.map_err(|status| TryError::of_status(node.address(), &status))?;
    match outcome_from_wire(&reply.into_inner()) {
        Ok(Ok((replies, index))) => Ok(Executed { replies, index }),
        Ok(Err(error)) => Err(TryError::of_store(error)),
        Err(error) => Err(TryError::Final(protocol_error(node.address(), &error))),
    }
}

async fn query_at(
    node: Arc<StoreNode>,
    group: GroupId,
    query: Arc<Query>,
    freshness: Freshness,
) -> Result<Answered, TryError> {
    let mut message = Request::new(query_to_wire(group, &query, freshness));
    message.set_timeout(QUERY_PATIENCE);
    let reply = node.requests().query(message).await.map_err(|status| TryError::of_status(node.address(), &status))?;
    match answer_from_wire(&reply.into_inner()) {
        Ok(Ok((answer, index))) => Ok(Answered { answer, index }),
        Ok(Err(error)) => Err(TryError::of_store(error)),
        Err(error) => Err(TryError::Final(protocol_error(node.address(), &error))),
    }
}

/// Resolves when the wall clock was changed, so that a deadline that was `left` away is no longer correct.
async fn clock_set(deadline: UnixMillis, left: Duration) {
    let begun = Instant::now();
    loop {
        sleep(CLOCK_LOOK).await;
        let expected = left.saturating_sub(begun.elapsed());
        if until(deadline, clock::now()).abs_diff(expected) > CLOCK_STEP {
            return;
        }
    }
}

impl Store for RemoteStore {
    fn execute(&self, request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        Box::pin(async move {
            self.check_level(&request)?;
            // A request after its deadline is sent too: the group returns the result of an earlier attempt.
            let longest = Duration::from_millis(limits::REQUEST_DEADLINE_MILLIS_MAX);
            let patience = until(request.deadline, clock::now()).clamp(Duration::from_secs(1), longest);
            let group = request.group;
            let deadline = request.deadline;
            let request = Arc::new(request);
            tokio::select! {
                done = self.stores.ask(group, patience, |node| execute_at(node, request.clone(), patience)) => done,
                () = clock_set(deadline, patience) => Err(StoreError::Unavailable(
                    "the clock of this node was changed while the request was waiting, so its deadline is no longer valid".to_owned(),
                )),
            }
        })
    }

    fn query(&self, group: GroupId, query: Query, freshness: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        Box::pin(async move {
            let query = Arc::new(query);
            self.stores.ask(group, QUERY_PATIENCE, |node| query_at(node, group, query.clone(), freshness)).await
        })
    }

    fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        self.topics.watch(topic)
    }

    fn watch_in(&self, group: GroupId, topic: Topic) -> watch::Receiver<u64> {
        self.topics.watch_in(Some(group), topic)
    }

    fn put(
        &self,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(self.uploads.put(PutStep::Begin { tenant, trace, size_hint_bytes, origin: None }))
    }

    fn put_for(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        let origin = Some(origin.as_str().to_owned());
        Box::pin(self.uploads.put(PutStep::Begin { tenant, trace, size_hint_bytes, origin }))
    }

    fn put_deferred(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        let origin = Some(origin.as_str().to_owned());
        Box::pin(self.uploads.put_deferred(PutStep::Begin { tenant, trace, size_hint_bytes, origin }))
    }

    fn put_in(
        &self,
        group: GroupId,
        origin: Option<&Origin>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
        is_deferred: bool,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        // The store checks the placement, so the layout here may be outdated.
        let uploads = self.uploads.of(group);
        let origin = origin.map(|origin| origin.as_str().to_owned());
        let begin = PutStep::Begin { tenant, trace, size_hint_bytes, origin };
        Box::pin(async move { if is_deferred { uploads.put_deferred(begin).await } else { uploads.put(begin).await } })
    }

    fn open(
        &self,
        group: GroupId,
        account: AccountRef,
        email: EmailId,
    ) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async move {
            let content = RemoteContent::open(self.stores.clone(), Source::Email(group, account, email)).await?;
            Ok(Box::new(content) as Box<dyn Content>)
        })
    }

    fn open_outbound(&self, group: GroupId, item: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async move {
            let content = RemoteContent::open(self.stores.clone(), Source::Outbound(group, item)).await?;
            Ok(Box::new(content) as Box<dyn Content>)
        })
    }

    fn accepting(&self) -> Result<(), StoreError> {
        self.stores.accepting()
    }

    fn knows_levels(&self) -> bool {
        self.stores.nodes().iter().any(|node| node.levels().is_some() || node.is_reachable())
    }

    fn levels(&self) -> Arc<Levels> {
        let mut known = Levels::clone(&self.stores.implied_levels());
        self.stores.nodes().iter().filter_map(|node| node.levels()).for_each(|levels| known.merge(&levels));
        Arc::new(known)
    }

    fn level(&self, group: GroupId) -> Level {
        let reported = self.stores.nodes().into_iter().filter_map(|node| node.levels());
        reported.fold(self.stores.implied_levels().of(group), |level, levels| level.max(levels.of(group)))
    }
}
