//! The catalogue of policies: key, type, unit, default and scopes of each.
//!
//! "By policy" in the manual refers to a row of [`CATALOGUE`]. The directory stores a value for the cluster, a domain
//! or an account; the narrowest scope wins. Only policies of the catalogue can be set.

use serde::{Deserialize, Serialize};

use crate::{AccountId, DomainId, DomainName, contacts, level::Level, sending::Network, source};

/// Type of a policy's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// A whole number from `min` to `max`.
    Number {
        /// Smallest value.
        min: u64,
        /// Largest value.
        max: u64,
    },
    /// One of these words.
    Word(&'static [&'static str]),
    /// Times separated by commas, each a whole number with its unit: `15m,2h,1d,3d`. See [`seconds_of`].
    Durations {
        /// Fewest times.
        count_min: usize,
        /// Most times.
        count_max: usize,
        /// Longest time, in seconds; the shortest is one second.
        seconds_max: u32,
    },
    /// Networks separated by commas, or none. See [`networks_of`].
    Networks,
    /// A host name, or none.
    Host,
}

/// Parses a list such as `192.0.2.0/24, 2001:db8::7`; `None` if it is invalid or has more than 100 networks.
#[must_use]
pub fn networks_of(list: &str) -> Option<Vec<Network>> {
    let networks =
        list.split([',', ';', ' ']).filter(|network| !network.is_empty()).map(|network| network.parse().ok());
    networks.collect::<Option<Vec<_>>>().filter(|networks| networks.len() <= 100)
}

/// Parses a list of times such as `15m,2h,1d,3d` to seconds: whole numbers with a unit `s`, `m`, `h` or `d`, separated
/// by commas. An empty text is an empty list; `None` if the list is invalid or a time exceeds `u32`.
#[must_use]
pub fn seconds_of(list: &str) -> Option<Vec<u32>> {
    if list.trim().is_empty() {
        return Some(Vec::new());
    }
    list.split(',').map(|time| seconds_of_one(time.trim())).collect()
}

fn seconds_of_one(time: &str) -> Option<u32> {
    let unit_seconds = match time.chars().last()? {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 86_400,
        _ => return None,
    };
    let digits = &time[..time.len() - 1];
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse::<u32>().ok()?.checked_mul(unit_seconds)
}

/// Scope of a policy's value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Scope {
    /// The whole cluster.
    Cluster,
    /// One domain.
    Domain(DomainId),
    /// One account.
    Account(AccountId),
}

/// One row of the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Its name, dotted: `smtp.over_quota_reply`.
    pub key: &'static str,
    /// Type of its value.
    pub kind: Kind,
    /// Unit of a number; empty for others.
    pub unit: &'static str,
    /// The value if none is set.
    pub default: &'static str,
    /// Whether a domain can have its own value.
    pub per_domain: bool,
    /// Whether an account can have its own value.
    pub per_account: bool,
    /// Description for operators, one phrase.
    pub about: &'static str,
}

/// The policy for how long an unreachable store keeps its votes.
pub const REPLACE_AFTER: &str = "cluster.replace_after";
/// Longest delay between two attempts: 30 days.
const RETRY_SECONDS_MAX: u32 = 30 * 86_400;

