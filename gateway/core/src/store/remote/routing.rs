//! Routes a request to the stores: their order, retries and timeouts.
//!
//! Stores that have the group come first; the others would forward, and a store's own client does not use them.
//!
//! Then stores in the gateway's own site come first, and among them the one that last answered for the group: any store
//! accepts a request and forwards it to the leader. If a store names the leader, that one is tried next. If a store has
//! not answered within 700 ms, the next one is tried in parallel: a request committed twice with the same ID is applied
//! once, and queries are harmless. A store that was slower than another is tried last for some seconds. After all
//! stores were tried there is a pause, which doubles up to 400 ms. Unreachable stores are skipped; if all are
//! unreachable, the first one that recovers is used.

use std::{
    collections::{BTreeSet, HashMap},
    future::Future,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, future::select_all, stream::FuturesUnordered};
use parking_lot::{Mutex, RwLock};
use securanet_model::{GroupId, StoreError, level::Levels};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use super::{
    holders::{Holders, Holding},
    node::{StoreNode, TryError},
};

/// After this time the next store is tried in parallel.
const TRY: Duration = Duration::from_millis(700);
/// Pause between two rounds over all stores.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// All stores, and the last one that answered for each group.
#[derive(Default)]
pub(crate) struct Stores {
    state: RwLock<State>,
    leaders: Mutex<HashMap<GroupId, usize>>,
    /// Change counter of the list.
    changes: watch::Sender<u64>,
    /// What each watch stream tells its store about this gateway.
    pub(super) profile: std::sync::OnceLock<Vec<u8>>,
    /// Whether this process is a store, which forwards to the others.
    pub(super) is_forwarding: bool,
}

#[derive(Default)]
struct State {
    /// By position; `None` for a removed store. Positions are not reused: the list grows as slowly as the cluster
    /// changes.
    nodes: Vec<Option<Arc<StoreNode>>>,
    /// The names of the stores in this gateway's site.
    near: BTreeSet<String>,
    holders: Holders,
    /// The levels that the layout implies.
    levels: Arc<Levels>,
}

/// Progress of one request.
struct Round {
    /// Stores to try next, in order.
    next: Vec<usize>,
    /// Stores tried in this round.
    tried: Vec<usize>,
    /// Stores that have not answered yet.
    waiting: Vec<usize>,
    without_group: usize,
    /// Stores that cannot reach the majority of the group.
    without_majority: BTreeSet<usize>,
    pause: Duration,
    /// When to try the next store.
    wake: Instant,
    last: StoreError,
}

impl Stores {
    pub(crate) fn new(is_forwarding: bool) -> Self {
        Self { is_forwarding, ..Self::default() }
    }

    /// Sets the stores of each shard.
    pub(crate) fn set_holders(&self, holders: Holders) {
        let levels = Arc::new(holders.levels());
        let mut state = self.state.write();
        (state.holders, state.levels) = (holders, levels);
    }

    /// The levels that the layout implies.
    pub(crate) fn implied_levels(&self) -> Arc<Levels> {
        self.state.read().levels.clone()
    }

    fn has(&self, node: &StoreNode, group: GroupId) -> bool {
        self.state.read().holders.holding(group, |name| node.is(name)) != Holding::Nothing
    }

    /// The stores to try for a new message, in order of preference.
    pub(crate) fn receivers(&self, group: Option<GroupId>) -> Vec<Arc<StoreNode>> {
        let sorted = self.sorted(group, None).into_iter().map(|(_, node)| node);
        let mut nodes: Vec<_> = sorted.filter(|node| node.accepting().is_ok()).collect();
        if let Some(group) = group {
            let holders = nodes.iter().take_while(|node| self.has(node, group)).count();
            if self.is_forwarding {
                nodes.truncate(holders);
            } else if self.state.read().holders.is_restricted(group) {
                // The others can only forward it to the same stores. One of them may reach those that this node does not.
                nodes.truncate(holders.max(1));
            }
        }
        nodes
    }

