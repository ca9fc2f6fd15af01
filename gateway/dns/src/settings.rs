//! Settings of DNS lookups.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use securanet_gateway::config::seconds;
use serde::{Deserialize, Serialize};

/// Invalid settings.
#[derive(Debug, thiserror::Error)]
pub enum DnsSettingsError {
    /// No DNS server is configured.
    #[error("no DNS server found in the system configuration ({0}); set `servers` in the DNS settings")]
    NoDnsServer(String),
    /// The resolver could not be created.
    #[error("DNS resolver setup failed: {0}")]
    Dns(String),
    /// The trust anchor cannot be read.
    #[error("cannot load the DNSSEC trust anchor {file}: {why}; expected a file of DNSKEY records")]
    TrustAnchor {
        /// The file.
        file: PathBuf,
        /// The cause.
        why: String,
    },
    /// An invalid host name.
    #[error("{key}: {name:?} is not a valid host name; expected a name like mail.example.org")]
    Name {
        /// The setting.
        key: &'static str,
        /// The configured value.
        name: String,
    },
}

/// DNS servers, timeouts, cache and DNSSEC.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DnsSettings {
    /// Recursive resolvers, as `192.0.2.53:53`; empty: those of the system. The one that responded last is queried
    /// first, then the others in this order.
    pub servers: Vec<SocketAddr>,
    /// Time limit for one server, including repeated queries. Default 5 s.
    #[serde(rename = "timeout_seconds", with = "seconds")]
    pub timeout: Duration,
    /// How often a query is repeated if the server does not respond. Default 1.
    pub repeats: usize,
    /// Cached answers of typical size (512 bytes); large ones count several times. Default 20,000, about 10 MiB.
    pub cache_entries_max: usize,
    /// Maximum TTL of a cached answer. Default 1 hour.
    #[serde(rename = "positive_ttl_seconds_max", with = "seconds")]
    pub positive_ttl_max: Duration,
    /// Maximum TTL of a cached negative answer. Default 5 minutes.
    #[serde(rename = "negative_ttl_seconds_max", with = "seconds")]
    pub negative_ttl_max: Duration,
    /// How long a failure of a domain's DNS servers is cached (RFC 9520 3.2: 1 s to 5 min), so that each message does
    /// not wait for them again. Default 10 s.
    #[serde(rename = "failure_ttl_seconds", with = "seconds")]
    pub failure_ttl: Duration,
    /// Validate DNSSEC, which DANE requires. A bogus answer is then a temporary failure of the destination.
    pub dnssec: bool,
    /// File of trusted DNSKEY records, instead of the root's.
    pub trust_anchor: Option<PathBuf>,
    /// Names whose SOA record is queried after a failed lookup: if no server responds for any of them, the failure is
    /// local and not the destination's. Default: the root. Names with a short TTL show a lost Internet connection of
    /// the resolver sooner.
    pub control_names: Vec<String>,
}

impl Default for DnsSettings {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            timeout: Duration::from_secs(5),
            repeats: 1,
            cache_entries_max: 20_000,
            positive_ttl_max: Duration::from_secs(3600),
            negative_ttl_max: Duration::from_secs(300),
            failure_ttl: Duration::from_secs(10),
            dnssec: false,
            trust_anchor: None,
            control_names: vec![".".to_owned()],
        }
    }
}
