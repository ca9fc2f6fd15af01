//! Changes a group's members and its leader. Only the leader does this.
//!
//! A replica is added as a learner, catches up, and is then promoted; a voter is removed at once. No change is made
//! while a reachable voter is missing blobs: the group would rely on content that it may not have. A learner that is
//! missing blobs only prevents its own promotion. So does an unreachable member, which may be the one to be removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use openraft::{
    ChangeMembers, Instant, RaftMetrics, TryAsRef,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, RaftError as OpenraftError},
};
use securanet_model::{Freshness, ReplicaId, StoreError};
use tokio::time::timeout;

use crate::{
    MemberStatus,
    gate::Holders,
    group::{Group, not_leader},
    leader::Leader,
    placement::NEAR_ENTRIES,
    types::{Member, TypeConfig},
};

/// A member that does not report its state within this time counts as unreachable.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that has not responded at all yet gets this long before it counts as lagging.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// A membership change that takes longer has no quorum; it may still happen later.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// A leadership transfer takes one round trip and an election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MemberState {
    /// Whether it is missing blobs that its state names.
    pub(crate) is_missing_blobs: bool,
}

impl Group {
    /// Adds a learner: a replica that receives all entries and has no vote.
    pub(crate) async fn add_learner(&self, replica: ReplicaId, node: &str) -> Result<(), StoreError> {
        let members = self.members();
        if let Some(known) = members.get(&replica.get()) {
            return if known.node == node {
                Ok(())
            } else {
                Err(self.refuse(format!("replica {replica} is on node {:?}", known.node)))
            };
        }
        if let Some((other, _)) = members.iter().find(|(_, member)| member.node == node) {
            return Err(self.refuse(format!("node {node:?} already has replica {other}")));
        }
        // Its requests would be refused, and a member that never responds looks like a failed one.
        self.check_not_removed(replica.get()).map_err(|why| self.refuse(why))?;
        self.check_complete(None).await?;
        let node = Member { node: node.to_owned() };
        self.changed(self.raft.add_learner(replica.get(), node, false)).await
    }

