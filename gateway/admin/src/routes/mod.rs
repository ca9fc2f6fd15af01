//! The table of all operations, and the router that is built from it.
//!
//! The router and `/openapi.json` are both made from [`OPERATIONS`], and a row cannot hold a plain route, so no
//! operation is served without being described. The one exception is `/openapi.json`, which does not list itself.
//!
//! To add an operation, give its handler a `#[utoipa::path]` attribute and add a row.

mod operation;
#[cfg(test)]
mod tests;

use axum::{Router, middleware, routing::get};

use self::operation::{Class, Operation, operation};
use crate::{
    Api, accounts, aliases, backup, bans, compromise, contacts, deleted, deliveries, description, dkim, domains,
    enrolment, error, explain, forwardings, gateways, grants, guard, held, lists, mailboxes, messages, moves, node,
    nodes, passwords, placements, policies, postmasters, probes, quarantine, queue, relays, scrub, sources,
    tls_reports,
};

/// All operations. `Allow` lists the methods of a path in the order of their rows.
pub(crate) static OPERATIONS: &[Operation] = &[
    operation!(domains::list, Timed),
    operation!(domains::create, Timed),
    operation!(domains::show, Timed),
    operation!(domains::update, Timed),
    operation!(domains::remove, Timed),
    operation!(postmasters::list, Timed),
    operation!(gateways::list, Timed),
    operation!(dkim::list, Timed),
    operation!(dkim::add, Timed),
    operation!(dkim::update, Timed),
    operation!(dkim::remove, Timed),
    operation!(accounts::list, Timed),
    operation!(accounts::create, Timed),
    operation!(accounts::show, Timed),
    operation!(accounts::update, Timed),
    operation!(accounts::remove, Timed),
    operation!(passwords::set, Timed),
    operation!(passwords::list_app, Timed),
    operation!(passwords::add_app, Timed),
    operation!(passwords::remove_app, Timed),
    operation!(aliases::list, Timed),
    operation!(aliases::create, Timed),
    operation!(aliases::remove, Timed),
    operation!(forwardings::list, Timed),
    operation!(forwardings::show, Timed),
    operation!(forwardings::set, Timed),
    operation!(forwardings::remove, Timed),
    operation!(lists::list, Timed),
    operation!(lists::show, Timed),
    operation!(lists::put, Timed),
    operation!(lists::remove, Timed),
    operation!(lists::add_member, Timed),
    operation!(lists::remove_member, Timed),
    operation!(grants::list, Timed),
    operation!(grants::add, Timed),
    operation!(grants::remove, Timed),
    operation!(nodes::list, Timed),
    operation!(nodes::update, Timed),
    operation!(nodes::lead, Timed),
    operation!(nodes::add_token, Timed),
    operation!(placements::list, Timed),
    operation!(placements::create, Timed),
    operation!(placements::update, Timed),
    operation!(placements::check::check, Untimed),
    operation!(placements::shards::list, Timed),
    operation!(placements::rules::set, Timed),
    operation!(moves::list, Timed),
    operation!(moves::request::create, Untimed),
    operation!(moves::show, Timed),
    operation!(moves::cancel, Timed),
    operation!(enrolment::list, Timed),
    operation!(enrolment::revoke, Timed),
    operation!(sources::list, Untimed),
    operation!(sources::show, Untimed),
    operation!(sources::create, Untimed),
    operation!(sources::update, Untimed),
    operation!(sources::remove, Untimed),
    operation!(sources::operations::test, Untimed),
    operation!(sources::operations::dry_run, Untimed),
    operation!(sources::operations::sync, Untimed),
    operation!(sources::links::set, Untimed),
    operation!(sources::links::remove, Untimed),
    operation!(sources::publication::preview, Untimed),
    operation!(sources::publication::start, Untimed),
    operation!(sources::publication::stop, Untimed),
    operation!(contacts::list, Timed),
    operation!(contacts::add, Timed),
    operation!(contacts::remove, Timed),
    operation!(contacts::details::update, Timed),
    operation!(contacts::books::list_books, Timed),
    operation!(contacts::books::list_cards, Timed),
    operation!(contacts::books::add_cards, Timed),
    operation!(relays::list, Timed),
    operation!(relays::put, Timed),
    operation!(relays::remove, Timed),
    operation!(policies::list, Timed),
    operation!(policies::show, Timed),
    operation!(policies::set, Timed),
    operation!(explain::show, Timed),
    operation!(mailboxes::list, Timed),
    operation!(mailboxes::create, Timed),
    operation!(mailboxes::rename, Timed).with_wildcard(),
    operation!(mailboxes::remove, Timed).with_wildcard(),
    operation!(mailboxes::subscribe, Timed).with_wildcard(),
    operation!(mailboxes::unsubscribe, Timed).with_wildcard(),
    operation!(messages::list, Untimed),
    operation!(messages::import, Untimed),
    operation!(messages::export, Untimed),
    operation!(messages::update, Untimed),
    operation!(deleted::list, Timed),
    operation!(deleted::recover, Timed),
    operation!(deleted::purge, Timed),
    operation!(deleted::removed::list, Timed),
    operation!(deleted::removed::recover, Timed),
    operation!(deleted::removed::purge, Untimed),
    operation!(held::list, Timed),
    operation!(held::release, Timed),
    operation!(held::discard, Timed),
    operation!(quarantine::records, Timed),
    operation!(quarantine::list, Timed),
    operation!(quarantine::show, Timed),
    operation!(quarantine::release, Timed),
    operation!(quarantine::remove, Timed),
    operation!(bans::list, Timed),
    operation!(bans::add, Timed),
    operation!(bans::remove, Timed),
    operation!(compromise::secure, Timed),
    operation!(compromise::release, Timed),
    operation!(queue::list, WholeQueue),
    operation!(queue::show, Timed),
    operation!(queue::operate, WholeQueue),
    operation!(queue::trace, Timed),
    operation!(deliveries::list, Timed),
    operation!(tls_reports::list, Timed),
    operation!(tls_reports::send, Timed),
    operation!(backup::show, Timed),
    operation!(backup::run, Timed),
    operation!(backup::resume, Timed),
    operation!(scrub::show, Untimed),
    operation!(scrub::start, Untimed),
    operation!(node::status, Timed),
    operation!(node::healthz, Public),
    operation!(probes::livez, Public),
    operation!(node::readyz, Public),
    operation!(node::metrics, Public),
];

