//! Sends requests and queries to this store's replica of their group, or to other stores if none serves here.
//!
//! A request goes to the store that committed the last one, else to the nearest, and then to the leader that it names.
//! It is retried with the same id until its deadline, so that it is applied once. A query goes to the nearest store,
//! whose replica provides the freshness. The receiver forwards neither: without a serving replica it replies that it
//! does not lead, and the sender tries the next store.
//!
//! This store leases the blobs that it has, so that the leader can fetch them. It fetches none itself: its disk may be
//! outside the shard's placement.

mod probes;
mod routes;

use std::{collections::VecDeque, future::Future, pin::pin, sync::Arc, time::Duration};

use securanet_model::{Answer, Execute, Freshness, GroupId, Query, StoreError, level::Level};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::routes::UNREACHABLE_AFTER;
pub(crate) use self::{
    probes::{probe_suspects, update_levels},
    routes::Routes,
};
use crate::{batch::Outcome, group::Group, metric, router::Router};

/// Pause after the first pass over all stores; doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// A store that has not replied after this long gets a liveness check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for that check: a new connection on a long link takes several round trips.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a query, including a large answer on a narrow link.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a query: the answer, and an index that the replica had applied.
pub(crate) type Answered = Result<(Answer, u64), StoreError>;

impl Router {
    /// This store's replica of a group, if it serves requests.
    pub(crate) fn serving(&self, id: GroupId) -> Option<Arc<Group>> {
        self.group(id).ok().filter(|group| group.is_serving())
    }

    /// Commits a request, wherever its group is.
    pub(crate) async fn execute_once(&self, request: &Execute) -> Outcome {
        if let Some(outcome) = self.execute_if_serving(request).await {
            return outcome;
        }
        // Boxed, so that the usual request does not carry its state.
        Box::pin(self.execute_elsewhere(request)).await
    }

    /// None if no replica serves here, or if it is deleted meanwhile.
    async fn execute_if_serving(&self, request: &Execute) -> Option<Outcome> {
        let group = self.serving(request.group)?;
        let outcome = group.serve(Box::pin(self.execute_as_member(&group, request))).await;
        (outcome.is_ok() || !group.is_deleted()).then_some(outcome)
    }

    async fn execute_elsewhere(&self, request: &Execute) -> Outcome {
        let id = request.group;
        self.check_exists(id).await?;
        let time_limit = self.group(GroupId::DIRECTORY)?.time_limit(request)?;
        let until = Instant::now() + time_limit;
        self.check_level_elsewhere(id, request.level()).await?;
        self.lease_local_blobs(request).await?;
        let mut pause = PAUSE_MIN;
        let mut last = "no reply in time".to_owned();
        let retried = timeout_at(until, async {
            loop {
                if let Some(outcome) = self.execute_if_serving(request).await {
                    return outcome;
                }
                self.check_reachable(id)?;
                match self.execute_at_stores(request).await {
                    Err(error) if is_retried(&error) => last = error.to_string(),
                    outcome => return outcome,
                }
                self.pause(id, &mut pause).await?;
            }
        });
        let outcome = retried.await;
        let late = || StoreError::Unavailable(format!("no commit in group {id} within {time_limit:?}: {last}"));
        outcome.unwrap_or_else(|_| Err(late()))
    }

    /// Tries each store at most once.
    async fn execute_at_stores(&self, request: &Execute) -> Outcome {
        let id = request.group;
        let mut stores: VecDeque<String> = self.routes.leader(id).into_iter().chain(self.stores_of(id)).collect();
        let mut tried = vec![self.network.node().to_owned()];
        let mut last = no_store(id);
        while let Some(node) = stores.pop_front() {
            if tried.contains(&node) {
                continue;
            }
            self.check_reachable(id)?;
            metric::request_forwarded(id);
            let sent = self.while_alive(&node, Some(id), self.network.execute(&node, request)).await;
            match sent {
                Ok(committed) => {
                    self.routes.note_leader(id, Some(&node));
                    self.routes.note_reachable(id);
                    return Ok(committed);
                }
                Err(error) if !is_retried(&error) => return Err(error),
                Err(error) => {
                    self.routes.note_leader(id, None);
                    if let StoreError::NotLeader { leader: Some(leader) } = &error {
                        stores.push_front(leader.clone());
                    }
                    last = failed_at(&node, &error);
                }
            }
            tried.push(node);
        }
        Err(last)
    }

    /// Answers a query, wherever its group is.
    pub(crate) async fn query_once(&self, id: GroupId, query: Query, freshness: Freshness) -> Answered {
        if let Some(group) = self.serving(id) {
            let catching_up = pin!(group.catch_up(freshness));
            match group.serve(catching_up).await {
                Ok(()) => return crate::query::answer(&group.replica, query).await,
                Err(error) if !group.is_deleted() => return Err(error),
                Err(_) => {}
            }
        }
        Box::pin(self.query_elsewhere(id, query, freshness)).await
    }

