//! What the results of authentication mean for a message from outside. No I/O.

use std::net::IpAddr;

use securanet_gateway::{
    mail::inspection::{Arrival, Finding, Rule, is_within},
    model::{
        UnixMillis,
        dmarc_report::{Disposition, DmarcCounts, DmarcRow},
        policy::{
            Policy,
            filter::{DMARC_FAIL, DMARC_REJECT, DNS_ERROR, FORGED_OWN_DOMAIN, INVALID_FROM, LARGE_HEADER},
        },
        tls_report::day_of,
    },
};

use crate::{
    authentication::Checked,
    results::{Entry, Method, Verdict},
};

/// Signatures in a row of a report.
const REPORTED_SIGNATURES_MAX: usize = 3;

impl Checked {
    /// `is_resolver_down`: a DNS error is not the sender's.
    pub(crate) fn findings(&self, arrival: &Arrival, is_resolver_down: bool) -> Vec<Finding> {
        let finding =
            |check, policy: &'static Policy, result: &str| Finding::new(check, result, Rule::Authentication(policy));
        let (Some(author), Some(dmarc)) = (&self.author, &self.dmarc) else {
            return vec![match self.is_too_large {
                true => finding("dmarc", &LARGE_HEADER, "not checked: the header is too large"),
                false => finding("from", &INVALID_FROM, "From must have exactly one domain"),
            }];
        };
        let mut findings = Vec::new();
        match (dmarc.entry.verdict, dmarc.requested) {
            (Verdict::Pass, _) => return findings,
            _ if self.entries.iter().any(Entry::is_of_unknown_client) => {
                let reply = Some((451, (7, 0), "The Received field of the relay is not understood".to_owned()));
                let result = "not checked: the Received field of the relay is not understood";
                return vec![Finding { reply, ..finding("spf", &DNS_ERROR, result) }];
            }
            (Verdict::TempError, _) if !is_resolver_down => {
                let reply = Some((451, (7, 0), format!("DNS lookup for {author} failed, try again later")));
                findings.push(Finding { reply, ..finding("dmarc", &DNS_ERROR, "not checked: DNS error") });
            }
            (Verdict::Fail, Disposition::Reject | Disposition::Quarantine) => {
                let is_rejected = dmarc.requested == Disposition::Reject
                    && !arrival.is_relayed
                    && !dmarc.is_doubtful
                    && !self.seems_forwarded();
                let policy = if is_rejected { &DMARC_REJECT } else { &DMARC_FAIL };
                let reply =
                    Some((550, (7, 26), format!("Unauthenticated mail from {author} is rejected by its DMARC policy")));
                findings.push(Finding { reply, ..finding("dmarc", policy, &format!("fail for {author}")) });
            }
            _ => {}
        }
        if let Some(own) = arrival.settings.local_domain(author.as_str())
            && !self.may_be_authentic(own, author.as_str())
        {
            findings.push(finding(
                "from",
                &FORGED_OWN_DOMAIN,
                &format!("unauthenticated mail from the local domain {author}"),
            ));
        }
        findings
    }

    /// Whether SPF or DKIM has passed.
    pub(crate) fn has_identifier(&self) -> bool {
        self.identifiers().any(|entry| matches!(entry.verdict, Verdict::Pass | Verdict::TempError))
    }

    /// What the results add to a spam score, in hundredths.
    pub(crate) fn score(&self) -> i32 {
        let first = |method| self.entries.iter().find(|entry| entry.method == method).map(|entry| entry.verdict);
        match first(Method::Dmarc) {
            Some(Verdict::Pass) => -100,
            dmarc => [(dmarc, 200), (first(Method::Spf), 100), (first(Method::Dkim), 100)]
                .into_iter()
                .filter(|(verdict, _)| *verdict == Some(Verdict::Fail))
                .map(|(_, points)| points)
                .sum(),
        }
    }

    /// The message as a row of a report, if its domain requests reports.
    pub(crate) fn report_row(&self, source: IpAddr, now: UnixMillis) -> Option<DmarcCounts> {
        let dmarc = self.dmarc.as_ref()?;
        let (domain, record) = dmarc.reported.clone()?;
        let result = |entry: &Entry| (entry.domain().to_owned(), entry.verdict.name().to_owned());
        let signatures = self.entries.iter().filter(|entry| entry.method == Method::Dkim && !entry.domain().is_empty());
        let signature =
            |entry: &Entry| (entry.domain().to_owned(), entry.selector.clone(), entry.verdict.name().to_owned());
        let row = DmarcRow {
            source,
            author: self.author.as_ref()?.to_string(),
            spf: self.entries.iter().find(|entry| entry.method == Method::Spf).map(result)?,
            dkim: signatures.take(REPORTED_SIGNATURES_MAX).map(signature).collect(),
            is_spf_aligned: dmarc.is_spf_aligned,
            is_dkim_aligned: dmarc.is_dkim_aligned,
            requested: if dmarc.entry.verdict == Verdict::Fail { dmarc.requested } else { Disposition::None },
            disposition: Disposition::None,
        };
        Some(DmarcCounts { day: day_of(now), domain, record: record.to_string(), rows: vec![(row, 1)] })
    }

    fn identifiers(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| matches!(entry.method, Method::Spf | Method::Dkim))
    }

    /// RFC 9989 7.4.
    fn seems_forwarded(&self) -> bool {
        let is_sign = |entry: &Entry| {
            entry.method == Method::Arc
                || entry.method == Method::Dkim && matches!(entry.verdict, Verdict::Pass | Verdict::TempError)
        };
        self.has_list_id || self.entries.iter().any(is_sign)
    }

    /// Whether SPF or DKIM has passed for a domain or a name below it, or was not checked for the author's domain or a
    /// name above it. The sender could choose any other name because its lookups fail.
    fn may_be_authentic(&self, domain: &str, author: &str) -> bool {
        self.identifiers().filter(|entry| is_within(entry.domain(), domain)).any(|entry| {
            entry.verdict == Verdict::Pass || entry.verdict == Verdict::TempError && is_within(author, entry.domain())
        })
    }
}