    /// Replaces the list of stores; `make` creates new ones.
    pub(crate) fn set<E>(
        &self,
        addresses: &[String],
        make: impl Fn(&str) -> Result<Arc<StoreNode>, E>,
    ) -> Result<(), E> {
        let mut state = self.state.write();
        let is_there = |address: &String| state.nodes.iter().flatten().any(|node| node.address() == address);
        let new: Result<Vec<_>, E> =
            addresses.iter().filter(|address| !is_there(address)).map(|address| make(address).map(Some)).collect();
        let new = new?;
        let mut changed = !new.is_empty();
        for slot in &mut state.nodes {
            changed |= slot.take_if(|node| !addresses.iter().any(|address| address == node.address())).is_some();
        }
        state.nodes.extend(new);
        drop(state);
        if changed {
            self.changes.send_modify(|count| *count += 1);
        }
        Ok(())
    }

    /// Sets the names of the preferred stores.
    pub(crate) fn set_near(&self, names: BTreeSet<String>) {
        self.state.write().near = names;
    }

    /// Whether a store is not known to be in this gateway's site.
    pub(crate) fn is_in_other_site(&self, node: &StoreNode) -> bool {
        !node.is_one_of(&self.state.read().near)
    }

    /// Whether any store accepts mail; the reason if none does.
    pub(crate) fn accepting(&self) -> Result<(), StoreError> {
        let mut why = StoreError::Unavailable("no store configured".to_owned());
        for node in self.nodes() {
            match node.accepting() {
                Ok(()) => return Ok(()),
                // The store is shutting down, not this process.
                Err(StoreError::Draining) => why = StoreError::Unavailable("the store is shutting down".to_owned()),
                Err(StoreError::Unavailable(_)) if matches!(why, StoreError::DiskFull { .. }) => {}
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Notified when the list changes.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Number of positions.
    pub(crate) fn places(&self) -> usize {
        self.state.read().nodes.len()
    }

    /// The store at a position; `None` if it was removed.
    pub(crate) fn at(&self, at: usize) -> Option<Arc<StoreNode>> {
        self.state.read().nodes.get(at).cloned().flatten()
    }

    /// All stores in order of preference.
    pub(crate) fn nodes(&self) -> Vec<Arc<StoreNode>> {
        self.sorted(None, None).into_iter().map(|(_, node)| node).collect()
    }

    /// The reachable stores in order of preference.
    pub(crate) fn order(&self, group: GroupId) -> Vec<usize> {
        let last = self.leaders.lock().get(&group).copied();
        let is_usable = |node: &StoreNode| node.is_reachable() && (!self.is_forwarding || self.has(node, group));
        self.sorted(Some(group), last).into_iter().filter(|(_, node)| is_usable(node)).map(|(at, _)| at).collect()
    }

    fn sorted(&self, group: Option<GroupId>, last: Option<usize>) -> Vec<(usize, Arc<StoreNode>)> {
        let state = self.state.read();
        let there = state.nodes.iter().enumerate().filter_map(|(at, node)| Some((at, node.clone()?)));
        let mut nodes: Vec<_> = there.collect();
        nodes.sort_by_cached_key(|(at, node)| {
            let holding = group.map(|group| state.holders.holding(group, |name| node.is(name)));
            (holding, !node.is_responsive(), !node.is_one_of(&state.near), Some(*at) != last, *at)
        });
        nodes
    }

    /// Tries stores until one answers or the time is over.
    pub(crate) async fn ask<T, F>(
        &self,
        group: GroupId,
        patience: Duration,
        call: impl Fn(Arc<StoreNode>) -> F,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, TryError>>,
    {
        let over = sleep_until(Instant::now() + patience);
        tokio::pin!(over);
        let mut round = Round::new(self.order(group));
        let mut attempts = FuturesUnordered::new();
        loop {
            if Instant::now() >= round.wake
                && let Some(at) = round.advance(|| self.order(group))
            {
                match self.at(at) {
                    None => round.waiting.retain(|other| *other != at),
                    Some(node) => {
                        let answer = call(node.clone());
                        attempts.push(async move { (at, node, answer.await) });
                    }
                }
            }
            let wake = round.wake;
            tokio::select! {
                Some((at, node, outcome)) = attempts.next() => {
                    round.waiting.retain(|other| *other != at);
                    match outcome {
                        Ok(done) => {
                            self.set_leader(group, at);
                            let outrun = round.waiting.iter().filter_map(|other| self.at(*other));
                            outrun.for_each(|node| self.mark_slow(&node, group));
                            return Ok(done);
                        }
                        Err(TryError::Final(error)) => return Err(error),
                        Err(miss) => {
                            node.count_miss();
                            self.mark_slow(&node, group);
                            if let Some(error) = self.missed(group, at, miss, &mut round) {
                                return Err(error);
                            }
                        }
                    }
                }
                () = sleep_until(wake) => {}
                // A store may reach others and still none that has the group.
                () = self.store_available(), if round.is_idle() && !self.is_forwarding => round = Round { last: round.last, ..Round::new(self.order(group)) },
                () = &mut over => return Err(round.last),
            }
        }
    }

    /// A store that only forwards is not the cause of a delay.
    fn mark_slow(&self, node: &StoreNode, group: GroupId) {
        if self.has(node, group) {
            node.mark_slow();
        }
    }

    /// The reachable stores that can tell whether a group has a majority: those that have it, if there are any.
    fn witnesses(&self, group: GroupId) -> Vec<usize> {
        let all = self.order(group);
        let has_group = |at: &usize| self.at(*at).is_some_and(|node| self.has(&node, group));
        let holders: Vec<usize> = all.iter().copied().filter(has_group).collect();
        if holders.is_empty() { all } else { holders }
    }

    /// Handles a failed attempt: decides which store is next, or returns a final error.
    fn missed(&self, group: GroupId, at: usize, miss: TryError, round: &mut Round) -> Option<StoreError> {
        match miss {
            TryError::NotLeader(Some(name)) => {
                let leader = self.sorted(None, None).into_iter().find(|(_, node)| node.is(&name)).map(|(at, _)| at);
                // Each store is tried once per round, even if two name each other as leader.
                if let Some(leader) = leader.filter(|leader| !round.tried.contains(leader)) {
                    self.set_leader(group, leader);
                    round.next.retain(|other| *other != leader);
                    round.next.insert(0, leader);
                }
                round.last = TryError::NotLeader(None).into_error();
            }
            TryError::NoGroup(error) => {
                round.without_group += 1;
                if round.without_group >= self.nodes().len() {
                    return Some(error);
                }
                round.last = error;
            }
            other => {
                let mut leaders = self.leaders.lock();
                if leaders.get(&group) == Some(&at) {
                    leaders.remove(&group);
                }
                round.last = other.into_error();
            }
        }
        if round.last.is_without_majority() {
            round.without_majority.insert(at);
            // Another store may be on the side of the majority.
            if self.witnesses(group).iter().all(|store| round.without_majority.contains(store)) {
                return Some(round.last.clone());
            }
        }
        round.wake = Instant::now();
        None
    }

    fn set_leader(&self, group: GroupId, at: usize) {
        self.leaders.lock().insert(group, at);
    }

    /// Resolves when a store becomes reachable, or the list changes.
    async fn store_available(&self) {
        let mut changes = self.changes();
        let coming = self.nodes().into_iter().map(|node| {
            Box::pin(async move {
                // The node exists as long as this future.
                let _ = node.watch_reachable().wait_for(|reachable| *reachable).await;
            })
        });
        let coming: Vec<_> = coming.collect();
        let comes = async {
            if coming.is_empty() {
                std::future::pending::<()>().await;
            }
            select_all(coming).await;
        };
        tokio::select! {
            () = comes => {}
            _ = changes.changed() => {}
        }
    }
}

impl Round {
    fn new(next: Vec<usize>) -> Self {
        Self {
            next,
            tried: Vec::new(),
            waiting: Vec::new(),
            without_group: 0,
            without_majority: BTreeSet::new(),
            pause: PAUSE_MIN,
            wake: Instant::now(),
            last: StoreError::Unavailable("no store responds".to_owned()),
        }
    }

    /// No attempt is pending and no store is reachable.
    fn is_idle(&self) -> bool {
        self.next.is_empty() && self.waiting.is_empty() && self.tried.is_empty()
    }

    /// The next store to try, if there is one.
    fn advance(&mut self, order: impl FnOnce() -> Vec<usize>) -> Option<usize> {
        let now = Instant::now();
        while !self.next.is_empty() {
            let at = self.next.remove(0);
            if !self.waiting.contains(&at) {
                self.tried.push(at);
                self.waiting.push(at);
                self.wake = now + TRY;
                return Some(at);
            }
        }
        self.next = order();
        self.tried.clear();
        self.without_group = 0;
        self.wake = now + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        None
    }
}
