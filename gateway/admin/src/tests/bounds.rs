//! Limits on the resources that a client of the admin port can use: memory for bodies, and connections.

use securanet_gateway::listener::connection::DrainHandle;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
};

use super::*;
use crate::serve;

#[tokio::test]
async fn queue_operation_with_a_large_body_is_refused() {
    let api = api(FakeStore::new());
    let (status, _) = api.raw(Method::POST, "/v1/queue", " ".repeat(100 * 1024)).await;
    assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);
}

/// Requests `/healthz` over a connection that stays open. Returns the beginning of the response; empty if it was
/// closed.
async fn probe(stream: &mut TcpStream) -> String {
    let mut start = vec![0; 15];
    let asked = stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await;
    match asked {
        Ok(()) if stream.read_exact(&mut start).await.is_ok() => String::from_utf8(start).unwrap(),
        _ => String::new(),
    }
}

#[tokio::test]
async fn connections_of_one_address_are_limited() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (drain, shutdown) = DrainHandle::new();
    let server = tokio::spawn(serve(listener, api(FakeStore::new()).router, shutdown));
    let mut held = Vec::new();
    for _ in 0..300 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        if probe(&mut stream).await.is_empty() {
            break;
        }
        held.push(stream);
    }
    assert_eq!(held.len(), 128);
    let other = TcpSocket::new_v4().unwrap();
    other.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut other = other.connect(address).await.unwrap();
    assert_eq!(probe(&mut other).await, "HTTP/1.1 200 OK");
    drop((held, other));
    drain.begin();
    server.await.unwrap().unwrap();
}
