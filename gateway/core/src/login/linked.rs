//! Checks the password of a linked account at its source, or with the cached verifier while the source does not respond.
//!
//! Logins of one account take turns, in this gateway by a lock and between gateways by a claim in the directory, so that
//! each sees the failed attempts of the one before ([`super::lockout`]). A wrong password is sent only once.

use std::{net::IpAddr, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use quick_cache::sync::Cache;
use securanet_model::{
    AccountId, StoreError, UnixMillis,
    directory::{Account, DirectoryReply, Verifiers},
    outbound::WorkerId,
    policy::Scope,
    source::{CACHED_VERIFIER_LIFETIME, CachedVerifier, Link, Source, SourceCommand, SourceKind, UserState},
};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use super::{
    Authenticator, LoginError,
    access::{self, AccessWatch},
    credential_cache::Tag,
    lockout::{self, Comparison, Decision},
    password::PASSWORD_BYTES_MAX,
};
use crate::{
    clock,
    keyed_semaphore::KeyedSemaphore,
    metric,
    source::{BindOutcome, LoginEntry, Sources, UserAccess},
    store::client::request_id,
};

/// Wrong passwords that are remembered, about 10 MB.
const WRONG_PASSWORDS_MAX: usize = 100_000;
/// How long a wrong password is remembered. Its tag includes the time at which the password was set.
const WRONG_FOR: Duration = Duration::from_secs(24 * 3600);
/// The same if the source does not report that time: the wrong password may become the correct one unnoticed.
const WRONG_WITHOUT_CHANGE_TIME_FOR: Duration = Duration::from_secs(300);
/// Time limit of a write to the directory; a login does not wait for an election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a login waits for the claim of another gateway, and the pause between its requests.
const CLAIM_PATIENCE: Duration = Duration::from_secs(5);
const CLAIM_PAUSE: Duration = Duration::from_millis(200);
/// How long a login waits for earlier ones of its account; clients do not wait longer.
const TURN_PATIENCE: Duration = Duration::from_secs(20);

/// The state of a gateway for logins at sources.
pub(super) struct SourceLogins {
    pub(super) sources: Sources,
    pub(super) access: AccessWatch,
    gateway: WorkerId,
    turns: KeyedSemaphore<AccountId>,
    /// Tags of wrong passwords, and until when they count.
    wrong: Cache<Tag, Instant>,
    /// When each account was last reported as protected from a lockout.
    reported: Cache<AccountId, Instant>,
}

impl SourceLogins {
    pub(super) fn new(sources: Sources, access: AccessWatch) -> Self {
        let gateway = WorkerId(*request_id().bytes());
        let turns = KeyedSemaphore::new(1);
        let wrong = Cache::new(WRONG_PASSWORDS_MAX);
        let reported = Cache::new(WRONG_PASSWORDS_MAX);
        Self { sources, access, gateway, turns, wrong, reported }
    }
}

/// Whether a user with a correct password logs in.
pub(super) const fn allow(access: UserAccess) -> Result<(), LoginError> {
    match access {
        UserAccess::Granted => Ok(()),
        UserAccess::Disabled | UserAccess::Missing => Err(LoginError::Disabled),
        UserAccess::Unreadable => Err(LoginError::SourceUnavailable),
    }
}

/// Why the source has not accepted a password.
enum Failure {
    /// The cached verifier decides.
    NoResponse,
    /// The client gets this, whatever the cached verifier says.
    Decided(LoginError),
}

impl From<LoginError> for Failure {
    fn from(error: LoginError) -> Self {
        Self::Decided(error)
    }
}

/// One login to a linked account.
pub(super) struct LinkedLogin<'a> {
    pub(super) authenticator: &'a Authenticator,
    pub(super) logins: &'a SourceLogins,
    pub(super) source: &'a Source,
    pub(super) account: &'a Account,
    pub(super) link: &'a Link,
    /// The client's address, unless many users share it.
    pub(super) client: Option<IpAddr>,
    /// The password as it was typed, in UTF-8.
    pub(super) password: &'a [u8],
    /// After `account secure`: only a password that was set later is accepted.
    pub(super) set_after: Option<UnixMillis>,
}

