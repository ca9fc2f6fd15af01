//! Storage of message content, next to the log and the state.
//!
//! The content half splits, compresses and seals a message ([`intake`]), and assembles it again ([`reader`]); while
//! receiving, it also determines the message's structure, envelope and preview. The blob half ([`store`]) stores the
//! large parts: one copy per node of each distinct content, identified by tenant and keyed hash, in chunks with
//! checksums. [`collect`] deletes blobs that no message references any more, but not those that are about to be
//! referenced; [`scrub`] verifies that all blobs exist and are intact.
//!
//! This crate does not know groups and logs: it learns through traits which blobs are referenced.

mod base64;
pub mod budget;
mod codec;
pub mod collect;
mod deposit;
pub mod error;
pub mod frame;
pub mod fuzz;
mod header_changes;
mod identity;
pub mod intake;
pub mod keys;
mod lease;
mod open;
mod preview;
pub mod reader;
mod recipe;
pub mod scrub;
pub mod seal;
pub mod store;
mod stored;
mod suspects;
mod sync;

pub use budget::{Budget, Owner, Reservation};
pub use error::BlobError;
pub use intake::{Intake, IntakeSettings, Spool};
pub use keys::ContentKeys;
pub use open::{OpenBlob, StoredChunk};
pub use reader::Reader;
pub use seal::{open_summary, seal_prefix};
pub use store::{BlobStore, Lease, Put, Verified};
