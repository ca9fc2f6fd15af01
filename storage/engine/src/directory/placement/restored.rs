//! The layout of a restored cluster, and the record from which further machines restore their shards.

use securanet_model::{
    GroupId, NodeName, ReplicaId, UnixMillis,
    placement::{Layout, RESTORED_REPLICA, ReplicaState, ShardReplica, ShardState},
};
use serde::{Deserialize, Serialize};

use super::rows::{self, Kind};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

/// The replica id that the directory group gives to the first store.
const FIRST_STORE: ReplicaId = ReplicaId::new(1);

/// The backup from which a cluster is restored onto several machines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// The id of the old cluster, in hexadecimal.
    pub cluster: String,
    /// The restored time.
    pub time: UnixMillis,
    /// Objects that were stored at or after this time are not trusted.
    pub written_before: Option<UnixMillis>,
    /// When the first machine was restored.
    pub renewed: UnixMillis,
}

pub(crate) fn origin(view: &ReadView<'_>) -> Result<Option<Origin>, EngineError> {
    view.get_record(&rows::key(view, Kind::Origin))
}

/// Without an origin, it deletes that of an earlier restore.
pub(crate) fn set_origin(tx: &mut Tx<'_>, origin: Option<&Origin>) -> Result<(), EngineError> {
    let key = rows::key(&tx.view(), Kind::Origin);
    match origin {
        Some(origin) => tx.put_record(key, origin),
        None if tx.view().contains(&key)? => tx.delete(key),
        None => {}
    }
    Ok(())
}

pub(crate) fn layout(view: &ReadView<'_>) -> Result<Layout, EngineError> {
    rows::layout(view)?.ok_or_else(|| EngineError::Inconsistent("the directory has no cluster".to_owned()))
}

/// Lists the first store as the only one of each shard in use, except the `waiting` ones, which get no new accounts.
/// Shards that were being created begin again.
pub(crate) fn renew(tx: &mut Tx<'_>, node: Option<&NodeName>, waiting: &[GroupId]) -> Result<(), EngineError> {
    let before = layout(&tx.view())?;
    let mut after = before.clone();
    for shard in after.shards.iter_mut().filter(|shard| shard.replicas.is_some() && !shard.is_vacant()) {
        let mut replicas = Vec::new();
        if waiting.contains(&shard.group) {
            shard.state = ShardState::Full;
        } else if shard.state != ShardState::Creating {
            let unnamed = || EngineError::Inconsistent("placements with sites need a named store".to_owned());
            replicas.push(ShardReplica {
                id: RESTORED_REPLICA,
                node: node.ok_or_else(unnamed)?.clone(),
                store: FIRST_STORE,
                is_voter: true,
                state: ReplicaState::Member,
            });
        }
        shard.replicas = Some(replicas);
    }
    after.version += u64::from(after != before);
    rows::store(tx, &before, &after);
    Ok(())
}
