//! DMARC (RFC 9989): fetches the records of the tree walks, and names the result.

use mail_auth::{
    AuthenticatedMessage, DkimOutput, DkimResult, DmarcResult, DnsError, Error, MessageAuthenticator, Parameters,
    SpfOutput, SpfResult, Txt,
    common::parse::TxtRecordParser,
    dmarc::{Dmarc, verify::DmarcParameters},
};
use securanet_gateway::model::DomainName;

use super::records::{MISSING, Records};
use crate::{
    Resolver, Temporary,
    results::{Entry, Method, Verdict},
};

/// After the domain itself, a tree walk continues with at most so many labels (4.10).
const WALK_LABELS_MAX: usize = 7;

/// The result; `None` if it would depend on SPF, which was not checked.
pub(super) async fn check(
    authenticator: &MessageAuthenticator,
    dns: &impl Resolver,
    (parsed, author): (&AuthenticatedMessage<'_>, &DomainName),
    spf: Option<&Entry>,
    signatures: &[DkimOutput<'_>],
) -> Option<Entry> {
    let (author, sender) = (author.as_str(), spf.map_or("", Entry::domain));
    let spf_output = SpfOutput::new(sender.to_owned()).with_result(match spf.map(|spf| spf.verdict) {
        Some(Verdict::Pass) => SpfResult::Pass,
        Some(Verdict::TempError) => SpfResult::TempError,
        _ => SpfResult::None,
    });
    let records = Records::fetch(dns, names(author, sender, signatures), only_record).await;
    let parameters = DmarcParameters::new(parsed, signatures, sender, &spf_output);
    let verdict = match authenticator.verify_dmarc(Parameters::new(parameters).with_txt_cache(&records)).await.result()
    {
        DmarcResult::Pass => Verdict::Pass,
        DmarcResult::Fail(_) => spf.map(|_| Verdict::Fail)?,
        DmarcResult::TempError(_) => Verdict::TempError,
        DmarcResult::PermError(_) => Verdict::PermError,
        DmarcResult::None => Verdict::None,
    };
    Some(Entry::new(Method::Dmarc, verdict).about("header.from", author))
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
