//! The listeners of a node as clients reach them, for automatic set-up and for DNS records.

use std::net::SocketAddr;

use securanet_gateway::model::DomainName;
use securanet_web::setup::{Endpoint, Endpoints};

use super::{Config, Listener, ListenerProtocol, Tls};

/// Host and port of a listener's `advertise`.
pub(crate) fn parse(advertise: &str) -> Option<(DomainName, Option<u16>)> {
    let (host, port) =
        advertise.trim().rsplit_once(':').map_or((advertise.trim(), None), |(host, port)| (host, Some(port)));
    let port = port.map(str::parse).transpose().ok().filter(|port| *port != Some(0))?;
    Some((DomainName::parse(host).ok()?, port))
}

/// `port_of`: the port to which a listener is bound.
pub(crate) fn endpoint(config: &Config, listener: &Listener, port_of: impl Fn(&Listener) -> u16) -> Endpoint {
    let (host, port) = listener.advertise.as_deref().and_then(parse).unwrap_or_else(|| (config.hostname.clone(), None));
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
