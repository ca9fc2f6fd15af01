//! Delivery of queued messages to local recipients ([`LOCAL_DESTINATION`]): no SMTP connection, but a commit into the
//! accounts to which the address resolves now.
//!
//! The recipient is resolved again, because days may have passed since the message was queued. Every account delivery
//! has a key, so a repeated attempt recognizes an earlier delivery. If the message has a Message-ID, the key identifies
//! the submission, and a copy that reached the account on another way counts too; otherwise it identifies the
//! recipient's place in the queue. There is no final dot and no uncertain result: if the outcome of a commit is
//! unknown, the delivery is repeated.
//!
//! A temporary rejection by the shard counts as a retry. A store that does not respond is a local error and does not
//! count. Domain quotas are checked when a message is received, not here.

use std::{sync::Arc, time::Duration};

use securanet_gateway::{
    mail::local_delivery::{
        Copies, CopyResult, Deferral, Lookup, Recipient, Request, Source, Undeliverable, is_role, logged_addresses,
        quota_account,
    },
    model::{
        Address, Command, Freshness, GroupId, Reply, ReversePath, StoreError, TenantId,
        account::AccountRefusal,
        content::Ingested,
        directory::{Destinations, DirectoryQuery, ForwardingTarget, LocalRecipient, Resolution},
        limits,
        outbound::{LOCAL_DESTINATION, Origin, Outcome, Taken},
        queries,
        source::{MailSender, RecipientRule},
    },
    store::Content,
};
use tokio::time::{Instant, timeout};

use super::{
    Core,
    attempt::{LOCAL_ERROR_SECONDS, deadline_exceeded},
    destination::{QueuedJob, SessionEnd},
    forward::Sent,
    job::{self, DeliveryJob, Verdict, local_verdict},
};
use crate::outgoing::Pieces;

/// Time limit for one recipient: its lookups, its content and its commit.
const TIMEOUT: Duration = Duration::from_millis(2 * limits::COMMIT_TIMEOUT_MILLIS);
/// Retry interval if the shard does not know the account as the directory has it: the account is being moved, or the
/// directory's answer was outdated.
const MOVING_SECONDS: u32 = 5;
/// Maximum length of this server's Received field.
const TRACE_BYTES_MAX: u64 = 4096;

/// Delivers the first message and the ones that follow it, then reports the end to the scheduler.
pub(crate) async fn run(core: Arc<Core>, name: Arc<str>, first: QueuedJob<DeliveryJob>) {
    let mut next = Some(first);
    while let Some(queued_job) = next.take() {
        process(&core, queued_job.job).await;
        core.scheduler.lock().succeeded(Instant::now(), &name);
        core.work.notify_one();
        if !core.shutdown.is_draining() {
            next = core.scheduler.lock().more(Instant::now(), &name);
        }
    }
    core.session_ended(&name, SessionEnd::Closed, &job::not_tried(1, "the server is shutting down")).await;
}

/// Whether this is the destination of local recipients.
pub(crate) fn is_local(name: &str) -> bool {
    name == LOCAL_DESTINATION
}

async fn process(core: &Core, job: DeliveryJob) {
    let began = Instant::now();
    if !job.lease.is_valid() {
        return;
    }
    if core.shutdown.is_draining() {
        return job.settle_all(began, &job::not_tried(1, "the server is shutting down")).await;
    }
    if let Some(verdict) = deadline_exceeded(&job) {
        return job.settle_all(began, &verdict).await;
    }
    let mut verdicts = Vec::with_capacity(job.recipients.len());
    let mut delivery = Delivery { core, job: &job, messages: Vec::new() };
    for taken in &job.recipients {
        let verdict = match timeout(TIMEOUT, delivery.deliver(taken)).await {
            Ok(Ok(verdict)) => verdict,
            Ok(Err(error)) => job::not_tried(LOCAL_ERROR_SECONDS, error.to_string()),
            Err(_) => job::not_tried(LOCAL_ERROR_SECONDS, "the store did not answer in time"),
        };
        verdicts.push(Some(verdict));
    }
    job.settle(began, verdicts).await.done();
}

