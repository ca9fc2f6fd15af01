//! The list of all policies.

use super::{Kind, Policy, filter, protection};
use crate::{contacts, deleted, level::Level, placement, source};

/// The policy for how long an unreachable store keeps its votes.
pub const REPLACE_AFTER: &str = "cluster.replace_after";

/// The policy for the placement of new accounts.
pub const ACCOUNT_PLACEMENT: &str = "account.placement";

/// The policy for whether replicas move to even out the stores of a site: `on` or `off`.
pub const CLUSTER_REBALANCE: &str = "cluster.rebalance";

/// The policy for the size above which a shard gets no new accounts. See [`super::bytes_of`]; empty means no limit.
pub const SHARD_BYTES_MAX: &str = "cluster.shard_bytes_max";

/// The policy that stops everything which deletes or overwrites data by itself. A restore of the cluster sets it.
pub const CLUSTER_PAUSED: &str = "cluster.paused";

/// Longest time for which deleted mail stays recoverable: ten years.
const KEEP_SECONDS_MAX: u32 = 3650 * 86_400;
/// Longest delay between two attempts: 30 days.
const RETRY_SECONDS_MAX: u32 = 30 * 86_400;

/// All policies, sorted by key.
pub const CATALOGUE: &[Policy] = &{
    let mut policies = [ENTRIES[0].policy; ENTRIES.len()];
    let mut at = 0;
    while at < policies.len() {
        policies[at] = ENTRIES[at].policy;
        at += 1;
    }
    policies
};

/// A policy with the level from which a group knows it.
struct Entry {
    policy: Policy,
    level: Level,
}

impl Policy {
    const fn since(self, level: Level) -> Entry {
        Entry { policy: self, level }
    }
}

/// The level from which a group knows the policy with this key. An unknown key is refused at every level.
#[must_use]
pub fn level(key: &str) -> Level {
    ENTRIES.iter().find(|entry| entry.policy.key == key).map_or(Level::FIRST, |entry| entry.level)
}

