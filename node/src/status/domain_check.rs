//! Checks whether the published DNS records of a domain let other servers authenticate its mail.

use std::{collections::BTreeSet, net::IpAddr};

use anyhow::Context;
use securanet_delivery::dns::Dns;
use securanet_gateway::model::DomainName;
use securanet_inspection::sender::{self, Finding};

/// A DKIM key that is not retired, with the name and the text of its record.
pub(crate) struct PublishedKey {
    pub(crate) selector: String,
    pub(crate) name: String,
    pub(crate) record: String,
    pub(crate) is_active: bool,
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
    domain: &str,
    keys: &[PublishedKey],
    addresses: &BTreeSet<IpAddr>,
    helo: &str,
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
