//! Follows the layout in this store's replica of the directory group: updates the routes, creates and deletes replicas.
//!
//! A replica with data is deleted only when the layout names it as removed, or when it is not listed and its shard's
//! leader confirms a membership without it: the directory may be behind, or may have been recovered. A member is never
//! created empty, because it would vote without its log.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::join_all;
use securanet_model::{
    Command, Execute, Freshness, GroupId, ReplicaId, Reply, RequestId, StoreError,
    directory::{DirectoryCommand, DirectoryReply},
    placement::{Layout, PlacementCommand, PlacementName, RESTORED_REPLICA, ReplicaState, Shard, ShardReplica},
};
use tokio::{sync::watch, time::timeout};

use super::{Groups, Inner, NewReplica};
use crate::{group::Group, router::Router, runtime};

/// Interval at which failed steps are repeated, and the layout is read without a change.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Time for the commit of a step.
const COMMIT_MILLIS: u64 = 10_000;
/// Time for a leader to confirm its members.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

impl Groups {
    /// The layout in this store's replica of the directory group, which may be behind. None until the cluster is
    /// initialised.
    #[must_use]
    pub fn layout(&self) -> watch::Receiver<Option<Arc<Layout>>> {
        self.0.router.routes.subscribe()
    }
}

/// Reads the layout after each change of the directory.
pub(super) async fn read_layouts(router: Arc<Router>, mut changes: watch::Receiver<u64>) {
    let mut is_whole = true;
    loop {
        if let Err(error) = router.read_routes(is_whole) {
            tracing::error!(%error, "layout not readable, replicas and routes stay as they are; check the disk");
        }
        match timeout(RETRY_INTERVAL, changes.changed()).await {
            Ok(Err(_)) => return,
            changed => is_whole = changed.is_err(),
        }
    }
}

/// Creates, deletes and registers replicas until the node drains. A step on the disk is never cancelled.
pub(super) async fn follow(inner: Weak<Inner>, router: Arc<Router>, mut draining: watch::Receiver<bool>) {
    let mut layouts = router.routes.subscribe();
    let Ok(directory) = router.group(GroupId::DIRECTORY) else { return };
    // Replay passes through old layouts, with replicas that are long gone.
    if super::until_draining(draining.clone(), directory.wait_ready()).await.is_none() {
        return;
    }
    let mut reported = BTreeSet::new();
    loop {
        let layout = layouts.borrow_and_update().clone();
        if let Some(layout) = layout {
            let Some(strong) = inner.upgrade() else { return };
            let mut round = strong.change_replicas(&layout).await;
            drop(strong);
            if super::until_draining(draining.clone(), round.commit(&router)).await.is_none() {
                return;
            }
            for (group, replica) in std::mem::take(&mut round.dropped) {
                let Some(strong) = inner.upgrade() else { return };
                tracing::info!(%group, %replica, "replica is neither listed nor a member of its shard, deleting it");
                round.problems.extend(strong.delete(group, replica.get()).await.err().map(|error| error.to_string()));
            }
            for why in round.problems.difference(&reported) {
                tracing::warn!(why, "replica does not match the layout, retrying");
            }
            reported = round.problems;
        }
        tokio::select! {
            biased;
            _ = draining.wait_for(|draining| *draining) => return,
            _ = timeout(RETRY_INTERVAL, layouts.changed()) => {}
        }
    }
}

/// What remains of one pass over the layout after the steps on the disk.
#[derive(Default)]
struct Round {
    deleted: Vec<(GroupId, ReplicaId)>,
    unlisted: Vec<(GroupId, PlacementName)>,
    /// The unlisted replicas that their shards have dropped.
    dropped: Vec<(GroupId, ReplicaId)>,
    problems: BTreeSet<String>,
}

impl Round {
    async fn commit(&mut self, router: &Router) {
        let forget = |&(group, replica): &(GroupId, ReplicaId)| PlacementCommand::Forget { group, replica };
        let commands: Vec<PlacementCommand> = self.deleted.iter().map(forget).collect();
        for command in commands {
            self.problems.extend(commit(router, command).await.err());
        }
        let mut registering = Vec::new();
        for (group, placement) in &self.unlisted {
            registering.push(register(router, *group, placement.clone()));
        }
        for outcome in join_all(registering).await {
            match outcome {
                Ok(dropped) => self.dropped.extend(dropped),
                Err(why) => drop(self.problems.insert(why)),
            }
        }
    }
}

impl Inner {
    async fn change_replicas(&self, layout: &Layout) -> Round {
        let mut round = Round::default();
        for shard in &layout.shards {
            for listed in shard.replicas.as_deref().unwrap_or_default() {
                if listed.store != self.settings.replica {
                    continue;
                }
                match self.change_replica(shard, listed).await {
                    Ok(()) if listed.state == ReplicaState::Removed => round.deleted.push((shard.group, listed.id)),
                    Ok(()) => {}
                    Err(why) => drop(round.problems.insert(why)),
                }
            }
        }
        for group in self.router.all().iter().filter(|group| group.id() != GroupId::DIRECTORY) {
            match self.placement_if_unlisted(layout, group) {
                Ok(placement) => round.unlisted.extend(placement.map(|placement| (group.id(), placement))),
                Err(error) => drop(round.problems.insert(error.to_string())),
            }
        }
        round
    }

