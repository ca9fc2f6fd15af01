//! The router serves what `/openapi.json` describes and nothing else, each operation with its limits.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use axum::{
    body::Body,
    http::{Request, StatusCode, header},
    response::Response,
};
use securanet_gateway::{
    model::{GroupId, ReplicaId, StoreError},
    store::BoxFuture,
};
use securanet_test_store::TestStore;
use tower::ServiceExt;

use super::*;
use crate::{Node, NodeStatus, Peer, ScrubReport, Token};

const SECRET: &str = "correct-horse-battery";

/// The node of requests that are refused before their handler runs.
struct Unreached;

impl Node for Unreached {
    fn status(&self) -> BoxFuture<'_, Result<NodeStatus, String>> {
        unreachable!()
    }

    fn ready(&self) -> Result<(), String> {
        unreachable!()
    }

    fn scrub(&self) -> BoxFuture<'_, Result<ScrubReport, String>> {
        unreachable!()
    }

    fn metrics(&self) -> String {
        unreachable!()
    }

    fn routes(&self) -> Option<Vec<String>> {
        unreachable!()
    }

    fn votes_of(&self, _: ReplicaId) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        unreachable!()
    }

    fn hand_over(&self, _: GroupId, _: ReplicaId) -> BoxFuture<'_, Result<(), StoreError>> {
        unreachable!()
    }
}

fn api() -> Router {
    crate::router(Arc::new(TestStore::new()).client(), Arc::new(Unreached), Token::new(SECRET).unwrap())
}

/// Sends a request as an operator.
async fn send(api: &Router, method: &str, path: &str, body: String) -> Response {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::AUTHORIZATION, format!("Bearer {SECRET}"))
        .header(header::CONTENT_TYPE, "application/json")
        .extension(Peer(SocketAddr::from((Ipv4Addr::LOCALHOST, 40_000))));
    api.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap()
}

#[test]
fn each_row_is_one_described_operation() {
    let mut described = description::description();
    let count = described.paths.paths.values_mut().flat_map(description::operations).count();
    assert_eq!(count, OPERATIONS.len());
}

#[test]
fn served_paths_are_the_described_paths() {
    let served: BTreeSet<_> =
        OPERATIONS.iter().flat_map(Operation::routes).map(|(path, _)| path.replace("{*", "{")).collect();
    assert_eq!(served, description::description().paths.paths.into_keys().collect());
}

#[test]
fn only_probes_and_metrics_are_public() {
    let public = OPERATIONS.iter().filter(|operation| operation.class == Class::Public);
    let paths: Vec<_> = public.flat_map(Operation::routes).map(|(path, _)| path).collect();
    assert_eq!(paths, ["/healthz", "/livez", "/readyz", "/metrics"]);
}

#[test]
#[should_panic(expected = "/v1/status is below /v1, so it must not be public")]
fn public_operation_below_v1_is_refused() {
    drop(public(&[operation!(node::status, Public)]));
}

#[test]
#[should_panic(expected = "/metrics needs the token, so it must be below /v1")]
fn guarded_operation_outside_v1_is_refused() {
    drop(below_v1(&[operation!(node::metrics, Timed)]));
}

#[tokio::test]
async fn undescribed_method_is_not_served() {
    let api = api();
    let described = serde_json::to_value(description::description()).unwrap();
    for (template, item) in described["paths"].as_object().unwrap() {
        let mut methods: BTreeSet<_> = item.as_object().unwrap().keys().map(|key| key.to_uppercase()).collect();
        if methods.contains("GET") {
            methods.insert("HEAD".to_owned());
        }
        let path = template.replace(['{', '}'], "");
        let all = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"];
        for method in all.into_iter().filter(|method| !methods.contains(*method)) {
            let response = send(&api, method, &path, String::new()).await;
            assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED, "{method} {path}");
            let allowed = response.headers()[header::ALLOW].to_str().unwrap();
            assert_eq!(allowed.split(',').map(str::to_owned).collect::<BTreeSet<_>>(), methods, "{method} {path}");
        }
    }
}

#[tokio::test]
async fn only_mailbox_names_may_contain_slashes() {
    let api = api();
    let described = serde_json::to_value(description::description()).unwrap();
    let mut found = Vec::new();
    for template in described["paths"].as_object().unwrap().keys() {
        let longer = format!("{}/a/b/c", template.replace(['{', '}'], ""));
        if send(&api, "OPTIONS", &longer, String::new()).await.status() != StatusCode::NOT_FOUND {
            found.push(template.strip_prefix("/v1/accounts/{address}").unwrap_or(template));
        }
    }
    assert_eq!(found, ["/mailboxes", "/mailboxes/{name}", "/subscriptions/{name}"]);
}

#[tokio::test]
async fn body_is_read_up_to_the_limit_of_its_operation() {
    let api = api();
    for (path, bytes_max) in [("/v1/domains", 4 << 20), ("/v1/sources/corp", 2 << 20), ("/v1/queue", 64 << 10)] {
        assert_eq!(send(&api, "POST", path, " ".repeat(bytes_max)).await.status(), StatusCode::BAD_REQUEST, "{path}");
        let status = send(&api, "POST", path, " ".repeat(bytes_max + 1)).await.status();
        assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE, "{path}");
    }
}
