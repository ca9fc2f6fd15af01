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
    Authenticator, LoginError,
    authenticator::{Found, candidate},
    linked::{LinkedLogin, SourceLogins},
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
        let proof = if is_app_password(credentials, password) {
            self.check_credentials(client, found, name, password).await?
        } else {
            self.check_at_source(logins, (credentials, link), client, password).await?
        };
        if proof.is_some() && link.state != UserState::Enabled { Err(LoginError::Disabled) } else { Ok(proof) }
    }

    async fn check_at_source(
        &self,
        logins: &SourceLogins,
        (credentials, link): (&Credentials, &Link),
        client: Option<IpAddr>,
        password: &[u8],
    ) -> Result<Option<Proof>, LoginError> {
        let known = logins.sources.known.current().await?;
        let source = known.get(&link.source).ok_or(LoginError::SourceUnavailable)?;
        let account = &credentials.account;
        let set_after = super::in_time(self.client().restrictions(account)).await?.source_password_after;
        match (LinkedLogin { authenticator: self, logins, source, account, link, client, password, set_after })
            .check()
            .await
        {
            Ok(()) => Ok(Some(Proof::Password)),
            Err(LoginError::Refused) => Ok(None),
            Err(error) => Err(error),
        }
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
