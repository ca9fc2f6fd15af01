//! The SCRAM verifier for a login name, which does not reveal whether the name has an account.

use aws_lc_rs::hmac;
use securanet_model::{
    Address, DomainId, StoreError,
    directory::{Cluster, Page, ScramVerifier},
    policy::Scope,
    queries,
};

use super::{
    Authenticator, LoginError,
    authenticator::{Found, sign},
    in_time,
    login_name::LoginName,
    password::{SALT_BYTES, SCRAM_ITERATIONS},
};

impl Authenticator {
    /// The SCRAM verifier of a user. If there is no such user, if policy disables SCRAM, or if it did when the password
    /// was set: a verifier that nothing matches, with a salt that is constant for this name.
    pub(crate) async fn scram_verifier(
        &self,
        found: &Found,
        name: Option<&LoginName>,
    ) -> Result<ScramVerifier, LoginError> {
        let domain = found.credentials.as_ref().map(|credentials| credentials.account.domain);
        let allowed = self.scram_allowed(domain).await?;
        let password = found.credentials.as_ref().and_then(|credentials| credentials.password.as_ref());
        match password.and_then(|verifiers| verifiers.scram.as_ref()) {
            Some(verifier) if allowed => Ok(verifier.clone()),
            _ => self.unmatchable_scram(&self.full_name(name.map_or("", |name| &name.canonical)).await?).await,
        }
    }

    /// Adds the default domain to a name without `@`. An account has the same salt for both forms. Unknown names must
    /// too, since different salts would reveal that there is no account.
    async fn full_name(&self, name: &str) -> Result<String, LoginError> {
        if name.contains('@') {
            return Ok(name.to_owned());
        }
        let domains = in_time(self.client.read_nearby(queries::domains(Page { after: None, rows_max: 2 }))).await?;
        Ok(match domains.as_slice() {
            [only] => Address::new(name, only.name.clone()).map_or_else(|_| name.to_owned(), |full| full.canonical()),
            _ => name.to_owned(),
        })
    }

    async fn scram_allowed(&self, domain: Option<DomainId>) -> Result<bool, LoginError> {
        // Also queried for unknown users, so that it takes the same time.
        let scope = domain.map_or(Scope::Cluster, Scope::Domain);
        Ok(in_time(self.client.policy("login.scram", scope)).await? != "false")
    }

    async fn unmatchable_scram(&self, name: &str) -> Result<ScramVerifier, LoginError> {
        let cluster = self.cluster.get_or_try_init(|| self.query_cluster()).await?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, &cluster.login_key);
        let derive = |what: &[u8]| sign(&key, what, &[name.as_bytes()]);
        let mut salt = derive(b"scram salt").to_vec();
        salt.truncate(SALT_BYTES);
        Ok(ScramVerifier {
            salt,
            iterations: SCRAM_ITERATIONS,
            // The preimage of this SHA-256 value is unknown.
            stored_key: derive(b"scram stored key"),
            server_key: derive(b"scram server key"),
        })
    }

    async fn query_cluster(&self) -> Result<Cluster, LoginError> {
        let cluster = in_time(self.client.read_nearby(queries::cluster())).await?;
        cluster.ok_or_else(|| StoreError::Unavailable("the cluster is not initialised yet".to_owned()).into())
    }
}
