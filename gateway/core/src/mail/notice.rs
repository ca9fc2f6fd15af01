//! Messages that the server writes to its own users and administrators.
//!
//! They go directly into the INBOX of an account, not along its forwarding, which an intruder may have set.

use securanet_model::{
    AccountId, Address, Command, DomainName, GroupId, Reply, ReversePath, StoreError, TenantId, UnixMillis,
    content::NewMessage,
    delivery::{FanOut, FanOutTarget},
    directory::{Account, Destinations, DirectoryQuery, ForwardingTarget, LocalRecipient, Resolution},
    outbound::{
        Acceptance, EnvelopeOptions, Notify, Origin, Outbound, OutboundCommand, OutboundRecipient, OutboundReply,
    },
};

use crate::{
    clock,
    mail::local_delivery::{deliver_to, destination_of, once_key, recipient_prefix},
    store::client::{StoreClient, request_id},
};

/// A notice.
pub struct Notice {
    /// Notices with the same id reach each recipient once in three days.
    pub id: String,
    /// The domain of the postmaster who is its author.
    pub domain: DomainName,
    /// Its subject, in ASCII.
    pub subject: &'static str,
    /// Its text, with LF line endings. Text of other people must be in one line and short.
    pub text: String,
}

impl Notice {
    /// Sends it to the postmaster of its domain, or else of the cluster, and to an account.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn send(&self, client: &StoreClient, account: Option<&Account>) -> Result<(), StoreError> {
        let Destinations { mut accounts, onward } = self.postmaster(client).await?;
        accounts.extend(account.map(recipient));
        for to in &accounts {
            accept(client, to.group, Acceptance { fan_out: vec![self.copy(client, to).await?], outbound: Vec::new() })
                .await?;
        }
        for to in &onward {
            let outbound = vec![self.outbound(client, to).await?];
            accept(client, to.group, Acceptance { fan_out: Vec::new(), outbound }).await?;
        }
        Ok(())
    }

    /// Stores it, and returns its delivery to an account.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn fan_out(&self, client: &StoreClient, account: &Account) -> Result<FanOut, StoreError> {
        self.copy(client, &recipient(account)).await
    }

    async fn postmaster(&self, client: &StoreClient) -> Result<Destinations, StoreError> {
        let own = Address::new("postmaster", self.domain.clone()).ok().map(DirectoryQuery::Resolve);
        for query in own.into_iter().chain([DirectoryQuery::ResolvePostmaster]) {
            if let Resolution::Local(found) = client.resolve(query, |_| true).await? {
                return Ok(found);
            }
        }
        Ok(Destinations::default())
    }

    async fn copy(&self, client: &StoreClient, account: &LocalRecipient) -> Result<FanOut, StoreError> {
        let prefix = recipient_prefix(&ReversePath::Null, &account.address);
        let to = vec![deliver_to(account, &prefix, Some(once_key(&self.id, account.account)))];
        let message = self.put(client, account.group, account.tenant, &account.address).await?;
        Ok(FanOut { message, sender: ReversePath::Null, targets: vec![FanOutTarget { group: account.group, to }] })
    }

    async fn outbound(&self, client: &StoreClient, target: &ForwardingTarget) -> Result<Outbound, StoreError> {
        let to = &target.address;
        let route = client.exchange_routes(std::slice::from_ref(target)).await?.pop().flatten();
        let message = self.put(client, target.group, target.tenant, to).await?;
        let mut outbound = report(message, to, &format!("{} {to}", self.id));
        outbound.recipients[0].destination = destination_of(to, route.as_deref());
        outbound.options.eight_bit = !self.text.is_ascii();
        Ok(outbound)
    }

    async fn put(
        &self,
        client: &StoreClient,
        group: GroupId,
        tenant: TenantId,
        to: &Address,
    ) -> Result<NewMessage, StoreError> {
        let Self { domain, subject, text, .. } = self;
        let message = format!(
            "From: Mail system <postmaster@{domain}>\nTo: {to}\nSubject: {subject}\nDate: {}\nMessage-ID: <{}@{domain}>\n\
             Auto-Submitted: auto-generated\nMIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\n\
             Content-Transfer-Encoding: 8bit\n\n{text}",
            date_time(clock::now()),
            request_id(),
        );
        let mut sink = client.store().put_in(group, None, tenant, Vec::new(), None, false).await?;
        sink.write(message.replace('\n', "\r\n").as_bytes()).await?;
        Ok(sink.finish().await?.message)
    }
}

/// A report of ours for an external address. It causes no DSN, and is queued once for each `id`.
#[must_use]
pub fn report(message: NewMessage, to: &Address, id: &str) -> Outbound {
    let destination = destination_of(to, None);
    Outbound {
        message,
        sender: ReversePath::Null,
        recipients: vec![OutboundRecipient {
            address: to.clone().into(),
            destination,
            notify: Notify::Never,
            original: None,
        }],
        options: EnvelopeOptions { utf8: to.needs_utf8(), ..EnvelopeOptions::default() },
        origin: Origin::Report,
        message_id: None,
        trace_id: request_id().to_string(),
        hold_until: None,
        duplicate_key: Some(once_key(id, AccountId::new(0))),
    }
}

/// Queues messages in a group.
///
/// # Errors
/// [`StoreError`], also if the queue is full.
pub async fn accept(client: &StoreClient, group: GroupId, acceptance: Acceptance) -> Result<(), StoreError> {
    match client.execute_one(group, Command::Outbound(OutboundCommand::Accept(Box::new(acceptance)))).await?.0 {
        Reply::Outbound(OutboundReply::Accepted(_)) => Ok(()),
        other => Err(StoreError::Unavailable(format!("the queue has refused the message: {other:?}"))),
    }
}

/// RFC 5322 3.3, in UTC.
#[must_use]
pub fn date_time(at: UnixMillis) -> impl std::fmt::Display {
    let second = i64::try_from(at.seconds()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(second).unwrap_or(jiff::Timestamp::MAX).strftime("%a, %d %b %Y %H:%M:%S +0000")
}

fn recipient(account: &Account) -> LocalRecipient {
    let Account { id, tenant, domain, group, epoch, .. } = *account;
    LocalRecipient {
        account: id,
        tenant,
        domain,
        group,
        epoch,
        address: account.address.clone(),
        folder: None,
        list_owner: None,
    }
}
