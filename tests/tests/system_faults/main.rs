//! Faults that need mounts: power cuts, and the nemesis with all its kinds of fault. These tests need root and FUSE.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod nemesis;
mod power;
mod power_disk;
