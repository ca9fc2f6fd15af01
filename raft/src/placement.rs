//! Plans where a group's replicas belong, and the next step towards it. A pure function from a view to a step.
//!
//! [`Placer`] executes the steps. Where the layout lists a shard's replicas, its members follow that list, which
//! [`Coordinator`] maintains. The rest of this text is about all other groups.
//!
//! Every active store has a replica of such a group. The number of voters is odd and at most five, and with three or
//! more sites no site has a majority: 1+1+1, 2+2+1. With one or two sites there are as many voters as stores, made odd
//! where possible; two stores both vote, so that acknowledged data is on both, without failover. Current voters stay
//! unless they were silent for longer than the limit; beyond that, names decide, so that the same view always leads to
//! the same plan. A store with a full disk gets no new replica and no new vote: a failed one may come back. The leader
//! belongs in the group's home site. A store behind a narrow link gets no new vote while three others can vote,
//! and hands its leadership over. No learner is promoted before the rate of its link is known.
//!
//! A leader whose clock is wrong stamps no entries, so it transfers its leadership before any other step. It gets it
//! back when its clock has been right for as long as a voter must have been reachable.
//!
//! Each call returns one step, and the view is renewed before the next:
//! 1. a member that must go (a removed store, or the replica of a lost disk) is removed; if it votes, only once the
//!    group keeps a majority without it;
//! 2. a learner that is wanted as a voter is promoted when it has nearly all entries and all blobs;
//! 3. an active store without a replica gets a learner;
//! 4. a voter that is no longer wanted is demoted when its replacements vote. A draining store keeps its replica as a
//!    learner, which serves the gateways there until the store is stopped and removed;
//! 5. leadership moves away from where it must not be, and finally to the home site.
//!
//! A step that is not possible now does not delay the following ones. Invariant: no step deprives a group of a majority
//! of reachable voters.

mod coordinator;
mod directory;
mod heard;
mod links;
mod listed;
mod placer;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use securanet_model::ReplicaId;

pub use self::{
    coordinator::{Coordinator, StoreReport},
    directory::layout_on_disk,
    heard::ReachableSince,
    placer::{Placer, Surroundings},
};

/// Voters of a group.
const VOTERS_MAX: usize = 5;
/// The fewest voters that survive the loss of one. Limits apply only while this many stores are within them.
const VOTERS_MIN: usize = 3;
/// A member that was silent for this long does not count as alive. An election takes less time, and so does a pause of
/// a busy node.
const ALIVE_WITHIN: Duration = Duration::from_secs(5);
/// A voter in the home site becomes leader after it was reachable for this long without a pause, so that leadership
/// does not follow an unstable node.
const STEADY: Duration = Duration::from_secs(30);
/// A learner that is promoted, and a voter that becomes leader, may lack at most this many entries.
pub const NEAR_ENTRIES: u64 = 1000;
/// The shortest time after which a silent voter is replaced: a restart takes some seconds.
pub const GONE_AFTER_MIN: Duration = Duration::from_secs(10);

/// A group and the stores of the cluster, as the group's leader knows them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    /// The replica that leads, and has this view.
    pub leader: ReplicaId,
    /// The members, the leader among them.
    pub members: Vec<Member>,
    /// All stores in the directory. Members on other nodes are removed.
    pub stores: Vec<Store>,
    /// The site where the leader belongs; none when there is no site with stores.
    pub home: Option<String>,
    /// The time after which a silent voter is replaced.
    pub gone_after: Duration,
}

/// A member of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its replica.
    pub replica: ReplicaId,
    /// The node that it is on.
    pub node: String,
    /// Whether it votes.
    pub voter: bool,
    /// Entries that it lacks; none when that is not known.
    pub lag: Option<u64>,
    /// How long it has been silent.
    pub silent: Duration,
    /// How long it has been reachable without a pause.
    pub steady: Duration,
    /// Whether it is missing blobs that its state names; none when it is unreachable.
    pub is_missing_blobs: Option<bool>,
    /// Whether the clock of its node is known to be wrong.
    pub wrong_clock: bool,
}

