//! One sweep: finds the accounts that have changed, and ends their sessions and cached passwords.
//!
//! The directory's table of changes names them in one query. Logins since the last sweep are queried too, because the
//! change of their account may have been read before they were registered. Without a valid cursor all accounts are
//! queried, thousands in one query. Below [`Level::CHANGES`] each account takes a query, but only the first asks the
//! leader for its index.
//!
//! Queries are repeated until there is an answer: an unavailable directory must not end sessions.

use std::time::Duration;

use futures::{StreamExt, stream};
use securanet_model::{
    AccountId, Epoch, Freshness, GroupId, Query, StoreError,
    changes::{ACCOUNTS_MAX, APP_PASSWORDS_POLICY, Access, AccountAccess, Cursor},
    level::Level,
    policy::Scope,
    queries::{self, TypedQuery},
    request::Token,
};

use super::{OpenSessions, SweepNumber};
use crate::{
    login::{credential_cache::CredentialCache, in_time},
    store::{Answered, client::StoreClient},
};

/// Pause before a failed query is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Queries for single accounts that run at the same time; a gateway's store may be in another site.
const CONCURRENT_QUERIES: usize = 64;

/// A sweep that has begun.
pub(super) struct Sweep<'a> {
    pub(super) client: &'a StoreClient,
    pub(super) logins: &'a OpenSessions,
    pub(super) credential_cache: &'a CredentialCache,
    pub(super) number: SweepNumber,
}

impl Sweep<'_> {
    /// Returns the cursor for the next sweep.
    pub(super) async fn run(&self, after: Option<Cursor>) -> Option<Cursor> {
        if self.client.store().level(GroupId::DIRECTORY) < Level::CHANGES {
            self.query_one_by_one().await;
            return None;
        }
        let changed = until_answered(|| self.client.read(queries::changed_access(after))).await;
        let unchecked = match changed.rows {
            Some(rows) => {
                rows.into_iter().for_each(|row| self.apply(row));
                self.logins.accounts_opened_before(self.number)
            }
            None => self.all_accounts(),
        };
        for accounts in unchecked.chunks(ACCOUNTS_MAX) {
            let rows = until_answered(|| self.client.read(queries::access_of(accounts.to_vec()))).await;
            rows.into_iter().for_each(|row| self.apply(row));
        }
        Some(changed.cursor)
    }

    fn apply(&self, (id, access): AccountAccess) {
        self.credential_cache.remove(id, access.map(|access| access.credential_version));
        self.logins.end_unless(id, access, self.number);
    }

    fn all_accounts(&self) -> Vec<AccountId> {
        let mut accounts = [self.logins.accounts(), self.credential_cache.accounts()].concat();
        accounts.sort_unstable();
        accounts.dedup();
        accounts
    }

    async fn query_one_by_one(&self) {
        let mut accounts = self.all_accounts();
        let Some(first) = accounts.pop() else { return };
        let index = until_answered(|| self.query_one(first, Freshness::Now)).await;
        let each = |id| async move {
            // After a recovery the group may never reach this index.
            if self.query_one(id, at_least(index)).await.is_err() {
                until_answered(|| self.query_one(id, Freshness::Now)).await;
            }
        };
        stream::iter(accounts).for_each_concurrent(CONCURRENT_QUERIES, each).await;
    }

    /// Queries and applies one account; returns the index that the replica had applied.
    async fn query_one(&self, id: AccountId, as_of: Freshness) -> Result<u64, StoreError> {
        let TypedQuery { query, unpack } = queries::account_by_id(id);
        let query = Query::Directory(query);
        let Answered { answer, index } = in_time(self.client.store().query(GroupId::DIRECTORY, query, as_of)).await?;
        let account = unpack(answer)?;
        let is_allowed = !self.logins.has_by_app_password(id) || self.allows_app_passwords(id, index).await?;
        self.apply((id, account.map(|account| Access::of(&account, is_allowed))));
        Ok(index)
    }

    async fn allows_app_passwords(&self, id: AccountId, index: u64) -> Result<bool, StoreError> {
        let query = queries::policy(APP_PASSWORDS_POLICY, Scope::Account(id));
        let policy = in_time(self.client.read_as(query, at_least(index))).await?;
        let (value, _) =
            policy.ok_or_else(|| StoreError::Internal(format!("unknown policy {APP_PASSWORDS_POLICY}")))?;
        Ok(value == "true")
    }
}

const fn at_least(index: u64) -> Freshness {
    Freshness::AtLeast(Token { group: GroupId::DIRECTORY, epoch: Epoch::new(0), index })
}

async fn until_answered<T, F: Future<Output = Result<T, StoreError>>>(query: impl Fn() -> F) -> T {
    loop {
        match in_time(query()).await {
            Ok(answer) => return answer,
            Err(error) => tracing::debug!(%error, "accounts of open sessions not read, retrying"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
