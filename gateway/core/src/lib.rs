//! Shared parts of the protocol gateways: store access, listeners, TLS, the PROXY protocol, limits, authentication,
//! message lists, local delivery, address books.
//!
//! A gateway is stateless: neither this crate nor those above it depend on the storage engine, the key-value store or
//! Raft. They use the trait [`store::Store`]: [`store::remote`] reaches stores over the network, and a node that is a store
//! itself provides its own implementation.

// The shared test store, which `store` includes, refers to this crate by its name.
#[cfg(test)]
extern crate self as securanet_gateway;

pub mod clock;
mod compat;
pub mod config;
pub mod contacts;
pub mod fuzz;
pub mod keyed_semaphore;
pub mod listener;
pub mod login;
pub mod mail;
pub mod metric;
pub mod protection;
pub mod source;
pub mod store;

#[doc(hidden)]
pub use compat::*;

/// Connections between nodes, for the code that sets up a process.
pub use securanet_wire::link;

/// The data model, for protocol crates that use the store only through this crate.
pub use securanet_model as model;
