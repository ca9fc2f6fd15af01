//! Access control, request timeout and change log of the API.
//!
//! `securanet_admin_unauthorized_total` counts requests with a wrong token or none, `securanet_admin_misdirected_total`
//! requests for a host name that is not served ([`Hosts`](crate::Hosts)).

use std::net::SocketAddr;

use axum::{
    extract::{Request, State},
    http::{Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};

use crate::{Api, ApiError, REQUEST_TIMEOUT};

/// Remote address of a request's connection; the server adds it to each request.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// Local address of a request's connection; the server adds it to each request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Local(pub(crate) SocketAddr);

/// Accepts requests from this machine that have the token, and logs changes.
pub(crate) async fn operators_only(State(api): State<Api>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<Peer>().map(|peer| peer.0);
    if !peer.is_some_and(|peer| peer.ip().to_canonical().is_loopback()) {
        return not_local().into_response();
    }
    let local = request.extensions().get::<Local>().map(|local| local.0);
    if let Some(host) = api.hosts.refuse(request.uri(), request.headers(), local) {
        metrics::counter!("securanet_admin_misdirected_total").increment(1);
        return misdirected(&host).into_response();
    }
    let header = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given = header.and_then(|value| value.split_once(' '));
    let is_operator =
        given.is_some_and(|(scheme, secret)| scheme.eq_ignore_ascii_case("Bearer") && api.token.matches(secret.trim()));
    if !is_operator {
        metrics::counter!("securanet_admin_unauthorized_total").increment(1);
        return unauthorized().into_response();
    }
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let response = next.run(request).await;
    let status = response.status().as_u16();
    if method == Method::GET {
        tracing::debug!(%method, path, status, "admin request");
    } else {
        tracing::info!(%method, path, status, "admin request");
    }
    response
}

/// Responds with 504 on timeout; the operation may still complete.
pub(crate) async fn deadline(request: Request, next: Next) -> Response {
    let late = || {
        ApiError::new(StatusCode::GATEWAY_TIMEOUT, "the request timed out")
            .remedy("it may still complete: check its effect before you try again")
            .into_response()
    };
    tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| late())
}

fn not_local() -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, "the admin API accepts connections from this machine only")
        .remedy("run the command on the node, or connect through a tunnel that ends there")
}

fn misdirected(host: &str) -> ApiError {
    let error = format!("host {host:?} is not served by the admin API");
    ApiError::new(StatusCode::MISDIRECTED_REQUEST, error).remedy(
        "use localhost, the node's hostname or its listen address, or add the name to admin.hosts in the node file",
    )
}

fn unauthorized() -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "the bearer token is missing or wrong")
        .remedy("send `Authorization: Bearer TOKEN` with the content of the node's admin-token file")
}
