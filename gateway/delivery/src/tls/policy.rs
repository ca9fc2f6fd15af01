//! TLS policies of destinations: DANE (RFC 7672) and MTA-STS (RFC 8461).
//!
//! A TLS setting in a configured route overrides both. DANE is used only if DNSSEC validates both the MX records and
//! the addresses. A host whose TLSA records are bogus or unavailable is skipped, because an attacker could otherwise
//! disable DANE by suppressing them. DANE overrides MTA-STS (RFC 8461 2).

use std::{path::Path, sync::Arc};

use securanet_gateway::{
    model::{
        DomainName,
        tls_report::{TlsPolicyKind, TlsResult},
    },
    store::client::StoreClient,
};
use serde::{Deserialize, Serialize};

use super::{
    dane,
    sts::{DirectoryMemory, Mode, PolicyMemory, ProcessMemory, Sts, StsPolicy},
};
use crate::{
    dns::{Dns, DnsFailure, HostAddresses, TlsaRecord},
    route::{Hop, Reach, RouteFailure, TlsDemand},
    settings::SettingsError,
    tls_report::{Subject, Tally, failure},
};

/// Settings for the policies of destinations.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PolicySettings {
    /// Fetch and apply MTA-STS policies (RFC 8461). Default true.
    pub mta_sts: bool,
    /// Policies cached in this process; the directory group stores more. Default 10,000.
    pub mta_sts_domains_max: usize,
}

impl Default for PolicySettings {
    fn default() -> Self {
        Self { mta_sts: true, mta_sts_domains_max: 10_000 }
    }
}

/// The enabled policy types.
#[derive(Clone, Default)]
pub struct Policies {
    /// DANE.
    dane: bool,
    sts: Option<Sts>,
    /// Counts sessions for TLS reports.
    tally: Option<Arc<Tally>>,
}

/// A mail host, its addresses, and whether a route sets its TLS requirements.
pub(crate) type Candidate = (Hop, HostAddresses, bool);

impl Policies {
    /// `dane`: DNSSEC is validated, so DANE can be used.
    #[must_use]
    pub const fn new(dane: bool) -> Self {
        Self { dane, sts: None, tally: None }
    }

    /// Creates policies from the settings. `dnssec`: it is validated, so DANE can be used; `roots`: certificate
    /// authorities for policy hosts, as in the client's settings; `store`: stores policies beyond the lifetime of this
    /// process.
    ///
    /// # Errors
    /// [`SettingsError`] if the certificates cannot be read.
    pub fn load(
        settings: &PolicySettings,
        dnssec: bool,
        roots: Option<&Path>,
        store: Option<StoreClient>,
    ) -> Result<Self, SettingsError> {
        let policies = Self::new(dnssec);
        if !settings.mta_sts {
            return Ok(policies);
        }
        let domains_max = settings.mta_sts_domains_max;
        let memory: Arc<dyn PolicyMemory> = match store {
            Some(store) => Arc::new(DirectoryMemory::new(store, domains_max)),
            None => Arc::new(ProcessMemory::new(domains_max)),
        };
        Ok(policies.with_mta_sts(Sts::new(roots, memory)?))
    }

    /// Enables MTA-STS.
    #[must_use]
    pub fn with_mta_sts(mut self, sts: Sts) -> Self {
        self.sts = Some(sts);
        self
    }

    /// Enables counting for TLS reports.
    #[must_use]
    pub fn with_tally(mut self, tally: Option<Arc<Tally>>) -> Self {
        self.tally = tally;
        self
    }

    /// Applies a destination's TLS requirements to its mail hosts. Hosts that must not be used are left out.
    pub(crate) async fn apply(
        &self,
        dns: &Dns,
        query: &PolicyQuery<'_>,
        candidates: Vec<Candidate>,
    ) -> Result<Vec<Hop>, RouteFailure> {
        let counting = self.counting(query.domain).filter(|_| query.applies_policy);
        let is_asked = query.applies_policy && candidates.iter().any(|(_, _, by_route)| !by_route);
        let policy = match self.sts.as_ref().filter(|_| is_asked) {
            Some(sts) => {
                let subject = counting.as_ref().map(|counting| counting.subject(TlsPolicyKind::Sts));
                sts.find(dns, query.domain.as_str(), &query.reach, subject).await
            }
            None => None,
        };
        let destination_policy =
            DestinationPolicy { policy: policy.filter(|policy| policy.mode != Mode::None), counting };
        let mut hops = Vec::new();
        let mut skipped = Vec::new();
        for candidate in candidates {
            match self.apply_to_host(dns, query, &destination_policy, candidate).await {
                Ok(hop) => hops.push(hop),
                Err(Skipped::Requirements(why)) => skipped.push(why),
                Err(Skipped::Unknown(dead)) => return Err(dead.into()),
            }
        }
        if hops.is_empty() {
            return Err(RouteFailure::Tls { destination: query.domain.as_str().to_owned(), why: skipped.join("; ") });
        }
        Ok(hops)
    }

