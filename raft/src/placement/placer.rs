//! Changes the members and the leader of the groups that this store leads: reads, plans and executes one step of each.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use securanet_model::{
    Command, Freshness, GroupId, NodeName, ReplicaId, StoreError,
    deleted::DeletedCommand,
    nodes::{Node, NodeState, home_site},
    placement::{PlacementCommand, PlacementName, RESTORED_REPLICA, ReplicaState, ShardReplica, ShardState},
    queries::{self, TypedQuery},
};

use super::{
    Limits, ReachableSince, Step, Store, StoreReport, StoreState, View,
    directory::{self, Known},
    links,
    listed::{self, Action},
    plan_within,
};
use crate::{GroupStatus, Groups, LinkStatus};

/// Interval between checks of all groups. Shorter than the time after which a member counts as silent.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a step of a shard with listed replicas: its next step is often possible at once.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// A leader hands a group over a narrow link at most this often: if all links are narrow, each leader would.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(600);

/// What the placement of replicas needs to know from outside the groups.
pub trait Surroundings: Send + Sync {
    /// The nodes that a recovery on this store has removed.
    fn lost(&self) -> BTreeSet<NodeName>;

    /// Those of these stores whose disks are known to be full. Called only when a step is due.
    fn full_stores(&self, stores: Vec<String>) -> BoxFuture<'_, BTreeSet<String>>;

    /// The current reports of those of these stores that respond, this store included.
    fn reports(&self, stores: Vec<String>) -> BoxFuture<'_, BTreeMap<String, StoreReport>>;

    /// Whether the backup of a shard would get a gap if its replica on `store` left now, and those on `others` stayed.
    fn is_needed_for_backup(&self, _group: GroupId, _store: String, _others: Vec<String>) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }
}

/// Places the replicas of the groups that a store leads.
pub struct Placer {
    groups: Groups,
    surroundings: Arc<dyn Surroundings>,
    known: Option<Known>,
    heard: BTreeMap<GroupId, ReachableSince>,
    /// Why the last step of a group failed, so that the same reason is logged once.
    refused: BTreeMap<GroupId, String>,
    /// The links to other stores at the start of this check.
    links: Vec<LinkStatus>,
    /// When the leadership of a group was last transferred over a narrow link.
    handed_over: BTreeMap<GroupId, Instant>,
}

impl Placer {
    /// For the groups of one store.
    #[must_use]
    pub fn new(groups: Groups, surroundings: Arc<dyn Surroundings>) -> Self {
        Self {
            groups,
            surroundings,
            known: None,
            heard: BTreeMap::new(),
            refused: BTreeMap::new(),
            links: Vec::new(),
            handed_over: BTreeMap::new(),
        }
    }

