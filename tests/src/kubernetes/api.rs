//! Reads objects from the API server and pages from pods by plain HTTP, because tests poll them and a `kubectl` for each
//! request would take the CPU from the servers.

use std::{
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream},
    process::Stdio,
    time::Duration,
};

use anyhow::Context;
use serde_json::Value;

use crate::real_ports::program;

/// The port is free in the test's own network.
const PROXY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8001);
/// The address of a deleted pod does not respond at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts `kubectl proxy`, which ends with the Kubernetes.
pub(super) fn start_proxy() -> anyhow::Result<()> {
    let mut proxy = program("kubectl", &["proxy", "--port", &PROXY.port().to_string()]);
    Ok(proxy.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(drop)?)
}

/// The objects of a list, such as `/api/v1/pods`.
pub(super) fn items(path: &str) -> anyhow::Result<Vec<Value>> {
    let body = get(PROXY, path)?;
    let list: Value = serde_json::from_str(&body).with_context(|| format!("{path}: {body}"))?;
    list["items"].as_array().cloned().with_context(|| format!("{path}: {body}"))
}

/// The body of a response with any status. With HTTP/1.0 it is not split into chunks.
pub(super) fn get(server: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect_timeout(&server, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {server}\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.split_once("\r\n\r\n").context("the response has no body")?.1.to_owned())
}
