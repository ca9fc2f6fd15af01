//! A client that writes a message and the line end after it separately is not delayed by the server's system.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use securanet_gateway::listener::{connection::Stream, line::LineStream};

const MESSAGES: u32 = 40;
const MESSAGE_BYTES: usize = 1000;
/// Delay of an acknowledgement by Linux.
const DELAY: Duration = Duration::from_millis(40);

/// Sends messages and waits for the reply to each; returns the time that it took.
fn client(server: SocketAddr) -> Duration {
    let mut stream = BufReader::new(TcpStream::connect(server).unwrap());
    let begun = Instant::now();
    let mut reply = String::new();
    for _ in 0..MESSAGES {
        stream.get_mut().write_all(&[b'x'; MESSAGE_BYTES]).unwrap();
        stream.get_mut().write_all(b"\r\n").unwrap();
        stream.read_line(&mut reply).unwrap();
    }
    assert_eq!(reply, "ok\r\n".repeat(MESSAGES as usize));
    begun.elapsed()
}

#[tokio::test]
async fn message_and_line_end_in_two_writes_are_read_without_delay() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let client = tokio::task::spawn_blocking(move || client(address));
    let mut stream = LineStream::new(Stream::from_tcp(listener.accept().await.unwrap().0));
    for _ in 0..MESSAGES {
        stream.read_exact(MESSAGE_BYTES, Duration::from_secs(60)).await.unwrap();
        stream.line(100, Duration::from_secs(60)).await.unwrap();
        stream.send(b"ok\r\n").await.unwrap();
    }
    let elapsed = client.await.unwrap();
    assert!(elapsed < DELAY * MESSAGES / 2, "{elapsed:?} for {MESSAGES} messages");
}
