//! The paths of earlier releases, for programs that were written against them. Our own code uses the current ones.

use securanet_model::{
    Answer, Freshness, GroupId, Query, StoreError,
    account::{AccountAnswer, AccountQuery},
    delivery::{QueueAnswer, QueueQuery},
    directory::{DirectoryAnswer, DirectoryQuery},
    limits::DIRECTORY_LAG_MILLIS,
    protection::{ProtectionAnswer, ProtectionQuery},
    queries::TypedQuery,
    screening::{ScreeningAnswer, ScreeningQuery},
};

use crate::store::client::{AccountLocation, StoreClient, account_answer, unexpected};
#[doc(hidden)]
pub use crate::{
    config::error, config::seconds, config::setting, listener::connection, listener::handshake, listener::line,
    listener::progress, listener::proxy, listener::tls, mail::body_hash, mail::inspection, mail::line_endings,
    mail::local_delivery, mail::local_delivery as deposit, mail::name, mail::notice, mail::quarantine, mail::signing,
    mail::srs, mail::unsubscribe, mail::visible, store::client, store::message_list, store::origin, store::remote,
    store::steps,
};

/// Queries that leave their answer packed. The methods `read` and `read_*` replace them.
#[doc(hidden)]
impl StoreClient {
    /// Queries one account at the nearest replica.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_nearest_replica(
        &self,
        place: AccountLocation,
        query: AccountQuery,
    ) -> Result<AccountAnswer, StoreError> {
        self.read_account_nearby(place, TypedQuery { query, unpack: account_answer }).await
    }

    /// Queries one group's part of the queue.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_queue(&self, group: GroupId, query: QueueQuery) -> Result<QueueAnswer, StoreError> {
        match self.store().query(group, Query::Queue(query), Freshness::Now).await?.answer {
            Answer::Queue(answer) => Ok(answer),
            other => Err(unexpected(other)),
        }
    }

    /// Queries the directory at the nearest replica, which is at most [`DIRECTORY_LAG_MILLIS`] behind. Before a
    /// permanent refusal, repeat the query with [`Self::query_directory`], since the configuration may have changed a
    /// moment ago.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn look_up(&self, query: DirectoryQuery) -> Result<DirectoryAnswer, StoreError> {
        self.directory_as(query, Freshness::Within(DIRECTORY_LAG_MILLIS)).await
    }

    /// Any query about protection.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_protection(
        &self,
        query: ProtectionQuery,
        as_of: Freshness,
    ) -> Result<ProtectionAnswer, StoreError> {
        self.require_screening(GroupId::DIRECTORY)?;
        match self.directory_as(DirectoryQuery::Protection(query), as_of).await? {
            DirectoryAnswer::Protection(answer) => Ok(*answer),
            other => Err(unexpected(other)),
        }
    }

    /// Queries the quarantine, the records or the training jobs of a shard.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_screening(
        &self,
        group: GroupId,
        query: ScreeningQuery,
        as_of: Freshness,
    ) -> Result<ScreeningAnswer, StoreError> {
        self.require_screening(group)?;
        match self.store().query(group, Query::Screening(query), as_of).await?.answer {
            Answer::Screening(answer) => Ok(answer),
            other => Err(unexpected(other)),
        }
    }
}

/// Exported by `mail::local_delivery`. [`StoreClient::is_over_quota_permanent`] replaces both functions.
pub(crate) mod over_quota {
    use securanet_model::{
        directory::{DirectoryAnswer, DirectoryQuery, LocalRecipient},
        policy::Scope,
    };

    use crate::mail::local_delivery::{OVER_QUOTA_PERMANENT, OVER_QUOTA_POLICY};

    /// The query for [`is_over_quota_permanent`].
    #[must_use]
    pub fn over_quota_policy(account: &LocalRecipient) -> DirectoryQuery {
        DirectoryQuery::Policy(OVER_QUOTA_POLICY.to_owned(), Scope::Account(account.account))
    }

    /// Whether mail for a full account bounces at once. If the policy is unknown, it is retried.
    #[must_use]
    pub fn is_over_quota_permanent(policy: &DirectoryAnswer) -> bool {
        matches!(policy, DirectoryAnswer::Policy(Some((value, _))) if value == OVER_QUOTA_PERMANENT)
    }
}
