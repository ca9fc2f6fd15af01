//! Plans the copies for remote addresses: remote recipients, and addresses that local recipients forward to.
//!
//! There is one [`Outbound`] per tenant, sender and origin. If a request for a success report is not passed on
//! ([`ForwardedRecipient::outbound`]), this server reports the success itself, so the mail goes through the queue
//! ([`local`]).
//!
//! A remote address gets one copy. Options that were given for the address itself take precedence: recipients with one
//! target are processed before those with several.
//!
//! An address does not forward mail again if a Delivered-To field shows that it has done so before.

use std::collections::HashMap;

use securanet_gateway::{
    mail::local_delivery::{Copies, ForwardedRecipient, LoopCheck, Request, forwarded_options},
    model::{
        Address, Command, GroupId, KeyedHash, RecipientAddress, ReversePath, TenantId,
        content::Ingested,
        delivery::FanOut,
        limits::{ACCEPTED_FAN_OUT_MAX, ACCEPTED_OUTBOUND_MAX, RECIPIENTS_MAX},
        outbound::{
            Acceptance, EnvelopeOptions, LOCAL_DESTINATION, Origin, Outbound, OutboundCommand, OutboundRecipient,
        },
    },
};

use super::{MessageInfo, local};
use crate::{
    envelope::{Accepted, Envelope, OutboundQueue, Recipient},
    grammar::Body,
};

/// Key derivation context of [`duplicate_key`]. Frozen: stores keep its results for three days.
const REPEAT_CONTEXT: &str = "securanet-mail 1 repeat of a message for the world";

/// A copy for a remote address.
struct RemoteCopy {
    group: GroupId,
    tenant: TenantId,
    sender: ReversePath,
    origin: Origin,
    through_list: bool,
    recipient: OutboundRecipient,
}

/// All remote copies, one per address.
pub(super) struct RemoteCopies {
    remote_copies: Vec<RemoteCopy>,
    /// For each recipient of the envelope, its remote copies.
    pub(super) by_recipient: Vec<Vec<usize>>,
    /// Local addresses that have forwarded the message before.
    pub(super) looped: Vec<Address>,
}

impl RemoteCopies {
    pub(super) fn new(envelope: &Envelope, messages: &[(TenantId, Ingested)], separate: bool) -> Self {
        let outbound_queue = envelope.outbound_queue.clone().or_else(|| local::outbound_queue(envelope));
        let loop_check = messages.first().map(|(_, ingested)| LoopCheck::of(ingested)).unwrap_or_default();
        let mut remote = Self { remote_copies: Vec::new(), by_recipient: Vec::new(), looped: Vec::new() };
        let mut by_address: HashMap<String, usize> = HashMap::new();
        remote.by_recipient = vec![Vec::new(); envelope.recipients.len()];
        for (place, recipient) in in_order(&envelope.recipients) {
            let mut of_recipient = Vec::new();
            let is_queued = super::is_queued(envelope, recipient, separate);
            for remote_copies in queued_copies(envelope, recipient, outbound_queue.as_ref(), is_queued) {
                if let Origin::Forward(by) = &remote_copies.origin
                    && loop_check.has_forwarded(by)
                {
                    remote.looped.push(by.clone());
                    continue;
                }
                let place = *by_address.entry(remote_copies.recipient.address.canonical()).or_insert_with(|| {
                    remote.remote_copies.push(remote_copies);
                    remote.remote_copies.len() - 1
                });
                of_recipient.push(place);
            }
            remote.by_recipient[place] = of_recipient;
        }
        remote
    }

    pub(super) const fn len(&self) -> usize {
        self.remote_copies.len()
    }
}

/// Recipients with their positions: remote ones first, then those with few targets.
fn in_order(recipients: &[Recipient]) -> Vec<(usize, &Recipient)> {
    let mut ordered: Vec<_> = recipients.iter().enumerate().collect();
    ordered.sort_by_key(|(_, recipient)| recipient.accepted.accounts().len() + recipient.accepted.onward().len());
    ordered
}

