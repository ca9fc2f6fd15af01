//! The quarantine, and the records of messages that were not simply delivered. Restricted placements have their own;
//! the routes show all as one.

use std::time::Duration;

use axum::{Json, extract::State, http::StatusCode};
use futures::{StreamExt, future::try_join_all, stream::FuturesUnordered};
use securanet_gateway::model::{
    Freshness, GroupId, Query,
    queries::{self, ReleaseProgress, TypedQuery},
    screening::{Decision, GROUP, Quarantined, Record, ScreeningCommand, ScreeningReply},
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    input::{PathParams, QueryParams},
};

/// How long a release waits for the deliveries, and the pause between its queries.
const RELEASE_PATIENCE: Duration = Duration::from_secs(15);
const RELEASE_PAUSE: Duration = Duration::from_millis(50);

/// A message that was refused, marked, moved to Junk or quarantined.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RecordView {
    /// Id in logs and in the Received field.
    trace_id: String,
    /// Message-ID, without angle brackets.
    message_id: Option<String>,
    /// When it was received, in milliseconds since 1970.
    received_unix_millis: u64,
    /// Envelope sender.
    sender: String,
    /// Address of the client; `unknown` for queued mail whose Received field names none.
    client: String,
    /// What happened to it.
    decisions: Vec<DecisionView>,
}

/// An action for some recipients, and its cause.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DecisionView {
    /// `mark`, `junk`, `quarantine`, `defer` or `reject`.
    action: &'static str,
    /// `dmarc`, `from`, `attachments`, `greylisting`, or the name of a filter.
    check: String,
    /// Result of the check.
    result: String,
    /// Policy or setting that chose the action.
    policy: String,
    /// The first 20 recipients.
    recipients: Vec<String>,
    /// Number of all recipients.
    count: u32,
}

/// A quarantined message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QuarantinedView {
    /// Id for release and removal.
    id: String,
    /// From, decoded.
    from: String,
    /// Subject, decoded.
    subject: String,
    /// Size in bytes.
    size_bytes: u64,
    /// Origin and reasons.
    #[serde(flatten)]
    record: RecordView,
}

/// A page of the quarantine, oldest first; those of restricted placements follow.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QuarantinePage {
    /// Up to 200 messages; none at the end.
    messages: Vec<QuarantinedView>,
    /// `after` for the next page.
    next: String,
}

/// Result of a release.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Released {
    /// Accounts that have the message; null if some deliveries are still pending.
    received: Option<u32>,
    /// All accounts that it is for.
    accounts: u32,
    /// Accounts that have refused it; they are held recipients now.
    held: u32,
    /// Recipients in the outbound queue.
    outbound: u32,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    #[serde(default)]
    after: Cursor,
}

/// A position in the list. As text: the position in the common quarantine, or shard and position in another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Cursor {
    group: GroupId,
    position: u64,
}

impl Default for Cursor {
    fn default() -> Self {
        Self { group: GROUP, position: 0 }
    }
}

impl TryFrom<String> for Cursor {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Ok(match text.split_once('-') {
            Some((group, position)) => Self { group: GroupId::new(group.parse()?), position: position.parse()? },
            None => Self { group: GROUP, position: text.parse()? },
        })
    }
}

impl std::fmt::Display for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.group != GROUP {
            write!(f, "{}-", self.group.get())?;
        }
        write!(f, "{}", self.position)
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RecordsQuery {
    message_id: String,
}

impl From<Record> for RecordView {
    fn from(record: Record) -> Self {
        let view = |Decision { action, check, result, policy, recipients, count }| DecisionView {
            action: action.name(),
            check,
            result,
            policy,
            recipients,
            count,
        };
        Self {
            trace_id: record.trace_id,
            message_id: record.message_id,
            received_unix_millis: record.at.get(),
            sender: record.sender.to_string(),
            client: if record.client.is_unspecified() { "unknown".to_owned() } else { record.client.to_string() },
            decisions: record.decisions.into_iter().map(view).collect(),
        }
    }
}

impl From<Quarantined> for QuarantinedView {
    fn from(Quarantined { id, record, author, subject, size_bytes }: Quarantined) -> Self {
        Self { id: format!("{id:016x}"), from: author, subject, size_bytes, record: record.into() }
    }
}

/// Lists what the checks did with a message in the last week, by its Message-ID or its log id.
#[utoipa::path(get, path = "/v1/screenings", params(("message_id" = String, Query)),
    responses((status = 200, body = [RecordView])))]
pub(crate) async fn records(
    State(api): State<Api>,
    QueryParams(RecordsQuery { message_id }): QueryParams<RecordsQuery>,
) -> Result<Json<Vec<RecordView>>, ApiError> {
    let bare = message_id.trim().trim_start_matches('<').trim_end_matches('>').to_owned();
    let quarantines = api.client.quarantines().await?;
    let reads = quarantines.into_iter().map(|group| read(&api, group, queries::screening_records(bare.clone())));
    Ok(Json(try_join_all(reads).await?.into_iter().flatten().map(RecordView::from).collect()))
}

