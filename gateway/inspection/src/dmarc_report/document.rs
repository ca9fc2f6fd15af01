//! A DMARC report as a message with compressed XML.

use std::io;

use mail_auth::{
    common::parse::TxtRecordParser,
    dmarc::Dmarc,
    report::{
        ActionDisposition, DKIMAuthResult, DkimResult, DmarcResult, PolicyOverride, PolicyOverrideReason,
        PolicyPublished, Record, Report, SPFAuthResult, SPFDomainScope, SpfResult,
    },
};
use securanet_gateway::model::{
    Address,
    dmarc_report::{Disposition, DmarcCounts, DmarcRow},
};

/// The addresses that the domain's record names.
pub(super) fn addresses(counts: &DmarcCounts) -> Vec<Address> {
    let uris = Dmarc::parse(counts.record.as_bytes()).map(|record| record.rua).unwrap_or_default();
    uris.iter().filter_map(|uri| Address::parse(uri.uri()).ok()).collect()
}

pub(super) fn message(counts: &DmarcCounts, organization: &str, from: &Address, to: &Address) -> io::Result<String> {
    let published = Dmarc::parse(counts.record.as_bytes()).map_err(io::Error::other)?;
    let begin = u64::from(counts.day) * 86_400;
    let submitter = from.domain();
    let id = format!("{begin}.{}@{submitter}", counts.domain);
    let mut report = Report::new()
        .with_version(1.0)
        .with_org_name(organization)
        .with_email(from.to_string())
        .with_report_id(&id)
        .with_date_range_begin(begin)
        .with_date_range_end(begin + 86_399)
        .with_policy_published(PolicyPublished::from_record(counts.domain.as_str(), &published));
    counts.rows.iter().for_each(|(row, messages)| report.add_record(record(row).with_count(*messages)));
    let text = report.to_rfc5322(submitter.as_str(), from.to_string(), [to.to_string().as_str()].into_iter())?;
    // The crate writes a long subject as encoded words, which the grammar of RFC 9990 does not permit.
    let (before, rest) = text.split_once("\r\nSubject:").ok_or_else(|| io::Error::other("no subject"))?;
    let after: String = rest.split_inclusive('\n').skip(1).skip_while(|line| line.starts_with([' ', '\t'])).collect();
    Ok(format!(
        "{before}\r\nSubject: Report Domain: {}\r\n Submitter: {submitter}\r\n Report-ID: <{id}>\r\n{after}",
        counts.domain
    ))
}

fn record(row: &DmarcRow) -> Record {
    let aligned = |is_aligned| if is_aligned { DmarcResult::Pass } else { DmarcResult::Fail };
    let spf = SPFAuthResult::new().with_domain(&row.spf.0).with_scope(SPFDomainScope::MailFrom);
    let mut record = Record::new()
        .with_source_ip(row.source)
        .with_header_from(&row.author)
        .with_envelope_from(&row.spf.0)
        .with_dmarc_spf_result(aligned(row.is_spf_aligned))
        .with_dmarc_dkim_result(aligned(row.is_dkim_aligned))
        .with_spf_auth_result(spf.with_result(row.spf.1.parse().unwrap_or(SpfResult::None)))
        .with_action_disposition(match row.disposition {
            Disposition::None => ActionDisposition::None,
            Disposition::Quarantine => ActionDisposition::Quarantine,
            Disposition::Reject => ActionDisposition::Reject,
        });
    if row.disposition != row.requested {
        record = record.with_policy_override_reason(PolicyOverrideReason::new(PolicyOverride::LocalPolicy));
    }
    row.dkim.iter().fold(record, |record, (domain, selector, result)| {
        let result = result.parse().unwrap_or(DkimResult::None);
        record.with_dkim_auth_result(
            DKIMAuthResult::new().with_domain(domain).with_selector(selector).with_result(result),
        )
    })
}