    /// Checks the groups for as long as it is polled.
    pub fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut pause = CHECK_INTERVAL;
            loop {
                tokio::time::sleep(pause).await;
                pause = if self.check().await { STEP_PAUSE } else { CHECK_INTERVAL };
            }
        })
    }

    /// Takes at most one step in each group; returns whether a shard with listed replicas made one.
    async fn check(&mut self) -> bool {
        let Ok(known) = self.read(Freshness::Any).await else { return false };
        let statuses = self.groups.status();
        self.links = self.groups.links();
        self.handed_over.retain(|_, since| since.elapsed() < HAND_OVER_INTERVAL);
        self.heard.retain(|group, _| statuses.iter().any(|status| status.group == *group));
        let mut has_progress = false;
        for status in statuses {
            let group = status.group;
            // The first plan assumes that no member is missing blobs. Members are asked only if there is a step to take.
            let complete = status.members.iter().map(|member| (ReplicaId::new(member.replica), Some(false))).collect();
            let Some(view) = self.view(&known, &status, &complete) else { continue };
            let Some(action) = self.plan(&known, group, &view) else { continue };
            match self.step(&known, &status, &action).await {
                Ok(None) => {}
                Ok(Some(step)) => {
                    self.refused.remove(&group);
                    has_progress |= is_listed(&known, group);
                    match step {
                        Action::Change(step) => tracing::info!(%group, ?step, "group members changed"),
                        Action::Advance(replica, state) => tracing::info!(%group, %replica, ?state, "replica advanced"),
                    }
                }
                Err(error) => {
                    let why = error.to_string();
                    if self.refused.insert(group, why.clone()).as_ref() != Some(&why) {
                        tracing::warn!(%group, step = ?action, why, "change of group members failed, retrying");
                    }
                }
            }
        }
        has_progress
    }

    async fn read(&mut self, freshness: Freshness) -> Result<Known, StoreError> {
        let lost = self.surroundings.lost();
        let known = Known::read(&self.groups, self.known.as_ref(), &lost, freshness).await?;
        self.known = Some(known.clone());
        Ok(known)
    }

    /// None unless this store leads the group.
    fn view(&mut self, known: &Known, status: &GroupStatus, blobs: &BTreeMap<ReplicaId, Option<bool>>) -> Option<View> {
        let members = self.heard.entry(status.group).or_default().look(status, blobs, Instant::now())?;
        let stores: Vec<Store> = known.stores.iter().filter_map(store).collect();
        let sites = stores.iter().filter(|store| store.state == StoreState::Active).map(|store| store.site.as_str());
        let stored = known.layout.home_of(status.group).map(ToString::to_string);
        let home = stored.or_else(|| home_site(status.group, sites).map(str::to_owned));
        let mut view =
            View { leader: ReplicaId::new(status.replica), members, stores, home, gone_after: known.gone_after };
        links::wait_for_rates(&mut view, &self.links);
        Some(view)
    }

    fn narrow(&self) -> BTreeSet<String> {
        self.links.iter().filter(|link| link.is_narrow()).map(|link| link.node.clone()).collect()
    }

    fn plan(&self, known: &Known, group: GroupId, view: &View) -> Option<Action> {
        let mut narrow = self.narrow();
        if self.handed_over.contains_key(&group) && links::narrow_own_site(view, &narrow).is_some() {
            narrow.clear();
        }
        let mut limits = Limits::new(view, narrow);
        if group == GroupId::DIRECTORY {
            let default = known.layout.placements.get(&PlacementName::default())?;
            if !default.sites.is_empty() {
                limits.sites = default.sites.iter().map(ToString::to_string).collect();
                limits.voters_max = default.voters.into();
            }
            return plan_within(view, &limits).map(Action::Change);
        }
        // A shard that the directory group does not know is left as it is.
        match &known.layout.shard(group)?.replicas {
            Some(replicas) if is_unregistered(view, replicas) => None,
            Some(replicas) => listed::plan(view, replicas, &limits.narrow),
            None if has_newer_member(view) => None,
            None => plan_within(view, &limits).map(Action::Change),
        }
    }

    /// Like [`Self::plan`], but a leaving replica that a backup still needs counts as a member, so that it delays no other
    /// step.
    async fn plan_with_backups(&self, known: &Known, group: GroupId, view: &View) -> Option<Action> {
        let mut action = self.plan(known, group, view)?;
        let Some(mut replicas) = known.layout.shard(group).and_then(|shard| shard.replicas.clone()) else {
            return Some(action);
        };
        while let Action::Change(Step::Remove(id)) = action {
            let member = view.members.iter().find(|member| member.replica == id && member.silent < view.gone_after);
            let at = replicas.iter().position(|one| one.id == id && one.state == ReplicaState::Leaving);
            let (Some(member), Some(at)) = (member, at) else { break };
            let staying =
                replicas.iter().filter(|one| matches!(one.state, ReplicaState::Joining | ReplicaState::Member));
            let others: Vec<String> = staying.map(|one| one.node.to_string()).collect();
            if !self.surroundings.is_needed_for_backup(group, member.node.clone(), others).await {
                break;
            }
            // A replica of a removed store is planned for removal again, and is then no longer leaving.
            (replicas[at].state, replicas[at].is_voter) = (ReplicaState::Member, member.voter);
            action = listed::plan(view, &replicas, &self.narrow())?;
        }
        Some(action)
    }

    /// Plans again with current information, and executes the result. `due` is the result of the first plan.
    async fn step(&mut self, known: &Known, before: &GroupStatus, due: &Action) -> Result<Option<Action>, StoreError> {
        let group = before.group;
        let known = match needs_current_layout(known, group, due) {
            true => self.read(Freshness::Now).await?,
            false => known.clone(),
        };
        let Ok(blobs) = self.groups.member_states(group).await else { return Ok(None) };
        let active = known.stores.iter().filter(|store| store.state == NodeState::Active);
        let active: Vec<String> = active.map(|store| store.facts.name.to_string()).collect();
        let full = self.surroundings.full_stores(active).await;
        // In another term, another leader may have acted on a newer layout in between.
        let status = self.groups.router().group(group)?.status();
        let view = self.view(&known, &status, &blobs).filter(|_| status.term == before.term);
        let Some(mut view) = view else { return Ok(None) };
        view.stores.iter_mut().for_each(|store| store.has_room = !full.contains(&store.node));
        let Some(action) = self.plan_with_backups(&known, group, &view).await else { return Ok(None) };
        if needs_current_layout(&known, group, &action) && !needs_current_layout(&known, group, due) {
            self.read(Freshness::Now).await?;
            if self.known.as_ref() != Some(&known) {
                return Ok(None);
            }
        }
        match &action {
            Action::Change(step) => self.change(group, step).await?,
            Action::Advance(replica, state) => self.advance(&known, group, *replica, *state).await?,
        }
        if matches!(action, Action::Change(Step::TransferLeader(_)))
            && links::narrow_own_site(&view, &self.narrow()).is_some()
        {
            self.handed_over.insert(group, Instant::now());
        }
        Ok(Some(action))
    }

    async fn change(&self, group: GroupId, step: &Step) -> Result<(), StoreError> {
        match step {
            Step::AddLearner { replica, node } => self.groups.add_learner(group, *replica, node).await,
            Step::Promote(replica) => self.groups.promote(group, *replica).await,
            Step::Demote(replica) => self.groups.demote(group, *replica).await,
            Step::Remove(replica) => self.groups.remove_replica(group, *replica).await,
            Step::TransferLeader(replica) => self.groups.transfer_leader(group, *replica).await,
        }
    }

    async fn advance(
        &self,
        known: &Known,
        group: GroupId,
        replica: ReplicaId,
        state: ReplicaState,
    ) -> Result<(), StoreError> {
        if known.layout.shard(group).is_some_and(|shard| shard.state == ShardState::Creating) {
            self.prepare(group).await?;
        }
        let led = self.groups.router().group(group)?;
        if led.committed_members().await?.contains(&replica.get()) != (state == ReplicaState::Member) {
            return Err(led.refuse(format!("the membership of replica {replica} has changed")));
        }
        directory::commit(&self.groups, PlacementCommand::Advance { group, replica, state }).await
    }

    /// Gives a new shard the cluster's level, and makes it retain deleted mail. It cannot open before a replica advances.
    async fn prepare(&self, group: GroupId) -> Result<(), StoreError> {
        let levels = self.groups.levels();
        if levels.of(group) < levels.of(GroupId::DIRECTORY) {
            self.groups.router().raise_level(group, levels.of(GroupId::DIRECTORY)).await?;
        }
        if !self.retains(group).await? {
            let reply = directory::execute(&self.groups, group, Command::Deleted(DeletedCommand::Start)).await?;
            if !self.retains(group).await? {
                return Err(StoreError::Internal(format!("retention of deleted mail not started: {reply:?}")));
            }
        }
        Ok(())
    }

    async fn retains(&self, group: GroupId) -> Result<bool, StoreError> {
        let TypedQuery { query, unpack } = queries::retained();
        Ok(unpack(self.groups.query(group, query, Freshness::Now).await?.0)?.is_some())
    }
}

