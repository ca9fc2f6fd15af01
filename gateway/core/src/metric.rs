//! The metrics that all protocols share.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_connections_open` | gauge: protocol, listener | open connections |
//! | `securanet_connections_total` | counter: protocol, listener | connections passed to their protocol |
//! | `securanet_connections_refused_total` | counter: protocol, listener, reason | refused connections: `too_many_connections`, `too_many_from_address`, `banned`, `draining`, `proxy_header`, `tls_handshake`, `broken` |
//! | `securanet_accept_errors_total` | counter: listener | `accept` failed (out of file descriptors) |
//! | `securanet_tls_handshakes_total` | counter: version | successful handshakes, `TLSv1.2` or `TLSv1.3` |
//! | `securanet_tls_certificate_expiry_seconds` | gauge: listener, certificate (its file) | notAfter, Unix time |
//! | `securanet_tls_reloads_total` | counter: listener, outcome | certificate reloads, `done` or `failed` |
//! | `securanet_logins_total` | counter: mechanism, outcome | attempts: `done`, `refused`, `disabled`, `password_expired`, `too_many_attempts`, `too_many_sessions`, `malformed`, `unavailable` |
//! | `securanet_login_hashes_total` | counter | argon2id computations |
//! | `securanet_login_hash_seconds` | histogram | one computation, waiting for a core excluded |
//! | `securanet_login_remembered_total` | counter | logins answered from the cache of verified credentials |
//! | `securanet_login_delay_seconds` | histogram | delay imposed on an attempt |
//! | `securanet_logins_ended_total` | counter: reason | accounts whose open sessions were closed: `credentials`, `suspended`, `deleted`, `moved`, `policy` |
//! | `securanet_source_logins_total` | counter: outcome | passwords of linked accounts: `accepted` or `rejected` by the source, `repeated` (known to be wrong, not sent), `withheld` (not sent, to avoid a lockout), `cached` (accepted by the cached verifier) |
//! | `securanet_bans_total` | counter | addresses and networks that this gateway has banned |
//! | `securanet_accounts_suspected_total` | counter: measure | accounts that seemed compromised: `notify`, `hold` or `block` |
//! | `securanet_messages_screened_total` | counter: action, check | messages that were not simply delivered: `mark`, `junk`, `quarantine`, `defer` or `reject` |
//! | `securanet_quarantine_bytes` | gauge | size of the quarantine, on the leader of group 1 |
//! | `securanet_message_lists_opened_total` | counter: outcome | opened mailboxes whose cached message list was `unchanged`, was `updated` with changes, or had to be `read` |
//! | `securanet_message_lists_bytes` | gauge | memory of the cached message lists |
//! | `securanet_address_books_bytes` | gauge | memory of the copies of personal address books |
//! | `securanet_senders_replaced_total` | counter | forwarded copies whose sender was replaced by the postmaster, because the SRS address would have been too long; counted at RCPT, and again if the mail was queued |
//! | `securanet_store_reachable` | gauge: store (its address) | 1 if this gateway is connected to the store, else 0; NaN after the store was removed |
//! | `securanet_store_missed_tries_total` | counter: store | failed requests to a store: it was unreachable, without quorum, out of space, or not the leader |

use std::{path::Path, time::Duration};

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};

