//! The publication of local accounts as mail contacts in Active Directory.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        Freshness,
        source::{Source, SourceCommand, SourceKind},
    },
    source::Publication,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{access, find};
use crate::{
    Api, ApiError, Problem,
    domains::change,
    input::{self, PathParams, QueryParams},
};

/// The place of the contacts.
#[derive(Debug, Deserialize, ToSchema, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct Unit {
    /// DN of the OU.
    ou: String,
}

/// What a publication would do.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PublicationView {
    /// The changes.
    changes: Vec<String>,
    /// Accounts that are left out, with the reason.
    conflicts: Vec<String>,
    /// Why the changes need a run that allows removals.
    refusal: Option<String>,
    /// The changes as LDIF.
    ldif: String,
}

async fn active_directory(api: &Api, name: &str, unit: &Unit) -> Result<(Source, String), ApiError> {
    let source = find(api, name).await?;
    let ou = unit.ou.trim();
    if source.kind != SourceKind::ActiveDirectory {
        return Err(ApiError::unprocessable("contacts are published only in Active Directory"));
    }
    if !ou.contains('=') || ou.contains(char::is_control) {
        return Err(ApiError::unprocessable(format!("{ou:?} is not a DN"))
            .remedy("write it as OU=SecuraNET,DC=corp,DC=example"));
    }
    Ok((source, ou.to_owned()))
}

/// Reads the source from this node and shows what a publication in an OU would do.
#[utoipa::path(get, path = "/v1/sources/{name}/publication", params(("name" = String, Path), Unit),
    responses((status = 200, body = PublicationView), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn preview(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(unit): QueryParams<Unit>,
) -> Result<Json<PublicationView>, ApiError> {
    let (source, ou) = active_directory(&api, &name, &unit).await?;
    let Publication { changes, conflicts, refusal, ldif } = access(&api)?.client.plan_publication(&source, &ou).await?;
    Ok(Json(PublicationView { changes, conflicts, refusal, ldif }))
}

/// Publishes local accounts in an OU, as part of the continuous synchronisation. Contacts in an earlier OU stay.
#[utoipa::path(put, path = "/v1/sources/{name}/publication", params(("name" = String, Path)), request_body = Unit,
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn start(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(unit): input::Json<Unit>,
) -> Result<StatusCode, ApiError> {
    let (Source { name, .. }, ou) = active_directory(&api, &name, &unit).await?;
    if api.client.source_state(&name, Freshness::Now).await?.requested == 0 {
        return Err(ApiError::conflict(format!("source {name} is not synchronised"))
            .remedy(format!("run `securanet source sync {name}` first")));
    }
    change(&api, SourceCommand::Publish(name, Some(ou)).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Ends the publication. The contacts stay as they are.
#[utoipa::path(delete, path = "/v1/sources/{name}/publication", params(("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn stop(State(api): State<Api>, PathParams(name): PathParams<String>) -> Result<StatusCode, ApiError> {
    change(&api, SourceCommand::Publish(find(&api, &name).await?.name, None).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}
