//! Resolves recipients at RCPT. Rejecting them early avoids bounces.
//!
//! | condition | reply |
//! |---|---|
//! | unknown user | 550 5.1.1 |
//! | remote domain, on a listener that does not relay | 550 5.7.1 |
//! | remote domain that the submitting device may not send to | 550 5.7.1 |
//! | address literal, unless policy `submission.address_literals` is `send` | 550 5.1.2 |
//! | SRS address ([`Srs`]) that is forged or expired | 550 5.1.1 |
//! | SRS address, for mail that is not a bounce | 550 5.7.1 |
//! | suspended account | 550 5.2.1 |
//! | account or domain over quota | 452 4.2.2 or 552 5.2.2, policy `smtp.over_quota_reply` |
//! | address that expands to too many recipients, or is nested too deeply | 451 4.3.5 |
//! | store unavailable | 451 4.3.0 |
//!
//! The rules for role addresses, quotas and forwarding are those of [`securanet_gateway::mail::local_delivery`]. `postmaster`
//! is also accepted without a domain. A bounce to an SRS address goes back to the original sender.
//! [`crate::coexistence`] has the replies for addresses that a source manages.

mod early_usage;

use std::{sync::Arc, time::Duration};

use securanet_gateway::{
    clock,
    mail::{
        local_delivery::{ForwardedRecipient, Lookup, Undeliverable, is_role, quota_account, sender_to_look_up},
        srs::Srs,
    },
    model::{
        Address, GroupId, LiteralAddress, RecipientAddress, ReversePath, StoreError, TenantId,
        account::{AccountRef, AccountRefusal, QuotaUsage},
        directory::{Destinations, DirectoryQuery, Domain, ForwardingTarget, LocalRecipient, Resolution},
        limits,
        outbound::Notify,
        policy::Scope,
        queries,
        request::Topic,
    },
    store::client::{AccountLocation, StoreClient},
};
use tokio::sync::OnceCell;

use self::early_usage::EarlyUsage;
use crate::{
    coexistence::{Client, Coexistence, Decision},
    directory_cache::DirectoryCache,
    domain_usage::{self, DomainUsages},
    envelope::Accepted,
    grammar::{ForwardPath, MailFrom, RcptTo, Reply},
    store_error,
    submission::submitter::{Principal, Submitter},
};

/// Timeout of all lookups for one recipient; longer than a failover.
const TIMEOUT: Duration = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS);
/// Timeout of a policy lookup. It is short, because there is a safe default without it.
const POLICY_TIMEOUT: Duration = Duration::from_secs(5);
const SUCCESS_REPORTS_POLICY: &str = "smtp.success_reports";
const LITERALS_POLICY: &str = "submission.address_literals";

/// Resolves recipients with the directory and the shards.
pub(crate) struct Recipients {
    store: StoreClient,
    pub(crate) cache: Arc<DirectoryCache>,
    domain_usage: DomainUsages,
    cluster: OnceCell<ClusterInfo>,
    /// `None` if this process does not use sources.
    pub(crate) exchange: Option<Coexistence>,
}

/// Cluster properties that never change.
struct ClusterInfo {
    srs: Srs,
    shards: u32,
}

impl Recipients {
    pub(crate) fn new(store: StoreClient) -> Self {
        let cache = Arc::new(DirectoryCache::new(store.store().watch(Topic::Directory)));
        Self { domain_usage: DomainUsages::new(store.clone()), cache, store, cluster: OnceCell::new(), exchange: None }
    }

    /// Starts tracking the usage of domains.
    pub(crate) fn start(&self) {
        self.domain_usage.start();
    }

    /// Invalidates the cache, because a shard disagreed with the directory's response.
    pub(crate) fn invalidate(&self) {
        self.cache.invalidate();
    }

