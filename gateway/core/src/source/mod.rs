//! Access to sources ([`securanet_model::source`]) for logins, SMTP and the admin API.
//!
//! The traits keep LDAP and the SMTP client out of these crates; the node connects them to their implementations. A
//! request has three outcomes that must not be confused: a [`SourceFault`] is no statement about the user, and only a
//! response may cause a permanent refusal.

mod known;
mod queries;

use std::{fmt, sync::Arc};

use securanet_model::{
    Address, UnixMillis,
    source::{EntryId, Source, SourceName, SyncReport},
};

pub use self::known::{Known, KnownSources};
use crate::store::BoxFuture;

/// The sources of the cluster, and the means to reach them and Exchange.
#[derive(Clone)]
pub struct Sources {
    /// Their settings.
    pub known: Arc<KnownSources>,
    /// Requests to them.
    pub client: Arc<dyn SourceClient>,
    /// Verification of recipients at Exchange.
    pub verifier: Arc<dyn RecipientVerifier>,
}

/// The result of a request to a source.
pub type Response<'a, T> = BoxFuture<'a, Result<T, SourceFault>>;

/// Requests to sources. Each has a deadline.
pub trait SourceClient: Send + Sync + 'static {
    /// Reads what a login needs; `None` if the entry does not exist.
    fn login_entry<'a>(&'a self, source: &'a Source, id: &'a EntryId) -> Response<'a, Option<LoginEntry>>;

    /// Sends a password as it was typed, at most once. An empty one is wrong without a request.
    fn bind<'a>(&'a self, source: &'a Source, dn: &'a str, password: &'a [u8]) -> Response<'a, BindOutcome>;

    /// Like [`Self::bind`], at a server that knows the user and the password's last change, and with the name that the user
    /// has there. Servers differ until they have replicated.
    fn bind_entry<'a>(
        &'a self,
        source: &'a Source,
        _id: &'a EntryId,
        entry: &'a LoginEntry,
        password: &'a [u8],
    ) -> Response<'a, BindOutcome> {
        self.bind(source, &entry.dn, password)
    }

    /// For each of these users, whether the source allows logins now.
    fn user_access<'a>(&'a self, _source: &'a Source, _ids: &'a [EntryId]) -> Response<'a, Vec<UserAccess>> {
        let fault = SourceFault::new(Step::Settings, "this client cannot read the state of users", "use another node");
        Box::pin(async { Err(fault) })
    }

    /// When a user's password was really changed. That may be before `set`, its [`LoginEntry::password_set`].
    fn password_changed<'a>(
        &'a self,
        _source: &'a Source,
        _id: &'a EntryId,
        set: UnixMillis,
    ) -> Response<'a, UnixMillis> {
        Box::pin(async move { Ok(set) })
    }

    /// Takes the same steps as [`Self::login_entry`] for a user that does not exist. Returns whether a wrong password
    /// of an existing user would be sent to the source now.
    fn checks_passwords<'a>(&'a self, source: &'a Source) -> BoxFuture<'a, bool>;

    /// Whether the source says now that the mailbox of an entry is on Exchange.
    fn is_on_exchange<'a>(&'a self, source: &'a Source, id: &'a EntryId) -> Response<'a, bool>;

    /// The user with this address or login name.
    fn find_user<'a>(&'a self, source: &'a Source, name: &'a str) -> Response<'a, FoundUser>;

    /// Checks new settings at each server, and completes the search base and the NetBIOS name.
    fn discover(&self, source: Source) -> Response<'_, Source>;

    /// Takes each step of a login, up to the first that fails at each server.
    fn test<'a>(
        &'a self,
        source: &'a Source,
        user: Option<&'a str>,
        password: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Vec<TestStep>>;

    /// Reads the whole source and reports what a run would do, without a limit of lines.
    fn dry_run<'a>(&'a self, source: &'a Source) -> BoxFuture<'a, SyncReport>;

    /// Reads the source and reports what a publication of local accounts in this OU would do.
    fn plan_publication<'a>(&'a self, _source: &'a Source, _unit: &'a str) -> Response<'a, Publication> {
        Box::pin(async { Err(SourceFault::new(Step::Settings, "this client cannot publish", "use another node")) })
    }

    /// Tells the operator that mail for an address would loop between Exchange and this server.
    fn report_loop<'a>(&'a self, source: &'a SourceName, address: &'a Address) -> BoxFuture<'a, ()>;
}

