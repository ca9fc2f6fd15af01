//! Moves of accounts between shards: their progress, and their cancellation.

pub(crate) mod request;
mod targets;

use axum::{Json, extract::State, http::StatusCode};
use futures::{StreamExt, stream};
use securanet_gateway::model::{
    Command, Freshness, GroupId, Query, Reply, StoreError,
    directory::{Account, Page},
    moves::{DirectoryStep, Move, MoveCommand, MoveRefusal, MoveReply, MoveState},
    placement::PlacementName,
    queries::{self, TypedQuery},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    input::{PathParams, QueryParams},
    placements::require_level,
};

/// Accounts of a page: within the limits of a query for their placements, and of a request for moves.
const PAGE_ACCOUNTS: u32 = 500;
/// Queries in flight for the rows of one page.
const QUERIES_MAX: usize = 32;

/// A move.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MoveView {
    /// Number.
    id: u64,
    /// Address of the account; null if it was removed.
    account: Option<String>,
    /// The shard that it leaves.
    from: u32,
    /// The shard that it enters.
    to: u32,
    /// `queued`, `copying`, `waiting`, `cancelling`, or `moved` while the source still has the rows.
    state: &'static str,
    /// Why it waits; it continues by itself once the cause is gone.
    reason: Option<String>,
    /// Messages that the target has.
    copied_messages: u64,
    /// Messages of the account, with deleted ones; 0 until the copy begins.
    messages: u64,
    /// When it was requested, in milliseconds since 1970.
    requested_unix_millis: u64,
    /// When its state or progress last changed.
    changed_unix_millis: u64,
}

/// A page of moves.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MoveList {
    /// Sorted by number. It may be empty before the last page.
    moves: Vec<MoveView>,
    /// `after` for the next page; null at the end.
    next: Option<u64>,
}

/// Query parameters of the list of moves.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    #[serde(default)]
    after: u64,
    #[serde(default)]
    all: bool,
}

/// Lists the moves that are not complete.
#[utoipa::path(get, path = "/v1/moves",
    params(("after" = Option<u64>, Query, description = "`next` of the previous page"),
        ("all" = Option<bool>, Query, description = "also complete moves whose source still has the rows")),
    responses((status = 200, body = MoveList), (status = 503, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(filter): QueryParams<ListQuery>,
) -> Result<Json<MoveList>, ApiError> {
    let rows = read(&api, queries::moves(filter.after)).await?;
    let next = rows.last().map(|row| row.ticket.id);
    let mut views = Vec::new();
    for row in rows {
        if filter.all || !matches!(row.state, MoveState::Moved(_)) {
            views.push(view(&api, row));
        }
    }
    let moves = concurrently(views).await.into_iter().collect::<Result<_, _>>()?;
    Ok(Json(MoveList { moves, next }))
}

/// Shows a move, until its source has deleted the rows or has aborted it.
#[utoipa::path(get, path = "/v1/moves/{id}", params(("id" = u64, Path)),
    responses((status = 200, body = MoveView), (status = 404, body = Problem)))]
pub(crate) async fn show(State(api): State<Api>, PathParams(id): PathParams<u64>) -> Result<Json<MoveView>, ApiError> {
    let row = read(&api, queries::move_by_id(id)).await?.ok_or_else(|| no_move(id))?;
    Ok(Json(view(&api, row).await?))
}

/// Cancels a move. It still completes if the source has already released the account.
#[utoipa::path(delete, path = "/v1/moves/{id}", params(("id" = u64, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn cancel(State(api): State<Api>, PathParams(id): PathParams<u64>) -> Result<StatusCode, ApiError> {
    match step(&api, DirectoryStep::Cancel(id)).await? {
        MoveReply::Done => Ok(StatusCode::NO_CONTENT),
        MoveReply::Refused(MoveRefusal::NoMove) => Err(no_move(id)),
        MoveReply::Refused(refusal) => Err(ApiError::conflict(refusal)),
        other => Err(ApiError::unexpected_reply(other)),
    }
}

fn no_move(id: u64) -> ApiError {
    ApiError::not_found(format!("move {id}")).remedy("`securanet move list` shows them all")
}

async fn view(api: &Api, row: Move) -> Result<MoveView, StoreError> {
    let account = api.client.read(queries::account_by_id(row.ticket.account)).await?;
    let progress = row.progress;
    Ok(MoveView {
        id: row.ticket.id,
        account: account.map(|account| account.address.to_string()),
        from: row.ticket.source.get(),
        to: row.ticket.target.get(),
        state: match row.state {
            MoveState::Moved(_) => "moved",
            MoveState::Cancelled => "cancelling",
            MoveState::Requested if progress.waiting.is_some() => "waiting",
            MoveState::Requested if progress.copied_bytes > 0 => "copying",
            MoveState::Requested => "queued",
        },
        reason: progress.waiting.as_ref().map(ToString::to_string),
        copied_messages: progress.copied_messages,
        messages: progress.messages,
        requested_unix_millis: row.requested.get(),
        changed_unix_millis: row.changed.get(),
    })
}

async fn read<T>(api: &Api, query: TypedQuery<Query, T>) -> Result<T, ApiError> {
    require_level(api)?;
    Ok(api.client.read_group(GroupId::DIRECTORY, query, Freshness::Now).await?)
}

async fn step(api: &Api, step: DirectoryStep) -> Result<MoveReply, ApiError> {
    require_level(api)?;
    let mut executed =
        api.client.execute(GroupId::DIRECTORY, vec![Command::Move(MoveCommand::Directory(step))]).await?;
    match executed.replies.pop() {
        Some(Reply::Move(reply)) => Ok(reply),
        other => Err(ApiError::unexpected_reply(other)),
    }
}

/// The results in the order of the queries.
pub(crate) async fn concurrently<F: Future>(queries: Vec<F>) -> Vec<F::Output> {
    stream::iter(queries).buffered(QUERIES_MAX).collect().await
}

/// Some accounts, each with the placement in which it belongs.
pub(crate) struct AccountPage {
    pub(crate) accounts: Vec<(Account, PlacementName)>,
    /// The next page begins after this address; none at the end.
    pub(crate) last: Option<String>,
}

impl AccountPage {
    /// The accounts after an address.
    pub(crate) async fn read(api: &Api, after: Option<String>) -> Result<Self, ApiError> {
        let accounts = api.client.read(queries::accounts(None, Page { after, rows_max: PAGE_ACCOUNTS })).await?;
        let last = accounts.last().map(|account| account.address.canonical());
        Ok(Self { last, ..Self::of(api, accounts).await? })
    }

    /// These accounts, without those that were removed meanwhile.
    pub(crate) async fn of(api: &Api, accounts: Vec<Account>) -> Result<Self, ApiError> {
        let ids = accounts.iter().map(|account| account.id).collect();
        let wanted = api.client.read(queries::wanted_placements(ids)).await?;
        let accounts = accounts.into_iter().zip(wanted).filter_map(|(account, wanted)| Some((account, wanted?)));
        Ok(Self { accounts: accounts.collect(), last: None })
    }
}