impl LinkedLogin<'_> {
    /// `Ok` if the password is correct.
    pub(super) async fn check(&self) -> Result<(), LoginError> {
        // Servers take an empty password for an anonymous bind, and may end a password at a NUL.
        if self.password.is_empty() || self.password.len() > PASSWORD_BYTES_MAX || self.password.contains(&0) {
            return Err(LoginError::Refused);
        }
        let cache = self.authenticator.credential_cache();
        let account = self.account;
        let tag = self.tag(b"source password", account.credential_version);
        let is_remembered = || cache.contains(account.id, account.credential_version, &tag, Instant::now());
        let mut turn = if is_remembered() { None } else { self.await_turn().await? };
        if is_remembered() && self.access().await == UserAccess::Granted {
            metric::login_remembered();
            return Ok(());
        }
        if turn.is_none() {
            // Without access, the source gets a remembered password again and gives the reason.
            turn = self.await_turn().await?;
        }
        let _turn = turn;
        let began = Instant::now();
        let outcome = match self.logins.sources.client.login_entry(self.source, &self.link.entry).await {
            Ok(Some(entry)) if self.is_revoked(&entry).await? => {
                return Err(LoginError::Refused);
            }
            Ok(Some(entry)) => self.ask_source(entry).await,
            Ok(None) if self.link.state != UserState::Enabled => return Err(LoginError::Refused),
            // The user may be deleted, or the service account may have lost a permission: neither login nor refusal.
            Ok(None) => return Err(LoginError::SourceUnavailable),
            Err(_) => Err(Failure::NoResponse),
        };
        match outcome {
            Ok(()) => {
                cache.insert(account.id, account.credential_version, tag, Instant::now());
                self.logins.access.accepted(account.id, self.link, began);
                Ok(())
            }
            Err(Failure::NoResponse) if self.matches_valid_verifier().await? => {
                allow(self.access().await)?;
                metric::source_login("cached");
                Ok(())
            }
            Err(Failure::NoResponse) => Err(LoginError::SourceUnavailable),
            Err(Failure::Decided(error)) => Err(error),
        }
    }

    async fn access(&self) -> UserAccess {
        self.logins.access.check(self.source, self.account.id, self.link).await
    }

    fn cached(&self) -> Option<&CachedVerifier> {
        access::verifier(self.link)
    }

    /// Whether the source still has the password that `account secure` has revoked.
    async fn is_revoked(&self, entry: &LoginEntry) -> Result<bool, LoginError> {
        let Some(after) = self.set_after else { return Ok(false) };
        if entry.password_set <= after {
            return Ok(true);
        }
        match self.logins.sources.client.password_changed(self.source, &self.link.entry, entry.password_set).await {
            Ok(changed) => Ok(changed <= after),
            Err(fault) => {
                tracing::warn!(account = %self.account.address, %fault, "login of a secured account deferred");
                Err(LoginError::SourceUnavailable)
            }
        }
    }

    async fn await_turn(&self) -> Result<Option<tokio::sync::OwnedSemaphorePermit>, StoreError> {
        timeout(TURN_PATIENCE, self.logins.turns.acquire(self.account.id)).await.map_err(|_| StoreError::Busy)
    }

    async fn ask_source(&self, entry: LoginEntry) -> Result<(), Failure> {
        if self.logins.wrong.get(&self.wrong_tag(&entry)).is_some_and(|until| Instant::now() < until) {
            metric::source_login("repeated");
            return Err(LoginError::Refused.into());
        }
        let matches = self.matches_verifier().await?;
        if self.decide(&entry, matches) != Decision::SendInTurn {
            return self.send(&entry, matches).await;
        }
        self.claim().await?;
        let outcome = async { self.send(&self.entry().await?, matches).await }.await;
        // If this fails, the claim expires.
        drop(self.write(SourceCommand::ReleaseBind(self.account.id, self.logins.gateway)).await);
        outcome
    }

    async fn entry(&self) -> Result<LoginEntry, Failure> {
        let entry = self.logins.sources.client.login_entry(self.source, &self.link.entry).await;
        // A password that needs a turn is not that of a current verifier.
        entry.ok().flatten().ok_or(Failure::Decided(LoginError::SourceUnavailable))
    }

    fn decide(&self, entry: &LoginEntry, matches: bool) -> Decision {
        lockout::decide(entry.attempts_left, Comparison::new(self.cached(), matches, entry))
    }

    async fn claim(&self) -> Result<(), LoginError> {
        let deadline = Instant::now() + CLAIM_PATIENCE;
        while !self.write(SourceCommand::ClaimBind(self.account.id, self.logins.gateway)).await? {
            if Instant::now() > deadline {
                return Err(StoreError::Busy.into());
            }
            tokio::time::sleep(CLAIM_PAUSE).await;
        }
        Ok(())
    }

    /// Sends the password unless that could lock the account.
    async fn send(&self, entry: &LoginEntry, matches: bool) -> Result<(), Failure> {
        match self.decide(entry, matches) {
            Decision::Send | Decision::SendInTurn => {}
            Decision::Postpone => return Err(LoginError::SourceUnavailable.into()),
            // It may be the correct one, so the client must not discard it.
            Decision::Withhold => return Err(self.withheld(LoginError::SourceUnavailable).into()),
            Decision::Locked => return Err(self.withheld(LoginError::Refused).into()),
        }
        let client = &self.logins.sources.client;
        let Ok(outcome) = client.bind_entry(self.source, &self.link.entry, entry, self.password).await else {
            let is_current = Comparison::new(self.cached(), matches, entry).is_current;
            return Err(if is_current { Failure::NoResponse } else { LoginError::SourceUnavailable.into() });
        };
        metric::source_login(if outcome == BindOutcome::Accepted { "accepted" } else { "rejected" });
        let error = match outcome {
            BindOutcome::Accepted => {
                self.check_unenforced_state().await?;
                self.cache_verifier(entry, matches).await;
                return Ok(());
            }
            BindOutcome::Locked => return Err(LoginError::Refused.into()),
            BindOutcome::Wrong => self.remember_wrong(entry),
            BindOutcome::Disabled => LoginError::Disabled,
            BindOutcome::Expired => LoginError::PasswordExpired,
        };
        if self.cached().is_some() && (matches || outcome != BindOutcome::Wrong) {
            self.store_verifier(None).await;
        }
        if outcome == BindOutcome::Disabled {
            // Stores the withdrawal, unless it is a matter of logon hours or workstations.
            self.access().await;
        }
        Err(error.into())
    }

    /// Active Directory refuses the bind of a disabled or expired user. Other servers ignore attributes such as
    /// `shadowExpire`, so a correct password says nothing about them.
    async fn check_unenforced_state(&self) -> Result<(), LoginError> {
        match self.source.kind {
            SourceKind::ActiveDirectory => Ok(()),
            SourceKind::Ldap => match self.access().await {
                // The bind is newer than a server that does not show the user yet.
                UserAccess::Missing => Ok(()),
                access @ (UserAccess::Granted | UserAccess::Disabled | UserAccess::Unreadable) => allow(access),
            },
        }
    }

    fn remember_wrong(&self, entry: &LoginEntry) -> LoginError {
        let time = if entry.password_set == UnixMillis::default() { WRONG_WITHOUT_CHANGE_TIME_FOR } else { WRONG_FOR };
        self.logins.wrong.insert(self.wrong_tag(entry), Instant::now() + time);
        LoginError::Refused
    }

    fn withheld(&self, error: LoginError) -> LoginError {
        metric::source_login("withheld");
        if self.logins.reported.get(&self.account.id).is_none_or(|at| at.elapsed() > WRONG_FOR) {
            self.logins.reported.insert(self.account.id, Instant::now());
            tracing::warn!(
                account = %self.account.address,
                source = %self.source.name,
                "password not sent to the source, the account is locked or nearly locked there; give phones and other \
                 devices an app password: `securanet password app-add`"
            );
        }
        error
    }

    /// Whether the password matches the cached verifier. Takes the same time without one.
    async fn matches_verifier(&self) -> Result<bool, LoginError> {
        let phc = self.cached().map(|cached| cached.verifiers.argon2id.as_str());
        let tag = self.tag(b"cached verifier", self.cached().map_or(0, |cached| cached.stored.get()));
        self.authenticator.hasher().matches_password(self.client, tag, phc, &self.encoded()).await
    }

    async fn matches_valid_verifier(&self) -> Result<bool, LoginError> {
        let matches = self.matches_verifier().await?;
        let lifetime_millis = self.verifier_lifetime_millis().await?;
        let is_valid = |cached: &CachedVerifier| clock::now().millis_since(cached.stored) < lifetime_millis;
        Ok(matches && self.cached().is_some_and(is_valid))
    }

    async fn verifier_lifetime_millis(&self) -> Result<u64, StoreError> {
        let policy = self.authenticator.client().policy(CACHED_VERIFIER_LIFETIME, Scope::Account(self.account.id));
        let hours = timeout(WRITE_TIMEOUT, policy).await.map_err(|_| StoreError::Busy)??;
        let invalid = |_| StoreError::Internal(format!("policy {CACHED_VERIFIER_LIFETIME} is {hours:?}"));
        Ok(hours.parse::<u64>().map_err(invalid)?.saturating_mul(3_600_000))
    }

    /// A failure leaves the verifier as it is, and the next login at the source tries again.
    async fn cache_verifier(&self, entry: &LoginEntry, matches: bool) {
        let cached = self.cached();
        let now = clock::now();
        if access::is_withdrawal_stored(self.link) {
            self.store_verifier(None).await;
        }
        let Ok(lifetime_millis) = self.verifier_lifetime_millis().await else { return };
        if lifetime_millis == 0 {
            if cached.is_some() {
                self.store_verifier(None).await;
            }
            return;
        }
        let is_half_over = |cached: &CachedVerifier| now.millis_since(cached.stored) > lifetime_millis / 2;
        // With a short lifetime, a verifier would expire before its renewal.
        let is_due =
            cached.is_some_and(|cached| matches && cached.password_set == entry.password_set && is_half_over(cached));
        if (is_due || lockout::is_cached(cached, matches, entry, now))
            && let Ok(argon2id) = self.authenticator.hasher().hash(self.client, self.encoded()).await
        {
            let verifiers = Verifiers { argon2id, scram: None };
            self.store_verifier(Some(CachedVerifier { verifiers, stored: now, password_set: entry.password_set }))
                .await;
        }
    }

    async fn store_verifier(&self, cached: Option<CachedVerifier>) {
        let account = self.account.id;
        let credential_version = self.account.credential_version;
        if let Err(error) = self.write(SourceCommand::CacheVerifier { account, credential_version, cached }).await {
            tracing::debug!(%error, account = %self.account.address, "cached verifier not stored");
        }
    }

    /// Whether the directory has accepted the command.
    async fn write(&self, command: SourceCommand) -> Result<bool, StoreError> {
        let reply = timeout(WRITE_TIMEOUT, self.authenticator.client().directory(command.into())).await;
        Ok(!matches!(reply.map_err(|_| StoreError::Busy)??, DirectoryReply::Refused(_)))
    }

    /// The password as text for argon2id.
    fn encoded(&self) -> Zeroizing<String> {
        Zeroizing::new(BASE64_STANDARD.encode(self.password))
    }

    fn wrong_tag(&self, entry: &LoginEntry) -> Tag {
        self.tag(b"wrong password", entry.password_set.get())
    }

    fn tag(&self, what: &[u8], version: u64) -> Tag {
        self.authenticator.tag(what, &[&self.account.id.get().to_be_bytes(), &version.to_be_bytes(), self.password])
    }
}
