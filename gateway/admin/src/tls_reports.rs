//! TLS reports for other domains (RFC 8460): listing by day, and immediate sending.

use axum::{Json, extract::State};
use jiff::civil::Date;
use securanet_gateway::model::{DomainName, directory::DirectoryCommand, queries, tls_report::TLS_COMMAND_DOMAINS_MAX};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams};

/// Rows per page of the directory.
const PAGE_ROWS: u32 = 1000;

/// A TLS report for one domain and day.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ReportView {
    /// Domain that receives the report.
    domain: String,
    /// Sessions that met the TLS policy of the domain.
    successes: u64,
    /// Sessions that did not.
    failures: u64,
    /// When it is due, in milliseconds since 1970; null if it was sent.
    due_unix_millis: Option<u64>,
}

/// Reports to send.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Sending {
    /// Only to these domains; all if empty.
    #[serde(default)]
    domains: Vec<String>,
}

/// Result of a request to send reports.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SendingView {
    /// Number of reports that are now due.
    reports: usize,
}

/// Parses a date as days since 1970.
fn day_of(text: &str) -> Result<u32, ApiError> {
    let wrong = || ApiError::unprocessable(format!("{text:?} is not a date such as 2026-11-22"));
    let date: Date = text.parse().map_err(|_| wrong())?;
    let epoch = Date::constant(1970, 1, 1);
    u32::try_from((date - epoch).get_days()).map_err(|_| wrong())
}

async fn domains_of(api: &Api, day: u32) -> Result<Vec<DomainName>, ApiError> {
    let mut domains: Vec<DomainName> = Vec::new();
    loop {
        let after = domains.last().cloned();
        let page = api.client.read(queries::tls_report_domains(day, after, PAGE_ROWS)).await?;
        if page.is_empty() {
            return Ok(domains);
        }
        domains.extend(page);
    }
}

/// Lists the reports of a day (UTC), sorted by domain.
#[utoipa::path(get, path = "/v1/tls-reports/{day}", params(("day" = String, Path)),
    responses((status = 200, body = [ReportView]), (status = 422, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    PathParams(day): PathParams<String>,
) -> Result<Json<Vec<ReportView>>, ApiError> {
    let day = day_of(&day)?;
    let mut views = Vec::new();
    for domain in domains_of(&api, day).await? {
        let report = api.client.read(queries::tls_report(day, domain)).await?;
        views.extend(report.map(|report| ReportView {
            successes: report.counts.policies.iter().map(|policy| policy.successes).sum(),
            failures: report.counts.policies.iter().map(|policy| policy.failures).sum(),
            due_unix_millis: report.due.map(|due| due.get()),
            domain: report.counts.domain.to_string(),
        }));
    }
    Ok(Json(views))
}

/// Sends the reports of a day within a minute, also those that were sent before.
#[utoipa::path(post, path = "/v1/tls-reports/{day}", params(("day" = String, Path)), request_body = Sending,
    responses((status = 200, body = SendingView), (status = 422, body = Problem)))]
pub(crate) async fn send(
    State(api): State<Api>,
    PathParams(day): PathParams<String>,
    input::Json(sending): input::Json<Sending>,
) -> Result<Json<SendingView>, ApiError> {
    let day = day_of(&day)?;
    let mut domains = domains_of(&api, day).await?;
    if !sending.domains.is_empty() {
        let wanted = sending.domains.iter().map(|domain| DomainName::parse(domain)).collect::<Result<Vec<_>, _>>()?;
        domains.retain(|domain| wanted.contains(domain));
    }
    for some in domains.chunks(TLS_COMMAND_DOMAINS_MAX) {
        change(&api, DirectoryCommand::SendTlsReports { day, domains: some.to_vec() }).await?;
    }
    Ok(Json(SendingView { reports: domains.len() }))
}
