//! Plans the store commands that deliver one message, and maps the store's replies to recipients.
//!
//! Copies for accounts are planned by [`securanet_gateway::mail::local_delivery`]; the client gets 250 after one commit.
//!
//! If there are remote recipients ([`remote`]), everything becomes one Accept command in the submitter's group, or in
//! that of the first forwarding address: the queue accepts remote and local copies together or not at all. A message
//! with too many recipients for one Accept is split into several commands of one request. If one of them is refused,
//! the client sends the whole message again, and queue and mailboxes detect the duplicates. In LMTP each recipient with
//! remote targets gets its own request.
//!
//! Local recipients whose mail must go through the queue ([`local`]) are handled like remote ones. For mail that was
//! not submitted, the Accept command goes to the shard of the first such recipient.
//!
//! Pure functions without I/O.

pub(crate) mod local;
mod remote;
mod sent;

use std::collections::HashSet;

use securanet_gateway::{
    mail::local_delivery::{Copies, CopyResult, Request, Source},
    model::{AccountId, Address, StoreError, TenantId, content::Ingested, outbound::Acceptance},
    store::Executed,
};

use self::remote::{RemoteCopies, RequestBuilder};
use crate::envelope::{Accepted, Envelope, Recipient};

/// The requests for one message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Plan {
    pub(crate) requests: Vec<Request>,
    /// Whether each request is sent only after the previous one succeeded.
    pub(crate) in_order: bool,
    /// For each recipient, its copies: local ones first, then remote ones. Empty if all its targets have forwarded the
    /// message before.
    by_recipient: Vec<Vec<usize>>,
    /// Local addresses that have forwarded the message before, and do not forward it again.
    pub(crate) looped: Vec<Address>,
    copies: usize,
    /// The command that stores the copy in Sent.
    sent: Option<sent::Place>,
}

/// Properties of a message that were determined while receiving it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MessageInfo<'a> {
    /// Queue ID, as in logs and in the Received field.
    pub(crate) id: &'a str,
    /// The message contains non-ASCII bytes.
    pub(crate) eight_bit: bool,
    /// The header contains non-ASCII bytes.
    pub(crate) eight_bit_header: bool,
    /// The submitter redirects it for another author.
    pub(crate) is_redirected: bool,
    /// Header fields with the results of its checks.
    pub(crate) fields: &'a str,
    /// Those for its queued copies.
    pub(crate) outbound_fields: &'a str,
    /// The accounts whose copies are marked as spam.
    pub(crate) spam: Option<&'a HashSet<AccountId>>,
}

impl Plan {
    /// Plans the delivery of a message that was stored once per tenant of the envelope. `separate`: each recipient has
    /// its own reply (LMTP).
    pub(crate) fn new(
        envelope: &Envelope,
        messages: &[(TenantId, Ingested)],
        info: MessageInfo<'_>,
        separate: bool,
    ) -> Self {
        let (copies, mut by_recipient) = local_copies(envelope, messages, info, separate);
        let mut remote = RemoteCopies::new(envelope, messages, separate);
        for (of_recipient, remote_copies) in by_recipient.iter_mut().zip(&remote.by_recipient) {
            of_recipient.extend(remote_copies.iter().map(|place| copies.count() + place));
        }
        let looped = std::mem::take(&mut remote.looped);
        let count = copies.count() + remote.len();
        let builder = RequestBuilder { envelope, messages, info, copies: &copies, remote: &remote };
        let bundles = copies.bundles(count, &by_recipient);
        let requests = bundles.into_iter().map(|bundle| match bundle.iter().any(|&copy| copy >= copies.count()) {
            true => builder.request(&bundle),
            false => copies.request(&bundle),
        });
        let requests = requests.collect();
        let plan = Self { requests, in_order: false, by_recipient, looped, copies: count, sent: None };
        plan.add_sent_copy(envelope, messages)
    }

    /// The result of each copy, from the results of the requests.
    pub(crate) fn copy_results(&self, results: &[Result<Executed, StoreError>]) -> Vec<CopyResult> {
        let mut copy_results =
            vec![CopyResult::Failed(StoreError::Internal("copy without request".to_owned())); self.copies];
        for (request, result) in self.requests.iter().zip(results) {
            request.results(result).for_each(|(copy, result)| copy_results[copy] = result);
        }
        copy_results
    }

    /// Whether all targets of some recipient have forwarded the message before.
    pub(crate) fn has_looped_recipient(&self) -> bool {
        self.by_recipient.iter().any(Vec::is_empty)
    }

    /// The results of one recipient's copies.
    pub(crate) fn of_recipient<'a>(
        &'a self,
        recipient: usize,
        copy_results: &'a [CopyResult],
    ) -> impl Iterator<Item = &'a CopyResult> {
        self.by_recipient[recipient].iter().map(|&copy| &copy_results[copy])
    }
}

/// All copies of a message in the form that any queue accepts, for the quarantine.
pub(crate) fn acceptances(
    envelope: &Envelope,
    messages: &[(TenantId, Ingested)],
    info: MessageInfo<'_>,
) -> Vec<Acceptance> {
    let copies = local_copies(envelope, messages, info, false).0;
    let remote = RemoteCopies::new(envelope, messages, false);
    let all: Vec<_> = (0..copies.count() + remote.len()).collect();
    let builder = RequestBuilder { envelope, messages, info, copies: &copies, remote: &remote };
    builder.acceptances(&all).into_iter().map(|(acceptance, _)| acceptance).collect()
}

/// The copies for accounts, and those of each recipient.
fn local_copies<'a>(
    envelope: &'a Envelope,
    messages: &'a [(TenantId, Ingested)],
    MessageInfo { id, fields, spam, .. }: MessageInfo<'a>,
    separate: bool,
) -> (Copies<'a>, Vec<Vec<usize>>) {
    let source =
        if separate { Source::Lmtp { id } } else { Source::Smtp { id, recipients: envelope.recipients.len() } };
    let mut copies = Copies::new(source, &envelope.mail.sender, messages).with_fields(fields).with_spam(spam);
    let add =
        |recipient| if is_queued(envelope, recipient, separate) { Vec::new() } else { copies.add(recipient.local()) };
    let by_recipient = envelope.recipients.iter().map(add).collect();
    (copies, by_recipient)
}

/// Whether mail for a local recipient goes through the queue instead of being delivered at once. Not in LMTP, where
/// each recipient needs its own reply.
fn is_queued(envelope: &Envelope, recipient: &Recipient, separate: bool) -> bool {
    matches!(recipient.accepted, Accepted::Local { .. }) && !separate && local::is_queued(envelope, recipient)
}

#[cfg(test)]
mod tests;
