//! Decides which local recipients get their mail through the queue, like remote ones.
//!
//! There are two reasons: the client requests a success report (RFC 3461 4.1 NOTIFY=SUCCESS), which the queue sends; or
//! the message is held (RFC 4865). Mail for all others is delivered before the client gets its reply.
//!
//! These recipients are resolved at RCPT like all others, so unknown addresses cannot fill the queue or trigger
//! reports. The queue worker resolves them again at delivery.

use securanet_gateway::{
    mail::srs::Srs,
    model::{
        ReversePath,
        outbound::{Notify, Origin},
    },
};

use crate::{
    envelope::{Accepted, Envelope, OutboundQueue, Recipient},
    grammar::ForwardPath,
};

/// Whether the recipient's mail goes through the queue.
pub(crate) fn is_queued(envelope: &Envelope, recipient: &Recipient) -> bool {
    let is_ours = matches!(recipient.accepted, Accepted::Local { .. });
    // `postmaster` without a domain has no address that the queue could store. SRS addresses have no mailbox.
    let has_address = matches!(&recipient.rcpt.recipient, ForwardPath::Address(address) if !Srs::is_rewritten(address));
    is_ours && has_address && (envelope.hold_until.is_some() || needs_success_report(envelope, recipient))
}

/// Whether this server sends the success report. For an alias of a single remote address, the next server does (RFC
/// 3461 5.2.7.1). The null sender gets no reports, and neither does an address literal.
fn needs_success_report(envelope: &Envelope, recipient: &Recipient) -> bool {
    !recipient.accepted.is_remote_alias()
        && matches!(envelope.mail.sender, ReversePath::Address(_))
        && matches!(recipient.rcpt.notify, Notify::On { success: true, .. })
}

/// The queue for mail that was not submitted: that of the first such recipient's shard.
pub(super) fn outbound_queue(envelope: &Envelope) -> Option<OutboundQueue> {
    let first = envelope
        .recipients
        .iter()
        .find(|recipient| matches!(recipient.accepted, Accepted::Local { .. }) && is_queued(envelope, recipient))?;
    let accounts = first.accepted.accounts().iter().map(|account| (account.group, account.tenant));
    let onward = first.accepted.onward().iter().map(|onward| (onward.group, onward.tenant));
    let (group, tenant) = accounts.chain(onward).next()?;
    Some(OutboundQueue { group, tenant, origin: Origin::Local })
}
