//! Outbound queue: listing, message history and operator actions.

mod view;

use axum::{Json, extract::State};
use securanet_gateway::model::{
    Address, Command, Freshness, GroupId, RecipientAddress, Reply, ReversePath,
    outbound::{
        Action, Filter, ItemView, OutboundCommand, OutboundReply, RecipientId, RecipientView, State as RecipientState,
    },
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::view::{QueuedView, view};
use crate::{
    Api, ApiError, Problem, input,
    input::{PathParams, QueryParams},
    reroute,
};

/// Items per page.
const ROWS_MAX: u32 = 200;
/// Recipients and attempts after which a page gets no further item: about ten megabytes if remote replies were long.
const PAGE_LINES: usize = 10_000;
/// Largest assumed difference between the clocks of gateway and store when the age of an item is compared with a log
/// id.
pub(crate) const CLOCK_SKEW_MILLIS: u64 = 600_000;
/// Recipients per command.
const OPERATE_MAX: usize = 1000;

/// Id of an item. As text: its group and its number there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ItemId {
    group: GroupId,
    item: u64,
}

impl ItemId {
    fn parse(text: &str) -> Result<Self, ApiError> {
        let numbers = text.split_once('-').and_then(|(group, item)| Some((group.parse().ok()?, item.parse().ok()?)));
        let unknown = || {
            ApiError::unprocessable(format!("{text:?} is not the id of a queue item"))
                .remedy("list the queue to see the ids")
        };
        let (group, item) = numbers.ok_or_else(unknown)?;
        // Group 0 is the directory and has no queue.
        if group == 0 { Err(unknown()) } else { Ok(Self { group: GroupId::new(group), item }) }
    }
}

impl std::fmt::Display for ItemId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.group.get(), self.item)
    }
}

/// A page of the queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueuePage {
    /// Ordered by group, newest first.
    items: Vec<QueuedView>,
    /// `after` for the next page; null at the end. An empty page is not necessarily the last one.
    next: Option<String>,
}

/// Query parameters of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    destination: Option<String>,
    sender: Option<String>,
    recipient: Option<String>,
    #[serde(default)]
    ended: bool,
    after: Option<String>,
}

/// An action of an operator.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Operation {
    /// `hold`, `release`, `retry`, `cancel` (without a DSN), `fail` (with a DSN) or `reroute`.
    action: String,
    /// New destination of `reroute`: a domain or `route:NAME`.
    to: Option<String>,
    /// Only this item.
    id: Option<String>,
    /// Only recipients with this destination.
    destination: Option<String>,
    /// Only items from this sender; `<>` for DSNs.
    sender: Option<String>,
    /// Only this recipient.
    recipient: Option<String>,
    /// All items; required if no other field restricts them.
    #[serde(default)]
    all: bool,
}

/// Result of an action.
#[derive(Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct Operated {
    /// Recipients to which the action was applied.
    changed: u64,
    /// Recipients whose state did not permit the action: an attempt is in progress, or they are finished.
    unchanged: u64,
    /// Something that the operator should check.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Query parameters of a trace.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TraceQuery {
    message_id: String,
}

const fn is_ended(state: RecipientState) -> bool {
    matches!(state, RecipientState::Delivered | RecipientState::Failed | RecipientState::Cancelled)
}

fn sender_of(text: &str) -> Result<ReversePath, ApiError> {
    match text.trim_start_matches('<').trim_end_matches('>') {
        "" => Ok(ReversePath::Null),
        address => Ok(ReversePath::Address(Address::parse(address)?)),
    }
}

fn filter(
    destination: Option<&String>,
    sender: Option<&String>,
    recipient: Option<&String>,
    ended: bool,
) -> Result<Filter, ApiError> {
    Ok(Filter {
        destination: destination.cloned(),
        sender: sender.map(|sender| sender_of(sender)).transpose()?,
        recipient: recipient.map(|address| RecipientAddress::parse(address)).transpose()?,
        ended,
    })
}

/// A page of a group's items, newest first, and the item before which the next page begins.
async fn page(
    api: &Api,
    group: GroupId,
    filter: Filter,
    before: Option<u64>,
    rows_max: u32,
) -> Result<(Vec<ItemView>, Option<u64>), ApiError> {
    Ok(api.client.read_group(group, queries::outbound_items(filter, before, rows_max), Freshness::Now).await?)
}

