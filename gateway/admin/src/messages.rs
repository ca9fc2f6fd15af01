//! Import, export and listing of single messages.
//!
//! **Imports are idempotent.** The importer chooses a key for each message that stays the same when it repeats the
//! import (for example a hash of source and content). The shard accepts a key once within 72 hours, in the same commit
//! as the message, so an interrupted import can be repeated without duplicates. For longer periods, the importer must
//! remember what it has imported: `securanet import` keeps a journal.

use std::time::Duration;

use axum::{
    Json,
    body::Body,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use securanet_gateway::{
    model::{
        EmailId, Flags, KeyedHash, Keyword, SpecialUse, SystemFlags, Uid, UnixMillis,
        account::{AccountCommand, AccountReply, AppendMessage, FlagChange, Message, UidSet},
        content::{Ingested, NewMessage},
        directory::Account,
        queries,
    },
    store::Content,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    accounts::{command, find, location},
    input,
    input::{PathParams, QueryParams},
    line_endings::{Fault, LineEndings},
    mailboxes::by_name,
};

/// Rows per page.
const ROWS_MAX: u32 = 1000;
/// Bytes read from the store at a time.
const READ_BYTES: u64 = 256 * 1024;
/// Maximum length of an import key, in bytes.
const KEY_BYTES_MAX: usize = 256;
/// Timeout for the next bytes from the importer.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for each read and write of the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(60);

/// Query parameters of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    mailbox: String,
    #[serde(default)]
    after_uid: u32,
}

/// Query parameters of an export.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MailboxQuery {
    mailbox: String,
}

/// A message in a mailbox.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MessageView {
    /// UID.
    uid: u32,
    /// Id of the message in its account, which it keeps when it is moved or copied.
    email_id: u64,
    /// Size in bytes.
    size_bytes: u64,
    /// IMAP INTERNALDATE in milliseconds since 1970.
    internal_date_unix_millis: u64,
    /// System flags and keywords in IMAP syntax.
    flags: Vec<String>,
}

impl From<Message> for MessageView {
    fn from(message: Message) -> Self {
        let flags = message.state.flags;
        let system = SystemFlags::NAMED.iter().filter(|(flag, _)| flags.system.contains(*flag));
        let names = system.map(|(_, name)| (*name).to_owned());
        Self {
            uid: message.state.uid.get(),
            email_id: message.state.email.get(),
            size_bytes: message.size_bytes,
            internal_date_unix_millis: message.internal_date.get(),
            flags: names.chain(flags.keywords().iter().map(|keyword| keyword.as_str().to_owned())).collect(),
        }
    }
}

/// Query parameters of an import.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportQuery {
    mailbox: String,
    key: String,
    #[serde(default)]
    flags: String,
    internal_date_unix_millis: Option<u64>,
    #[serde(default)]
    bare_lf: bool,
}

/// New flags of a message.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewFlags {
    /// System flags and keywords in IMAP syntax.
    flags: Vec<String>,
}

/// Result of an import.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Imported {
    /// UID of the new message; null if the key was used before.
    uid: Option<u32>,
}

/// Lists up to 1,000 messages of a mailbox with UIDs above `after_uid`, ascending. An empty list means the end.
#[utoipa::path(get, path = "/v1/accounts/{address}/messages",
    params(("address" = String, Path), ("mailbox" = String, Query), ("after_uid" = Option<u32>, Query)),
    responses((status = 200, body = [MessageView]), (status = 404, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    QueryParams(listing): QueryParams<ListQuery>,
) -> Result<Json<Vec<MessageView>>, ApiError> {
    let account = find(&api, &address).await?;
    let mailbox = by_name(&api, &account, &listing.mailbox).await?.id;
    let Some(first) = listing.after_uid.checked_add(1) else { return Ok(Json(Vec::new())) };
    let uids = UidSet::from_ranges([(Uid::new(first), Uid::new(u32::MAX))]);
    let rows = api.client.read_account(location(&account), queries::messages(mailbox, uids, false, ROWS_MAX)).await??;
    Ok(Json(rows.into_iter().map(MessageView::from).collect()))
}

/// Imports one message, sent as the body with CRLF line endings. Responds with 200 if the key was used before.
#[utoipa::path(post, path = "/v1/accounts/{address}/messages",
    params(("address" = String, Path), ("mailbox" = String, Query),
        ("key" = String, Query, description = "unique key of the message, accepted once within 72 hours"),
        ("flags" = Option<String>, Query, description = "system flags and keywords, separated by spaces"),
        ("internal_date_unix_millis" = Option<u64>, Query),
        ("bare_lf" = Option<bool>, Query, description = "accept LF without CR, as IMAP clients can store it")),
    request_body(content = Vec<u8>, content_type = "message/rfc822"),
    responses((status = 201, body = Imported), (status = 200, body = Imported), (status = 404, body = Problem),
        (status = 413, body = Problem), (status = 422, body = Problem), (status = 507, body = Problem)))]