    /// Resolves a recipient; `mail` has the envelope sender and its parameters.
    ///
    /// # Errors
    /// The reply that rejects the recipient.
    pub(crate) async fn admit(
        &self,
        rcpt: &RcptTo,
        mail: &MailFrom,
        submitter: Option<&Submitter>,
        is_from_exchange: bool,
    ) -> Result<Accepted, Reply> {
        let decision = self.resolve_recipient(&rcpt.recipient, mail, submitter, is_from_exchange);
        match tokio::time::timeout(TIMEOUT, decision).await {
            Ok(Ok(decision)) => decision,
            Ok(Err(error)) => {
                tracing::warn!(%error, recipient = %rcpt.recipient, "recipient lookup failed");
                Err(store_error::of_store(&error))
            }
            Err(_) => Err(store_error::no_commit()),
        }
    }

    /// The DSN request as far as policy allows it: unauthenticated clients may not get success reports, from this
    /// server or from one that the mail is forwarded to. Failures are always reported.
    pub(crate) async fn allowed_notify(
        &self,
        rcpt: &RcptTo,
        mail: &MailFrom,
        submitter: Option<&Submitter>,
        is_from_exchange: bool,
    ) -> Notify {
        let notify = rcpt.notify;
        if submitter.is_some() || !matches!(notify, Notify::On { success: true, .. }) {
            return notify;
        }
        // Mail with a success report is queued and resolved again, which would include the members that were left out.
        if let (Some(exchange), ForwardPath::Address(address)) = (&self.exchange, &rcpt.recipient) {
            let client = Client::new(mail, None, is_from_exchange);
            if tokio::time::timeout(POLICY_TIMEOUT, exchange.is_accepted_by_all(address, &client)).await != Ok(Ok(true))
            {
                return notify.without_success();
            }
        }
        match tokio::time::timeout(POLICY_TIMEOUT, self.store.policy(SUCCESS_REPORTS_POLICY, Scope::Cluster)).await {
            Ok(Ok(value)) if value == "true" => notify,
            // If the policy is unknown, do not reveal what an administrator may want to hide.
            _ => notify.without_success(),
        }
    }

    async fn resolve_recipient(
        &self,
        recipient: &ForwardPath,
        mail: &MailFrom,
        submitter: Option<&Submitter>,
        is_from_exchange: bool,
    ) -> Result<Result<Accepted, Reply>, StoreError> {
        let address = match recipient {
            ForwardPath::Address(address) => address,
            ForwardPath::Postmaster => return self.postmaster(&mail.sender).await,
            ForwardPath::Literal(address) => return self.literal(address, submitter).await,
        };
        if Srs::is_rewritten(address)
            && let Some(domain) = self.domain(address).await?
        {
            return self.srs_recipient(address, domain.tenant, mail).await;
        }
        let (mut resolution, early) = self.resolve(address, submitter.is_some()).await?;
        if let (Some(exchange), Resolution::Local(_)) = (&self.exchange, resolution.as_ref())
            && exchange.has_sources().await?
        {
            match exchange.decide(address, &Client::new(mail, submitter, is_from_exchange)).await? {
                Decision::Accept => {}
                Decision::AcceptFor(remaining) => {
                    tracing::info!(recipient = %address, "members that do not accept the sender are left out");
                    resolution = Arc::new(Resolution::Local(remaining));
                }
                Decision::Refuse(reply) => return Ok(Err(reply)),
            }
        }
        match resolution.as_ref() {
            Resolution::Foreign => Ok(remote_recipient(address, submitter)),
            resolution => self.local_recipient(address, resolution, mail, submitter.is_some(), early).await,
        }
    }

    /// Resolves a local address.
    async fn local_recipient(
        &self,
        address: &Address,
        resolution: &Resolution,
        mail: &MailFrom,
        submitted: bool,
        early: Option<EarlyUsage>,
    ) -> Result<Result<Accepted, Reply>, StoreError> {
        let role = is_role(address);
        let found = match Lookup::of(address, resolution.clone()) {
            Lookup::Found(found) => found,
            Lookup::Postmaster => return self.postmaster(&mail.sender).await,
            Lookup::Undeliverable(why) => return Ok(Err(undeliverable(&address.to_string(), &why))),
        };
        if let Some(account) = quota_account(&found.accounts, found.onward.iter().map(|onward| &onward.by), role)
            && !self.has_free_quota(account, mail.size_bytes.unwrap_or(0), early).await?
        {
            return Ok(Err(self.over_quota(account).await));
        }
        self.local(found, role, &mail.sender, submitted).await.map(Ok)
    }

