//! The listeners of a node as clients reach them, for automatic set-up and for DNS records.

use std::net::SocketAddr;

use securanet_gateway::model::DomainName;
use securanet_web::setup::{Endpoint, Endpoints};

use super::{Config, Listener, ListenerProtocol, Tls};

/// Host and port of a listener's `advertise`; one of them may be missing.
pub(crate) fn parse(advertise: &str) -> Option<(Option<DomainName>, Option<u16>)> {
    let advertise = advertise.trim();
    let (host, port) = match advertise.rsplit_once(':') {
        Some((host, port)) => (host, Some(port)),
        None if advertise.bytes().all(|byte| byte.is_ascii_digit()) => ("", Some(advertise)),
        None => (advertise, None),
    };
    let port = port.map(str::parse).transpose().ok().filter(|port| *port != Some(0))?;
    let host = (!host.is_empty()).then(|| DomainName::parse(host)).transpose().ok()?;
    Some((host, port))
}

/// `port_of`: the port to which a listener is bound.
pub(crate) fn endpoint(config: &Config, listener: &Listener, port_of: impl Fn(&Listener) -> u16) -> Endpoint {
    let (host, port) = listener.advertise.as_deref().and_then(parse).unwrap_or_default();
    let host = host.unwrap_or_else(|| config.hostname.clone());
    // A listener without TLS is advertised only if a proxy adds it.
    Endpoint { host, port: port.unwrap_or_else(|| port_of(listener)), is_implicit_tls: listener.tls != Tls::Starttls }
}

/// The listeners of a protocol that clients may use: advertised ones first, and implicit TLS before STARTTLS (RFC 8314).
pub(crate) fn offered(config: &Config, protocol: ListenerProtocol) -> Vec<&Listener> {
    let is_offered = |listener: &&Listener| {
        listener.protocol == protocol && (listener.tls != Tls::None || listener.advertise.is_some())
    };
    let mut listeners: Vec<_> = config.listener.iter().filter(is_offered).collect();
    listeners.sort_by_key(|listener| (listener.advertise.is_none(), listener.tls == Tls::Starttls));
    listeners
}

/// The first of them for each protocol.
pub(crate) fn for_setup(config: &Config, bound: &[(String, SocketAddr)]) -> Endpoints {
    let port_of =
        |listener: &Listener| bound.iter().find(|(name, _)| *name == listener.name).map_or(0, |(_, at)| at.port());
    let first = |protocol| offered(config, protocol).first().map(|listener| endpoint(config, listener, port_of));
    Endpoints {
        imap: first(ListenerProtocol::Imap),
        pop3: first(ListenerProtocol::Pop3),
        submission: first(ListenerProtocol::Submission),
        https: first(ListenerProtocol::Https),
        ldap: first(ListenerProtocol::Ldap).map(|ldap| (ldap, securanet_ldap::server::BASE)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertise_has_a_host_or_a_port_or_both() {
        let host = DomainName::parse("mail.example.org").ok();
        assert_eq!(parse("mail.example.org:993"), Some((host.clone(), Some(993))));
        assert_eq!(parse("mail.example.org"), Some((host, None)));
        assert_eq!([parse(":993"), parse(" 993")], [Some((None, Some(993))), Some((None, Some(993)))]);
        for invalid in ["", ":", ":0", ":65536", "a b:993"] {
            assert_eq!(parse(invalid), None, "{invalid:?}");
        }
    }
}
