//! Dialogues of SMTP, LMTP and submission, named by RFC and section, with a scripted store.
//!
//! Each dialogue is a text: `C:` lines are sent by the client (consecutive ones in one write), `S:` lines are expected
//! from the server (a trailing `*` matches anything), `S: EOF` expects it to close the connection. Time is simulated by
//! tokio, so that a timeout of hours takes no time.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod auth;
mod bounds;
mod delivery;
mod edits;
mod forwarding;
mod lmtp;
mod progress;
mod recipients;
mod refusals;
mod relay;
mod residency;
mod rfc3030;
mod rfc3207;
mod rfc5321;
mod rfc6531;
mod round_trips;
mod sent;
mod server;
mod smuggling;
mod store;
mod submission;
