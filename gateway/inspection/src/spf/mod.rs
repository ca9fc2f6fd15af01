//! SPF (RFC 7208): whether a client may send mail for a domain.

mod macros;
mod record;

use std::net::IpAddr;

use futures::future::BoxFuture;
use ipnet::IpNet;
use securanet_dns::{Kind, Value, address_labels, reverse_name};

use self::{
    macros::MacroString,
    record::{Mechanism, Prefixes, Record},
};
pub use crate::results::Verdict;
use crate::{Resolver, Temporary};

/// Limits of 4.6.4: terms that need DNS, their lookups without records, and hosts of one `mx` or `ptr`.
const TERMS_MAX: usize = 10;
const VOID_LOOKUPS_MAX: usize = 2;
const HOSTS_MAX: usize = 10;
const NAME_BYTES_MAX: usize = 253;

/// The client, and the sender that it names.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// Its address.
    pub address: IpAddr,
    /// Its name in EHLO.
    pub helo: &'a str,
    /// The sender's local part; may be empty.
    pub local: &'a str,
    /// The sender's domain.
    pub domain: &'a str,
}

/// The result of a check.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The result.
    pub verdict: Verdict,
    /// The `exp` modifier of the record that decided, and its domain.
    explanation: Option<(MacroString, String)>,
}

/// The result of a step, or the result that ends the check.
type Step<T> = Result<T, Verdict>;

impl From<Temporary> for Verdict {
    fn from(_: Temporary) -> Self {
        Self::TempError
    }
}

/// One check, with its counters.
pub struct Check<'a, R> {
    dns: &'a R,
    client: Client<'a>,
    terms: usize,
    void_lookups: usize,
    /// The client's validated names, once they were needed.
    names: Option<Vec<String>>,
}

impl<'a, R: Resolver> Check<'a, R> {
    /// Prepares a check.
    pub fn new(dns: &'a R, client: Client<'a>) -> Self {
        let local = if client.local.is_empty() { "postmaster" } else { client.local };
        let client = Client { address: client.address.to_canonical(), local, ..client };
        Self { dns, client, terms: 0, void_lookups: 0, names: None }
    }

    /// Runs it.
    pub async fn run(&mut self) -> Outcome {
        let domain = self.client.domain;
        let checked = self.check_host(domain.strip_suffix('.').unwrap_or(domain).to_owned()).await;
        checked.unwrap_or_else(|verdict| Outcome { verdict, explanation: None })
    }

    /// The text with which the domain explains a failure (6.2).
    pub async fn explain(&mut self, outcome: &Outcome) -> Option<String> {
        let (place, domain) = outcome.explanation.as_ref().filter(|_| outcome.verdict == Verdict::Fail)?;
        let name = self.target(Some(place), domain).await;
        let [text] = <[_; 1]>::try_from(self.dns.text_records(&name).await.ok()?).ok()?;
        Some(self.expand(&MacroString::parse(std::str::from_utf8(&text).ok()?)?, domain).await)
    }

