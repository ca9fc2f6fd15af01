//! Limits of all gateways together, bans, and compromised accounts. Clients get their addresses by PROXY headers.

mod accounts;
mod bans;
mod cluster;
mod guessing;