/// A store of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Store {
    /// The node's name.
    pub node: String,
    /// The replica id that belongs to its current disk.
    pub replica: ReplicaId,
    /// Its site.
    pub site: String,
    /// Its role in the cluster.
    pub state: StoreState,
    /// Whether its disk has room for more; true if that is not known.
    pub has_room: bool,
}

/// The role of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreState {
    /// It has a replica of every group.
    Active,
    /// Its votes and leaderships move to others; its replicas stay until it is removed.
    Draining,
    /// It has left the cluster.
    Removed,
}

/// The next membership change of a group; each is a call of [`crate::Groups`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// [`crate::Groups::add_learner`].
    AddLearner {
        /// The new replica.
        replica: ReplicaId,
        /// The node that it is on.
        node: String,
    },
    /// [`crate::Groups::promote`].
    Promote(ReplicaId),
    /// [`crate::Groups::demote`].
    Demote(ReplicaId),
    /// [`crate::Groups::remove_replica`].
    Remove(ReplicaId),
    /// [`crate::Groups::transfer_leader`].
    TransferLeader(ReplicaId),
}

/// The next step for a group; none when its members are as planned, or nothing can be done now.
#[must_use]
pub fn plan(view: &View) -> Option<Step> {
    plan_within(view, &Limits::new(view, BTreeSet::new()))
}

/// Restrictions on the stores that vote and lead.
struct Limits {
    /// The stores behind narrow links.
    narrow: BTreeSet<String>,
    /// The sites of the voters; empty for all.
    sites: Vec<String>,
    voters_max: usize,
}

impl Limits {
    /// `narrow` are the stores that the leader reaches over narrow links.
    fn new(view: &View, mut narrow: BTreeSet<String>) -> Self {
        if let Some(own_site) = links::narrow_own_site(view, &narrow) {
            narrow = own_site;
        } else if view.members.iter().all(|member| member.replica == view.leader || narrow.contains(&member.node)) {
            // It is not known which end of the link is to blame.
            narrow.clear();
        }
        Self { narrow, sites: Vec::new(), voters_max: VOTERS_MAX }
    }
}

fn plan_within(view: &View, limits: &Limits) -> Option<Step> {
    // Without a directory, all members would be removed.
    let plan = Plan::new(view, limits).filter(|plan| !plan.wanted.is_empty())?;
    let urgent = plan.leader.wrong_clock.then(|| plan.transfer_leader()).flatten();
    urgent
        .or_else(|| plan.remove_stale())
        .or_else(|| plan.promote())
        .or_else(|| plan.add())
        .or_else(|| plan.demote_surplus())
        .or_else(|| plan.transfer_leader())
}

/// The role of a member according to the plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    /// Its store is active, and it is to vote.
    Wanted,
    /// Its store is active.
    Active,
    /// Its store drains.
    Leaving,
    /// Its store has left, is unknown, or has another replica by now.
    Stale,
}

struct Plan<'v> {
    view: &'v View,
    leader: &'v Member,
    members: BTreeMap<ReplicaId, (&'v Member, Role)>,
    /// The replicas that are to vote; some of them may not be members yet.
    wanted: BTreeSet<ReplicaId>,
    /// The stores behind narrow links.
    narrow: &'v BTreeSet<String>,
}

impl Member {
    fn is_alive(&self) -> bool {
        self.silent < ALIVE_WITHIN
    }

    /// Whether it may become a voter or leader.
    fn is_fit(&self) -> bool {
        self.is_alive() && self.is_missing_blobs == Some(false) && self.lag.is_some_and(|lag| lag <= NEAR_ENTRIES)
    }
}

impl<'v> Plan<'v> {
    fn new(view: &'v View, limits: &'v Limits) -> Option<Self> {
        let leader = view.members.iter().find(|member| member.replica == view.leader)?;
        let wanted = wanted(view, limits);
        let role = |member: &Member| {
            let own = |store: &&Store| store.replica == member.replica && store.node == member.node;
            match view.stores.iter().find(own).map(|store| store.state) {
                Some(StoreState::Active) if wanted.contains(&member.replica) => Role::Wanted,
                Some(StoreState::Active) => Role::Active,
                Some(StoreState::Draining) => Role::Leaving,
                Some(StoreState::Removed) | None => Role::Stale,
            }
        };
        let members = view.members.iter().map(|member| (member.replica, (member, role(member)))).collect();
        Some(Self { view, leader, members, wanted, narrow: &limits.narrow })
    }

