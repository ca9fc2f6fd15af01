//! Writes chains from the real engine with a clock that the test sets, and reads them back.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod faulty;
mod ledger;
mod pruning;
mod restoring;
mod shards;
mod store;
mod world;
mod writing;
