//! DNS lookups with a cache: the hosts of a destination, and the records of DANE, MTA-STS, SPF, DKIM and DMARC.
//!
//! Failures are classified, because only failures of the destination count as retries: the name does not exist, the
//! domain accepts no mail, it has no host, its servers fail, or the local resolver fails. Only the last one is a local
//! error.

mod answer;
mod cache;
mod records;
mod servers;
mod settings;
#[cfg(test)]
mod tests;

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use futures::{StreamExt, stream};
use securanet_gateway::model::DomainName;
use tokio::time::Instant;

pub use answer::{Absent, Kind, TlsaRecord, Value};
use answer::{Failure, Known, Records};
use cache::Memory;
pub use records::{address_labels, reverse_name};
use servers::Servers;
pub use settings::{DnsSettings, DnsSettingsError};

/// Maximum number of MX hosts per domain, by preference. RFC 5321 5.1 requires at least two.
pub const MAIL_HOSTS_MAX: usize = 20;
/// Maximum number of addresses per host.
pub const ADDRESSES_MAX: usize = 16;
/// Concurrent queries for one domain.
const QUESTIONS_AT_ONCE: usize = 8;

/// A DNS resolver with a cache. Cheap to clone.
#[derive(Clone)]
pub struct Dns {
    inner: Arc<Inner>,
}

struct Inner {
    servers: Servers,
    memory: Memory,
}

/// The reason for which no host of a destination is known.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DnsFailure {
    /// NXDOMAIN.
    #[error("domain {0} not found (NXDOMAIN)")]
    NoSuchDomain(String),
    /// RFC 7505.
    #[error("domain {0} does not accept mail (null MX)")]
    NullMx(String),
    /// No MX host has an address, or the domain has neither MX nor address records.
    #[error("domain {0} has no MX host with an address")]
    NoMailHost(String),
    /// The domain's DNS servers respond with SERVFAIL or not at all, or DNSSEC validation failed.
    #[error("DNS lookup of {name} failed: {why}")]
    Temporary {
        /// The queried name.
        name: String,
        /// The cause.
        why: String,
        /// DNSSEC validation failed.
        is_bogus: bool,
    },
    /// None of the configured resolvers responds: a local error.
    #[error("local DNS resolver unavailable ({0})")]
    ResolverUnavailable(String),
}

/// The mail hosts of a domain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MailHosts {
    /// Sorted by preference; equal ones in no particular order. At least one has an address. Hosts without an address
    /// are included, because they matter for the comparison with this server's own preference.
    pub hosts: Vec<MailHost>,
    /// There is no MX record, so the domain itself is the host (RFC 5321 5.1).
    pub implicit: bool,
    /// DNSSEC has validated the MX records. Without MX records, the security of the addresses applies.
    pub secure: bool,
}

/// A mail host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MailHost {
    /// Lower is preferred.
    pub preference: u16,
    /// Its name, A-labels in lower case.
    pub name: String,
    /// Its addresses.
    pub addresses: HostAddresses,
}

/// Addresses of a host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostAddresses {
    /// IPv6 and IPv4 alternating (RFC 8305 4); at most [`ADDRESSES_MAX`], or none.
    pub addresses: Vec<IpAddr>,
    /// DNSSEC has validated them.
    pub secure: bool,
    /// There are none because DNSSEC validation failed.
    pub are_bogus: bool,
    /// The name at the end of the alias chain, where TLSA records are looked up first (RFC 7672 2.2.2).
    pub canonical: String,
}

