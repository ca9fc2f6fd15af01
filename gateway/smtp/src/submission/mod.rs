//! Message submission (RFC 6409): outgoing mail from local users and devices.
//!
//! MAIL determines the submitter ([`submitter`]): an authenticated account, or a device that has a relay grant in the
//! directory for its network or TLS certificate. Rate limits apply per hour ([`limit`]), and refusals are delayed
//! ([`refusals`]). The header of the message is checked and completed while it is received ([`header`], [`completion`]);
//! only the header is buffered.

pub(crate) mod completion;
pub(crate) mod header;
mod limit;
pub(crate) mod local;
mod redirect;
mod refusals;
pub(crate) mod submitter;

use std::{net::IpAddr, sync::Arc, time::Duration};

use securanet_gateway::{
    login::{Authenticator, Login},
    model::{
        AccountId, Address, GroupId, ReversePath, StoreError, TenantId, limits,
        outbound::Origin,
        queries,
        sending::{CertificateDigest, RelayGrant, SenderPermission},
    },
    store::client::StoreClient,
};
use tokio::{sync::OnceCell, time::Instant};

use self::{
    limit::{Limits, Subject},
    local::LocalUser,
    refusals::Refusals,
    submitter::{Policies, Principal, Submitter, covers},
};
use crate::{
    directory_cache::DirectoryCache,
    envelope::OutboundQueue,
    grammar::Reply,
    recipients::{first_shard, hash_of},
    store_error,
};

/// Timeout of all lookups for one sender; longer than a failover.
const TIMEOUT: Duration = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS);

/// State shared by all submission sessions.
pub(crate) struct Submission {
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) refusals: Refusals,
    store: StoreClient,
    cache: Arc<DirectoryCache>,
    limits: Limits,
    shards: OnceCell<u32>,
}

/// The address and TLS identity of a client.
pub(crate) struct Client {
    pub(crate) peer: IpAddr,
    /// Digest of its TLS client certificate.
    pub(crate) certificate: Option<CertificateDigest>,
    /// The machine's user, at the node's Unix socket.
    pub(crate) local_user: Option<Arc<LocalUser>>,
}

/// Why a sender is refused.
pub(crate) enum SenderRefusal {
    /// The client must authenticate: it has no relay grant.
    LoginRequired,
    /// Refused with this reply.
    Refused(Reply),
}

impl From<Reply> for SenderRefusal {
    fn from(reply: Reply) -> Self {
        Self::Refused(reply)
    }
}

impl Submission {
    pub(crate) fn new(store: StoreClient, cache: Arc<DirectoryCache>, authenticator: Arc<Authenticator>) -> Self {
        let (refusals, limits) = Default::default();
        Self { authenticator, refusals, store, cache, limits, shards: OnceCell::new() }
    }

    /// Determines the submitter of a message with this sender, and counts the message.
    ///
    /// # Errors
    /// [`SenderRefusal`]
    pub(crate) async fn admit(
        &self,
        login: Option<&Login>,
        client: &Client,
        sender: &ReversePath,
    ) -> Result<Submitter, SenderRefusal> {
        let admitted = async {
            match (login, &client.local_user) {
                (Some(login), _) => self.account(login, sender).await,
                (None, Some(user)) => self.local_user(user, sender).await.map(Ok),
                (None, None) => self.device(client, sender).await,
            }
        };
        match tokio::time::timeout(TIMEOUT, admitted).await {
            Ok(Ok(admitted)) => admitted,
            Ok(Err(error)) => {
                tracing::warn!(%error, %sender, "sender lookup failed");
                Err(store_error::of_store(&error).into())
            }
            Err(_) => Err(store_error::no_commit().into()),
        }
    }

    async fn account(
        &self,
        login: &Login,
        sender: &ReversePath,
    ) -> Result<Result<Submitter, SenderRefusal>, StoreError> {
        let account = Arc::clone(&login.account);
        let right = async {
            match sender {
                ReversePath::Address(address) => self.store.sender_right(login.account.id, address).await,
                ReversePath::Null | ReversePath::Literal(_) => Ok(SenderPermission::Refused),
            }
        };
        // Idle sessions must stay small.
        let (policies, right) = Box::pin(futures::future::try_join(self.policies(account.id), right)).await?;
        let outbound_queue =
            OutboundQueue { group: login.place.group, tenant: account.tenant, origin: Origin::Account(account.id) };
        let mut submitter = Submitter::new(self.store.clone(), Principal::Account(account), outbound_queue, policies);
        match sender {
            // Read receipts have the null sender (RFC 8098 2.1). From identifies the author.
            ReversePath::Null => {}
            ReversePath::Address(address) if right == SenderPermission::Refused => {
                return Ok(Err(sender_not_allowed(address).into()));
            }
            ReversePath::Address(address) => submitter.admit_sender(address, right),
            ReversePath::Literal(_) => return Ok(Err(sender_not_allowed(sender).into())),
        }
        let Principal::Account(account) = &submitter.principal else { return Ok(Ok(submitter)) };
        let limit = submitter.policies.messages_per_hour;
        if !self.limits.take(Subject::Messages(account.id), limit, Instant::now()) {
            return Ok(Err(rate_limited("messages").into()));
        }
        Ok(Ok(submitter))
    }

