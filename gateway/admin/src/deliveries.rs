//! Finds delivered messages by Message-ID in the mailboxes that an address resolves to.
//!
//! Mail for local mailboxes is not in the outbound queue, so no delivery history is stored for it. But each message
//! begins with Return-Path, Delivered-To and Received. The newest [`MESSAGES_MAX`] messages of each mailbox are
//! searched, at most [`SEARCHED_MAX`] in total; the response says whether the search was complete.
//!
//! Messages that were deleted, redirected to another server by a rule of the account's owner, or refused are not found;
//! the log has them.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        Address, MailboxId, Uid,
        account::{AccountRef, MailboxInfo, Message, UidSet},
        directory::{LocalRecipient, Resolution},
        queries, record,
        summary::Envelope,
    },
    store::client::AccountLocation,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, input::QueryParams, names};

/// Messages searched in one mailbox.
const MESSAGES_MAX: u32 = 5000;
/// Messages searched per request, which takes a few seconds on a slow disk.
const SEARCHED_MAX: u32 = 20_000;
/// Accounts searched; the first ones of a large list.
const ACCOUNTS_MAX: usize = 20;
/// UIDs per page when a mailbox is read backwards.
const PAGE_ROWS: u32 = 500;
/// Messages returned.
const FOUND_MAX: usize = 100;
/// Bytes read from the start of a message. They include the fields of final delivery and our Received field.
const HEADER_BYTES_MAX: u64 = 8 * 1024;

/// Query parameters.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeliveriesQuery {
    message_id: String,
    to: String,
}

/// Messages found.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Deliveries {
    /// Newest first in each mailbox.
    found: Vec<DeliveryView>,
    /// Whether all messages of all accounts were searched.
    complete: bool,
}

/// A message in a mailbox, with its trace fields.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DeliveryView {
    /// Main address of the account.
    account: String,
    /// Name of the mailbox.
    mailbox: String,
    /// UID.
    uid: u32,
    /// Size in bytes.
    size_bytes: u64,
    /// When it was added to this mailbox, in milliseconds since 1970.
    saved_unix_millis: u64,
    /// Return-Path; null if the message was uploaded or copied instead of delivered.
    return_path: Option<String>,
    /// Delivered-To.
    delivered_to: Option<String>,
    /// First Received field.
    received: Option<String>,
}

/// Finds messages by Message-ID in the mailboxes that an address resolves to.
#[utoipa::path(get, path = "/v1/deliveries", params(("message_id" = String, Query), ("to" = String, Query)),
    responses((status = 200, body = Deliveries), (status = 404, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(DeliveriesQuery { message_id, to }): QueryParams<DeliveriesQuery>,
) -> Result<Json<Deliveries>, ApiError> {
    let bare = message_id.trim().trim_start_matches('<').trim_end_matches('>').to_owned();
    let accounts = resolve(&api, &names::existing(&api.client, &to).await?).await?;
    let complete = accounts.len() <= ACCOUNTS_MAX;
    let mut search = Search { api: &api, bare, left: SEARCHED_MAX, found: Vec::new(), complete };
    for account in accounts.iter().take(ACCOUNTS_MAX) {
        search.account(account).await?;
    }
    if search.found.is_empty() && search.complete {
        return Err(ApiError::not_found(format!("message {message_id} in a mailbox of {to}"))
            .remedy("it was deleted, forwarded or refused: search the log for the Message-ID"));
    }
    Ok(Json(Deliveries { found: search.found, complete: search.complete }))
}

async fn resolve(api: &Api, address: &Address) -> Result<Vec<LocalRecipient>, ApiError> {
    match api.client.read(queries::resolve(address.clone())).await? {
        Resolution::Local(found) => Ok(found.accounts),
        Resolution::TooMany(at) => {
            Err(ApiError::new(StatusCode::NOT_FOUND, format!("{address} resolves to too many recipients, at {at}"))
                .remedy("check the catch-all addresses of its members' domains, or use the address of one account"))
        }
        _ => Err(ApiError::not_found(format!("mailbox of {address}"))
            .remedy("use the address of an active account, a local alias or a local list")),
    }
}

struct Search<'a> {
    api: &'a Api,
    /// The Message-ID without its angle brackets.
    bare: String,
    /// Messages that may still be searched.
    left: u32,
    found: Vec<DeliveryView>,
    complete: bool,
}

