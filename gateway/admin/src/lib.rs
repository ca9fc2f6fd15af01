//! HTTP API for operators: JSON, described by OpenAPI, protected by a bearer token.
//!
//! Like other gateways, it makes all changes through [`StoreClient`]. Data that only the node has (status, disks,
//! scrub, metrics) comes from the [`Node`] trait.
//!
//! Requests contain passwords in clear text, so paths below `/v1` accept connections from this machine only: a peer
//! that is not loopback is refused before its token is checked. Operators elsewhere use a tunnel, or a proxy that
//! terminates TLS on this machine. `/healthz`, `/livez`, `/readyz`, `/metrics` and `/openapi.json` contain no secret,
//! need no token and are served to all peers, for probes and scrapes. [`serve_probes`] serves these on an address of
//! their own, also while the node starts.
//!
//! Web pages in a browser cannot use the API: requests for a host name that is not this node's are refused ([`Hosts`]).
//!
//! Errors are returned as [`Problem`]: a description and, if possible, a remedy. A change that was interrupted (an
//! account exists in the directory but not yet in its shard) is completed by repeating the request. No response
//! contains a secret except a new app password or join token.

mod accounts;
mod aliases;
mod backup;
mod bans;
mod compromise;
mod contacts;
mod coverage;
mod deleted;
mod deliveries;
mod description;
mod dkim;
mod domains;
mod enrolment;
mod error;
mod explain;
mod forwardings;
mod gateways;
mod grants;
mod guard;
mod held;
mod hosts;
mod input;
mod line_endings;
mod listing;
mod lists;
mod mailboxes;
mod messages;
mod moves;
mod names;
mod node;
mod nodes;
mod passwords;
mod placements;
mod policies;
mod postmasters;
mod probes;
mod provider_replies;
mod quarantine;
mod queue;
mod relays;
mod reroute;
mod routes;
mod scrub;
mod serve;
mod sources;
#[cfg(test)]
mod tests;
mod tls_reports;
mod token;
mod warnings;

use std::{sync::Arc, time::Duration};

use axum::Router;
use securanet_gateway::{contacts::AddressBooks, source::Sources, store::client::StoreClient};

pub use backup::{BackupGroup, BackupRun, BackupShard, BackupStatus, BackupWriter, Backups};
pub use error::{ApiError, Problem};
pub use gateways::{GatewayProfile, PublicService};
pub use guard::Peer;
pub use hosts::Hosts;
pub use node::{
    ClusterNode, Finding, Node, NodeStatus, OutboundStatus, ReplicaStatus, ScrubReport, ShardStatus, Survives,
};
pub use placements::{
    Capacity, CapacityStatus, Inventories, LinkTransfer, MoveCounts, PlacementPreview, PlacementView, SiteLink,
    StoreFill, StoreTransfer,
};
pub use postmasters::log_postmaster_changes;
pub use probes::{Probed, serve_probes};
pub use serve::serve;
pub use token::Token;

/// Timeout of requests other than listings and transfers of messages. A commit gets half of it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// State shared by all handlers.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) client: StoreClient,
    pub(crate) node: Arc<dyn Node>,
    pub(crate) token: Arc<Token>,
    pub(crate) scrubs: Arc<scrub::Scrubs>,
    pub(crate) names: Arc<names::UnnormalisedNames>,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) sources: Option<Sources>,
    pub(crate) books: Arc<AddressBooks>,
}

/// Builds the router; only loopback host names are allowed.
pub fn router(client: StoreClient, node: Arc<dyn Node>, token: Token) -> Router {
    router_for(client, node, token, Hosts::default())
}

/// Builds the router; loopback host names and `hosts` are allowed.
pub fn router_for(client: StoreClient, node: Arc<dyn Node>, token: Token, hosts: Hosts) -> Router {
    router_with_sources(client, node, token, hosts, None)
}

/// Like [`router_for`]; without `sources`, sources cannot be added or tested.
pub fn router_with_sources(
    client: StoreClient,
    node: Arc<dyn Node>,
    token: Token,
    hosts: Hosts,
    sources: Option<Sources>,
) -> Router {
    router_with_books(AddressBooks::new(client), node, token, hosts, sources)
}

/// Like [`router_with_sources`]; it shares the copies of address books with the rest of the process.
pub fn router_with_books(
    books: Arc<AddressBooks>,
    node: Arc<dyn Node>,
    token: Token,
    hosts: Hosts,
    sources: Option<Sources>,
) -> Router {
    let api = Api {
        sources,
        client: books.store().clone(),
        books,
        node,
        token: Arc::new(token),
        scrubs: Arc::default(),
        names: Arc::default(),
        hosts: Arc::new(hosts),
    };
    routes::router(api)
}
