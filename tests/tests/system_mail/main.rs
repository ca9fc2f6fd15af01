//! Mail with real DNS servers, mail servers and filters. These tests need root.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod authentication;
mod import_imap;
mod mx;
mod relay;