const CONNECTIONS_OPEN: &str = "securanet_connections_open";
const CONNECTIONS: &str = "securanet_connections_total";
const CONNECTIONS_REFUSED: &str = "securanet_connections_refused_total";
const ACCEPT_ERRORS: &str = "securanet_accept_errors_total";
const TLS_HANDSHAKES: &str = "securanet_tls_handshakes_total";
const TLS_EXPIRY: &str = "securanet_tls_certificate_expiry_seconds";
const TLS_RELOADS: &str = "securanet_tls_reloads_total";
const LOGINS: &str = "securanet_logins_total";
const LOGIN_HASHES: &str = "securanet_login_hashes_total";
const LOGIN_HASH_SECONDS: &str = "securanet_login_hash_seconds";
const LOGIN_REMEMBERED: &str = "securanet_login_remembered_total";
const LOGIN_DELAY: &str = "securanet_login_delay_seconds";
const LOGIN_ENDED: &str = "securanet_logins_ended_total";
const SOURCE_LOGINS: &str = "securanet_source_logins_total";
const BANS: &str = "securanet_bans_total";
const SUSPECTED: &str = "securanet_accounts_suspected_total";
const SCREENED: &str = "securanet_messages_screened_total";
const QUARANTINE_BYTES: &str = "securanet_quarantine_bytes";
const LISTS_OPENED: &str = "securanet_message_lists_opened_total";
const BOOKS_BYTES: &str = "securanet_address_books_bytes";
const LISTS_BYTES: &str = "securanet_message_lists_bytes";
const SENDERS_REPLACED: &str = "securanet_senders_replaced_total";
const STORE_REACHABLE: &str = "securanet_store_reachable";
const STORE_MISSED: &str = "securanet_store_missed_tries_total";

/// Registers the descriptions; call once, after the recorder is installed.
pub fn describe() {
    describe_gauge!(CONNECTIONS_OPEN, "open connections");
    describe_counter!(CONNECTIONS, "connections passed to their protocol");
    describe_counter!(CONNECTIONS_REFUSED, "connections refused before their protocol started");
    describe_counter!(ACCEPT_ERRORS, "failed accept calls, usually because of missing file descriptors");
    describe_counter!(TLS_HANDSHAKES, "successful TLS handshakes");
    describe_gauge!(TLS_EXPIRY, Unit::Seconds, "notAfter of a certificate in use, as Unix time");
    describe_counter!(TLS_RELOADS, "reloads of certificates");
    describe_counter!(BANS, "addresses and networks that this gateway has banned");
    describe_counter!(SUSPECTED, "accounts that seemed compromised");
    // An alert needs the series before its first increase.
    ["notify", "hold", "block"].into_iter().for_each(|measure| counter!(SUSPECTED, "measure" => measure).increment(0));
    describe_counter!(SCREENED, "messages that were not simply delivered");
    describe_gauge!(QUARANTINE_BYTES, Unit::Bytes, "size of the quarantine");
    describe_counter!(LOGINS, "login attempts");
    describe_counter!(LOGIN_HASHES, "argon2id computations");
    describe_histogram!(LOGIN_HASH_SECONDS, Unit::Seconds, "one argon2id computation");
    describe_counter!(LOGIN_REMEMBERED, "logins answered from the cache of verified credentials");
    describe_histogram!(LOGIN_DELAY, Unit::Seconds, "delay imposed on a login attempt");
    describe_counter!(LOGIN_ENDED, "accounts whose open sessions were closed because the account changed");
    describe_counter!(
        SENDERS_REPLACED,
        "forwarded copies whose sender was replaced by the postmaster, because the SRS address would have been too long"
    );
    describe_counter!(SOURCE_LOGINS, "passwords of linked accounts, by outcome");
    describe_counter!(LISTS_OPENED, "opened mailboxes, by the state of their cached message list");
    describe_gauge!(LISTS_BYTES, Unit::Bytes, "memory of the cached message lists");
    describe_gauge!(BOOKS_BYTES, Unit::Bytes, "memory of the copies of personal address books");
    describe_gauge!(STORE_REACHABLE, "whether this gateway is connected to the store");
    describe_counter!(STORE_MISSED, "failed requests to a store");
}

pub(crate) fn source_login(outcome: &'static str) {
    counter!(SOURCE_LOGINS, "outcome" => outcome).increment(1);
}

pub(crate) fn message_list_opened(outcome: &'static str) {
    counter!(LISTS_OPENED, "outcome" => outcome).increment(1);
}

pub(crate) fn message_lists_size(bytes: usize) {
    gauge!(LISTS_BYTES).set(bytes as f64);
}

pub(crate) fn address_books_size(bytes: usize) {
    gauge!(BOOKS_BYTES).set(bytes as f64);
}

pub(crate) fn sender_replaced() {
    counter!(SENDERS_REPLACED).increment(1);
}

