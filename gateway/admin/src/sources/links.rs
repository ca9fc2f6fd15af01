//! Links between accounts and the entries of sources.

use axum::{extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        directory::Account,
        queries,
        source::{Link, SourceCommand, SourceName},
    },
    source::FoundUser,
};
use serde::Deserialize;
use utoipa::ToSchema;

use super::access;
use crate::{Api, ApiError, Problem, accounts, domains::change, input, input::PathParams};

/// The entry that an account is linked to.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewLink {
    /// Name of the source.
    source: String,
    /// Address or login name of the user there; default: the account's main address.
    user: Option<String>,
}

/// A user, and the source in which it was found.
pub(crate) struct SourceUser {
    source: SourceName,
    pub(crate) found: FoundUser,
}

/// The user with this name in a source.
pub(crate) async fn find_user(api: &Api, source: &str, user: &str) -> Result<SourceUser, ApiError> {
    let source = super::find(api, source).await?;
    let found = access(api)?.client.find_user(&source, user.trim()).await?;
    Ok(SourceUser { source: source.name, found })
}

pub(crate) async fn link(
    api: &Api,
    account: &Account,
    SourceUser { source, found }: SourceUser,
) -> Result<(), ApiError> {
    let command = SourceCommand::Link { account: account.id, source, entry: found.id, login_names: found.login_names };
    change(api, command.into()).await.map(drop)
}

/// The link of an account.
pub(crate) async fn of(api: &Api, account: &Account) -> Result<Option<Link>, ApiError> {
    if api.sources.is_none() || !api.client.supports_sources() {
        return Ok(None);
    }
    Ok(api.client.read(queries::link(account.id)).await?)
}

/// Links an account to a user of a source. Its own password is removed, and its sessions end.
#[utoipa::path(put, path = "/v1/accounts/{address}/link", params(("address" = String, Path)), request_body = NewLink,
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn set(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<NewLink>,
) -> Result<StatusCode, ApiError> {
    let account = accounts::find(&api, &address).await?;
    let user = find_user(&api, &new.source, &new.user.unwrap_or_else(|| account.address.to_string())).await?;
    link(&api, &account, user).await.map(|()| StatusCode::NO_CONTENT)
}

/// Removes the link of an account. It keeps its aliases and mail, and has no password.
#[utoipa::path(delete, path = "/v1/accounts/{address}/link", params(("address" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    let account = accounts::find(&api, &address).await?;
    let link = of(&api, &account).await?.ok_or_else(|| ApiError::not_found(format!("link of {}", account.address)))?;
    let source = super::find(&api, link.source.as_str()).await?;
    let entries = api.client.source_entries(&source.name).await?;
    let entries: Vec<_> = entries.into_iter().filter(|entry| entry.id == link.entry).collect();
    super::leavers::remove_app_passwords(&api, &source, &entries).await?;
    change(&api, SourceCommand::Release(link.source, link.entry).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}
