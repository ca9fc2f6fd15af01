//! Access control, the API description and error responses.

use std::time::Duration;

use securanet_gateway::listener::connection::DrainHandle;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use super::*;
use crate::{description::description, serve};

/// All documented operations: method and path with example parameters.
fn operations() -> Vec<(Method, String)> {
    let documented = serde_json::to_value(description()).unwrap();
    let mut operations = Vec::new();
    for (path, item) in documented["paths"].as_object().unwrap() {
        for method in item.as_object().unwrap().keys().filter(|key| *key != "parameters") {
            let method = Method::from_bytes(method.to_uppercase().as_bytes()).unwrap();
            let path = path.replace("{address}", "ann@example.org").replace("{name}", "example.org");
            let path = path.replace("{kind}", "send-as").replace("{granted}", "a@b.example");
            operations.push((method, path.replace("{id}", "1").replace("{uid}", "1").replace("{key}", "login.scram")));
        }
    }
    assert!(operations.len() > 30, "the API is described");
    operations
}

fn without_token(method: Method, path: &str) -> Request<Body> {
    Request::builder().method(method).uri(path).extension(LOCAL).body(Body::empty()).unwrap()
}

#[tokio::test]
async fn request_below_v1_requires_the_token() {
    let api = api(FakeStore::new());
    for (method, path) in operations() {
        let (status, _) = api.send(without_token(method.clone(), &path)).await;
        if path.starts_with("/v1/") {
            assert_eq!(status, StatusCode::UNAUTHORIZED, "{method} {path}");
        } else {
            assert_eq!(status, StatusCode::OK, "{method} {path} is for probes and scrapes");
        }
    }
    let (status, _) = api.send(without_token(Method::GET, "/v1/nothing")).await;
    assert_eq!(status, StatusCode::UNAUTHORIZED, "paths are not disclosed without the token");
    assert_eq!(api.commands(), []);
}

#[tokio::test]
async fn similar_token_is_refused() {
    let api = api(FakeStore::new());
    let nearly = &SECRET[..SECRET.len() - 1];
    let values =
        [format!("Bearer {nearly}"), format!("Bearer {SECRET}x"), format!("Basic {SECRET}"), SECRET.to_owned()];
    for value in values {
        let mut request = without_token(Method::GET, "/v1/status");
        request.headers_mut().insert(header::AUTHORIZATION, value.parse().unwrap());
        assert_eq!(api.send(request).await.0, StatusCode::UNAUTHORIZED, "{value}");
    }
    let mut request = without_token(Method::GET, "/v1/status");
    request.headers_mut().insert(header::AUTHORIZATION, format!("bearer {SECRET}").parse().unwrap());
    assert_eq!(api.send(request).await.0, StatusCode::OK, "RFC 9110 11.1: schemes are case-insensitive");
    assert!(Token::new("too short").is_none());
}

#[tokio::test]
async fn request_below_v1_from_another_machine_is_refused() {
    let api = api(FakeStore::new());
    for (peer, expected) in [
        ("192.0.2.1:5000", StatusCode::FORBIDDEN),
        ("[2001:db8::1]:5000", StatusCode::FORBIDDEN),
        ("127.8.8.8:5000", StatusCode::OK),
        ("[::1]:5000", StatusCode::OK),
        ("[::ffff:127.0.0.1]:5000", StatusCode::OK),
    ] {
        let mut from_peer = request(Method::GET, "/v1/status", Body::empty());
        from_peer.extensions_mut().insert(Peer(peer.parse().unwrap()));
        assert_eq!(api.send(from_peer).await.0, expected, "{peer}");
        let mut probe = without_token(Method::GET, "/readyz");
        probe.extensions_mut().insert(Peer(peer.parse().unwrap()));
        assert_eq!(api.send(probe).await.0, StatusCode::OK, "{peer} probes");
    }
    let mut unknown = request(Method::GET, "/v1/status", Body::empty());
    unknown.extensions_mut().clear();
    assert_eq!(api.send(unknown).await.0, StatusCode::FORBIDDEN, "unknown peer");
}

#[tokio::test]
async fn documented_operations_exist_and_declare_the_token() {
    let api = api(FakeStore::failing(StoreError::Draining));
    for (method, path) in operations() {
        if path == "/v1/scrub" && method == Method::POST {
            continue;
        }
        let (status, _) = api.raw(method.clone(), &path, Body::empty()).await;
        assert_ne!(status, StatusCode::METHOD_NOT_ALLOWED, "{method} {path}");
        let missing = status == StatusCode::NOT_FOUND && path != "/v1/scrub";
        assert!(!missing, "{method} {path} is documented but missing");
    }
    let documented = serde_json::to_value(description()).unwrap();
    for (path, item) in documented["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let needs_token = operation["security"] == json!([{ "token": [] }]);
            assert_eq!(needs_token, path.starts_with("/v1/"), "{method} {path}");
            assert!(operation["summary"].is_string() || operation["description"].is_string(), "{method} {path}");
        }
    }
    let (status, served) = api.get("/openapi.json").await;
    assert_eq!((status, &served["paths"]), (StatusCode::OK, &documented["paths"]));
}

