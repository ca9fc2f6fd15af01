//! Metrics of outbound mail.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_outbound_recipients` | gauge: group, state | recipients in a group's queue: `waiting`, `taken`, `held` |
//! | `securanet_outbound_oldest_seconds` | gauge: group | age of the oldest message with an undelivered recipient |
//! | `securanet_outbound_in_memory` | gauge | recipients that this worker holds in memory |
//! | `securanet_outbound_repeats_total` | counter: group | duplicate submissions that the group's queue has ignored since the group was created; every process that reads the group reports the same number |
//! | `securanet_outbound_attempts_total` | counter: outcome | completed attempts: `delivered`, `answer_4xx`, `connection`, `dns`, `tls`, `permanent`, `no_such_domain` (or it has no mail host), `postponed` (greylisting or a rate limit of the remote server), `not_tried` (a local fault), `uncertain`, `expanded` (a local address forwarded the message to several recipients) |
//! | `securanet_outbound_attempt_seconds` | histogram | duration of an attempt |
//! | `securanet_outbound_uncertain_total` | counter | attempts that lost the connection after the final dot, so the message may have been delivered |
//! | `securanet_outbound_tls_total` | counter: tls | attempts by TLS version, `none` without TLS |
//! | `securanet_outbound_sessions_open` | gauge | connections to other servers, open or being opened |
//! | `securanet_outbound_sessions_total` | counter: outcome | connection attempts, `opened` or `failed` |
//! | `securanet_outbound_no_route_total` | counter: reason | destinations without a usable host: `no_such_domain`, `null_mx`, `no_mail_host`, `dns`, `resolver_dead`, `loop`, `address`, `tls`, `no_route` |
//! | `securanet_outbound_takeovers_total` | counter | expired leases whose recipients were requeued |
//! | `securanet_outbound_leases_lost_total` | counter | leases that expired while the worker still held recipients, because the store did not answer in time |
//! | `securanet_outbound_reports_total` | counter: notice | DSNs sent: `failure`, `delay`, `success` |
//! | `securanet_outbound_double_bounces_total` | counter: outcome | DSNs that could not be delivered: `dropped`, or reported to the `postmaster` |
//! | `securanet_outbound_probes_total` | counter: outcome | probes of unreachable destinations: `alive` or `dead` |
//! | `securanet_outbound_died_total` | counter: task | tasks that panicked and were restarted: `group`, `settler`, `intender`, `timer`, `session` |
//! | `securanet_outbound_tls_sessions_total` | counter: policy, result | sessions counted for TLS reports: policy `sts`, `tlsa`, `no-policy-found`; result `success` or a result type of RFC 8460 4.3 |
//! | `securanet_outbound_tls_reports_total` | counter: outcome | TLS reports, `sent` or `failed` |
//! | `securanet_outbound_tls_uncounted_total` | counter | sessions left out of TLS reports, because there were too many domains in one minute |
//! | `securanet_outbound_uplink_dead` | gauge | 1 while no destination answers and this node's uplink is considered down |

use std::{fmt::Debug, time::Duration};

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use securanet_gateway::model::{
    GroupId, UnixMillis,
    outbound::{Attempt, Notice, OutboundDepth, Outcome},
    tls_report::{TlsPolicyKind, TlsResult},
};

use crate::{dns::DnsFailure, route::RouteFailure};

const RECIPIENTS: &str = "securanet_outbound_recipients";
const OLDEST: &str = "securanet_outbound_oldest_seconds";
const IN_MEMORY: &str = "securanet_outbound_in_memory";
const QUEUE_REPEATS: &str = "securanet_outbound_repeats_total";
const ATTEMPTS: &str = "securanet_outbound_attempts_total";
const ATTEMPT_SECONDS: &str = "securanet_outbound_attempt_seconds";
const UNCERTAIN: &str = "securanet_outbound_uncertain_total";
const TLS: &str = "securanet_outbound_tls_total";
const SESSIONS_OPEN: &str = "securanet_outbound_sessions_open";
const SESSIONS: &str = "securanet_outbound_sessions_total";
const NO_ROUTE: &str = "securanet_outbound_no_route_total";
const TAKEOVERS: &str = "securanet_outbound_takeovers_total";
const LEASES_LOST: &str = "securanet_outbound_leases_lost_total";
const REPORTS: &str = "securanet_outbound_reports_total";
const DOUBLE_BOUNCES: &str = "securanet_outbound_double_bounces_total";
const PROBES: &str = "securanet_outbound_probes_total";
const PANICKED: &str = "securanet_outbound_died_total";
const TLS_SESSIONS: &str = "securanet_outbound_tls_sessions_total";
const TLS_REPORTS: &str = "securanet_outbound_tls_reports_total";
const TLS_UNCOUNTED: &str = "securanet_outbound_tls_uncounted_total";
const UPLINK_DOWN: &str = "securanet_outbound_uplink_dead";

