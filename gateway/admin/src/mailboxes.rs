//! Mailboxes of an account: listing, creation, renaming and removal.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::model::{
    MailboxName, SpecialUse,
    account::{AccountCommand, AccountReply, MailboxInfo},
    directory::Account,
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    accounts::{command, find, location},
    input,
    input::PathParams,
};

/// A mailbox.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MailboxView {
    /// Id in its account, which it keeps when it is renamed.
    id: u32,
    /// Name.
    name: String,
    /// Special use, for example `\Sent`.
    special_use: Option<&'static str>,
    /// Number of messages.
    messages: u64,
    /// Number of unread messages.
    unseen: u64,
    /// Size in bytes.
    size_bytes: u64,
    /// RFC 9051 UIDVALIDITY.
    uid_validity: u32,
    /// RFC 9051 UIDNEXT.
    uid_next: u32,
    /// Whether the mailbox is subscribed; most mail clients show only such mailboxes.
    subscribed: bool,
}

impl From<MailboxInfo> for MailboxView {
    fn from(info: MailboxInfo) -> Self {
        Self {
            id: info.id.get(),
            name: info.name.to_string(),
            special_use: info.special_use.map(|special| special.attribute()),
            messages: info.messages,
            unseen: info.unseen,
            size_bytes: info.size_bytes,
            uid_validity: info.uid_validity.get(),
            uid_next: info.uid_next.get(),
            subscribed: info.subscribed,
        }
    }
}

/// Name of a mailbox.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewName {
    /// Name, with levels separated by `/`.
    name: String,
}

/// A mailbox to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewMailbox {
    /// Name, with levels separated by `/`.
    name: String,
    /// Special use, for example `\Sent`; no other mailbox may have it.
    special_use: Option<String>,
}

fn parse_special_use(text: &str) -> Result<SpecialUse, ApiError> {
    SpecialUse::ALL.into_iter().find(|one| one.attribute().eq_ignore_ascii_case(text.trim())).ok_or_else(|| {
        let known = SpecialUse::ALL.map(SpecialUse::attribute).join(", ");
        ApiError::unprocessable(format!("{text:?} is not a special use: use one of {known}"))
    })
}

/// The mailbox with this name.
pub(crate) async fn by_name(api: &Api, account: &Account, name: &str) -> Result<MailboxInfo, ApiError> {
    let info =
        api.client.read_account(location(account), queries::mailbox_by_name(MailboxName::parse(name)?)).await??;
    info.map(|info| *info).ok_or_else(|| ApiError::not_found(format!("mailbox {name}")))
}

fn done(reply: AccountReply) -> Result<(), ApiError> {
    if let AccountReply::Refused(refusal) = reply { Err(refusal.into()) } else { Ok(()) }
}

/// Lists an account's mailboxes, sorted by name.
#[utoipa::path(get, path = "/v1/accounts/{address}/mailboxes", params(("address" = String, Path)),
    responses((status = 200, body = [MailboxView]), (status = 404, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<Vec<MailboxView>>, ApiError> {
    let account = find(&api, &address).await?;
    let rows = api.client.read_account(location(&account), queries::mailboxes()).await??;
    Ok(Json(rows.into_iter().map(MailboxView::from).collect()))
}

/// Creates a mailbox and its missing parents.
#[utoipa::path(post, path = "/v1/accounts/{address}/mailboxes", params(("address" = String, Path)),
    request_body = NewMailbox,
    responses((status = 201), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<NewMailbox>,
) -> Result<StatusCode, ApiError> {
    let account = find(&api, &address).await?;
    let name = MailboxName::parse(&new.name)?;
    let special_use = new.special_use.as_deref().map(parse_special_use).transpose()?;
    command(&api, &account, AccountCommand::CreateMailbox { name, special_use }).await?;
    Ok(StatusCode::CREATED)
}

/// Subscribes a mailbox name.
#[utoipa::path(put, path = "/v1/accounts/{address}/subscriptions/{name}",
    params(("address" = String, Path), ("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn subscribe(
    State(api): State<Api>,
    PathParams((address, name)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    set_subscribed(&api, &address, &name, true).await
}

/// Unsubscribes a mailbox name.
#[utoipa::path(delete, path = "/v1/accounts/{address}/subscriptions/{name}",
    params(("address" = String, Path), ("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn unsubscribe(
    State(api): State<Api>,
    PathParams((address, name)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    set_subscribed(&api, &address, &name, false).await
}

async fn set_subscribed(api: &Api, address: &str, name: &str, subscribed: bool) -> Result<StatusCode, ApiError> {
    let account = find(api, address).await?;
    let name = MailboxName::parse(name)?;
    command(api, &account, AccountCommand::Subscribe { name, subscribed }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a mailbox with its messages.
#[utoipa::path(delete, path = "/v1/accounts/{address}/mailboxes/{name}",
    params(("address" = String, Path), ("name" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams((address, name)): PathParams<(String, String)>,
) -> Result<StatusCode, ApiError> {
    let account = find(&api, &address).await?;
    done(api.client.delete_mailbox(location(&account), &MailboxName::parse(&name)?).await?)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Renames a mailbox and its child mailboxes.
#[utoipa::path(patch, path = "/v1/accounts/{address}/mailboxes/{name}",
    params(("address" = String, Path), ("name" = String, Path)), request_body = NewName,
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn rename(
    State(api): State<Api>,
    PathParams((address, name)): PathParams<(String, String)>,
    input::Json(new): input::Json<NewName>,
) -> Result<StatusCode, ApiError> {
    let account = find(&api, &address).await?;
    let from = MailboxName::parse(&name)?;
    let to = MailboxName::parse(&new.name)?;
    done(api.client.rename_mailbox(location(&account), &from, &to).await?)?;
    Ok(StatusCode::NO_CONTENT)
}
