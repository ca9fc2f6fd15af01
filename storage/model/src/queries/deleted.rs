//! Queries about deleted mail and removed accounts.

use crate::{
    AccountId, Answer, EmailId, Query, StoreError, UnixMillis,
    deleted::{
        Amount, DeletedAnswer as A, DeletedPage, DeletedQuery as Q, DeletedTotals, RemovedAccount, Retained, Selection,
        Terms,
    },
};

const fn wrap(query: Q) -> Query {
    Query::Deleted(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Deleted(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Query;

    /// [`DeletedQuery::Retained`](Q::Retained).
    fn retained() -> Option<Retained> {
        Q::Retained; A::Retained(value) => value
    }

    /// [`DeletedQuery::Accounts`](Q::Accounts).
    fn accounts_with_deleted(after: Option<AccountId>) -> Vec<(AccountId, DeletedTotals)> {
        Q::Accounts(after); A::Accounts(value) => value
    }

    /// [`DeletedQuery::Retired`](Q::Retired).
    fn retired_account(account: AccountId) -> Option<Amount> {
        Q::Retired(account); A::Retired(value) => value
    }

    /// [`DeletedQuery::Messages`](Q::Messages).
    fn deleted_messages(
        account: AccountId, selection: Selection, after: Option<EmailId>, with_headings: bool,
    ) -> DeletedPage {
        Q::Messages { account, selection, after, with_headings }; A::Messages(value) => value
    }

    /// [`DeletedQuery::Due`](Q::Due).
    fn deleted_due(account: AccountId, terms: Terms, now: UnixMillis) -> Vec<(EmailId, UnixMillis)> {
        Q::Due { account, terms, now }; A::Due(value) => value
    }

    /// [`DeletedQuery::Terms`](Q::Terms).
    fn deleted_terms(accounts: Vec<AccountId>) -> Vec<Option<Terms>> {
        Q::Terms(accounts); A::Terms(value) => value
    }

    /// [`DeletedQuery::RemovedAccounts`](Q::RemovedAccounts).
    fn removed_accounts(after: Option<AccountId>) -> Vec<RemovedAccount> {
        Q::RemovedAccounts(after); A::RemovedAccounts(value) => value
    }

    /// [`DeletedQuery::RemovedAccount`](Q::RemovedAccount).
    fn removed_account(account: AccountId) -> Option<RemovedAccount> {
        Q::RemovedAccount(account); A::RemovedAccounts(value) => value.into_iter().next()
    }
}