impl Search<'_> {
    async fn account(&mut self, account: &LocalRecipient) -> Result<(), ApiError> {
        let id = AccountRef { id: account.account, epoch: account.epoch };
        let location = AccountLocation { group: account.group, account: id };
        let mailboxes = self.api.client.read_account(location, queries::mailboxes()).await??;
        for mailbox in mailboxes {
            self.mailbox(account, location, &mailbox).await?;
        }
        Ok(())
    }

    /// Searches a mailbox from its newest message to its oldest.
    async fn mailbox(
        &mut self,
        account: &LocalRecipient,
        location: AccountLocation,
        mailbox: &MailboxInfo,
    ) -> Result<(), ApiError> {
        let mut last = mailbox.uid_next.get().saturating_sub(1);
        let mut here = MESSAGES_MAX;
        let mut seen = 0;
        while last > 0 && seen < mailbox.messages {
            if here == 0 || self.left == 0 || self.found.len() >= FOUND_MAX {
                self.complete = false;
                return Ok(());
            }
            let first = last.saturating_sub(PAGE_ROWS - 1).max(1);
            let uids = UidSet::from_ranges([(Uid::new(first), Uid::new(last))]);
            let (count, matching) = self.matching(location, mailbox.id, uids).await?;
            seen += count;
            // Counted as a full page, so that gaps between UIDs are bounded too.
            here = here.saturating_sub(PAGE_ROWS);
            self.left = self.left.saturating_sub(PAGE_ROWS);
            for message in matching.iter().rev() {
                let view = self.view(account, location, mailbox, message).await?;
                self.found.push(view);
            }
            last = first - 1;
        }
        Ok(())
    }

    /// Number of messages in a range of UIDs, and those with the Message-ID, without their summaries.
    async fn matching(
        &self,
        location: AccountLocation,
        mailbox: MailboxId,
        mut uids: UidSet,
    ) -> Result<(u64, Vec<Message>), ApiError> {
        let mut count = 0;
        let mut matching = Vec::new();
        while !uids.is_empty() {
            let page = queries::page_of_messages(mailbox, uids.clone(), true);
            let messages = self.api.client.read_account(location, page).await??;
            let Some(last) = messages.last() else { break };
            uids = uids.above(last.state.uid);
            count += messages.len() as u64;
            let of_it = messages.into_iter().filter(|message| is_of(message, &self.bare));
            matching.extend(of_it.map(|message| Message { summary: None, ..message }));
        }
        Ok((count, matching))
    }

    async fn view(
        &self,
        account: &LocalRecipient,
        location: AccountLocation,
        mailbox: &MailboxInfo,
        message: &Message,
    ) -> Result<DeliveryView, ApiError> {
        let content = self.api.client.store().open(location.group, location.account, message.state.email).await?;
        let start = content.read(0..content.size_bytes().min(HEADER_BYTES_MAX)).await?;
        Ok(DeliveryView {
            account: account.address.to_string(),
            mailbox: mailbox.name.to_string(),
            uid: message.state.uid.get(),
            size_bytes: message.size_bytes,
            saved_unix_millis: message.saved_date.get(),
            return_path: field(&start, "Return-Path"),
            delivered_to: field(&start, "Delivered-To"),
            received: field(&start, "Received"),
        })
    }
}

fn is_of(message: &Message, bare: &str) -> bool {
    // Decodes only the envelope, which comes first in the record.
    let envelope = message.summary.as_ref().and_then(|sealed| record::decode::<Envelope>(&sealed.bytes).ok());
    let written = envelope.and_then(|envelope| envelope.message_id);
    written.is_some_and(|written| {
        let written = String::from_utf8_lossy(&written);
        written.trim().trim_start_matches('<').trim_end_matches('>') == bare
    })
}

/// Value of the first header field with this name, unfolded.
fn field(start: &[u8], name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(start);
    let header = text.split("\r\n\r\n").next()?.replace("\r\n\t", " ").replace("\r\n ", " ");
    let value = header.split("\r\n").find_map(|line| {
        let (found, value) = line.split_once(':')?;
        found.eq_ignore_ascii_case(name).then(|| value.trim().to_owned())
    });
    value.map(|value| value.chars().filter(|character| !character.is_control()).collect())
}

#[cfg(test)]
mod tests {
    use super::field;

    #[test]
    fn field_is_searched_only_in_the_header() {
        let start = b"Return-Path: <s@x>\r\nReceived: from a ([1])\r\n\tby b;\r\n Tue\r\n\r\nDelivered-To: body\r\n";
        assert_eq!(field(start, "return-path").as_deref(), Some("<s@x>"));
        assert_eq!(field(start, "Received").as_deref(), Some("from a ([1]) by b; Tue"));
        assert_eq!(field(start, "Delivered-To"), None);
    }
}