    /// Applies the requirements to one host.
    async fn apply_to_host(
        &self,
        dns: &Dns,
        query: &PolicyQuery<'_>,
        destination_policy: &DestinationPolicy<'_>,
        (mut hop, addresses, by_route): Candidate,
    ) -> Result<Hop, Skipped> {
        let demanded = matches!(hop.tls, TlsDemand::Dane { .. });
        let applies_policy = query.applies_policy && !by_route;
        let is_looked_for = self.dane && query.mx_secure && addresses.secure && (demanded || applies_policy);
        let port = hop.addresses.first().map_or(25, |address| address.port());
        let tlsa = if is_looked_for { tlsa(dns, &hop.name, &addresses.canonical, port).await } else { Ok(None) };
        // If a route requires DANE, the destination's records apply.
        let counting = destination_policy.counting.as_ref().filter(|_| !by_route || demanded);
        let failed = |result, host: &str, why: String| {
            if let Some(counting) = counting {
                counting.subject(TlsPolicyKind::Tlsa).failed(failure(result, host, (None, None), &why));
            }
            Skipped::Requirements(why)
        };
        match tlsa {
            Ok(Some((_, records))) if demanded && !records.iter().any(dane::is_usable) => {
                let why = format!("{} has no usable TLSA record", hop.name);
                Err(failed(TlsResult::TlsaInvalid, &hop.name, why))
            }
            Ok(Some((base, records))) => {
                hop.tls_subject = counting.map(|counting| Arc::new(counting.dane(&records)));
                hop.tls = demand(records, vec![base, hop.name.clone(), query.domain.as_str().to_owned()]);
                hop.tls_reason = Some("DANE".to_owned());
                Ok(hop)
            }
            Ok(None) if demanded && !self.dane => {
                let why = format!("DANE is required for {}, but DNSSEC is disabled; set delivery.dns.dnssec", hop.name);
                Err(Skipped::Requirements(why))
            }
            Ok(None) if demanded => {
                let why = format!("{} has no DNSSEC-signed TLSA records", hop.name);
                Err(failed(TlsResult::DaneRequired, &hop.name, why))
            }
            Ok(None) => match destination_policy.policy.as_ref().filter(|_| applies_policy) {
                Some(policy) => apply_sts(policy, hop, counting).map_err(Skipped::Requirements),
                None => {
                    let subject = counting.map(|counting| counting.subject(TlsPolicyKind::NoPolicyFound));
                    Ok(Hop { tls_subject: subject.map(Arc::new), ..hop })
                }
            },
            Err(dead @ DnsFailure::ResolverUnavailable(_)) => Err(Skipped::Unknown(dead)),
            Err(error) => Err(failed(TlsResult::DnssecInvalid, &hop.name, error.to_string())),
        }
    }

    /// Counts a DANE failure because a destination's MX records, or the addresses of a host, are bogus.
    pub(crate) fn bogus(&self, domain: &DomainName, host: &str, why: &str) {
        if let Some(counting) = self.counting(domain) {
            let failed = failure(TlsResult::DnssecInvalid, host, (None, None), why);
            counting.subject(TlsPolicyKind::Tlsa).failed(failed);
        }
    }

    fn counting<'a>(&'a self, domain: &'a DomainName) -> Option<Counting<'a>> {
        self.tally.as_ref().map(|tally| Counting { tally, domain })
    }

    /// Applies the TLS requirements to the smarthosts of a route. Without a TLS setting of the route, each smarthost is
    /// a destination with policies of its own (RFC 8461 3.4). The operator configured the host names, so they need no
    /// DNSSEC.
    pub(crate) async fn apply_to_route(
        &self,
        dns: &Dns,
        smarthosts: Vec<Candidate>,
        applies_policy: bool,
        reach: Reach,
    ) -> Result<Vec<Hop>, RouteFailure> {
        let mut skipped = Vec::new();
        let mut kept = Vec::new();
        let destination = smarthosts.first().and_then(|(hop, ..)| hop.route.clone()).unwrap_or_default();
        for (hop, addresses, by_route) in smarthosts {
            let applied = match (&hop.tls, DomainName::parse(&hop.name)) {
                (TlsDemand::Dane { .. }, _) => self.require_dane(dns, hop).await.map(|hop| vec![hop]),
                (_, Ok(domain)) if !by_route => {
                    let query = PolicyQuery { domain: &domain, mx_secure: true, applies_policy, reach: reach.clone() };
                    self.apply(dns, &query, vec![(hop, addresses, by_route)]).await
                }
                _ => Ok(vec![hop]),
            };
            match applied {
                Ok(hops) => kept.extend(hops),
                Err(RouteFailure::Tls { why, .. }) => skipped.push(why),
                Err(dead) => return Err(dead),
            }
        }
        if kept.is_empty() && !skipped.is_empty() {
            return Err(RouteFailure::Tls { destination, why: skipped.join("; ") });
        }
        Ok(kept)
    }

