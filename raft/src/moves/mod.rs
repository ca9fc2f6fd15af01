//! Moves accounts to other shards: one task for each shard, active while this node leads it.
//!
//! It decides only from committed state, and every step may be repeated, so any new leader continues where the last
//! one stopped. It reaches the directory and the target only through requests and queries; this store may lack the
//! target. [`schedule`] finds the work, [`driver`] takes one move through its steps, [`copy`] transfers pages,
//! [`repair`] compares a recovered shard with the directory, and [`waiting`] lets other requests wait for a move.

mod client;
mod conditions;
mod copy;
mod driver;
mod observe;
mod repair;
mod schedule;
mod waiting;

pub use self::conditions::MoveConditions;
pub(crate) use self::{conditions::Options, observe::describe, schedule::run};
