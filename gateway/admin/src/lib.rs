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
mod bans;
mod compromise;
mod contacts;
mod coverage;
mod deliveries;
mod description;
mod dkim;
mod domains;
mod enrolment;
mod error;
mod explain;
mod forwardings;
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
mod names;
mod node;
mod nodes;
mod passwords;
mod policies;
mod probes;
mod provider_replies;
mod quarantine;
mod queue;
mod relays;
mod reroute;
mod scrub;
mod serve;
mod sources;
#[cfg(test)]
mod tests;
mod tls_reports;
mod token;

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::DefaultBodyLimit,
    middleware,
    routing::{delete, get, patch, post, put},
};
use securanet_gateway::{contacts::AddressBooks, model::queries, source::Sources, store::client::StoreClient};

pub use error::{ApiError, Problem};
pub use guard::Peer;
pub use hosts::Hosts;
pub use node::{
    ClusterNode, Finding, Node, NodeStatus, OutboundStatus, ReplicaStatus, ScrubReport, ShardStatus, Survives,
};
pub use probes::{Probed, serve_probes};
pub use serve::serve;
pub use token::Token;

/// Bytes of a JSON body: a list with ten thousand members of maximum length takes about three megabytes.
const JSON_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of a queue operation, which contains a few names.
const QUEUE_BODY_BYTES_MAX: usize = 64 * 1024;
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

impl Api {
    /// Number of shards: groups 1 to this number have accounts and queues.
    pub(crate) async fn shards(&self) -> Result<u32, ApiError> {
        Ok(self.client.read(queries::cluster()).await?.map_or(0, |cluster| cluster.shards))
    }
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
    // Messages, scrubs and sources have no overall timeout; each of their steps has its own. An import is streamed, so the limit
    // of the store is the only one that it needs.
    let untimed = Router::new()
        .route("/accounts/{address}/messages", get(messages::list).post(messages::import))
        .route("/accounts/{address}/messages/{uid}", get(messages::export).patch(messages::update))
        .merge(source_routes())
        .route("/scrub", get(scrub::show).post(scrub::start))
        .route("/queue", get(queue::list).post(queue::operate).layer(DefaultBodyLimit::max(QUEUE_BODY_BYTES_MAX)));
    let v1 = domain_routes()
        .merge(account_routes())
        .merge(contact_routes())
        .merge(protection_routes())
        .route("/held", get(held::list))
        .route("/held/{id}", delete(held::discard))
        .route("/held/{id}/release", post(held::release))
        .route("/queue/{id}", get(queue::show))
        .route("/trace", get(queue::trace))
        .route("/deliveries", get(deliveries::list))
        .route("/status", get(node::status))
        .route("/nodes", get(nodes::list))
        .route("/nodes/{name}", patch(nodes::update))
        .route("/nodes/{name}/leads/{group}", put(nodes::lead))
        .route("/node-tokens", post(nodes::add_token))
        .route("/enrolment-secrets", get(enrolment::list))
        .route("/enrolment-secrets/{id}", delete(enrolment::revoke))
        .layer(DefaultBodyLimit::max(JSON_BYTES_MAX))
        .layer(middleware::from_fn(guard::deadline))
        .merge(untimed)
        .fallback(error::no_route)
        .layer(middleware::from_fn_with_state(api.clone(), guard::operators_only));
    Router::new()
        .nest("/v1", v1)
        .route("/healthz", get(node::healthz))
        .route("/livez", get(probes::livez))
        .route("/readyz", get(node::readyz))
        .route("/metrics", get(node::metrics))
        .route("/openapi.json", get(description::show))
        .fallback(error::no_route)
        .method_not_allowed_fallback(error::no_method)
        .with_state(api)
}

fn domain_routes() -> Router<Api> {
    Router::new()
        .route("/domains", get(domains::list).post(domains::create))
        .route("/domains/{name}", get(domains::show).patch(domains::update).delete(domains::remove))
        .route("/domains/{name}/dkim", get(dkim::list).post(dkim::add))
        .route("/domains/{name}/dkim/{selector}", patch(dkim::update).delete(dkim::remove))
        .route("/aliases", get(aliases::list).post(aliases::create))
        .route("/aliases/{address}", delete(aliases::remove))
        .route("/forwardings", get(forwardings::list))
        .route(
            "/accounts/{address}/forwarding",
            get(forwardings::show).put(forwardings::set).delete(forwardings::remove),
        )
        .route("/lists", get(lists::list))
        .route("/lists/{address}", get(lists::show).put(lists::put).delete(lists::remove))
        .route("/relays", get(relays::list))
        .route("/relays/{name}", put(relays::put).delete(relays::remove))
        .route("/tls-reports/{day}", get(tls_reports::list).post(tls_reports::send))
        .route("/policies", get(policies::list))
        .route("/policies/explain", get(explain::show))
        .route("/policies/{key}", get(policies::show).put(policies::set))
}

fn source_routes() -> Router<Api> {
    Router::new()
        .route("/sources", get(sources::list))
        .route(
            "/sources/{name}",
            get(sources::show).post(sources::create).patch(sources::update).delete(sources::remove),
        )
        .route("/sources/{name}/test", post(sources::operations::test))
        .route("/sources/{name}/sync", get(sources::operations::dry_run).post(sources::operations::sync))
        .route(
            "/sources/{name}/publication",
            get(sources::publication::preview).put(sources::publication::start).delete(sources::publication::stop),
        )
        .route("/accounts/{address}/link", put(sources::links::set).delete(sources::links::remove))
}

fn protection_routes() -> Router<Api> {
    Router::new()
        .route("/screenings", get(quarantine::records))
        .route("/quarantine", get(quarantine::list))
        .route("/quarantine/{id}", get(quarantine::show).delete(quarantine::remove))
        .route("/quarantine/{id}/release", post(quarantine::release))
        .route("/bans", get(bans::list).post(bans::add))
        .route("/bans/{network}", delete(bans::remove))
        .route("/accounts/{address}/secure", post(compromise::secure))
        .route("/accounts/{address}/release", post(compromise::release))
}

fn contact_routes() -> Router<Api> {
    Router::new()
        .route("/contacts", get(contacts::list).post(contacts::add))
        .route("/contacts/{contact}", delete(contacts::remove))
        .route("/accounts/{address}/contact", patch(contacts::details::update))
        .route("/accounts/{address}/address-books", get(contacts::books::list_books))
        .route(
            "/accounts/{address}/address-books/{book}",
            get(contacts::books::list_cards).post(contacts::books::add_cards),
        )
}

fn account_routes() -> Router<Api> {
    Router::new()
        .route("/accounts", get(accounts::list).post(accounts::create))
        .route("/accounts/{address}", get(accounts::show).patch(accounts::update).delete(accounts::remove))
        .route("/accounts/{address}/grants", get(grants::list).post(grants::add))
        .route("/accounts/{address}/grants/{kind}/{granted}", delete(grants::remove))
        .route("/accounts/{address}/password", put(passwords::set))
        .route("/accounts/{address}/app-passwords", get(passwords::list_app).post(passwords::add_app))
        .route("/accounts/{address}/app-passwords/{id}", delete(passwords::remove_app))
        .route("/accounts/{address}/mailboxes", get(mailboxes::list).post(mailboxes::create))
        .route("/accounts/{address}/mailboxes/{*name}", patch(mailboxes::rename).delete(mailboxes::remove))
        .route("/accounts/{address}/subscriptions/{*name}", put(mailboxes::subscribe).delete(mailboxes::unsubscribe))
}
