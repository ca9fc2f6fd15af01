//! The envelope of one message: sender, recipients, and the accounts they resolve to.
//!
//! Invariant: an envelope never exceeds the limits of a commit on recipients, accounts and tenants.

use std::{collections::HashSet, sync::Arc};

use securanet_gateway::{
    mail::{
        inspection::Filtering,
        local_delivery::{self, ForwardedRecipient, logged_addresses, quota_account},
    },
    model::{
        GroupId, TenantId, UnixMillis,
        directory::LocalRecipient,
        limits,
        outbound::{DeliverBy, Origin},
    },
};

use crate::{
    grammar::{By, ClientName, ForwardPath, Hello, Hold, MailFrom, RcptTo, Reply},
    member_limit::MemberReservation,
    plan::local,
    submission::submitter::Submitter,
};

/// Tenants per message. Its content is stored once for each.
const TENANTS_MAX: usize = 8;

/// Minimum memory that a store grants one client: half of the smallest value that an operator can configure.
const CLIENT_MEMORY_MIN: u64 = 8 * 1024 * 1024;

/// The client's greeting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Client {
    pub(crate) hello: Hello,
    pub(crate) name: ClientName,
}

/// What a recipient address resolves to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Accepted {
    /// Local mailboxes, and remote addresses that the recipient forwards to.
    Local {
        accounts: Vec<LocalRecipient>,
        /// Remote addresses that the mail is forwarded to.
        onward: Vec<ForwardedRecipient>,
        /// `postmaster` or `abuse`: exempt from quotas.
        role: bool,
    },
    /// A remote address; only for submitted mail.
    Remote {
        /// The destination of its queue entry.
        destination: String,
    },
}

/// The queue for outgoing mail of a submitter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OutboundQueue {
    /// The group whose queue has it.
    pub(crate) group: GroupId,
    /// The tenant that stores its content.
    pub(crate) tenant: TenantId,
    /// The reason why it may be relayed.
    pub(crate) origin: Origin,
}

impl Accepted {
    /// Number of mailboxes and remote addresses.
    pub(crate) fn target_count(&self) -> usize {
        self.accounts().len() + self.onward().len()
    }

    /// The shards of its accounts, and those that queue what it forwards.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        let of_accounts = self.accounts().iter().map(|account| account.group);
        of_accounts.chain(self.onward().iter().map(|onward| onward.group))
    }

    /// The tenants that store its content.
    fn tenants(&self) -> impl Iterator<Item = TenantId> {
        let of_accounts = self.accounts().iter().map(|account| account.tenant);
        of_accounts.chain(self.onward().iter().map(|onward| onward.tenant))
    }

    /// The local mailboxes.
    pub(crate) fn accounts(&self) -> &[LocalRecipient] {
        match self {
            Self::Local { accounts, .. } => accounts,
            Self::Remote { .. } => &[],
        }
    }

    /// Whether it is an alias of a single remote address. A mailing list is not: mail is delivered when the list has
    /// it.
    pub(crate) fn is_remote_alias(&self) -> bool {
        self.accounts().is_empty() && matches!(self.onward(), [onward] if !onward.through_list)
    }

    /// The remote addresses that it forwards to.
    pub(crate) fn onward(&self) -> &[ForwardedRecipient] {
        match self {
            Self::Local { onward, .. } => onward,
            Self::Remote { .. } => &[],
        }
    }
}

/// One accepted RCPT.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Recipient {
    pub(crate) rcpt: RcptTo,
    pub(crate) accepted: Accepted,
}

impl Recipient {
    /// Its accounts, for the plan of local delivery.
    pub(crate) fn local(&self) -> local_delivery::Recipient<'_> {
        let accounts = self.accepted.accounts();
        let onward = self.accepted.onward();
        let is_role = matches!(self.accepted, Accepted::Local { role: true, .. });
        let has_quota = quota_account(accounts, onward.iter().map(|onward| &onward.by), is_role).is_some();
        local_delivery::Recipient { address: &self.rcpt.recipient, accounts, has_quota }
    }
}

/// The envelope so far.
pub(crate) struct Envelope {
    pub(crate) mail: MailFrom,
    pub(crate) recipients: Vec<Recipient>,
    /// In order of appearance, distinct.
    pub(crate) tenants: Vec<TenantId>,
    /// The submitter; `None` for mail from other servers.
    pub(crate) submitter: Option<Arc<Submitter>>,
    /// The queue for remote recipients.
    pub(crate) outbound_queue: Option<OutboundQueue>,
    /// Earliest release time (RFC 4865).
    pub(crate) hold_until: Option<UnixMillis>,
    /// RFC 2852.
    pub(crate) deliver_by: Option<DeliverBy>,
    /// Reservations for the members of large mailing lists.
    pub(crate) held: Vec<MemberReservation>,
    /// The filters of the transaction, until its content begins.
    pub(crate) filtering: Option<Box<dyn Filtering>>,
    /// The recipients that milters have added. The submitter must not learn of them.
    pub(crate) added: Vec<ForwardPath>,
    /// Accounts and forwarding targets of all recipients.
    accounts: usize,
    /// Forwarded messages: one for each sender and forwarding address.
    messages: HashSet<(String, String)>,
}

