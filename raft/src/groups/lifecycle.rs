//! Opens, creates and deletes the replicas of a running store.
//!
//! A deletion syncs a tombstone, stops the replica, waits until nothing refers to it, and removes its state and then its
//! log. Because of that wait, no reader sees a part of the rows and no late write leaves any behind. After a crash, the
//! next start repeats the removal. Garbage collection frees the blobs.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::{BoxFuture, try_join_all};
use securanet_kv::{Durability, KeyValue, WriteBatch};
use securanet_model::{
    GroupId, ReplicaId,
    placement::{PlacementName, SHARDS_MAX},
};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{Groups, Inner, STOP_TIMEOUT};
use crate::{
    RaftError, Settings, copies,
    fan_out::FanOut,
    format::{self, MarkerRow},
    freshness,
    group::Group,
    heartbeat,
    log::Identity,
    missing_blobs::fetch_missing_blobs,
    runtime,
    state::{Effects, Replica},
};

/// How long one attempt of a deletion waits for the last user of the replica.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which it checks that.
const RELEASE_PAUSE: Duration = Duration::from_millis(10);

/// The replicas that have stopped and still have rows.
pub(super) type Stopped = BTreeMap<GroupId, Weak<Replica>>;

/// A replica that a running store creates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewReplica {
    /// Its shard.
    pub group: GroupId,
    /// Its id, which no other replica of the shard ever had.
    pub replica: ReplicaId,
    /// The placement of the shard.
    pub placement: PlacementName,
    /// Whether it founds the shard as its only voter. Otherwise it waits for the shard's leader.
    pub is_founder: bool,
}

