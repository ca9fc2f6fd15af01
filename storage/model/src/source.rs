//! Sources: a company's directory services (Active Directory, LDAP), the accounts that are linked to their entries, and
//! the addresses whose mailbox is on Exchange.
//!
//! All of it is stored in the directory group, from [`Level::SOURCES`](crate::level::Level::SOURCES) on.

mod entry;
mod request;
mod senders;

use std::{collections::BTreeMap, fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

pub use self::{entry::*, request::*, senders::*};
pub use crate::nodes::SourceName;
use crate::{
    DomainName, SiteName, UnixMillis,
    outbound::WorkerId,
    sending::{CertificateDigest, Network},
};

/// Sources of one cluster: each gateway keeps connections to all of them.
pub const SOURCES_MAX: usize = 16;
/// Servers of one source. In an outage a login may wait three seconds for each.
pub const SERVERS_MAX: usize = 16;
/// Size of a source's settings; nearly all of it are CA certificates.
pub const SOURCE_BYTES_MAX: usize = 64 * 1024;
/// Lifetime of the lease of the gateway that synchronises a source.
pub const SYNC_LEASE_MILLIS: u64 = 20_000;
/// Lifetime of the claim of the gateway that sends a password to a source; longer than a search and a bind.
pub const BIND_CLAIM_MILLIS: u64 = 15_000;
/// Lines in each list of a [`SyncReport`], and problems of one source.
pub const REPORT_LINES_MAX: usize = 200;

/// The policy for the hours in which a cached verifier is valid.
pub const CACHED_VERIFIER_LIFETIME: &str = "source.cached_verifier_lifetime";
/// The policy for mail to users who have left.
pub const MAIL_AFTER_LEAVING: &str = "source.mail_after_leaving";
/// The policy that offers SCRAM although a source exists.
pub const OFFER_SCRAM: &str = "source.offer_scram";
/// The policy for the days until the account of a deleted user is removed.
pub const RETENTION: &str = "source.retention";
/// The policy that verifies unknown addresses at Exchange.
pub const VERIFY_RECIPIENTS: &str = "source.verify_recipients";

/// The kind of directory service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceKind {
    /// Active Directory.
    ActiveDirectory,
    /// OpenLDAP, 389DS and other LDAP servers.
    Ldap,
}

/// A server of a source. Connections always use TLS.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Server {
    /// The name or IP address in its certificate.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Whether TLS begins with StartTLS (RFC 4511 4.14), not with the connection.
    pub start_tls: bool,
    /// Gateways of this site try it first.
    pub site: Option<SiteName>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.start_tls { "ldap" } else { "ldaps" };
        if self.host.contains(':') {
            write!(f, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

/// The password of a service account. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderPassword(String);

impl ReaderPassword {
    /// Wraps a password.
    #[must_use]
    pub const fn new(text: String) -> Self {
        Self(text)
    }

    /// The bytes for a bind.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Debug for ReaderPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReaderPassword(..)")
    }
}

/// A directory service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Source {
    /// The operator's name for it.
    pub name: SourceName,
    /// Its kind.
    pub kind: SourceKind,
    /// Its servers, in the order in which they are tried.
    pub servers: Vec<Server>,
    /// The CA certificates of its servers, as PEM.
    pub authority: String,
    /// The bind name of the service account.
    pub reader: String,
    /// Its password.
    pub reader_password: ReaderPassword,
    /// Which entries are read, and how.
    pub mapping: Mapping,
    /// The Exchange organisation that shares the domains.
    pub exchange: Exchange,
}

/// Which entries of a source are read, and from which attributes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mapping {
    /// The search base.
    pub base: String,
    /// The search filter (RFC 4515), if it is not the preset of the kind.
    pub filter: Option<String>,
    /// Only direct and indirect members of the group with this DN get accounts.
    pub member_of: Option<String>,
    /// Attributes that differ from the preset, by the name of their field.
    pub attributes: BTreeMap<String, String>,
    /// The NetBIOS name of an Active Directory domain, for logins as `CORP\ann`.
    pub netbios: Option<String>,
}

/// How mail is exchanged with Exchange.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Exchange {
    /// The route to it. Without one, addresses whose mailbox is there are skipped.
    pub route: Option<String>,
    /// The networks from which it connects.
    pub networks: Vec<Network>,
    /// Its TLS client certificates.
    pub certificates: Vec<CertificateDigest>,
    /// Names by which it routes mail to this server, each with the local domain that it stands for.
    pub second_names: BTreeMap<DomainName, DomainName>,
}

impl Exchange {
    /// Whether a client is this Exchange.
    #[must_use]
    pub fn is_client(&self, peer: IpAddr, certificate: Option<&CertificateDigest>) -> bool {
        self.networks.iter().any(|network| network.contains(peer))
            || certificate.is_some_and(|certificate| self.certificates.contains(certificate))
    }
}

/// The state of a source's synchronisation, and its problems.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SourceState {
    /// Number of full runs that operators have requested; 0: the source is not synchronised.
    pub requested: u64,
    /// Whether the last requested run may remove any number of entries.
    pub allow_removals: bool,
    /// The last request for which a run has ended.
    pub completed: u64,
    /// The gateway that synchronises, and the end of its lease.
    pub lease: Option<(WorkerId, UnixMillis)>,
    /// The result of the last run.
    pub report: SyncReport,
    /// Problems that gateways have reported, by their subject.
    pub problems: BTreeMap<ProblemSubject, Problem>,
}

/// The result of a run, or what a run would do. Lists have at most [`REPORT_LINES_MAX`] lines in the directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SyncReport {
    /// Why the run did not complete, with the remedy.
    pub failure: Option<String>,
    /// What the source has: `25 users here, 25 on Exchange, 3 groups, 3 contacts`.
    pub summary: String,
    /// Number of changes.
    pub changed: u64,
    /// The changes.
    pub changes: Vec<String>,
    /// Entries that were left as they are, with the reason.
    pub conflicts: Vec<String>,
    /// What was skipped on purpose, and missing permissions.
    pub notes: Vec<String>,
}

/// What a problem is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ProblemSubject {
    /// The gateway with this name cannot use the source.
    Outage(String),
    /// Exchange sends mail for this address here, and the source says that its mailbox is there.
    Loop(String),
}

/// A problem of a source.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    /// Cause and remedy.
    pub text: String,
    /// When it was first reported.
    pub since: UnixMillis,
    /// It counts as solved from this time on, unless it is reported again.
    pub until: UnixMillis,
}
