//! Relay grants: permission for devices to submit mail without login.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::model::{
    DomainName,
    directory::DirectoryCommand,
    queries,
    sending::{CertificateDigest, Network, RelayGrant, RelayRecipients},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, coverage, domains::change, input, input::PathParams, names};

/// A relay grant.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RelayView {
    /// Name.
    name: String,
    /// Permitted networks in CIDR notation.
    networks: Vec<String>,
    /// SHA-256 of TLS client certificates that are permitted from any network.
    certificates: Vec<String>,
    /// Permitted sender addresses.
    senders: Vec<String>,
    /// Permitted recipient domains besides the local ones; null permits all.
    recipient_domains: Option<Vec<String>>,
    /// Recipients per hour at each gateway, for all devices together.
    recipients_per_hour: u32,
}

impl From<RelayGrant> for RelayView {
    fn from(grant: RelayGrant) -> Self {
        Self {
            name: grant.name,
            networks: grant.networks.iter().map(ToString::to_string).collect(),
            certificates: grant.certificates.iter().map(ToString::to_string).collect(),
            senders: grant.senders.iter().map(ToString::to_string).collect(),
            recipient_domains: match grant.recipients {
                RelayRecipients::Anybody => None,
                RelayRecipients::Domains(domains) => Some(domains.iter().map(ToString::to_string).collect()),
            },
            recipients_per_hour: grant.recipients_per_hour,
        }
    }
}

/// Content of a relay grant.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewRelay {
    /// Permitted networks in CIDR notation. At least one network or certificate is required.
    #[serde(default)]
    networks: Vec<String>,
    /// SHA-256 of TLS client certificates that are permitted from any network, as 64 hexadecimal digits. Only listeners
    /// with `client_certificates = true` request a certificate.
    #[serde(default)]
    certificates: Vec<String>,
    /// Permitted sender addresses in local domains; `*@domain` means all addresses of a domain.
    senders: Vec<String>,
    /// Permitted recipient domains besides the local ones; null permits all.
    recipient_domains: Option<Vec<String>>,
    /// Recipients per hour at each gateway, for all devices together.
    recipients_per_hour: u32,
}

/// Result of a change of a relay grant.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RelaySet {
    /// Things that the operator should check.
    warnings: Vec<String>,
}

/// Lists relay grants, sorted by name.
#[utoipa::path(get, path = "/v1/relays", responses((status = 200, body = [RelayView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<RelayView>>, ApiError> {
    let grants = api.client.read(queries::relay_grants()).await?;
    Ok(Json(grants.into_iter().map(RelayView::from).collect()))
}

/// Creates or replaces a relay grant.
#[utoipa::path(put, path = "/v1/relays/{name}", params(("name" = String, Path)), request_body = NewRelay,
    responses((status = 200, body = RelaySet), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(new): input::Json<NewRelay>,
) -> Result<Json<RelaySet>, ApiError> {
    let networks: Result<Vec<Network>, _> = new.networks.iter().map(|network| network.parse()).collect();
    let senders = names::all_existing(&api.client, &new.senders).await?;
    let recipients = match &new.recipient_domains {
        None => RelayRecipients::Anybody,
        Some(domains) => {
            let domains: Result<Vec<DomainName>, _> = domains.iter().map(|domain| DomainName::parse(domain)).collect();
            RelayRecipients::Domains(domains?)
        }
    };
    let networks = networks.map_err(ApiError::unprocessable)?.iter().map(Network::to_canonical).collect();
    let certificates: Result<Vec<CertificateDigest>, _> =
        new.certificates.iter().map(|certificate| certificate.parse()).collect();
    let certificates = certificates.map_err(ApiError::unprocessable)?;
    let recipients_per_hour = new.recipients_per_hour;
    let grant = RelayGrant { name, networks, certificates, senders, recipients, recipients_per_hour };
    let mut warnings = warnings(&grant);
    warnings.extend(check_coverage(&api, &grant).await?);
    change(&api, DirectoryCommand::PutRelay(grant)).await?;
    Ok(Json(RelaySet { warnings }))
}

/// Refuses a grant that makes an open relay together with the others. Returns a warning if the others already are one.
async fn check_coverage(api: &Api, grant: &RelayGrant) -> Result<Option<String>, ApiError> {
    let mut all = api.client.read(queries::relay_grants()).await?;
    all.retain(|other| other.name != grant.name && !other.networks.is_empty());
    let others = all.iter().map(|other| other.name.as_str()).collect::<Vec<_>>().join(", ");
    if let Some(family) = coverage::nearly_covered_family(&all) {
        let warning = format!("relay grants {others} cover nearly all of {family}, an open relay: remove networks");
        return Ok(Some(warning));
    }
    all.push(grant.clone());
    let Some(family) = coverage::nearly_covered_family(&all) else { return Ok(None) };
    let with = if others.is_empty() { String::new() } else { format!(", together with {others},") };
    let error = format!("relay grant {}{with} covers nearly all of {family}, which makes an open relay", grant.name);
    Err(ApiError::unprocessable(error).remedy("specify only the networks of your devices"))
}

/// Warnings about networks that are probably larger than intended. The directory itself refuses the whole address
/// space.
fn warnings(grant: &RelayGrant) -> Vec<String> {
    if grant.recipients != RelayRecipients::Anybody {
        return Vec::new();
    }
    let vast = grant.networks.iter().filter(|network| network.is_vast());
    vast.map(|network| {
        format!(
            "{network} is larger than the network of any organisation, and all its hosts may send to any recipient: \
             specify only the networks of your devices"
        )
    })
    .collect()
}

/// Removes a relay grant.
#[utoipa::path(delete, path = "/v1/relays/{name}", params(("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    change(&api, DirectoryCommand::DeleteRelay { name }).await?;
    Ok(StatusCode::NO_CONTENT)
}