impl Envelope {
    pub(crate) fn new(mail: MailFrom) -> Self {
        Self {
            mail,
            recipients: Vec::new(),
            tenants: Vec::new(),
            submitter: None,
            outbound_queue: None,
            hold_until: None,
            deliver_by: None,
            held: Vec::new(),
            filtering: None,
            added: Vec::new(),
            accounts: 0,
            messages: HashSet::new(),
        }
    }

    /// The shards of the submitter and of the local recipients, distinct ([`securanet_gateway::mail::residency`]).
    pub(crate) fn parties(&self) -> Vec<GroupId> {
        self.parties_among(self.recipients.iter().map(|recipient| &recipient.accepted))
    }

    /// Like [`Self::parties`], for only these recipients.
    pub(crate) fn parties_among<'a>(&self, recipients: impl IntoIterator<Item = &'a Accepted>) -> Vec<GroupId> {
        let own = self.outbound_queue.as_ref().map(|queue| queue.group);
        let mut seen = HashSet::new();
        own.into_iter()
            .chain(recipients.into_iter().flat_map(Accepted::groups))
            .filter(|group| seen.insert(*group))
            .collect()
    }

    /// The shard for which the content is stored: the party that usually commits it. Each party's sites may store it.
    pub(crate) fn content_group(&self) -> Option<GroupId> {
        let own = self.outbound_queue.as_ref().map(|queue| queue.group);
        let queue_of = |recipient: &Recipient| match &recipient.accepted {
            Accepted::Remote { .. } => own,
            ours if local::is_queued(self, recipient) => own.or_else(|| ours.groups().next()),
            Accepted::Local { onward, .. } => onward.first().map(|onward| own.unwrap_or(onward.group)),
        };
        let first = || self.recipients.iter().find_map(|recipient| recipient.accepted.groups().next());
        self.recipients.iter().find_map(queue_of).or_else(first).or(own)
    }

    /// The recipients as the client gave them, for the log.
    pub(crate) fn logged_recipients(&self) -> Option<String> {
        logged_addresses(self.recipients.iter().map(|recipient| &recipient.rcpt.recipient))
    }

    /// The accounts that get the message under another address, such as an alias, a list or `postmaster`, for the log.
    pub(crate) fn logged_accounts(&self) -> Option<String> {
        logged_addresses(self.recipients.iter().flat_map(|Recipient { rcpt, accepted }| {
            let addresses = accepted.accounts().iter().map(|account| &account.address);
            addresses
                .filter(move |&address| !matches!(&rcpt.recipient, ForwardPath::Address(given) if given == address))
        }))
    }

    /// The envelope of a submitted message.
    pub(crate) fn submitted(mail: MailFrom, submitter: Submitter, now: UnixMillis) -> Self {
        let hold_until = mail.hold.map(|hold| until(hold, now));
        let deliver_by = mail.by.map(|by| deliver_by(by, now));
        let outbound_queue = Some(submitter.outbound_queue.clone());
        let tenants = submitter.sent_to().into_iter().map(|(_, tenant)| tenant).collect();
        Self {
            submitter: Some(Arc::new(submitter)),
            outbound_queue,
            hold_until,
            deliver_by,
            tenants,
            ..Self::new(mail)
        }
    }

    /// The same envelope for a part of its copies.
    pub(crate) fn with_recipients(&self, recipients: Vec<Recipient>) -> Self {
        let tenants = self.tenants.clone();
        let submitter = self.submitter.clone();
        let outbound_queue = self.outbound_queue.clone();
        let hold_until = self.hold_until;
        let deliver_by = self.deliver_by;
        Self {
            recipients,
            tenants,
            submitter,
            outbound_queue,
            hold_until,
            deliver_by,
            added: self.added.clone(),
            ..Self::new(self.mail.clone())
        }
    }

    /// Adds a recipient.
    ///
    /// # Errors
    /// The reply, if the envelope is full. The envelope is unchanged then.
    pub(crate) fn add(&mut self, rcpt: RcptTo, accepted: Accepted) -> Result<(), Reply> {
        let recipient = Recipient { rcpt, accepted };
        let is_queued = local::is_queued(self, &recipient);
        let accepted = &recipient.accepted;
        if self.hold_until.is_some() && matches!(accepted, Accepted::Local { .. }) && !is_queued {
            return Err(Reply::new(
                550,
                (3, 3),
                "HOLDFOR and HOLDUNTIL are not supported for <postmaster> without a domain",
            ));
        }
        let outbound_queue =
            self.outbound_queue.as_ref().filter(|_| is_queued || matches!(accepted, Accepted::Remote { .. }));
        let tenants =
            self.tenants_with(accepted.tenants().chain(outbound_queue.map(|outbound_queue| outbound_queue.tenant)));
        let accounts = self.accounts + accepted.target_count();
        // A single list always fits: the directory never resolves to more members.
        if !self.recipients.is_empty() && (accounts > limits::GROUP_MEMBERS_MAX || tenants.len() > TENANTS_MAX) {
            return Err(too_many());
        }
        let key = |onward: &ForwardedRecipient| {
            let by = if let Origin::Forward(by) = onward.origin() { by.canonical() } else { String::new() };
            (onward.sender.to_string(), by)
        };
        let new = accepted.onward().iter().map(key).filter(|message| !self.messages.contains(message));
        let new: HashSet<_> = new.collect();
        if !self.recipients.is_empty() && self.messages.len() + new.len() > limits::ACCEPTED_OUTBOUND_MAX {
            return Err(too_many());
        }
        self.messages.extend(new);
        (self.tenants, self.accounts) = (tenants, accounts);
        self.recipients.push(recipient);
        Ok(())
    }

    /// Whether the message could exceed the client's share of store memory with this recipient. It is stored once per
    /// tenant, all at the same time, and the share is only guaranteed to hold one message of the largest size.
    pub(crate) fn exceeds_memory(&self, accepted: &Accepted, message_size_bytes_max: u64) -> bool {
        let copies = self.tenants_with(accepted.tenants()).len() as u64;
        let needed = memory(self.mail.size_bytes.unwrap_or(0)).saturating_mul(copies);
        !self.recipients.is_empty() && copies > 1 && needed > memory(message_size_bytes_max).max(CLIENT_MEMORY_MIN)
    }

    fn tenants_with(&self, more: impl Iterator<Item = TenantId>) -> Vec<TenantId> {
        let mut tenants = self.tenants.clone();
        for tenant in more {
            if !tenants.contains(&tenant) {
                tenants.push(tenant);
            }
        }
        tenants
    }
}

