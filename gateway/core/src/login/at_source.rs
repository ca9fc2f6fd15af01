//! Logins while the cluster has sources: finds linked accounts, and makes all failures of a domain look the same.
//!
//! A bind, argon2id and a busy domain controller take different times, so a failure is returned only at a whole number of
//! seconds after the attempt began. While a source does not respond, unknown names and wrong passwords of its domains get
//! the same temporary failure as its users.

use std::{net::IpAddr, time::Duration};

use futures::future::join_all;
use securanet_model::{
    directory::Credentials,
    source::{Link, UserState},
};
use tokio::time::Instant;

use super::{
    Authenticator, Login, LoginError,
    authenticator::{Found, candidate},
    linked::{LinkedLogin, allow},
    login_name::LoginName,
    sessions::Proof,
};

impl Authenticator {
    /// Checks a password against what a lookup has found: at the source of a linked account, unless it is an app password.
    pub(super) async fn check_found(
        &self,
        client: Option<IpAddr>,
        found: &Found,
        name: Option<&LoginName>,
        password: &[u8],
    ) -> Result<Option<Proof>, LoginError> {
        let (Some(logins), Some(credentials), Some(link)) = (self.source_logins(), &found.credentials, &found.link)
        else {
            return self.check_credentials(client, found, name, password).await;
        };
        let known = logins.sources.known.current().await?;
        let source = known.get(&link.source).ok_or(LoginError::SourceUnavailable)?;
        let account = &credentials.account;
        let proof = if is_app_password(credentials, password) {
            let proof = self.check_credentials(client, found, name, password).await?;
            if proof.is_some() && link.state == UserState::Enabled {
                allow(logins.access.check(source, account.id, link).await)?;
            }
            proof
        } else if self.requires_app_password(account).await {
            // Right or wrong, it is refused, and at the source it could only use up an attempt.
            let reason = "policy protection.require_app_password forbids the main password";
            tracing::info!(account = %account.address, reason, "password refused without a check");
            None
        } else {
            let set_after = super::in_time(self.client().restrictions(account)).await?.source_password_after;
            let login = LinkedLogin { authenticator: self, logins, source, account, link, client, password, set_after };
            match login.check().await {
                Ok(()) => Some(Proof::Password),
                Err(LoginError::Refused) => None,
                Err(error) => return Err(error),
            }
        };
        if proof.is_some() && link.state != UserState::Enabled { Err(LoginError::Disabled) } else { Ok(proof) }
    }

    /// Lets the session of a linked account end when the source withdraws the access of its user.
    pub(super) fn watch_access(&self, login: Login, link: Option<&Link>) -> Login {
        let withdrawal =
            self.source_logins().zip(link).map(|(logins, link)| logins.access.watch(login.account.id, link));
        Login { withdrawal, ..login }
    }

    /// The error that the client gets for a failed login, at the time at which it gets it.
    pub(super) async fn conceal(&self, found: &Found, error: LoginError, began: Instant) -> LoginError {
        let Some(logins) = self.source_logins().filter(|_| !found.sources.is_empty()) else { return error };
        let known = logins.sources.known.last();
        let sources = found.sources.iter().filter_map(|name| known.get(name));
        let is_outage = error == LoginError::Refused
            && join_all(sources.map(|source| logins.sources.client.checks_passwords(source))).await.contains(&false);
        tokio::time::sleep_until(began + Duration::from_secs(began.elapsed().as_secs() + 1)).await;
        if is_outage { LoginError::SourceUnavailable } else { error }
    }
}

/// Whether the text selects one of the account's app passwords. It is then never sent to the source.
fn is_app_password(credentials: &Credentials, password: &[u8]) -> bool {
    std::str::from_utf8(password).is_ok_and(|text| candidate(credentials, text).0 == Proof::AppPassword)
}
