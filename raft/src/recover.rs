//! Recovers groups from one replica, while the node is stopped.
//!
//! When a majority of a group's voters is lost for good, the rest has to continue from the data of one replica.
//! [`survey`] reads how far a replica got, and [`recover`] makes it the only voter: one synced write gives all chosen
//! groups a vote of a new term, a new membership, the commands that follow from the operator's consent, and a fence
//! against the removed replicas. At the next start the replica elects itself and commits the entries in its log; the
//! other remaining replicas are learners and follow it.
//!
//! Log entries after the last applied one are kept: they may have been acknowledged. A removed replica may return with
//! a longer log and a greater term: the fence refuses its requests in any case.
//!
//! A replica whose log has lost synced writes must not vote: it may have forgotten votes and acknowledged entries. If
//! no other replica has the data, it is recovered in the same way, which accepts the loss.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use openraft::{EntryPayload, entry::RaftEntry};
use securanet_engine::Space;
use securanet_kv::{Direction, Durability, KeyValue, WriteBatch};
use securanet_model::{
    AccountId, Command, Execute, GroupId, ReplicaId, RequestId, UnixMillis,
    level::Level,
    placement::SHARDS_MAX,
    record,
    report::LogPosition,
    request::{Proposal, Recover},
};

use crate::{
    RaftError, Stores,
    format::{self, FenceRow, IdentityRow, LogIdRow, MarkerRow, MembershipRow, VoteRow},
    log::{groups_with_rows, has_tombstone},
    runtime,
    state::row,
    types::{Entry, LogId, Member, Membership, Proposed, Vote},
};

/// Accounts whose mailboxes get new UIDVALIDITYs in one entry.
const ACCOUNTS_PER_ENTRY: usize = 200;
/// The requests' deadline, relative to their own stamp.
const DEADLINE_MILLIS: u64 = 60_000;

/// The content of a replica, as read from its disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaSummary {
    /// The group.
    pub group: GroupId,
    /// The replica.
    pub replica: ReplicaId,
    /// The members of the last membership in its log: replica, node, whether it votes.
    pub members: Vec<(ReplicaId, String, bool)>,
    /// Its last entry; none for a replica that never received any.
    pub last: Option<LogPosition>,
    /// The last applied entry.
    pub applied: Option<u64>,
    /// The time of the last entry with a time stamp, by its leader's clock.
    pub last_heard: Option<UnixMillis>,
    /// Whether it is missing blobs that its state names.
    pub is_missing_blobs: bool,
    /// Whether the store's log has lost synced writes, perhaps of this replica: it must not vote any more.
    pub has_lost_writes: bool,
}

impl ReplicaSummary {
    /// The nodes that vote.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<&str> {
        self.members.iter().filter(|(_, _, votes)| *votes).map(|(_, node, _)| node.as_str()).collect()
    }

    /// Entries that are not applied yet: all of them will be, committed or not.
    #[must_use]
    pub fn unapplied(&self) -> u64 {
        self.last.map_or(0, |last| last.index.saturating_sub(self.applied.unwrap_or_default()))
    }
}

/// The operator's consent for one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consent {
    /// The group.
    pub group: GroupId,
    /// The nodes that are removed; all other members stay, at first as learners.
    pub lost: BTreeSet<String>,
    /// Whether no remaining member may have the blobs that this replica is missing: they are lost, and it no longer
    /// waits for them.
    pub accept_lost_blobs: bool,
}

/// The groups of which this node has a replica, ascending. One whose deletion has begun does not count.
///
/// # Errors
/// Disk errors and damaged rows.
pub fn groups_on_disk(stores: &Stores) -> Result<Vec<GroupId>, RaftError> {
    // The log may have lost all rows of a group.
    let mut groups: BTreeSet<GroupId> = groups_with_rows(&*stores.state)?.into_iter().collect();
    groups.extend(groups_with_rows(&*stores.log)?);
    Ok(survey(stores, groups)?.into_iter().map(|replica| replica.group).collect())
}

