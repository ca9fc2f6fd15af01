//! `[[listener]]` in the node's file: protocol, TLS mode and limits of a listener for clients.

use std::net::SocketAddr;

use securanet_gateway::any_letter_case;
use serde::Deserialize;

/// The protocol of a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub(crate) enum ListenerProtocol {
    /// SMTP for other mail servers.
    Smtp,
    /// LMTP for the operator's own relays (RFC 2033: never on port 25).
    Lmtp,
    /// Message submission (RFC 6409) for authenticated users and permitted devices.
    Submission,
    /// IMAP.
    Imap,
    /// POP3.
    Pop3,
    /// HTTPS for CardDAV and the automatic set-up of mail programs; its TLS is implicit unless it is `none`.
    Https,
    /// LDAP for searches in the address books.
    Ldap,
}

/// TLS mode of a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub(crate) enum Tls {
    /// Optional: STARTTLS or STLS.
    #[default]
    Starttls,
    /// From the first byte.
    Implicit,
    /// No TLS.
    None,
}

/// Handling of a bare LF or CR in message content by SMTP and LMTP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub(crate) enum BareNewline {
    /// It is replaced by CRLF.
    #[default]
    Normalise,
    /// The message is refused with 550 5.6.11.
    Reject,
}

any_letter_case!(ListenerProtocol, Tls, BareNewline);

/// A listener for clients.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Listener {
    /// Its name in logs and metrics.
    pub(crate) name: String,
    /// Its protocol.
    pub(crate) protocol: ListenerProtocol,
    /// Its address; with port 0 the system chooses the port.
    pub(crate) address: SocketAddr,
    /// The name by which clients reach it, as `host`, `host:port` or `:port`, for their automatic set-up and for
    /// `securanet domain dns`. Set it behind a load balancer. Default: `hostname` and the port of `address`.
    pub(crate) advertise: Option<String>,
    /// Its TLS mode.
    #[serde(default)]
    pub(crate) tls: Tls,
    /// The names of its certificates; empty: all.
    #[serde(default)]
    pub(crate) certificates: Vec<String>,
    /// Whether it requests a TLS certificate from clients, to recognise devices (submission) or Exchange (smtp).
    #[serde(default)]
    pub(crate) client_certificates: bool,
    /// Networks whose connections begin with a PROXY header (v1 or v2).
    #[serde(default)]
    pub(crate) proxy_networks: Vec<ipnet::IpNet>,
    /// Networks whose clients may log in without TLS.
    #[serde(default)]
    pub(crate) trusted_networks: Vec<ipnet::IpNet>,
    /// Maximum number of connections.
    #[serde(default = "connections_max")]
    pub(crate) connections_max: usize,
    /// Maximum number of connections from one address; default: [`Listener::per_address_max`].
    pub(crate) connections_per_address_max: Option<usize>,
    /// Maximum number of these that are not authenticated, for protocols with a login.
    #[serde(default = "unauthenticated_per_address_max")]
    pub(crate) unauthenticated_per_address_max: usize,
    /// Handling of a bare LF or CR in message content.
    #[serde(default)]
    pub(crate) bare_newline: BareNewline,
    /// Networks to which the other handling applies.
    #[serde(default)]
    pub(crate) bare_newline_exceptions: Vec<ipnet::IpNet>,
}

fn connections_max() -> usize {
    10_000
}

/// Clients log in within a second and then no longer count. So this is enough for an office whose clients all reconnect at once,
/// and an attacker with as many idle connections uses only about 10 MB.
fn unauthenticated_per_address_max() -> usize {
    200
}

/// Other mail servers open tens of connections from one address. Postfix opens 20 to one destination, and accepts 50 from one
/// address.
const SERVER_CONNECTIONS_MAX: usize = 200;

/// Enough for an office with 400 users behind one address (NAT): mail programs open up to five connections each.
const OFFICE_CONNECTIONS_MAX: usize = 2000;

impl Listener {
    /// Maximum number of connections from one address. By default it is at most half of all connections, except for LMTP, whose
    /// only client may be one relay.
    pub(crate) fn per_address_max(&self) -> usize {
        let half = (self.connections_max / 2).max(1);
        self.connections_per_address_max.unwrap_or(match self.protocol {
            ListenerProtocol::Lmtp => self.connections_max,
            ListenerProtocol::Smtp => half.min(SERVER_CONNECTIONS_MAX),
            _ => half.min(OFFICE_CONNECTIONS_MAX),
        })
    }

    /// Maximum number of these that are not authenticated.
    pub(crate) fn unauthenticated_max(&self) -> usize {
        match self.protocol {
            ListenerProtocol::Smtp | ListenerProtocol::Lmtp => usize::MAX,
            _ => self.unauthenticated_per_address_max,
        }
    }
}
