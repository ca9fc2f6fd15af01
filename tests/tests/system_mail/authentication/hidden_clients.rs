//! Behind source NAT or a proxy, the status of a store says that SPF and DMARC cause no action.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::{
        node::Role,
        ports::free_port,
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    real_ports::wait,
    test_network::add_address,
};

use super::world::in_network;

const BALANCER: Ipv4Addr = Ipv4Addr::new(10, 1, 2, 3);

#[test]
fn status_of_a_store_warns_of_hidden_client_addresses() {
    in_network(|| {
        add_address(BALANCER);
        send_through(BALANCER, &["remote.example"])
    });
}

#[test]
fn status_of_a_store_warns_of_a_proxy_on_loopback() {
    in_network(|| {
        send_through(Ipv4Addr::LOCALHOST, &["a.example", "b.example", "c.example", "d.example", "e.example"])
    });
}

/// Sends a message with each name in EHLO, and expects the warning.
fn send_through(proxy: Ipv4Addr, names: &[&str]) -> anyhow::Result<()> {
    let sites = Sites::start(&Plan {
        places: vec![Place::new("a", "north", Role::Store), Place::new("g", "north", Role::Gateway)],
        accounts: vec!["ann".to_owned()],
        config: format!("[delivery.dns]\nservers = [\"127.0.0.1:{}\"]\ntimeout_seconds = 1\n", free_port()),
        ..Plan::default()
    })?;
    let status = || sites.node("a")?.cli(&["status"], "");
    ensure!(!status()?.contains("SPF"), "{}", status()?);

    let listener = sites.node("g")?.address("smtp").context("no listener")?;
    for name in names {
        let mut smtp = Dialogue::connect_from(proxy, listener, Duration::from_secs(60))?;
        smtp.reply()?;
        smtp.expect(&format!("EHLO {name}"), "250")?;
        smtp.deliver("s@remote.example", &["ann"], "From: s@remote.example\r\n\r\nx\r\n")?;
    }
    wait("the store warns", || Ok(status()?.contains("SPF and DMARC actions are off")))?;
    ensure!(status()?.contains(&format!("such as {proxy};")), "{}", status()?);
    Ok(())
}