/// Reads the replicas of these groups.
///
/// # Errors
/// Disk errors and damaged rows.
pub fn survey(stores: &Stores, groups: impl IntoIterator<Item = GroupId>) -> Result<Vec<ReplicaSummary>, RaftError> {
    groups
        .into_iter()
        .filter_map(|group| OnDisk::read(stores, group).transpose())
        .map(|read| Ok(read?.holding()))
        .collect()
}

/// Makes this node's replicas the only voters of these groups, in one durable write. `shards`: the number of the
/// cluster's first shards. If it fails, nothing is written. If the log has lost synced writes, this accepts the loss.
///
/// # Errors
/// Those of [`survey`]; [`RaftError::Settings`] for a group without a replica on this node, and for one that is omitted
/// although the log has lost synced writes.
pub fn recover(stores: &Stores, consents: &[Consent], shards: u32, now: UnixMillis) -> Result<(), RaftError> {
    if stores.lost_writes().is_some() {
        let is_left = |group: &GroupId| consents.iter().all(|consent| consent.group != *group);
        let left = survey(stores, groups_on_disk(stores)?.into_iter().filter(is_left))?;
        // A group without members has no entries.
        if let Some(left) = left.iter().find(|group| !group.members.is_empty()) {
            let message = format!("the log has lost synced writes: group {} must be recovered, too", left.group);
            return Err(RaftError::Settings(message));
        }
    }
    let mut log = WriteBatch::new();
    let mut state = WriteBatch::new();
    for consent in consents {
        let on_disk = OnDisk::read(stores, consent.group)?;
        let nothing = || RaftError::Settings(format!("this node has no replica of group {}", consent.group));
        on_disk.ok_or_else(nothing)?.recover(stores, consent, shards, now, &mut log)?;
        if consent.accept_lost_blobs {
            state.delete(format::missing_blobs_key(consent.group));
        }
    }
    if !state.is_empty() {
        // Before the log: a replica that is marked as missing blobs forever would prevent all membership changes.
        stores.state.write(state, Durability::Volatile)?;
        stores.state.flush()?;
    }
    Ok(stores.log.write(log, Durability::Synced)?)
}

/// A replica, as its rows describe it.
struct OnDisk {
    group: GroupId,
    replica: u64,
    vote: Option<Vote>,
    last: Option<LogId>,
    applied: Option<LogId>,
    membership: Membership,
    clock: Option<UnixMillis>,
    /// The level after all entries of its log.
    level: Level,
    fenced: BTreeSet<u64>,
    space: Space,
    is_missing_blobs: bool,
    has_lost_writes: bool,
    /// Whether the log ends before the last applied entry: a snapshot was installed, and the log not yet purged up to
    /// it.
    log_ends_early: bool,
}

impl OnDisk {
    /// None if this node has no replica of the group.
    fn read(stores: &Stores, group: GroupId) -> Result<Option<Self>, RaftError> {
        let log = &*stores.log;
        let state = &*stores.state;
        let identity = row::<IdentityRow>(log, group, "identity", &format::identity_key(group))?;
        let vote = row::<VoteRow>(log, group, "vote", &format::vote_key(group))?.map(Vote::from);
        let purged = row::<LogIdRow>(log, group, "purged", &format::purged_key(group))?.map(LogId::from);
        let applied = row::<LogIdRow>(state, group, "applied", &format::applied_key(group))?.map(LogId::from);
        let membership = row::<MembershipRow>(state, group, "membership", &format::membership_key(group))?;
        let membership = membership.map_or_else(|| Ok(Membership::default()), MembershipRow::membership);
        let membership = membership.map_err(|error| RaftError::Row { group, row: "membership", error })?;
        let has_lost_writes = stores.lost_writes().is_some();
        // The log may have lost all its writes. Then the state tells which replica this is, if there is only one.
        let only_voter = || membership.voter_ids().next().filter(|_| membership.voter_ids().count() == 1);
        let replica = identity.map(|row| row.replica).or_else(|| only_voter().filter(|_| has_lost_writes));
        let Some(replica) = replica else { return Ok(None) };
        if has_tombstone(log, group, replica)? {
            return Ok(None);
        }
        let generation = row(state, group, "generation", &format::generation_key(group))?.unwrap_or(0);
        let is_missing_blobs: Option<u32> = row(state, group, "is_missing_blobs", &format::missing_blobs_key(group))?;
        let fence: Option<FenceRow> = row(log, group, "fence", &format::fence_key(group))?;
        let space = Space { group, generation };
        let clock = securanet_engine::clock(&*state.snapshot(), space);
        let level = securanet_engine::level(&*state.snapshot(), space);
        let log_has = |id: LogId| Ok::<_, RaftError>(log.get(&format::entry_key(group, id.index))?.is_some());
        let log_ends_early = match applied {
            Some(applied) => purged < Some(applied) && !log_has(applied)?,
            None => false,
        };
        let mut read = Self {
            group,
            replica,
            vote,
            last: purged.max(applied),
            applied,
            membership,
            clock: clock.map_err(|error| RaftError::Engine { group, error })?,
            level: level.map_err(|error| RaftError::Engine { group, error })?,
            fenced: fence.map(|fence| fence.replicas).unwrap_or_default(),
            space,
            is_missing_blobs: is_missing_blobs == Some(generation),
            has_lost_writes,
            log_ends_early,
        };
        read.read_tail(log)?;
        Ok(Some(read))
    }

