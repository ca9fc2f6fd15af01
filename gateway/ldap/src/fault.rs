//! The cause and the remedy of each failed request, for operators.

use std::io;

use rustls::{AlertDescription, CertificateError};
use securanet_gateway::{
    model::source::{Server, Source, SourceKind},
    source::{SourceFault, Step},
};

use crate::{connection::LdapError, grammar::response::Outcome};

/// `referral`: Active Directory's response to a search base outside of its domain.
const REFERRAL: i64 = 10;
/// `invalidDNSyntax`
const INVALID_DN: i64 = 34;
const NO_GLOBAL_CATALOG: &str = "use port 636 or 389 instead of the global catalog's, and one source for each domain";

/// The fault of a step at a server.
pub(crate) fn of(source: &Source, server: &Server, step: Step, error: &LdapError) -> SourceFault {
    let set = |flag: &str| format!("`securanet source set {} {flag}`", source.name);
    let remedy = match error {
        LdapError::Tls(error) => tls_remedy(server, error),
        LdapError::Refused(outcome) if step == Step::Reader && outcome.code == Outcome::INVALID_CREDENTIALS => format!(
            "check the name and the password of the service account {}, and that it is neither disabled nor locked; to \
             change them later: {}",
            source.reader,
            set("--reader NAME")
        ),
        LdapError::Refused(outcome) if [Outcome::NO_SUCH_OBJECT, REFERRAL, INVALID_DN].contains(&outcome.code) => {
            format!(
                "the search base {:?}{} does not exist or the service account may not read it; correct it with --base{}",
                source.mapping.base,
                source.mapping.member_of.as_ref().map(|group| format!(" or the group {group:?}")).unwrap_or_default(),
                if source.mapping.member_of.is_some() { " or --member-of" } else { "" },
            )
        }
        LdapError::Refused(_) => "check the permissions of the service account and the server's log".to_owned(),
        LdapError::TooLarge => format!("restrict the search with {}", set("--base DN")),
        LdapError::Malformed(_) => "check that host and port are those of an LDAP server".to_owned(),
        LdapError::Connect(_) | LdapError::Lost(_) | LdapError::Timeout => {
            format!("check that the server runs and that no firewall blocks port {}", server.port)
        }
    };
    SourceFault::new(step, format!("{server}: {step}: {error}"), remedy)
}

/// The fault of an attribute that a user's entry does not show, or not with a valid value.
pub(crate) fn unreadable_at(source: &Source, dn: &str, attribute: &str) -> SourceFault {
    let reader = &source.reader;
    let base = &source.mapping.base;
    let cause = format!(
        "the service account {reader} cannot read a valid {attribute} of {dn:?}, so disabled users and lockouts cannot be \
         recognised"
    );
    let remedy = match source.kind {
        SourceKind::Ldap => {
            format!("correct the value, or give the service account the permission to read {attribute}")
        }
        SourceKind::ActiveDirectory if source.servers.iter().any(is_global_catalog) => NO_GLOBAL_CATALOG.to_owned(),
        SourceKind::ActiveDirectory => format!(
            "give it the permission \"Read all properties\" on users: dsacls \"{base}\" /I:S /G \"{reader}:RP;;user\", or add \
             it to the group \"Pre-Windows 2000 Compatible Access\""
        ),
    };
    SourceFault::new(Step::Search, cause, remedy)
}

/// The fault of a search base below which all users have disappeared.
pub(crate) fn no_users(source: &Source) -> SourceFault {
    let cause =
        format!("the service account {} sees no user with an address below {:?}", source.reader, source.mapping.base);
    SourceFault::new(Step::Search, cause, "check the search base, the filter and its permission to list and read users")
}

/// Whether the port is one of the global catalog, which has only some attributes of each entry.
pub(crate) const fn is_global_catalog(server: &Server) -> bool {
    matches!(server.port, 3268 | 3269)
}

/// The fault of such a server.
pub(crate) fn global_catalog(server: &Server) -> SourceFault {
    let cause = format!(
        "{server} is the global catalog, but userAccountControl must be read together with badPwdCount and accountExpires, \
         which it lacks with any permission"
    );
    SourceFault::new(Step::Search, cause, NO_GLOBAL_CATALOG)
}

fn tls_remedy(server: &Server, error: &io::Error) -> String {
    use {AlertDescription as Alert, rustls::Error};
    const CIPHERS: &str = "enable TLS 1.2 or 1.3 on the server, with a cipher suite that has ECDHE and AES-GCM, such as \
                           TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";
    let is_closed = matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof);
    let without_tls = if server.start_tls {
        "LDAP is used only with TLS: install a certificate on the server".to_owned()
    } else {
        format!(
            "LDAP is used only with TLS: use port 636, or StartTLS as ldap://{}; the server needs a certificate",
            server.host
        )
    };
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(error)) => certificate_remedy(error).to_owned(),
        Some(
            Error::PeerIncompatible(_)
            | Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity | Alert::ProtocolVersion),
        ) => format!("there is no common cipher suite or TLS version: {CIPHERS}"),
        Some(Error::AlertReceived(Alert::CertificateRequired)) => {
            "let the server accept clients without a certificate".to_owned()
        }
        // Windows and OpenLDAP close the connection without an alert.
        _ if is_closed && (server.start_tls || server.port != 389) => {
            format!("if there is no common cipher suite, {CIPHERS}; otherwise: {without_tls}")
        }
        _ => without_tls,
    }
}

fn certificate_remedy(error: &CertificateError) -> &'static str {
    use CertificateError as E;
    // rustls passes these errors on in a type of the crate that it uses.
    let is = |name: &str| format!("{error:?}").contains(name);
    match error {
        E::NotValidForNameContext { .. } | E::NotValidForName => {
            "name the server as in a subject alternative name of its certificate; a common name does not count"
        }
        E::ExpiredContext { .. } | E::Expired => "renew the server's certificate",
        E::NotValidYetContext { .. } | E::NotValidYet => "correct the clock of this machine or of the CA",
        E::InvalidPurposeContext { .. } | E::InvalidPurpose => {
            "issue the server a certificate with the extended key usage Server Authentication"
        }
        E::UnsupportedSignatureAlgorithmContext { .. } | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "a certificate is signed with SHA-1 or another unsupported algorithm: let the CA sign with SHA-256 (certutil \
             -setreg ca\\csp\\CNGHashAlgorithm SHA256), and renew the certificates of the server and of intermediate CAs"
        }
        E::BadSignature => {
            "give the certificate of the CA with its present key with --authority; RSA keys need 2,048 bits or more"
        }
        E::UnknownIssuer => "give the certificate of the CA that has issued the server's certificate with --authority",
        _ if is("CaUsedAsEndEntity") => {
            "the server presents a CA certificate as its own: issue it a server certificate (CA:FALSE), in Windows from \
             the template Kerberos Authentication"
        }
        _ if is("UnsupportedCertVersion") => {
            "issue the server an X.509 version 3 certificate with a subject alternative name"
        }
        _ => "issue the server a new certificate from a template for servers",
    }
}