pub(crate) async fn import(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    QueryParams(import): QueryParams<ImportQuery>,
    body: Body,
) -> Result<(StatusCode, Json<Imported>), ApiError> {
    if !(1..=KEY_BYTES_MAX).contains(&import.key.len()) {
        return Err(ApiError::unprocessable(format!("the import key must have 1 to {KEY_BYTES_MAX} bytes")));
    }
    let flags = flags(&import.flags)?;
    let account = find(&api, &address).await?;
    let mailbox = by_name(&api, &account, &import.mailbox).await?;
    let mut message = store_body(&api, &account, body, import.bare_lf).await?.message;
    message.internal_date = import.internal_date_unix_millis.map(UnixMillis::new);
    if mailbox.special_use == Some(SpecialUse::Sent) || mailbox.name.as_str() == SpecialUse::Sent.default_name() {
        separate_from_sent_copy(&mut message);
    }
    let message = Box::new(AppendMessage { message, flags });
    let key = key(&account, &import);
    match command(&api, &account, AccountCommand::Import { mailbox: mailbox.id, message, key }).await? {
        AccountReply::Uids(uids) => {
            let uid = uids.to.first().map(|uid| uid.get());
            let status = if uid.is_some() { StatusCode::CREATED } else { StatusCode::OK };
            Ok((status, Json(Imported { uid })))
        }
        other => Err(ApiError::unexpected_reply(other)),
    }
}

/// The shard takes a message with the first thread key of a recent copy in Sent for the client's upload of that copy: it
/// stores nothing and changes the copy's flags. A key derived from it prevents that; the others still find the thread.
fn separate_from_sent_copy(message: &mut NewMessage) {
    if let Some(own) = message.thread_keys.first().copied() {
        message.thread_keys.insert(0, KeyedHash(own.0.map(|byte| !byte)));
    }
}

fn flags(text: &str) -> Result<Flags, ApiError> {
    let mut system = SystemFlags::NONE;
    let mut keywords = Vec::new();
    for word in text.split_whitespace() {
        match SystemFlags::NAMED.iter().find(|(_, name)| name.eq_ignore_ascii_case(word)) {
            Some((flag, _)) => system = system.union(*flag),
            None => keywords.push(Keyword::parse(word).map_err(ApiError::unprocessable)?),
        }
    }
    Ok(Flags::new(system, keywords))
}

/// Streams the body into the store, which discards incomplete messages.
async fn store_body(api: &Api, account: &Account, body: Body, bare_lf: bool) -> Result<Ingested, ApiError> {
    let store = api.client.store();
    let mut sink =
        with_store_timeout(store.put_in(account.group, None, account.tenant, Vec::new(), None, false)).await??;
    let mut endings = LineEndings::new(bare_lf);
    let mut frames = body.into_data_stream();
    while let Some(frame) = timeout(FRAME_TIMEOUT, frames.next()).await.map_err(|_| body_timeout())? {
        let frame = frame.map_err(|error| ApiError::new(StatusCode::BAD_REQUEST, error))?;
        endings.check(&frame).map_err(invalid_message)?;
        with_store_timeout(sink.write(&frame)).await??;
    }
    endings.end().map_err(invalid_message)?;
    Ok(with_store_timeout(sink.finish()).await??)
}

async fn with_store_timeout<T>(work: impl Future<Output = T>) -> Result<T, ApiError> {
    let late = |_| ApiError::new(StatusCode::GATEWAY_TIMEOUT, "the store timed out");
    timeout(STORE_TIMEOUT, work).await.map_err(late)
}

