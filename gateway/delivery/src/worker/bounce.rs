//! Delivery status notifications (DSNs) to senders: selects the recipients and commits the DSN together with the fact
//! that it was sent.
//!
//! A null sender gets no DSN (RFC 5321 6.1), nor does a sender who declined this kind with NOTIFY (RFC 3461 4.1). The
//! queue is still informed, so that its timer ends. For a local sender, the DSN goes to the mailbox and to the
//! forwarding addresses. For any other sender, it goes through the outbound queue with a null sender. A sender address
//! that was rewritten ([`Srs`]) is restored first. A local sender whose account was deleted gets no DSN. A DSN that
//! cannot be delivered is dropped, or reported to the postmaster if the policy `queue.double_bounce` says so. Mail
//! that is [`Unwanted`] causes no DSN.

use securanet_gateway::{
    mail::{
        local_delivery::{Copies, Lookup, Recipient, Source, destination_of, origin_of},
        srs::Srs,
    },
    model::{
        Address, ReversePath, StoreError, TenantId, UnixMillis,
        content::{Ingested, NewMessage},
        directory::{Destinations, DirectoryQuery, Resolution},
        limits::ACCEPTED_OUTBOUND_MAX,
        outbound::{
            Acceptance, EnvelopeOptions, ItemView, Notice, Notify, Origin, Outbound, OutboundCommand,
            OutboundRecipient, OutboundReply, RecipientView, State,
        },
        policy::Scope,
    },
    store::Content,
};

use super::{Core, queue::Queue, unwanted::Unwanted};
use crate::{
    metric,
    report::{Action, Report, Written},
};

/// The tenant that owns DSNs to remote senders, as long as there is only one tenant.
const TENANT: TenantId = TenantId::new(1);
const DOUBLE_BOUNCE: &str = "queue.double_bounce";

/// A DSN about one or more recipients.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Notification {
    notice: Notice,
    /// The same for all of them.
    action: Action,
    positions: Vec<u32>,
    /// The sender wants it. If not, only the queue is informed.
    is_wanted: bool,
}

/// Reports the recipients with a final result to the sender.
pub(crate) async fn report_results(core: &Core, queue: &Queue, item: u64) -> Result<(), StoreError> {
    let Some(view) = queue.item(item).await? else { return Ok(()) };
    for notification in result_notifications(&view) {
        notify(core, queue, &view, notification).await?;
    }
    Ok(())
}

/// Reports the delayed recipients to the sender.
pub(crate) async fn report_delays(core: &Core, queue: &Queue, item: u64) -> Result<(), StoreError> {
    let Some(view) = queue.item(item).await? else { return Ok(()) };
    let now = core.now();
    let is_due = |recipient: &&RecipientView| recipient.delay_due.is_some_and(|due| due <= now) && !is_ended(recipient);
    let due = view.recipients.iter().filter(is_due);
    for notification in notifications(&view.sender, due.map(|recipient| (Notice::Delay, recipient))) {
        notify(core, queue, &view, notification).await?;
    }
    Ok(())
}

const fn is_ended(recipient: &RecipientView) -> bool {
    matches!(recipient.state, State::Delivered | State::Failed | State::Cancelled)
}

/// The notifications that are due for recipients with a final result.
fn result_notifications(view: &ItemView) -> Vec<Notification> {
    let unreported = view.recipients.iter().filter(|recipient| !recipient.end_notified);
    let notices = unreported.filter_map(|recipient| match recipient.state {
        State::Failed => Some((Notice::Failure, recipient)),
        State::Delivered => Some((Notice::Success, recipient)),
        _ => None,
    });
    notifications(&view.sender, notices)
}

