//! Removed accounts: listing, recovery and purge. They are named by id, because several may have had one address.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    mail::name,
    model::{
        AccountId, Address, DomainName, Freshness, GroupId,
        deleted::{DeletedCommand, DeletedReply, RemovalState, RemovedAccount},
        directory::DirectoryRefusal,
        queries,
    },
    store::deleted::DeletedError,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::require_retention;
use crate::{
    Api, ApiError, Problem,
    accounts::AccountView,
    input::{self, PathParams, QueryParams},
};

/// A removed account.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RemovedView {
    /// Account id.
    id: u64,
    /// Its former main address.
    address: String,
    /// Name of the owner.
    display_name: String,
    /// `recoverable`, or `recovering` or `purging` until that has ended.
    state: &'static str,
    /// When it was removed, in milliseconds since 1970.
    removed_unix_millis: u64,
    /// When it will be purged by the current policy; null if that is invalid.
    expires_unix_millis: Option<u64>,
    /// Messages in its mailboxes; only when an address is given, and null if it has no mailboxes.
    used_messages: Option<u64>,
    /// Bytes that it used, likewise.
    used_bytes: Option<u64>,
}

/// Query parameters of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    address: Option<String>,
    domain: Option<String>,
}

/// A request to recover an account.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccountRecovery {
    /// Its new main address; the former one if absent.
    address: Option<String>,
}

/// A recovered account.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RecoveredAccount {
    /// The account, which is suspended.
    account: AccountView,
    /// What could not be restored.
    notes: Vec<String>,
}

impl From<RemovedAccount> for RemovedView {
    fn from(RemovedAccount { account, removed, state, terms }: RemovedAccount) -> Self {
        Self {
            id: account.id.get(),
            address: account.address.to_string(),
            display_name: account.display_name,
            state: match state {
                RemovalState::Recoverable => "recoverable",
                RemovalState::Recovering => "recovering",
                RemovalState::Purging => "purging",
            },
            removed_unix_millis: removed.get(),
            expires_unix_millis: terms.map(|terms| removed.plus_millis(terms.keep_millis).get()),
            used_messages: None,
            used_bytes: None,
        }
    }
}

async fn find(api: &Api, id: u64) -> Result<RemovedAccount, ApiError> {
    require_retention(api, GroupId::DIRECTORY).await?;
    let query = queries::removed_account(AccountId::new(id));
    api.client.read_group(GroupId::DIRECTORY, query, Freshness::Now).await?.ok_or_else(|| {
        ApiError::not_found(format!("removed account {id}")).remedy("`securanet account list --removed` shows the ids")
    })
}

/// The address as it was typed, and in the normal form of new accounts.
fn spellings(typed: &str) -> Result<Vec<Address>, ApiError> {
    let normal = name::new_address(typed.trim()).ok();
    Ok(normal.into_iter().chain([Address::parse(typed.trim())?]).collect())
}

/// Lists the removed accounts that are not purged yet, by id.
#[utoipa::path(get, path = "/v1/removed-accounts",
    params(("address" = Option<String>, Query, description = "only those that had this main address"),
        ("domain" = Option<String>, Query, description = "only those of this domain")),
    responses((status = 200, body = [RemovedView]), (status = 422, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(filter): QueryParams<ListQuery>,
) -> Result<Json<Vec<RemovedView>>, ApiError> {
    let addresses = filter.address.as_deref().map(spellings).transpose()?;
    let domain = filter.domain.as_deref().map(DomainName::parse).transpose()?;
    let is_wanted = |removed: &RemovedAccount| {
        addresses.as_ref().is_none_or(|addresses| addresses.contains(&removed.account.address))
            && domain.as_ref().is_none_or(|domain| removed.account.address.domain() == domain)
    };
    require_retention(&api, GroupId::DIRECTORY).await?;
    let mut views = Vec::new();
    let mut after = None;
    loop {
        let page = api.client.read_group(GroupId::DIRECTORY, queries::removed_accounts(after), Freshness::Now).await?;
        let Some(last) = page.last() else { return Ok(Json(views)) };
        after = Some(last.account.id);
        for removed in page {
            if !is_wanted(&removed) {
                continue;
            }
            let mut used = None;
            if addresses.is_some() {
                let query = queries::retired_account(removed.account.id);
                used = api.client.read_group(removed.account.group, query, Freshness::Now).await?;
            }
            let used_messages = used.map(|used| used.messages);
            views.push(RemovedView { used_messages, used_bytes: used.map(|used| used.bytes), ..removed.into() });
        }
    }
}

/// Recovers a removed account with its mail; it is suspended. Repeat an interrupted request to complete it.
#[utoipa::path(post, path = "/v1/removed-accounts/{id}/recover", params(("id" = u64, Path)),
    request_body = AccountRecovery,
    responses((status = 200, body = RecoveredAccount), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn recover(
    State(api): State<Api>,
    PathParams(id): PathParams<u64>,
    input::Json(wanted): input::Json<AccountRecovery>,
) -> Result<Json<RecoveredAccount>, ApiError> {
    let RemovedAccount { account: former, state, .. } = find(&api, id).await?;
    let address = match &wanted.address {
        Some(typed) => Some(api.names.new_address(&api.client, typed, None).await?),
        None => None,
    };
    let used = api.client.read_group(former.group, queries::retired_account(former.id), Freshness::Now).await?;
    let command = DeletedCommand::RecoverAccount { account: former.id, address };
    let (account, mut notes) = match api.client.deleted(GroupId::DIRECTORY, command).await {
        Ok(DeletedReply::Account { account, notes }) => (*account, notes),
        Ok(other) => return Err(ApiError::unexpected_reply(other)),
        Err(DeletedError::Directory(refusal @ DirectoryRefusal::Exists(_))) => {
            return Err(ApiError::conflict(refusal).remedy("recover the account under another address: --as ADDRESS"));
        }
        Err(error) => return Err(error.into()),
    };
    api.client.finish_recovery(&account).await?;
    if used.is_none() && state == RemovalState::Recoverable {
        notes.push("its shard had kept no mailboxes for it".to_owned());
    }
    tracing::info!(id, address = %account.address, "removed account recovered");
    Ok(Json(RecoveredAccount { account: account.into(), notes }))
}

/// Destroys a removed account with all its mail. Only the API of a store may do this.
#[utoipa::path(delete, path = "/v1/removed-accounts/{id}", params(("id" = u64, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn purge(State(api): State<Api>, PathParams(id): PathParams<u64>) -> Result<StatusCode, ApiError> {
    let removed = find(&api, id).await?;
    api.client.purge_account(&removed).await?;
    tracing::info!(id, address = %removed.account.address, "removed account purged by an operator");
    Ok(StatusCode::NO_CONTENT)
}
