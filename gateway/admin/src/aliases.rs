//! Aliases: listing, creation and removal.

use axum::{Json, extract::State, http::StatusCode, response::Response};
use securanet_gateway::model::{
    Address,
    directory::{Alias, DirectoryCommand},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    domains::change,
    input,
    input::PathParams,
    listing::{self, Kind},
    names,
};

/// An alias.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AliasView {
    /// Address of the alias.
    address: String,
    /// Target: a local account, alias or list, or an external address.
    target: String,
}

impl From<Alias> for AliasView {
    fn from(alias: Alias) -> Self {
        Self { address: alias.address.to_string(), target: alias.target.to_string() }
    }
}

/// Lists aliases, sorted by domain and local part.
#[utoipa::path(get, path = "/v1/aliases", responses((status = 200, body = [AliasView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let kind = Kind { name: |alias: &Alias| alias.address.canonical(), view: AliasView::from };
    listing::answer(&api, queries::aliases, kind).await
}

/// Creates an alias.
#[utoipa::path(post, path = "/v1/aliases", request_body = AliasView,
    responses((status = 201, body = AliasView), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    input::Json(new): input::Json<AliasView>,
) -> Result<(StatusCode, Json<AliasView>), ApiError> {
    let target = names::existing(&api.client, &new.target).await?;
    let address = api.names.new_address(&api.client, &new.address, Some(&target)).await?;
    let alias = Alias { address, target };
    change(&api, DirectoryCommand::CreateAliasAnywhere(alias.clone())).await?;
    Ok((StatusCode::CREATED, Json(alias.into())))
}

/// Removes an alias and the aliases that point to it, and removes it from lists.
#[utoipa::path(delete, path = "/v1/aliases/{address}", params(("address" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    change(&api, DirectoryCommand::DeleteAlias { address: Address::parse(&address)? }).await?;
    Ok(StatusCode::NO_CONTENT)
}
