//! Shared test tools: they start real servers, connect as clients, and record the acknowledged messages.
//!
//! Tests use only loopback addresses and free ports, and end only the processes that they started, by their ids.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "everything here is a test: a panic is its failure")]

pub mod attacks;
pub mod backup_site;
pub mod backups;
pub mod cluster;
pub mod contacts;
pub mod container;
pub mod dialogue;
pub mod dkim_signer;
pub mod figures;
pub mod filters;
pub mod flag_changes;
pub mod growth;
pub mod imap;
pub mod kubernetes;
pub mod link;
pub mod messages;
pub mod mock_dns;
pub mod mock_smtp;
pub mod old_data;
pub mod power;
pub mod probes;
pub mod random;
pub mod real_ports;
pub mod release;
pub mod restart;
pub mod s3;
pub mod sent_messages;
pub mod server;
pub mod skip;
pub mod sources;
pub mod test_network;
pub mod wall_clock;
