//! Reads what the decisions about residency need from the directory group.

use securanet_model::{
    Address, GroupId, StoreError,
    policy::{ACCOUNT_PLACEMENT, Scope},
    queries,
    screening::GROUP,
};

use crate::store::client::StoreClient;

impl StoreClient {
    /// The shards that may have accounts or queued mail, ascending.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn shards_in_use(&self) -> Result<Vec<GroupId>, StoreError> {
        Ok(self.layout().await?.shards_in_use().map(|shard| shard.group).collect())
    }

    /// The shards that may have quarantined messages and records, ascending.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn quarantines(&self) -> Result<Vec<GroupId>, StoreError> {
        Ok(super::quarantines(&*self.layout().await?))
    }

    /// The shard that quarantines a message whose local sender and recipients are in these shards.
    ///
    /// # Errors
    /// [`StoreError`], also while that shard is being created.
    pub async fn quarantine_for(&self, parties: &[GroupId]) -> Result<GroupId, StoreError> {
        if parties.contains(&GROUP) {
            return Ok(GROUP);
        }
        Ok(super::quarantine(&*self.layout().await?, parties)?)
    }

    /// The shard that must queue mail of this address, if its account, or else its domain, is restricted. Equal keys
    /// get the same shard.
    ///
    /// # Errors
    /// [`StoreError`], also while the placement has no shard.
    pub async fn restricted_queue(&self, address: &Address, key: u64) -> Result<Option<GroupId>, StoreError> {
        let layout = self.layout().await?;
        if !super::has_restricted(&layout) {
            return Ok(None);
        }
        if let Some(account) = self.read_nearby(queries::account_by_address(address.clone())).await? {
            return Ok(super::placement(&layout, account.group)?.is_restricted.then_some(account.group));
        }
        let Some(domain) = self.read_nearby(queries::domain(address.domain().clone())).await? else { return Ok(None) };
        let name = self.policy(ACCOUNT_PLACEMENT, Scope::Domain(domain.id)).await?;
        Ok(super::queue(&layout, &name, key)?)
    }

    /// Whether a message of one shard may be copied to a shard that has neither its sender nor one of its recipients.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn may_copy(&self, from: GroupId, to: GroupId) -> Result<bool, StoreError> {
        Ok(from == to || super::may_copy(&*self.layout().await?, from, to)?)
    }
}
