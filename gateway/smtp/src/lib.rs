//! SMTP, LMTP and message submission server: accepts mail for local mailboxes, and outgoing mail from users and
//! devices.
//!
//! A listener passes each connection to [`Smtp`]. The session parses commands ([`grammar`]), looks recipients up in the
//! directory, streams the message into the store while it is received, commits it, and only then replies 250. Only
//! submission listeners relay, and only for authenticated clients and for devices that the directory grants relaying
//! to.
//!
//! Guarantees: message data ends at CRLF.CRLF only; after a refusal no byte of data is read as a command; nothing is
//! stored of a message that got a temporary failure; every wait has a deadline and every buffer a limit.

mod coexistence;
mod commit;
mod directory_cache;
mod domain_usage;
mod envelope;
mod exchange_fields;
mod fallback_queue;
pub mod fuzz;
pub mod grammar;
mod incoming;
mod member_limit;
pub mod metric;
mod plan;
mod recipients;
mod screening;
mod server;
mod session;
mod settings;
mod source_nat;
mod store_error;
mod submission;
mod trace;

pub use server::Smtp;
pub use settings::{Service, SmtpSettings};
pub use submission::local::LocalUser;
