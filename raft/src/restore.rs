//! Makes restored states the first replicas of a new cluster, while the node is stopped.
//!
//! Each group gets one voter, and a log whose only entry is applied and purged. So a store that joins later cannot be
//! served from the log, which lacks the restored rows, and gets a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use securanet_kv::{Durability, WriteBatch};
use securanet_model::{GroupId, ReplicaId, record};

use crate::{
    RaftError, Stores,
    format::{self, IdentityRow, LogIdRow, MembershipRow, VoteRow},
    types::{LogId, Member, Membership, Vote},
};

/// Makes `replica` on `node` the only voter of the directory group and of the shards, whose rows are in generation 0 of
/// the state. State and log are durable when it returns.
///
/// # Errors
/// Disk errors; [`RaftError::Settings`] if the log has been used.
pub fn adopt(stores: &Stores, shards: u32, replica: ReplicaId, node: &str) -> Result<(), RaftError> {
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
    for group in (0..=shards).map(GroupId::new) {
        if stores.log.get(&format::identity_key(group))?.is_some() {
            return Err(RaftError::Settings(format!("this node has a replica of group {group} already")));
        }
        state.put(format::applied_key(group), record::encode(&LogIdRow::from(last)));
        state.put(format::membership_key(group), record::encode(&MembershipRow::from(&membership)));
        log.put(format::identity_key(group), record::encode(&IdentityRow { replica }));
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
