//! CardDAV (RFC 6352) with collection synchronisation (RFC 6578), as a service of the HTTPS listener.
//!
//! WebDAV and its XML stay in this crate. [`path`] lists the resources. Reads use the gateway's copy of a book after one
//! query to the store; conditions of changes are checked by the store, in the order of its log. There are no locks, and
//! no COPY or MOVE.

mod cards;
mod collections;
mod filter;
pub mod fuzz;
mod habits;
mod multistatus;
mod path;
mod properties;
mod refusal;
mod reports;
mod session;
mod sync;
#[cfg(test)]
mod tests;
mod xml;

use std::sync::Arc;

use securanet_gateway::{contacts::AddressBooks, model::contacts::CARD_BYTES_MAX, store::BoxFuture};
use securanet_web::{Method, Request, Response, Route, Service, StatusCode, header};

use self::{habits::Program, path::Resource, refusal::Refusal, session::Session};

/// A multiget of all cards of an account.
const XML_BYTES_MAX: usize = 4 * 1024 * 1024;
const METHODS: &str = "OPTIONS, GET, HEAD, PUT, DELETE, PROPFIND, PROPPATCH, MKCOL, REPORT";
const WELL_KNOWN: &str = "/.well-known/carddav";

/// The service.
pub struct Dav {
    books: Arc<AddressBooks>,
}

impl Dav {
    /// The service for these books.
    #[must_use]
    pub const fn new(books: Arc<AddressBooks>) -> Self {
        Self { books }
    }

    async fn answer(&self, request: &Request) -> Result<Response, Refusal> {
        let Some(login) = &request.login else {
            // RFC 6764 5; with 301, many clients would repeat a PROPFIND as GET.
            return Ok(Response::empty(StatusCode::TEMPORARY_REDIRECT).with(header::LOCATION, path::ROOT));
        };
        let program = Program::of(request.header("user-agent").unwrap_or_default());
        let session = Session { books: self.books.clone(), account: login.account.clone(), program };
        let resource = session.resource(request.uri.path()).ok_or(Refusal::NotFound)?;
        match (request.method.as_str(), &resource) {
            ("OPTIONS", _) => Ok(Response::empty(StatusCode::OK)
                .with(header::HeaderName::from_static("dav"), "1, 3, addressbook, extended-mkcol, sync-collection")
                .with(header::ALLOW, METHODS)),
            ("PROPFIND", _) => properties::find(session, resource, request).await,
            ("PROPPATCH", _) => collections::patch(&session, &resource, request).await,
            ("REPORT", Resource::Book(book)) => reports::of_book(session, book, request).await,
            ("REPORT", Resource::Card(book, name)) => reports::of_card(session, book, name, request).await,
            ("REPORT", _) => Err(Refusal::dav("supported-report")),
            ("MKCOL", Resource::Book(book)) => collections::create(&session, book, request).await,
            ("DELETE", Resource::Book(book)) => collections::delete(&session, book).await,
            ("GET" | "HEAD", Resource::Card(book, name)) => cards::get(&session, book, name, request).await,
            ("GET" | "HEAD", _) => {
                session.check_exists(&resource).await?;
                Ok(Response::text(
                    StatusCode::OK,
                    "This is a CardDAV server. Enter this address in your contacts program.",
                ))
            }
            ("PUT", Resource::Card(book, name)) => cards::put(&session, book, name, request).await,
            ("DELETE", Resource::Card(book, name)) => cards::delete(&session, book, name, request).await,
            ("MKCOL", _) => Err(Refusal::carddav("addressbook-collection-location-ok")),
            _ => Ok(Response::empty(StatusCode::METHOD_NOT_ALLOWED).with(header::ALLOW, METHODS)),
        }
    }
}

impl Service for Dav {
    fn name(&self) -> &'static str {
        "carddav"
    }

    fn route(&self, method: &Method, path: &str) -> Option<Route> {
        // Clients that know only the host begin at its root.
        let is_dav = path == "/dav"
            || path.starts_with(path::ROOT)
            || (path == "/" && ["PROPFIND", "OPTIONS"].contains(&method.as_str()));
        match method {
            _ if path.trim_end_matches('/') == WELL_KNOWN => {
                Some(Route { needs_login: false, body_bytes_max: 16 * 1024 })
            }
            _ if !is_dav => None,
            &Method::PUT => Some(Route { needs_login: true, body_bytes_max: CARD_BYTES_MAX }),
            _ => Some(Route { needs_login: true, body_bytes_max: XML_BYTES_MAX }),
        }
    }

    fn respond(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move { self.answer(&request).await.unwrap_or_else(Refusal::into_response) })
    }

    fn too_large(&self, method: &Method, body_bytes_max: usize) -> Response {
        match method {
            &Method::PUT => Refusal::carddav("max-resource-size").into_response(),
            _ => Response::text(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the request is larger than {body_bytes_max} bytes"),
            ),
        }
    }
}
