//! The metrics of sources and of the LDAP server.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_source_failing` | gauge: source | 1 while this gateway cannot check all passwords at the source, else 0 |
//! | `securanet_source_sync_failing` | gauge: source | 1 if this gateway synchronises the source and its last run failed or was refused, else 0 |
//! | `securanet_source_conflicts` | gauge: source | entries that the last run of this gateway has left unchanged because of a conflict |
//! | `securanet_source_loops_total` | counter: source | recipients refused because Exchange and the source assign them to each other |
//! | `securanet_source_searches_total` | counter | LDAP search requests; each page is one |
//! | `securanet_ldap_search_seconds` | histogram: result | searches of clients, by LDAP result code |

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use securanet_gateway::model::source::SourceName;

const FAILING: &str = "securanet_source_failing";
const SYNC_FAILING: &str = "securanet_source_sync_failing";
const CONFLICTS: &str = "securanet_source_conflicts";
const LOOPS: &str = "securanet_source_loops_total";
const SEARCHES: &str = "securanet_source_searches_total";
const SERVED: &str = "securanet_ldap_search_seconds";

/// Registers the descriptions; call once, after the recorder is installed.
pub fn describe() {
    describe_gauge!(FAILING, "whether this gateway cannot check all passwords at the source");
    describe_gauge!(SYNC_FAILING, "whether the last synchronisation by this gateway failed or was refused");
    describe_gauge!(CONFLICTS, "entries left unchanged because of a conflict");
    describe_counter!(LOOPS, "recipients refused because Exchange and the source assign them to each other");
    describe_counter!(SEARCHES, "LDAP search requests");
    describe_histogram!(SERVED, Unit::Seconds, "searches of LDAP clients");
}

pub(crate) fn failing(source: &SourceName, is_failing: bool) {
    gauge!(FAILING, "source" => source.to_string()).set(u8::from(is_failing));
}

pub(crate) fn synchronised(source: &SourceName, is_failing: bool, conflicts: usize) {
    gauge!(SYNC_FAILING, "source" => source.to_string()).set(u8::from(is_failing));
    gauge!(CONFLICTS, "source" => source.to_string()).set(conflicts as f64);
}

pub(crate) fn loop_refused(source: &SourceName) {
    counter!(LOOPS, "source" => source.to_string()).increment(1);
}

pub(crate) fn searched() {
    counter!(SEARCHES).increment(1);
}

pub(crate) fn search_served(result: i64, time: std::time::Duration) {
    histogram!(SERVED, "result" => result.to_string()).record(time);
}
