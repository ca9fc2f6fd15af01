//! Forwarding of an account's mail to other addresses.

use axum::{Json, extract::State, http::StatusCode, response::Response};
use securanet_gateway::model::{
    directory::{Account, DirectoryCommand, Forwarding},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem, accounts,
    domains::change,
    input,
    input::PathParams,
    listing::{self, Kind},
    names,
};

/// Forwarding of an account.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ForwardingView {
    /// The account's main address.
    address: String,
    /// Targets: local or external addresses.
    to: Vec<String>,
    /// Whether the account also receives the mail itself.
    keep: bool,
}

impl From<(Account, Forwarding)> for ForwardingView {
    fn from((account, forwarding): (Account, Forwarding)) -> Self {
        let to = forwarding.to.iter().map(ToString::to_string).collect();
        Self { address: account.address.to_string(), to, keep: forwarding.keep }
    }
}

/// Forwarding to set.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewForwarding {
    /// Targets: 1 to 20 local or external addresses.
    to: Vec<String>,
    /// Whether the account also receives the mail itself.
    keep: bool,
}

/// Lists accounts with forwarding, in the order of their creation.
#[utoipa::path(get, path = "/v1/forwardings", responses((status = 200, body = [ForwardingView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let name = |(account, _): &(Account, Forwarding)| account.id.to_string();
    listing::answer(&api, queries::forwardings, Kind { name, view: ForwardingView::from }).await
}

/// Shows the forwarding of an account.
#[utoipa::path(get, path = "/v1/accounts/{address}/forwarding", params(("address" = String, Path)),
    responses((status = 200, body = ForwardingView), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<ForwardingView>, ApiError> {
    let account = accounts::find(&api, &address).await?;
    let forwarding = api.client.read(queries::forwarding(account.id)).await?;
    let forwarding = forwarding.ok_or_else(|| ApiError::not_found(format!("forwarding of {address}")))?;
    Ok(Json((account, forwarding).into()))
}

/// Sets the forwarding of an account and replaces an earlier one.
#[utoipa::path(put, path = "/v1/accounts/{address}/forwarding", params(("address" = String, Path)),
    request_body = NewForwarding,
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn set(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<NewForwarding>,
) -> Result<StatusCode, ApiError> {
    let account = accounts::find(&api, &address).await?.id;
    let to = names::all_existing(&api.client, &new.to).await?;
    let forwarding = Some(Forwarding { to, keep: new.keep });
    change(&api, DirectoryCommand::SetForwarding { account, forwarding }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes the forwarding of an account.
#[utoipa::path(delete, path = "/v1/accounts/{address}/forwarding", params(("address" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    let account = accounts::find(&api, &address).await?.id;
    change(&api, DirectoryCommand::SetForwarding { account, forwarding: None }).await?;
    Ok(StatusCode::NO_CONTENT)
}
