//! Tests of accounts through the engine's public API. Of its internals they use only the keys of rows.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic in a test is the failure")]

mod bounds;
mod copies;
mod deleted;
mod delivery;
mod mailboxes;
mod messages;
mod naive;
mod naive_messages;
mod pages;
mod property;
mod rows;
mod sent;
mod steps;
mod world;