    /// Looks up the TLSA records of a smarthost whose route requires DANE.
    async fn require_dane(&self, dns: &Dns, mut hop: Hop) -> Result<Hop, RouteFailure> {
        let port = hop.addresses.first().map_or(25, |address| address.port());
        let why = match tlsa(dns, &hop.name, &hop.name, port).await {
            Ok(Some((base, records))) => {
                hop.tls = TlsDemand::Dane { records: usable(records), names: vec![base] };
                return Ok(hop);
            }
            Ok(None) => format!("{} has no DNSSEC-signed TLSA records", hop.name),
            Err(dead @ DnsFailure::ResolverUnavailable(_)) => return Err(dead.into()),
            Err(failure) => failure.to_string(),
        };
        Err(RouteFailure::Tls { destination: hop.name, why })
    }
}

/// A destination whose policies are applied.
pub(crate) struct PolicyQuery<'a> {
    pub(crate) domain: &'a DomainName,
    /// DNSSEC has validated its MX records.
    pub(crate) mx_secure: bool,
    /// Its policies are applied and its sessions counted; not for mail that ignores them.
    pub(crate) applies_policy: bool,
    /// Decides which addresses may be contacted.
    pub(crate) reach: Reach,
}

/// The MTA-STS policy and the counter for all hosts of a destination.
struct DestinationPolicy<'a> {
    policy: Option<StsPolicy>,
    counting: Option<Counting<'a>>,
}

/// The reason for which a host is not used.
enum Skipped {
    /// It does not meet the requirements.
    Requirements(String),
    /// No resolver responds, so nothing is known about any host.
    Unknown(DnsFailure),
}

/// Creates the subjects of a domain's sessions.
struct Counting<'a> {
    tally: &'a Arc<Tally>,
    domain: &'a DomainName,
}

impl Counting<'_> {
    fn subject(&self, kind: TlsPolicyKind) -> Subject {
        Subject::new(self.tally, self.domain, kind)
    }

    fn sts(&self, policy: &StsPolicy) -> Subject {
        let text = policy.text();
        self.subject(TlsPolicyKind::Sts).with(text.lines().map(str::to_owned), policy.mx.iter().cloned())
    }

    /// If no record is usable, every session counts as a failure.
    fn dane(&self, records: &[TlsaRecord]) -> Subject {
        let hex = |data: &[u8]| data.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let line = |record: &TlsaRecord| {
            format!("{} {} {} {}", record.usage, record.selector, record.matching, hex(&record.data))
        };
        let subject = self.subject(TlsPolicyKind::Tlsa).with(records.iter().map(line), std::iter::empty());
        let usable = records.iter().any(dane::is_usable);
        if usable { subject } else { subject.with_flaw(TlsResult::TlsaInvalid, "no usable record") }
    }
}

/// Applies an MTA-STS policy to a mail host (RFC 8461 5): in mode `enforce` the certificate must be valid, in mode
/// `testing` failures are only reported.
fn apply_sts(policy: &StsPolicy, mut hop: Hop, counting: Option<&Counting<'_>>) -> Result<Hop, String> {
    let subject = counting.map(|counting| counting.sts(policy));
    let unnamed = format!("{} does not match the MTA-STS policy", hop.name);
    match (policy.mode, policy.names(&hop.name)) {
        (Mode::Enforce, true) => {
            hop.tls = TlsDemand::Verified(vec![hop.name.clone()]);
            hop.is_name_confirmed = true;
            hop.tls_reason = Some("MTA-STS".to_owned());
            hop.tls_subject = subject.map(Arc::new);
        }
        (Mode::Enforce, false) => {
            if let Some(subject) = subject {
                subject.failed(failure(TlsResult::ValidationFailure, &hop.name, (None, None), &unnamed));
            }
            return Err(unnamed);
        }
        (Mode::Testing, true) => {
            hop.tls = TlsDemand::Tested(vec![hop.name.clone()]);
            hop.is_name_confirmed = true;
            hop.tls_subject = subject.map(Arc::new);
        }
        (Mode::Testing, false) => {
            let flawed = subject.map(|subject| subject.with_flaw(TlsResult::ValidationFailure, &unnamed));
            hop.tls_subject = flawed.map(Arc::new);
        }
        (Mode::None, _) => {}
    }
    Ok(hop)
}

/// RFC 7672 2.2.2: first at the end of the alias chain, then at the host's own name.
async fn tlsa(
    dns: &Dns,
    name: &str,
    canonical: &str,
    port: u16,
) -> Result<Option<(String, Vec<TlsaRecord>)>, DnsFailure> {
    let mut bases = vec![canonical];
    if canonical != name {
        bases.push(name);
    }
    for base in bases {
        let records = dns.tlsa(base, port).await?;
        if !records.is_empty() {
            return Ok(Some((base.to_owned(), records)));
        }
    }
    Ok(None)
}

fn usable(records: Vec<TlsaRecord>) -> Arc<[TlsaRecord]> {
    records.into_iter().filter(dane::is_usable).collect()
}

/// RFC 7672 2.2: if no record is usable, TLS is still required.
fn demand(records: Vec<TlsaRecord>, mut names: Vec<String>) -> TlsDemand {
    let records = usable(records);
    names.dedup();
    if records.is_empty() { TlsDemand::Encrypted } else { TlsDemand::Dane { records, names } }
}
