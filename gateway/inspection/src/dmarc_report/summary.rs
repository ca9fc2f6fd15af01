//! Sums up received DMARC reports by domain and sending address.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use mail_auth::report::{ActionDisposition, DmarcResult, Report};

/// Size of the XML of one report.
const REPORT_BYTES_MAX: usize = 20 * 1024 * 1024;

/// The messages that one address has sent with one domain in From.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Source {
    /// All of them.
    pub messages: u64,
    /// Those for which SPF passed for an aligned domain.
    pub spf: u64,
    /// Those for which DKIM did.
    pub dkim: u64,
    /// Those for which neither did.
    pub failed: u64,
    /// Those that were rejected or quarantined.
    pub refused: u64,
    /// The organisations that have reported them.
    pub reporters: BTreeSet<String>,
}

/// The sum of reports. One that was received twice counts once.
#[derive(Debug, Default)]
pub struct Summary {
    /// By domain in From and sending address.
    pub sources: BTreeMap<(String, IpAddr), Source>,
    /// Organisation and id of each report.
    pub reports: BTreeSet<(String, String)>,
}

impl Summary {
    /// Adds the report in a message, as XML, gzip or zip; returns whether there is a valid one.
    pub fn add(&mut self, message: &[u8]) -> bool {
        let Ok(report) = Report::parse_rfc5322(message, REPORT_BYTES_MAX) else { return false };
        if !self.reports.insert((report.org_name().to_owned(), report.report_id().to_owned())) {
            return true;
        }
        for record in report.records() {
            let Some(address) = record.source_ip() else { continue };
            let source = self.sources.entry((record.header_from().to_lowercase(), address)).or_default();
            let spf = record.dmarc_spf_result() == DmarcResult::Pass;
            let dkim = record.dmarc_dkim_result() == DmarcResult::Pass;
            let is_refused =
                matches!(record.action_disposition(), ActionDisposition::Quarantine | ActionDisposition::Reject);
            let count = |counts: bool| u64::from(record.count()) * u64::from(counts);
            source.messages += count(true);
            source.spf += count(spf);
            source.dkim += count(dkim);
            source.failed += count(!spf && !dkim);
            source.refused += count(is_refused);
            source.reporters.insert(report.org_name().to_owned());
        }
        true
    }
}
