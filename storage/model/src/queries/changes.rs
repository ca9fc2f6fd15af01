//! Queries about the accounts and lists that have changed.

use crate::{
    AccountId, Answer, StoreError,
    changes::{AccountAccess, Changed, ChangesAnswer as A, ChangesQuery as Q, Cursor, OwnedEntry},
    directory::{DirectoryAnswer, DirectoryQuery},
};

const fn wrap(query: Q) -> DirectoryQuery {
    DirectoryQuery::Changes(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Directory(DirectoryAnswer::Changes(answer)) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    DirectoryQuery;

    /// [`ChangesQuery::Access`](Q::Access).
    fn changed_access(after: Option<Cursor>) -> Changed<AccountAccess> {
        Q::Access(after); A::Access(value) => value
    }
    /// [`ChangesQuery::AccessOf`](Q::AccessOf).
    fn access_of(accounts: Vec<AccountId>) -> Vec<AccountAccess> {
        Q::AccessOf(accounts); A::AccessOf(value) => value
    }
    /// [`ChangesQuery::Entries`](Q::Entries).
    fn changed_entries(after: Option<Cursor>) -> Changed<OwnedEntry> {
        Q::Entries(after); A::Entries(value) => value
    }
}
