//! Queued mail that the checks found forged or spam. It causes no DSN, because its sender's address probably belongs to
//! a third party. If it cannot be forwarded and has no local copy, it goes into quarantine, so that it is not lost.

use std::{
    borrow::Cow,
    net::{IpAddr, Ipv4Addr},
};

use securanet_gateway::{
    mail::{
        inspection::one_line,
        local_delivery::{SPAM_FIELD, forwarding_key},
    },
    model::{
        GroupId, StoreError, TenantId,
        directory::{DirectoryQuery, Resolution},
        outbound::{Acceptance, ItemView, Notify, Origin, Outbound, OutboundRecipient, RecipientId, RecipientView},
        screening::{Action, Copies, Decision, Quarantined, Record, ScreeningCommand, ScreeningReply},
    },
    store::Content,
};
use securanet_text::header;

use super::{Core, queue::Queue};
use crate::outgoing::{self, Pieces};

/// The part of the header that is searched for the author and the subject.
const HEADER_BYTES_MAX: usize = 256 * 1024;
/// Recipients that the entry in the quarantine names.
const NAMED_MAX: usize = 20;

/// A queued message that is marked as spam.
pub(super) struct Unwanted<'a> {
    core: &'a Core,
    queue: &'a Queue,
    view: &'a ItemView,
    /// The results of its checks, as header fields.
    fields: String,
}

impl<'a> Unwanted<'a> {
    /// `None` if the item is not marked.
    pub(super) async fn of(core: &'a Core, queue: &'a Queue, view: &'a ItemView) -> Result<Option<Self>, StoreError> {
        if !matches!(view.origin, Origin::Forward(_) | Origin::Local | Origin::Elsewhere) {
            return Ok(None);
        }
        let fields = queue.fields(view.item).await?;
        Ok(is_marked(&fields).then_some(Self { core, queue, view, fields }))
    }

