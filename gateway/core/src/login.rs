//! Authentication for all protocols.
//!
//! A protocol passes a user name and a password, or runs a SASL exchange, and gets a [`Login`] or one of few errors.
//! The parts:
//!
//! - [`password`]: password verifiers and password generation;
//! - `hasher`: argon2id, limited to one computation per core, shared by identical requests;
//! - `credential_cache`: caches verified credentials for ten minutes, as keyed hashes;
//! - `throttle`: delays after failed logins;
//! - `protected`: the limits of all gateways together, and the restrictions of accounts;
//! - [`encoding`], `plain`, `scram`, `scram_keys`: the SASL mechanisms;
//! - `at_source`, `linked`, `lockout`: accounts whose password is checked by Active Directory or an LDAP server;
//! - `access`: whether the users of those accounts may still log in;
//! - `sessions`: open sessions, which end when their account changes.
//!
//! **An unknown user and a wrong password are indistinguishable.** Both take two directory queries (at the nearest
//! replica, then with strong consistency, in case the password was just changed), the same delay, and one argon2id
//! computation. The format of an app password tells which single verifier it could match, and if there is no verifier,
//! one that matches no password is used. SCRAM answers for unknown users with a salt derived from their name and the
//! cluster's login key, so it is always the same on each gateway. SCRAM cannot hide that two names belong to one
//! account, because they have the same salt.
//!
//! The error for a suspended account is returned only after the correct password.

mod access;
mod at_source;
mod authenticator;
mod credential_cache;
pub mod encoding;
mod exchange;
mod hasher;
mod linked;
mod lockout;
mod login_name;
pub mod password;
pub(crate) mod plain;
mod protected;
pub(crate) mod scram;
mod scram_keys;
mod scram_verifier;
mod sessions;
#[cfg(test)]
mod tests;
mod throttle;

use std::{fmt, net::IpAddr, sync::Arc, time::Duration};

use securanet_model::{StoreError, UnixMillis, directory};

pub use self::{
    access::is_withdrawal_stored,
    authenticator::{Authenticator, LoginSettings},
    exchange::Exchange,
    password::{NewAppPassword, Password, PasswordError, make_app_password, make_verifiers},
    scram_keys::ScramKeys,
};
use crate::{
    listener::connection::{Connection, Stream, TlsInfo},
    store::client::AccountLocation,
};

/// Timeout for directory queries. After it the client gets a temporary failure.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(10);

/// A supported SASL mechanism.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// The obsolete `LOGIN`, never standardised, but still used by some clients.
    Login,
    /// RFC 7677.
    ScramSha256,
    /// RFC 7677 with RFC 9266 channel binding.
    ScramSha256Plus,
}

impl Mechanism {
    /// The mechanism with this name, case-insensitive.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Plain, Self::Login, Self::ScramSha256, Self::ScramSha256Plus]
            .into_iter()
            .find(|mechanism| mechanism.name().eq_ignore_ascii_case(name))
    }

    /// Its registered name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Login => "LOGIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha256Plus => "SCRAM-SHA-256-PLUS",
        }
    }
}

impl LoginError {
    /// The label in metrics and logs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Disabled => "disabled",
            Self::PrivacyRequired => "privacy_required",
            Self::TooManyAttempts { .. } => "too_many_attempts",
            Self::TooManySessions => "too_many_sessions",
            Self::Malformed(_) => "malformed",
            Self::Cancelled => "authentication aborted by client",
            Self::PasswordExpired => "password_expired",
            Self::Store(_) | Self::SourceUnavailable => "unavailable",
        }
    }
}

/// Connection properties that an exchange needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SaslContext {
    /// The client's address.
    pub peer: IpAddr,
    /// The connection's TLS.
    pub tls: Option<Arc<TlsInfo>>,
    /// The client is in a trusted network.
    pub trusted: bool,
}

impl SaslContext {
    /// The current context of a stream. Create it again after STARTTLS.
    #[must_use]
    pub fn new(stream: &Stream, peer: IpAddr, trusted: bool) -> Self {
        Self { peer, tls: stream.tls().cloned(), trusted }
    }