    async fn local(
        &self,
        found: Destinations,
        role: bool,
        sender: &ReversePath,
        submitted: bool,
    ) -> Result<Accepted, StoreError> {
        let Destinations { accounts, onward } = found;
        Ok(Accepted::Local { accounts, onward: self.forwarded_recipients(onward, sender, submitted).await?, role })
    }

    /// Resolves an address literal (RFC 5321 4.1.3), subject to policy.
    async fn literal(
        &self,
        address: &LiteralAddress,
        submitter: Option<&Submitter>,
    ) -> Result<Result<Accepted, Reply>, StoreError> {
        let scope = match submitter.map(|submitter| &submitter.principal) {
            None => return Ok(Err(relay_denied())),
            Some(Principal::Account(account)) => Scope::Account(account.id),
            Some(Principal::Device { grant, .. }) if !grant.may_send_to_literals() => {
                return Ok(Err(device_not_allowed()));
            }
            Some(Principal::Device { sender, .. } | Principal::LocalUser { sender, .. }) => {
                self.domain(sender).await?.map_or(Scope::Cluster, |domain| Scope::Domain(domain.id))
            }
        };
        if self.store.policy(LITERALS_POLICY, scope).await? == "send" {
            Ok(Ok(Accepted::Remote { destination: RecipientAddress::from(address.clone()).host() }))
        } else {
            Ok(Err(Reply::new(550, (1, 2), "Address literals are not accepted, use a domain name")))
        }
    }

    /// Determines the envelope senders of forwarded mail.
    pub(crate) async fn forwarded_recipients(
        &self,
        onward: Vec<ForwardingTarget>,
        sender: &ReversePath,
        submitted: bool,
    ) -> Result<Vec<ForwardedRecipient>, StoreError> {
        if onward.is_empty() {
            return Ok(Vec::new());
        }
        let is_local = match sender_to_look_up(sender, submitted) {
            Some(address) => self.domain(address).await?.is_some(),
            None => false,
        };
        let srs = &self.cluster().await?.srs;
        let now = clock::now();
        let routes = match &self.exchange {
            Some(exchange) if exchange.exists().await? => self.store.exchange_routes_for(&onward, submitted).await?,
            _ => vec![None; onward.len()],
        };
        Ok(ForwardedRecipient::all((onward, routes), sender, is_local, srs, now))
    }

    /// Resolves an SRS address to the original sender.
    async fn srs_recipient(
        &self,
        address: &Address,
        tenant: TenantId,
        mail: &MailFrom,
    ) -> Result<Result<Accepted, Reply>, StoreError> {
        if mail.sender != ReversePath::Null {
            return Ok(Err(Reply::new(550, (7, 1), "Recipient address rejected: this address accepts only bounces")));
        }
        let cluster = self.cluster().await?;
        let sender = match cluster.srs.restore(address, clock::now()) {
            Ok(sender) => sender,
            Err(error) => return Ok(Err(Reply::new(550, (1, 1), format!("User unknown: {error}")))),
        };
        let (resolution, early) = self.resolve(&sender, true).await?;
        if *resolution != Resolution::Foreign {
            return self.local_recipient(&sender, &resolution, mail, false, early).await;
        }
        // The bounce contains the forwarded message, and the rewritten address has the domain that forwarded it.
        let hash = hash_of(&sender.canonical());
        let restricted = Box::pin(self.store.restricted_queue(address, hash.into())).await?;
        let group = restricted.unwrap_or_else(|| first_shard(hash, cluster.shards));
        let back = ForwardedRecipient {
            to: sender,
            sender: ReversePath::Null,
            by: address.clone(),
            tenant,
            group,
            through_list: false,
            route: None,
        };
        Ok(Ok(Accepted::Local { accounts: Vec::new(), onward: vec![back], role: true }))
    }

