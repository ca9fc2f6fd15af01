//! OpenAPI description of the API, served at `/openapi.json`.

use axum::Json;
use utoipa::{
    Modify, OpenApi,
    openapi::{
        self,
        security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme},
    },
};

use crate::{
    accounts, aliases, bans, compromise, contacts, deliveries, dkim, domains, enrolment, explain, forwardings, grants,
    held, lists, mailboxes, messages, node, nodes, passwords, policies, probes, quarantine, queue, relays, scrub,
    sources, tls_reports,
};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "SecuraNET Mail admin API",
        description = "Paths below /v1 require the node's bearer token and accept connections from this machine only.",
        license(name = "Apache-2.0")
    ),
    modifiers(&Bearer),
    paths(
        domains::list,
        domains::create,
        domains::show,
        domains::update,
        domains::remove,
        dkim::list,
        dkim::add,
        dkim::update,
        dkim::remove,
        accounts::list,
        accounts::create,
        accounts::show,
        accounts::update,
        accounts::remove,
        passwords::set,
        passwords::list_app,
        passwords::add_app,
        passwords::remove_app,
        aliases::list,
        aliases::create,
        aliases::remove,
        forwardings::list,
        forwardings::show,
        forwardings::set,
        forwardings::remove,
        lists::list,
        lists::show,
        lists::put,
        lists::remove,
        grants::list,
        grants::add,
        grants::remove,
        nodes::list,
        nodes::update,
        nodes::lead,
        nodes::add_token,
        enrolment::list,
        enrolment::revoke,
        sources::list,
        sources::show,
        sources::create,
        sources::update,
        sources::remove,
        sources::operations::test,
        sources::operations::dry_run,
        sources::operations::sync,
        sources::links::set,
        sources::links::remove,
        sources::publication::preview,
        sources::publication::start,
        sources::publication::stop,
        contacts::list,
        contacts::add,
        contacts::remove,
        contacts::details::update,
        contacts::books::list_books,
        contacts::books::list_cards,
        contacts::books::add_cards,
        relays::list,
        relays::put,
        relays::remove,
        policies::list,
        policies::show,
        policies::set,
        explain::show,
        mailboxes::list,
        mailboxes::create,
        mailboxes::remove,
        mailboxes::rename,
        mailboxes::subscribe,
        mailboxes::unsubscribe,
        messages::list,
        messages::import,
        messages::export,
        messages::update,
        held::list,
        held::release,
        held::discard,
        quarantine::records,
        quarantine::list,
        quarantine::show,
        quarantine::release,
        quarantine::remove,
        bans::list,
        bans::add,
        bans::remove,
        compromise::secure,
        compromise::release,
        queue::list,
        queue::show,
        queue::operate,
        queue::trace,
        deliveries::list,
        tls_reports::list,
        tls_reports::send,
        scrub::start,
        scrub::show,
        node::status,
        node::healthz,
        probes::livez,
        node::readyz,
        node::metrics,
    )
)]
struct Description;

/// Adds the bearer token requirement to all paths below `/v1`.
struct Bearer;

impl Modify for Bearer {
    fn modify(&self, openapi: &mut openapi::OpenApi) {
        let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        openapi.components.get_or_insert_default().add_security_scheme("token", scheme);
        let needed = SecurityRequirement::new("token", [""; 0]);
        for (path, item) in &mut openapi.paths.paths {
            if !path.starts_with("/v1/") {
                continue;
            }
            let operations = [&mut item.get, &mut item.post, &mut item.put, &mut item.patch, &mut item.delete];
            for operation in operations.into_iter().flatten() {
                operation.security = Some(vec![needed.clone()]);
            }
        }
    }
}

/// The OpenAPI description as a value.
pub(crate) fn description() -> openapi::OpenApi {
    Description::openapi()
}

pub(crate) async fn show() -> Json<openapi::OpenApi> {
    Json(description())
}
