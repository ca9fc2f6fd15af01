//! Checks the DNS records of one of our domains against what large providers require of senders.

use std::net::IpAddr;

use crate::{
    Resolver, Temporary, authentication,
    spf::{self, Verdict},
};

/// The result of one requirement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// It is met.
    Met,
    /// It is not met: the cause and the correction.
    Problem(String),
    /// A lookup has failed.
    NotChecked,
}

fn finding(is_met: Result<bool, Temporary>, problem: impl FnOnce() -> String) -> Finding {
    is_met.map_or(Finding::NotChecked, |is_met| if is_met { Finding::Met } else { Finding::Problem(problem()) })
}

/// Whether SPF permits an address to send for the domain.
pub async fn spf(dns: &impl Resolver, domain: &str, (address, helo): (IpAddr, &str)) -> Finding {
    Finding::Problem(match spf::Check::new(dns, spf::Client { address, helo, local: "", domain }).run().await.verdict {
        Verdict::Pass => return Finding::Met,
        Verdict::TempError => return Finding::NotChecked,
        Verdict::None => "there is no SPF record".to_owned(),
        Verdict::PermError => "the SPF record is invalid, exists twice, or needs more than 10 lookups".to_owned(),
        other => {
            let mechanism = if address.is_ipv4() { "ip4" } else { "ip6" };
            format!("the result is {}: add {mechanism}:{address} to the SPF record", other.name())
        }
    })
}

/// Whether the record at a name has the public key of `expected`, which is the text of a DKIM record.
pub async fn dkim(dns: &impl Resolver, name: &str, expected: &str) -> Finding {
    let key = |record: &str| {
        let compact: String = record.split_whitespace().collect();
        compact.split(';').find_map(|tag| tag.strip_prefix("p=").map(str::to_owned))
    };
    let Ok(texts) = dns.text_records(name).await else { return Finding::NotChecked };
    let is_published = texts.iter().any(|text| key(&String::from_utf8_lossy(text)) == key(expected));
    let problem = if texts.is_empty() { "there is no TXT record" } else { "another key is published" };
    finding(Ok(is_published), || format!("{problem} at {name}"))
}

/// Whether a DMARC record applies to the domain.
pub async fn dmarc(dns: &impl Resolver, domain: &str) -> Finding {
    finding(authentication::has_dmarc_record(dns, domain).await, || {
        format!("there is no valid record at _dmarc.{domain}")
    })
}

/// Whether an address has a PTR record whose name has the address.
pub async fn reverse(dns: &impl Resolver, address: IpAddr) -> Finding {
    let is_confirmed = spf::confirmed_names(dns, address).await.map(|names| !names.is_empty());
    finding(is_confirmed, || "no PTR record leads back to this address: ask the provider of the address".to_owned())
}
