//! DMARC (RFC 9989): fetches the records of the tree walks, and names the result.

use std::sync::{Arc, LazyLock};

use mail_auth::{
    AuthenticatedMessage, DkimOutput, DkimResult, DmarcResult, DnsError, Error, MessageAuthenticator, Parameters,
    SpfOutput, SpfResult, Txt,
    common::parse::TxtRecordParser,
    dmarc::{Alignment, Dmarc, Policy, verify::DmarcParameters},
};
use securanet_gateway::model::{Address, DomainName, dmarc_report::Disposition};

use super::records::{Parser, Record, Records};
use crate::{
    Resolver, Temporary,
    results::{Entry, Method, Verdict},
};

/// After the domain itself, a tree walk continues with at most so many labels (4.10).
const WALK_LABELS_MAX: usize = 7;
/// Addresses that get a report.
const REPORT_ADDRESSES_MAX: usize = 3;

static PARSER: LazyLock<Parser> = LazyLock::new(|| Parser::new(only_record));

/// The result of DMARC.
pub(crate) struct Evaluation {
    pub(crate) entry: Entry,
    /// What the domain requests for mail that fails.
    pub(crate) requested: Disposition,
    pub(crate) is_spf_aligned: bool,
    pub(crate) is_dkim_aligned: bool,
    /// The domain and the text of the record, if it requests reports.
    pub(crate) reported: Option<(DomainName, Arc<str>)>,
}