/// Memory that a store reserves for a message: its size, and the overhead of splitting it.
fn memory(size_bytes: u64) -> u64 {
    size_bytes.saturating_mul(4).min(size_bytes.saturating_add(6 * 1024 * 1024))
}

fn until(hold: Hold, now: UnixMillis) -> UnixMillis {
    match hold {
        Hold::For(seconds) => now.plus_millis(u64::from(seconds) * 1000),
        Hold::Until(at) => at,
    }
}

fn deliver_by(by: By, now: UnixMillis) -> DeliverBy {
    let millis = u64::from(by.seconds.unsigned_abs()) * 1000;
    let until =
        if by.seconds < 0 { UnixMillis::new(now.get().saturating_sub(millis)) } else { now.plus_millis(millis) };
    DeliverBy { by: until, or_return: by.or_return, trace: by.trace }
}

/// RFC 5321 4.5.3.1.10: the client sends the message again to the remaining recipients.
pub(crate) fn too_many() -> Reply {
    Reply::new(452, (5, 3), "Error: too many recipients")
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{AccountId, Address, DomainId, Epoch};

    use super::*;
    use crate::grammar::{Command, command};

    fn account(tenant: u32) -> Accepted {
        let account = LocalRecipient {
            account: AccountId::new(u64::from(tenant)),
            tenant: TenantId::new(tenant),
            domain: DomainId::new(tenant),
            group: GroupId::new(1),
            epoch: Epoch::new(1),
            address: Address::parse(&format!("ann@t{tenant}.example")).unwrap(),
            folder: None,
            list_owner: None,
        };
        Accepted::Local { accounts: vec![account], onward: Vec::new(), role: false }
    }

    #[test]
    fn large_message_for_several_tenants_needs_several_transactions() {
        let mebibyte = 1024 * 1024;
        for (size, bytes_max, expected) in [(40, 50, true), (20, 50, false), (0, 50, false), (1, 1, false)] {
            let line = format!("MAIL FROM:<> SIZE={}", size * mebibyte);
            let Ok(Command::Mail(mail)) = command::parse(line.as_bytes()) else { panic!("{line}") };
            let mut envelope = Envelope::new(*mail);
            assert!(!envelope.exceeds_memory(&account(1), bytes_max * mebibyte), "one copy always fits");
            let Ok(Command::Rcpt(rcpt)) = command::parse(b"RCPT TO:<ann@t1.example>") else { panic!("no recipient") };
            envelope.add(*rcpt, account(1)).unwrap();
            assert!(!envelope.exceeds_memory(&account(1), bytes_max * mebibyte), "still one copy");
            assert_eq!(envelope.exceeds_memory(&account(2), bytes_max * mebibyte), expected, "{size} MiB");
        }
    }
}
