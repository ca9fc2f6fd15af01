//! Sends the queries of [`securanet_model::queries`], and returns the values of their answers.

use securanet_model::{
    Freshness, GroupId, Query, StoreError,
    account::AccountQuery,
    directory::{Cluster, DirectoryQuery},
    level::Level,
    limits::DIRECTORY_LAG_MILLIS,
    queries::{self, TypedQuery},
};

use super::{AccountLocation, StoreClient};
use crate::store::Answered;

impl StoreClient {
    /// Reads from the directory with strong consistency.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn read<T>(&self, query: TypedQuery<DirectoryQuery, T>) -> Result<T, StoreError> {
        self.read_as(query, Freshness::Now).await
    }

    /// Reads from the directory at the nearest replica, which is at most [`DIRECTORY_LAG_MILLIS`] behind. Before a
    /// permanent refusal, repeat the query with [`Self::read`], since the configuration may have changed a moment ago.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn read_nearby<T>(&self, query: TypedQuery<DirectoryQuery, T>) -> Result<T, StoreError> {
        self.read_as(query, Freshness::Within(DIRECTORY_LAG_MILLIS)).await
    }

    /// Reads from the directory with this freshness.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::NeedsUpgrade`] for a query about protection below its level.
    pub async fn read_as<T>(&self, query: TypedQuery<DirectoryQuery, T>, as_of: Freshness) -> Result<T, StoreError> {
        let TypedQuery { query, unpack } = query;
        if matches!(query, DirectoryQuery::Protection(_)) {
            self.require_screening(GroupId::DIRECTORY)?;
        }
        if matches!(query, DirectoryQuery::Placement(_)) {
            self.require_of_all_stores(Level::PLACEMENTS)?;
        }
        unpack(self.store.query(GroupId::DIRECTORY, Query::Directory(query), as_of).await?.answer)
    }

    /// Reads the cluster's record at the nearest replica.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::Internal`] if the cluster is not initialised.
    pub async fn read_cluster(&self) -> Result<Cluster, StoreError> {
        self.read_cluster_as(Freshness::Within(DIRECTORY_LAG_MILLIS)).await
    }

    pub(crate) async fn read_cluster_as(&self, as_of: Freshness) -> Result<Cluster, StoreError> {
        let cluster = self.read_as(queries::cluster(), as_of).await?;
        cluster.ok_or_else(|| StoreError::Internal("the directory group has no cluster record".to_owned()))
    }

    /// Reads from one account: with strong consistency, or in a session ([`Self::for_session`]) what that has seen.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn read_account<T>(
        &self,
        place: AccountLocation,
        query: TypedQuery<AccountQuery, T>,
    ) -> Result<T, StoreError> {
        let TypedQuery { query, unpack } = query;
        let as_of = self.session_index.as_ref().map_or(Freshness::Now, |session_index| session_index.freshness(place));
        let Answered { answer, index } =
            self.store.query(place.group, Query::Account(place.account, query), as_of).await?;
        if let Some(session_index) = &self.session_index {
            session_index.record(place, index);
        }
        unpack(answer)
    }

    /// Reads from one account at the nearest replica, which is at most [`DIRECTORY_LAG_MILLIS`] behind. If its group has
    /// no majority, the answer may be older, since mail for it can be queued in another shard.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn read_account_nearby<T>(
        &self,
        place: AccountLocation,
        query: TypedQuery<AccountQuery, T>,
    ) -> Result<T, StoreError> {
        let TypedQuery { query, unpack } = query;
        let ask = |as_of| self.store.query(place.group, Query::Account(place.account, query.clone()), as_of);
        let near = match ask(Freshness::Within(DIRECTORY_LAG_MILLIS)).await {
            Err(StoreError::Unavailable(_)) => ask(Freshness::Any).await,
            near => near,
        };
        unpack(near?.answer)
    }

    /// Reads from the queues, the quarantine, the address books or the totals of a group.
    ///
    /// # Errors
    /// [`StoreError`]; [`StoreError::NeedsUpgrade`] for a query about screening or deleted mail below its level.
    pub async fn read_group<T>(
        &self,
        group: GroupId,
        query: TypedQuery<Query, T>,
        as_of: Freshness,
    ) -> Result<T, StoreError> {
        let TypedQuery { query, unpack } = query;
        if matches!(query, Query::Screening(_)) {
            self.require_screening(group)?;
        }
        if matches!(query, Query::Deleted(_)) {
            self.require_deleted_mail(group)?;
        }
        if matches!(query, Query::Move(_)) {
            self.require_of_all_stores(Level::MOVES)?;
        }
        unpack(self.store.query(group, query, as_of).await?.answer)
    }

    /// An older store could not decode the query. The directory group has a level only when all nodes support it.
    fn require_of_all_stores(&self, level: Level) -> Result<(), StoreError> {
        if self.store.level(GroupId::DIRECTORY) < level {
            return Err(StoreError::NeedsUpgrade { nodes: self.store.levels().outdated().to_vec() });
        }
        Ok(())
    }
}