/// The accounts and remote addresses to which an address resolves.
pub(super) struct Found {
    accounts: Vec<LocalRecipient>,
    /// Remote addresses to which mail is forwarded.
    pub(super) onward: Vec<ForwardingTarget>,
    /// The address belongs to one account: the sender is informed about a full mailbox.
    has_quota: bool,
}

impl Found {
    /// Number of accounts and remote addresses.
    pub(super) const fn targets(&self) -> usize {
        self.accounts.len() + self.onward.len()
    }
}

/// Delivery of one message into accounts.
pub(super) struct Delivery<'a> {
    pub(super) core: &'a Core,
    pub(super) job: &'a DeliveryJob,
    /// The content, stored once for each tenant.
    messages: Vec<(TenantId, Ingested)>,
}

impl Delivery<'_> {
    async fn deliver(&mut self, taken: &Taken) -> Result<Verdict, StoreError> {
        let Some(address) = taken.recipient.address.named() else {
            return Ok(refused((5, 1, 2), "address literals have no local mailboxes"));
        };
        let found = match self.find(address).await? {
            Ok(found) => found,
            Err(verdict) => return Ok(verdict),
        };
        let mut tenants: Vec<TenantId> = found.accounts.iter().map(|account| account.tenant).collect();
        tenants.sort_unstable();
        tenants.dedup();
        for tenant in tenants {
            let verdict = self.deliver_to(taken, &found, tenant).await?;
            if !verdict.outcome.is_success() {
                return Ok(verdict);
            }
        }
        // The line of the attempt names only the address.
        let others = found.accounts.iter().map(|account| &account.address).filter(|&own| own != address);
        if let Some(accounts) = logged_addresses(others) {
            tracing::info!(mail = self.job.head.view.trace_id, to = %address, accounts, "queued message delivered");
        }
        // Forwarding comes last, so that it happens once even if a full mailbox causes retries.
        match self.send_on(taken, &found).await? {
            Sent::Later(verdict) => Ok(verdict),
            Sent::Nowhere if found.accounts.is_empty() => {
                Ok(refused((5, 4, 6), "mail loop detected: the address has already forwarded this message"))
            }
            Sent::On => Ok(sent_on(&found)),
            Sent::Nowhere => Ok(delivered()),
        }
    }

    /// Resolves the address, or returns the reason for which that fails.
    async fn find(&self, address: &Address) -> Result<Result<Found, Verdict>, StoreError> {
        let resolution = match self.resolve(DirectoryQuery::Resolve(address.clone())).await? {
            Resolution::Local(found) => match self.admitted(address, found).await? {
                Ok(found) => Resolution::Local(found),
                Err(verdict) => return Ok(Err(verdict)),
            },
            other => other,
        };
        let destinations = match Lookup::of(address, resolution) {
            Lookup::Found(found) => Ok(found),
            Lookup::Postmaster => Lookup::postmaster(self.resolve(DirectoryQuery::ResolvePostmaster).await?),
            Lookup::Undeliverable(why) => Err(why),
        };
        let found = |Destinations { accounts, onward }| {
            let has_quota = quota_account(&accounts, onward.iter().map(|to| &to.by), is_role(address)).is_some();
            Found { accounts, onward, has_quota }
        };
        Ok(destinations.map(found).map_err(|why| undeliverable(address, &why)))
    }

    /// Whether an account or a device has submitted the message.
    pub(super) fn is_submitted(&self) -> bool {
        matches!(self.job.head.view.origin, Origin::Account(_) | Origin::Relay(_))
    }

    /// Leaves out the recipients that do not accept the sender of a submitted message. Other mail is queued only if all
    /// recipients have accepted it at RCPT.
    async fn admitted(
        &self,
        address: &Address,
        found: Destinations,
    ) -> Result<Result<Destinations, Verdict>, StoreError> {
        let view = &self.job.head.view;
        let client = &self.core.client;
        if !self.is_submitted() || !client.supports_sender_rules() {
            return Ok(Ok(found));
        }
        let sender = match (&view.origin, &view.sender) {
            (Origin::Account(id), _) => {
                client.read_nearby(queries::account_by_id(*id)).await?.map(|account| account.address)
            }
            (_, ReversePath::Address(sender)) => Some(sender.clone()),
            (_, ReversePath::Null | ReversePath::Literal(_)) => None,
        };
        let sender = MailSender { address: sender, is_authenticated: true };
        let admission = client.admission(&client.stored_form(address).await?, &sender, Freshness::Now).await?;
        Ok(match admission.rule {
            RecipientRule::SenderRefused => Err(refused((5, 7, 1), "the recipient does not accept this sender")),
            RecipientRule::Moving => {
                Err(local_verdict(Outcome::TemporaryAnswer, (4, 2, 1), "the recipient is not available yet"))
            }
            RecipientRule::Normal | RecipientRule::Elsewhere(..) | RecipientRule::Unlisted(_) => {
                Ok(admission.remaining.unwrap_or(found))
            }
        })
    }

    async fn resolve(&self, query: DirectoryQuery) -> Result<Resolution, StoreError> {
        self.core.client.resolve(query, |found| matches!(found, Resolution::Local(_))).await
    }

    /// Delivers to the accounts of one tenant.
    async fn deliver_to(&mut self, taken: &Taken, found: &Found, tenant: TenantId) -> Result<Verdict, StoreError> {
        let message = (tenant, self.message(tenant).await?);
        let mut request = self.request(taken, found, message);
        let committed = self.core.client.execute(request.group, std::mem::take(&mut request.commands)).await;
        let failure = request.results(&committed).map(|(_, result)| result).find(|result| !result.is_accepted());
        let temporary = |why: AccountRefusal| Ok(local_verdict(Outcome::TemporaryAnswer, (4, 2, 0), why.to_string()));
        match failure {
            None | Some(CopyResult::Stored { .. } | CopyResult::Queued { .. }) => Ok(delivered()),
            Some(CopyResult::OverQuota) => self.over_quota(found).await,
            Some(CopyResult::AccountMoved) => Ok(job::not_tried(MOVING_SECONDS, "the mailbox is being moved")),
            Some(CopyResult::Deferred(Deferral::WindowFull(group))) => Ok(window_full(group)),
            Some(CopyResult::Deferred(Deferral::NoUidsLeft)) => temporary(AccountRefusal::NoUidsLeft),
            Some(CopyResult::Refused(why)) => temporary(why),
            Some(CopyResult::Failed(error)) => Err(error),
        }
    }

    fn request(&self, taken: &Taken, found: &Found, message: (TenantId, Ingested)) -> Request {
        let accounts: Vec<_> = found.accounts.iter().filter(|account| account.tenant == message.0).cloned().collect();
        let source = Source::Queue { group: self.job.handle.group, place: taken.place };
        let messages = [message];
        let mut copies = Copies::new(source, &self.job.head.view.sender, &messages).with_fields(&self.job.head.fields);
        let all = copies.add(Recipient {
            address: &taken.recipient.address,
            accounts: &accounts,
            has_quota: found.has_quota,
        });
        copies.request(&all)
    }

    pub(super) async fn commit(&self, group: GroupId, command: Command) -> Result<Reply, StoreError> {
        let replies = self.core.client.execute(group, vec![command]).await?.replies;
        replies.into_iter().next().ok_or_else(|| StoreError::Internal("reply missing".to_owned()))
    }

    /// The policy that applies to RCPT also decides whether delivery to a full mailbox is retried.
    async fn over_quota(&self, found: &Found) -> Result<Verdict, StoreError> {
        let Some(account) = found.accounts.first() else {
            return Err(unexpected_reply(&"over quota without an account"));
        };
        let permanent = self.core.client.is_over_quota_permanent(account).await?;
        let outcome = if permanent { Outcome::Permanent } else { Outcome::TemporaryAnswer };
        Ok(local_verdict(outcome, (if permanent { 5 } else { 4 }, 2, 2), "mailbox full"))
    }

    /// The message as content of this tenant.
    pub(super) async fn message(&mut self, tenant: TenantId) -> Result<Ingested, StoreError> {
        if let Some((_, known)) = self.messages.iter().find(|(of, _)| *of == tenant)
            && known.lease_until > self.core.now()
        {
            return Ok(known.clone());
        }
        let store = self.core.client.store();
        let content = store.open_outbound(self.job.handle.group, self.job.head.view.item).await?;
        let ingested = self.put(tenant, &*content).await?;
        self.messages.retain(|(of, _)| *of != tenant);
        self.messages.push((tenant, ingested.clone()));
        Ok(ingested)
    }

    /// Stores the content with this server's Received field as its trace, as when it was received. So it has the same
    /// keys.
    async fn put(&self, tenant: TenantId, content: &dyn Content) -> Result<Ingested, StoreError> {
        let size = content.size_bytes();
        let start = content.read(0..size.min(TRACE_BYTES_MAX)).await?;
        let trace = &start[..trace_bytes(&start)];
        let skipped_bytes = trace.len() as u64;
        // The queue's shard has the message already, so its sites may store it for any recipient.
        let group = self.job.handle.group;
        let sink = self
            .core
            .client
            .store()
            .put_in(group, None, tenant, trace.to_vec(), Some(size - skipped_bytes), false)
            .await?;
        Pieces::after(content, skipped_bytes).store_in(sink).await
    }
}

