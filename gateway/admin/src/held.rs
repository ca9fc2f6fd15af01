//! Held recipients: mail was accepted for them, but their account refused it. An operator decides what to do with it.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::model::{
    AccountId, Freshness, GroupId,
    delivery::{HeldKey, HeldRecipient, HeldRedirect, QueueCommand, QueueReply},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    accounts::{find, location},
    input,
    input::{PathParams, QueryParams},
};

/// Rows per page.
const ROWS_MAX: usize = 200;

/// Id of a held recipient. As text: queue group, item, refusing group, position, account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct HeldId {
    queue: GroupId,
    key: HeldKey,
}

impl HeldId {
    fn parse(text: &str) -> Result<Self, ApiError> {
        let unknown = || {
            ApiError::unprocessable(format!("{text:?} is not the id of a held recipient"))
                .remedy("list the held recipients")
        };
        let numbers: Result<Vec<u64>, _> = text.split('-').map(str::parse).collect();
        let Ok([queue, item, target, position, account]) = numbers.as_deref() else { return Err(unknown()) };
        let short = |number: &u64| u32::try_from(*number).map_err(|_| unknown());
        let target = GroupId::new(short(target)?);
        let account = AccountId::new(*account);
        let key = HeldKey { item: *item, target, position: short(position)?, account };
        Ok(Self { queue: GroupId::new(short(queue)?), key })
    }
}

impl std::fmt::Display for HeldId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let HeldKey { item, target, position, account } = self.key;
        write!(f, "{}-{item}-{}-{position}-{}", self.queue.get(), target.get(), account.get())
    }
}

/// A held recipient.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HeldView {
    /// Id for release and removal.
    id: String,
    /// Id of the account that refused the mail.
    account: u64,
    /// Main address of the account; null if the account was removed.
    address: Option<String>,
    /// Reason of the refusal.
    refusal: String,
    /// When it was held, in milliseconds since 1970.
    since_unix_millis: u64,
    /// When the message was accepted, in milliseconds since 1970.
    queued_unix_millis: u64,
    /// Envelope sender.
    sender: String,
    /// Size in bytes.
    size_bytes: u64,
}

/// Query parameters of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    after: Option<String>,
}

/// Options of a release.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Release {
    /// Main address of another account to deliver to; null retries the same account.
    to: Option<String>,
}

/// Lists up to 200 held recipients behind `after`, ordered by queue group and item. An empty list means the end.
#[utoipa::path(get, path = "/v1/held",
    params(("after" = Option<String>, Query, description = "id of the last entry of the previous page")),
    responses((status = 200, body = [HeldView]), (status = 422, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(listing): QueryParams<ListQuery>,
) -> Result<Json<Vec<HeldView>>, ApiError> {
    let after = listing.after.as_deref().map(HeldId::parse).transpose()?;
    let first = after.map_or(1, |after| after.queue.get());
    let mut views = Vec::new();
    for queue in api.client.shards_in_use().await? {
        if queue.get() < first {
            continue;
        }
        let mut behind = after.filter(|after| after.queue == queue).map(|after| after.key);
        while views.len() < ROWS_MAX {
            let rows = page(&api, queue, behind, ROWS_MAX - views.len()).await?;
            let Some(last) = rows.last() else { break };
            behind = Some(last.key);
            for row in rows {
                views.push(view(&api, queue, row).await?);
            }
        }
    }
    Ok(Json(views))
}

async fn page(api: &Api, queue: GroupId, after: Option<HeldKey>, rows: usize) -> Result<Vec<HeldRecipient>, ApiError> {
    let rows_max = u32::try_from(rows).unwrap_or(u32::MAX);
    Ok(api.client.read_group(queue, queries::held_recipients(after, rows_max), Freshness::Now).await?)
}

async fn view(api: &Api, queue: GroupId, row: HeldRecipient) -> Result<HeldView, ApiError> {
    let account = api.client.read(queries::account_by_id(row.key.account)).await?;
    Ok(HeldView {
        id: HeldId { queue, key: row.key }.to_string(),
        account: row.key.account.get(),
        address: account.map(|account| account.address.to_string()),
        refusal: row.refusal.to_string(),
        since_unix_millis: row.since.get(),
        queued_unix_millis: row.queued.get(),
        sender: row.sender.to_string(),
        size_bytes: row.size_bytes,
    })
}

/// Retries delivery to a held recipient. If the account refuses again, the recipient is held under a new id.
#[utoipa::path(post, path = "/v1/held/{id}/release", params(("id" = String, Path)), request_body = Release,
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem),
        (status = 503, body = Problem)))]
pub(crate) async fn release(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    input::Json(release): input::Json<Release>,
) -> Result<StatusCode, ApiError> {
    let held = HeldId::parse(&id)?;
    let to = match release.to {
        Some(address) => {
            let location = location(&find(&api, &address).await?);
            check_residency(&api, held, &address, location.group).await?;
            Some(HeldRedirect { group: location.group, account: location.account })
        }
        None => None,
    };
    decide(&api, &id, held.queue, QueueCommand::Release { held: held.key, to }).await
}

/// Refuses to redirect mail of a restricted placement to an account at other sites.
async fn check_residency(api: &Api, held: HeldId, address: &str, to: GroupId) -> Result<(), ApiError> {
    let shards = api.client.shards_in_use().await?;
    if !shards.contains(&held.queue) {
        return Err(ApiError::not_found(format!("held recipient {held}")));
    }
    for from in [held.queue, held.key.target].into_iter().filter(|from| shards.contains(from)) {
        if api.client.may_copy(from, to).await? {
            return Ok(());
        }
    }
    Err(ApiError::unprocessable(format!(
        "the message is of a restricted placement, which does not allow that of {address}"
    ))
    .remedy("release it to an account of the same placement; `securanet shard list` shows the placements"))
}

/// Discards the mail of a held recipient.
#[utoipa::path(delete, path = "/v1/held/{id}", params(("id" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn discard(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    let held = HeldId::parse(&id)?;
    decide(&api, &id, held.queue, QueueCommand::Discard(held.key)).await
}

async fn decide(api: &Api, id: &str, queue: GroupId, command: QueueCommand) -> Result<StatusCode, ApiError> {
    if !api.client.shards_in_use().await?.contains(&queue) {
        return Err(ApiError::not_found(format!("held recipient {id}")));
    }
    match api.client.queue(queue, command).await? {
        QueueReply::Released(_) | QueueReply::Discarded => Ok(StatusCode::NO_CONTENT),
        QueueReply::NotHeld => Err(ApiError::not_found(format!("held recipient {id}"))
            .remedy("it was released, discarded or held again under a new id: list the held recipients")),
        QueueReply::WindowFull(group) => {
            let error = format!("too many deliveries to group {group} are pending");
            Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error).remedy("try again when fewer are pending"))
        }
        other => Err(ApiError::unexpected_reply(other)),
    }
}