    async fn query_elsewhere(&self, id: GroupId, query: Query, freshness: Freshness) -> Answered {
        self.check_exists(id).await?;
        let started = Instant::now();
        let mut pause = PAUSE_MIN;
        loop {
            if let Some(group) = self.serving(id) {
                match group.serve(group.query(query.clone(), freshness)).await {
                    Err(_) if group.is_deleted() => {}
                    answered => return answered,
                }
            }
            // A replica without a leader may still answer the other kinds.
            let needs_leader = matches!(freshness, Freshness::Now);
            if needs_leader {
                self.check_reachable(id)?;
            }
            match self.query_at_stores(id, &query, freshness, needs_leader).await {
                Err(error) if is_retried(&error) && started.elapsed() < UNREACHABLE_AFTER => {}
                answered => return answered,
            }
            self.pause(id, &mut pause).await?;
            self.check_reachable(id)?;
        }
    }

    /// Tries each store at most once. `ends_early`: stops when the group counts as unreachable.
    async fn query_at_stores(&self, id: GroupId, query: &Query, freshness: Freshness, ends_early: bool) -> Answered {
        let mut last = no_store(id);
        for node in self.stores_of(id) {
            let asking = async {
                let reply = timeout(QUERY_TIMEOUT, self.network.query(&node, id, query, freshness)).await;
                let (answered, level) = reply.map_err(|_| StoreError::Unavailable("no reply in time".to_owned()))??;
                self.levels.raise(id, level);
                answered
            };
            match self.while_alive(&node, ends_early.then_some(id), asking).await {
                Err(error) if is_retried(&error) => last = failed_at(&node, &error),
                answered => {
                    if answered.is_ok() && matches!(freshness, Freshness::Now) {
                        self.routes.note_reachable(id);
                    }
                    return answered;
                }
            }
            if ends_early {
                self.check_reachable(id)?;
            }
        }
        Err(last)
    }

    /// Waits for a reply as long as the store is alive, and the group, if one is given, does not count as unreachable.
    async fn while_alive<T>(
        &self,
        node: &str,
        group: Option<GroupId>,
        reply: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let failure = async {
            loop {
                sleep(CHECK_INTERVAL).await;
                if let Some(group) = group {
                    self.routes.suspect(group);
                    if let Err(error) = self.check_reachable(group) {
                        return error;
                    }
                }
                if !timeout(CHECK_TIMEOUT, self.network.is_alive(node)).await.unwrap_or(false) {
                    self.routes.note_silent(node);
                    return StoreError::Unavailable("it does not respond".to_owned());
                }
            }
        };
        tokio::select! {
            biased;
            reply = reply => reply,
            error = failure => Err(error),
        }
    }

    /// Waits after a pass in which all stores failed.
    async fn pause(&self, id: GroupId, pause: &mut Duration) -> Result<(), StoreError> {
        if self.group(GroupId::DIRECTORY)?.batcher.is_closed() {
            return Err(StoreError::Draining);
        }
        self.routes.suspect(id);
        sleep(*pause).await;
        *pause = (*pause * 2).min(PAUSE_MAX);
        Ok(())
    }

    /// Refuses a group that the cluster does not have. The local directory may not know a new shard yet.
    async fn check_exists(&self, id: GroupId) -> Result<(), StoreError> {
        if self.routes.has_shard(id) || self.group(id).is_ok() {
            return Ok(());
        }
        self.current_layout().await?;
        if self.routes.has_shard(id) { Ok(()) } else { Err(StoreError::NoGroup(id)) }
    }

    fn check_reachable(&self, id: GroupId) -> Result<(), StoreError> {
        if self.routes.is_unreachable(id) {
            let seconds = UNREACHABLE_AFTER.as_secs();
            return Err(StoreError::Unavailable(format!("group {id} has been unreachable for more than {seconds} s")));
        }
        Ok(())
    }

    /// Like [`Router::check_level`]; each answer brings the level of its group.
    async fn check_level_elsewhere(&self, id: GroupId, needed: Level) -> Result<(), StoreError> {
        let has_level = || needed <= Level::FIRST || needed <= self.levels.get().of(id);
        if !has_level() {
            self.query_elsewhere(id, Query::Totals, Freshness::Now).await?;
        }
        if has_level() {
            Ok(())
        } else {
            Err(StoreError::NeedsUpgrade { nodes: self.levels.get().outdated().to_vec() })
        }
    }
}

/// Whether another store, or a later attempt, may succeed.
const fn is_retried(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::NotLeader { .. } | StoreError::Unavailable(_) | StoreError::Draining | StoreError::NoGroup(_)
    )
}

/// The error of another store, as one of this store: that the other one drains or lacks the group is only temporary.
fn failed_at(node: &str, error: &StoreError) -> StoreError {
    StoreError::Unavailable(format!("store {node:?}: {error}"))
}

fn no_store(id: GroupId) -> StoreError {
    StoreError::Unavailable(format!("no store serves group {id} yet"))
}
