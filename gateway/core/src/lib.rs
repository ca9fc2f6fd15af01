//! Shared parts of the protocol gateways: store access, listeners, TLS, the PROXY protocol, limits, authentication,
//! message lists, local delivery, address books.
//!
//! A gateway is stateless: neither this crate nor those above it depend on the storage engine, the key-value store or
//! Raft. They use the trait [`store::Store`]: [`remote`] reaches stores over the network, and a node that is a store
//! itself provides its own implementation.

mod admission;
pub mod body_hash;
mod certificate;
pub mod client;
pub mod clock;
pub mod connection;
mod connection_setup;
pub mod contacts;
pub mod error;
pub mod fuzz;
pub mod handshake;
pub mod inspection;
pub mod keyed_semaphore;
pub mod line;
pub mod line_endings;
pub mod listener;
pub mod local_delivery;
pub mod login;
pub mod message_list;
pub mod metric;
pub mod name;
pub mod notice;
pub mod origin;
pub mod progress;
pub mod protection;
pub mod proxy;
pub mod quarantine;
pub mod remote;
pub mod seconds;
mod session_index;
pub mod setting;
pub mod signing;
pub mod source;
pub mod srs;
pub mod steps;
pub mod store;
mod stream;
#[cfg(test)]
mod test_shards;
pub mod tls;
pub mod unsubscribe;
pub mod visible;

/// The earlier name of [`local_delivery`].
#[doc(hidden)]
pub use local_delivery as deposit;

/// Connections between nodes, for the code that sets up a process.
pub use securanet_wire::link;

/// The data model, for protocol crates that use the store only through this crate.
pub use securanet_model as model;
