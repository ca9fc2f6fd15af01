//! Clusters of real processes on loopback, and their failures: kills, stalled disks, wrong clocks and lost sites.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod backup;
mod clocks;
mod cluster_members;
mod durable;
mod gateways;
mod kill;
mod link;
mod load_checks;
mod long_links;
mod outbound_sites;
mod probes;
mod quarantine;
mod recover;
mod restore;
mod single_node;
mod sites;
mod stalled_disk;
