//! Results for DMARC aggregate reports to other domains (RFC 9990), by day and domain.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{DomainName, UnixMillis};

/// Distinct rows of a report; results of further ones are left out.
pub const REPORT_ROWS_MAX: usize = 500;
/// Reports that wait to be sent.
pub const REPORTS_MAX: u64 = 20_000;

/// What happened to a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Disposition {
    /// It was delivered.
    None,
    /// It went to Junk or into quarantine.
    Quarantine,
    /// It was rejected.
    Reject,
}

/// The results of a message. Those of SPF and DKIM are keywords of RFC 8601.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct DmarcRow {
    /// The client's address.
    pub source: IpAddr,
    /// The domain in From.
    pub author: String,
    /// The domain that SPF checked, and the result.
    pub spf: (String, String),
    /// Domain, selector and result of the first signatures.
    pub dkim: Vec<(String, String, String)>,
    /// Whether SPF passed for an aligned domain.
    pub is_spf_aligned: bool,
    /// Whether DKIM did.
    pub is_dkim_aligned: bool,
    /// What the domain asked for.
    pub requested: Disposition,
    /// What happened.
    pub disposition: Disposition,
}

/// Numbers of messages for one report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DmarcCounts {
    /// Days since 1970, in UTC.
    pub day: u32,
    /// The domain whose record applied.
    pub domain: DomainName,
    /// The text of the record.
    pub record: String,
    /// Distinct results, each with its number of messages.
    pub rows: Vec<(DmarcRow, u32)>,
}

impl DmarcCounts {
    /// Adds messages.
    pub fn add(&mut self, row: &DmarcRow, messages: u32) {
        match self.rows.binary_search_by(|(other, _)| other.cmp(row)) {
            Ok(at) => self.rows[at].1 = self.rows[at].1.saturating_add(messages),
            Err(at) if self.rows.len() < REPORT_ROWS_MAX => self.rows.insert(at, (row.clone(), messages)),
            Err(_) => {}
        }
    }
}

/// A report that is not sent yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DmarcReport {
    /// When it is to be sent.
    pub due: UnixMillis,
    /// Its content.
    pub counts: DmarcCounts,
}
