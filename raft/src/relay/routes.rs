//! Where the shards are, according to the layout, and what this store has learnt from forwarding to them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_model::{
    Answer, Freshness, GroupId, Query, StoreError,
    directory::{DirectoryAnswer, DirectoryQuery},
    nodes::NodeState,
    placement::{Layout, PlacementAnswer, PlacementQuery, ReplicaState},
};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use crate::{RaftError, router::Router};

/// Requests for a group that has not confirmed a leader for this long fail at once.
pub(super) const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);
/// A store that did not respond is tried last for this long.
const SILENT_FOR: Duration = Duration::from_secs(10);

/// The routes of one store. Requests for its own replicas do not use them.
pub(crate) struct Routes {
    layout: watch::Sender<Option<Arc<Layout>>>,
    /// Held while the layout is read and published, so that an older one never replaces a newer one.
    reading: Mutex<()>,
    state: Mutex<State>,
    /// Groups to probe until they respond; each is sent once for each time that it begins to fail.
    suspects: mpsc::UnboundedSender<GroupId>,
}

#[derive(Default)]
struct State {
    /// All stores of the cluster.
    stores: Vec<String>,
    leaders: BTreeMap<GroupId, String>,
    failing_since: BTreeMap<GroupId, Instant>,
    silent_since: BTreeMap<String, Instant>,
}

impl Routes {
    pub(crate) fn new(suspects: mpsc::UnboundedSender<GroupId>) -> Self {
        Self { layout: watch::Sender::new(None), reading: Mutex::default(), state: Mutex::default(), suspects }
    }

    pub(crate) fn layout(&self) -> Option<Arc<Layout>> {
        self.layout.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<Layout>>> {
        self.layout.subscribe()
    }

    pub(crate) fn has_shard(&self, group: GroupId) -> bool {
        self.layout.borrow().as_ref().is_some_and(|layout| layout.shard(group).is_some())
    }

    /// The store that last committed a request of the group.
    pub(super) fn leader(&self, group: GroupId) -> Option<String> {
        self.state.lock().leaders.get(&group).cloned()
    }

    pub(super) fn note_leader(&self, group: GroupId, node: Option<&str>) {
        let mut state = self.state.lock();
        match node {
            Some(node) => drop(state.leaders.insert(group, node.to_owned())),
            None => drop(state.leaders.remove(&group)),
        }
    }

    pub(super) fn note_silent(&self, node: &str) {
        let mut state = self.state.lock();
        state.silent_since.retain(|_, since| since.elapsed() < SILENT_FOR);
        state.silent_since.insert(node.to_owned(), Instant::now());
    }

    /// Notes that the group has a leader with a majority.
    pub(super) fn note_reachable(&self, group: GroupId) {
        self.state.lock().failing_since.remove(&group);
    }

    /// Notes that a request has failed or is slow. A probe then finds out whether the group is the cause.
    pub(super) fn suspect(&self, group: GroupId) {
        let mut state = self.state.lock();
        if let std::collections::btree_map::Entry::Vacant(entry) = state.failing_since.entry(group) {
            entry.insert(Instant::now());
            // Without a receiver the store is shutting down.
            let _ = self.suspects.send(group);
        }
    }

    /// For how long the group has failed, if it does.
    pub(super) fn failing_for(&self, group: GroupId) -> Option<Duration> {
        self.state.lock().failing_since.get(&group).map(Instant::elapsed)
    }

    pub(super) fn is_unreachable(&self, group: GroupId) -> bool {
        self.failing_for(group).is_some_and(|time| time >= UNREACHABLE_AFTER)
    }
}

impl Router {
    /// Reads the layout and the stores from the local directory replica. Unless `is_whole`, a layout with the known
    /// version is not read again.
    pub(crate) fn read_routes(&self, is_whole: bool) -> Result<Option<Arc<Layout>>, StoreError> {
        let _reading = self.routes.reading.lock();
        let (view, space) = self.group(GroupId::DIRECTORY)?.replica.view();
        let read = |query| {
            let answer = securanet_engine::answer(&*view, space, &Query::Directory(query));
            answer.map_err(|error| RaftError::Engine { group: GroupId::DIRECTORY, error })
        };
        let unexpected = |other: Answer| StoreError::Internal(format!("unexpected reply from the engine: {other:?}"));
        let known = self.routes.layout();
        let version = known.as_ref().filter(|_| !is_whole).map(|layout| layout.version);
        let read_layout = match read(DirectoryQuery::Placement(PlacementQuery::Layout(version)))? {
            Answer::Directory(DirectoryAnswer::Placement(PlacementAnswer::Layout(layout))) => layout,
            other => return Err(unexpected(other)),
        };
        let is_read = read_layout.is_some();
        let changed = read_layout.filter(|layout| known.as_deref() != Some(layout)).map(Arc::new);
        let Some(layout) = changed.clone().or(known) else { return Ok(None) };
        let nodes = match read(DirectoryQuery::Nodes)? {
            Answer::Directory(DirectoryAnswer::Nodes(nodes)) => nodes,
            other => return Err(unexpected(other)),
        };
        let stores = nodes.iter().filter(|node| node.facts.store && node.state != NodeState::Removed);
        let stores: Vec<String> = stores.map(|node| node.facts.name.as_str().to_owned()).collect();
        let is_placed = layout.shards.iter().any(|shard| shard.replicas.is_some());
        self.gate.set_stores(if is_placed { stores.clone() } else { Vec::new() });
        self.routes.state.lock().stores = stores;
        if is_read {
            self.set_standings(&layout);
        }
        if changed.is_some() {
            self.routes.layout.send_replace(changed);
        }
        Ok(Some(layout))
    }

    /// Of a shard whose replicas are listed, only a member serves its store.
    fn set_standings(&self, layout: &Layout) {
        for group in self.all() {
            let Some(listed) = layout.shard(group.id()).and_then(|shard| shard.replicas.as_ref()) else { continue };
            let own = listed.iter().find(|listed| listed.id.get() == group.replica_id());
            let own = own.filter(|own| own.node.as_str() == self.network.node());
            group.set_aside(own.is_none_or(|own| own.state != ReplicaState::Member));
        }
    }

    /// The layout with all changes that were acknowledged before the call.
    pub(crate) async fn current_layout(&self) -> Result<Option<Arc<Layout>>, StoreError> {
        self.group(GroupId::DIRECTORY)?.catch_up(Freshness::Now).await?;
        self.read_routes(false)
    }

    /// The other stores that may serve a group: near ones first, silent ones last.
    pub(super) fn stores_of(&self, id: GroupId) -> Vec<String> {
        let layout = self.routes.layout();
        let mut stores: Vec<String> = match layout.as_ref().and_then(|layout| layout.shard(id)).map(|s| s.stores()) {
            Some(Some(listed)) => listed.into_iter().map(|node| node.as_str().to_owned()).collect(),
            Some(None) => self.routes.state.lock().stores.clone(),
            None => Vec::new(),
        };
        // The layout may be behind the membership.
        for member in self.group(id).map(|group| group.members()).unwrap_or_default().into_values() {
            if !stores.contains(&member.node) {
                stores.push(member.node);
            }
        }
        stores.retain(|node| node != self.network.node());
        stores.sort_by_key(|node| !self.network.is_near(node));
        let state = self.routes.state.lock();
        stores.sort_by_key(|node| state.silent_since.get(node).is_some_and(|since| since.elapsed() < SILENT_FOR));
        stores
    }
}