    /// The domain of an address, if it is local.
    async fn domain(&self, address: &Address) -> Result<Option<Domain>, StoreError> {
        self.store.read_nearby(queries::domain(address.domain().clone())).await
    }

    /// Number of the cluster's first shards.
    pub(crate) async fn shards(&self) -> Result<u32, StoreError> {
        Ok(self.cluster().await?.shards)
    }

    async fn cluster(&self) -> Result<&ClusterInfo, StoreError> {
        let query = || async {
            let cluster = self.store.read_cluster().await?;
            Ok(ClusterInfo { srs: Srs::new(&cluster.login_key), shards: cluster.shards })
        };
        self.cluster.get_or_try_init(query).await
    }

    async fn resolve(
        &self,
        address: &Address,
        submitted: bool,
    ) -> Result<(Arc<Resolution>, Option<EarlyUsage>), StoreError> {
        let canonical = address.canonical();
        if let Some(resolution) = self.cache.resolution(&canonical) {
            return Ok((resolution, None));
        }
        // Idle sessions must stay small.
        Box::pin(self.look_up_with_usage(address, canonical, submitted)).await
    }

    async fn look_up(
        &self,
        address: &Address,
        canonical: String,
        submitted: bool,
    ) -> Result<Arc<Resolution>, StoreError> {
        let _permit = self.cache.lookup_permit(&canonical).await;
        if let Some(resolution) = self.cache.resolution(&canonical) {
            return Ok(resolution);
        }
        let stamp = self.cache.stamp();
        // A response that would reject the recipient is confirmed with a strongly consistent query. Submitted mail may
        // go to remote domains.
        let is_enough = |found: &Resolution| match found {
            Resolution::Local(_) => true,
            Resolution::Foreign => submitted,
            Resolution::Unknown | Resolution::Suspended | Resolution::TooMany(_) => false,
        };
        let resolution = Arc::new(self.store.resolve(DirectoryQuery::Resolve(address.clone()), is_enough).await?);
        self.cache.insert(canonical, stamp, &resolution);
        Ok(resolution)
    }

    async fn postmaster(&self, sender: &ReversePath) -> Result<Result<Accepted, Reply>, StoreError> {
        let is_enough = |found: &Resolution| matches!(found, Resolution::Local(_));
        match Lookup::postmaster(self.store.resolve(DirectoryQuery::ResolvePostmaster, is_enough).await?) {
            Ok(found) => self.local(found, true, sender, false).await.map(Ok),
            Err(why) => Ok(Err(undeliverable("postmaster", &why))),
        }
    }

    async fn has_free_quota(
        &self,
        account: &LocalRecipient,
        bytes: u64,
        early: Option<EarlyUsage>,
    ) -> Result<bool, StoreError> {
        if !self.domain_usage.fits(account.domain, bytes) {
            return Ok(false);
        }
        if self.cache.is_unlimited(account.account) {
            return Ok(true);
        }
        let (stamp, usage) = match early.filter(|early| early.is_of(account)) {
            Some(early) => (early.stamp, early.usage?),
            None => (self.cache.stamp(), self.usage(account, false).await?),
        };
        if usage.quota.bytes_max.is_none() && usage.quota.messages_max.is_none() {
            self.cache.insert_unlimited(account.account, stamp);
        }
        let fits = |usage: &QuotaUsage| domain_usage::fits(&usage.quota, usage.bytes, usage.messages, bytes);
        // Messages may have been expunged a moment ago: confirm with a strongly consistent query.
        Ok(fits(&usage) || fits(&self.usage(account, true).await?))
    }

    /// Usage and quota of an account: strongly consistent, or from the nearest replica.
    async fn usage(&self, account: &LocalRecipient, strong: bool) -> Result<QuotaUsage, StoreError> {
        let id = AccountRef { id: account.account, epoch: account.epoch };
        let place = AccountLocation { group: account.group, account: id };
        let usage = if strong {
            self.store.read_account(place, queries::quota()).await?
        } else {
            self.store.read_account_nearby(place, queries::quota()).await?
        };
        match usage {
            Ok(usage) => Ok(usage),
            // Idle sessions must stay small.
            Err(refusal) => Box::pin(self.usage_after_refusal(account, refusal)).await,
        }
    }