/// The length of the Received field at the beginning of a message; 0 if it begins with another field.
fn trace_bytes(start: &[u8]) -> usize {
    if !start.starts_with(b"Received:") {
        return 0;
    }
    let ends = memchr::memchr_iter(b'\n', start).map(|at| at + 1);
    ends.into_iter().find(|&end| !matches!(start.get(end), None | Some(b' ' | b'\t'))).unwrap_or(0)
}

pub(super) fn window_full(group: GroupId) -> Verdict {
    job::not_tried(LOCAL_ERROR_SECONDS, format!("the delivery window to group {group} is full"))
}

fn delivered() -> Verdict {
    local_verdict(Outcome::Delivered { notifies: false }, (2, 0, 0), "delivered to mailbox")
}

/// The result for an address that only forwards. With one target, the next server reports the success (RFC 3461
/// 5.2.7.1). With a list that has an owner, delivery to the list is the final delivery (5.2.7.3). Any other address
/// with several targets was expanded (5.2.7.2).
fn sent_on(found: &Found) -> Verdict {
    let (outcome, what) = if found.onward.iter().all(|to| to.through_list) {
        (Outcome::Delivered { notifies: false }, "delivered to mailing list")
    } else if found.targets() == 1 {
        (Outcome::Delivered { notifies: true }, "forwarded")
    } else {
        (Outcome::Expanded, "forwarded to several recipients")
    };
    local_verdict(outcome, (2, 0, 0), what)
}

