//! `securanet domain check`: whether the published DNS records of a domain let other servers authenticate its mail.

use std::{collections::BTreeSet, net::IpAddr, path::Path};

use anyhow::{Context, ensure};
use securanet_delivery::dns::Dns;
use securanet_gateway::model::DomainName;
use securanet_inspection::sender::{self, Finding};

use crate::{
    api::{AdminApi, escape},
    commands::text,
    config::{Config, inspection::gateway_names},
};

/// A DKIM key that is not retired, with the name and the text of its record.
pub(crate) struct PublishedKey {
    pub(crate) selector: String,
    pub(crate) name: String,
    pub(crate) record: String,
    pub(crate) is_active: bool,
}

pub(crate) async fn run(config_file: &Path, name: &str, given: Vec<IpAddr>) -> anyhow::Result<()> {
    let config = Config::load(config_file)?;
    let api = AdminApi::of_node(config_file)?;
    let domain = text(&api.get(&format!("/v1/domains/{}", escape(name))).await?["name"]);
    let keys = api.rows(&format!("/v1/domains/{}/dkim", escape(&domain))).await?;
    let dns = Dns::new(&config.delivery.dns).context("delivery.dns")?;
    let addresses =
        if given.is_empty() { addresses_of(&gateway_names(&config), &dns).await? } else { given.into_iter().collect() };
    let keys = keys.iter().filter(|key| key["state"] != "retired").map(|key| PublishedKey {
        selector: text(&key["selector"]),
        name: text(&key["record_name"]),
        record: text(&key["record_value"]),
        is_active: key["state"] == "active",
    });
    let findings =
        findings(&dns, (&domain, &keys.collect::<Vec<_>>()), (&addresses, &config.delivery.client.helo_name)).await;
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

/// The addresses of the gateways with these names.
pub(crate) async fn addresses_of(names: &[DomainName], dns: &Dns) -> anyhow::Result<BTreeSet<IpAddr>> {
    let mut addresses = BTreeSet::new();
    for name in names {
        let remedy = || format!("no address of {name}; publish one, or give --address");
        addresses.extend(dns.addresses(name.as_str()).await.with_context(remedy)?);
    }
    Ok(addresses)
}

/// Each requirement with its result.
pub(crate) async fn findings(
    dns: &Dns,
    (domain, keys): (&str, &[PublishedKey]),
    (addresses, helo): (&BTreeSet<IpAddr>, &str),
) -> Vec<(String, Finding)> {
    let mut findings = Vec::new();
    for &address in addresses {
        findings.push((format!("SPF {address}"), sender::spf(dns, domain, (address, helo)).await));
        findings.push((format!("PTR {address}"), sender::reverse(dns, address).await));
    }
    for key in keys {
        findings.push((format!("DKIM {}", key.selector), sender::dkim(dns, &key.name, &key.record).await));
    }
    if !keys.iter().any(|key| key.is_active) {
        let command = if keys.is_empty() { "add" } else { "activate" };
        findings.push((
            "DKIM".to_owned(),
            Finding::Problem(format!("mail is not signed: securanet dkim {command} {domain}")),
        ));
    }
    findings.push(("DMARC".to_owned(), sender::dmarc(dns, domain).await));
    findings
}