/// The queued copies of a recipient: remote ones, or a local one that is delivered later.
fn queued_copies(
    envelope: &Envelope,
    recipient: &Recipient,
    outbound_queue: Option<&OutboundQueue>,
    is_queued: bool,
) -> Vec<RemoteCopy> {
    let original = || {
        let original = recipient.rcpt.original.as_ref();
        original.map(|original| format!("{};{}", original.address_type, original.address))
    };
    let itself = |address: RecipientAddress, outbound_queue: &OutboundQueue, destination: &str| {
        vec![RemoteCopy {
            group: outbound_queue.group,
            tenant: outbound_queue.tenant,
            sender: envelope.mail.sender.clone(),
            origin: outbound_queue.origin.clone(),
            through_list: false,
            recipient: OutboundRecipient {
                address,
                destination: destination.to_owned(),
                notify: recipient.rcpt.notify,
                original: original(),
            },
        }]
    };
    match (&recipient.accepted, recipient.rcpt.recipient.address(), outbound_queue) {
        (Accepted::Remote { destination }, Some(address), Some(outbound_queue)) => {
            itself(address, outbound_queue, destination)
        }
        (Accepted::Local { .. }, Some(address), Some(outbound_queue)) if is_queued => {
            itself(address, outbound_queue, LOCAL_DESTINATION)
        }
        (Accepted::Local { onward, .. }, ..) => {
            let notify = recipient.rcpt.notify;
            let targets = recipient.accepted.target_count();
            onward.iter().map(|onward| forwarded_copy(onward, onward.outbound(notify, original(), targets))).collect()
        }
        _ => Vec::new(),
    }
}

fn forwarded_copy(onward: &ForwardedRecipient, recipient: OutboundRecipient) -> RemoteCopy {
    RemoteCopy {
        group: onward.group,
        tenant: onward.tenant,
        sender: onward.sender.clone(),
        origin: onward.origin(),
        through_list: onward.through_list,
        recipient,
    }
}

/// Builds the commands of a plan with remote copies.
pub(super) struct RequestBuilder<'a> {
    pub(super) envelope: &'a Envelope,
    pub(super) messages: &'a [(TenantId, Ingested)],
    pub(super) info: MessageInfo<'a>,
    pub(super) copies: &'a Copies<'a>,
    pub(super) remote: &'a RemoteCopies,
}

impl RequestBuilder<'_> {
    /// One request for these copies, in as few Accept commands as possible.
    pub(super) fn request(&self, bundle: &[usize]) -> Request {
        let first =
            bundle.iter().find(|&&copy| copy >= self.copies.count()).map(|&copy| self.remote_copies(copy).group);
        let own = self.envelope.outbound_queue.as_ref().map(|outbound_queue| outbound_queue.group);
        let accept = |(acceptance, copies)| match self.info.outbound_fields {
            "" => (Command::Outbound(OutboundCommand::Accept(Box::new(acceptance))), copies),
            fields => {
                (Command::Outbound(OutboundCommand::AcceptWithFields(Box::new(acceptance), fields.to_owned())), copies)
            }
        };
        let (commands, copies) = self.acceptances(bundle).into_iter().map(accept).unzip();
        Request { group: own.or(first).unwrap_or(GroupId::DIRECTORY), commands, copies }
    }

    /// The messages for these copies, each with its copies.
    pub(super) fn acceptances(&self, bundle: &[usize]) -> Vec<(Acceptance, Vec<usize>)> {
        let (here, remote_copies): (Vec<usize>, Vec<usize>) =
            bundle.iter().partition(|&&copy| copy < self.copies.count());
        let mut acceptances = AcceptanceBuilder::default();
        for message @ (tenant, ingested) in self.messages {
            if let Some((fan_out, about)) = self.copies.fan_out(message, &here) {
                acceptances.add_fan_out(fan_out, about);
            }
            for about in self.by_sender_and_origin(*tenant, &remote_copies) {
                for about in about.chunks(RECIPIENTS_MAX) {
                    acceptances.add_outbound(self.outbound(ingested, about), about);
                }
            }
        }
        acceptances.acceptances
    }

    fn remote_copies(&self, copy: usize) -> &RemoteCopy {
        &self.remote.remote_copies[copy - self.copies.count()]
    }

    /// The remote copies of a tenant by sender and origin, in order of appearance.
    fn by_sender_and_origin(&self, tenant: TenantId, remote_copies: &[usize]) -> Vec<Vec<usize>> {
        let mut by_sender_and_origin: Vec<Vec<usize>> = Vec::new();
        let mut places: HashMap<(String, String), usize> = HashMap::new();
        for &copy in remote_copies {
            let to = self.remote_copies(copy);
            if to.tenant != tenant {
                continue;
            }
            let place = *places.entry((to.sender.to_string(), format!("{:?}", to.origin))).or_insert_with(|| {
                by_sender_and_origin.push(Vec::new());
                by_sender_and_origin.len() - 1
            });
            by_sender_and_origin[place].push(copy);
        }
        by_sender_and_origin
    }

    /// The message for recipients with the same sender and origin. `about` is not empty.
    fn outbound(&self, ingested: &Ingested, about: &[usize]) -> Outbound {
        let first = self.remote_copies(about[0]);
        let recipients: Vec<_> = about.iter().map(|&copy| self.remote_copies(copy).recipient.clone()).collect();
        let duplicate_key = duplicate_key(ingested, &self.envelope.mail.sender, &first.origin, &recipients);
        Outbound {
            message: ingested.message.clone(),
            sender: first.sender.clone(),
            options: forwarded_options(self.options(first, &recipients), first.through_list),
            recipients,
            origin: first.origin.clone(),
            message_id: ingested.message_id.clone(),
            trace_id: self.info.id.to_owned(),
            hold_until: self.envelope.hold_until,
            duplicate_key,
        }
    }

    fn options(&self, first: &RemoteCopy, recipients: &[OutboundRecipient]) -> EnvelopeOptions {
        let mail = &self.envelope.mail;
        let info = self.info;
        let sender_needs_utf8 = matches!(&first.sender, ReversePath::Address(address) if address.needs_utf8());
        let address_needs_utf8 =
            sender_needs_utf8 || recipients.iter().any(|to| !to.is_local() && to.address.needs_utf8());
        EnvelopeOptions {
            ret: mail.ret,
            envelope_id: mail.envelope_id.clone(),
            eight_bit: mail.body == Body::EightBitMime || info.eight_bit,
            // RFC 6531 3.1: SMTPUTF8 only if the client requested it and it is needed. A header in Latin-1 does not
            // need it.
            utf8: mail.utf8 && (address_needs_utf8 || info.eight_bit_header),
            require_tls: mail.require_tls,
            deliver_by: self.envelope.deliver_by,
            author_checked: self.envelope.submitter.is_some() && !info.is_redirected,
        }
    }
}