/// Sorted by key.
const ENTRIES: &[Entry] = &[
    Policy {
        key: "account.app_passwords",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: true,
        about: "whether app passwords may be used to log in",
    }.since(Level::FIRST),
    Policy {
        key: ACCOUNT_PLACEMENT,
        kind: Kind::Placement,
        unit: "",
        default: placement::DEFAULT,
        per_domain: true,
        per_account: true,
        about: "the placement in which accounts belong; new accounts are created there, existing ones stay until they are moved",
    }.since(Level::PLACEMENTS),
    Policy {
        key: CLUSTER_PAUSED,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: false,
        per_account: false,
        about: "whether purging of deleted mail, expiry of the quarantine, backups and synchronisation of sources are paused",
    }.since(Level::PAUSE),
    Policy {
        key: CLUSTER_REBALANCE,
        kind: Kind::Word(&["on", "off"]),
        unit: "",
        default: "on",
        per_domain: false,
        per_account: false,
        about: "whether replicas move to even out the stores of a site; failed and draining stores are replaced in any case",
    }.since(Level::PLACEMENTS),
    Policy {
        key: REPLACE_AFTER,
        kind: Kind::Durations { count_min: 1, count_max: 1, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "10m",
        per_domain: false,
        per_account: false,
        about: "time, at least 10s, for which a store may be unreachable before other stores take over its votes",
    }.since(Level::FIRST),
    Policy {
        key: SHARD_BYTES_MAX,
        kind: Kind::Size,
        unit: "",
        default: "256G",
        per_domain: false,
        per_account: false,
        about: "size of its mail above which a shard of a placement with sites gets no new accounts; empty: no limit",
    }.since(Level::PLACEMENTS),
    Policy {
        key: contacts::ANONYMOUS_NETWORKS,
        kind: Kind::Networks,
        unit: "",
        default: "",
        per_domain: false,
        per_account: false,
        about: "networks, such as those of printers, that may search the company address list by LDAP without a login",
    }.since(Level::CONTACTS),
    Policy {
        key: contacts::COLLECT,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: true,
        about: "whether external recipients of submitted mail are added to the address book Collected addresses",
    }.since(Level::CONTACTS),
    Policy {
        key: contacts::COMPANY_LIST,
        kind: Kind::Word(&["all", "domain", "none"]),
        unit: "",
        default: "all",
        per_domain: true,
        per_account: true,
        about: "the part of the company address list that an account sees; domain: entries of its own domain and of no domain",
    }.since(Level::CONTACTS),
    Policy {
        key: contacts::EXCHANGE_HOST,
        kind: Kind::Host,
        unit: "",
        default: "",
        per_domain: true,
        per_account: false,
        about: "host to which Autodiscover refers users whose mailbox is on Exchange",
    }.since(Level::CONTACTS),
    Policy {
        key: contacts::SYNC_CARDS_MAX,
        kind: Kind::Number { min: 0, max: contacts::COMPANY_CARDS_MAX },
        unit: "cards",
        default: "5000",
        per_domain: true,
        per_account: true,
        about: "size above which the company address list can be searched but not synchronised",
    }.since(Level::CONTACTS),
    Policy {
        key: deleted::BYTES_MAX,
        kind: Kind::Size,
        unit: "",
        default: "",
        per_domain: true,
        per_account: true,
        about: "size of an account's deleted mail above which the newest is purged; empty: twice its quota, or 20G without one",
    }.since(Level::DELETED_MAIL),
    Policy {
        key: deleted::KEEP,
        kind: Kind::Durations { count_min: 1, count_max: 1, seconds_max: KEEP_SECONDS_MAX },
        unit: "",
        default: "14d",
        per_domain: true,
        per_account: true,
        about: "time for which deleted messages and removed accounts can be recovered",
    }.since(Level::DELETED_MAIL),
    filter::AUTHSERV_ID.since(Level::SCREENING),
    filter::BLOCKED_TYPE.since(Level::SCREENING),
    filter::BLOCKED_TYPES.since(Level::SCREENING),
    filter::DMARC_FAIL.since(Level::SCREENING),
    filter::DMARC_REJECT.since(Level::SCREENING),
    filter::DMARC_REPORTS.since(Level::SCREENING),
    filter::DNS_ERROR.since(Level::SCREENING),
    filter::ENCRYPTED_ARCHIVE.since(Level::SCREENING),
    filter::EXEMPT_DOMAINS.since(Level::SCREENING),
    filter::EXEMPT_NETWORKS.since(Level::SCREENING),
    filter::FORGED_OWN_DOMAIN.since(Level::SCREENING),
    filter::GREYLIST.since(Level::SCREENING),
    filter::INVALID_FROM.since(Level::SCREENING),
    filter::JUNK_IN_INBOX.since(Level::SCREENING),
    filter::LARGE_HEADER.since(Level::SCREENING),
    filter::MACROS.since(Level::SCREENING),
    filter::MALWARE.since(Level::SCREENING),
    filter::PHISHING.since(Level::SIGNATURE_CLASSES),
    filter::SPAM_JUNK_SCORE.since(Level::SCREENING),
    filter::SPAM_REJECT_SCORE.since(Level::SCREENING),
    filter::SPAM_SIGNATURE.since(Level::SIGNATURE_CLASSES),
    filter::TRUSTED_SEALERS.since(Level::SCREENING),
    filter::UNWANTED_PROGRAM.since(Level::SIGNATURE_CLASSES),
    Policy {
        key: "login.scram",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: false,
        about: "whether a SCRAM-SHA-256 verifier is stored in addition to the argon2id one when a password is set",
    }.since(Level::FIRST),
    protection::ACCOUNT_FAILURES_PER_DAY.since(Level::PROTECTION),
    protection::ADDRESS_FAILURES_PER_DAY.since(Level::PROTECTION),
    protection::ALLOWED_NETWORKS.since(Level::PROTECTION),
    protection::COMPROMISE_ACTION.since(Level::PROTECTION),
    protection::MESSAGES_PER_HOUR.since(Level::PROTECTION),
    protection::NETWORK_FAILURES_PER_DAY.since(Level::PROTECTION),
    protection::NETWORKS_PER_HOUR.since(Level::PROTECTION),
    protection::RECIPIENTS_PER_HOUR.since(Level::PROTECTION),
    protection::REQUIRE_APP_PASSWORD.since(Level::PROTECTION),
    protection::SPAM_PER_HOUR.since(Level::PROTECTION),
    protection::UNKNOWN_RECIPIENTS_PER_HOUR.since(Level::PROTECTION),
    protection::UNUSUAL_RECIPIENTS_PER_HOUR.since(Level::PROTECTION),
    Policy {
        key: "queue.double_bounce",
        kind: Kind::Word(&["drop", "postmaster"]),
        unit: "",
        default: "drop",
        per_domain: false,
        per_account: false,
        about: "action for a bounce that cannot be delivered: count and drop it, or notify the postmaster",
    }.since(Level::FIRST),
    Policy {
        key: "queue.no_such_domain_retry_after",
        kind: Kind::Durations { count_min: 0, count_max: 32, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "5m,10m,15m,30m",
        per_domain: true,
        per_account: true,
        about: "delays before the retries of mail for a domain that is missing or has no mail host; then the mail bounces",
    }.since(Level::FIRST),
    Policy {
        key: "queue.retry_after",
        kind: Kind::Durations { count_min: 0, count_max: 32, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "15m,2h,1d,3d",
        per_domain: true,
        per_account: true,
        about: "delays before the retries of mail that a destination did not accept; after the last retry the mail bounces",
    }.since(Level::FIRST),
    Policy {
        key: "queue.warn_after",
        kind: Kind::Durations { count_min: 0, count_max: 1, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "4h",
        per_domain: true,
        per_account: true,
        about: "age of an undelivered message at which its sender gets a delay notice; empty: never",
    }.since(Level::FIRST),
    Policy {
        key: "smtp.over_quota_reply",
        kind: Kind::Word(&["452", "552"]),
        unit: "",
        default: "452",
        per_domain: true,
        per_account: true,
        about: "reply to RCPT for an account over quota: with 452 the sender retries, with 552 the message bounces at once",
    }.since(Level::FIRST),
    Policy {
        key: "smtp.subaddress_folder",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: true,
        about: "whether mail for user+folder@domain is delivered to that folder if it exists",
    }.since(Level::FIRST),
    Policy {
        key: "smtp.success_reports",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: false,
        per_account: false,
        about: "whether unauthenticated senders get a delivery notification on success (DSN) if they request it",
    }.since(Level::FIRST),
    Policy {
        key: source::CACHED_VERIFIER_LIFETIME,
        kind: Kind::Number { min: 0, max: 720 },
        unit: "hours",
        default: "72",
        per_domain: true,
        per_account: true,
        about: "time after a login in which its password is accepted while the source does not respond; 0: never",
    }.since(Level::SOURCES),
    Policy {
        key: source::MAIL_AFTER_LEAVING,
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: true,
        about: "whether a user who is disabled or missing in the source still receives mail; shared mailboxes always do",
    }.since(Level::SOURCES),
    Policy {
        key: source::OFFER_SCRAM,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: false,
        per_account: false,
        about: "whether SCRAM is offered although a source exists; clients that choose it cannot log in to linked accounts",
    }.since(Level::SOURCES),
    Policy {
        key: source::RETENTION,
        kind: Kind::Number { min: 1, max: 36_500 },
        unit: "days",
        default: "30",
        per_domain: true,
        per_account: true,
        about: "time until the account of a user who is missing in the source is removed with its mail",
    }.since(Level::SOURCES),
    Policy {
        key: source::VERIFY_RECIPIENTS,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: false,
        about: "whether mail for an unknown address is relayed to Exchange if Exchange accepts the address at RCPT",
    }.since(Level::SOURCES),
    Policy {
        key: "submission.address_literals",
        kind: Kind::Word(&["refuse", "send"]),
        unit: "",
        default: "refuse",
        per_domain: true,
        per_account: true,
        about: "whether mail for address literals, such as user@[192.0.2.9], is refused or sent",
    }.since(Level::FIRST),
    Policy {
        key: "submission.copy_to_sent",
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: true,
        about: "whether submitted mail is also stored in the account's Sent mailbox; a client's own upload then reuses that copy",
    }.since(Level::FIRST),
    Policy {
        key: "submission.hide_client",
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: true,
        about: "whether the Received field of submitted mail omits the client's address",
    }.since(Level::FIRST),
    Policy {
        key: "submission.messages_per_hour",
        kind: Kind::Number { min: 0, max: 1_000_000 },
        unit: "messages",
        default: "1000",
        per_domain: true,
        per_account: true,
        about: "messages that an account may submit per hour at each gateway; 0: unlimited",
    }.since(Level::FIRST),
    Policy {
        key: "submission.recipients_per_hour",
        kind: Kind::Number { min: 0, max: 10_000_000 },
        unit: "recipients",
        default: "2000",
        per_domain: true,
        per_account: true,
        about: "recipients that an account may send to per hour at each gateway; 0: unlimited",
    }.since(Level::FIRST),
];
