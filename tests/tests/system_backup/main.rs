//! Backups and restores, with a real S3 server.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod destinations;
mod faults;
mod locks;
mod machines;
mod outbound;
mod points_in_time;