    /// Keeps the message for the failed recipients at these positions. Doing it again has no effect.
    ///
    /// # Errors
    /// Also while the quarantine is full: the message then stays in the queue.
    pub(super) async fn keep(self, positions: &[u32], tenant: TenantId) -> Result<(), StoreError> {
        let mail = self.view.trace_id.as_str();
        let group = self.queue.group();
        let failed: Vec<_> = self.view.recipients.iter().filter(|one| positions.contains(&one.position)).collect();
        let Some(first) = failed.first() else { return Ok(()) };
        if self.has_local_copy().await? {
            tracing::info!(%group, mail, "spam not forwarded, no DSN sent; it has a local copy");
            return Ok(());
        }
        let place = RecipientId { item: self.view.item, position: first.position };
        // After a crash, more recipients may have failed: they must not count as being in quarantine already.
        let all = format!("{positions:?}");
        let key = forwarding_key(group, place, ["quarantine", mail, &all].into_iter());
        let id = key.0.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte));
        let content = match self.core.client.store().open_outbound(group, self.view.item).await {
            Err(error @ (StoreError::NotFound | StoreError::Damaged(_))) => {
                tracing::error!(%group, mail, %error, "spam unreadable, not quarantined; run `securanet scrub`");
                return Ok(());
            }
            content => content?,
        };
        let message = self.description(id, &outgoing::header(&*content, HEADER_BYTES_MAX).await?, &failed);
        let quarantine = self.core.client.quarantine_for(&[group]).await?;
        let outbound = vec![self.copy(&*content, quarantine, tenant, &failed).await?];
        let copies = Copies { acceptances: vec![Acceptance { fan_out: Vec::new(), outbound }], fields: self.fields };
        match self.core.client.screening(quarantine, ScreeningCommand::Quarantine(Box::new((message, copies)))).await? {
            ScreeningReply::Done => {
                tracing::info!(%group, mail, id = format!("{id:016x}"), "spam not forwarded, quarantined; no DSN sent");
                Ok(())
            }
            ScreeningReply::Full => Err(quarantine_full()),
            other => Err(StoreError::Internal(format!("unexpected reply from the quarantine: {other:?}"))),
        }
    }

    /// Whether the address that forwards it also delivers to an account.
    async fn has_local_copy(&self) -> Result<bool, StoreError> {
        let Origin::Forward(by) = &self.view.origin else { return Ok(false) };
        let is_local = |found: &Resolution| matches!(found, Resolution::Local(_));
        let found = self.core.client.resolve(DirectoryQuery::Resolve(by.clone()), is_local).await?;
        Ok(matches!(found, Resolution::Local(found) if !found.accounts.is_empty()))
    }

    /// What a release queues.
    async fn copy(
        &self,
        content: &dyn Content,
        quarantine: GroupId,
        tenant: TenantId,
        failed: &[&RecipientView],
    ) -> Result<Outbound, StoreError> {
        let sink = self
            .core
            .client
            .store()
            .put_in(quarantine, None, tenant, Vec::new(), Some(content.size_bytes()), false)
            .await?;
        let stored = Pieces::all(content).store_in(sink).await?;
        let mut options = self.view.options.clone();
        // A release comes later than any deadline of the sender.
        options.deliver_by = None;
        Ok(Outbound {
            message: stored.message,
            sender: self.view.sender.clone(),
            recipients: failed.iter().map(|one| one.recipient.clone()).collect(),
            options,
            origin: self.view.origin.clone(),
            message_id: self.view.message_id.clone(),
            trace_id: self.view.trace_id.clone(),
            hold_until: None,
            duplicate_key: None,
        })
    }

    fn description(&self, id: u64, header: &[u8], failed: &[&RecipientView]) -> Quarantined {
        let view = self.view;
        let refusal = failed.iter().find_map(|one| one.history.last()).map_or("expired", |last| &last.answer);
        let decision = Decision {
            action: Action::Quarantine,
            check: "queue".to_owned(),
            result: one_line(&format!("forged mail or spam was not delivered: {refusal}")),
            policy: "no bounce for forged mail and spam".to_owned(),
            recipients: failed.iter().take(NAMED_MAX).map(|one| one.recipient.address.to_string()).collect(),
            count: u32::try_from(failed.len()).unwrap_or(u32::MAX),
        };
        let record = Record {
            trace_id: view.trace_id.clone(),
            message_id: view.message_id.as_deref().map(|id| id.trim_matches(['<', '>']).to_owned()),
            at: self.core.now(),
            sender: view.sender.clone(),
            // The record has no other way to say "unknown"; the admin API shows it as that.
            client: client_in(&value(header, b"received")).unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            decisions: vec![decision],
        };
        let [author, subject] = [&b"from"[..], b"subject"].map(|name| one_line(&value(header, name)));
        Quarantined { id, record, author, subject, size_bytes: view.size_bytes }
    }
}

/// The error of [`Unwanted::keep`] while the quarantine is full.
pub(super) fn quarantine_full() -> StoreError {
    StoreError::Unavailable("the quarantine is full; see `securanet quarantine list`".to_owned())
}

/// Whether the results of a message's checks mark it as spam.
fn is_marked(fields: &str) -> bool {
    fields.split_inclusive('\n').any(|line| line == SPAM_FIELD)
}

/// A recipient as the next server gets it. That server may fail to deliver spam after its 250, and must send no DSN either.
pub(super) fn for_next_server<'r>(recipient: &'r OutboundRecipient, fields: &str) -> Cow<'r, OutboundRecipient> {
    if is_marked(fields) {
        return Cow::Owned(OutboundRecipient { notify: Notify::Never, ..recipient.clone() });
    }
    Cow::Borrowed(recipient)
}

/// The decoded value of the first field with this name; empty if there is none.
fn value(header: &[u8], wanted: &[u8]) -> String {
    let of_field = |field: Vec<u8>| {
        let (_, start) = header::name(&field).filter(|(name, _)| name == wanted)?;
        Some(header::text(&field[start..]))
    };
    header::fields(header).find_map(of_field).unwrap_or_default()
}

/// The client's address in a Received field of ours.
fn client_in(received: &str) -> Option<IpAddr> {
    let (_, rest) = received.split_once(" ([")?;
    rest.split_once(']')?.0.trim_start_matches("IPv6:").parse().ok()
}
