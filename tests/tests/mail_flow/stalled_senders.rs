//! Clients that start large messages and stop sending: they use up only their own share of the memory and delay no
//! other client.

use std::{
    net::{Ipv4Addr, SocketAddr},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    server::{Options, Server, address, must},
};

const STALLED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const HONEST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);
const CONNECTIONS: usize = 100;
const MESSAGE_BYTES: usize = 7_000_000;
/// So small that a few stalled messages use up one client's share.
const BOUNDS: &str = "[store]\nmessage_size_bytes_max = 16_777_216\ntransit_memory_bytes_max = 83_886_080\n";
/// Longer than the server waits for a client.
const PATIENCE: Duration = Duration::from_secs(300);
/// A delivery takes milliseconds, on a busy machine perhaps a second; one that waits for a stalled client would take 30
/// s.
const PROMPT: Duration = Duration::from_secs(15);

fn begin(from: Ipv4Addr, to: SocketAddr, size: &str) -> anyhow::Result<Dialogue> {
    let mut client = Dialogue::connect_from(from, to, PATIENCE)?;
    client.reply()?;
    client.expect("EHLO client.example", "250")?;
    client.expect(&format!("MAIL FROM:<s@x.example>{size}"), "250")?;
    client.expect(&format!("RCPT TO:<{}>", address("ann")), "250")?;
    Ok(client)
}

fn body(bytes: usize) -> Vec<u8> {
    [b"Subject: large\r\n\r\n".to_vec(), b"a line of some length, as mail has them\r\n".repeat(bytes / 41)].concat()
}

/// Sends a message without its end, as far as the server reads it, and then nothing until the server closes the
/// connection.
fn stall(to: SocketAddr, size: &str) -> anyhow::Result<()> {
    let mut client = begin(STALLED, to, size)?;
    client.expect("DATA", "354")?;
    client.send(&body(MESSAGE_BYTES))?;
    while !client.line()?.is_empty() {}
    Ok(())
}

fn reserved_bytes(server: &Server) -> f64 {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "40", &format!("http://{}/metrics", server.address("admin"))]);
    let metrics = must(command, "").unwrap();
    let value = metrics.lines().find_map(|line| line.strip_prefix("securanet_transit_memory_bytes "));
    value.expect("the metric").parse().unwrap()
}

#[test]
fn stalled_senders_of_one_address_do_not_delay_others() {
    let server = Server::start_with(Options { config: BOUNDS.to_owned(), ..Options::default() }, &["ann"]).unwrap();
    let to = server.address("smtp");
    for number in 0..CONNECTIONS {
        let size = if number % 2 == 0 { format!(" SIZE={MESSAGE_BYTES}") } else { String::new() };
        thread::spawn(move || drop(stall(to, &size)));
    }
    let start = Instant::now();
    while reserved_bytes(&server) < 35_000_000.0 {
        assert!(start.elapsed() < Duration::from_secs(40), "the stalled messages hold {}", reserved_bytes(&server));
        thread::sleep(Duration::from_millis(200));
    }
    for (number, bytes) in [1000, 1000, MESSAGE_BYTES, 1000, 200_000].into_iter().enumerate() {
        let started = Instant::now();
        let mut client = begin(HONEST, to, &format!(" SIZE={bytes}")).unwrap();
        client.expect("DATA", "354").unwrap();
        client.send(&body(bytes)).unwrap();
        client.expect(".", "250").unwrap();
        assert!(started.elapsed() < PROMPT, "message {number} of {bytes} bytes took {:?}", started.elapsed());
    }
}