/// What a publication would do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Publication {
    /// The changes.
    pub changes: Vec<String>,
    /// Accounts that are left out, with the reason.
    pub conflicts: Vec<String>,
    /// Why the changes need the permission for removals.
    pub refusal: Option<String>,
    /// The changes as LDIF.
    pub ldif: String,
}

/// Verifies recipients at another mail server, with RCPT.
pub trait RecipientVerifier: Send + Sync + 'static {
    /// Whether the server behind a route accepts an address; the error is the reason why it made no statement.
    fn accepts<'a>(&'a self, route: &'a str, address: &'a Address) -> BoxFuture<'a, Result<bool, String>>;
}

/// A user's entry, before a bind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginEntry {
    /// The name to bind with.
    pub dn: String,
    /// When the password was set; 0 if the source does not say.
    pub password_set: UnixMillis,
    /// Failed attempts until the source locks the account.
    pub attempts_left: AttemptsLeft,
}

/// Whether a source allows a user to log in. A lockout after wrong passwords does not count: any stranger can cause it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UserAccess {
    /// It does.
    Granted,
    /// The user is disabled, has expired, or was locked by an administrator.
    Disabled,
    /// The user is not below the search base.
    Missing,
    /// The source responds, but does not show the state to the service account.
    Unreadable,
}

impl UserAccess {
    /// Whether the source has stated that the user must not log in.
    #[must_use]
    pub const fn is_withdrawn(self) -> bool {
        matches!(self, Self::Disabled | Self::Missing)
    }
}

/// Failed attempts until a source locks an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptsLeft {
    /// It locks no accounts, or does not say so.
    Unlimited,
    /// So many; 0: the account is locked.
    Known(u32),
    /// The server that counts them does not respond, or does not show the count.
    Unknown,
}

/// The response of a source to a password.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BindOutcome {
    /// It is correct.
    Accepted,
    /// It is wrong.
    Wrong,
    /// The account is locked; the password may be correct.
    Locked,
    /// It is correct, and the account is disabled, expired, or may not log in now or from here.
    Disabled,
    /// It is correct, and has expired or must be changed.
    Expired,
}

/// A user that an operator has named.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FoundUser {
    /// The id of its entry.
    pub id: EntryId,
    /// Its name for people.
    pub display_name: String,
    /// Its login names besides its addresses.
    pub login_names: Vec<String>,
}

/// A step of a request to a source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The settings themselves.
    Settings,
    /// Looking up a server's name.
    Dns,
    /// The connection with TLS.
    Tls,
    /// The bind of the service account.
    Reader,
    /// A search.
    Search,
    /// Finding a user.
    Account,
    /// The bind of a user.
    Password,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Settings => "settings",
            Self::Dns => "DNS name",
            Self::Tls => "TLS",
            Self::Reader => "reader",
            Self::Search => "search",
            Self::Account => "account",
            Self::Password => "password",
        })
    }
}

/// Why a source gave no usable response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{cause}; {remedy}")]
pub struct SourceFault {
    /// The step that failed.
    pub step: Step,
    /// What happened.
    pub cause: String,
    /// What an operator can do.
    pub remedy: String,
}

impl SourceFault {
    /// A fault of this step.
    #[must_use]
    pub fn new(step: Step, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { step, cause: cause.into(), remedy: remedy.into() }
    }
}

/// A step of [`SourceClient::test`]: what was found, or its fault.
pub type TestStep = Result<(Step, String), SourceFault>;