    /// The resolution is outdated. If the account has moved, its old shard passes the message on, so only the usage
    /// must be read in the new one.
    async fn usage_after_refusal(
        &self,
        account: &LocalRecipient,
        refusal: AccountRefusal,
    ) -> Result<QuotaUsage, StoreError> {
        self.cache.invalidate();
        let refused = |why: AccountRefusal| StoreError::Unavailable(format!("account {}: {why}", account.account));
        if matches!(refusal, AccountRefusal::WrongEpoch(_))
            && let Some(moved) = self.store.read(queries::account_by_id(account.account)).await?
            && moved.group != account.group
        {
            return self.store.read_account(AccountLocation::of(&moved), queries::quota()).await?.map_err(refused);
        }
        Err(refused(refusal))
    }

    /// The reply for a message to a full account.
    pub(crate) async fn over_quota(&self, account: &LocalRecipient) -> Reply {
        let policy = tokio::time::timeout(POLICY_TIMEOUT, self.store.is_over_quota_permanent(account)).await;
        let permanent = matches!(policy, Ok(Ok(true)));
        Reply::new(if permanent { 552 } else { 452 }, (2, 2), "Quota exceeded (mailbox for user is full)")
    }
}

/// The hash that picks a shard for mail without a local account. Frozen: queues detect duplicates.
pub(crate) fn hash_of(name: &str) -> u32 {
    let mut first = [0; 4];
    first.copy_from_slice(&blake3::hash(name.as_bytes()).as_bytes()[..4]);
    u32::from_be_bytes(first)
}

/// One of the cluster's first shards, whose number never changes.
pub(crate) fn first_shard(hash: u32, shards: u32) -> GroupId {
    GroupId::new(1 + hash % shards.max(1))
}

fn undeliverable(recipient: &str, why: &Undeliverable) -> Reply {
    match why {
        Undeliverable::Foreign => relay_denied(),
        Undeliverable::Unknown => Reply::new(550, (1, 1), "User unknown"),
        Undeliverable::Suspended => Reply::new(550, (2, 1), "Mailbox disabled, not accepting messages"),
        Undeliverable::TooMany(at) => too_many_targets(recipient, at),
        Undeliverable::NoPostmaster => {
            tracing::error!("no account receives mail for postmaster: create an account or alias postmaster");
            Reply::new(451, (3, 5), "Server configuration error: no postmaster account")
        }
    }
}

/// Accepts a remote recipient if the submitter may send there. The domain is canonical: A-labels in lower case.
fn remote_recipient(address: &Address, submitter: Option<&Submitter>) -> Result<Accepted, Reply> {
    match submitter.map(|submitter| &submitter.principal) {
        None => return Err(relay_denied()),
        Some(Principal::Account(_) | Principal::LocalUser { .. }) => {}
        Some(Principal::Device { grant, .. }) if grant.may_send_to(address.domain()) => {}
        Some(Principal::Device { .. }) => return Err(device_not_allowed()),
    }
    Ok(Accepted::Remote { destination: address.domain().as_str().to_owned() })
}

/// Refuses all mail instead of skipping members of a list. The configuration must be corrected.
fn too_many_targets(recipient: &str, at: &Address) -> Reply {
    tracing::error!(
        recipient,
        %at,
        "mail temporarily refused: the recipient expands to too many members, or is nested too deeply; \
         check the members of the address in field `at`, and the catch-all addresses of their domains"
    );
    Reply::new(451, (3, 5), "Server configuration error: address expands to too many recipients")
}

fn device_not_allowed() -> Reply {
    Reply::new(550, (7, 1), "Relay access denied: device may not send to this domain")
}

fn relay_denied() -> Reply {
    Reply::new(550, (7, 1), "Relay access denied")
}
