//! SPF, DKIM and DMARC of incoming mail, with Knot as the DNS server and dkimpy as the signer.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod domain_check;
mod incoming;
mod spf_suite;
mod world;