/// All policies, sorted by key.
pub const CATALOGUE: &[Policy] = &[
    Policy {
        key: "account.app_passwords",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: true,
        about: "whether app passwords may be used to log in",
    },
    Policy {
        key: REPLACE_AFTER,
        kind: Kind::Durations { count_min: 1, count_max: 1, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "10m",
        per_domain: false,
        per_account: false,
        about: "time, at least 10s, for which a store may be unreachable before other stores take over its votes",
    },
    Policy {
        key: contacts::ANONYMOUS_NETWORKS,
        kind: Kind::Networks,
        unit: "",
        default: "",
        per_domain: false,
        per_account: false,
        about: "networks, such as those of printers, that may search the company address list by LDAP without a login",
    },
    Policy {
        key: contacts::COLLECT,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: true,
        about: "whether external recipients of submitted mail are added to the address book Collected addresses",
    },
    Policy {
        key: contacts::COMPANY_LIST,
        kind: Kind::Word(&["all", "domain", "none"]),
        unit: "",
        default: "all",
        per_domain: true,
        per_account: true,
        about: "the part of the company address list that an account sees; domain: entries of its own domain and of no domain",
    },
    Policy {
        key: contacts::EXCHANGE_HOST,
        kind: Kind::Host,
        unit: "",
        default: "",
        per_domain: true,
        per_account: false,
        about: "host to which Autodiscover refers users whose mailbox is on Exchange",
    },
    Policy {
        key: contacts::SYNC_CARDS_MAX,
        kind: Kind::Number { min: 0, max: contacts::COMPANY_CARDS_MAX },
        unit: "cards",
        default: "5000",
        per_domain: true,
        per_account: true,
        about: "size above which the company address list can be searched but not synchronised",
    },
    Policy {
        key: "login.scram",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: false,
        about: "whether a SCRAM-SHA-256 verifier is stored in addition to the argon2id one when a password is set",
    },
    Policy {
        key: "queue.double_bounce",
        kind: Kind::Word(&["drop", "postmaster"]),
        unit: "",
        default: "drop",
        per_domain: false,
        per_account: false,
        about: "action for a bounce that cannot be delivered: count and drop it, or notify the postmaster",
    },
    Policy {
        key: "queue.no_such_domain_retry_after",
        kind: Kind::Durations { count_min: 0, count_max: 32, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "5m,10m,15m,30m",
        per_domain: true,
        per_account: true,
        about: "delays before the retries of mail for a domain that is missing or has no mail host; then the mail bounces",
    },
    Policy {
        key: "queue.retry_after",
        kind: Kind::Durations { count_min: 0, count_max: 32, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "15m,2h,1d,3d",
        per_domain: true,
        per_account: true,
        about: "delays before the retries of mail that a destination did not accept; after the last retry the mail bounces",
    },
    Policy {
        key: "queue.warn_after",
        kind: Kind::Durations { count_min: 0, count_max: 1, seconds_max: RETRY_SECONDS_MAX },
        unit: "",
        default: "4h",
        per_domain: true,
        per_account: true,
        about: "age of an undelivered message at which its sender gets a delay notice; empty: never",
    },
    Policy {
        key: "smtp.over_quota_reply",
        kind: Kind::Word(&["452", "552"]),
        unit: "",
        default: "452",
        per_domain: true,
        per_account: true,
        about: "reply to RCPT for an account over quota: with 452 the sender retries, with 552 the message bounces at once",
    },
    Policy {
        key: "smtp.subaddress_folder",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: true,
        about: "whether mail for user+folder@domain is delivered to that folder if it exists",
    },
    Policy {
        key: "smtp.success_reports",
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: false,
        per_account: false,
        about: "whether unauthenticated senders get a delivery notification on success (DSN) if they request it",
    },
    Policy {
        key: source::CACHED_VERIFIER_LIFETIME,
        kind: Kind::Number { min: 0, max: 720 },
        unit: "hours",
        default: "72",
        per_domain: true,
        per_account: true,
        about: "time after a login in which its password is accepted while the source does not respond; 0: never",
    },
    Policy {
        key: source::MAIL_AFTER_LEAVING,
        kind: Kind::Boolean,
        unit: "",
        default: "true",
        per_domain: true,
        per_account: true,
        about: "whether a user who is disabled or missing in the source still receives mail; shared mailboxes always do",
    },
    Policy {
        key: source::OFFER_SCRAM,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: false,
        per_account: false,
        about: "whether SCRAM is offered although a source exists; clients that choose it cannot log in to linked accounts",
    },
    Policy {
        key: source::RETENTION,
        kind: Kind::Number { min: 1, max: 36_500 },
        unit: "days",
        default: "30",
        per_domain: true,
        per_account: true,
        about: "time until the account of a user who is missing in the source is removed with its mail",
    },
    Policy {
        key: source::VERIFY_RECIPIENTS,
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: false,
        about: "whether mail for an unknown address is relayed to Exchange if Exchange accepts the address at RCPT",
    },
    Policy {
        key: "submission.address_literals",
        kind: Kind::Word(&["refuse", "send"]),
        unit: "",
        default: "refuse",
        per_domain: true,
        per_account: true,
        about: "whether mail for address literals, such as user@[192.0.2.9], is refused or sent",
    },
    Policy {
        key: "submission.copy_to_sent",
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: true,
        about: "whether submitted mail is also stored in the account's Sent mailbox; a client's own upload then reuses that copy",
    },
    Policy {
        key: "submission.hide_client",
        kind: Kind::Boolean,
        unit: "",
        default: "false",
        per_domain: true,
        per_account: true,
        about: "whether the Received field of submitted mail omits the client's address",
    },
    Policy {
        key: "submission.messages_per_hour",
        kind: Kind::Number { min: 0, max: 1_000_000 },
        unit: "messages",
        default: "1000",
        per_domain: true,
        per_account: true,
        about: "messages that an account may submit per hour at each gateway; 0: unlimited",
    },
    Policy {
        key: "submission.recipients_per_hour",
        kind: Kind::Number { min: 0, max: 10_000_000 },
        unit: "recipients",
        default: "2000",
        per_domain: true,
        per_account: true,
        about: "recipients that an account may send to per hour at each gateway; 0: unlimited",
    },
];

/// Reason why a policy cannot be set to a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum PolicyError {
    /// No such key.
    #[error("there is no policy {0:?}; `securanet policy list` shows them all")]
    Unknown(String),
    /// The value is invalid.
    #[error("policy {key}: {value:?} is not {expected}")]
    Value {
        /// The policy.
        key: String,
        /// The given value.
        value: String,
        /// The expected value.
        expected: String,
    },
    /// The policy cannot be set in this scope.
    #[error("policy {0} cannot be set for one domain or account")]
    Scope(String),
}

/// The row with this key.
#[must_use]
pub fn find(key: &str) -> Option<&'static Policy> {
    CATALOGUE.iter().find(|policy| policy.key == key)
}

/// The level from which a group knows the policy with this key.
#[must_use]
pub fn level(key: &str) -> Level {
    match key.split_once('.') {
        Some(("source" | "contacts", _)) => Level::FIFTH,
        _ => Level::FIRST,
    }
}

impl Policy {
    /// Checks a value and a scope against this row.
    ///
    /// # Errors
    /// [`PolicyError`] describes a valid value.
    pub fn check(&self, scope: Scope, value: &str) -> Result<(), PolicyError> {
        let allowed = match scope {
            Scope::Cluster => true,
            Scope::Domain(_) => self.per_domain,
            Scope::Account(_) => self.per_account,
        };
        if !allowed {
            return Err(PolicyError::Scope(self.key.to_owned()));
        }
        let (fits, expected) = match self.kind {
            Kind::Boolean => (matches!(value, "true" | "false"), "true or false".to_owned()),
            Kind::Number { min, max } => (
                value.parse::<u64>().is_ok_and(|number| (min..=max).contains(&number)),
                format!("a number from {min} to {max} {}", self.unit),
            ),
            Kind::Word(words) => (words.contains(&value), format!("one of {}", words.join(", "))),
            Kind::Networks => (networks_of(value).is_some(), "up to 100 networks such as 192.0.2.0/24".to_owned()),
            Kind::Host => (value.is_empty() || DomainName::parse(value).is_ok(), "a host name, or empty".to_owned()),
            Kind::Durations { count_min, count_max, seconds_max } => (
                seconds_of(value).is_some_and(|times| {
                    (count_min..=count_max).contains(&times.len())
                        && times.iter().all(|seconds| (1..=seconds_max).contains(seconds))
                }),
                match (count_min, count_max) {
                    (1, 1) => format!("a time of 1s to {}d, such as 10m", seconds_max / 86_400),
                    _ => format!(
                        "{count_min} to {count_max} times of 1s to {}d, such as 15m,2h,1d",
                        seconds_max / 86_400
                    ),
                },
            ),
        };
        if fits {
            Ok(())
        } else {
            Err(PolicyError::Value { key: self.key.to_owned(), value: value.to_owned(), expected })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn catalogue_is_sorted_and_has_valid_defaults() {
        assert!(CATALOGUE.windows(2).all(|pair| pair[0].key < pair[1].key));
        for policy in CATALOGUE {
            assert_eq!(policy.check(Scope::Cluster, policy.default), Ok(()), "{}", policy.key);
        }
    }

    #[test]
    fn invalid_value_or_scope_is_refused() {
        let scram = find("login.scram").map(|policy| policy.check(Scope::Account(AccountId::new(1)), "false"));
        assert_eq!(scram, Some(Err(PolicyError::Scope("login.scram".to_owned()))));
        let reply = find("smtp.over_quota_reply").map(|policy| policy.check(Scope::Cluster, "500"));
        assert!(matches!(reply, Some(Err(PolicyError::Value { .. }))));
    }

    #[test]
    fn list_of_times_is_parsed_to_seconds() {
        let cases: [(&str, Option<&[u32]>); 10] = [
            ("15m,2h,1d,3d", Some(&[900, 7200, 86_400, 259_200])),
            (" 1s , 10s", Some(&[1, 10])),
            ("", Some(&[])),
            ("4h", Some(&[14_400])),
            ("15", None),
            ("m", None),
            ("-1m", None),
            ("1m,", None),
            ("1w", None),
            ("99999999d", None),
        ];
        for (text, seconds) in cases {
            assert_eq!(seconds_of(text).as_deref(), seconds, "{text:?}");
        }
    }

    #[test]
    fn retry_schedule_is_limited_in_number_and_length() {
        let check = |key: &str, value: &str| find(key).map(|policy| policy.check(Scope::Cluster, value).is_ok());
        assert_eq!(check("queue.retry_after", "1s,1s,1s,1s"), Some(true));
        assert_eq!(check("queue.retry_after", "0s"), Some(false));
        assert_eq!(check("queue.retry_after", "31d"), Some(false));
        assert_eq!(check("queue.retry_after", &["1s"; 33].join(",")), Some(false));
        assert_eq!(check("queue.warn_after", ""), Some(true));
        assert_eq!(check("queue.warn_after", "1h,2h"), Some(false));
        for (value, fits) in [("1h", true), ("", false), ("1h,2h", false)] {
            assert_eq!(check(REPLACE_AFTER, value), Some(fits), "{value:?}");
        }
    }
}
