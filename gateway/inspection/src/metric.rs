//! The metrics of the checks of incoming mail.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_authentication_results_total` | counter: method, result | results of SPF and DMARC, and of each DKIM signature |
//! | `securanet_authentication_resolver_down` | gauge | 1 while incoming mail is not checked because no DNS resolver responds, else 0 |

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::results::Entry;

const RESULTS: &str = "securanet_authentication_results_total";
const RESOLVER_DOWN: &str = "securanet_authentication_resolver_down";

/// Registers the descriptions; call once, after the recorder is installed.
pub fn describe() {
    describe_counter!(RESULTS, "results of SPF, DKIM and DMARC");
    describe_gauge!(RESOLVER_DOWN, "whether incoming mail is not checked because no DNS resolver responds");
    resolver_down(false);
}

pub(crate) fn checked(entry: &Entry) {
    counter!(RESULTS, "method" => entry.method.name(), "result" => entry.verdict.name()).increment(1);
}

pub(crate) fn resolver_down(is_down: bool) {
    gauge!(RESOLVER_DOWN).set(u8::from(is_down));
}
