//! Finds delivered messages by Message-ID or log id in the mailboxes that an address resolves to.
//!
//! Mail for local mailboxes is not in the outbound queue, so no delivery history is stored for it. But each message
//! begins with Return-Path, Delivered-To and Received. The newest [`MESSAGES_MAX`] messages of each mailbox are
//! searched, at most [`SEARCHED_MAX`] in total; the response says whether the search was complete.
//!
//! The log id, which the `250` reply has too, is only in a message's Received field. It contains its creation time, so only
//! the content of the messages that were received closest to that time is read.
//!
//! Messages that were deleted, redirected to another server by a rule of the account's owner, or refused are not found;
//! the log has them.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        Address, MailboxId, MailboxName, Uid,
        account::{AccountRef, MailboxInfo, Message, UidSet},
        directory::{LocalRecipient, Resolution},
        queries, record,
        summary::Envelope,
    },
    store::client::AccountLocation,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    input::QueryParams,
    names,
    queue::{CLOCK_SKEW_MILLIS, log_id_created},
};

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
/// Messages whose header is read for a log id. Each takes two round trips to a store.
const OPENED_MAX: usize = 200;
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

/// Finds messages by Message-ID, or by the id of the `250` reply and the log, in the mailboxes that an address resolves to.
#[utoipa::path(get, path = "/v1/deliveries", params(("message_id" = String, Query), ("to" = String, Query)),
    responses((status = 200, body = Deliveries), (status = 404, body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(DeliveriesQuery { message_id, to }): QueryParams<DeliveriesQuery>,
) -> Result<Json<Deliveries>, ApiError> {
    let bare = message_id.trim().trim_start_matches('<').trim_end_matches('>').to_owned();
    let accounts = resolve(&api, &names::existing(&api.client, &to).await?).await?;
    let complete = accounts.len() <= ACCOUNTS_MAX;
    let created = log_id_created(&bare);
    let mut search =
        Search { api: &api, bare, created, candidates: Vec::new(), left: SEARCHED_MAX, found: Vec::new(), complete };
    for account in accounts.iter().take(ACCOUNTS_MAX) {
        search.account(account).await?;
    }
    search.open_candidates().await?;
    if search.found.is_empty() && search.complete {
        return Err(ApiError::not_found(format!("message {message_id} in a mailbox of {to}")).remedy(
            "it is still queued, had other recipients, or was quarantined, deleted, forwarded or refused: \
                     search the log for this id",
        ));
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
    /// The Message-ID without its angle brackets, or the log id.
    bare: String,
    /// For a log id: its creation time.
    created: Option<u64>,
    /// For a log id: the messages that are not older than it.
    candidates: Vec<Located>,
    /// Messages that may still be searched.
    left: u32,
    found: Vec<DeliveryView>,
    complete: bool,
}

/// A message without its summary, and where it is.
struct Located {
    account: Address,
    location: AccountLocation,
    mailbox: MailboxName,
    message: Message,
}

impl Located {
    fn view(&self, start: &[u8]) -> DeliveryView {
        DeliveryView {
            account: self.account.to_string(),
            mailbox: self.mailbox.to_string(),
            uid: self.message.state.uid.get(),
            size_bytes: self.message.size_bytes,
            saved_unix_millis: self.message.saved_date.get(),
            return_path: field(start, "Return-Path"),
            delivered_to: field(start, "Delivered-To"),
            received: field(start, "Received"),
        }
    }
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
            let messages = self.messages(location, mailbox.id, uids).await?;
            seen += messages.len() as u64;
            // Counted as a full page, so that gaps between UIDs are bounded too.
            here = here.saturating_sub(PAGE_ROWS);
            self.left = self.left.saturating_sub(PAGE_ROWS);
            for (message, has_id) in messages.into_iter().rev() {
                let received = message.internal_date.get().saturating_add(CLOCK_SKEW_MILLIS);
                let located =
                    || Located { account: account.address.clone(), location, mailbox: mailbox.name.clone(), message };
                if has_id {
                    let located = located();
                    let start = self.start_of(&located).await?;
                    self.found.push(located.view(&start));
                } else if self.created.is_some_and(|created| created <= received) {
                    self.candidates.push(located());
                }
            }
            last = first - 1;
        }
        Ok(())
    }

    /// The messages in a range of UIDs without their summaries, each with whether it has the Message-ID.
    async fn messages(
        &self,
        location: AccountLocation,
        mailbox: MailboxId,
        mut uids: UidSet,
    ) -> Result<Vec<(Message, bool)>, ApiError> {
        let mut all = Vec::new();
        while !uids.is_empty() {
            let page = queries::page_of_messages(mailbox, uids.clone(), true);
            let messages = self.api.client.read_account(location, page).await??;
            let Some(last) = messages.last() else { break };
            uids = uids.above(last.state.uid);
            all.extend(messages.into_iter().map(|message| {
                let has_id = is_of(&message, &self.bare);
                (Message { summary: None, ..message }, has_id)
            }));
        }
        Ok(all)
    }

    /// Looks for the log id in the Received fields of the candidates, those closest to its time first.
    async fn open_candidates(&mut self) -> Result<(), ApiError> {
        let Some(created) = self.created else { return Ok(()) };
        let mut candidates = std::mem::take(&mut self.candidates);
        candidates.sort_by_key(|candidate| candidate.message.internal_date.get().abs_diff(created));
        self.complete &= candidates.len() <= OPENED_MAX;
        for candidate in candidates.iter().take(OPENED_MAX) {
            let start = self.start_of(candidate).await?;
            if fields(&start, "Received").iter().any(|received| has_log_id(received, &self.bare)) {
                self.found.push(candidate.view(&start));
            }
        }
        Ok(())
    }

    async fn start_of(&self, Located { location, message, .. }: &Located) -> Result<Vec<u8>, ApiError> {
        let content = self.api.client.store().open(location.group, location.account, message.state.email).await?;
        Ok(content.read(0..content.size_bytes().min(HEADER_BYTES_MAX)).await?.to_vec())
    }
}

/// Whether the value of a Received field has this `id` clause (RFC 5321 4.4).
fn has_log_id(received: &str, id: &str) -> bool {
    let words: Vec<_> = received.split([' ', ';']).collect();
    words.windows(2).any(|pair| pair[0] == "id" && pair[1].eq_ignore_ascii_case(id))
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
    fields(start, name).into_iter().next()
}

/// Values of all header fields with this name, unfolded.
fn fields(start: &[u8], name: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(start);
    let header = text.split("\r\n\r\n").next().unwrap_or_default().replace("\r\n\t", " ").replace("\r\n ", " ");
    let all = header.split("\r\n").filter_map(|line| line.split_once(':'));
    let named = all.filter(|(found, _)| found.eq_ignore_ascii_case(name));
    named.map(|(_, value)| value.trim().chars().filter(|character| !character.is_control()).collect()).collect()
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
