//! The scripted DNS server of the resolver's tests.

#![allow(dead_code, reason = "these tests use only a part of it")]

#[path = "../../dns/src/tests/server.rs"]
pub(crate) mod server;
#[path = "../../dns/src/tests/signer.rs"]
pub(crate) mod signer;

use std::time::Duration;

use crate::dns::DnsSettings;

pub(crate) fn settings(servers: &[&server::Server]) -> DnsSettings {
    let servers = servers.iter().map(|server| server.address()).collect();
    DnsSettings { servers, timeout: Duration::from_millis(400), ..DnsSettings::default() }
}