#[tokio::test]
async fn error_responses_describe_the_error() {
    let api = api(FakeStore::new());
    let cases = [
        (Method::GET, "/v1/nothing", "", 404),
        (Method::GET, "/nothing", "", 404),
        (Method::PUT, "/v1/domains", "{}", 405),
        (Method::DELETE, "/healthz", "", 405),
        (Method::POST, "/v1/domains", "{", 400),
        (Method::POST, "/v1/domains", r#"{"name":7}"#, 422),
        (Method::POST, "/v1/domains", r#"{"name":"a.example","colour":"red"}"#, 422),
        (Method::POST, "/v1/domains", r#"{"name":"a..b"}"#, 422),
        (Method::GET, "/v1/accounts?colour=red", "", 400),
        (Method::GET, "/v1/accounts/nobody", "", 422),
        (Method::GET, "/v1/accounts/bob@example.org", "", 404),
        (Method::DELETE, "/v1/accounts/ann@example.org/app-passwords/x", "", 400),
    ];
    for (method, path, body, expected) in cases {
        let answer = api.raw(method.clone(), path, body).await;
        let text = String::from_utf8_lossy(&answer.1).into_owned();
        let value: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{method} {path}: {text}"));
        let (status, error, _) = problem(&(answer.0, value));
        assert_eq!(status, expected, "{method} {path}: {error}");
        assert!(!error.is_empty());
    }
    assert_eq!(api.commands(), [], "no command reached the store");
}

#[tokio::test]
async fn store_errors_have_a_status_and_a_remedy() {
    let cases = [
        (StoreError::Draining, 503, true),
        (StoreError::Busy, 503, true),
        (StoreError::DiskFull { reserve_bytes: 5 }, 507, false),
        (StoreError::Damaged("x".to_owned()), 500, false),
    ];
    for (error, expected, has_remedy) in cases {
        let answer = api(FakeStore::failing(error.clone())).get("/v1/domains").await;
        let (status, _, remedy) = problem(&answer);
        assert_eq!((status, remedy.is_some()), (expected, has_remedy), "{error}");
    }
}

#[tokio::test]
async fn json_body_above_the_limit_is_refused() {
    let api = api(FakeStore::new());
    let large = format!(r#"{{"members":["{}"]}}"#, "a".repeat(5 * 1024 * 1024));
    let (status, _) = api.raw(Method::PUT, "/v1/lists/all@example.org", large).await;
    assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);
}

#[tokio::test]
async fn request_for_a_foreign_host_is_refused_before_its_token_is_checked() {
    let api = api(FakeStore::new());
    for (host, path, expected) in [
        ("localhost:8025", "/v1/status", 200),
        ("mail.example.org.", "/v1/status", 200),
        ("rebound.example", "/v1/status", 421),
        ("rebound.example", "/readyz", 200),
        ("rebound.example", "/metrics", 200),
    ] {
        let mut request = request(Method::GET, path, Body::empty());
        request.headers_mut().insert(header::HOST, host.parse().unwrap());
        assert_eq!(api.send(request).await.0.as_u16(), expected, "{host} {path}");
    }
    let mut request = without_token(Method::GET, "/v1/status");
    request.headers_mut().insert(header::HOST, "rebound.example".parse().unwrap());
    let (status, answer) = api.send(request).await;
    let (_, error, remedy) = problem(&(status, serde_json::from_slice(&answer).unwrap()));
    assert_eq!(status, StatusCode::MISDIRECTED_REQUEST);
    assert!(error.contains("rebound.example") && remedy.unwrap().contains("admin.hosts"));
}

/// Sends one request over a new connection and returns the whole response.
async fn over_tcp(address: SocketAddr, token: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let head = format!(
        "GET /v1/status HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn server_passes_the_peer_address_and_ends_on_drain() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (drain, shutdown) = DrainHandle::new();
    let server = tokio::spawn(serve(listener, api(FakeStore::new()).router, shutdown));
    assert!(over_tcp(address, SECRET).await.starts_with("HTTP/1.1 200 OK\r\n"));
    assert!(over_tcp(address, "wrong-wrong-wrong").await.starts_with("HTTP/1.1 401 "));
    let mut idle = TcpStream::connect(address).await.unwrap();
    idle.write_all(b"GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    let mut first = [0; 15];
    idle.read_exact(&mut first).await.unwrap();
    drain.begin();
    tokio::time::timeout(Duration::from_secs(5), server).await.expect("an idle connection is closed").unwrap().unwrap();
    assert!(TcpStream::connect(address).await.is_err(), "the port is closed");
}
