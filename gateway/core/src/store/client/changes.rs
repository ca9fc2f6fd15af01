//! Typed queries for the changes of the directory. Stores know them from level 7 on; callers check that.

use securanet_model::{
    AccountId, StoreError,
    changes::{AccountAccess, Changed, ChangesAnswer, ChangesQuery, Cursor, OwnedEntry},
    directory::{DirectoryAnswer, DirectoryQuery},
};

use super::{StoreClient, unexpected};

impl StoreClient {
    /// The accounts that have changed after a cursor.
    pub(crate) async fn changed_access(&self, after: Option<Cursor>) -> Result<Changed<AccountAccess>, StoreError> {
        match self.query_changes(ChangesQuery::Access(after)).await? {
            ChangesAnswer::Access(changed) => Ok(changed),
            other => Err(unexpected(other)),
        }
    }

    /// What the sessions of these accounts depend on.
    pub(crate) async fn access_of(&self, accounts: &[AccountId]) -> Result<Vec<AccountAccess>, StoreError> {
        match self.query_changes(ChangesQuery::AccessOf(accounts.to_vec())).await? {
            ChangesAnswer::AccessOf(rows) => Ok(rows),
            other => Err(unexpected(other)),
        }
    }

    /// A page of the accounts and lists that have changed after a cursor.
    pub(crate) async fn changed_entries(&self, after: Option<Cursor>) -> Result<Changed<OwnedEntry>, StoreError> {
        match self.query_changes(ChangesQuery::Entries(after)).await? {
            ChangesAnswer::Entries(changed) => Ok(changed),
            other => Err(unexpected(other)),
        }
    }

    async fn query_changes(&self, query: ChangesQuery) -> Result<ChangesAnswer, StoreError> {
        match self.query_directory(DirectoryQuery::Changes(query)).await? {
            DirectoryAnswer::Changes(answer) => Ok(answer),
            other => Err(unexpected(other)),
        }
    }
}