/// Builds the router of all [`OPERATIONS`].
pub(crate) fn router(api: Api) -> Router {
    // The guard also covers unknown paths. It does not cover a wrong method for a known path: `no_method` replaces that
    // response together with its layers, and says no more than the public description.
    let v1 = below_v1(OPERATIONS)
        .fallback(error::no_route)
        .layer(middleware::from_fn_with_state(api.clone(), guard::operators_only));
    public(OPERATIONS)
        .nest("/v1", v1)
        .route("/openapi.json", get(description::show))
        .fallback(error::no_route)
        .method_not_allowed_fallback(error::no_method)
        .with_state(api)
}

/// The operations that need the token, with paths relative to `/v1`.
///
/// # Panics
/// If one of them is described at another path. Like a conflict of routes, this fails every test of the API.
fn below_v1(operations: &[Operation]) -> Router<Api> {
    let guarded = operations.iter().filter(|operation| operation.class != Class::Public);
    guarded.flat_map(Operation::routes).fold(Router::new(), |router, (path, handler)| {
        assert!(path.starts_with("/v1/"), "{path} needs the token, so it must be below /v1");
        router.route(&path["/v1".len()..], handler)
    })
}

/// The operations that need no token.
///
/// # Panics
/// If one of them is below `/v1`, where the description requires the token.
fn public(operations: &[Operation]) -> Router<Api> {
    let public = operations.iter().filter(|operation| operation.class == Class::Public);
    public.flat_map(Operation::routes).fold(Router::new(), |router, (path, handler)| {
        assert!(!path.starts_with("/v1/"), "{path} is below /v1, so it must not be public");
        router.route(&path, handler)
    })
}