/// Lists the outbound queue in pages, ordered by group, newest first.
#[utoipa::path(get, path = "/v1/queue",
    params(("destination" = Option<String>, Query, description = "a domain, an address literal, or route:NAME"),
        ("sender" = Option<String>, Query, description = "`<>` for DSNs"),
        ("recipient" = Option<String>, Query), ("ended" = Option<bool>, Query, description = "include finished items"),
        ("after" = Option<String>, Query, description = "`next` of the previous page")),
    responses((status = 200, body = QueuePage), (status = 422, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(listing): QueryParams<ListQuery>,
) -> Result<Json<QueuePage>, ApiError> {
    let ListQuery { destination, sender, recipient, ended, after } = &listing;
    let filter = filter(destination.as_ref(), sender.as_ref(), recipient.as_ref(), *ended)?;
    let after = after.as_deref().map(ItemId::parse).transpose()?;
    let mut shards = api.client.shards_in_use().await?;
    shards.retain(|shard| after.is_none_or(|after| *shard >= after.group));
    let mut shards = shards.into_iter().peekable();
    let mut before = after.map(|after| after.item).filter(|item| *item > 0);
    let mut items = Vec::new();
    let mut lines = 0;
    while let Some(of) = shards.peek().copied() {
        let rows_max = ROWS_MAX - u32::try_from(items.len()).unwrap_or(ROWS_MAX);
        let (found, next) = page(&api, of, filter.clone(), before, rows_max).await?;
        let recipients = found.iter().flat_map(|item| &item.recipients);
        lines += recipients.map(|recipient| 1 + recipient.history.len()).sum::<usize>();
        items.extend(found.into_iter().map(|item| view(of, item)));
        before = next;
        if before.is_none() {
            shards.next();
        }
        if items.len() >= ROWS_MAX as usize || lines >= PAGE_LINES {
            break;
        }
    }
    // Item 0 means: begin with the newest item of the group.
    let next = shards.next().map(|group| ItemId { group, item: before.unwrap_or(0) }.to_string());
    Ok(Json(QueuePage { items, next }))
}

async fn find(api: &Api, id: &str) -> Result<(GroupId, ItemView), ApiError> {
    let ItemId { group, item } = ItemId::parse(id)?;
    if !api.client.shards_in_use().await?.contains(&group) {
        return Err(ApiError::not_found(format!("item {id} in the queue")));
    }
    let view = api.client.read_group(group, queries::outbound_item(item), Freshness::Now).await?;
    view.map(|view| (group, *view)).ok_or_else(|| ApiError::not_found(format!("item {id} in the queue")))
}

/// Shows an item with all its attempts.
#[utoipa::path(get, path = "/v1/queue/{id}", params(("id" = String, Path)),
    responses((status = 200, body = QueuedView), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
) -> Result<Json<QueuedView>, ApiError> {
    let (group, item) = find(&api, &id).await?;
    Ok(Json(view(group, item)))
}

fn action(operation: &Operation, routes: Option<&[String]>) -> Result<Action, ApiError> {
    let to = operation.to.as_deref().filter(|to| !to.is_empty());
    if operation.action != "reroute" && to.is_some() {
        return Err(ApiError::unprocessable("`to` is valid only for reroute"));
    }
    match operation.action.as_str() {
        "hold" => Ok(Action::Hold),
        "release" => Ok(Action::Release),
        "retry" => Ok(Action::RetryNow),
        "cancel" => Ok(Action::Cancel),
        "fail" => Ok(Action::Fail),
        "reroute" => match to {
            Some(to) => reroute::destination_of(to, routes).map(Action::Reroute),
            None => Err(ApiError::unprocessable("reroute needs `to`: a domain or route:NAME")),
        },
        other => Err(ApiError::unprocessable(format!("unknown action {other:?}"))
            .remedy("use hold, release, retry, cancel, fail or reroute")),
    }
}

/// The unfinished recipients of an item that match the filter.
fn matching(item: &ItemView, filter: &Filter) -> Vec<RecipientId> {
    let matches = |recipient: &&RecipientView| {
        let destination = filter.destination.as_ref().is_none_or(|wanted| *wanted == recipient.recipient.destination);
        let address = filter.recipient.as_ref().is_none_or(|wanted| *wanted == recipient.recipient.address);
        destination && address && !is_ended(recipient.state)
    };
    let positions = item.recipients.iter().filter(matches).map(|recipient| recipient.position);
    positions.map(|position| RecipientId { item: item.item, position }).collect()
}

async fn command(api: &Api, group: GroupId, places: &[RecipientId], action: &Action) -> Result<Operated, ApiError> {
    let mut operated = Operated::default();
    for places in places.chunks(OPERATE_MAX) {
        let operate = OutboundCommand::Operate { places: places.to_vec(), action: action.clone() };
        let mut executed = api.client.execute(group, vec![Command::Outbound(operate)]).await?;
        match executed.replies.pop() {
            Some(Reply::Outbound(OutboundReply::Operated(done))) => {
                let changed = done.iter().filter(|done| **done).count() as u64;
                operated.changed += changed;
                operated.unchanged += done.len() as u64 - changed;
            }
            other => return Err(ApiError::unexpected_reply(other)),
        }
    }
    Ok(operated)
}

/// Holds, releases, retries, cancels, fails or reroutes one item or all that match.
#[utoipa::path(post, path = "/v1/queue", request_body = Operation,
    responses((status = 200, body = Operated), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn operate(
    State(api): State<Api>,
    input::Json(operation): input::Json<Operation>,
) -> Result<Json<Operated>, ApiError> {
    let routes = api.node.routes();
    let action = action(&operation, routes.as_deref())?;
    let warning = reroute::warning(&action, routes.is_some());
    let Operation { id, destination, sender, recipient, all, .. } = &operation;
    let filter = filter(destination.as_ref(), sender.as_ref(), recipient.as_ref(), false)?;
    if let Some(id) = id {
        let (group, item) = find(&api, id).await?;
        if filter.sender.as_ref().is_some_and(|sender| *sender != item.sender) {
            return Ok(Json(Operated { warning, ..Operated::default() }));
        }
        let operated = command(&api, group, &matching(&item, &filter), &action).await?;
        return Ok(Json(Operated { warning, ..operated }));
    }
    if !all && filter == Filter::default() {
        return Err(ApiError::unprocessable("no filter selects the items")
            .remedy("specify an id, a destination, a sender or a recipient, or select all items (--all)"));
    }
    let mut operated = Operated { warning, ..Operated::default() };
    for group in api.client.shards_in_use().await? {
        let mut before = None;
        loop {
            let (items, next) = page(&api, group, filter.clone(), before, ROWS_MAX).await?;
            let places: Vec<RecipientId> = items.iter().flat_map(|item| matching(item, &filter)).collect();
            let done = command(&api, group, &places, &action).await?;
            operated.changed += done.changed;
            operated.unchanged += done.unchanged;
            before = next;
            if before.is_none() {
                break;
            }
        }
    }
    Ok(Json(operated))
}

/// Creation time of a log id, in milliseconds since 1970; `None` if the text is not a log id (UUID version 7).
pub(crate) fn log_id_created(text: &str) -> Option<u64> {
    let dashes = [8, 13, 18, 23];
    let is_uuid = text.len() == 36
        && text.bytes().enumerate().all(|(at, byte)| match byte {
            b'-' => dashes.contains(&at),
            byte => byte.is_ascii_hexdigit() && !dashes.contains(&at),
        });
    if !is_uuid {
        return None;
    }
    u64::from_str_radix(&text.chars().filter(char::is_ascii_hexdigit).take(12).collect::<String>(), 16).ok()
}

/// The items with a log id. They are searched from the newest one back to the creation time of the id.
async fn by_log_id(api: &Api, group: GroupId, id: &str, log_id_created: u64) -> Result<Vec<ItemView>, ApiError> {
    let filter = Filter { ended: true, ..Filter::default() };
    let mut found = Vec::new();
    let mut before = None;
    loop {
        let (items, next) = page(api, group, filter.clone(), before, ROWS_MAX).await?;
        let are_older = items.last().is_some_and(|item| item.queued.get() + CLOCK_SKEW_MILLIS < log_id_created);
        found.extend(items.into_iter().filter(|item| item.trace_id.eq_ignore_ascii_case(id)));
        before = next;
        if before.is_none() || are_older {
            return Ok(found);
        }
    }
}

/// Shows the history of a message: all queue items with its Message-ID (with or without angle brackets) or with its log
/// id, which is also in DSNs.
#[utoipa::path(get, path = "/v1/trace", params(("message_id" = String, Query)),
    responses((status = 200, body = [QueuedView]), (status = 404, body = Problem)))]
pub(crate) async fn trace(
    State(api): State<Api>,
    QueryParams(TraceQuery { message_id }): QueryParams<TraceQuery>,
) -> Result<Json<Vec<QueuedView>>, ApiError> {
    let bare = message_id.trim().trim_start_matches('<').trim_end_matches('>');
    let mut views = Vec::new();
    let log_id = log_id_created(bare);
    for group in api.client.shards_in_use().await? {
        if let Some(log_id_created) = log_id {
            views.extend(by_log_id(&api, group, bare, log_id_created).await?.into_iter().map(|item| view(group, item)));
        }
        for written in [format!("<{bare}>"), bare.to_owned()] {
            let items = api.client.read_group(group, queries::outbound_by_message_id(written), Freshness::Now).await?;
            views.extend(items.into_iter().map(|item| view(group, item)));
        }
    }
    if views.is_empty() {
        return Err(ApiError::not_found(format!("message {message_id} in the outbound queue")).remedy(
            "mail for local mailboxes is found with `securanet trace ID --to ADDRESS`; for other mail use the Message-ID \
             as written, or the id in the logs; finished items are stored only for a while",
        ));
    }
    views.sort_by_key(|view| std::cmp::Reverse(view.queued_unix_millis));
    Ok(Json(views))
}