impl Dns {
    /// Creates the resolver.
    ///
    /// # Errors
    /// [`DnsSettingsError`] if there is no server or the trust anchor cannot be read.
    pub fn new(settings: &DnsSettings) -> Result<Self, DnsSettingsError> {
        let inner = Inner { servers: Servers::new(settings)?, memory: Memory::new(settings) };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// The mail hosts of a domain (RFC 5321 5.1). `fresh`: ignore cached negative answers.
    ///
    /// A host whose address lookup fails is returned without addresses, as long as another host has some.
    ///
    /// # Errors
    /// [`DnsFailure`].
    pub async fn mail_hosts(&self, domain: &DomainName, fresh: bool) -> Result<MailHosts, DnsFailure> {
        let domain = domain.as_str();
        let (exchanges, implicit, secure) = match self.ask(domain, Kind::Mx, fresh).await? {
            Ok(records) => (exchanges(domain, &records)?, false, records.secure),
            Err(Absent::NoSuchName) => return Err(DnsFailure::NoSuchDomain(domain.to_owned())),
            // The proof that there is no MX record is in the same zone as the addresses.
            Err(Absent::NoData) => (vec![(0, domain.to_owned())], true, true),
        };
        let looked_up: Vec<_> = stream::iter(exchanges)
            .map(|(preference, name)| async move {
                let addresses = self.host_addresses(&name, fresh).await;
                (preference, name, addresses)
            })
            .buffered(QUESTIONS_AT_ONCE)
            .collect()
            .await;
        let mut hosts = Vec::new();
        let mut failure = DnsFailure::NoMailHost(domain.to_owned());
        for (preference, name, addresses) in looked_up {
            let addresses = match addresses {
                Ok(addresses) => addresses,
                Err(DnsFailure::ResolverUnavailable(why)) => return Err(DnsFailure::ResolverUnavailable(why)),
                Err(error) => {
                    let are_bogus = matches!(error, DnsFailure::Temporary { is_bogus: true, .. });
                    if matches!(error, DnsFailure::Temporary { .. }) {
                        failure = error;
                    }
                    HostAddresses { addresses: Vec::new(), secure: false, are_bogus, canonical: name.clone() }
                }
            };
            hosts.push(MailHost { preference, name, addresses });
        }
        let reachable = hosts.iter().any(|host| !host.addresses.addresses.is_empty());
        if reachable { Ok(MailHosts { hosts, implicit, secure }) } else { Err(failure) }
    }

    /// The addresses of a host; an IP address is returned as it is.
    ///
    /// # Errors
    /// [`DnsFailure`]; [`DnsFailure::NoMailHost`] for a host without an address.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, DnsFailure> {
        match host.parse() {
            Ok(address) => Ok(vec![address]),
            Err(_) => self.host_addresses(host, false).await.map(|found| found.addresses),
        }
    }

    /// The DNSSEC-validated TLSA records of a host's port (RFC 7672 2.2.1); unsigned ones are ignored.
    ///
    /// # Errors
    /// [`DnsFailure::Temporary`] if validation or the lookup fails; the host must not be used then.
    pub async fn tlsa(&self, host: &str, port: u16) -> Result<Vec<TlsaRecord>, DnsFailure> {
        let known = self.ask(&format!("_{port}._tcp.{host}"), Kind::Tlsa, false).await?;
        let Ok(records) = known else { return Ok(Vec::new()) };
        let secure = records.values.iter().filter(|_| records.secure);
        Ok(secure.filter_map(|value| if let Value::Tlsa(tlsa) = value { Some(tlsa.clone()) } else { None }).collect())
    }

    /// The TXT records of a name, the strings of each concatenated; empty if there are none.
    ///
    /// # Errors
    /// [`DnsFailure::Temporary`], [`DnsFailure::ResolverUnavailable`].
    pub async fn texts(&self, name: &str) -> Result<Vec<Vec<u8>>, DnsFailure> {
        let known = self.ask(name, Kind::Txt, false).await?;
        let Ok(records) = known else { return Ok(Vec::new()) };
        let text = |value: &Value| if let Value::Text(text) = value { Some(text.clone()) } else { None };
        Ok(records.values.iter().filter_map(text).collect())
    }

    /// The hosts in the SRV records of a name (RFC 2782), in no particular order; empty if there are none.
    ///
    /// # Errors
    /// [`DnsFailure::Temporary`], [`DnsFailure::ResolverUnavailable`].
    pub async fn service_hosts(&self, name: &str) -> Result<Vec<String>, DnsFailure> {
        let Ok(records) = self.ask(name, Kind::Srv, false).await? else { return Ok(Vec::new()) };
        let host = |value: &Value| if let Value::Service(host) = value { Some(host.clone()) } else { None };
        Ok(records.values.iter().filter_map(host).filter(|host| !host.is_empty()).collect())
    }