/// Registers the description of each metric. Call it once, after the recorder is installed.
pub fn describe() {
    describe_gauge!(RECIPIENTS, "recipients in the outbound queue");
    describe_gauge!(OLDEST, Unit::Seconds, "age of the oldest undelivered message in the outbound queue");
    describe_gauge!(IN_MEMORY, "recipients that the outbound worker holds in memory");
    describe_counter!(QUEUE_REPEATS, "duplicate submissions that the outbound queue ignored");
    describe_counter!(ATTEMPTS, "completed delivery attempts");
    describe_histogram!(ATTEMPT_SECONDS, Unit::Seconds, "duration of a delivery attempt");
    describe_counter!(UNCERTAIN, "attempts without a reply to the final dot; the message may have been delivered");
    describe_counter!(TLS, "delivery attempts by TLS version");
    describe_gauge!(SESSIONS_OPEN, "open connections to remote servers");
    describe_counter!(SESSIONS, "connection attempts to remote servers");
    describe_counter!(NO_ROUTE, "attempts without a usable destination host");
    describe_counter!(TAKEOVERS, "expired outbound leases whose recipients were requeued");
    describe_counter!(LEASES_LOST, "outbound leases that expired while the worker still held recipients");
    describe_counter!(REPORTS, "delivery status notifications sent");
    describe_counter!(DOUBLE_BOUNCES, "delivery status notifications that could not be delivered");
    describe_counter!(PROBES, "probes of unreachable destinations");
    describe_counter!(PANICKED, "outbound tasks that panicked and were restarted");
    describe_counter!(TLS_SESSIONS, "outbound sessions by TLS policy and result");
    describe_counter!(TLS_REPORTS, "TLS reports to other domains");
    describe_counter!(TLS_UNCOUNTED, "sessions left out of TLS reports");
    describe_gauge!(UPLINK_DOWN, "1 while no destination answers and the uplink is considered down");
    gauge!(UPLINK_DOWN).set(0.0);
    start_at_zero();
}

/// Exports the counters of alerts before their first event, which Prometheus' `increase` would otherwise miss.
fn start_at_zero() {
    counter!(ATTEMPTS, "outcome" => "permanent").increment(0);
    counter!(UNCERTAIN).increment(0);
    counter!(TAKEOVERS).increment(0);
    counter!(LEASES_LOST).increment(0);
    for reason in ["resolver_dead", "no_route"] {
        counter!(NO_ROUTE, "reason" => reason).increment(0);
    }
    for outcome in ["postmaster", "dropped"] {
        counter!(DOUBLE_BOUNCES, "outcome" => outcome).increment(0);
    }
    for task in ["group", "settler", "intender", "timer", "session"] {
        counter!(PANICKED, "task" => task).increment(0);
    }
}

/// Exports the depth of a group's queue. Stores call it too, so that it is known while no worker runs.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float; counts below 2^52 are exact in it")]
pub fn depth(group: GroupId, depth: &OutboundDepth, now: UnixMillis) {
    for (state, count) in [("waiting", depth.waiting), ("taken", depth.taken), ("held", depth.held)] {
        gauge!(RECIPIENTS, "group" => group.to_string(), "state" => state).set(count as f64);
    }
    let age_millis = depth.oldest.map_or(0, |oldest| now.millis_since(oldest));
    gauge!(OLDEST, "group" => group.to_string()).set(age_millis as f64 / 1000.0);
    counter!(QUEUE_REPEATS, "group" => group.to_string()).absolute(depth.repeats);
}

#[expect(clippy::cast_precision_loss, reason = "a gauge is a float; a bounded count is exact in it")]
pub(crate) fn in_memory(recipients: usize) {
    gauge!(IN_MEMORY).set(recipients as f64);
}