    /// Reads the log entries after the last applied one.
    fn read_tail(&mut self, log: &dyn KeyValue) -> Result<(), RaftError> {
        let group = self.group;
        let from = self.last.map_or(0, |last| last.index + 1);
        let mut failure = None;
        log.visit(&format::entry_range(group, from, None), Direction::Forward, &mut |_, value| {
            match format::decode_entry(value).and_then(|entry| self.follow(&entry)) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failure = Some(RaftError::Row { group, row: "entry", error });
                    ControlFlow::Break(())
                }
            }
        })?;
        failure.map_or(Ok(()), Err)
    }

    fn follow(&mut self, entry: &Entry) -> Result<(), record::RecordError> {
        let id = entry.log_id();
        self.last = Some(id);
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(proposed) => {
                let proposal = proposed.proposal()?;
                self.clock = self.clock.max(Some(proposal.stamp));
                for command in proposal.requests.iter().flat_map(|request| &request.commands) {
                    if let Command::RaiseLevel(level) = command {
                        self.level = self.level.max(*level);
                    }
                }
            }
            EntryPayload::Membership(members) => self.membership = Membership::new(Some(id), members.clone()),
        }
        Ok(())
    }

    fn holding(&self) -> ReplicaSummary {
        let voters: BTreeSet<u64> = self.membership.voter_ids().collect();
        let member = |(id, member): (&u64, &Member)| (ReplicaId::new(*id), member.node.clone(), voters.contains(id));
        ReplicaSummary {
            group: self.group,
            replica: ReplicaId::new(self.replica),
            members: self.membership.nodes().map(member).collect(),
            last: self.last.map(|id| LogPosition { term: id.leader_id.term, index: id.index }),
            applied: self.applied.map(|id| id.index),
            last_heard: self.clock,
            is_missing_blobs: self.is_missing_blobs,
            has_lost_writes: self.has_lost_writes,
        }
    }

    fn recover(
        &self,
        stores: &Stores,
        consent: &Consent,
        shards: u32,
        now: UnixMillis,
        batch: &mut WriteBatch,
    ) -> Result<(), RaftError> {
        let group = self.group;
        let is_lost = |member: &Member| consent.lost.contains(&member.node);
        let staying: BTreeMap<u64, Member> =
            self.membership.nodes().map(|(id, member)| (*id, member.clone())).collect();
        let fenced = staying.iter().filter(|(_, member)| is_lost(member)).map(|(id, _)| *id);
        let fenced: BTreeSet<u64> = self.fenced.iter().copied().chain(fenced).collect();
        let staying: BTreeMap<u64, Member> = staying.into_iter().filter(|(_, member)| !is_lost(member)).collect();
        if fenced.contains(&self.replica) || !staying.contains_key(&self.replica) {
            return Err(RaftError::Settings(format!(
                "group {group}: this node's replica {} is not a member",
                self.replica
            )));
        }
        if let Some(applied) = self.applied.filter(|_| self.log_ends_early) {
            batch.put(format::purged_key(group), record::encode(&LogIdRow::from(applied)));
            batch.delete_range(format::entry_range(group, 0, Some(applied.index + 1)));
        }
        // Greater than all terms that this replica knows. Removed replicas may have a greater one: the fence refuses
        // them.
        let heard = self.vote.map_or(0, |vote| vote.leader_id.term);
        let term = heard.max(self.last.map_or(0, |last| last.leader_id.term)) + 1;
        let mut vote = Vote::new(term, self.replica);
        vote.committed = true;
        if group.get() > shards && stores.log.get(&format::identity_key(group))?.is_none() {
            // The settings do not name this group, and its marker was lost with the log.
            batch.put(format::marker_key(group), record::encode(&MarkerRow { placement: None, is_founder: false }));
        }
        batch.put(format::identity_key(group), record::encode(&IdentityRow { replica: self.replica }));
        batch.put(format::vote_key(group), record::encode(&VoteRow::from(&vote)));
        batch.put(format::fence_key(group), record::encode(&FenceRow { replicas: fenced }));
        let members = openraft::Membership::new(vec![BTreeSet::from([self.replica])], staying);
        let members = members.map_err(|error| RaftError::Settings(error.to_string()))?;
        let stamp = self.clock.map_or(now, |clock| clock.max(now));
        let mut index = self.last.map_or(0, |last| last.index + 1);
        let mut append = |payload| {
            let entry = Entry::new(LogId::new(vote.leader_id, index), payload);
            batch.put(format::entry_key(group, index), format::encode_entry(&entry));
            index += 1;
        };
        append(EntryPayload::Membership(members));
        for command in self.commands(stores, consent)? {
            let request = RequestId::new(runtime::fresh_id());
            let deadline = stamp.plus_millis(DEADLINE_MILLIS);
            // A shard may have lost steps of moves: it serves no account until it is compared with the directory.
            let is_in_doubt = self.level >= Level::MOVES && matches!(command, Recover::Queues { .. });
            let mut commands = vec![self.at_level(command, stamp)];
            commands.extend(is_in_doubt.then_some(Command::Move(securanet_model::moves::MoveCommand::Doubt)));
            let request = Execute { group, request, deadline, commands };
            let proposal = Proposal { stamp, requests: vec![request] };
            let record = record::encode(&proposal).into();
            append(EntryPayload::Normal(Proposed::new(proposal, record)));
        }
        Ok(())
    }

    /// The command in the best form that all replicas of the group know.
    fn at_level(&self, command: Recover, stamp: UnixMillis) -> Command {
        if self.level >= Level::RECOVERY_BY_CLOCK {
            Command::RecoverByClock(self.clock.unwrap_or(stamp), command)
        } else {
            Command::Recover(command)
        }
    }

    /// The commands that the group has to apply. Accounts that exist only in later log entries are in one of the ranges
    /// too.
    fn commands(&self, stores: &Stores, consent: &Consent) -> Result<Vec<Recover>, RaftError> {
        if self.group == GroupId::DIRECTORY {
            let lost = consent.lost.iter().filter_map(|node| node.parse().ok()).collect();
            return Ok(vec![Recover::Directory { lost }]);
        }
        let view = stores.state.snapshot();
        // The lost entries may have delivered to shards that this node has never heard of.
        let mut commands = vec![Recover::Queues { shards: SHARDS_MAX }];
        let mut first = AccountId::new(0);
        loop {
            let page = securanet_engine::accounts(&*view, self.space, first, ACCOUNTS_PER_ENTRY);
            let page = page.map_err(|error| RaftError::Engine { group: self.group, error })?;
            let end = AccountId::new(u64::MAX);
            let last = page.last().copied().filter(|_| page.len() == ACCOUNTS_PER_ENTRY).unwrap_or(end);
            commands.push(Recover::Accounts { first, last });
            match last.get().checked_add(1) {
                Some(next) => first = AccountId::new(next),
                None => return Ok(commands),
            }
        }
    }
}