    /// Promotes a learner to a voter.
    pub(crate) async fn promote(&self, replica: ReplicaId) -> Result<(), StoreError> {
        self.check_caught_up(replica)?;
        self.check_complete(Some(replica)).await?;
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([replica.get()]));
        // This also completes a change that a failed leader left unfinished: the voter that it was removing stays, as
        // it may be this one.
        self.changed(self.raft.change_membership(change, true)).await
    }

    /// Removes a replica from the group.
    pub(crate) async fn remove(&self, replica: ReplicaId) -> Result<(), StoreError> {
        if !self.members().contains_key(&replica.get()) {
            return Ok(());
        }
        let voters = self.voters();
        if voters.contains(&replica.get()) {
            self.check_can_spare(replica, &voters).await?;
            let change = ChangeMembers::RemoveVoters(BTreeSet::from([replica.get()]));
            return self.changed(self.raft.change_membership(change, false)).await;
        }
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([replica.get()]));
        self.changed(self.raft.change_membership(change, false)).await
    }

    /// Demotes a voter to a learner, which still receives all entries.
    pub(crate) async fn demote(&self, replica: ReplicaId) -> Result<(), StoreError> {
        let voters = self.voters();
        if !voters.contains(&replica.get()) {
            return match self.members().contains_key(&replica.get()) {
                true => Ok(()),
                false => Err(self.refuse(format!("replica {replica} is not a member"))),
            };
        }
        self.check_can_spare(replica, &voters).await?;
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([replica.get()]));
        self.changed(self.raft.change_membership(change, true)).await
    }

    /// Checks that the group keeps a voter without this one, and that the other voters have all blobs.
    async fn check_can_spare(&self, replica: ReplicaId, voters: &BTreeSet<u64>) -> Result<(), StoreError> {
        if voters.len() == 1 {
            return Err(self.refuse(format!("replica {replica} is the only voter")));
        }
        self.check_complete_without(replica).await
    }

    /// Transfers leadership to another voter, and waits until it leads.
    pub(crate) async fn transfer_leadership(&self, replica: ReplicaId) -> Result<(), StoreError> {
        if !self.raft.is_leader() {
            return Err(self.not_leading());
        }
        if replica.get() == self.replica_id() {
            return Ok(());
        }
        if !self.voters().contains(&replica.get()) {
            return Err(self.refuse(format!("replica {replica} is not a voter")));
        }
        // The last node of a new group may not have responded yet.
        let answered = |metrics: &RaftMetrics<TypeConfig>| {
            metrics.replication.as_ref().is_none_or(|matched| matched.get(&replica.get()).is_none_or(Option::is_some))
        };
        drop(self.raft.wait(Some(FIRST_ANSWER_TIMEOUT)).metrics(answered, "it has answered").await);
        self.check_caught_up(replica)?;
        self.check_clock(replica)?;
        // An unreachable voter could not lead either; writes would wait for an election.
        match self.request_state(replica.get()).await {
            Ok(MemberState { is_missing_blobs: false }) => {}
            Ok(MemberState { is_missing_blobs: true }) => {
                return Err(self.refuse(format!("replica {replica} is still missing blobs")));
            }
            Err(why) => return Err(self.refuse(format!("replica {replica} is unreachable: {why}"))),
        }
        let triggered = self.raft.trigger().transfer_leader(replica.get()).await;
        triggered.map_err(|error| self.refuse(error.to_string()))?;
        let wait = self.raft.wait(Some(TRANSFER_TIMEOUT));
        let leads = wait.metrics(|metrics| metrics.current_leader == Some(replica.get()), "the other one leads").await;
        leads.map(drop).map_err(|_| self.refuse(format!("replica {replica} did not take over leadership in time")))
    }

    /// Transfers leadership to any voter that accepts it, the one with the most entries first; returns false if this
    /// replica still leads. Does nothing if it does not lead.
    pub(crate) async fn resign(&self) -> bool {
        if !self.raft.is_leader() {
            return true;
        }
        let matched = self.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
        let mut others: Vec<u64> = self.voters().into_iter().filter(|voter| *voter != self.replica_id()).collect();
        others.sort_by_key(|voter| std::cmp::Reverse(matched.get(voter).copied().flatten().map(|id| id.index)));
        for other in others {
            match self.transfer_leadership(ReplicaId::new(other)).await {
                Ok(()) => return true,
                Err(error) => {
                    tracing::info!(group = %self.id(), %error, "leadership transfer failed, trying the next voter")
                }
            }
        }
        !self.raft.is_leader()
    }

    /// Updates the name of this replica's node in the membership: a single node may be renamed when it becomes the
    /// first of a cluster. As there is no other member, this cannot split the group.
    pub(crate) async fn name_own_node(&self) -> Result<(), StoreError> {
        let own = self.network().node();
        let members = self.members();
        if members.len() != 1 || members.get(&self.replica_id()).is_none_or(|member| member.node == own) {
            return Ok(());
        }
        let named = BTreeMap::from([(self.replica_id(), Member { node: own.to_owned() })]);
        self.changed(self.raft.change_membership(ChangeMembers::SetNodes(named), false)).await
    }

    /// Returns an error when this replica does not lead, as far as it knows.
    pub(crate) fn check_leads(&self) -> Result<(), StoreError> {
        if self.raft.is_leader() { Ok(()) } else { Err(self.not_leading()) }
    }

    /// The members. Only the leader knows their progress, silence and clocks.
    pub(crate) fn member_statuses(&self, metrics: &RaftMetrics<TypeConfig>) -> Vec<MemberStatus> {
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let off = if metrics.state.is_leader() { self.clocks_off(metrics) } else { BTreeMap::new() };
        let silent = |replica: u64| {
            let answered = metrics.heartbeat.as_ref()?.get(&replica).copied().flatten();
            if replica == self.replica_id() {
                return Some(Duration::ZERO);
            }
            // A new leader has had no response yet, though a majority has voted for it.
            Some(answered.map_or(Duration::MAX, |answered| answered.elapsed()).min(self.leading_for()))
        };
        let member = |(&replica, member): (&u64, &Member)| MemberStatus {
            replica,
            node: member.node.clone(),
            voter: voters.contains(&replica),
            leader: metrics.current_leader == Some(replica),
            matched: match &metrics.replication {
                Some(_) if replica == self.replica_id() => metrics.last_log_index,
                replication => replication.as_ref().and_then(|matched| Some(matched.get(&replica)?.as_ref()?.index)),
            },
            silent_millis: silent(replica).map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
            clock_off_millis: off.get(&replica).copied(),
        };
        metrics.membership_config.nodes().map(member).collect()
    }

    /// Whether the members are missing blobs that their states name; none for an unreachable one.
    pub(crate) async fn member_states(&self) -> Result<BTreeMap<u64, Option<bool>>, StoreError> {
        self.check_leads()?;
        let request_state = |replica| async move {
            let own = replica == self.replica_id();
            let missing_blobs = if own {
                Some(self.replica.is_missing_blobs())
            } else {
                self.request_state(replica).await.ok().map(|state| state.is_missing_blobs)
            };
            (replica, missing_blobs)
        };
        Ok(join_all(self.members().into_keys().map(request_state)).await.into_iter().collect())
    }

    /// The members, once a majority has confirmed this leader and their last change is committed.
    pub(crate) async fn committed_members(&self) -> Result<BTreeSet<u64>, StoreError> {
        let term = self.status().term;
        self.check_leads()?;
        self.catch_up(Freshness::Now).await?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if !metrics.state.is_leader() || metrics.current_term != term {
            return Err(StoreError::NotLeader { leader: None });
        }
        let changed = metrics.membership_config.log_id().as_ref().map(|id| id.index);
        if changed > metrics.last_applied.as_ref().map(|id| id.index) {
            return Err(self.refuse("its last change is not committed yet".to_owned()));
        }
        Ok(metrics.membership_config.nodes().map(|(id, _)| *id).collect())
    }

    pub(crate) fn members(&self) -> BTreeMap<u64, Member> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().map(|(id, member)| (*id, member.clone())).collect()
    }

    /// The member on a node, as a possible leader.
    pub(crate) fn member_on(&self, node: &str) -> Option<Leader> {
        let mut members = self.members().into_iter();
        let (replica, member) = members.find(|(_, member)| member.node == node)?;
        Some(Leader { replica, node: member.node })
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    /// The nodes that may have a blob: `first`, then the leader, then the others.
    pub(crate) fn holders(&self, first: Option<&str>) -> Holders {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        let mut others: Vec<_> = self.members().into_iter().filter(|(id, _)| *id != self.replica_id()).collect();
        others.sort_by_key(|(id, _)| Some(*id) != leader);
        let others = others.into_iter().map(|(_, member)| member.node).filter(|node| Some(node.as_str()) != first);
        let nodes = first.map(str::to_owned).into_iter().chain(others).collect();
        Holders::new(self.network().node(), nodes, |node| self.gate.distance(node))
    }

    /// Checks that a replica has nearly all entries.
    fn check_caught_up(&self, replica: ReplicaId) -> Result<(), StoreError> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return Err(self.not_leading()) };
        let Some(matched) = replication.get(&replica.get()) else {
            return Err(self.refuse(format!("replica {replica} is not a member")));
        };
        let last = metrics.last_log_index.unwrap_or_default();
        match matched.map(|id| id.index) {
            Some(matched) if matched + NEAR_ENTRIES >= last => Ok(()),
            matched => {
                let matched = matched.map_or("nothing".to_owned(), |index| index.to_string());
                Err(self.refuse(format!("replica {replica} is still catching up: entry {matched} of {last}")))
            }
        }
    }

    async fn check_complete_without(&self, leaving: ReplicaId) -> Result<(), StoreError> {
        self.check(None, Some(leaving)).await
    }

    async fn check_complete(&self, must_answer: Option<ReplicaId>) -> Result<(), StoreError> {
        self.check(must_answer, None).await
    }

    /// Returns an error when a voter is missing blobs, or when `must_answer` is missing blobs or does not respond.
    async fn check(&self, must_answer: Option<ReplicaId>, leaving: Option<ReplicaId>) -> Result<(), StoreError> {
        if !self.raft.is_leader() {
            return Err(self.not_leading());
        }
        let mut others = self.voters();
        others.extend(must_answer.map(ReplicaId::get));
        let others =
            others.into_iter().filter(|id| *id != self.replica_id() && Some(*id) != leaving.map(ReplicaId::get));
        let asked = join_all(others.map(|id| async move { (id, self.request_state(id).await) })).await;
        if self.replica.is_missing_blobs() {
            return Err(self.refuse("the leader is still missing blobs".to_owned()));
        }
        for (id, state) in asked {
            match state {
                Ok(MemberState { is_missing_blobs: true }) => {
                    return Err(self.refuse(format!("replica {id} is still missing blobs")));
                }
                Err(why) if must_answer.is_some_and(|must| must.get() == id) => {
                    return Err(self.refuse(format!("replica {id} is unreachable: {why}")));
                }
                Ok(MemberState { is_missing_blobs: false }) | Err(_) => {}
            }
        }
        Ok(())
    }

    async fn request_state(&self, replica: u64) -> Result<MemberState, String> {
        let member = self.members().remove(&replica).ok_or("it is not a member")?;
        let asked = timeout(ASK_TIMEOUT, self.network().member_state(&member.node, self.id(), replica)).await;
        asked.unwrap_or_else(|_| Err(format!("no reply within {} s", ASK_TIMEOUT.as_secs())))
    }

    async fn changed<T>(
        &self,
        change: impl Future<Output = Result<T, OpenraftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
    ) -> Result<(), StoreError> {
        match timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(OpenraftError::APIError(error))) => Err(match error.try_as_ref() {
                Some(forward) => not_leader(forward),
                None => self.refuse(error.to_string()),
            }),
            Ok(Err(error @ OpenraftError::Fatal(_))) => Err(self.refuse(error.to_string())),
            Err(_) => Err(self.refuse(format!("no majority within {} s", CHANGE_TIMEOUT.as_secs()))),
        }
    }

    pub(crate) fn not_leading(&self) -> StoreError {
        // Never this replica: one that is about to lead, or has just stopped leading, must not redirect requests to
        // itself.
        let leader = Leader::of(&self.raft).filter(|leader| leader.replica != self.replica_id());
        StoreError::NotLeader { leader: leader.map(|leader| leader.node) }
    }

    pub(crate) fn refuse(&self, why: String) -> StoreError {
        StoreError::Unavailable(format!("membership of group {} not changed: {why}", self.id()))
    }
}