    async fn policies(&self, account: AccountId) -> Result<Policies, StoreError> {
        if let Some(policies) = self.cache.policies(account) {
            return Ok(policies);
        }
        let stamp = self.cache.stamp();
        let policies = Policies::of(&self.store, account).await?;
        self.cache.insert_policies(account, stamp, policies);
        Ok(policies)
    }

    async fn device(
        &self,
        client: &Client,
        sender: &ReversePath,
    ) -> Result<Result<Submitter, SenderRefusal>, StoreError> {
        let is_from = |grant: &RelayGrant| grant.is_from(client.peer, client.certificate.as_ref());
        let grants: Vec<RelayGrant> =
            self.store.read_nearby(queries::relay_grants()).await?.into_iter().filter(is_from).collect();
        if grants.is_empty() {
            return Ok(Err(SenderRefusal::LoginRequired));
        }
        let ReversePath::Address(address) = sender else { return Ok(Err(sender_not_allowed(sender).into())) };
        let Some(grant) = grants.into_iter().find(|grant| covers(grant, address)) else {
            return Ok(Err(sender_not_allowed(address).into()));
        };
        let Some(tenant) = self.tenant(address).await? else { return Ok(Err(sender_not_allowed(address).into())) };
        let outbound_queue = OutboundQueue {
            group: self.group(&grant.name, address).await?,
            tenant,
            origin: Origin::Relay(grant.name.clone()),
        };
        let policies = Policies::of_device();
        let principal = Principal::Device { grant: Arc::new(grant), sender: address.clone() };
        Ok(Ok(Submitter::new(self.store.clone(), principal, outbound_queue, policies)))
    }

    /// Counts one more recipient of a submitter.
    ///
    /// # Errors
    /// The reply, if there were too many.
    pub(crate) fn count_recipient(&self, submitter: &Submitter) -> Result<(), Reply> {
        let (subject, limit) = match &submitter.principal {
            Principal::Account(account) => (Subject::Recipients(account.id), submitter.policies.recipients_per_hour),
            Principal::Device { grant, .. } => (Subject::Relay(grant.name.clone()), grant.recipients_per_hour.into()),
            Principal::LocalUser { .. } => return Ok(()),
        };
        if self.limits.take(subject, limit, Instant::now()) { Ok(()) } else { Err(rate_limited("recipients")) }
    }

    async fn tenant(&self, address: &Address) -> Result<Option<TenantId>, StoreError> {
        Ok(self.store.read_nearby(queries::domain(address.domain().clone())).await?.map(|domain| domain.tenant))
    }

    /// Devices have no shard: the mail of each grant is queued in a shard picked by its name, within the sender's
    /// placement if that is restricted.
    async fn group(&self, name: &str, sender: &Address) -> Result<GroupId, StoreError> {
        let hash = hash_of(name);
        let shards = self.shards.get_or_try_init(|| self.ask_shards());
        // Idle sessions must stay small.
        let (shards, restricted) =
            Box::pin(futures::future::try_join(shards, self.store.restricted_queue(sender, hash.into()))).await?;
        Ok(restricted.unwrap_or_else(|| first_shard(hash, *shards)))
    }

    async fn ask_shards(&self) -> Result<u32, StoreError> {
        Ok(self.store.read_cluster().await?.shards)
    }
}

/// RFC 6409 6.1: the client may not use this sender address.
pub(crate) fn sender_not_allowed(address: impl std::fmt::Display) -> Reply {
    Reply::new(550, (7, 1), format!("Sender address rejected: not authorized to send as {address}"))
}

pub(crate) fn rate_limited(what: &str) -> Reply {
    Reply::new(450, (7, 1), format!("Error: too many {what} in the last hour, try again later"))
}