    /// Section 4. A domain without a record is an error for `include` and `redirect`.
    fn check_host(&mut self, domain: String) -> BoxFuture<'_, Step<Outcome>> {
        Box::pin(async move {
            let missing = if self.terms == 0 { Verdict::None } else { Verdict::PermError };
            let record = self.record(&domain).await?.ok_or(missing)?;
            for (verdict, mechanism) in &record.directives {
                if self.matches(mechanism, &domain).await? {
                    return Ok(Outcome {
                        verdict: *verdict,
                        explanation: record.explanation.map(|place| (place, domain)),
                    });
                }
            }
            let Some(redirect) = &record.redirect else {
                return Ok(Outcome { verdict: Verdict::Neutral, explanation: None });
            };
            let target = self.count_term(Some(redirect), &domain).await?;
            self.check_host(target).await
        })
    }

    async fn record(&self, domain: &str) -> Step<Option<Record>> {
        if !is_name(domain) || domain.starts_with('[') {
            return Ok(None);
        }
        let texts = self.dns.text_records(domain).await?;
        match texts.iter().filter_map(|text| record::terms_of(text)).collect::<Vec<_>>()[..] {
            [] => Ok(None),
            [terms] => Record::parse(terms).map(Some).ok_or(Verdict::PermError),
            _ => Err(Verdict::PermError),
        }
    }

    async fn matches(&mut self, mechanism: &Mechanism, domain: &str) -> Step<bool> {
        match mechanism {
            Mechanism::All => Ok(true),
            Mechanism::Network(network) => Ok(network.contains(&self.client.address)),
            Mechanism::Include(spec) => {
                let target = self.count_term(Some(spec), domain).await?;
                Ok(self.check_host(target).await?.verdict == Verdict::Pass)
            }
            Mechanism::Exists(spec) => Ok(!self.look_up(Some(spec), domain, Kind::A).await?.is_empty()),
            Mechanism::A(spec, prefixes) => {
                let addresses = self.look_up(spec.as_ref(), domain, address_kind(self.client.address)).await?;
                Ok(self.is_among(&addresses, *prefixes))
            }
            Mechanism::Mx(spec, prefixes) => {
                let hosts = self.look_up(spec.as_ref(), domain, Kind::Mx).await?;
                self.is_mail_host(&hosts, *prefixes).await
            }
            Mechanism::Ptr(spec) => {
                let target = self.count_term(spec.as_ref(), domain).await?;
                Ok(self.validated_names().await.iter().any(|name| is_within(name, &target)))
            }
        }
    }

    async fn is_mail_host(&self, hosts: &[Value], prefixes: Prefixes) -> Step<bool> {
        if hosts.len() > HOSTS_MAX {
            return Err(Verdict::PermError);
        }
        for host in hosts {
            if let Value::Mx(_, host) = host
                && !host.is_empty()
                && self.is_among(&self.dns.lookup(host, address_kind(self.client.address)).await?, prefixes)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_among(&self, addresses: &[Value], (four, six): Prefixes) -> bool {
        let client = self.client.address;
        let network = IpNet::new(client, if client.is_ipv4() { four } else { six });
        let is_in =
            |value: &Value| matches!((value, &network), (Value::Address(one), Ok(network)) if network.contains(one));
        addresses.iter().any(is_in)
    }

    /// Counts a term, and returns the records of its target.
    async fn look_up(&mut self, spec: Option<&MacroString>, domain: &str, kind: Kind) -> Step<Vec<Value>> {
        let target = self.count_term(spec, domain).await?;
        let records = if is_name(&target) { self.dns.lookup(&target, kind).await? } else { Vec::new() };
        self.void_lookups += usize::from(records.is_empty());
        if self.void_lookups > VOID_LOOKUPS_MAX { Err(Verdict::PermError) } else { Ok(records) }
    }

    /// Counts a term, and returns its target.
    async fn count_term(&mut self, spec: Option<&MacroString>, domain: &str) -> Step<String> {
        self.terms += 1;
        if self.terms > TERMS_MAX { Err(Verdict::PermError) } else { Ok(self.target(spec, domain).await) }
    }

    /// A name that is too long loses labels on its left (7.3).
    async fn target(&mut self, spec: Option<&MacroString>, domain: &str) -> String {
        let Some(spec) = spec else { return domain.to_owned() };
        let expanded = self.expand(spec, domain).await;
        let mut name = expanded.strip_suffix('.').unwrap_or(&expanded);
        while name.len() > NAME_BYTES_MAX {
            name = name.split_once('.').map_or("", |(_, rest)| rest);
        }
        name.to_owned()
    }

    async fn expand(&mut self, text: &MacroString, domain: &str) -> String {
        let Client { address, helo, local, domain: sender_domain } = self.client;
        let names = if text.uses('p') { self.validated_names().await } else { &[] };
        let best = names.iter().min_by_key(|name| (!name.eq_ignore_ascii_case(domain), !is_within(name, domain)));
        text.expand(|letter| match letter {
            's' => format!("{local}@{sender_domain}"),
            'l' => local.to_owned(),
            'o' => sender_domain.to_owned(),
            'd' => domain.to_owned(),
            'i' => address_labels(address).join("."),
            'v' => if address.is_ipv4() { "in-addr" } else { "ip6" }.to_owned(),
            'h' => helo.to_owned(),
            'c' => address.to_string(),
            't' => securanet_gateway::clock::now().seconds().to_string(),
            'p' => best.map_or("unknown", String::as_str).to_owned(),
            _ => "unknown".to_owned(),
        })
    }

    /// A failed lookup means that there are none (5.5).
    async fn validated_names(&mut self) -> &[String] {
        if self.names.is_none() {
            self.names = Some(self.dns.confirmed_names(self.client.address).await.unwrap_or_default());
        }
        self.names.as_deref().unwrap_or_default()
    }
}

/// The names in the PTR records of an address that lead back to it.
pub(crate) async fn confirmed_names(dns: &(impl Resolver + ?Sized), address: IpAddr) -> Result<Vec<String>, Temporary> {
    let mut names = Vec::new();
    for record in dns.lookup(&reverse_name(address), Kind::Ptr).await?.into_iter().take(HOSTS_MAX) {
        if let Value::Pointer(name) = record
            && dns.lookup(&name, address_kind(address)).await.is_ok_and(|all| all.contains(&Value::Address(address)))
        {
            names.push(name);
        }
    }
    Ok(names)
}

const fn address_kind(address: IpAddr) -> Kind {
    if address.is_ipv4() { Kind::A } else { Kind::Aaaa }
}

/// Section 4.3.
fn is_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX && name.contains('.') && name.split('.').all(|label| (1..=63).contains(&label.len()))
}

fn is_within(name: &str, domain: &str) -> bool {
    securanet_gateway::mail::inspection::is_within(&name.to_ascii_lowercase(), &domain.to_ascii_lowercase())
}
