//! Tests of several nodes in one process, with real gRPC on loopback, and with links that are slowed down and cut.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic here is the failure")]

mod anywhere;
mod away;
mod clocks;
mod damage;
mod fan_out;
mod freshness;
mod gate;
mod links;
mod lost_log;
mod membership;
mod moves;
mod nodes;
mod packing;
mod placement;
mod recover;
mod replicas;
mod replication;
mod sites;
mod snapshots;
#[path = "../support/mod.rs"]
mod support;
mod traffic;
mod wide_area;
