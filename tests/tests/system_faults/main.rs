//! Faults in large clusters: power cuts and the nemesis, which need root and FUSE, and faults while replicas and accounts
//! move.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod growth;
mod move_recovery;
mod moves;
mod nemesis;
mod power;
mod power_disk;
mod residency;
