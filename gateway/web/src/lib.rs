//! The HTTPS listener for clients: limits, logins, and routing by path to the services that share it.
//!
//! A service gets a complete request, with a login if it wants one. Requests are counted, and not logged: their paths and
//! queries contain addresses. The admin API has a port of its own.

mod basic;
pub mod fuzz;
mod message;
pub mod metric;
mod server;
pub mod setup;
#[cfg(test)]
mod tests;
pub mod unsubscribe;
pub mod xml;

pub use hyper::{HeaderMap, Method, StatusCode, header};
use securanet_gateway::store::BoxFuture;

pub use self::{
    message::{Request, Response, escape},
    server::Web,
};

/// What a service requires of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    /// Whether the client must log in (RFC 7617).
    pub needs_login: bool,
    /// Size of the body; a larger one is not read.
    pub body_bytes_max: usize,
}

/// A service on the listener.
pub trait Service: Send + Sync + 'static {
    /// Its name in metrics.
    fn name(&self) -> &'static str;

    /// `None` if the request is not for this service.
    fn route(&self, method: &Method, path: &str) -> Option<Route>;

    /// The response to a request.
    fn respond(&self, request: Request) -> BoxFuture<'_, Response>;

    /// The response to a request whose body is too large.
    fn too_large(&self, _method: &Method, body_bytes_max: usize) -> Response {
        Response::text(StatusCode::PAYLOAD_TOO_LARGE, format!("the request is larger than {body_bytes_max} bytes"))
    }
}
