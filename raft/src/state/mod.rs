//! The state of all groups, in one key-value store: applying entries, and snapshots.
//!
//! [`Replica`] is one group's state, shared by all readers; [`StateMachine`] is driven by openraft and the only writer.
//! [`snapshot`] reads the state as chunks; [`staging`] stores received chunks next to the live state, and then switches
//! to them.
//!
//! Applying entries needs no write-ahead log: each entry is one batch, which includes the applied index, so after a
//! crash the state is that of some earlier entry, and the later ones are applied again. [`flush`] decides when the
//! state becomes durable; only then may the log be purged up to there.

pub mod flush;
mod incoming;
mod machine;
mod replica;
pub mod snapshot;
pub mod staging;
#[cfg(test)]
mod tests;

pub(crate) use incoming::{IncomingSnapshot, PartialSnapshot};
pub(crate) use machine::StateMachine;
pub(crate) use replica::{Effects, Position};
pub(crate) use replica::{Replica, row};
pub(crate) use snapshot::{Chunks, SnapshotData, TakenSnapshot};
pub(crate) use staging::{Staged, Staging};
