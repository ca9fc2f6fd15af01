//! A read-only LDAP server for programs without CardDAV: Outlook, printers, and Thunderbird with a large list.
//!
//! All entries are directly below [`BASE`]: the cards of the account's own books, then the company address list.

mod entry;
pub(crate) mod matching;
mod search;
mod session;

use std::sync::Arc;

use securanet_gateway::{
    contacts::AddressBooks,
    listener::connection::{Connection, Protocol, Refusal},
    login::Authenticator,
    store::BoxFuture,
};

/// The search base.
pub const BASE: &str = "ou=contacts";

/// Result codes (RFC 4511 appendix A).
mod code {
    pub(super) const SUCCESS: i64 = 0;
    pub(super) const OPERATIONS_ERROR: i64 = 1;
    pub(super) const PROTOCOL_ERROR: i64 = 2;
    pub(super) const TIME_LIMIT_EXCEEDED: i64 = 3;
    pub(super) const SIZE_LIMIT_EXCEEDED: i64 = 4;
    pub(super) const AUTH_METHOD_NOT_SUPPORTED: i64 = 7;
    pub(super) const ADMIN_LIMIT_EXCEEDED: i64 = 11;
    pub(super) const UNAVAILABLE_CRITICAL_EXTENSION: i64 = 12;
    pub(super) const CONFIDENTIALITY_REQUIRED: i64 = 13;
    pub(super) const NO_SUCH_OBJECT: i64 = 32;
    pub(super) const INVALID_CREDENTIALS: i64 = 49;
    pub(super) const INSUFFICIENT_ACCESS_RIGHTS: i64 = 50;
    pub(super) const BUSY: i64 = 51;
    pub(super) const UNAVAILABLE: i64 = 52;
    pub(super) const UNWILLING_TO_PERFORM: i64 = 53;
}

fn outcome(code: i64, text: impl ToString) -> crate::grammar::response::Outcome {
    crate::grammar::response::Outcome { code, text: text.to_string() }
}

/// The protocol of an `ldap` listener.
pub struct LdapServer {
    books: Arc<AddressBooks>,
    authenticator: Arc<Authenticator>,
}

impl LdapServer {
    /// A server for these books.
    #[must_use]
    pub const fn new(books: Arc<AddressBooks>, authenticator: Arc<Authenticator>) -> Self {
        Self { books, authenticator }
    }
}

impl Protocol for LdapServer {
    fn name(&self) -> &'static str {
        "ldap"
    }

    fn serve(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Err(error) = session::run(&self, connection).await {
                tracing::debug!(%error, "session ended");
            }
        })
    }

    /// LDAP has no greeting.
    fn refusal(&self, _why: Refusal) -> &'static str {
        ""
    }
}
