//! Sending grants: permission for an account to send from addresses of others.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::model::{
    directory::DirectoryCommand,
    queries,
    sending::{Grant, GrantKind},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, accounts, domains::change, input, input::PathParams, names};

/// Kind of permission.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum KindView {
    /// Send from the address as if it were the account's own.
    SendAs,
    /// Send on behalf of the address: a Sender field names the account.
    OnBehalf,
}

/// A sending grant.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct GrantView {
    /// A local address; `*@domain` means all addresses of a local domain.
    address: String,
    /// Kind of permission.
    kind: KindView,
}

impl From<KindView> for GrantKind {
    fn from(kind: KindView) -> Self {
        match kind {
            KindView::SendAs => Self::SendAs,
            KindView::OnBehalf => Self::OnBehalf,
        }
    }
}

impl From<Grant> for GrantView {
    fn from(grant: Grant) -> Self {
        let kind = match grant.kind {
            GrantKind::SendAs => KindView::SendAs,
            GrantKind::OnBehalf => KindView::OnBehalf,
        };
        Self { address: grant.address.to_string(), kind }
    }
}

async fn grant(api: &Api, account: &str, address: &str, kind: KindView) -> Result<Grant, ApiError> {
    let account = accounts::find(api, account).await?.id;
    Ok(Grant { account, address: names::existing(&api.client, address).await?, kind: kind.into() })
}

/// Lists the sending grants of an account.
#[utoipa::path(get, path = "/v1/accounts/{address}/grants", params(("address" = String, Path)),
    responses((status = 200, body = [GrantView]), (status = 404, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<Vec<GrantView>>, ApiError> {
    let account = accounts::find(&api, &address).await?.id;
    let grants = api.client.read(queries::sending_grants(account)).await?;
    Ok(Json(grants.into_iter().map(GrantView::from).collect()))
}

/// Permits an account to send from another address.
#[utoipa::path(post, path = "/v1/accounts/{address}/grants", params(("address" = String, Path)),
    request_body = GrantView,
    responses((status = 201, body = GrantView), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn add(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<GrantView>,
) -> Result<(StatusCode, Json<GrantView>), ApiError> {
    let grant = grant(&api, &address, &new.address, new.kind).await?;
    change(&api, DirectoryCommand::GrantSending(grant.clone())).await?;
    Ok((StatusCode::CREATED, Json(grant.into())))
}

/// Revokes a sending grant.
#[utoipa::path(delete, path = "/v1/accounts/{address}/grants/{kind}/{granted}",
    params(("address" = String, Path), ("kind" = KindView, Path), ("granted" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams((address, kind, granted)): PathParams<(String, KindView, String)>,
) -> Result<StatusCode, ApiError> {
    let grant = grant(&api, &address, &granted, kind).await?;
    change(&api, DirectoryCommand::RevokeSending(grant)).await?;
    Ok(StatusCode::NO_CONTENT)
}
