//! What operators rely on: the demo, the operation of a node, alerts, protection against break-ins, and old data.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod alerts;
mod break_ins;
mod demo;
mod growth;
mod manual_examples;
mod moves;
mod old_releases;
mod operating;
