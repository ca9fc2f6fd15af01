//! Authentication and filtering of incoming mail, with Knot as the DNS server, dkimpy as the signer, and the real filters.

mod actions;
mod attachments;
mod domain_check;
mod filter_faults;
mod filters;
mod forwarding;
mod hidden_clients;
mod incoming;
mod mailboxes;
mod milters;
mod quarantine;
mod reports;
mod verdicts;
mod world;
