//! Deleted mail of an account: listing, recovery and purge.
//!
//! Each request handles one page and returns where the next begins, so that none takes long and a client can show
//! progress.

pub(crate) mod removed;
pub(crate) mod usage;

use std::collections::BTreeMap;

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        EmailId, Freshness, GroupId, MailboxName, SystemFlags, UnixMillis,
        account::AccountRefusal,
        deleted::{Amount, DeletedCommand, DeletedMessage, DeletedPage, EMAILS_MAX, Heading, Selection},
        directory::Account,
        queries,
    },
    store::deleted::DeletedError,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    accounts::{self, location},
    input::{self, PathParams, QueryParams},
};

/// A deleted message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DeletedView {
    /// Id for recovery and purge.
    id: u64,
    /// When it was deleted, in milliseconds since 1970.
    deleted_unix_millis: u64,
    /// The mailbox from which it was deleted.
    mailbox: String,
    /// Size in bytes.
    size_bytes: u64,
    /// The flags that a recovery restores.
    flags: Vec<String>,
    /// First address of From.
    from: Option<String>,
    /// Start of the subject, decoded.
    subject: Option<String>,
}

/// A page of deleted messages, ascending by id.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DeletedPageView {
    /// The messages; there may be none although a page follows.
    messages: Vec<DeletedView>,
    /// `after` for the next page; null at the end.
    next: Option<u64>,
}

/// Query parameters of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    since_unix_millis: Option<u64>,
    mailbox: Option<String>,
    /// Separated by commas.
    ids: Option<String>,
    after: Option<u64>,
}

/// The deleted messages that meet all given conditions.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeletedSelection {
    /// Deleted at this time or later, in milliseconds since 1970.
    since_unix_millis: Option<u64>,
    /// Deleted from this mailbox or one below it.
    mailbox: Option<String>,
    /// With one of these 1 to 2,000 ids.
    ids: Option<Vec<u64>>,
    /// `next` of the previous response.
    after: Option<u64>,
    /// Only for a recovery: the mailbox for all messages, instead of their own.
    into: Option<String>,
}

/// What one request has recovered or purged.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DeletedProgress {
    /// Number of messages.
    messages: u64,
    /// Their size in bytes.
    bytes: u64,
    /// Repeat the request with this as `after`; null at the end.
    next: Option<u64>,
}

impl DeletedProgress {
    fn new(done: Amount, page: &DeletedPage) -> Self {
        Self { messages: done.messages, bytes: done.bytes, next: page.next.map(EmailId::get) }
    }
}

impl From<DeletedMessage> for DeletedView {
    fn from(DeletedMessage { email, deletion, heading }: DeletedMessage) -> Self {
        let system = SystemFlags::NAMED.into_iter().filter(|(flag, _)| deletion.flags.system.contains(*flag));
        let keywords = deletion.flags.keywords().iter().map(|keyword| keyword.as_str().to_owned());
        let (from, subject) = match heading {
            Heading::Decoded { from, subject } => (Some(from), Some(subject)),
            Heading::Omitted | Heading::Sealed(_) => (None, None),
        };
        Self {
            id: email.get(),
            deleted_unix_millis: deletion.deleted.get(),
            mailbox: deletion.mailbox.to_string(),
            size_bytes: deletion.size_bytes,
            flags: system.map(|(_, name)| name.to_owned()).chain(keywords).collect(),
            from,
            subject,
        }
    }
}

impl From<DeletedError> for ApiError {
    fn from(error: DeletedError) -> Self {
        match error {
            DeletedError::Store(error) => error.into(),
            DeletedError::Account(refusal) => refusal.into(),
            DeletedError::Directory(refusal) => refusal.into(),
        }
    }
}

/// Refuses a group whose deletions are still final, with the reason.
async fn require_retention(api: &Api, group: GroupId) -> Result<(), ApiError> {
    let remedy = if !api.client.supports_deleted_mail(group) {
        "it is kept as soon as all nodes run this release; `securanet status` names those to upgrade"
    } else if api.client.read_group(group, queries::retained(), Freshness::Now).await?.is_none() {
        "the stores start to keep it within seconds, if the group has a leader"
    } else {
        return Ok(());
    };
    let error = "nothing is recoverable, because this cluster does not keep deleted mail yet";
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error).remedy(remedy))
}

async fn page(
    api: &Api,
    account: &Account,
    wanted: &DeletedSelection,
    with_headings: bool,
) -> Result<DeletedPage, ApiError> {
    // An empty list must not select everything.
    if wanted.ids.as_ref().is_some_and(|ids| !(1..=EMAILS_MAX).contains(&ids.len())) {
        return Err(ApiError::unprocessable(format!("give 1 to {EMAILS_MAX} ids, or leave them out")));
    }
    let selection = Selection {
        since: wanted.since_unix_millis.map(UnixMillis::new),
        mailbox: wanted.mailbox.as_deref().map(MailboxName::parse).transpose()?,
        emails: wanted.ids.iter().flatten().copied().map(EmailId::new).collect(),
    };
    require_retention(api, account.group).await?;
    let query = queries::deleted_messages(account.id, selection, wanted.after.map(EmailId::new), with_headings);
    Ok(api.client.read_group(account.group, query, Freshness::Now).await?)
}

