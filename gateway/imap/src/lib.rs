//! IMAP4rev1 and IMAP4rev2 server (RFC 3501, RFC 9051) for the mailboxes of a store.
//!
//! [`Imap`] is the protocol that a listener serves. Modules: [`grammar`] converts bytes into commands and depends on no
//! other module; `response` writes responses; `session` owns a connection and its timeouts; `command` and `fetch`
//! execute commands; `mailbox` is a session's view of its mailbox; `search` evaluates keys that need the content of
//! messages.
//!
//! The gateway stores nothing. Across sessions it caches message lists, and remembers which messages were already
//! reported as `\Recent`. A response that promises something is sent after the commit of the store (promise P1).
//!
//! Invariants: commands are answered in order; sequence numbers change only where RFC 9051 7.5.1 permits it; no message
//! is held in memory as a whole; every wait for a client has a timeout.

mod command;
mod error;
mod fetch;
pub mod fuzz;
pub mod grammar;
mod mailbox;
pub mod metric;
mod response;
mod search;
mod session;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use securanet_gateway::{
    keyed_semaphore::KeyedSemaphore,
    listener::connection::{Connection, Protocol, Refusal},
    login::Authenticator,
    model::AccountId,
    store::{BoxFuture, client::StoreClient, message_list::MessageLists},
};
use tracing::Instrument as _;

pub use crate::{
    error::ImapError,
    settings::{ImapSettings, MESSAGE_LIST_CACHE_BYTES},
};

/// The IMAP service of a node: one for all its listeners.
pub struct Imap {
    store: StoreClient,
    authenticator: Arc<Authenticator>,
    settings: ImapSettings,
    lists: MessageLists,
    recents: mailbox::Recents,
    searches: search::Searches,
    /// Limits the listings of accounts with thousands of mailboxes.
    listings: KeyedSemaphore<AccountId>,
}

impl Imap {
    /// Creates a service for a store.
    #[must_use]
    pub fn new(store: StoreClient, authenticator: Arc<Authenticator>, settings: ImapSettings) -> Self {
        let searches = search::Searches::new(settings.searches_per_account_max);
        let listings = KeyedSemaphore::new(command::list::LARGE_LISTINGS_MAX);
        let lists = MessageLists::new(settings.message_list_cache_bytes);
        Self { store, authenticator, settings, lists, recents: mailbox::Recents::default(), searches, listings }
    }
}

impl Protocol for Imap {
    fn name(&self) -> &'static str {
        "imap"
    }

    fn serve(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, ()> {
        let span = tracing::info_span!("imap", connection = %connection.id, peer = %connection.peer);
        Box::pin(session::Session::new(self, connection).run().instrument(span))
    }

    fn refusal(&self, why: Refusal) -> &'static str {
        match why {
            Refusal::TooManyConnections => "* BYE [UNAVAILABLE] Maximum number of connections exceeded\r\n",
            Refusal::TooManyFromAddress => {
                "* BYE [UNAVAILABLE] Maximum number of connections from your address exceeded\r\n"
            }
            Refusal::Banned => "* BYE [UNAVAILABLE] Your address is banned\r\n",
            Refusal::Draining => "* BYE [UNAVAILABLE] Server shutting down\r\n",
        }
    }
}