impl Groups {
    /// Creates and starts a replica; does nothing if it runs already. A store does this by itself for the replicas that
    /// the layout lists.
    ///
    /// # Errors
    /// [`RaftError::Settings`] for an id that was deleted here, and while the store has another replica of the group;
    /// disk errors.
    pub fn create_replica(&self, new: NewReplica) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(self.0.create(new))
    }

    /// Deletes a replica, and refuses its id from then on, also if it never existed here. Its shard must have committed
    /// a membership without it. A store does this by itself for the replicas that the layout names as removed.
    ///
    /// # Errors
    /// [`RaftError::Settings`] for the directory group, and while the replica is still in use; disk errors. Another
    /// call or the next start completes a deletion that has begun.
    pub fn delete_replica(&self, group: GroupId, replica: ReplicaId) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(self.0.delete(group, replica.get()))
    }

    /// Whether this store has a replica of the group, in any state.
    #[must_use]
    pub fn has(&self, group: GroupId) -> bool {
        self.0.router.group(group).is_ok()
    }

    /// Whether this store has ever deleted a replica. May block on the disk.
    ///
    /// # Errors
    /// Disk errors.
    pub fn has_deleted_replica(&self) -> Result<bool, RaftError> {
        for group in (1..=SHARDS_MAX).map(GroupId::new) {
            if self.0.log.had_replica_of(group)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Inner {
    /// Starts the replicas on the disk, and completes interrupted deletions.
    pub(super) async fn open_all(&self, identities: Vec<Identity>) -> Result<(), RaftError> {
        let mut starting = Vec::new();
        for identity in &identities {
            if identity.is_deleted {
                self.erase(identity.group).await?;
            } else {
                starting.push(self.start_replica(identity));
            }
        }
        // Concurrently, so that their first votes and entries share fsyncs.
        let started = try_join_all(starting).await?;
        started.into_iter().for_each(|group| self.add(group));
        Ok(())
    }

    async fn start_replica(&self, identity: &Identity) -> Result<Group, RaftError> {
        let id = identity.group;
        let effects = Effects {
            watches: self.watches.clone(),
            fan_out: Arc::new(Notify::new()),
            unflushed_bytes: self.unflushed_bytes.clone(),
            fatal: self.settings.fatal.clone(),
            levels: self.router.levels.clone(),
        };
        let replica = Arc::new(Replica::open(id, self.stores.state.clone(), effects)?);
        let settings = self.settings_of(identity);
        let (log, fenced) = (self.log.group(id)?, self.log.fenced(id)?);
        let group = Group::start(&settings, &self.router.network, &self.router.gate, log, fenced, replica).await?;
        // Until the layout names it as a member.
        group.set_aside(identity.marker.is_some());
        Ok(group)
    }

    /// The store's settings, with the id and the first voters of one replica.
    fn settings_of(&self, identity: &Identity) -> Settings {
        let mut settings = self.settings.clone();
        if let Some(marker) = &identity.marker {
            settings.replica = ReplicaId::new(identity.replica);
            settings.voters.clear();
            if marker.is_founder {
                settings.voters.push((settings.replica, settings.node.clone()));
            }
        }
        settings
    }

    /// Makes a replica known to the router, and starts its tasks.
    fn add(&self, group: Group) {
        let (id, group) = (group.id(), Arc::new(group));
        self.router.groups.write().insert(id, group.clone());
        let draining = || self.draining.subscribe();
        let mut tasks = JoinSet::new();
        tasks.spawn(heartbeat::follow(group.clone(), self.beats.subscribe()));
        let recovering = group.clone();
        tasks.spawn(async move { recovering.recover().await });
        tasks.spawn(fetch_missing_blobs(group.clone(), draining()));
        tasks.spawn(freshness::renew(group.clone(), draining()));
        let stamping = group.clone();
        tasks.spawn(group.batcher.clone().run(group.raft.clone(), move || stamping.stamp()));
        if id != GroupId::DIRECTORY {
            let wake = group.replica.effects().fan_out.clone();
            tasks.spawn(FanOut::new(id, self.router.clone(), &self.settings, wake, draining()).run());
            tasks.spawn(crate::moves::run(id, self.router.clone(), self.settings.has_room.clone(), draining()));
            tasks.spawn(copies::finish(id, self.router.clone(), self.settings.clock.clone(), draining()));
        }
        self.group_tasks.lock().insert(id, tasks);
    }

    pub(super) async fn create(&self, new: NewReplica) -> Result<(), RaftError> {
        let (group, replica) = (new.group, new.replica.get());
        let refused = |why: &str| RaftError::Settings(format!("replica {replica} of group {group} not created: {why}"));
        let mut stopped = self.stopped.lock().await;
        self.check_changeable(group)?;
        if self.log.has_tombstone(group, replica)? {
            return Err(refused("it was deleted, and a replica id is never reused"));
        }
        if let Ok(running) = self.router.group(group) {
            let other = running.replica_id();
            return if other == replica { Ok(()) } else { Err(refused(&format!("this store has replica {other}"))) };
        }
        self.finish_deletion(group, &mut stopped).await?;
        let identity = match self.log.identity(group)? {
            // An earlier attempt failed to start it.
            Some(identity) if identity.replica == replica => identity,
            Some(other) => return Err(refused(&format!("this store has replica {}", other.replica))),
            None => {
                let marker = MarkerRow { placement: Some(new.placement), is_founder: new.is_founder };
                self.log.create(group, replica, &marker).await?;
                Identity { group, replica, marker: Some(marker), is_deleted: false }
            }
        };
        if let Some(hold) = &self.hold {
            hold.keep(group, Some(0));
        }
        self.add(self.start_replica(&identity).await?);
        tracing::info!(%group, replica, "replica created");
        Ok(())
    }

    pub(super) async fn delete(&self, id: GroupId, replica: u64) -> Result<(), RaftError> {
        let mut stopped = self.stopped.lock().await;
        self.check_changeable(id)?;
        if !self.log.has_tombstone(id, replica)? {
            self.log.put_tombstone(id, replica).await?;
        }
        if let Some(group) = self.router.group(id).ok().filter(|group| group.replica_id() == replica) {
            stopped.insert(id, Arc::downgrade(&group.replica));
            self.stop(group).await;
        }
        self.finish_deletion(id, &mut stopped).await
    }

    fn check_changeable(&self, group: GroupId) -> Result<(), RaftError> {
        if *self.draining.borrow() {
            return Err(RaftError::Settings("the store is shutting down".to_owned()));
        }
        if !(1..=SHARDS_MAX).contains(&group.get()) {
            return Err(RaftError::Settings(format!("group {group} is not a shard")));
        }
        Ok(())
    }

    async fn stop(&self, group: Arc<Group>) {
        let id = group.id();
        self.router.groups.write().remove(&id);
        group.mark_deleted();
        group.batcher.close();
        group.stop(STOP_TIMEOUT).await;
        let tasks = self.group_tasks.lock().remove(&id);
        if let Some(mut tasks) = tasks {
            tasks.shutdown().await;
        }
        // Watchers read again, now from another store.
        self.watches.everything_changed(group.replica.applied().map_or(0, |applied| applied.index));
        // It may have a part of a snapshot, whose removal waits for the disk.
        drop(runtime::spawn_blocking(move || drop(group)).await);
    }

    /// Removes the rows of a group if its replica has a tombstone.
    async fn finish_deletion(&self, group: GroupId, stopped: &mut Stopped) -> Result<(), RaftError> {
        let Some(identity) = self.log.identity(group)?.filter(|identity| identity.is_deleted) else { return Ok(()) };
        let until = Instant::now() + RELEASE_TIMEOUT;
        while stopped.get(&group).is_some_and(|replica| replica.strong_count() > 0) {
            if Instant::now() >= until || *self.draining.borrow() {
                return Err(RaftError::Settings(format!("the stopped replica of group {group} is still in use")));
            }
            sleep(RELEASE_PAUSE).await;
        }
        self.erase(group).await?;
        stopped.remove(&group);
        self.gauges.clear(group);
        if let Some(hold) = &self.hold {
            hold.keep(group, None);
        }
        tracing::info!(%group, replica = identity.replica, "replica deleted");
        Ok(())
    }

    /// The state first: only the log's identity row shows that a deletion is unfinished.
    async fn erase(&self, group: GroupId) -> Result<(), RaftError> {
        let (state, fatal) = (self.stores.state.clone(), self.settings.fatal.clone());
        let erased = runtime::spawn_blocking(move || {
            let mut batch = WriteBatch::new();
            batch.delete_range(format::group_range(group));
            let written = state.write(batch, Durability::Volatile).and_then(|()| state.flush());
            written.inspect_err(|error| fatal(error)).map(|()| compact(&*state, group))
        });
        erased.await.map_err(|error| RaftError::Settings(format!("deletion cancelled: {error}")))??;
        self.log.erase(group).await?;
        let log = self.stores.log.clone();
        drop(runtime::spawn_blocking(move || compact(&*log, group)).await);
        Ok(())
    }
}

impl Group {
    /// Stops openraft.
    pub(super) async fn stop(&self, time_limit: Duration) {
        match timeout(time_limit, self.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(group = %self.id(), %error, "group shutdown failed"),
            Err(_) => tracing::warn!(group = %self.id(), "group shutdown timed out"),
        }
    }
}

fn compact(kv: &dyn KeyValue, group: GroupId) {
    if let Err(error) = kv.compact(&format::group_range(group)) {
        tracing::warn!(%group, %error, "compaction failed, a deleted replica takes up space until the next one");
    }
}
