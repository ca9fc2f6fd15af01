//! Dialogues named by RFC and section, on the test store, and property tests of the parsers.

mod append;
mod client;
mod clients;
mod compress;
mod faults;
mod fetch;
mod fuzz;
mod grammar;
mod idle;
mod large;
mod limits;
mod login;
mod mailboxes;
mod mime;
mod qresync;
mod round_trips;
mod search;
mod select;
mod store;
mod sync;
mod tls;

pub(crate) use client::Server;
