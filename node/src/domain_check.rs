//! `securanet domain check`: whether the published DNS records of a domain let other servers authenticate its mail.

use std::{collections::BTreeSet, net::IpAddr, path::Path};

use anyhow::{Context, ensure};
use securanet_delivery::dns::Dns;
use securanet_inspection::sender::{self, Finding};
use serde_json::Value;

use crate::{
    api::{AdminApi, escape},
    commands::text,
    config::Config,
    inspection::gateway_names,
};

pub(crate) async fn run(config_file: &Path, name: &str, given: Vec<IpAddr>) -> anyhow::Result<()> {
    let (config, api) = (Config::load(config_file)?, AdminApi::of_node(config_file)?);
    let domain = text(&api.get(&format!("/v1/domains/{}", escape(name))).await?["name"]);
    let keys = api.rows(&format!("/v1/domains/{}/dkim", escape(&domain))).await?;
    let dns = Dns::new(&config.delivery.dns).context("delivery.dns")?;
    let addresses = if given.is_empty() { own_addresses(&config, &dns).await? } else { given.into_iter().collect() };
    let mut findings = Vec::new();
    for address in addresses {
        let client = (address, config.delivery.client.helo_name.as_str());
        findings.push((format!("SPF {address}"), sender::spf(&dns, &domain, client).await));
        findings.push((format!("PTR {address}"), sender::reverse(&dns, address).await));
    }
    findings.extend(dkim(&dns, &domain, &keys).await);
    findings.push(("DMARC".to_owned(), sender::dmarc(&dns, &domain).await));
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

async fn own_addresses(config: &Config, dns: &Dns) -> anyhow::Result<BTreeSet<IpAddr>> {
    let mut addresses = BTreeSet::new();
    for name in gateway_names(config) {
        let remedy = || format!("no address of {name}; publish one, or give --address");
        addresses.extend(dns.addresses(name.as_str()).await.with_context(remedy)?);
    }
    Ok(addresses)
}

async fn dkim(dns: &Dns, domain: &str, keys: &[Value]) -> Vec<(String, Finding)> {
    let mut findings = Vec::new();
    for key in keys.iter().filter(|key| key["state"] != "retired") {
        let finding = sender::dkim(dns, &text(&key["record_name"]), &text(&key["record_value"])).await;
        findings.push((format!("DKIM {}", text(&key["selector"])), finding));
    }
    if keys.iter().all(|key| key["state"] != "active") {
        let command = if findings.is_empty() { "add" } else { "activate" };
        findings.push((
            "DKIM".to_owned(),
            Finding::Problem(format!("mail is not signed: securanet dkim {command} {domain}")),
        ));
    }
    findings
}