    /// The addresses of a host name. `fresh`: ignore cached negative answers.
    ///
    /// # Errors
    /// [`DnsFailure`].
    pub async fn host_addresses(&self, host: &str, fresh: bool) -> Result<HostAddresses, DnsFailure> {
        let (six, four) = tokio::join!(self.ask(host, Kind::Aaaa, fresh), self.ask(host, Kind::A, fresh));
        let found = [&six, &four].map(|asked| asked.as_ref().ok().and_then(|known| known.as_ref().ok()).cloned());
        let [six_records, four_records] = &found;
        let there: Vec<_> = found.iter().flatten().collect();
        if let Some(first) = there.first() {
            return Ok(HostAddresses {
                addresses: in_turn(&addresses_of(six_records.as_deref()), &addresses_of(four_records.as_deref())),
                secure: there.iter().all(|records| records.secure),
                are_bogus: false,
                canonical: first.owner.clone(),
            });
        }
        // Neither lookup found an address; a single failure leaves the result unknown.
        match (six?, four?) {
            (Err(Absent::NoSuchName), _) | (_, Err(Absent::NoSuchName)) => {
                Err(DnsFailure::NoSuchDomain(host.to_owned()))
            }
            _ => Err(DnsFailure::NoMailHost(host.to_owned())),
        }
    }

    async fn ask(&self, name: &str, kind: Kind, fresh: bool) -> Result<Known, DnsFailure> {
        let name = name.to_ascii_lowercase();
        if let Some(known) = self.inner.memory.get(&name, kind, !fresh) {
            return Ok(known);
        }
        if let Some((why, is_bogus)) = self.inner.memory.failure(&name, kind).filter(|_| !fresh) {
            return Err(DnsFailure::Temporary { name, why, is_bogus });
        }
        let began = Instant::now();
        match self.inner.servers.ask(&name, kind).await {
            Ok((known, ttl)) => {
                self.inner.memory.put(&name, kind, &known, ttl);
                Ok(known)
            }
            Err(failure) => {
                let is_theirs = self.inner.servers.is_theirs(&failure, began).await;
                let is_bogus = failure == Failure::Bogus;
                let why = failure.to_string();
                if !is_theirs {
                    return Err(DnsFailure::ResolverUnavailable(why));
                }
                self.inner.memory.put_failure(&name, kind, &why, is_bogus);
                Err(DnsFailure::Temporary { name, why, is_bogus })
            }
        }
    }
}

/// The MX hosts by preference. A single empty exchange means that the domain accepts no mail (RFC 7505 3); next to
/// others it is ignored. Invalid host names are ignored, and a repeated name keeps its best preference.
fn exchanges(domain: &str, records: &Records) -> Result<Vec<(u16, String)>, DnsFailure> {
    let mut all: Vec<(u16, String)> = records
        .values
        .iter()
        .filter_map(
            |value| if let Value::Mx(preference, host) = value { Some((*preference, host.clone())) } else { None },
        )
        .collect();
    if all.iter().all(|(_, host)| host.is_empty()) {
        return Err(DnsFailure::NullMx(domain.to_owned()));
    }
    all.retain(|(_, host)| DomainName::parse(host).is_ok());
    all.sort();
    let mut seen = HashSet::new();
    all.retain(|(_, host)| seen.insert(host.clone()));
    all.truncate(MAIL_HOSTS_MAX);
    Ok(all)
}

fn addresses_of(records: Option<&Records>) -> Vec<IpAddr> {
    let values = records.map(|records| records.values.as_slice()).unwrap_or_default();
    values.iter().filter_map(|value| if let Value::Address(address) = value { Some(*address) } else { None }).collect()
}

/// Alternates IPv6 and IPv4 addresses, IPv6 first (RFC 8305 4).
fn in_turn(six: &[IpAddr], four: &[IpAddr]) -> Vec<IpAddr> {
    let turns = (0..six.len().max(four.len())).flat_map(|at| [six.get(at), four.get(at)]);
    turns.flatten().copied().take(ADDRESSES_MAX).collect()
}
