//! Configuration errors of outbound delivery, and the format of durations in settings.

use std::{net::AddrParseError, path::PathBuf};

use securanet_dns::DnsSettingsError;
pub(crate) use securanet_gateway::config::seconds;

/// An invalid setting. Each error names the setting and the correction.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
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
    /// The trusted certificates cannot be read.
    #[error("roots: cannot load trusted certificates from {file}: {why}; expected a file of PEM certificates")]
    Roots {
        /// The file.
        file: PathBuf,
        /// The cause.
        why: String,
    },
    /// TLS could not be set up.
    #[error("TLS setup failed: {0}")]
    Tls(String),
    /// An invalid route.
    #[error("route {route:?}: {why}")]
    Route {
        /// The route's name, or its number if it has no valid name.
        route: String,
        /// The cause and the correction.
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
    /// An invalid IP address.
    #[error("{text:?} is not an IP address: {error}")]
    Address {
        /// The configured value.
        text: String,
        /// The cause.
        error: AddrParseError,
    },
}

impl From<DnsSettingsError> for SettingsError {
    fn from(error: DnsSettingsError) -> Self {
        match error {
            DnsSettingsError::NoDnsServer(cause) => Self::NoDnsServer(cause),
            DnsSettingsError::Dns(cause) => Self::Dns(cause),
            DnsSettingsError::TrustAnchor { file, why } => Self::TrustAnchor { file, why },
            DnsSettingsError::Name { key, name } => Self::Name { key, name },
        }
    }
}
