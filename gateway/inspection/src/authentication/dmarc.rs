//! DMARC (RFC 9989): compares the domains of SPF and DKIM with the author's.
//!
//! The sender chooses those domains, and may choose a subdomain whose name servers do not respond. So a failed lookup
//! gives `temperror` only for the author's domain and the names above it. For other names DMARC fails, with a doubt.

use std::sync::Arc;

use securanet_gateway::{
    mail::inspection::is_within,
    model::{DomainName, dmarc_report::Disposition},
};

use super::policy::{self, Published, Relation};
use crate::{
    Resolver, Temporary,
    results::{Entry, Method, Verdict},
};

/// The result of DMARC.
pub(crate) struct Evaluation {
    pub(crate) entry: Entry,
    /// What the domain requests for mail that fails.
    pub(crate) requested: Disposition,
    pub(crate) is_spf_aligned: bool,
    pub(crate) is_dkim_aligned: bool,
    /// It has failed, but a subdomain that might have made it pass was not checked.
    pub(crate) is_doubtful: bool,
    /// The domain and the text of the record, if it requests reports.
    pub(crate) reported: Option<(DomainName, Arc<str>)>,
}

/// What a result of SPF or DKIM says about the author, the best last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Support {
    None,
    Doubtful,
    NotChecked,
    Aligned,
}

/// The author's domain and its record.
pub(super) struct Author<'a> {
    domain: &'a str,
    published: Result<Option<Published<'a>>, Temporary>,
}

impl<'a> Author<'a> {
    /// Looks the record up. It depends on no other check, so that none can use up its time.
    pub(super) async fn find(dns: &impl Resolver, domain: &'a DomainName) -> Self {
        Self { domain: domain.as_str(), published: policy::find(dns, domain.as_str()).await }
    }

    /// `None` if the result would depend on SPF, which does not apply.
    pub(super) async fn check(
        &self,
        dns: &impl Resolver,
        spf: Option<&Entry>,
        signatures: &[Entry],
    ) -> Option<Evaluation> {
        let Published { owner, record } = match &self.published {
            Ok(Some(published)) => published,
            Ok(None) => return Some(self.evaluation(Verdict::None)),
            Err(Temporary) => return Some(self.evaluation(Verdict::TempError)),
        };
        let (of_spf, of_dkim) = futures::join!(
            self.best_support(dns, spf.map(std::slice::from_ref).unwrap_or_default(), record.is_spf_strict),
            self.best_support(dns, signatures, record.is_dkim_strict),
        );
        let verdict = match of_spf.max(of_dkim) {
            Support::Aligned => Verdict::Pass,
            Support::NotChecked => Verdict::TempError,
            Support::Doubtful | Support::None => spf.map(|_| Verdict::Fail)?,
        };
        let depends_on_existence = verdict == Verdict::Fail
            && record.requested(Relation::Subdomain) != record.requested(Relation::MissingSubdomain);
        let relation = match *owner == self.domain {
            true => Relation::Owner,
            false if depends_on_existence && !dns.exists(self.domain).await => Relation::MissingSubdomain,
            false => Relation::Subdomain,
        };
        Some(Evaluation {
            requested: record.requested(relation),
            is_spf_aligned: of_spf == Support::Aligned,
            is_dkim_aligned: of_dkim == Support::Aligned,
            is_doubtful: of_spf.max(of_dkim) == Support::Doubtful,
            reported: record.report_tags.clone().and_then(|tags| Some((DomainName::parse(owner).ok()?, tags))),
            ..self.evaluation(verdict)
        })
    }

    fn evaluation(&self, verdict: Verdict) -> Evaluation {
        Evaluation {
            entry: Entry::new(Method::Dmarc, verdict).about("header.from", self.domain),
            requested: Disposition::None,
            is_spf_aligned: false,
            is_dkim_aligned: false,
            is_doubtful: false,
            reported: None,
        }
    }

    async fn best_support(&self, dns: &impl Resolver, entries: &[Entry], is_strict: bool) -> Support {
        if entries.iter().any(|entry| entry.verdict == Verdict::Pass && entry.domain() == self.domain) {
            return Support::Aligned;
        }
        let counted = entries.iter().filter(|entry| matches!(entry.verdict, Verdict::Pass | Verdict::TempError));
        let all = futures::future::join_all(counted.map(|entry| self.support(dns, entry, is_strict))).await;
        all.into_iter().max().unwrap_or(Support::None)
    }

    /// `entry` has passed or was not checked.
    async fn support(&self, dns: &impl Resolver, entry: &Entry, is_strict: bool) -> Support {
        let domain = entry.domain();
        if entry.is_of_unknown_client() || domain == self.domain {
            return Support::NotChecked;
        }
        if is_strict || !may_align(domain, self.domain) {
            return Support::None;
        }
        if entry.verdict == Verdict::Pass {
            return match is_same_organisation(dns, self.domain, domain).await {
                Ok(true) => Support::Aligned,
                Ok(false) => Support::None,
                Err(Temporary) => Support::NotChecked,
            };
        }
        match policy::organisation(dns, self.domain).await {
            Ok(organisation) if !is_within(domain, organisation) => Support::None,
            _ if is_within(self.domain, domain) => Support::NotChecked,
            _ => Support::Doubtful,
        }
    }
}