/// Accept commands within their limits, with the copies of each. There is nearly always just one.
#[derive(Default)]
struct AcceptanceBuilder {
    acceptances: Vec<(Acceptance, Vec<usize>)>,
    /// Remote recipients of the last command.
    recipients: usize,
}

impl AcceptanceBuilder {
    fn add_fan_out(&mut self, fan_out: FanOut, about: Vec<usize>) {
        let (acceptance, copies) = self.with_room(0);
        acceptance.fan_out.push(fan_out);
        copies.extend(about);
    }

    fn add_outbound(&mut self, outbound: Outbound, about: &[usize]) {
        let (acceptance, copies) = self.with_room(about.len());
        acceptance.outbound.push(outbound);
        copies.extend(about);
        self.recipients += about.len();
    }

    /// The last command, or a new one if that is full.
    fn with_room(&mut self, recipients: usize) -> &mut (Acceptance, Vec<usize>) {
        let has_room = self.acceptances.last().is_some_and(|(last, _)| {
            last.fan_out.len() < ACCEPTED_FAN_OUT_MAX
                && last.outbound.len() < ACCEPTED_OUTBOUND_MAX
                && self.recipients + recipients <= RECIPIENTS_MAX
        });
        if !has_room {
            self.acceptances.push(Default::default());
            self.recipients = 0;
        }
        let last = self.acceptances.len() - 1;
        &mut self.acceptances[last]
    }
}

/// Identifies a duplicate submission for these recipients. It uses the sender that the client gave, because an SRS
/// address changes daily. As for accounts, a message without a Message-ID has no key.
fn duplicate_key(
    message: &Ingested,
    sender: &ReversePath,
    origin: &Origin,
    recipients: &[OutboundRecipient],
) -> Option<KeyedHash> {
    message.message_id.as_ref()?;
    let mut hasher = blake3::Hasher::new_derive_key(REPEAT_CONTEXT);
    hasher.update(&message.duplicate_key.0);
    let by = if let Origin::Forward(by) = origin { by.canonical() } else { String::new() };
    let addresses = recipients.iter().map(|recipient| recipient.address.canonical());
    for text in [sender.to_string(), by].into_iter().chain(addresses) {
        // Addresses never contain a NUL byte.
        hasher.update(text.as_bytes()).update(&[0]);
    }
    let mut key = [0; 16];
    key.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    Some(KeyedHash(key))
}
