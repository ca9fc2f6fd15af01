//! Mail that a local address forwards: its envelope sender, its DSN options, and loop detection.

use std::collections::HashSet;

use securanet_model::{
    Address, GroupId, ReversePath, TenantId, UnixMillis,
    content::Ingested,
    directory::ForwardingTarget,
    outbound::{EnvelopeOptions, Notify, Origin, OutboundRecipient, ROUTE_PREFIX},
};

use crate::mail::srs::Srs;

/// A remote address that mail for a local address is forwarded to. This is not open relaying: an account's forwarding,
/// an alias or a mailing list was configured to do it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForwardedRecipient {
    /// The remote address.
    pub to: Address,
    /// The envelope sender of the forwarded mail.
    pub sender: ReversePath,
    /// The local address that forwards it.
    pub by: Address,
    /// The tenant that stores its content.
    pub tenant: TenantId,
    /// The group whose queue has it.
    pub group: GroupId,
    /// Whether a list with an owner led to it.
    pub through_list: bool,
    /// The route to its mailbox, if that is on Exchange.
    pub route: Option<String>,
}

impl ForwardedRecipient {
    /// Determines the envelope sender ([`Srs::forwarding_sender`]). `is_local`: there is a [`sender_to_look_up`], and its
    /// domain is local.
    #[must_use]
    pub fn new(target: ForwardingTarget, sender: &ReversePath, is_local: bool, srs: &Srs, now: UnixMillis) -> Self {
        let sender = srs.forwarding_sender(&target, sender, is_local, now);
        let ForwardingTarget { address, by, tenant, group, through_list, .. } = target;
        Self { to: address, sender, by, tenant, group, through_list, route: None }
    }

    /// The recipients for targets and their routes ([`crate::store::client::StoreClient::exchange_routes`]). Exchange shares the
    /// domain, so mail for it keeps its sender.
    #[must_use]
    pub fn all(
        (targets, routes): (Vec<ForwardingTarget>, Vec<Option<String>>),
        sender: &ReversePath,
        is_local: bool,
        srs: &Srs,
        now: UnixMillis,
    ) -> Vec<Self> {
        let one = |(target, route): (_, Option<_>)| {
            let keeps_sender = is_local || route.is_some();
            Self { route, ..Self::new(target, sender, keeps_sender, srs, now) }
        };
        targets.into_iter().zip(routes).map(one).collect()
    }

    /// Why its message is sent.
    #[must_use]
    pub fn origin(&self) -> Origin {
        origin_of(&self.to, &self.by)
    }

    /// Its entry in the queue. `targets` counts all accounts and remote addresses of the original recipient.
    ///
    /// NOTIFY and ORCPT are passed on to a single target (RFC 3461 5.2.7.1); without SUCCESS to one of several
    /// (5.2.7.2); not at all through a mailing list, whose owner gets the reports (5.2.7.3).
    #[must_use]
    pub fn outbound(&self, notify: Notify, original: Option<String>, targets: usize) -> OutboundRecipient {
        let (notify, original) = match targets {
            _ if self.through_list => (Notify::Default, None),
            1 => (notify, original),
            _ => (notify.without_success(), original),
        };
        let destination = destination_of(&self.to, self.route.as_deref());
        OutboundRecipient { address: self.to.clone().into(), destination, notify, original }
    }
}

/// Mail for a recipient that is itself on Exchange is not forwarded: it gets no Delivered-To field.
#[must_use]
pub fn origin_of(to: &Address, by: &Address) -> Origin {
    if to == by { Origin::Elsewhere } else { Origin::Forward(by.clone()) }
}

/// The destination in the queue: the route to Exchange, or else the domain.
#[must_use]
pub fn destination_of(to: &Address, route: Option<&str>) -> String {
    route.map_or_else(|| to.domain().as_str().to_owned(), |route| format!("{ROUTE_PREFIX}{route}"))
}

/// The sender, if forwarded mail keeps it when its domain is local. That requires a submission, where it was checked.
#[must_use]
pub const fn sender_to_look_up(sender: &ReversePath, is_submitted: bool) -> Option<&Address> {
    match sender {
        ReversePath::Address(address) if is_submitted => Some(address),
        ReversePath::Address(_) | ReversePath::Null | ReversePath::Literal(_) => None,
    }
}

/// The options of forwarded mail: the sender's requests end at a mailing list (RFC 3461 5.2.7.3).
#[must_use]
pub fn forwarded_options(options: EnvelopeOptions, through_list: bool) -> EnvelopeOptions {
    if through_list { EnvelopeOptions { ret: None, envelope_id: None, deliver_by: None, ..options } } else { options }
}

/// The addresses in the Delivered-To fields of a message.
#[derive(Default, Debug)]
pub struct LoopCheck<'a>(HashSet<&'a str>);

impl<'a> LoopCheck<'a> {
    /// The check for a message.
    #[must_use]
    pub fn of(message: &'a Ingested) -> Self {
        Self(message.delivered_to.iter().map(String::as_str).collect())
    }

    /// Whether the address has forwarded the message before, and must not do so again.
    #[must_use]
    pub fn has_forwarded(&self, by: &Address) -> bool {
        self.0.contains(by.canonical().as_str())
    }
}
