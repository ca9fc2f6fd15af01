//! The catalogue of policies: key, type, unit, default and scopes of each.
//!
//! "By policy" in the manual refers to a row of [`CATALOGUE`]. The directory stores a value for the cluster, a domain
//! or an account; the narrowest scope wins. Only policies of the catalogue can be set.

mod catalogue;
pub mod filter;
pub mod protection;

use serde::{Deserialize, Serialize};

pub use self::catalogue::{
    ACCOUNT_PLACEMENT, CATALOGUE, CLUSTER_PAUSED, CLUSTER_REBALANCE, REPLACE_AFTER, SHARD_BYTES_MAX, level,
};
use crate::{AccountId, DomainId, DomainName, placement::PlacementName, sending::Network};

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
    /// Domains separated by commas, or none. See [`domains_of`].
    Domains,
    /// File name extensions separated by commas, or none. See [`extensions_of`].
    Extensions,
    /// A size such as `20G`, or none. See [`bytes_of`].
    Size,
    /// The name of a placement.
    Placement,
}

/// Entries of a list of domains or extensions.
const NAMES_MAX: usize = 200;

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ';', ' ']).map(|entry| entry.trim_start_matches(['*', '.', '@'])).filter(|entry| !entry.is_empty())
}

/// Parses a list such as `example.org, example.net`; `None` if it is invalid or too long.
#[must_use]
pub fn domains_of(list: &str) -> Option<Vec<DomainName>> {
    let domains: Option<Vec<_>> = entries(list).map(|entry| DomainName::parse(entry).ok()).collect();
    domains.filter(|domains| domains.len() <= NAMES_MAX)
}

/// Parses a list such as `exe, .JS, *.lnk` to lower case without dots; `None` if it is invalid or too long.
#[must_use]
pub fn extensions_of(list: &str) -> Option<Vec<String>> {
    let is_valid =
        |entry: &str| entry.len() <= 20 && entry.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let all: Option<Vec<_>> = entries(list).map(|entry| is_valid(entry).then(|| entry.to_ascii_lowercase())).collect();
    all.filter(|extensions| extensions.len() <= NAMES_MAX)
}

/// Parses a list such as `192.0.2.0/24, 2001:db8::7`; `None` if it is invalid or has more than 100 networks.
#[must_use]
pub fn networks_of(list: &str) -> Option<Vec<Network>> {
    let networks =
        list.split([',', ';', ' ']).filter(|network| !network.is_empty()).map(|network| network.parse().ok());
    networks.collect::<Option<Vec<_>>>().filter(|networks| networks.len() <= 100)
}

/// Parses a size such as `500M` or `20 GiB` to bytes; `K`, `M`, `G` and `T` are powers of 1024. An empty text is
/// `Some(None)`; `None` if the size is invalid.
#[must_use]
pub fn bytes_of(text: &str) -> Option<Option<u64>> {
    let text = text.trim().to_ascii_lowercase();
    if text.is_empty() {
        return Some(None);
    }
    let (digits, unit) = text.split_at(text.find(|one: char| !one.is_ascii_digit()).unwrap_or(text.len()));
    let shift = match unit.trim_start() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(1 << shift).map(Some)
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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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

impl Policy {
    /// A policy that domains and accounts can have too.
    const fn new(key: &'static str, kind: Kind, default: &'static str, about: &'static str) -> Self {
        Self { key, kind, unit: "", default, per_domain: true, per_account: true, about }
    }

    /// The same for a number from 0.
    const fn number(key: &'static str, unit: &'static str, default: &'static str, about: &'static str) -> Self {
        Self { unit, ..Self::new(key, Kind::Number { min: 0, max: 10_000_000 }, default, about) }
    }

    const fn of_cluster(self) -> Self {
        Self { per_domain: false, per_account: false, ..self }
    }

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
            Kind::Domains => (domains_of(value).is_some(), format!("up to {NAMES_MAX} domains such as example.org")),
            Kind::Size => (bytes_of(value).is_some(), "a size such as 500M or 20G, or empty".to_owned()),
            Kind::Placement => {
                (value.parse::<PlacementName>().is_ok(), "the name of a placement, in lower case".to_owned())
            }
            Kind::Extensions => {
                (extensions_of(value).is_some(), format!("up to {NAMES_MAX} extensions such as exe,js"))
            }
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
    fn size_is_parsed_to_bytes() {
        for (text, bytes) in [("", None), ("0", Some(0)), (" 20 GiB", Some(20 << 30)), ("500m", Some(500 << 20))] {
            assert_eq!(bytes_of(text), Some(bytes), "{text:?}");
        }
        for text in ["G", "-1", "1.5G", "1X", "99999999999T"] {
            assert_eq!(bytes_of(text), None, "{text:?}");
        }
    }

    /// Replicas of earlier releases decide by these levels, so they never change.
    #[test]
    fn levels_of_released_policies_are_frozen() {
        let count = |number| CATALOGUE.iter().filter(|policy| level(policy.key).get() == number).count();
        assert_eq!([1, 5, 6, 7].map(count), [15, 10, 32, 9]);
        let keys = ["queue.retry_after", "contacts.collect", "filter.malware", "filter.phishing", "no.such"];
        assert_eq!(keys.map(|key| level(key).get()), [1, 5, 6, 7, 1]);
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
