//! Items of the outbound queue, their recipients and attempts, as the API shows them.

use securanet_gateway::model::{
    GroupId,
    outbound::{Attempt, ItemView, Origin, Outcome, RecipientView, State as RecipientState},
};
use serde::Serialize;
use utoipa::ToSchema;

use super::ItemId;
use crate::provider_replies;

/// A message in the outbound queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueuedView {
    /// Id in this API.
    id: String,
    /// Id in logs and in the Received field.
    trace_id: String,
    /// Message-ID as written.
    message_id: Option<String>,
    /// Envelope sender; `<>` for a DSN.
    sender: String,
    /// Why relaying was permitted: `account 7`, `report`, `relay NAME`, `forward ADDRESS`.
    origin: String,
    /// When it was queued, in milliseconds since 1970.
    pub(super) queued_unix_millis: u64,
    /// Size in bytes.
    size_bytes: u64,
    /// Recipients.
    recipients: Vec<QueuedRecipient>,
}

/// A recipient of a queued message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueuedRecipient {
    /// Position in the message, from 0.
    position: u32,
    /// Address.
    address: String,
    /// Destination that determines its queue: a domain, an address literal such as `[192.0.2.9]`, or `route:NAME`.
    destination: String,
    /// `waiting`, `taken`, `sending`, `held`, `delivered`, `failed` or `cancelled`.
    state: &'static str,
    /// When the next attempt is due, in milliseconds since 1970; only while waiting.
    due_unix_millis: Option<u64>,
    /// Attempts started.
    attempts: u32,
    /// Failures that counted as the first attempt or as a retry.
    failures: u32,
    /// Attempts that may have been delivered without a confirmation.
    uncertain: u32,
    /// Whether a DSN about the delay was sent.
    delay_told: bool,
    /// Whether the final DSN was sent or is not required.
    end_told: bool,
    /// Attempts, oldest first: the first one and the last fifteen.
    history: Vec<AttemptView>,
}

/// A delivery attempt.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AttemptView {
    /// When it ended, in milliseconds since 1970.
    at_unix_millis: u64,
    /// Duration in milliseconds.
    took_millis: u32,
    /// Result: `delivered`, `refused for now`, `connection failed`, ...
    outcome: &'static str,
    /// Enhanced status code (RFC 3463).
    status: String,
    /// Remote server, as `name [address]:port`.
    host: Option<String>,
    /// TLS version and cipher, or the reason why TLS was not used.
    tls: Option<String>,
    /// Last reply of the remote server, or a description of the local error.
    answer: String,
    /// Whether `answer` is from the remote server.
    answer_is_remote: bool,
    /// Cause and correction, if the reply is about the requirements of large providers.
    #[serde(skip_serializing_if = "Option::is_none")]
    explanation: Option<&'static str>,
}

const fn outcome_text(attempt: &Attempt) -> &'static str {
    match attempt.outcome {
        Outcome::Delivered { .. } => "delivered",
        Outcome::TemporaryAnswer => "refused for now",
        Outcome::TemporaryConnection => "connection failed",
        Outcome::TemporaryDns => "DNS failed",
        Outcome::TemporaryTls => "TLS failed",
        Outcome::Permanent => "refused",
        Outcome::NoSuchDomain => "no such domain",
        Outcome::NotTried { .. } if attempt.is_postponed() => "postponed by the remote server",
        Outcome::NotTried { .. } => "not tried",
        Outcome::Uncertain => "uncertain",
        Outcome::Expanded => "sent on",
    }
}

const fn state_text(state: RecipientState) -> &'static str {
    match state {
        RecipientState::Waiting { .. } => "waiting",
        RecipientState::Taken { .. } => "taken",
        RecipientState::Sending { .. } => "sending",
        RecipientState::Held => "held",
        RecipientState::Delivered => "delivered",
        RecipientState::Failed => "failed",
        RecipientState::Cancelled => "cancelled",
    }
}

fn origin_text(origin: &Origin) -> String {
    match origin {
        Origin::Account(account) => format!("account {account}"),
        Origin::Report => "report".to_owned(),
        Origin::Relay(grant) => format!("relay {grant}"),
        Origin::Forward(address) => format!("forward {address}"),
        Origin::Local => "mail for mailboxes here".to_owned(),
        Origin::TlsReport => "TLS report".to_owned(),
        Origin::Elsewhere => "mail for mailboxes on Exchange".to_owned(),
    }
}

impl From<Attempt> for AttemptView {
    fn from(attempt: Attempt) -> Self {
        let (class, subject, detail) = attempt.status;
        Self {
            at_unix_millis: attempt.at.get(),
            took_millis: attempt.took_millis,
            outcome: outcome_text(&attempt),
            status: format!("{class}.{subject}.{detail}"),
            explanation: provider_replies::explanation(&attempt),
            host: attempt.host,
            tls: attempt.tls,
            answer: attempt.answer,
            answer_is_remote: attempt.answer_is_remote,
        }
    }
}

impl From<RecipientView> for QueuedRecipient {
    fn from(view: RecipientView) -> Self {
        let due = if let RecipientState::Waiting { due } = view.state { Some(due.get()) } else { None };
        Self {
            position: view.position,
            address: view.recipient.address.to_string(),
            destination: view.recipient.destination,
            state: state_text(view.state),
            due_unix_millis: due,
            attempts: view.attempts,
            failures: view.failures,
            uncertain: view.uncertain,
            delay_told: view.delay_notified,
            end_told: view.end_notified,
            history: view.history.into_iter().map(AttemptView::from).collect(),
        }
    }
}

pub(super) fn view(group: GroupId, item: ItemView) -> QueuedView {
    QueuedView {
        id: ItemId { group, item: item.item }.to_string(),
        trace_id: item.trace_id,
        message_id: item.message_id,
        sender: item.sender.to_string(),
        origin: origin_text(&item.origin),
        queued_unix_millis: item.queued.get(),
        size_bytes: item.size_bytes,
        recipients: item.recipients.into_iter().map(QueuedRecipient::from).collect(),
    }
}