fn undeliverable(address: &Address, why: &Undeliverable) -> Verdict {
    match why {
        Undeliverable::Foreign => refused((5, 1, 2), "domain no longer hosted here"),
        Undeliverable::Unknown => refused((5, 1, 1), "user unknown"),
        Undeliverable::Suspended => refused((5, 2, 1), "mailbox disabled"),
        Undeliverable::TooMany(at) => too_many(address, at),
        Undeliverable::NoPostmaster => job::not_tried(LOCAL_ERROR_SECONDS, "no postmaster account"),
    }
}

fn refused(status: (u8, u16, u16), why: &str) -> Verdict {
    local_verdict(Outcome::Permanent, status, why)
}

/// Retried like a temporary failure, because an administrator can correct the address.
fn too_many(address: &Address, at: &Address) -> Verdict {
    tracing::error!(
        %address,
        %at,
        "address expands to too many recipients, mail stays queued; reduce the members and catch-alls of `at`"
    );
    local_verdict(Outcome::TemporaryAnswer, (4, 3, 5), format!("{address} expands to too many recipients at {at}"))
}

pub(super) fn unexpected_reply(what: &impl std::fmt::Debug) -> StoreError {
    StoreError::Internal(format!("unexpected reply from the store: {what:?}"))
}

#[cfg(test)]
mod tests {
    use super::trace_bytes;

    #[test]
    fn the_trace_is_the_first_received_field_with_its_continuations() {
        let cases = [
            ("Received: a\r\n\tb;\r\n c\r\nFrom: x\r\n", 22),
            ("Received: a\r\n\r\nbody", 13),
            ("Received: a\r\nReceived: b\r\n", 13),
            ("From: x\r\nReceived: a\r\n", 0),
            ("Received: a\r\n\tb", 0),
            ("", 0),
        ];
        for (start, bytes) in cases {
            assert_eq!(trace_bytes(start.as_bytes()), bytes, "{start:?}");
        }
    }
}
