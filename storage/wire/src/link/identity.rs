//! A node's identity according to its certificate: its name, its cluster and, for a store, its replica id.
//!
//! The replica id distinguishes a store from a former process with the same name, which may still run on the old disk.

use std::{fmt, str::FromStr};

use rustls::pki_types::CertificateDer;
pub use securanet_model::NodeName;
use securanet_model::{ReplicaId, nodes::LabelError};
use x509_parser::{
    oid_registry::OID_X509_SERIALNUMBER,
    prelude::{FromDer, GeneralName, X509Certificate},
};

/// Suffix of all node names; RFC 6762 and ICANN reserve `internal` for private use.
const SUFFIX: &str = "securanet.internal";

/// A cluster's id.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClusterId([u8; 16]);

/// A node of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Identity {
    /// Its name.
    pub node: NodeName,
    /// Its cluster.
    pub cluster: ClusterId,
    /// The replica id of a store; `None` for a gateway, and for certificates issued before they contained the id.
    pub replica: Option<ReplicaId>,
}

/// Reason why a name or certificate does not identify a node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdentityError {
    /// The node's name is invalid.
    #[error(transparent)]
    Name(#[from] LabelError),
    /// The cluster id does not have 32 hexadecimal digits.
    #[error("{0:?} is not a cluster id: it must have 32 hexadecimal digits")]
    Cluster(String),
    /// The certificate cannot be parsed.
    #[error("the certificate cannot be read: {0}")]
    Certificate(String),
    /// The certificate does not name a node.
    #[error("not a node certificate: it must have exactly one name, NODE.CLUSTER.{SUFFIX}")]
    NoNode,
}

impl ClusterId {
    /// In the temporary certificate of a store that has no cluster yet.
    pub const NONE: Self = Self([0; 16]);

    /// Wraps the sixteen bytes from the directory.
    #[must_use]
    pub const fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }
}

impl FromStr for ClusterId {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let wrong = || IdentityError::Cluster(text.to_owned());
        if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(wrong());
        }
        u128::from_str_radix(text, 16).map(|number| Self(number.to_be_bytes())).map_err(|_| wrong())
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Identity {
    /// The name in the node's certificate.
    #[must_use]
    pub fn dns_name(&self) -> String {
        format!("{}.{}.{SUFFIX}", self.node, self.cluster)
    }

    /// Whether a process with this identity may continue with credentials of the other one.
    #[must_use]
    pub fn is_also(&self, other: &Self) -> bool {
        let same_replica = self.replica.zip(other.replica).is_none_or(|(own, other)| own == other);
        self.node == other.node && self.cluster == other.cluster && same_replica
    }

    /// Parses the name in a node's certificate.
    ///
    /// # Errors
    /// [`IdentityError`]
    pub fn parse(name: &str) -> Result<Self, IdentityError> {
        let labels = name.strip_suffix(SUFFIX).and_then(|head| head.strip_suffix('.'));
        let (node, cluster) = labels.and_then(|labels| labels.split_once('.')).ok_or(IdentityError::NoNode)?;
        Ok(Self { node: node.parse()?, cluster: cluster.parse()?, replica: None })
    }

    /// Reads the identity from a certificate, without verifying it.
    ///
    /// # Errors
    /// [`IdentityError`]
    pub fn of_certificate(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let unreadable = |error: &dyn fmt::Display| IdentityError::Certificate(error.to_string());
        let (_, parsed) = X509Certificate::from_der(certificate).map_err(|error| unreadable(&error))?;
        let names = parsed.subject_alternative_name().map_err(|error| unreadable(&error))?;
        let mut names = names.iter().flat_map(|extension| &extension.value.general_names);
        match (names.next(), names.next()) {
            (Some(GeneralName::DNSName(name)), None) => Ok(Self { replica: replica(&parsed), ..Self::parse(name)? }),
            _ => Err(IdentityError::NoNode),
        }
    }
}

/// The replica id from the subject's serialNumber (X.520 6.2.9), which distinguishes stores with the same name.
fn replica(certificate: &X509Certificate<'_>) -> Option<ReplicaId> {
    let number = certificate.subject().iter_by_oid(&OID_X509_SERIALNUMBER).next()?.as_str().ok()?;
    number.parse().ok().map(ReplicaId::new)
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {}", self.node, self.cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dns_name_round_trip_keeps_identity() {
        let cluster = ClusterId::new(std::array::from_fn(|at| u8::try_from(at * 16).unwrap()));
        let identity = Identity { node: "store-1".parse().unwrap(), cluster, replica: None };
        assert_eq!(identity.dns_name(), "store-1.00102030405060708090a0b0c0d0e0f0.securanet.internal");
        assert_eq!(Identity::parse(&identity.dns_name()), Ok(identity));
    }

    #[test]
    fn name_that_identifies_no_node_is_refused() {
        let hex = "0".repeat(32);
        for name in [
            String::new(),
            format!("A.{hex}.securanet.internal"),
            "securanet.internal".to_owned(),
            format!("{hex}.securanet.internal"),
            format!("a.{hex}.securanet.example"),
            format!("a.b.{hex}.securanet.internal"),
            format!("a.{hex}0.securanet.internal"),
            format!("a.+{}.securanet.internal", &hex[1..]),
        ] {
            assert!(Identity::parse(&name).is_err(), "{name}");
        }
    }
}
