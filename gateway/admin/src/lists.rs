//! Distribution lists.

use axum::{Json, extract::State, http::StatusCode, response::Response};
use securanet_gateway::model::{
    Address,
    directory::{DirectoryCommand, List},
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

/// A distribution list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ListView {
    /// Address of the list.
    address: String,
    /// Address that receives bounces.
    owner: Option<String>,
    /// Members.
    members: Vec<String>,
}

impl From<List> for ListView {
    fn from(list: List) -> Self {
        Self {
            address: list.address.to_string(),
            owner: list.owner.map(|owner| owner.to_string()),
            members: list.members.iter().map(ToString::to_string).collect(),
        }
    }
}

/// Content of a distribution list.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewList {
    /// Local address that receives bounces.
    owner: Option<String>,
    /// Members: local accounts, aliases and lists, and external addresses.
    members: Vec<String>,
}

/// Lists distribution lists, sorted by domain and local part.
#[utoipa::path(get, path = "/v1/lists", responses((status = 200, body = [ListView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let kind = Kind { name: |list: &List| list.address.canonical(), view: ListView::from };
    listing::answer(&api, queries::lists, kind).await
}

/// Shows a distribution list.
#[utoipa::path(get, path = "/v1/lists/{address}", params(("address" = String, Path)),
    responses((status = 200, body = ListView), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<ListView>, ApiError> {
    let stored = names::existing(&api.client, &address).await?;
    let list = api.client.read(queries::list(stored)).await?;
    list.map(|list| Json(list.into())).ok_or_else(|| ApiError::not_found(format!("list {address}")))
}

/// Creates a distribution list, or replaces its members and owner.
#[utoipa::path(put, path = "/v1/lists/{address}", params(("address" = String, Path)), request_body = NewList,
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn put(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<NewList>,
) -> Result<StatusCode, ApiError> {
    let members = names::all_existing(&api.client, &new.members).await?;
    let owner = match &new.owner {
        Some(owner) => Some(names::existing(&api.client, owner).await?),
        None => None,
    };
    let address = api.names.new_address(&api.client, &address, None).await?;
    let list = List { address, owner, members };
    change(&api, DirectoryCommand::PutListAnywhere(list)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a distribution list and the aliases that point to it, and removes it from other lists.
#[utoipa::path(delete, path = "/v1/lists/{address}", params(("address" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    change(&api, DirectoryCommand::DeleteList { address: Address::parse(&address)? }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Adds one member to a distribution list, if it is not a member yet. Concurrent changes of other members are kept.
#[utoipa::path(put, path = "/v1/lists/{address}/members/{member}",
    params(("address" = String, Path), ("member" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn add_member(
    State(api): State<Api>,
    PathParams((address, member)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    set_member(&api, &address, &member, true).await
}

/// Removes one member from a distribution list. Concurrent changes of other members are kept.
#[utoipa::path(delete, path = "/v1/lists/{address}/members/{member}",
    params(("address" = String, Path), ("member" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn remove_member(
    State(api): State<Api>,
    PathParams((address, member)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    set_member(&api, &address, &member, false).await
}

async fn set_member(api: &Api, address: &str, member: &str, is_member: bool) -> Result<StatusCode, ApiError> {
    let list = names::existing(&api.client, address).await?;
    let member = names::existing(&api.client, member).await?;
    change(api, DirectoryCommand::SetListMember { list, member, is_member }).await?;
    Ok(StatusCode::NO_CONTENT)
}
