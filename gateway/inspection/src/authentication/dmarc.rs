//! DMARC (RFC 9989): fetches the records of the tree walks, and names the result.

use mail_auth::{
    AuthenticatedMessage, DkimOutput, DkimResult, DmarcResult, DnsError, Error, MessageAuthenticator, Parameters,
    SpfOutput, SpfResult, Txt,
    common::parse::TxtRecordParser,
    dmarc::{Alignment, Dmarc, Policy, verify::DmarcParameters},
};
use securanet_gateway::model::{Address, DomainName, dmarc_report::Disposition};

use super::records::{MISSING, Records};
use crate::{
    Resolver, Temporary,
    results::{Entry, Method, Verdict},
};

/// After the domain itself, a tree walk continues with at most so many labels (4.10).
const WALK_LABELS_MAX: usize = 7;
/// Addresses that get a report.
const REPORT_ADDRESSES_MAX: usize = 3;

/// The result of DMARC.
pub(crate) struct Evaluation {
    pub(crate) entry: Entry,
    /// What the domain requests for mail that fails.
    pub(crate) requested: Disposition,
    pub(crate) is_spf_aligned: bool,
    pub(crate) is_dkim_aligned: bool,
    /// The domain and the text of the record, if it requests reports.
    pub(crate) reported: Option<(DomainName, String)>,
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
    let records = Records::fetch(dns, names(author, sender, signatures), only_record).await;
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
    if let Some((owner, record)) = applied
        && (verdict == Verdict::Fail && owner != author && record.np != record.sp && !record.t)
        && !dns.exists(author).await
    {
        policy = record.np;
    }
    let reported = applied.filter(|(_, record)| !record.rua.is_empty());
    Some(Evaluation {
        entry: Entry::new(Method::Dmarc, verdict).about("header.from", author),
        requested: disposition(policy),
        is_spf_aligned: *output.spf_result() == DmarcResult::Pass,
        is_dkim_aligned: *output.dkim_result() == DmarcResult::Pass,
        reported: reported.and_then(|(owner, record)| Some((DomainName::parse(owner).ok()?, text(record)))),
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
fn text(record: &Dmarc) -> String {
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
    let records = Records::fetch(dns, walk(domain), only_record).await;
    let is_found = records.all().any(|record| matches!(record, Txt::Dmarc(_)));
    let has_failed = records.all().any(|record| matches!(record, Txt::Error(Error::Dns(DnsError::Resolver(_)))));
    if has_failed && !is_found { Err(Temporary) } else { Ok(is_found) }
}

/// The names of the walks from the author's domain, and from the identifiers that may have the same organisation.
fn names(author: &str, sender: &str, signatures: &[DkimOutput<'_>]) -> Vec<String> {
    let counts = |output: &&DkimOutput<'_>| matches!(output.result(), DkimResult::Pass | DkimResult::TempError(_));
    let signers = signatures.iter().filter(counts).filter_map(|output| Some(output.signature()?.d.as_str()));
    let may_align = |domain: &&str| domain.rsplit('.').take(2).eq(author.rsplit('.').take(2));
    signers.chain([author, sender]).filter(may_align).flat_map(walk).collect()
}

fn walk(domain: &str) -> Vec<String> {
    let parents = domain.rmatch_indices('.').take(WALK_LABELS_MAX).map(|(dot, _)| &domain[dot + 1..]);
    parents.chain([domain]).map(|name| format!("_dmarc.{name}.")).collect()
}

/// Several records at one name are all ignored (4.10).
fn only_record(texts: &[Vec<u8>]) -> Txt {
    let mut records = texts.iter().filter_map(|text| Dmarc::parse(text).ok());
    records.next().filter(|_| records.next().is_none()).map_or(MISSING, Txt::from)
}