/// Groups recipients by action and by whether the sender wants the notification.
fn notifications<'a>(
    sender: &ReversePath,
    notices: impl Iterator<Item = (Notice, &'a RecipientView)>,
) -> Vec<Notification> {
    let mut notifications: Vec<Notification> = Vec::new();
    for (notice, recipient) in notices {
        let is_wanted = *sender != ReversePath::Null && wants(recipient, notice);
        let action = Action::of(notice, recipient);
        let same =
            |notification: &&mut Notification| (notification.action, notification.is_wanted) == (action, is_wanted);
        match notifications.iter_mut().find(same) {
            Some(notification) => notification.positions.push(recipient.position),
            None => notifications.push(Notification { notice, action, positions: vec![recipient.position], is_wanted }),
        }
    }
    notifications
}

/// RFC 3461 4.1 and 5.2: failures and delays are reported by default, successes only on request and only if the next
/// server does not report them.
fn wants(recipient: &RecipientView, notice: Notice) -> bool {
    let taken_over = recipient.history.last().is_some_and(|last| last.outcome.is_dsn_sent_by_remote());
    match (recipient.recipient.notify, notice) {
        (Notify::Never, _) | (Notify::Default, Notice::Success) => false,
        (Notify::Default, Notice::Failure | Notice::Delay) => true,
        (Notify::On { failure, .. }, Notice::Failure) => failure,
        (Notify::On { delay, .. }, Notice::Delay) => delay,
        (Notify::On { success, .. }, Notice::Success) => success && !taken_over,
    }
}

async fn notify(core: &Core, queue: &Queue, view: &ItemView, notification: Notification) -> Result<(), StoreError> {
    let Notification { notice, positions, is_wanted, .. } = notification;
    let unwanted = if is_wanted || notice == Notice::Failure { Unwanted::of(core, queue, view).await? } else { None };
    let message = match (notice, unwanted) {
        (Notice::Failure, Some(unwanted)) => unwanted.keep(&positions, TENANT).await.map(|()| None)?,
        (_, None) if is_wanted => compose(core, queue, view, &positions, notice).await?,
        (Notice::Failure, None) if is_double_bounce(view) => for_postmaster(core, queue, view, &positions).await?,
        _ => None,
    };
    let is_sent = message.is_some();
    let recipients = positions.len();
    let report = OutboundCommand::Report { item: view.item, notice, positions, message: message.map(Box::new) };
    match queue.commit(&report).await {
        OutboundReply::Reported if notice == Notice::Failure && is_double_bounce(view) => {
            metric::double_bounced(is_sent);
            tracing::warn!(
                group = %queue.group(),
                mail = view.trace_id,
                postmaster_notified = is_sent,
                "DSN undeliverable"
            );
            Ok(())
        }
        OutboundReply::Reported if is_sent => {
            metric::reported(notice);
            tracing::info!(group = %queue.group(), mail = view.trace_id, ?notice, recipients, "DSN sent");
            Ok(())
        }
        // Another worker, or an earlier attempt, has already reported it.
        OutboundReply::Reported | OutboundReply::NoItem => Ok(()),
        OutboundReply::WindowFull(group) => {
            Err(StoreError::Unavailable(format!("the delivery window to group {group} is full")))
        }
        other => Err(StoreError::Internal(format!("unexpected reply to a DSN: {other:?}"))),
    }
}

/// Where DSNs for a sender go.
enum Sender {
    /// To the destinations of a local sender.
    Local(Address, Destinations),
    /// To a remote address.
    Remote(Address),
    /// Nowhere: the address no longer exists.
    Deleted,
}

