//! `securanet domain check`: whether the published DNS records of a domain let other servers authenticate its mail.

use std::net::IpAddr;

use anyhow::{Context, ensure};
use ipnet::IpNet;
use securanet_delivery::dns::Dns;
use securanet_inspection::sender::Finding;

use super::gateway;
use crate::{
    api::{AdminApi, escape},
    config::Config,
    status::domain_check::{Egress, PublishedKey, assumed_addresses, findings, is_large, needs_assumption},
    terminal::text,
};

pub(crate) async fn run(api: &AdminApi, config: &Config, name: &str, given: Vec<IpAddr>) -> anyhow::Result<()> {
    let domain = text(&api.get(&format!("/v1/domains/{}", escape(name))).await?["name"]);
    let keys = api.rows(&format!("/v1/domains/{}/dkim", escape(&domain))).await?;
    let dns = Dns::new(&config.delivery.dns).context("delivery.dns")?;
    let egress = egress(api, config, &dns, given).await?;
    let keys = keys.iter().filter(|key| key["state"] != "retired").map(|key| PublishedKey {
        selector: text(&key["selector"]),
        name: text(&key["record_name"]),
        record: text(&key["record_value"]),
        is_active: key["state"] == "active",
    });
    let findings = findings(&dns, &domain, &keys.collect::<Vec<_>>(), &egress).await;
    for (subject, finding) in &findings {
        match finding {
            Finding::Met => println!("ok           {subject}"),
            Finding::Problem(problem) => println!("problem      {subject}: {problem}"),
            Finding::NotChecked => println!("not checked  {subject}: a DNS lookup failed"),
        }
    }
    let failed = findings.iter().filter(|(_, finding)| *finding != Finding::Met).count();
    ensure!(
        failed == 0,
        "{failed} of {} checks did not pass; `securanet domain dns {domain}` prints the records",
        findings.len()
    );
    Ok(())
}

/// The senders to check. Notes about what is assumed or left out go to standard error.
async fn egress(api: &AdminApi, config: &Config, dns: &Dns, given: Vec<IpAddr>) -> anyhow::Result<Egress> {
    if !given.is_empty() {
        let networks = given.into_iter().map(IpNet::from).collect();
        return Ok(Egress { networks, helo: config.delivery.client.helo_name.clone(), ..Egress::default() });
    }
    let gateway = gateway::profile(api, config).await?;
    let mut egress = Egress::configured(&gateway)?;
    if needs_assumption(&gateway) {
        egress.networks.extend(assumed_addresses(&gateway, dns).await?.into_iter().map(IpNet::from));
        eprintln!("checking the gateways' own addresses; if mail leaves from others, set delivery.egress_addresses");
    }
    if let Some(warning) = egress.private_warning() {
        eprintln!("warning: {warning}");
    }
    for network in egress.networks.iter().filter(|network| is_large(network)) {
        eprintln!("{network} is large: SPF is checked for its first and last address, PTR only with --address");
    }
    Ok(egress)
}
