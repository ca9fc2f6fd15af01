//! Backups of a store's groups in a directory or an S3 bucket: their format, the writer, and all that reads them.
//!
//! A backup consists of chains. A chain has a snapshot of each group, the groups' logs from there on, and further snapshots
//! that share unchanged chunks with the earlier ones. It needs no other chain. The [`writer`] only creates objects, so the
//! storage may forbid all changes; [`prune`] deletes whole chains.
//!
//! This crate keeps the S3 client out of the others. It does not know Raft: the writer reads through [`writer::Source`].
//! All its functions block; call them on a thread of their own, never on one of an async runtime.

pub mod destination;
mod error;
pub mod format;
pub mod fuzz;
mod key;
mod parallel;
pub mod prune;
pub mod read;
pub mod restore;
pub mod verify;
pub mod writer;

pub use error::BackupError;
pub use key::BackupKey;

/// Called with the bytes that were read from the destination since the last call.
pub type Progress = std::sync::Arc<dyn Fn(u64) + Send + Sync>;
