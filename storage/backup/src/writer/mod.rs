//! Writes the backup of a store: each group's log in rounds, and snapshots in small steps between them.
//!
//! [`Writer`] decides and executes one step at a time; [`Running`] calls it on a thread. After an error it forgets
//! all that no manifest has, and continues from its [`ledger`]. Packs that it has uploaded until then are not sent again.

mod blobs;
mod chains;
mod control;
mod ledger;
mod log;
mod packs;
mod read_back;
mod running;
mod schedule;
mod session;
mod snapshot;
mod source;
mod steps;

use std::time::Duration;

use securanet_model::{GroupId, UnixMillis};

pub use self::{
    control::{Control, FullRefused},
    running::Running,
    source::{Entry, Source, State},
    steps::Writer,
};
use crate::destination::Protection;

/// The start of [`Status::error`] if backups are written, and only the check of older packs fails.
pub const NOT_READ_BACK: &str = "it is written, but cannot be read back";

/// What a writer writes, and when.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The cluster's id.
    pub cluster: [u8; 16],
    /// The name of this store.
    pub node: String,
    /// Groups 1 to this one are the cluster's first shards; [`Source::last_shard`] may name more.
    pub shards: u32,
    /// Time between two rounds.
    pub interval: Duration,
    /// Time between two snapshots of a group.
    pub snapshot_every: Duration,
    /// Time between two chains.
    pub full_every: Duration,
    /// The limit of uploads.
    pub bytes_per_second: Option<u64>,
}

/// How far a writer has one of its groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Coverage {
    /// The group.
    pub group: GroupId,
    /// The first restorable time since its last gap; none while it waits for a snapshot.
    pub from: Option<UnixMillis>,
    /// The newest restorable time.
    pub until: Option<UnixMillis>,
}

/// The state of a writer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The newest time that can be restored for all its groups; none before the first complete snapshot.
    pub restorable_until: Option<UnixMillis>,
    /// The groups that it backs up now, ascending.
    pub groups: Vec<Coverage>,
    /// The start of the oldest chain that is still written.
    pub chain_started: Option<UnixMillis>,
    /// Whether a new chain was requested, or has begun and is not complete.
    pub is_full_pending: bool,
    /// Whether the new chain should have been complete for days.
    pub is_chain_overdue: bool,
    /// Groups that lack a snapshot in the newest chain, or after a gap.
    pub groups_waiting: u32,
    /// The size of the chains that are still written.
    pub stored_bytes: u64,
    /// Blobs that the newest snapshots or the logs since name, and that the store could not provide.
    pub lost_blobs: u64,
    /// Damage that was found in the destination, until a new chain is complete.
    pub damage: Option<String>,
    /// Why the last round failed, for all groups or for one; else see [`NOT_READ_BACK`].
    pub error: Option<String>,
    /// How the destination protects objects; none until it was asked.
    pub protection: Option<Protection>,
    /// Whether backups are paused after a restore.
    pub is_paused: bool,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
