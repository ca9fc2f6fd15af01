//! Real directory servers, and real programs that read address books. These tests need root.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod contact_programs;
mod sources;
