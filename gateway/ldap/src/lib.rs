//! LDAP: checks passwords at sources (Active Directory, other LDAP servers) and synchronises their users and groups.
//! [`server`] offers the address books to clients.
//!
//! It keeps LDAP out of the login code and the protocols, which use [`securanet_gateway::source::SourceClient`]. A source
//! is unreliable and its data untrusted: each request has a deadline, each response has limits, and only TLS with the
//! source's own CA is used.

mod access;
mod connection;
mod diagnosis;
mod entry;
mod fault;
pub mod fuzz;
pub mod grammar;
mod login;
pub mod metric;
mod outage;
mod password_change;
mod recipient;
mod schema;
pub mod server;
mod servers;
mod service;
mod sync;

pub use servers::ServiceLookup;
pub use service::{Ldap, LdapSettings};