/// `None` if the result would depend on SPF, which was not checked.
pub(super) async fn check(
    authenticator: &MessageAuthenticator,
    dns: &impl Resolver,
    (parsed, author): (&AuthenticatedMessage<'_>, &DomainName),
    spf: Option<&Entry>,
    signatures: &[DkimOutput<'_>],
) -> Option<Evaluation> {
    let (author, sender) = (author.as_str(), spf.map_or("", Entry::domain));
    let spf_output = SpfOutput::new(sender.to_owned()).with_result(match spf.map(|spf| spf.verdict) {
        Some(Verdict::Pass) => SpfResult::Pass,
        Some(Verdict::TempError) => SpfResult::TempError,
        _ => SpfResult::None,
    });
    let records = fetch(dns, author, &identifiers(author, sender, signatures)).await;
    let parameters = DmarcParameters::new(parsed, signatures, sender, &spf_output);
    let output = authenticator.verify_dmarc(Parameters::new(parameters).with_txt_cache(&records)).await;
    let verdict = match output.result() {
        DmarcResult::Pass => Verdict::Pass,
        DmarcResult::Fail(_) => spf.map(|_| Verdict::Fail)?,
        DmarcResult::TempError(_) => Verdict::TempError,
        DmarcResult::PermError(_) => Verdict::PermError,
        DmarcResult::None => Verdict::None,
    };
    let applied = output.dmarc_record().and_then(|record| Some((records.owner_of(record)?, record)));
    let mut policy = output.policy();
    // mail-auth cannot query whether the subdomain exists.
    if let Some(((owner, _), record)) = applied
        && (verdict == Verdict::Fail && owner != author && record.np != record.sp && !record.t)
        && !dns.exists(author).await
    {
        policy = record.np;
    }
    let reported = applied.and_then(|((owner, fetched), _)| Some((owner, fetched.report_tags.clone()?)));
    Some(Evaluation {
        entry: Entry::new(Method::Dmarc, verdict).about("header.from", author),
        requested: disposition(policy),
        is_spf_aligned: *output.spf_result() == DmarcResult::Pass,
        is_dkim_aligned: *output.dkim_result() == DmarcResult::Pass,
        reported: reported.and_then(|(owner, tags)| Some((DomainName::parse(owner).ok()?, tags))),
    })
}

const fn disposition(policy: Policy) -> Disposition {
    match policy {
        Policy::Reject => Disposition::Reject,
        Policy::Quarantine => Disposition::Quarantine,
        Policy::None | Policy::Unspecified => Disposition::None,
    }
}

/// The tags of a record that a report needs.
fn report_tags(record: &Dmarc) -> String {
    let [p, sp, np] =
        [record.p, record.sp, record.np].map(|one| ["none", "quarantine", "reject"][disposition(one) as usize]);
    let [adkim, aspf] = [record.adkim, record.aspf].map(|mode| if mode == Alignment::Strict { 's' } else { 'r' });
    let addresses = record.rua.iter().filter_map(|uri| Address::parse(uri.uri()).ok()).take(REPORT_ADDRESSES_MAX);
    let rua = addresses.map(|address| format!("mailto:{address}")).collect::<Vec<_>>().join(",");
    let t = if record.t { 'y' } else { 'n' };
    format!("v=DMARC1; p={p}; sp={sp}; np={np}; adkim={adkim}; aspf={aspf}; t={t}; rua={rua}")
}

/// Whether a record applies to a domain.
pub(crate) async fn has_record(dns: &impl Resolver, domain: &str) -> Result<bool, Temporary> {
    let records = Records::fetch(dns, walk(domain), &PARSER).await;
    let is_found = records.all().any(|record| matches!(record, Txt::Dmarc(_)));
    let has_failed = records.all().any(|record| matches!(record, Txt::Error(Error::Dns(DnsError::Resolver(_)))));
    if has_failed && !is_found { Err(Temporary) } else { Ok(is_found) }
}

/// The author's domain, and the identifiers that may have the same organisation.
fn identifiers<'a>(author: &'a str, sender: &'a str, signatures: &'a [DkimOutput<'_>]) -> Vec<&'a str> {
    let counts = |output: &&DkimOutput<'_>| matches!(output.result(), DkimResult::Pass | DkimResult::TempError(_));
    let signers = signatures.iter().filter(counts).filter_map(|output| Some(output.signature()?.d.as_str()));
    let may_align = |domain: &&str| domain.rsplit('.').take(2).eq(author.rsplit('.').take(2));
    signers.chain([author, sender]).filter(may_align).collect()
}

/// The records of the tree walks. None is needed if the author's domain has a record and is the only identifier
/// (4.10.2).
async fn fetch(dns: &impl Resolver, author: &str, identifiers: &[&str]) -> Records {
    if identifiers.iter().all(|domain| *domain == author) {
        let own = Records::fetch(dns, vec![record_name(author)], &PARSER).await;
        if own.all().any(|record| !matches!(record, Txt::Error(Error::Dns(DnsError::InvalidRecordType)))) {
            return own.complete();
        }
    }
    Records::fetch(dns, identifiers.iter().copied().flat_map(walk).collect(), &PARSER).await
}

fn record_name(domain: &str) -> String {
    ["_dmarc.", domain, "."].concat()
}

fn walk(domain: &str) -> Vec<String> {
    let parents = domain.rmatch_indices('.').take(WALK_LABELS_MAX).map(|(dot, _)| &domain[dot + 1..]);
    parents.chain([domain]).map(record_name).collect()
}

/// Several records at one name are all ignored (4.10).
fn only_record(texts: &[Vec<u8>]) -> Option<Record> {
    let mut records = texts.iter().filter_map(|text| Dmarc::parse(text).ok());
    let record = records.next().filter(|_| records.next().is_none())?;
    let report_tags = (!record.rua.is_empty()).then(|| report_tags(&record).into());
    Some(Record { txt: record.into(), report_tags })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use parking_lot::Mutex;
    use securanet_dns::{Kind, Value};

    use super::*;

    /// `a.example` has this record; the queried names are collected.
    struct Zone(&'static str, Mutex<Vec<String>>);

    impl Resolver for Zone {
        async fn lookup(&self, name: &str, _: Kind) -> Result<Vec<Value>, Temporary> {
            self.1.lock().push(name.replace("_dmarc.", ""));
            Ok(Vec::from_iter((name == "_dmarc.a.example").then(|| Value::Text(self.0.into()))))
        }
    }

    /// The policy that was found, and the queried names.
    fn fetched(record: &'static str, identifiers: &[&str]) -> (Policy, String) {
        let zone = Zone(record, Mutex::default());
        let records = fetch(&zone, identifiers[0], identifiers).now_or_never().unwrap();
        let policy = records.all().find_map(|txt| if let Txt::Dmarc(dmarc) = txt { Some(dmarc.p) } else { None });
        (policy.unwrap(), zone.1.into_inner().join(" "))
    }

    #[test]
    fn rfc_9989_4_10_2_tree_is_walked_only_if_the_result_depends_on_it() {
        let queried = |identifiers: &[&str]| fetched("v=DMARC1; p=none", identifiers).1;
        assert_eq!(queried(&["a.example", "a.example"]), "a.example");
        assert_eq!(queried(&["a.example", "b.a.example"]), "a.example b.a.example example");
        assert!(queried(&["b.a.example"]).ends_with("a.example b.a.example example"));
    }

    #[test]
    fn changed_record_is_parsed_again() {
        for (record, policy) in [("v=DMARC1; p=none", Policy::None), ("v=DMARC1; p=reject", Policy::Reject)] {
            assert_eq!([(); 2].map(|()| fetched(record, &["a.example"]).0), [policy; 2]);
        }
    }
}
