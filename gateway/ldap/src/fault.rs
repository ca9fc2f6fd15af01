//! The cause and the remedy of each failed request, for operators.

use rustls::CertificateError;
use securanet_gateway::{
    model::source::{Server, Source},
    source::{SourceFault, Step},
};

use crate::{connection::LdapError, grammar::response::Outcome};

/// `referral`: Active Directory's response to a search base outside of its domain.
const REFERRAL: i64 = 10;
/// `invalidDNSyntax`
const INVALID_DN: i64 = 34;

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
                "the search base {:?}{} does not exist or the service account may not read it; correct it with --base",
                source.mapping.base,
                source.mapping.member_of.as_ref().map(|group| format!(" or the group {group:?}")).unwrap_or_default(),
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

fn tls_remedy(server: &Server, error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForNameContext { .. } | CertificateError::NotValidForName,
        )) => "name the server as in a subject alternative name of its certificate".to_owned(),
        Some(rustls::Error::InvalidCertificate(
            CertificateError::ExpiredContext { .. } | CertificateError::Expired,
        )) => "renew the server's certificate".to_owned(),
        Some(rustls::Error::InvalidCertificate(_)) => {
            "give the certificate of the CA that has issued the server's certificate with --authority".to_owned()
        }
        _ if server.start_tls => "LDAP is used only with TLS: install a certificate on the server".to_owned(),
        _ => format!(
            "LDAP is used only with TLS: use port 636, or StartTLS as ldap://{}; the server needs a certificate",
            server.host
        ),
    }
}
