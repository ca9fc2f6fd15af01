//! Logins under the cluster's [`Protection`]: its limits before a password is checked, and the restrictions of the account
//! afterwards.

use std::{net::IpAddr, sync::Arc, time::Duration};

use securanet_model::{
    AppPasswordId, UnixMillis,
    directory::{Account, Credentials},
    policy::protection::REQUIRE_APP_PASSWORD,
    protection::{Measure, Service},
};
use tokio::time::Instant;

use super::{
    Authenticator, Login, LoginError, authenticator::Found, credential_cache::Tag, in_time, sessions::Proof,
    throttle::Attempt,
};
use crate::{
    clock,
    protection::{LoginGuard, Protection, Scopes},
};

/// The limits count over a day, in slots of this length.
const RETRY_AFTER: Duration = Duration::from_secs(2 * 3600);
/// The last use of an app password is stored at most this often.
const USE_MILLIS: u64 = 3_600_000;
/// A repeated wrong password is not counted, so only this delay limits its rate.
const REPETITION_DELAY: Duration = Duration::from_millis(500);

/// An attempt whose password is being checked. Dropping it counts nothing.
pub(super) struct Permit {
    attempt: Attempt,
    guard: Option<LoginGuard>,
}

impl Authenticator {
    /// The same authenticator for one protocol, with the limits and restrictions of the cluster.
    #[must_use]
    pub fn protected(&self, protection: Arc<Protection>, service: Service) -> Arc<Self> {
        Arc::new(Self { protection: Some((protection, service)), ..self.clone() })
    }

    /// Checks the limits of the day.
    pub(super) async fn permit(
        &self,
        attempt: Attempt,
        name: &str,
        found: &Found,
        peer: IpAddr,
    ) -> Result<Permit, LoginError> {
        let Some((protection, _)) = &self.protection else { return Ok(Permit { attempt, guard: None }) };
        let account = found.credentials.as_ref().map(|credentials| &credentials.account);
        match protection.guard(name, account, peer).await {
            None => Err(LoginError::TooManyAttempts { retry_after: RETRY_AFTER }),
            guard => Ok(Permit { attempt, guard }),
        }
    }

    /// Counts a failure, unless this gateway has counted the same wrong password for the name before.
    pub(super) async fn count_failure(&self, permit: Permit, password: Option<Tag>) {
        if let Some(tag) = password {
            if self.wrong_passwords.get(&tag).is_some() {
                drop(permit);
                return tokio::time::sleep(REPETITION_DELAY).await;
            }
            self.wrong_passwords.insert(tag, ());
        }
        permit.attempt.failed(Instant::now());
        permit.guard.into_iter().for_each(LoginGuard::failed);
    }

    /// Whether policy forbids the main password of an account.
    pub(super) async fn requires_app_password(&self, account: &Account) -> bool {
        let Some((protection, _)) = &self.protection else { return false };
        protection.settings().await.value(&REQUIRE_APP_PASSWORD, Scopes::of(account.id, account.domain)) == "true"
    }

    /// When a correct password expires. One that a restriction forbids is refused like a wrong one.
    pub(super) async fn check_restrictions(
        &self,
        account: &Account,
        app_password: Option<AppPasswordId>,
    ) -> Result<Option<UnixMillis>, LoginError> {
        let Some((protection, service)) = &self.protection else { return Ok(None) };
        let restrictions = in_time(self.client().restrictions(account)).await?;
        let now = clock::now();
        let rule = app_password.map(|id| restrictions.app_password(id)).unwrap_or_default();
        let reason = match app_password {
            None if self.requires_app_password(account).await => {
                "policy protection.require_app_password forbids the main password"
            }
            _ if rule.expires.is_some_and(|expires| expires <= now) => "the app password has expired",
            _ if !rule.services.is_empty() && !rule.services.contains(service) => {
                "the app password is not for this protocol"
            }
            _ if restrictions.suspicion.is_some_and(|suspicion| suspicion.measure == Measure::Block) => {
                return Err(LoginError::Disabled);
            }
            Some(id) if rule.last_used.is_none_or(|used| now.millis_since(used) >= USE_MILLIS) => {
                protection.note_use(account.id, id);
                return Ok(rule.expires);
            }
            _ => return Ok(rule.expires),
        };
        tracing::info!(account = %account.address, reason, "correct password refused");
        Err(LoginError::Refused)
    }

    /// Opens the session of an attempt that has succeeded.
    pub(super) fn admit(
        &self,
        permit: Permit,
        credentials: &Credentials,
        seen: u64,
        proof: Proof,
        expires: Option<UnixMillis>,
    ) -> Result<Login, LoginError> {
        permit.attempt.succeeded(Instant::now());
        permit.guard.into_iter().for_each(|guard| guard.succeeded(&credentials.account));
        Ok(Login { expires, ..self.open(credentials, proof, seen)? })
    }
}
