//! Connections between nodes: HTTP/2 over TLS 1.3 on one port, with certificates of the cluster's authority on both
//! sides.
//!
//! A certificate contains the node's name and cluster ([`Identity`]); no other information from a peer is trusted. The
//! files are read again when they change ([`Credentials::watch`]), and each new connection uses the latest ones.
//! Tonic's own connector and acceptor read certificates only once, so this module has its own. TLS sessions are never
//! resumed, because a resumed session could outlive the authority that signed its certificates.
//!
//! A node that joins the cluster has no certificate yet. It uses [`connect_to_join()`] with its join token ([`JoinTicket`])
//! and can reach only the services for joining nodes.
//!
//! Names of nodes are looked up apart from connecting, so that slow DNS servers do not prevent connections.
//!
//! HTTP/2 pings detect dead connections: the client pings every 500 ms and closes the connection after 2 s without a
//! reply. Every await has a deadline, and all memory that peers can occupy is limited ([`Bounds`]).

mod addresses;
mod connect;
mod credentials;
mod error;
mod identity;
mod joining;
mod level;
mod secret;
mod serve;
#[cfg(test)]
mod tests;
mod token;
mod verify;

pub use connect::{ExpectedPeer, Link, Peer, Pings};
pub use credentials::{Credentials, LinkFiles};
pub use error::LinkError;
pub use identity::{ClusterId, Identity, IdentityError, NodeName};
pub use joining::{connect_to_join, connect_unverified};
pub use level::level_of;
pub use secret::{Introduction, SharedSecret, ShortSecret, secret_id};
pub use serve::{AdmissionCheck, Bounds, PeerInfo, RequiredLevel, Served, serve};
pub use token::{JoinTicket, TicketError, fingerprint, sha256};
