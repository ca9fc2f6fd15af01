//! Errors of connections between nodes: which side is at fault, the peer's address, and the remedy.

use std::{io, path::PathBuf};

use securanet_model::ReplicaId;

use super::{ClusterId, Identity, NodeName};

/// Reason why nodes cannot connect.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// A credentials file cannot be used.
    #[error("{}: {what}; {remedy}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem.
        what: String,
        /// The remedy.
        remedy: &'static str,
    },
    /// The changed files belong to another node.
    #[error("{}: certificate is for {found}, but this process runs as {running}: restore that node's certificate, or restart", path.display())]
    OtherNode {
        /// The certificate file.
        path: PathBuf,
        /// The identity in the certificate.
        found: Box<Identity>,
        /// The identity of this process.
        running: Box<Identity>,
    },
    /// The TLS library rejects its settings: a bug.
    #[error("TLS cannot be set up: {0}")]
    Tls(String),
    /// The address is not `host:port`.
    #[error("{0:?} is not a node address: give host:port")]
    Address(String),
    /// The connection failed or timed out.
    #[error("{address}: {what}")]
    Unreachable {
        /// The address.
        address: String,
        /// The cause.
        what: String,
    },
    /// Another node responds at the address.
    #[error("{address}: found node {found}, expected {expected}: correct the address")]
    WrongNode {
        /// The address.
        address: String,
        /// The node that responds.
        found: NodeName,
        /// The expected node.
        expected: NodeName,
    },
    /// A process that was replaced responds at the address.
    #[error(
        "{address}: node {node} runs there as replica {found}, but was replaced by replica {expected}: stop that process"
    )]
    Replaced {
        /// The address.
        address: String,
        /// The name of both.
        node: NodeName,
        /// The replica id of the process that responds.
        found: ReplicaId,
        /// The expected replica id.
        expected: ReplicaId,
    },
    /// The listener failed.
    #[error("listener for other nodes failed: {0}")]
    Serve(String),
}

/// Reason why a peer's certificate is rejected. It becomes part of the TLS library's errors.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum CertificateRejection {
    #[error("it has an empty data directory and waits to join")]
    NoMember,
    /// The peer belongs to another cluster.
    #[error("its certificate is for {found}, but this is cluster {ours}: connect it to its own cluster")]
    Foreign {
        /// The identity in the certificate.
        found: Box<Identity>,
        /// This cluster.
        ours: ClusterId,
    },
    /// The certificate names this cluster, but another authority signed it.
    #[error("its certificate for {found} was not signed by this cluster's authority ({why})")]
    NotSigned {
        /// The identity in the certificate.
        found: Box<Identity>,
        /// The detailed reason.
        why: String,
    },
    /// The token is from another cluster, or its authority was replaced.
    #[error("found {found}, but the token is from another cluster: check the address, or create a new token")]
    OtherAuthority {
        /// The identity in the certificate.
        found: Box<Identity>,
    },
    /// Not a certificate of a node.
    #[error("{0}")]
    NoNode(#[from] super::IdentityError),
}

impl From<CertificateRejection> for rustls::Error {
    fn from(why: CertificateRejection) -> Self {
        Self::InvalidCertificate(rustls::CertificateError::Other(rustls::OtherError(std::sync::Arc::new(why))))
    }
}

/// Describes a handshake error for operators.
pub(crate) fn explain(error: &io::Error) -> String {
    use rustls::{AlertDescription as Alert, CertificateError, Error};
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match tls {
        Some(Error::InvalidCertificate(CertificateError::Other(why))) => why.to_string(),
        Some(Error::AlertReceived(
            Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::AccessDenied
            | Alert::UnsupportedCertificate
            | Alert::DecryptError,
        )) => format!(
            "it rejects our certificate ({error}): it belongs to another cluster, or the certificate has expired"
        ),
        Some(Error::NoCertificatesPresented) => "it has no certificate".to_owned(),
        _ => error.to_string(),
    }
}
