//! The metrics of the checks of incoming mail.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_authentication_results_total` | counter: method, result | results of SPF, DMARC and ARC, and of each DKIM signature |
//! | `securanet_authentication_resolver_down` | gauge | 1 while incoming mail is not checked because no DNS resolver responds, else 0 |
//! | `securanet_filter_results_total` | counter: filter, result | messages by the result of an external filter: `pass`, `fail` or `not_checked` |
//! | `securanet_filter_down` | gauge: filter | 1 while the filter fails its test, so that it checks no mail, else 0 |
//! | `securanet_filter_trained_total` | counter: filter, class | messages with which rspamd was trained: `spam` or `ham` |

use std::sync::OnceLock;

use metrics::{Counter, counter, describe_counter, describe_gauge, gauge};

use crate::results::{Entry, Method, Verdict};

const RESULTS: &str = "securanet_authentication_results_total";
const RESOLVER_DOWN: &str = "securanet_authentication_resolver_down";
const FILTERED: &str = "securanet_filter_results_total";
const FILTER_DOWN: &str = "securanet_filter_down";
const TRAINED: &str = "securanet_filter_trained_total";

/// Registers the descriptions; call once, after the recorder is installed.
pub fn describe() {
    describe_counter!(RESULTS, "results of SPF, DKIM and DMARC");
    describe_gauge!(RESOLVER_DOWN, "whether incoming mail is not checked because no DNS resolver responds");
    describe_counter!(FILTERED, "messages by the result of an external filter");
    describe_gauge!(FILTER_DOWN, "whether an external filter fails its test");
    describe_counter!(TRAINED, "messages with which rspamd was trained");
    resolver_down(false);
}

pub(crate) fn checked(entry: &Entry) {
    static COUNTERS: [[OnceLock<Counter>; Verdict::COUNT]; Method::COUNT] =
        [const { [const { OnceLock::new() }; Verdict::COUNT] }; Method::COUNT];
    let register = || counter!(RESULTS, "method" => entry.method.name(), "result" => entry.verdict.name());
    COUNTERS[entry.method as usize][entry.verdict as usize].get_or_init(register).increment(1);
}

pub(crate) fn resolver_down(is_down: bool) {
    gauge!(RESOLVER_DOWN).set(u8::from(is_down));
}

pub(crate) fn filtered(filter: &str, result: &'static str) {
    counter!(FILTERED, "filter" => filter.to_owned(), "result" => result).increment(1);
}

pub(crate) fn filter_down(filter: &str, is_down: bool) {
    gauge!(FILTER_DOWN, "filter" => filter.to_owned()).set(u8::from(is_down));
}

pub(crate) fn trained(filter: &str, is_spam: bool) {
    counter!(TRAINED, "filter" => filter.to_owned(), "class" => if is_spam { "spam" } else { "ham" }).increment(1);
}
