//! Makes restored states the first replicas of a new cluster, while the node is stopped.
//!
//! Each group gets one voter, and a log whose only entry is applied and purged. So a store that joins later cannot be
//! served from the log, which lacks the restored rows, and gets a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use securanet_engine::Space;
use securanet_kv::{Direction, Durability, WriteBatch};
use securanet_model::{
    GroupId, ReplicaId,
    placement::{PlacementName, RESTORED_REPLICA},
    record,
};

use crate::{
    RaftError, Stores,
    format::{self, IdentityRow, LogIdRow, MarkerRow, MembershipRow, VoteRow},
    state::row,
    types::{LogId, Member, Membership, Vote},
};

/// Makes `replica` on `node` the only voter of the directory group and of the shards, whose rows are in generation 0 of
/// the state. State and log are durable when it returns.
///
/// # Errors
/// Disk errors; [`RaftError::Settings`] if the log has been used.
pub fn adopt(stores: &Stores, shards: u32, replica: ReplicaId, node: &str) -> Result<(), RaftError> {
    let groups: Vec<_> = (0..=shards).map(|group| (GroupId::new(group), None)).collect();
    adopt_groups(stores, &groups, replica, node)
}

/// Like [`adopt`] for shards whose replicas the layout lists, with the id [`RESTORED_REPLICA`]. Either all or none of
/// them become replicas.
///
/// # Errors
/// Those of [`adopt`].
pub fn adopt_listed(stores: &Stores, shards: &[(GroupId, PlacementName)], node: &str) -> Result<(), RaftError> {
    let groups: Vec<_> = shards.iter().map(|(group, placement)| (*group, Some(placement.clone()))).collect();
    adopt_groups(stores, &groups, RESTORED_REPLICA, node)
}

/// Whether a stopped store has a replica of the group.
///
/// # Errors
/// Disk errors.
pub fn has_replica(stores: &Stores, group: GroupId) -> Result<bool, RaftError> {
    Ok(stores.log.get(&format::identity_key(group))?.is_some())
}

/// Deletes the rows that an interrupted restore has left of a group; a replica stays.
///
/// # Errors
/// Disk errors.
pub fn discard(stores: &Stores, group: GroupId) -> Result<(), RaftError> {
    let range = format::group_range(group);
    if !has_replica(stores, group)? && !stores.state.scan(&range, Direction::Forward, 1)?.is_empty() {
        let mut batch = WriteBatch::new();
        batch.delete_range(range);
        stores.state.write(batch, Durability::Volatile)?;
        stores.state.flush()?;
    }
    Ok(())
}

/// The space of the directory group's rows in a stopped store.
///
/// # Errors
/// Disk errors and damaged rows.
pub fn directory_space(stores: &Stores) -> Result<Space, RaftError> {
    let group = GroupId::DIRECTORY;
    let generation = row(&*stores.state, group, "generation", &format::generation_key(group))?.unwrap_or(0);
    Ok(Space { group, generation })
}

fn adopt_groups(
    stores: &Stores,
    groups: &[(GroupId, Option<PlacementName>)],
    replica: ReplicaId,
    node: &str,
) -> Result<(), RaftError> {
    if groups.is_empty() {
        return Ok(());
    }
    let replica = replica.get();
    let mut vote = Vote::new(1, replica);
    vote.committed = true;
    let last = LogId::new(vote.leader_id, 1);
    let members = BTreeMap::from([(replica, Member { node: node.to_owned() })]);
    let members = openraft::Membership::new(vec![BTreeSet::from([replica])], members);
    let members = members.map_err(|error| RaftError::Settings(error.to_string()))?;
    let membership = Membership::new(Some(last), members);
    let mut state = WriteBatch::new();
    let mut log = WriteBatch::new();
    for (group, placement) in groups.iter().cloned() {
        if has_replica(stores, group)? {
            return Err(RaftError::Settings(format!("this node has a replica of group {group} already")));
        }
        state.put(format::applied_key(group), record::encode(&LogIdRow::from(last)));
        state.put(format::membership_key(group), record::encode(&MembershipRow::from(&membership)));
        log.put(format::identity_key(group), record::encode(&IdentityRow { replica }));
        if placement.is_some() {
            log.put(format::marker_key(group), record::encode(&MarkerRow { placement, is_founder: true }));
        }
        log.put(format::vote_key(group), record::encode(&VoteRow::from(&vote)));
        log.put(format::purged_key(group), record::encode(&LogIdRow::from(last)));
    }
    stores.state.write(state, Durability::Volatile)?;
    stores.state.flush()?;
    Ok(stores.log.write(log, Durability::Synced)?)
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use securanet_model::{UnixMillis, level::Level};

    use super::*;
    use crate::{Groups, Settings, recover::survey};

    #[tokio::test(flavor = "multi_thread")]
    async fn adopted_groups_elect_their_only_voter_and_commit() {
        let stores = Stores::in_memory();
        adopt(&stores, 2, ReplicaId::new(1), "a").unwrap();
        assert!(adopt(&stores, 2, ReplicaId::new(1), "a").is_err(), "a used log is never replaced");
        let replicas = survey(&stores, (0..=2).map(GroupId::new)).unwrap();
        assert_eq!(replicas.len(), 3);
        assert!(replicas.iter().all(|replica| replica.voters() == BTreeSet::from(["a"]) && replica.applied == Some(1)));

        let settings = Settings::alone("a", 2, Arc::new(|| UnixMillis::new(1_700_000_000_000)));
        let groups = Groups::open(settings, &stores).await.unwrap();
        tokio::time::timeout(Duration::from_secs(60), groups.ready()).await.unwrap();
        assert_eq!(groups.raise_levels(Level::NEWEST).await.unwrap(), 3);
        groups.shutdown().await.unwrap();
    }
}
