//! Checks whether the published DNS records of a domain let other servers authenticate its mail.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use anyhow::{Context, anyhow};
use ipnet::IpNet;
use securanet_admin::GatewayProfile;
use securanet_delivery::dns::Dns;
use securanet_inspection::{
    Resolver, Temporary,
    sender::{self, Finding},
    spf::{self, Verdict},
};

use super::gateway_profile::is_public;
use crate::config::egress;

/// Each address of a network with at most so many host bits is checked: 16 addresses, the size of a NAT gateway's pool.
const HOST_BITS_MAX: u8 = 4;
/// RFC 7208 4.6.4: a receiver reads the record of the domain and at most ten others.
const RECORDS_MAX: usize = 11;

/// A DKIM key that is not retired, with the name and the text of its record.
pub(crate) struct PublishedKey {
    pub(crate) selector: String,
    pub(crate) name: String,
    pub(crate) record: String,
    pub(crate) is_active: bool,
}

/// The senders from which other servers get our mail.
#[derive(Clone, Debug, Default)]
pub(crate) struct Egress {
    /// Addresses and networks.
    pub(crate) networks: BTreeSet<IpNet>,
    /// The SPF records of smarthosts.
    pub(crate) includes: BTreeSet<String>,
    /// The route to a smarthost whose addresses are not configured.
    pub(crate) unknown_route: Option<String>,
    /// The name in EHLO.
    pub(crate) helo: String,
}

impl Egress {
    /// As the settings of a gateway state it.
    pub(crate) fn configured(profile: &GatewayProfile) -> anyhow::Result<Self> {
        let networks = profile.egress_addresses.iter().map(|text| egress::network(text));
        let includes = profile.egress_spf_includes.iter().map(|text| egress::include(text));
        let is_unset = profile.egress_addresses.is_empty() && profile.egress_spf_includes.is_empty();
        Ok(Self {
            networks: networks.collect::<Result<_, _>>().map_err(|problem| anyhow!(problem))?,
            includes: includes.collect::<Result<_, _>>().map_err(|problem| anyhow!(problem))?,
            unknown_route: profile.smarthost_route.clone().filter(|_| is_unset),
            helo: profile.helo_name.clone(),
        })
    }

    /// A warning if a sender is private. That is right only for mail that stays within the organisation.
    pub(crate) fn private_warning(&self) -> Option<String> {
        let address = self.networks.iter().map(IpNet::addr).find(|address| !is_public(address))?;
        Some(format!(
            "{address} is a private address, which servers on the Internet do not see: set delivery.egress_addresses to the \
             public ones"
        ))
    }
}

/// Whether the gateway delivers mail itself, from addresses that are not configured.
pub(crate) fn needs_assumption(profile: &GatewayProfile) -> bool {
    profile.egress_addresses.is_empty() && profile.smarthost_route.is_none()
}

/// The addresses from which the gateways send if there is no NAT.
pub(crate) async fn assumed_addresses(profile: &GatewayProfile, dns: &Dns) -> anyhow::Result<BTreeSet<IpAddr>> {
    let mut addresses: BTreeSet<_> = profile.source_addresses.iter().copied().collect();
    for name in &profile.names {
        let remedy = || format!("no address of {name}; publish one, set delivery.egress_addresses, or give --address");
        addresses.extend(dns.addresses(name.as_str()).await.with_context(remedy)?);
    }
    Ok(addresses)
}

/// Whether a network has too many addresses to check each.
pub(crate) fn is_large(network: &IpNet) -> bool {
    network.max_prefix_len() - network.prefix_len() > HOST_BITS_MAX
}

/// Each requirement with its result.
pub(crate) async fn findings(
    dns: &impl Resolver,
    domain: &str,
    keys: &[PublishedKey],
    egress: &Egress,
) -> Vec<(String, Finding)> {
    let mut findings = Vec::new();
    for network in &egress.networks {
        for address in checked_addresses(network) {
            findings.push((format!("SPF {address}"), sender::spf(dns, domain, (address, &egress.helo)).await));
            if !is_large(network) {
                findings.push((format!("PTR {address}"), sender::reverse(dns, address).await));
            }
        }
    }
    for name in &egress.includes {
        let finding = match include(dns, domain, name).await.unwrap_or(Finding::NotChecked) {
            Finding::Met => validity(dns, domain, &egress.helo).await,
            other => other,
        };
        findings.push((format!("SPF include:{name}"), finding));
    }
    if let Some(route) = &egress.unknown_route {
        let problem = format!(
            "mail leaves through the smarthost of the route {route}, whose addresses are unknown: set \
             delivery.egress_spf_includes or delivery.egress_addresses"
        );
        findings.push(("SPF".to_owned(), Finding::Problem(problem)));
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

/// All addresses of a small network; the first and the last of a large one.
fn checked_addresses(network: &IpNet) -> Vec<IpAddr> {
    if is_large(network) {
        return vec![network.network(), network.broadcast()];
    }
    network.subnets(network.max_prefix_len()).into_iter().flatten().map(|single| single.addr()).collect()
}

/// Whether the SPF record of a domain includes that of a smarthost, directly or through other records.
async fn include(dns: &impl Resolver, domain: &str, wanted: &str) -> Result<Finding, Temporary> {
    let mut names = vec![domain.to_owned()];
    for at in 0..RECORDS_MAX {
        let Some(name) = names.get(at) else { break };
        let texts = dns.text_records(name).await?;
        let texts = texts.iter().map(|text| String::from_utf8_lossy(text).to_ascii_lowercase());
        let records: Vec<_> = texts.filter(|text| text.split(' ').next() == Some("v=spf1")).collect();
        let [record] = records.as_slice() else {
            return Ok(Finding::Problem(format!("{name} has {} SPF records instead of one", records.len())));
        };
        if name == wanted {
            return Ok(Finding::Met);
        }
        names.extend(permitted_records(record));
    }
    Ok(Finding::Problem(format!("add include:{wanted} to the SPF record, before \"all\" and within ten lookups")))
}

/// Whether receivers can evaluate the SPF record of a domain. An address that no record permits reaches each of its terms.
async fn validity(dns: &impl Resolver, domain: &str, helo: &str) -> Finding {
    let client = spf::Client { address: IpAddr::V4(Ipv4Addr::BROADCAST), helo, local: "", domain };
    let verdict = spf::Check::new(dns, client).run().await.verdict;
    match verdict {
        Verdict::PermError => Finding::Problem("the SPF record is invalid, or needs more than 10 lookups".to_owned()),
        Verdict::TempError | Verdict::None | Verdict::Policy => Finding::NotChecked,
        Verdict::Pass | Verdict::Fail | Verdict::SoftFail | Verdict::Neutral => Finding::Met,
    }
}

/// The names of the records whose senders an SPF record permits. Terms after `all` have no effect, and neither has
/// `redirect` in a record with `all` (RFC 7208 5.1).
fn permitted_records(record: &str) -> Vec<String> {
    let is_all = |term: &&str| term.trim_start_matches(['+', '-', '~', '?']) == "all";
    let terms = || record.split(' ');
    let effective = terms().take_while(|term| !is_all(term));
    let included = effective.filter_map(|term| term.trim_start_matches('+').strip_prefix("include:"));
    let has_all = terms().any(|term| is_all(&term));
    let redirect = terms().find_map(|term| term.strip_prefix("redirect=")).filter(|_| !has_all);
    // A name with macros depends on the message.
    let names = included.chain(redirect).filter(|name| !name.contains('%'));
    names.map(|name| name.trim_end_matches('.').to_owned()).collect()
}

#[cfg(test)]
mod tests;
