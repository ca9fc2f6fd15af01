//! The store for in-process tests of the gateway crates.
