//! Configuration errors. Each one names the location, the problem and the remedy.

use std::{io, net::SocketAddr, path::PathBuf};

/// Why a listener or a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The address cannot be listened on.
    #[error("listener {listener}: cannot listen on {address}: {source}; {remedy}")]
    Bind {
        /// The listener's name.
        listener: String,
        /// Its address.
        address: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
        /// The remedy.
        remedy: &'static str,
    },
    /// A listener with implicit TLS has no certificate.
    #[error("listener {listener}: implicit TLS requires a certificate: configure one for it")]
    NoCertificate {
        /// The listener's name.
        listener: String,
    },
    /// A PEM file cannot be used.
    #[error("{}: {what}; {remedy}", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The problem.
        what: String,
        /// The remedy.
        remedy: &'static str,
    },
    /// The TLS library rejects its settings: a bug.
    #[error("TLS cannot be set up: {0}")]
    Tls(String),
}