async fn find(core: &Core, sender: &ReversePath, queued: UnixMillis) -> Result<Sender, StoreError> {
    // An address literal is not a local mailbox, and DSNs to literals are not supported.
    let ReversePath::Address(sender) = sender else { return Ok(Sender::Deleted) };
    let restored = if Srs::is_rewritten(sender) { restore(core, sender, queued).await? } else { None };
    let address = restored.as_ref().unwrap_or(sender);
    let is_enough = |found: &Resolution| matches!(found, Resolution::Local(_) | Resolution::Foreign);
    match core.client.resolve(DirectoryQuery::Resolve(address.clone()), is_enough).await? {
        Resolution::Local(found) => Ok(Sender::Local(sender.clone(), found)),
        Resolution::Foreign => Ok(Sender::Remote(address.clone())),
        Resolution::TooMany(at) => {
            tracing::error!(
                sender = %address,
                %at,
                "DSN not sent: the sender's address expands to too many recipients; check aliases and lists at this \
                 address"
            );
            Ok(Sender::Deleted)
        }
        Resolution::Unknown | Resolution::Suspended => Ok(Sender::Deleted),
    }
}

/// Restores an address that this cluster rewrote (SRS). Its age is checked against the time when the message was
/// queued, so that long retries do not prevent the DSN.
async fn restore(core: &Core, address: &Address, queued: UnixMillis) -> Result<Option<Address>, StoreError> {
    Ok(Srs::new(&core.client.read_cluster().await?.login_key).restore(address, queued).ok())
}

/// Composes the DSN; `None` if there is no recipient for it.
async fn compose(
    core: &Core,
    queue: &Queue,
    view: &ItemView,
    positions: &[u32],
    notice: Notice,
) -> Result<Option<Acceptance>, StoreError> {
    let sender = find(core, &view.sender, view.queued).await?;
    let tenant = match &sender {
        Sender::Local(_, found) => tenant_of(found).unwrap_or(TENANT),
        Sender::Remote(_) => TENANT,
        Sender::Deleted => {
            tracing::warn!(
                mail = view.trace_id,
                sender = %view.sender,
                "DSN not sent: the sender's address does not exist"
            );
            return Ok(None);
        }
    };
    let Some(report) = Report::new(view, positions, notice, &core.names, core.now()) else { return Ok(None) };
    let original = original(core, queue, view.item).await?;
    let (message, written) = write(core, queue, original, tenant, &report).await?;
    Ok(Some(match sender {
        Sender::Local(address, found) => to_local_sender(core, (tenant, message), found, &address, &written).await?,
        Sender::Remote(address) => Acceptance {
            fan_out: Vec::new(),
            outbound: vec![outbound(message.message, address, None, Origin::Report, &written)],
        },
        Sender::Deleted => return Ok(None),
    }))
}

async fn write(
    core: &Core,
    queue: &Queue,
    original: Option<Box<dyn Content>>,
    tenant: TenantId,
    report: &Report<'_>,
) -> Result<(Ingested, Written), StoreError> {
    let mut sink = core.client.store().put_in(queue.group(), None, tenant, Vec::new(), None, false).await?;
    let written = report.write(original.as_deref(), &mut *sink).await?;
    Ok((sink.finish().await?, written))
}

/// Whether this is an undeliverable DSN of this cluster. Other messages with a null sender, and forwarded ones, are not
/// reported to the postmaster, so a postmaster notice cannot cause another one.
fn is_double_bounce(view: &ItemView) -> bool {
    view.sender == ReversePath::Null && view.origin == Origin::Report
}

/// A notice to the postmaster about an undeliverable DSN; `None` if the policy is to drop it.
async fn for_postmaster(
    core: &Core,
    queue: &Queue,
    view: &ItemView,
    positions: &[u32],
) -> Result<Option<Acceptance>, StoreError> {
    if core.client.policy(DOUBLE_BOUNCE, Scope::Cluster).await? != "postmaster" {
        return Ok(None);
    }
    let is_enough = |found: &Resolution| matches!(found, Resolution::Local(_));
    let found = Lookup::postmaster(core.client.resolve(DirectoryQuery::ResolvePostmaster, is_enough).await?)
        .unwrap_or_default();
    let postmaster = Address::parse(&format!("postmaster@{}", core.names.hostname));
    let (Some(tenant), Ok(postmaster)) = (tenant_of(&found), postmaster) else {
        tracing::warn!(mail = view.trace_id, "DSN undeliverable and dropped: no postmaster account");
        return Ok(None);
    };
    let to = (core.now(), &postmaster);
    let report = Report::to_postmaster(view, positions, Notice::Failure, &core.names, to);
    let may_enclose = may_leave(core, queue, &found).await?;
    let original = if may_enclose { original(core, queue, view.item).await? } else { None };
    let (message, written) = write(core, queue, original, tenant, &report).await?;
    to_local_sender(core, (tenant, message), found, &postmaster, &written).await.map(Some)
}