/// Whether two names may have the same organisational domain; needs no lookup.
pub(super) fn may_align(one: &str, other: &str) -> bool {
    one.rsplit('.').take(2).eq(other.rsplit('.').take(2))
}

/// Whether two names have the same organisational domain. Nothing outside that of `domain` is looked up for `other`.
pub(crate) async fn is_same_organisation(dns: &impl Resolver, domain: &str, other: &str) -> Result<bool, Temporary> {
    if !may_align(domain, other) {
        return Ok(false);
    }
    let organisation = policy::organisation(dns, domain).await?;
    Ok(is_within(other, organisation) && policy::organisation(dns, other).await? == organisation)
}

/// Whether a record applies to a domain.
pub(crate) async fn has_record(dns: &impl Resolver, domain: &str) -> Result<bool, Temporary> {
    Ok(policy::find(dns, domain).await?.is_some())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use parking_lot::Mutex;
    use securanet_dns::{Kind, Value};

    use super::*;

    /// `a.example` has this record, and lookups with the label `lame` fail; the queried names are collected.
    struct Zone(&'static str, Mutex<Vec<String>>);

    impl Resolver for Zone {
        async fn lookup(&self, name: &str, _: Kind) -> Result<Vec<Value>, Temporary> {
            self.1.lock().push(name.replace("_dmarc.", ""));
            let text = match name {
                "_dmarc.a.example" => Some(self.0),
                "_dmarc.own.a.example" => Some("v=DMARC1; p=none; psd=n"),
                "_dmarc.suffix.example" => Some("v=DMARC1; p=reject; psd=y"),
                _ if name.contains(".lame.") => return Err(Temporary),
                _ => None,
            };
            Ok(Vec::from_iter(text.map(|text| Value::Text(text.into()))))
        }
    }

    fn evaluate(zone: &Zone, author: &str, verdict: Verdict, sender: &str) -> Evaluation {
        let author = DomainName::parse(author).unwrap();
        let spf = Entry::new(Method::Spf, verdict).about("", sender);
        async { Author::find(zone, &author).await.check(zone, Some(&spf), &[]).await }.now_or_never().unwrap().unwrap()
    }

    #[test]
    fn failed_lookup_gives_temperror_only_for_names_of_the_author() {
        use Verdict::{Fail, Pass, TempError};
        let zone = Zone("v=DMARC1; p=reject", Mutex::default());
        for (author, spf, sender, expected, is_doubtful) in [
            ("a.example", TempError, "a.example", TempError, false),
            ("b.a.example", TempError, "a.example", TempError, false),
            ("lame.a.example", Fail, "b.example", TempError, false),
            ("a.example", TempError, "x.lame.a.example", Fail, true),
            ("b.a.example", TempError, "lame.a.example", Fail, true),
            ("a.example", Fail, "x.lame.a.example", Fail, false),
            ("a.example", TempError, "lame.example", Fail, false),
            ("a.example", Pass, "b.a.example", Pass, false),
            ("a.example", Pass, "own.a.example", Fail, false),
            ("b.suffix.example", Pass, "c.b.suffix.example", Pass, false),
            ("b.suffix.example", Pass, "lame.suffix.example", Fail, false),
        ] {
            let found = evaluate(&zone, author, spf, sender);
            assert_eq!((found.entry.verdict, found.is_doubtful), (expected, is_doubtful), "{author} by {sender}");
        }
    }

    #[test]
    fn rfc_9989_4_10_2_tree_is_walked_only_if_the_result_depends_on_it() {
        for (verdict, sender) in [(Verdict::Pass, "a.example"), (Verdict::Fail, "b.a.example")] {
            let zone = Zone("v=DMARC1; p=none", Mutex::default());
            evaluate(&zone, "a.example", verdict, sender);
            assert_eq!(zone.1.into_inner(), ["a.example"]);
        }
    }

    #[test]
    fn report_address_is_internal_within_the_organisational_domain() {
        let zone = Zone("v=DMARC1; p=none", Mutex::default());
        for (host, expected) in
            [("a.example", true), ("c.a.example", true), ("own.a.example", false), ("b.example", false)]
        {
            assert_eq!(is_same_organisation(&zone, "b.a.example", host).now_or_never(), Some(Ok(expected)), "{host}");
        }
    }

    #[test]
    fn changed_record_is_parsed_again() {
        for (record, policy) in [("v=DMARC1; p=none", Disposition::None), ("v=DMARC1; p=reject", Disposition::Reject)] {
            let zone = Zone(record, Mutex::default());
            assert_eq!([(); 2].map(|()| evaluate(&zone, "a.example", Verdict::Fail, "").requested), [policy; 2]);
        }
    }
}
