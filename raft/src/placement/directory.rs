//! What the placement of replicas reads from the directory group, and how it commits commands.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use securanet_engine::Space;
use securanet_model::{
    Command, Execute, Freshness, GroupId, NodeName, Query, Reply, RequestId, StoreError,
    directory::{DirectoryCommand, DirectoryQuery, DirectoryReply},
    limits::COMMIT_TIMEOUT_MILLIS,
    nodes::{Node, NodeState},
    placement::{Layout, PlacementCommand},
    policy::{REPLACE_AFTER, Scope, seconds_of},
    queries::{self, TypedQuery},
};

use super::GONE_AFTER_MIN;
use crate::{Groups, RaftError, Stores, format, runtime, state::row};

/// The layout and the stores, as the directory group has them.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) layout: Arc<Layout>,
    /// Stores that a recovery removed count as removed, even before the directory group records it.
    pub(super) stores: Vec<Node>,
    /// The time after which a silent store is replaced.
    pub(super) gone_after: Duration,
}

impl Known {
    /// Reads them. The layout of `before` is used again if it has not changed.
    pub(super) async fn read(
        groups: &Groups,
        before: Option<&Self>,
        lost: &BTreeSet<NodeName>,
        freshness: Freshness,
    ) -> Result<Self, StoreError> {
        let before = before.map(|before| before.layout.clone());
        let layout = read(groups, queries::layout(before.as_ref().map(|layout| layout.version)), freshness).await?;
        let layout = layout.map(Arc::new).or(before);
        let layout = layout.ok_or_else(|| StoreError::Unavailable("the cluster is not created yet".to_owned()))?;
        // After the layout and from the same replica, so that they include all stores that it names.
        let mut stores = read(groups, queries::nodes(), Freshness::Any).await?;
        stores.retain(|node| node.replica.is_some());
        for store in stores.iter_mut().filter(|store| lost.contains(&store.facts.name)) {
            store.state = NodeState::Removed;
        }
        let seconds = policy(groups, REPLACE_AFTER, |value| seconds_of(value)?.first().copied()).await?;
        Ok(Self { layout, stores, gone_after: Duration::from_secs(seconds.into()).max(GONE_AFTER_MIN) })
    }
}

/// The layout in the flushed state of a stopped store; none if the cluster is not created there.
///
/// # Errors
/// Disk errors and damaged rows.
pub fn layout_on_disk(stores: &Stores) -> Result<Option<Layout>, RaftError> {
    let group = GroupId::DIRECTORY;
    let generation = row(&*stores.state, group, "generation", &format::generation_key(group))?.unwrap_or(0);
    let TypedQuery { query, unpack } = queries::layout(None);
    let answer =
        securanet_engine::answer(&*stores.state.snapshot(), Space { group, generation }, &Query::Directory(query));
    let answer = answer.map_err(|error| RaftError::Engine { group, error })?;
    unpack(answer).map_err(|error| RaftError::Settings(error.to_string()))
}

async fn read<T>(groups: &Groups, query: TypedQuery<DirectoryQuery, T>, freshness: Freshness) -> Result<T, StoreError> {
    let TypedQuery { query, unpack } = query;
    unpack(groups.query(GroupId::DIRECTORY, Query::Directory(query), freshness).await?.0)
}

/// A policy of the cluster, from the local replica.
pub(super) async fn policy<T>(groups: &Groups, key: &str, parse: fn(&str) -> Option<T>) -> Result<T, StoreError> {
    let value = read(groups, queries::policy(key, Scope::Cluster), Freshness::Any).await?;
    value.and_then(|(value, _)| parse(&value)).ok_or_else(|| StoreError::Internal(format!("policy {key} is not valid")))
}

/// Commits one command to a group.
pub(super) async fn execute(groups: &Groups, group: GroupId, command: Command) -> Result<Option<Reply>, StoreError> {
    let deadline = (groups.router().clock)().plus_millis(COMMIT_TIMEOUT_MILLIS);
    let request = Execute { group, request: RequestId::new(runtime::fresh_id()), deadline, commands: vec![command] };
    Ok(groups.execute(request).await?.0.pop())
}

/// Commits a change to the layout; a refusal is an error.
pub(super) async fn commit(groups: &Groups, command: PlacementCommand) -> Result<(), StoreError> {
    match execute(groups, GroupId::DIRECTORY, Command::Directory(DirectoryCommand::Placement(command))).await? {
        Some(Reply::Directory(DirectoryReply::Refused(refusal))) => {
            Err(StoreError::Unavailable(format!("refused by the directory group: {refusal}")))
        }
        Some(Reply::Directory(_)) => Ok(()),
        other => Err(StoreError::Internal(format!("unexpected reply of the directory group: {other:?}"))),
    }
}
