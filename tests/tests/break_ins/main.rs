//! Limits of all gateways together, bans, and compromised accounts. Clients get their addresses by PROXY headers.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod accounts;
mod bans;
mod cluster;
mod guessing;