/// Lists the deleted messages of an account that can be recovered.
#[utoipa::path(get, path = "/v1/accounts/{address}/deleted",
    params(("address" = String, Path),
        ("since_unix_millis" = Option<u64>, Query, description = "only those deleted at this time or later"),
        ("mailbox" = Option<String>, Query, description = "only those of this mailbox and those below it"),
        ("ids" = Option<String>, Query, description = "only those with these ids, separated by commas"),
        ("after" = Option<u64>, Query, description = "`next` of the previous page")),
    responses((status = 200, body = DeletedPageView), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    QueryParams(ListQuery { since_unix_millis, mailbox, ids, after }): QueryParams<ListQuery>,
) -> Result<Json<DeletedPageView>, ApiError> {
    let ids = ids.map(|ids| ids.split(',').map(|id| id.trim().parse()).collect::<Result<Vec<u64>, _>>()).transpose();
    let ids = ids.map_err(|_| ApiError::unprocessable("ids are numbers, separated by commas"))?;
    let account = accounts::find(&api, &address).await?;
    let wanted = DeletedSelection { since_unix_millis, mailbox, ids, after, into: None };
    let DeletedPage { messages, next } = page(&api, &account, &wanted, true).await?;
    let messages = messages.into_iter().map(DeletedView::from).collect();
    Ok(Json(DeletedPageView { messages, next: next.map(EmailId::get) }))
}

/// Groups a page by the mailbox that replaces a message's own: `into`, or the one that has its special use now.
async fn by_destination(
    api: &Api,
    account: &Account,
    page: &DeletedPage,
    into: Option<MailboxName>,
) -> Result<BTreeMap<Option<MailboxName>, Vec<EmailId>>, ApiError> {
    let mut special = api.client.read_account(location(account), queries::mailboxes()).await??;
    special.retain(|info| info.special_use.is_some());
    let mut groups: BTreeMap<Option<MailboxName>, Vec<EmailId>> = BTreeMap::new();
    for DeletedMessage { email, deletion, .. } in &page.messages {
        let renamed =
            special.iter().find(|info| info.special_use == deletion.special_use && info.name != deletion.mailbox);
        groups.entry(into.as_ref().or(renamed.map(|info| &info.name)).cloned()).or_default().push(*email);
    }
    Ok(groups)
}

/// Recovers one page of deleted messages, with new UIDs. Missing mailboxes are created.
#[utoipa::path(post, path = "/v1/accounts/{address}/deleted/recover", params(("address" = String, Path)),
    request_body = DeletedSelection,
    responses((status = 200, body = DeletedProgress), (status = 404, body = Problem), (status = 422, body = Problem),
        (status = 507, body = Problem)))]
pub(crate) async fn recover(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(wanted): input::Json<DeletedSelection>,
) -> Result<Json<DeletedProgress>, ApiError> {
    let into = wanted.into.as_deref().map(MailboxName::parse).transpose()?;
    let account = accounts::find(&api, &address).await?;
    let page = page(&api, &account, &wanted, false).await?;
    let mut done = Amount::default();
    let mut ended = Ok(());
    for (into, emails) in by_destination(&api, &account, &page, into).await? {
        let command =
            |emails| DeletedCommand::Recover { account: location(&account).account, emails, into: into.clone() };
        ended = api.client.deleted_in_steps(account.group, &emails, &mut done, command).await;
        if ended.is_err() {
            break;
        }
    }
    if done.messages > 0 {
        tracing::info!(account = %account.address, messages = done.messages, "deleted mail recovered");
    }
    match ended {
        Ok(()) => Ok(Json(DeletedProgress::new(done, &page))),
        // Reports what was done. The next request begins with the message that was refused, and gets the refusal.
        Err(DeletedError::Account(_)) if done.messages > 0 => {
            Ok(Json(DeletedProgress { next: Some(wanted.after.unwrap_or(0)), ..DeletedProgress::new(done, &page) }))
        }
        Err(DeletedError::Account(AccountRefusal::TooMany(limit))) => {
            Err(ApiError::conflict(format!("an account has at most {limit} mailboxes"))
                .remedy("recover the messages into an existing mailbox"))
        }
        Err(error) => Err(error.into()),
    }
}

/// Destroys one page of deleted messages. Only the API of a store may do this.
#[utoipa::path(post, path = "/v1/accounts/{address}/deleted/purge", params(("address" = String, Path)),
    request_body = DeletedSelection,
    responses((status = 200, body = DeletedProgress), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn purge(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(wanted): input::Json<DeletedSelection>,
) -> Result<Json<DeletedProgress>, ApiError> {
    if wanted.into.is_some() {
        return Err(ApiError::unprocessable("`into` is only for a recovery"));
    }
    let account = accounts::find(&api, &address).await?;
    let page = page(&api, &account, &wanted, false).await?;
    let emails: Vec<_> = page.messages.iter().map(|message| (message.email, message.deletion.deleted)).collect();
    let done = api.client.purge_deleted(account.group, account.id, &emails).await?;
    tracing::info!(account = %account.address, messages = done.messages, "deleted mail purged by an operator");
    Ok(Json(DeletedProgress::new(done, &page)))
}
