//! Replication: groups of replicas that agree on a log of commands, with their log, state and snapshots.
//!
//! Only this crate uses openraft. On a single node each group has one voter, and still every write is a command that is
//! proposed, fsynced in the log, applied and answered. A cluster adds a network ([`Peers`], [`ReplicationService`]),
//! not another write path.
//!
//! The path of a request: [`Groups::execute`] checks that the blobs it names are here. A group's batcher gathers
//! waiting requests into one proposal. openraft appends it; the log's sync thread makes it durable together with the
//! appends of other groups. openraft commits it, and the state machine applies it with the engine and returns the
//! replies. A node that does not lead the group forwards the request to the leader, and retries until it is committed.
//!
//! A store creates and deletes replicas as the layout in the directory group says. It forwards requests and queries for
//! the groups that it lacks.
//!
//! An append from another node first passes the gate: it waits until the blobs that it names are durable here. A
//! replica that installed a snapshot is missing blobs for a while.
//!
//! Large content is sent to a majority before the entry that names it is proposed, so that small mail does not wait
//! behind it.
//!
//! For a read without a token, this node requests the read index from the leader, and answers once its own replica has
//! applied up to there.
//!
//! This crate does not depend on gateways: `node` implements their store interface with [`Groups`].
//!
//! Invariants: a vote is durable before it is sent; an entry is durable before it counts; the state is flushed before
//! its log is purged; blobs are here before an entry names them. A failed write or sync ends the process.

pub mod fuzz;

mod admission;
mod ahead;
pub mod allocation;
mod archive;
mod batch;
mod boot_clock;
mod clock_alarm;
mod clocks;
mod copies;
mod digest;
mod error;
mod fan_out;
pub mod format;
mod forward;
mod freshness;
mod gate;
mod group;
mod groups;
mod heartbeat;
mod leader;
mod levels;
mod log;
mod majority;
mod members;
pub mod metric;
mod missing_blobs;
mod moves;
mod network;
pub mod placement;
mod query;
mod read_index;
pub mod recover;
mod relay;
pub mod restore;
pub mod retention;
mod router;
pub mod runtime;
mod service;
mod settings;
mod stamp;
mod standing;
pub mod state;
mod status;
mod stores;
mod types;
mod watches;

pub use archive::{ArchivedEntry, HeldState, LogHold};
pub use clocks::{describe_clock_offset, is_wrong_clock};
pub use digest::{GroupDigest, TableDigest, digests};
pub use error::{FatalHook, RaftError, abort_process};
pub use groups::{Groups, NewReplica};
pub use log::LostWrites;
pub use moves::MoveConditions;
pub use network::{LinkStatus, NoPeers, PeerClass, Peers};
pub use retention::{LogSituation, RetentionPolicy};
pub use service::ReplicationService;
pub use settings::{BatchBounds, Clock, HasRoom, Settings, Timing};
pub use state::flush::FlushPolicy;
pub use status::{GroupStatus, MemberStatus};
pub use stores::{CACHE_BYTES, CACHE_BYTES_MIN, Stores};

#[cfg(test)]
mod replicas;
#[cfg(test)]
mod suite;