    async fn change_replica(&self, shard: &Shard, listed: &ShardReplica) -> Result<(), String> {
        let (group, replica) = (shard.group, listed.id);
        let held = self.router.group(group).ok().map(|held| (held.replica_id(), is_unused(&held)));
        let changed = match listed.state {
            ReplicaState::Removed => self.delete(group, replica.get()).await,
            _ if held.is_some_and(|(id, _)| id == replica.get()) => Ok(()),
            ReplicaState::Founding | ReplicaState::Joining => {
                // It has promised nothing, and is in the way.
                if let Some((unused, true)) = held {
                    self.delete(group, unused).await.map_err(|error| error.to_string())?;
                }
                let is_founder = listed.state == ReplicaState::Founding;
                self.create(NewReplica { group, replica, placement: shard.placement.clone(), is_founder }).await
            }
            ReplicaState::Member | ReplicaState::Leaving => {
                return Err(format!("replica {replica} of group {group} is a member, but is not on this store's disk"));
            }
        };
        changed.map_err(|error| error.to_string())
    }

    /// The placement of a replica that the layout should list, and does not.
    fn placement_if_unlisted(&self, layout: &Layout, group: &Group) -> Result<Option<PlacementName>, StoreError> {
        if is_listed(layout, group) || is_unused(group) {
            return Ok(None);
        }
        let shard = layout.shard(group.id());
        let marker = self.log.identity(group.id())?.and_then(|identity| identity.marker);
        if marker.is_none() && shard.is_none_or(|shard| shard.replicas.is_none()) {
            return Ok(None);
        }
        let placement = marker.and_then(|marker| marker.placement).or_else(|| Some(shard?.placement.clone()));
        let unknown = || StoreError::Unavailable(format!("the placement of group {} is not known", group.id()));
        placement.map(Some).ok_or_else(unknown)
    }
}

fn is_listed(layout: &Layout, group: &Group) -> bool {
    let listed = layout.shard(group.id()).and_then(|shard| shard.replicas.as_ref());
    listed.is_some_and(|listed| listed.iter().any(|listed| listed.id.get() == group.replica_id()))
}

/// Whether a replica has never voted, followed a leader or stored an entry.
fn is_unused(group: &Group) -> bool {
    !group.log().has_voted() && group.log().ends().last.is_none() && group.replica.applied().is_none()
}

/// Lists a replica again that a recovery of the directory has lost. Returns it instead if its shard has dropped it.
///
/// A replica that was removed while its store was away still finds itself in its own membership. So the current
/// directory must lack it, and after that the shard's current membership must have it.
async fn register(
    router: &Router,
    id: GroupId,
    placement: PlacementName,
) -> Result<Option<(GroupId, ReplicaId)>, String> {
    let group = router.group(id).map_err(|error| error.to_string())?;
    let replica = ReplicaId::new(group.replica_id());
    let unlisted = |why: &str| format!("replica {replica} of group {id} is not listed, and stays on the disk: {why}");
    let layout = router.current_layout().await.map_err(|error| unlisted(&error.to_string()))?;
    let Some(layout) = layout.filter(|layout| !is_listed(layout, &group)) else { return Ok(None) };
    if is_dropped(router, &layout, &group).await {
        return Ok(Some((id, replica)));
    }
    let is_current = group.serve(group.catch_up(Freshness::Now)).await.is_ok();
    if !is_current || !group.replica.position().membership.nodes().any(|(member, _)| *member == replica.get()) {
        return Err(unlisted("its shard does not confirm it as a member"));
    }
    let node = router.network.node().parse().map_err(|_| unlisted("the node's name is not valid"))?;
    drop(group);
    commit(router, PlacementCommand::Register { group: id, placement, node, replica }).await.map(|()| None)
}

/// Whether the leader of the listed replicas confirms a membership without this one.
///
/// That membership must share a replica with this one's own. Otherwise it may be that of another shard with the same
/// number, after a recovery or a second restore, and this replica may have the only copy of its mail.
async fn is_dropped(router: &Router, layout: &Layout, group: &Group) -> bool {
    let Some(shard) = layout.shard(group.id()) else { return false };
    let mut asking = Vec::new();
    for listed in shard.listed() {
        let members = router.network.confirmed_members(listed.node.as_str(), shard.group, listed.id.get());
        asking.push(timeout(CONFIRM_TIMEOUT, members));
    }
    let Some(members) = join_all(asking).await.into_iter().flatten().flatten().next() else { return false };
    let own = group.members();
    let is_shared = |member: &u64| *member != RESTORED_REPLICA.get() && own.contains_key(member);
    !members.contains(&group.replica_id()) && members.iter().any(is_shared)
}

async fn commit(router: &Router, command: PlacementCommand) -> Result<(), String> {
    let request = Execute {
        group: GroupId::DIRECTORY,
        request: RequestId::new(runtime::fresh_id()),
        deadline: (router.clock)().plus_millis(COMMIT_MILLIS),
        commands: vec![Command::Directory(DirectoryCommand::Placement(command.clone()))],
    };
    match router.execute(request).await.map(|(mut replies, _)| replies.pop()) {
        Ok(Some(Reply::Directory(DirectoryReply::Done))) => Ok(()),
        Ok(other) => Err(format!("{command:?} was refused: {other:?}")),
        Err(error) => Err(format!("{command:?} failed: {error}")),
    }
}
