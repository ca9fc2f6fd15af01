//! Domains: listing, creation, changes and removal.

use axum::{Json, extract::State, http::StatusCode, response::Response};
use securanet_gateway::model::{
    DomainName, Freshness, TenantId,
    directory::{DirectoryCommand, DirectoryReply, Domain, Quota},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem, input,
    input::PathParams,
    listing::{self, Kind},
    names,
};

/// Tenant of new domains. There is only one so far.
const TENANT: TenantId = TenantId::new(1);

/// Quota of an account or a domain; null means no limit.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct QuotaView {
    /// Maximum size in bytes.
    bytes_max: Option<u64>,
    /// Maximum number of messages.
    messages_max: Option<u64>,
}

impl From<Quota> for QuotaView {
    fn from(quota: Quota) -> Self {
        Self { bytes_max: quota.bytes_max, messages_max: quota.messages_max }
    }
}

impl From<QuotaView> for Quota {
    fn from(view: QuotaView) -> Self {
        Self { bytes_max: view.bytes_max, messages_max: view.messages_max }
    }
}

/// A domain.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DomainView {
    /// Name in A-labels.
    name: String,
    /// Name in Unicode.
    display_name: String,
    /// Address that receives mail for unknown local parts.
    catch_all: Option<String>,
    /// Quota of all accounts together.
    quota: QuotaView,
    /// Bytes used by its accounts; only when a single domain is shown.
    used_bytes: Option<u64>,
    /// Messages stored by its accounts; only when a single domain is shown.
    used_messages: Option<u64>,
}

impl From<Domain> for DomainView {
    fn from(domain: Domain) -> Self {
        Self {
            name: domain.name.to_string(),
            display_name: domain.name.to_unicode(),
            catch_all: domain.catch_all.map(|address| address.to_string()),
            quota: domain.quota.into(),
            used_bytes: None,
            used_messages: None,
        }
    }
}

/// A domain to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewDomain {
    /// Name.
    name: String,
}

/// Changes to a domain; absent fields stay unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DomainChange {
    /// New catch-all address; an empty string removes it.
    catch_all: Option<String>,
    /// New quota.
    quota: Option<QuotaView>,
}

/// Sends a command to the directory; returns refusals as errors.
pub(crate) async fn change(api: &Api, command: DirectoryCommand) -> Result<DirectoryReply, ApiError> {
    match api.client.directory(command).await? {
        DirectoryReply::Refused(refusal) => Err(refusal.into()),
        reply => Ok(reply),
    }
}

/// The domain with this name.
pub(crate) async fn find(api: &Api, name: &DomainName) -> Result<Domain, ApiError> {
    let domain = api.client.read(queries::domain(name.clone())).await?;
    domain.ok_or_else(|| ApiError::not_found(format!("domain {name}")))
}

/// Lists domains, sorted by name.
#[utoipa::path(get, path = "/v1/domains", responses((status = 200, body = [DomainView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let kind = Kind { name: |domain: &Domain| domain.name.to_string(), view: DomainView::from };
    listing::answer(&api, queries::domains, kind).await
}

/// Creates a domain.
#[utoipa::path(post, path = "/v1/domains", request_body = NewDomain,
    responses((status = 201, body = DomainView), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    input::Json(new): input::Json<NewDomain>,
) -> Result<(StatusCode, Json<DomainView>), ApiError> {
    let name = DomainName::parse(&new.name)?;
    match change(&api, DirectoryCommand::CreateDomain { tenant: TENANT, name }).await? {
        DirectoryReply::Domain(domain) => Ok((StatusCode::CREATED, Json(domain.into()))),
        other => Err(ApiError::unexpected_reply(other)),
    }
}

/// Shows a domain with the usage of its accounts.
#[utoipa::path(get, path = "/v1/domains/{name}", params(("name" = String, Path)),
    responses((status = 200, body = DomainView), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<DomainView>, ApiError> {
    let domain = find(&api, &DomainName::parse(&name)?).await?;
    let (bytes, messages) = usage(&api, &domain).await?;
    let mut view = DomainView::from(domain);
    view.used_bytes = Some(bytes);
    view.used_messages = Some(messages);
    Ok(Json(view))
}

/// Bytes and messages of a domain's accounts, summed over all shards.
async fn usage(api: &Api, domain: &Domain) -> Result<(u64, u64), ApiError> {
    let mut bytes = 0;
    let mut messages = 0;
    for shard in api.client.shards_in_use().await? {
        let rows = api.client.read_group(shard, queries::domain_usage(), Freshness::Now).await?;
        for row in rows.into_iter().filter(|row| row.domain == domain.id) {
            bytes += row.bytes;
            messages += row.messages;
        }
    }
    Ok((bytes, messages))
}

/// Changes a domain.
#[utoipa::path(patch, path = "/v1/domains/{name}", params(("name" = String, Path)), request_body = DomainChange,
    responses((status = 200, body = DomainView), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(new): input::Json<DomainChange>,
) -> Result<Json<DomainView>, ApiError> {
    let catch_all = match new.catch_all.as_deref() {
        None => None,
        Some("") => Some(None),
        Some(address) => Some(Some(names::existing(&api.client, address).await?)),
    };
    let quota = new.quota.map(Quota::from);
    match change(&api, DirectoryCommand::UpdateDomain { name: DomainName::parse(&name)?, catch_all, quota }).await? {
        DirectoryReply::Domain(domain) => Ok(Json(domain.into())),
        other => Err(ApiError::unexpected_reply(other)),
    }
}

/// Removes a domain that has no addresses.
#[utoipa::path(delete, path = "/v1/domains/{name}", params(("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    change(&api, DirectoryCommand::DeleteDomain { name: DomainName::parse(&name)? }).await?;
    Ok(StatusCode::NO_CONTENT)
}
