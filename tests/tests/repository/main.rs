//! Checks of the repository itself: its manual, wording, licences, dependencies, fuzz targets and deployment files, and
//! the tools that restart and skip tests.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod crate_dependencies;
mod deploy;
mod fuzz_targets;
mod licences;
mod manual;
mod restarts;
mod skips;
mod wording;
