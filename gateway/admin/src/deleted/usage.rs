//! The size of deleted mail, for the status.

use futures::future::try_join_all;
use securanet_gateway::{
    model::{Freshness, GroupId, StoreError, level::Level, queries},
    store::client::StoreClient,
};
use serde::Serialize;
use utoipa::ToSchema;

/// Deleted mail and removed accounts that are not purged yet.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct DeletedUsage {
    /// Deleted messages, and the messages of removed accounts.
    messages: u64,
    /// Their size in bytes, before deduplication and compression.
    bytes: u64,
    /// Removed accounts.
    removed_accounts: u64,
}

impl DeletedUsage {
    /// The sum of all shards, from the nearest replicas; none while no shard retains deleted mail.
    pub(crate) async fn read(client: &StoreClient) -> Result<Option<Self>, StoreError> {
        let able = shards(client).await?.into_iter().filter(|shard| client.supports_deleted_mail(*shard));
        let reads: Vec<_> = able.map(|shard| client.read_group(shard, queries::retained(), Freshness::Any)).collect();
        let mut sum: Option<Self> = None;
        for retained in try_join_all(reads).await?.into_iter().flatten() {
            let sum = sum.get_or_insert_default();
            let all = retained.deleted.plus(retained.removed);
            sum.messages += all.messages;
            sum.bytes += all.bytes;
            sum.removed_accounts += retained.removed_accounts;
        }
        Ok(sum)
    }
}

/// The shards in use, as the nearest replica has them: the status must not need a majority.
async fn shards(client: &StoreClient) -> Result<Vec<GroupId>, StoreError> {
    if client.store().level(GroupId::DIRECTORY) >= Level::PLACEMENTS
        && let Some(layout) = client.read_as(queries::layout(None), Freshness::Any).await?
    {
        return Ok(layout.shards_in_use().map(|shard| shard.group).collect());
    }
    let first = client.read_as(queries::cluster(), Freshness::Any).await?.map_or(0, |cluster| cluster.shards);
    Ok((1..=first).map(GroupId::new).collect())
}