    fn members(&self, role: Role) -> impl Iterator<Item = &'v Member> {
        let members = self.members.values().filter(move |(_, known)| *known == role);
        members.map(|(member, _)| *member)
    }

    fn voters(&self) -> impl Iterator<Item = &'v Member> {
        self.members.values().map(|(member, _)| *member).filter(|member| member.voter)
    }

    /// Whether no other voter is known to be missing blobs. Otherwise the group is not changed, as it may rely on
    /// content that is not there.
    fn is_complete_without(&self, leaving: Option<ReplicaId>) -> bool {
        let others = self.voters().filter(|member| Some(member.replica) != leaving);
        others.into_iter().all(|member| member.is_missing_blobs != Some(true))
    }

    /// Whether the group keeps a majority without this voter.
    fn can_spare(&self, voter: &Member) -> bool {
        let rest: Vec<_> = self.voters().filter(|other| other.replica != voter.replica).collect();
        let alive = rest.iter().filter(|other| other.is_alive()).count();
        voter.replica != self.leader.replica && alive * 2 > rest.len() && self.is_complete_without(Some(voter.replica))
    }

    /// The first of these voters that the group can do without, silent ones first.
    fn spared(&self, members: impl Iterator<Item = &'v Member>) -> Option<ReplicaId> {
        let spared = members.filter(|member| member.voter && self.can_spare(member));
        spared.min_by_key(|member| (member.is_alive(), &member.node, member.replica)).map(|member| member.replica)
    }

    /// 1. Removes members that must go at once.
    fn remove_stale(&self) -> Option<Step> {
        let without_vote = self.members(Role::Stale).find(|member| !member.voter).map(|member| member.replica);
        without_vote.or_else(|| self.spared(self.members(Role::Stale))).map(Step::Remove)
    }

    /// 2. Promotes a learner. Before any replica is added, whose snapshot would compete with it.
    fn promote(&self) -> Option<Step> {
        let learners = self.members(Role::Wanted).filter(|member| !member.voter && member.is_fit());
        let learner = learners.min_by_key(|member| &member.node).filter(|_| self.is_complete_without(None))?;
        Some(Step::Promote(learner.replica))
    }

    /// 3. Adds a missing replica. A node whose old replica still votes waits until that one is removed.
    fn add(&self) -> Option<Step> {
        let missing = self.view.stores.iter().filter(|store| {
            let is_there = self.view.members.iter().any(|member| member.node == store.node);
            store.state == StoreState::Active && store.has_room && !is_there
        });
        let store = missing.min_by_key(|store| &store.node).filter(|_| self.is_complete_without(None))?;
        Some(Step::AddLearner { replica: store.replica, node: store.node.clone() })
    }

    /// 4. Demotes a voter that is no longer wanted.
    fn demote_surplus(&self) -> Option<Step> {
        let alive = self.is_replaced(true);
        let all = self.is_replaced(false);
        let surplus = all.then(|| self.spared(self.members(Role::Active))).flatten();
        let leaving = || alive.then(|| self.spared(self.members(Role::Leaving))).flatten();
        surplus.or_else(leaving).map(Step::Demote)
    }

    /// Whether all wanted replicas vote, or all of them that are alive: an unreachable one cannot be waited for.
    fn is_replaced(&self, alive: bool) -> bool {
        self.wanted.iter().all(|wanted| match self.members.get(wanted) {
            Some((member, _)) => member.voter || alive && !member.is_alive(),
            None => false,
        })
    }

    /// 5. Transfers leadership.
    fn transfer_leader(&self) -> Option<Step> {
        let role = self.members.get(&self.leader.replica)?.1;
        let able =
            || self.members(Role::Wanted).filter(|member| member.voter && member.is_fit() && !member.wrong_clock);
        let at_home = |member: &&Member| self.view.home.is_some() && self.site(member) == self.view.home.as_deref();
        let is_narrow = |member: &&Member| self.narrow.contains(&member.node);
        let steady = || able().filter(at_home).filter(|member| member.steady >= STEADY && !is_narrow(member));
        let first = |member: &&Member| member.node.clone();
        let best = || able().min_by_key(|member| (is_narrow(member), !at_home(member), first(member)));
        let to = match role {
            Role::Wanted if self.leader.wrong_clock => best(),
            Role::Wanted if is_narrow(&self.leader) => best().filter(|member| !is_narrow(member)),
            // A leader in the home site stays.
            Role::Wanted if at_home(&self.leader) => None,
            Role::Wanted => steady().min_by_key(first),
            Role::Active | Role::Leaving | Role::Stale => steady().min_by_key(first).or_else(best),
        };
        to.filter(|to| to.replica != self.leader.replica).map(|to| Step::TransferLeader(to.replica))
    }

    fn site(&self, member: &Member) -> Option<&'v str> {
        self.view.stores.iter().find(|store| store.node == member.node).map(|store| store.site.as_str())
    }
}

