//! Sources: Active Directory and LDAP servers that check passwords and provide accounts. No response contains the password
//! of a service account.

mod leavers;
pub(crate) mod links;
pub(crate) mod operations;
pub(crate) mod problems;
pub(crate) mod publication;
mod settings;
mod view;

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        Command, Freshness, GroupId, StoreError,
        level::Level,
        source::{Source, SourceCommand, SourceName},
    },
    source::{SourceFault, Sources},
};

use self::{settings::SourceSettings, view::SourceView};
use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams, placements};

/// Entries that one request releases.
const RELEASES_PER_REQUEST: usize = 100;

impl From<SourceFault> for ApiError {
    fn from(fault: SourceFault) -> Self {
        Self::unprocessable(fault.cause).remedy(fault.remedy)
    }
}

/// The means to reach sources.
pub(crate) fn access(api: &Api) -> Result<&Sources, ApiError> {
    api.sources.as_ref().ok_or_else(|| ApiError::new(StatusCode::NOT_IMPLEMENTED, "this process does not use sources"))
}

fn parse_name(name: &str) -> Result<SourceName, ApiError> {
    name.trim().to_ascii_lowercase().parse().map_err(ApiError::unprocessable)
}

/// The source with this name.
pub(crate) async fn find(api: &Api, name: &str) -> Result<Source, ApiError> {
    let name = parse_name(name)?;
    let source = api.client.sources(Freshness::Now).await?.into_iter().find(|source| source.name == name);
    source.ok_or_else(|| ApiError::not_found(format!("source {name}")).remedy("`securanet source list` shows them all"))
}

async fn view(api: &Api, source: Source) -> Result<SourceView, ApiError> {
    let state = api.client.source_state(&source.name, Freshness::Now).await?;
    let published_in = api.client.publication(&source.name).await?;
    let trusted_route = api.client.trusted_route(&source.name).await?;
    let placement_rules = placements::rules::of(api, &source.name).await?;
    let mut view = SourceView::new(source, state, published_in);
    view.placement_rules = placement_rules;
    view.trusted_route = trusted_route;
    Ok(view)
}

/// Lists the sources.
#[utoipa::path(get, path = "/v1/sources", responses((status = 200, body = [SourceView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<SourceView>>, ApiError> {
    let mut views = Vec::new();
    for source in api.client.sources(Freshness::Now).await? {
        views.push(view(&api, source).await?);
    }
    Ok(Json(views))
}

/// Shows a source, its problems and the result of its last synchronisation.
#[utoipa::path(get, path = "/v1/sources/{name}", params(("name" = String, Path)),
    responses((status = 200, body = SourceView), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<SourceView>, ApiError> {
    view(&api, find(&api, &name).await?).await.map(Json)
}

/// Adds a source, after this node has bound and searched at each of its servers.
#[utoipa::path(post, path = "/v1/sources/{name}", params(("name" = String, Path)), request_body = SourceSettings,
    responses((status = 201, body = SourceView), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(settings): input::Json<SourceSettings>,
) -> Result<(StatusCode, Json<SourceView>), ApiError> {
    let name = parse_name(&name)?;
    let levels = api.client.store().levels();
    // Mail for Exchange is queued in the shards, so they need the level too. Added shards have it before they get mail.
    let first_shards = api.client.read_cluster().await?.shards as usize;
    if levels.groups().iter().take(1 + first_shards).min().is_none_or(|lowest| *lowest < Level::SOURCES) {
        return Err(StoreError::NeedsUpgrade { nodes: levels.outdated().to_vec() }.into());
    }
    if api.client.sources(Freshness::Now).await?.iter().any(|source| source.name == name) {
        return Err(
            ApiError::conflict(format!("source {name} exists already")).remedy("change it with `securanet source set`")
        );
    }
    let trusted_route = settings.trusted_route(None, None, api.node.routes().as_deref())?;
    let source = settings.into_new(name, api.node.routes().as_deref())?;
    let source = access(&api)?.client.discover(source).await?;
    Ok((StatusCode::CREATED, put(&api, source, trusted_route).await?))
}

/// Changes a source. Settings for LDAP are checked at each server first.
#[utoipa::path(patch, path = "/v1/sources/{name}", params(("name" = String, Path)), request_body = SourceSettings,
    responses((status = 200, body = SourceView), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(settings): input::Json<SourceSettings>,
) -> Result<Json<SourceView>, ApiError> {
    let before = find(&api, &name).await?;
    let trusted_route = api.client.trusted_route(&before.name).await?;
    let ordinary_route = before.exchange.route.as_deref();
    let trusted_route =
        settings.trusted_route(ordinary_route, trusted_route.as_deref(), api.node.routes().as_deref())?;
    let source = settings.apply(before.clone(), api.node.routes().as_deref())?;
    let is_ldap_unchanged = before == Source { exchange: before.exchange.clone(), ..source.clone() };
    let source = if is_ldap_unchanged { source } else { access(&api)?.client.discover(source).await? };
    put(&api, source, trusted_route).await
}

async fn put(api: &Api, source: Source, trusted_route: Option<String>) -> Result<Json<SourceView>, ApiError> {
    if (trusted_route.is_some() || settings::maps_newer_field(&source.mapping)) && !api.client.supports_sender_rules() {
        return Err(StoreError::NeedsUpgrade { nodes: api.client.store().levels().outdated().to_vec() }.into());
    }
    change(api, SourceCommand::Put(Box::new(source.clone())).into()).await?;
    if trusted_route != api.client.trusted_route(&source.name).await? {
        change(api, SourceCommand::TrustRoute(source.name.clone(), trusted_route).into()).await?;
    }
    view(api, source).await.map(Json)
}

/// Removes a source with its lists, contacts and addresses on Exchange. Accounts keep their aliases and mail, and have no
/// password. Repeat an interrupted request to complete it.
#[utoipa::path(delete, path = "/v1/sources/{name}", params(("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    let source = find(&api, &name).await?;
    let name = source.name.clone();
    change(&api, SourceCommand::StopSync(name.clone()).into()).await?;
    let entries = api.client.source_entries(&name).await?;
    leavers::remove_app_passwords(&api, &source, &entries).await?;
    for entries in entries.chunks(RELEASES_PER_REQUEST) {
        let releases = entries
            .iter()
            .map(|entry| Command::Directory(SourceCommand::Release(name.clone(), entry.id.clone()).into()));
        api.client.execute(GroupId::DIRECTORY, releases.collect()).await?;
    }
    change(&api, SourceCommand::Delete(name).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}