/// The label of an attempt's outcome in metrics and logs.
pub(crate) const fn outcome_name(tried: &Attempt) -> &'static str {
    match tried.outcome {
        Outcome::Delivered { .. } => "delivered",
        Outcome::TemporaryAnswer => "answer_4xx",
        Outcome::TemporaryConnection => "connection",
        Outcome::TemporaryDns => "dns",
        Outcome::TemporaryTls => "tls",
        Outcome::Permanent => "permanent",
        Outcome::NoSuchDomain => "no_such_domain",
        Outcome::NotTried { .. } if tried.is_postponed() => "postponed",
        Outcome::NotTried { .. } => "not_tried",
        Outcome::Uncertain => "uncertain",
        Outcome::Expanded => "expanded",
    }
}

pub(crate) fn attempt(tried: &Attempt) {
    counter!(ATTEMPTS, "outcome" => outcome_name(tried)).increment(1);
    histogram!(ATTEMPT_SECONDS).record(Duration::from_millis(tried.took_millis.into()).as_secs_f64());
    if tried.outcome == Outcome::Uncertain {
        counter!(UNCERTAIN).increment(1);
    }
    if tried.host.is_some() {
        let version = tried.tls.as_deref().and_then(|tls| tls.split(' ').find(|word| word.starts_with("TLSv")));
        counter!(TLS, "tls" => version.map_or_else(|| "none".to_owned(), str::to_owned)).increment(1);
    }
}

/// Counts one connection while this value lives.
pub(crate) struct OpenSession(metrics::Gauge);

impl OpenSession {
    pub(crate) fn new() -> Self {
        let open = gauge!(SESSIONS_OPEN);
        open.increment(1);
        Self(open)
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}

pub(crate) fn opened(done: bool) {
    counter!(SESSIONS, "outcome" => if done { "opened" } else { "failed" }).increment(1);
}

pub(crate) fn no_route(failure: &RouteFailure) {
    let reason = match failure {
        RouteFailure::Dns(DnsFailure::NoSuchDomain(_)) => "no_such_domain",
        RouteFailure::Dns(DnsFailure::NullMx(_)) => "null_mx",
        RouteFailure::Dns(DnsFailure::NoMailHost(_)) => "no_mail_host",
        RouteFailure::Dns(DnsFailure::Temporary { .. }) => "dns",
        RouteFailure::Dns(DnsFailure::ResolverUnavailable(_)) => "resolver_dead",
        RouteFailure::LoopsBack(_) => "loop",
        RouteFailure::NoUsableAddress(_) | RouteFailure::ForbiddenAddress { .. } => "address",
        RouteFailure::Tls { .. } => "tls",
        RouteFailure::NoRoute(_) => "no_route",
    };
    counter!(NO_ROUTE, "reason" => reason).increment(1);
}

pub(crate) fn took_over() {
    counter!(TAKEOVERS).increment(1);
}

pub(crate) fn lease_lost() {
    counter!(LEASES_LOST).increment(1);
}

fn lower(word: impl Debug) -> String {
    format!("{word:?}").to_ascii_lowercase()
}

pub(crate) fn reported(notice: Notice) {
    counter!(REPORTS, "notice" => lower(notice)).increment(1);
}

pub(crate) fn double_bounced(to_postmaster: bool) {
    counter!(DOUBLE_BOUNCES, "outcome" => if to_postmaster { "postmaster" } else { "dropped" }).increment(1);
}

pub(crate) fn probed(alive: bool) {
    counter!(PROBES, "outcome" => if alive { "alive" } else { "dead" }).increment(1);
}

pub(crate) fn task_panicked(task: &'static str) {
    counter!(PANICKED, "task" => task).increment(1);
}

pub(crate) fn uplink_down(dead: bool) {
    gauge!(UPLINK_DOWN).set(if dead { 1.0 } else { 0.0 });
}

pub(crate) fn tls_session(policy: TlsPolicyKind, failed: Option<TlsResult>) {
    let result = failed.map_or("success", TlsResult::name);
    counter!(TLS_SESSIONS, "policy" => policy.name(), "result" => result).increment(1);
}

pub(crate) fn tls_report(outcome: &'static str) {
    counter!(TLS_REPORTS, "outcome" => outcome).increment(1);
}

pub(crate) fn tls_not_counted() {
    counter!(TLS_UNCOUNTED).increment(1);
}