/// The replicas that are to vote.
fn wanted(view: &View, limits: &Limits) -> BTreeSet<ReplicaId> {
    let mut stores: Vec<&Store> = view.stores.iter().filter(|store| store.state == StoreState::Active).collect();
    let votes = |store: &Store| view.members.iter().any(|member| member.replica == store.replica && member.voter);
    stores.retain(|store| store.has_room || votes(store));
    let at_site = |store: &&Store| limits.sites.contains(&store.site);
    if stores.iter().copied().filter(at_site).count() >= VOTERS_MIN {
        stores.retain(at_site);
    }
    let is_fast = |store: &&Store| !limits.narrow.contains(&store.node);
    if stores.iter().copied().filter(is_fast).filter(|store| preference(view, store) <= SILENT).count() >= VOTERS_MIN {
        stores.retain(|store| is_fast(store) || votes(store));
    }
    let mut sites: BTreeMap<&str, usize> = BTreeMap::new();
    stores.iter().for_each(|store| *sites.entry(&store.site).or_default() += 1);
    let (count, per_site) = voters(&sites.values().copied().collect::<Vec<_>>());
    let (count, per_site) = match limits.voters_max {
        most if count <= most => (count, per_site),
        most if sites.len() < 3 => (most, most),
        most => (most, most / 2),
    };
    stores.sort_by_key(|store| (preference(view, store), &store.node));
    // At least one voter in the home site must be able to lead.
    let at_home = |store: &&Store| Some(&store.site) == view.home.as_ref() && preference(view, store) < SILENT;
    if let Some(first) = stores.iter().position(at_home) {
        stores[..=first].rotate_right(1);
    }
    let (mut wanted, mut taken) = (BTreeSet::new(), BTreeMap::<&str, usize>::new());
    for store in stores {
        let taken = taken.entry(&store.site).or_default();
        if wanted.len() < count && *taken < per_site {
            *taken += 1;
            wanted.insert(store.replica);
        }
    }
    wanted
}

/// From this value on, a store is silent.
const SILENT: u8 = 2;

/// The order in which stores become voters: reachable voters, reachable learners, unknown ones, voters and then
/// learners that were silent for too long.
fn preference(view: &View, store: &Store) -> u8 {
    match view.members.iter().find(|member| member.replica == store.replica) {
        Some(member) if member.silent >= view.gone_after => SILENT + 2 - u8::from(member.voter),
        Some(member) if member.voter => 0,
        Some(member) if member.is_alive() => 1,
        Some(_) | None => SILENT,
    }
}

/// The number of voters, and the most of one site, given the number of stores in each site.
fn voters(sites: &[usize]) -> (usize, usize) {
    let stores: usize = sites.iter().sum();
    if sites.len() < 3 {
        let most = stores.min(VOTERS_MAX);
        let count = if most > 2 && most.is_multiple_of(2) { most - 1 } else { most };
        return (count, count);
    }
    // The largest odd number that leaves each site without a majority.
    let fits = |count: &usize| sites.iter().map(|stores| (*stores).min(count / 2)).sum::<usize>() >= *count;
    let count = [VOTERS_MAX, 3].into_iter().find(fits).unwrap_or(1);
    (count, count / 2)
}

#[cfg(test)]
mod tests;