fn is_listed(known: &Known, group: GroupId) -> bool {
    known.layout.shard(group).is_some_and(|shard| shard.replicas.is_some())
}

/// Whether the leader is a restored replica that the layout does not list on its store. Another store may have restored
/// the same shard.
fn is_unregistered(view: &View, replicas: &[ShardReplica]) -> bool {
    let is_member = |one: &ShardReplica| {
        view.members.iter().any(|member| member.replica == one.id && member.node == one.node.as_str())
    };
    view.leader == RESTORED_REPLICA && !replicas.iter().any(|one| one.id == RESTORED_REPLICA && is_member(one))
}

/// Whether an outdated layout could make this action harmful. All others also work while the directory group has no
/// majority.
fn needs_current_layout(known: &Known, group: GroupId, action: &Action) -> bool {
    match action {
        Action::Change(Step::TransferLeader(_)) => false,
        Action::Change(Step::AddLearner { .. } | Step::Remove(_)) => known.layout.version > 0,
        Action::Change(Step::Promote(_) | Step::Demote(_)) | Action::Advance(..) => is_listed(known, group),
    }
}

/// Whether a member is younger than its store's entry: then the directory group is behind, or was recovered from a time
/// before the shard's replicas were listed.
fn has_newer_member(view: &View) -> bool {
    let mut stores = view.stores.iter().filter(|store| store.state != StoreState::Removed);
    stores.any(|store| view.members.iter().any(|member| member.node == store.node && member.replica > store.replica))
}

fn store(node: &Node) -> Option<Store> {
    let state = match node.state {
        NodeState::Active => StoreState::Active,
        NodeState::Draining => StoreState::Draining,
        NodeState::Removed => StoreState::Removed,
    };
    let site = node.facts.site.to_string();
    Some(Store { node: node.facts.name.to_string(), replica: node.replica?, site, state, has_room: true })
}