fn body_timeout() -> ApiError {
    ApiError::new(StatusCode::REQUEST_TIMEOUT, "timeout while receiving the message")
}

fn invalid_message(fault: Fault) -> ApiError {
    ApiError::unprocessable(fault).remedy("convert it to CRLF line endings first, as `securanet import` does")
}

/// Hash of the importer's key, the account and the mailbox, as the shard stores it.
fn key(account: &Account, import: &ImportQuery) -> KeyedHash {
    let text = format!("import\0{}\0{}\0{}", account.id, import.mailbox, import.key);
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
    let mut short = [0; 16];
    short.copy_from_slice(&digest.as_ref()[..16]);
    KeyedHash(short)
}

/// Exports a message unchanged.
#[utoipa::path(get, path = "/v1/accounts/{address}/messages/{uid}",
    params(("address" = String, Path), ("uid" = u32, Path), ("mailbox" = String, Query)),
    responses((status = 200, content_type = "message/rfc822", body = Vec<u8>), (status = 404, body = Problem)))]
pub(crate) async fn export(
    State(api): State<Api>,
    PathParams((address, uid)): PathParams<(String, u32)>,
    QueryParams(within_mailbox): QueryParams<MailboxQuery>,
) -> Result<Response, ApiError> {
    let account = find(&api, &address).await?;
    let email = email(&api, &account, &within_mailbox.mailbox, Uid::new(uid)).await?;
    let location = location(&account);
    let content = with_store_timeout(api.client.store().open(location.group, location.account, email)).await??;
    let size = content.size_bytes();
    let headers = [(header::CONTENT_TYPE, "message/rfc822".to_owned()), (header::CONTENT_LENGTH, size.to_string())];
    Ok((headers, Body::from_stream(stream_of(content))).into_response())
}

/// Replaces the flags of a message.
#[utoipa::path(patch, path = "/v1/accounts/{address}/messages/{uid}",
    params(("address" = String, Path), ("uid" = u32, Path), ("mailbox" = String, Query)), request_body = NewFlags,
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 422, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams((address, uid)): PathParams<(String, u32)>,
    QueryParams(within_mailbox): QueryParams<MailboxQuery>,
    input::Json(new): input::Json<NewFlags>,
) -> Result<StatusCode, ApiError> {
    let flags = flags(&new.flags.join(" "))?;
    let account = find(&api, &address).await?;
    let mailbox = by_name(&api, &account, &within_mailbox.mailbox).await?.id;
    let uids = UidSet::from_uids([Uid::new(uid)]);
    let change =
        AccountCommand::StoreFlags { mailbox, uids, change: FlagChange::Replace, flags, unchanged_since: None };
    match command(&api, &account, change).await? {
        AccountReply::Stored { messages, .. } if messages.is_empty() => {
            Err(ApiError::not_found(format!("message with UID {uid}")))
        }
        AccountReply::Stored { .. } => Ok(StatusCode::NO_CONTENT),
        other => Err(ApiError::unexpected_reply(other)),
    }
}

async fn email(api: &Api, account: &Account, mailbox: &str, uid: Uid) -> Result<EmailId, ApiError> {
    let mailbox = by_name(api, account, mailbox).await?.id;
    let rows =
        api.client.read_account(location(account), queries::states(mailbox, UidSet::from_uids([uid]), 1)).await??;
    rows.first().map(|row| row.email).ok_or_else(|| ApiError::not_found(format!("message with UID {uid}")))
}

fn stream_of(content: Box<dyn Content>) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> {
    stream::try_unfold((content, 0), |(content, at)| async move {
        let size = content.size_bytes();
        if at >= size {
            return Ok(None);
        }
        let read = timeout(STORE_TIMEOUT, content.read(at..size.min(at + READ_BYTES))).await;
        let bytes = read?.map_err(std::io::Error::other)?;
        if bytes.is_empty() {
            return Err(std::io::Error::other("the message is shorter than its recorded size"));
        }
        let next = at + bytes.len() as u64;
        Ok(Some((bytes, (content, next))))
    })
}
