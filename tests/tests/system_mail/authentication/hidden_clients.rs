//! Behind source NAT, the status of a store says that SPF and DMARC cause no action.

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
    in_network(send_through_balancer);
}

fn send_through_balancer() -> anyhow::Result<()> {
    add_address(BALANCER);
    let sites = Sites::start(&Plan {
        places: vec![Place::new("a", "north", Role::Store), Place::new("g", "north", Role::Gateway)],
        accounts: vec!["ann".to_owned()],
        config: format!("[delivery.dns]\nservers = [\"127.0.0.1:{}\"]\ntimeout_seconds = 1\n", free_port()),
        ..Plan::default()
    })?;
    let status = || sites.node("a")?.cli(&["status"], "");
    ensure!(!status()?.contains("SPF"), "{}", status()?);

    let listener = sites.node("g")?.address("smtp").context("no listener")?;
    let mut smtp = Dialogue::connect_from(BALANCER, listener, Duration::from_secs(60))?;
    smtp.reply()?;
    smtp.expect("EHLO remote.example", "250")?;
    smtp.deliver("s@remote.example", &["ann"], "From: s@remote.example\r\n\r\nx\r\n")?;
    wait("the store warns", || Ok(status()?.contains("SPF and DMARC actions are off")))?;
    ensure!(status()?.contains(&format!("such as {BALANCER};")), "{}", status()?);
    Ok(())
}
