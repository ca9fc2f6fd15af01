//! Responses of a DNS server that has only IPv4 addresses.

use std::net::{Ipv4Addr, UdpSocket};

/// The response to a query with one question (RFC 1035 4.1). `find` gets the name without its last dot.
pub fn response(query: &[u8], find: impl Fn(&str) -> Option<Ipv4Addr>) -> Vec<u8> {
    let (mut labels, mut at) = (Vec::new(), 12);
    while let length @ 1.. = usize::from(query[at]) {
        labels.push(String::from_utf8_lossy(&query[at + 1..][..length]));
        at += 1 + length;
    }
    let found = find(&labels.join("."));
    let answer = found.filter(|_| query[at + 1..at + 3] == [0, 1]);
    // "Recursion available", with NOERROR or NXDOMAIN.
    let result = if found.is_some() { 0x80 } else { 0x83 };
    let header = [query[0], query[1], 0x81, result, 0, 1, 0, u8::from(answer.is_some()), 0, 0, 0, 0];
    let mut response = [&header, &query[12..at + 5]].concat();
    if let Some(address) = answer {
        // The name of the question, A, IN, no caching, four bytes.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(address.to_bits().to_be_bytes());
    }
    response
}

/// Starts a server that has no names; returns the lines of a node file that use it.
pub fn without_names() -> std::io::Result<String> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let lines = format!("[delivery.dns]\nservers = ['{}']\n", socket.local_addr()?);
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((size, client)) = socket.recv_from(&mut query) {
            socket.send_to(&response(&query[..size], |_| None), client).ok();
        }
    });
    Ok(lines)
}