/// Whether the queue's mail may be stored for these destinations, which are neither its sender nor its recipients.
async fn may_leave(core: &Core, queue: &Queue, found: &Destinations) -> Result<bool, StoreError> {
    let of_accounts = found.accounts.iter().map(|account| account.group);
    let groups: Vec<_> = of_accounts.chain(found.onward.iter().map(|onward| onward.group)).collect();
    for group in groups {
        if !core.client.may_copy(queue.group(), group).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The tenant that owns a DSN to local addresses.
fn tenant_of(found: &Destinations) -> Option<TenantId> {
    let of_account = found.accounts.first().map(|account| account.tenant);
    of_account.or_else(|| found.onward.first().map(|onward| onward.tenant))
}

/// The original message; `None` if it is damaged. The DSN is then sent without it.
async fn original(core: &Core, queue: &Queue, item: u64) -> Result<Option<Box<dyn Content>>, StoreError> {
    match core.client.store().open_outbound(queue.group(), item).await {
        Ok(content) => Ok(Some(content)),
        Err(error @ (StoreError::NotFound | StoreError::Damaged(_))) => {
            tracing::error!(
                group = %queue.group(),
                item,
                %error,
                "original message unreadable, DSN sent without it; run `securanet scrub`"
            );
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Delivers the DSN to the sender's mailboxes and forwarding addresses.
async fn to_local_sender(
    core: &Core,
    message: (TenantId, Ingested),
    mut found: Destinations,
    address: &Address,
    written: &Written,
) -> Result<Acceptance, StoreError> {
    // A sender with more forwarding addresses than one commit allows gets the DSN at the first ones.
    found.onward.truncate(ACCEPTED_OUTBOUND_MAX);
    let routes = core.client.exchange_routes(&found.onward).await?;
    let forwarded = found.onward.into_iter().zip(routes).map(|(on, route)| {
        let origin = origin_of(&on.address, &on.by);
        outbound(message.1.message.clone(), on.address, route, origin, written)
    });
    let mut copies = Copies::new(Source::Report, &ReversePath::Null, std::slice::from_ref(&message));
    let all = copies.add(Recipient { address, accounts: &found.accounts, has_quota: false });
    let fan_out = copies.fan_out(&message, &all).map(|(fan_out, _)| fan_out);
    Ok(Acceptance { fan_out: fan_out.into_iter().collect(), outbound: forwarded.collect() })
}

fn outbound(message: NewMessage, to: Address, route: Option<String>, origin: Origin, written: &Written) -> Outbound {
    let recipient = OutboundRecipient {
        destination: destination_of(&to, route.as_deref()),
        address: to.into(),
        // A DSN never causes another one.
        notify: Notify::Never,
        original: None,
    };
    Outbound {
        message,
        sender: ReversePath::Null,
        recipients: vec![recipient],
        options: EnvelopeOptions {
            eight_bit: written.eight_bit,
            utf8: written.utf8,
            require_tls: written.require_tls,
            // This server wrote the message for one of its own domains.
            author_checked: true,
            ..EnvelopeOptions::default()
        },
        origin,
        message_id: Some(written.message_id.clone()),
        trace_id: uuid::Uuid::now_v7().simple().to_string(),
        hold_until: None,
        duplicate_key: None,
    }
}

#[cfg(test)]
mod tests;