/// Lists quarantined messages.
#[utoipa::path(get, path = "/v1/quarantine",
    params(("after" = Option<String>, Query, description = "`next` of the previous page")),
    responses((status = 200, body = QuarantinePage)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(listing): QueryParams<ListQuery>,
) -> Result<Json<QuarantinePage>, ApiError> {
    let mut next = listing.after;
    for group in api.client.quarantines().await? {
        if group < listing.after.group {
            continue;
        }
        let after = if group == listing.after.group { listing.after.position } else { 0 };
        let (messages, position) = read(&api, group, queries::quarantine_page(after)).await?;
        if !messages.is_empty() || group == listing.after.group {
            next = Cursor { group, position };
        }
        if !messages.is_empty() {
            let messages = messages.into_iter().map(QuarantinedView::from).collect();
            return Ok(Json(QuarantinePage { messages, next: next.to_string() }));
        }
    }
    Ok(Json(QuarantinePage { messages: Vec::new(), next: next.to_string() }))
}

/// Shows a quarantined message.
#[utoipa::path(get, path = "/v1/quarantine/{id}", params(("id" = String, Path)),
    responses((status = 200, body = QuarantinedView), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
) -> Result<Json<QuarantinedView>, ApiError> {
    Ok(Json(find(&api, &id).await?.1.into()))
}

/// Delivers a quarantined message to its recipients, and waits up to 15 seconds for their mailboxes.
#[utoipa::path(post, path = "/v1/quarantine/{id}/release", params(("id" = String, Path)),
    responses((status = 200, body = Released), (status = 404, body = Problem), (status = 503, body = Problem)))]
pub(crate) async fn release(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
) -> Result<Json<Released>, ApiError> {
    let (group, _) = find(&api, &id).await?;
    let (items, accounts, outbound) = match change(&api, group, &id, ScreeningCommand::Release(number(&id)?)).await? {
        ScreeningReply::Released { items, accounts, outbound } => (items, accounts, outbound),
        other => return Err(ApiError::unexpected_reply(other)),
    };
    tracing::info!(id, accounts, outbound, "quarantined message released");
    let deadline = Instant::now() + RELEASE_PATIENCE;
    while Instant::now() < deadline {
        if let Ok(ReleaseProgress { pending: 0, held }) =
            read(&api, group, queries::release_progress(items.clone())).await
        {
            return Ok(Json(Released { received: Some(accounts.saturating_sub(held)), accounts, held, outbound }));
        }
        sleep(RELEASE_PAUSE).await;
    }
    Ok(Json(Released { received: None, accounts, held: 0, outbound }))
}

/// Deletes a quarantined message.
#[utoipa::path(delete, path = "/v1/quarantine/{id}", params(("id" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(State(api): State<Api>, PathParams(id): PathParams<String>) -> Result<StatusCode, ApiError> {
    let (group, _) = find(&api, &id).await?;
    change(&api, group, &id, ScreeningCommand::Delete(number(&id)?)).await?;
    tracing::info!(id, "quarantined message deleted");
    Ok(StatusCode::NO_CONTENT)
}

/// A message and its shard. A quarantine that does not respond matters only if no other has the message.
async fn find(api: &Api, id: &str) -> Result<(GroupId, Quarantined), ApiError> {
    let number = number(id)?;
    let search = |group| async move { (group, read(api, group, queries::quarantined(number)).await) };
    let mut searches: FuturesUnordered<_> = api.client.quarantines().await?.into_iter().map(search).collect();
    let mut failure = None;
    while let Some((group, found)) = searches.next().await {
        match found {
            Ok(Some(message)) => return Ok((group, message)),
            Ok(None) => {}
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or_else(|| not_found(id)))
}

async fn read<T>(api: &Api, group: GroupId, query: TypedQuery<Query, T>) -> Result<T, ApiError> {
    Ok(api.client.read_group(group, query, Freshness::Now).await?)
}

async fn change(api: &Api, group: GroupId, id: &str, command: ScreeningCommand) -> Result<ScreeningReply, ApiError> {
    match api.client.screening(group, command).await? {
        ScreeningReply::NotFound => Err(not_found(id)),
        ScreeningReply::Full => {
            Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "too many deliveries are pending")
                .remedy("try again later"))
        }
        reply => Ok(reply),
    }
}

fn number(id: &str) -> Result<u64, ApiError> {
    u64::from_str_radix(id.trim(), 16).map_err(|_| not_found(id))
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("quarantined message {id}")).remedy("`securanet quarantine list` shows the ids")
}
