//! Types shared by all crates: ids, addresses, names, commands, queries, replies, limits.
//!
//! This crate is at the bottom of the dependency graph and contains values only: no clock, no randomness, no sockets,
//! no storage. Gateways and stores communicate with these types only; whatever one side needs beyond them stays in its
//! own crate.
//!
//! Invariants: every address, mailbox name and id is valid, because constructors check it. Enums in records are frozen:
//! variants are appended, never reordered or removed, because [`record`] writes their position.

pub mod account;
pub mod address;
pub mod changes;
pub mod contacts;
pub mod content;
pub mod deleted;
pub mod delivery;
pub mod directory;
pub mod dkim;
pub mod dmarc_report;
pub mod ids;
pub mod level;
pub mod lifecycle;
pub mod limits;
pub mod literal;
pub mod mailbox;
mod majority;
pub mod moves;
pub mod nodes;
pub mod outbound;
pub mod placement;
pub mod policy;
pub mod properties;
pub mod protection;
pub mod queries;
pub mod recipient_address;
pub mod record;
pub mod report;
pub mod request;
pub mod screening;
pub mod sending;
pub mod source;
pub mod sts;
pub mod summary;
pub mod time;
pub mod tls_report;

pub use address::{Address, AddressError, DomainName, ReversePath};
pub use ids::*;
pub use literal::{HostLiteral, LiteralAddress};
pub use mailbox::{Flags, Keyword, MailboxName, SpecialUse, SystemFlags};
pub use nodes::{NodeName, SiteName};
pub use recipient_address::RecipientAddress;
pub use request::{Answer, Command, Execute, Freshness, Query, Reply, StoreError, Token};
pub use time::UnixMillis;