    /// The context of a new connection.
    #[must_use]
    pub fn of(connection: &Connection) -> Self {
        Self::new(&connection.stream, connection.peer.ip(), connection.trusted)
    }

    /// Whether credentials may be sent: TLS is active, or the network is trusted.
    #[must_use]
    pub const fn is_private(&self) -> bool {
        self.trusted || self.tls.is_some()
    }
}

/// Why authentication failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoginError {
    /// Unknown user, wrong password, or no permission to act as another user: the same error for all (RFC 3206 AUTH,
    /// RFC 5530 AUTHENTICATIONFAILED, SMTP 535 5.7.8).
    #[error("authentication failed")]
    Refused,
    /// The password was correct, but the account is suspended (also SMTP 535 5.7.8, with another text).
    #[error("authentication failed: account suspended")]
    Disabled,
    /// The password was correct, but the source says that it must be changed (RFC 5530 EXPIRED, SMTP 535 5.7.8).
    #[error("authentication failed: password expired, change it in Windows")]
    PasswordExpired,
    /// The source does not respond and no cached verifier matches, or the password was not sent because it could lock the
    /// account there (temporary; SMTP 454 4.7.0).
    #[error("temporary authentication failure, try again later")]
    SourceUnavailable,
    /// Neither TLS nor a trusted network (RFC 5530 PRIVACYREQUIRED, SMTP 538 5.7.11).
    #[error("encryption required for authentication")]
    PrivacyRequired,
    /// Too many failures from this address or for this account (temporary; SMTP 454 4.7.0).
    #[error("too many failed logins, try again in {} seconds", retry_after.as_secs().max(1))]
    TooManyAttempts {
        /// Time until the next attempt is accepted.
        retry_after: Duration,
    },
    /// The account has reached the session limit on this gateway (temporary; SMTP 454 4.7.0).
    #[error("maximum number of connections for this account exceeded")]
    TooManySessions,
    /// The client sent invalid data (SMTP 501 5.5.2, IMAP BAD).
    #[error("invalid authentication data: {0}")]
    Malformed(&'static str),
    /// The client cancelled the exchange with `*`. Returned by protocols, never by the authenticator.
    #[error("authentication aborted by client")]
    Cancelled,
    /// The directory is unavailable, or too many logins are being processed (temporary; SMTP 454 4.7.0).
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Result of a step of an exchange.
pub enum SaslStep {
    /// Send this challenge (the protocol encodes it in base64), and pass the response to the next step.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Done(Login),
}

/// An authenticated client. Cheap to clone. The account is watched as long as a clone exists.
#[derive(Clone)]
pub struct Login {
    /// The account at the time of the login.
    pub account: Arc<directory::Account>,
    /// Location of its mailboxes.
    pub place: AccountLocation,
    session: Arc<sessions::Session>,
    /// When its app password expires.
    expires: Option<UnixMillis>,
    /// For a linked account.
    withdrawal: Option<access::Withdrawal>,
}

impl Login {
    /// Whether the session must end only because its account is in another shard. The credentials are still valid.
    #[must_use]
    pub fn has_moved(&self) -> bool {
        self.session.has_moved()
    }

    /// Resolves within a second after the account's credentials changed, or it was suspended, deleted or moved, and
    /// when its app password expires; within a minute after its user was disabled or deleted in a source. Then the session
    /// must end. Cancel-safe.
    pub async fn ended(&self) {
        let Some(withdrawal) = &self.withdrawal else { return self.changed_or_expired().await };
        tokio::select! {
            () = withdrawal.happened() => {}
            () = self.changed_or_expired() => {}
        }
    }

    async fn changed_or_expired(&self) {
        let Some(expires) = self.expires else { return self.session.ended().await };
        let left = Duration::from_millis(expires.millis_since(crate::clock::now()));
        if !left.is_zero() {
            drop(tokio::time::timeout(left, self.session.ended()).await);
        }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.account.address)
    }
}

/// Limits the time of a query to the directory.
async fn in_time<T>(query: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    tokio::time::timeout(DIRECTORY_TIMEOUT, query)
        .await
        .unwrap_or_else(|_| Err(StoreError::Unavailable("the directory does not respond".to_owned())))
}