/// Sets the connection state of a store.
pub(crate) fn store_reachable(store: &str, reachable: bool) {
    gauge!(STORE_REACHABLE, "store" => store.to_owned()).set(if reachable { 1.0 } else { 0.0 });
}

/// Marks a store as removed from the cluster.
pub(crate) fn store_gone(store: &str) {
    gauge!(STORE_REACHABLE, "store" => store.to_owned()).set(f64::NAN);
}

/// Counts a failed request to a store.
pub(crate) fn store_missed(store: &str) {
    counter!(STORE_MISSED, "store" => store.to_owned()).increment(1);
}

/// Publishes a listener's connections as zero before the first one: an autoscaler counts a pod without the metric as
/// fully used when it scales down.
pub(crate) fn listening(protocol: &'static str, listener: &str) {
    counter!(CONNECTIONS, "protocol" => protocol, "listener" => listener.to_owned()).increment(0);
    gauge!(CONNECTIONS_OPEN, "protocol" => protocol, "listener" => listener.to_owned()).increment(0);
}

/// Counts one open connection for as long as it lives.
pub(crate) struct OpenConnection(metrics::Gauge);

impl OpenConnection {
    pub(crate) fn new(protocol: &'static str, listener: &str) -> Self {
        counter!(CONNECTIONS, "protocol" => protocol, "listener" => listener.to_owned()).increment(1);
        let open = gauge!(CONNECTIONS_OPEN, "protocol" => protocol, "listener" => listener.to_owned());
        open.increment(1);
        Self(open)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}

pub(crate) fn connection_refused(protocol: &'static str, listener: &str, reason: &'static str) {
    counter!(CONNECTIONS_REFUSED, "protocol" => protocol, "listener" => listener.to_owned(), "reason" => reason)
        .increment(1);
}

pub(crate) fn accept_failed(listener: &str) {
    counter!(ACCEPT_ERRORS, "listener" => listener.to_owned()).increment(1);
}

pub(crate) fn handshake_done(version: &'static str) {
    counter!(TLS_HANDSHAKES, "version" => version).increment(1);
}

#[expect(clippy::cast_precision_loss, reason = "a gauge is a float; Unix time in seconds is exact in it")]
pub(crate) fn certificate_expires(listener: &str, certificate: &Path, unix_seconds: i64) {
    gauge!(TLS_EXPIRY, "listener" => listener.to_owned(), "certificate" => certificate.display().to_string())
        .set(unix_seconds as f64);
    // Without a first value, Prometheus' `increase` would miss the first failure.
    counter!(TLS_RELOADS, "listener" => listener.to_owned(), "outcome" => "failed").increment(0);
}

pub(crate) fn certificates_reloaded(listener: &str, done: bool) {
    let outcome = if done { "done" } else { "failed" };
    counter!(TLS_RELOADS, "listener" => listener.to_owned(), "outcome" => outcome).increment(1);
}

pub(crate) fn login(mechanism: &'static str, outcome: &'static str) {
    counter!(LOGINS, "mechanism" => mechanism, "outcome" => outcome).increment(1);
}

pub(crate) fn login_hashed(took: Duration) {
    counter!(LOGIN_HASHES).increment(1);
    histogram!(LOGIN_HASH_SECONDS).record(took.as_secs_f64());
}

pub(crate) fn login_remembered() {
    counter!(LOGIN_REMEMBERED).increment(1);
}

pub(crate) fn login_delayed(by: Duration) {
    histogram!(LOGIN_DELAY).record(by.as_secs_f64());
}

pub(crate) fn logins_ended(reason: &'static str) {
    counter!(LOGIN_ENDED, "reason" => reason).increment(1);
}

pub(crate) fn banned() {
    counter!(BANS).increment(1);
}

pub(crate) fn suspected(measure: &'static str) {
    counter!(SUSPECTED, "measure" => measure).increment(1);
}

pub(crate) fn screened(action: &'static str, check: &str) {
    counter!(SCREENED, "action" => action, "check" => check.to_owned()).increment(1);
}

pub(crate) fn quarantine_bytes(size_bytes: u64) {
    gauge!(QUARANTINE_BYTES).set(size_bytes as f64);
}
