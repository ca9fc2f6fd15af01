//! The client that filters get: the peer, or behind a relay the client that the server's own checks use too.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use securanet_dns::Dns;
use securanet_gateway::{mail::inspection::Opening, model::ReversePath};
use securanet_text::mime::field;
use tokio::{sync::OnceCell, time::Instant};

use crate::{Temporary, relay, resolver::Limited, spf};

/// Stands for a client that the relay's field does not name. Filters take a missing address for a local one, and trust it.
/// This one is reserved for documentation (RFC 5737), so it is neither private nor that of a host.
const UNKNOWN_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 0);
/// Time for the client's reverse DNS.
const NAME_TIMEOUT: Duration = Duration::from_millis(1500);

/// The client of a transaction.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// 0 behind a relay.
    pub(crate) port: u16,
    pub(crate) helo: String,
    /// Its login, if it is authenticated.
    pub(crate) user: Option<String>,
    /// Version and cipher of TLS.
    pub(crate) tls: Option<(String, String)>,
    name: OnceCell<Result<Option<String>, Temporary>>,
}

impl Client {
    pub(super) fn of_peer(opening: &Opening) -> Self {
        Self {
            address: opening.peer.ip(),
            port: opening.peer.port(),
            helo: opening.helo.clone(),
            user: opening.user.as_ref().map(|(user, _)| user.clone()),
            tls: opening.tls.clone(),
            name: OnceCell::new(),
        }
    }

    /// The client of a relay, from the start of its message; `None` if the message began on the relay itself.
    pub(super) fn of_relay(start: &[u8], is_whole: bool, opening: &Opening) -> Option<Self> {
        let header_size = field::header_size(start);
        let (host, is_user) = match relay::client(&start[..header_size.unwrap_or(start.len())]) {
            relay::Client::Outside(host) | relay::Client::Internal(Some(host)) => (host, false),
            relay::Client::User(host) => (host, true),
            relay::Client::Internal(None) if is_whole || header_size.is_some() => return None,
            relay::Client::Internal(None) | relay::Client::NotUnderstood => {
                let helo = "unknown".to_owned();
                let name = OnceCell::new_with(Some(Ok(None)));
                return Some(Self { address: UNKNOWN_ADDRESS.into(), port: 0, helo, user: None, tls: None, name });
            }
        };
        // Few relays write the login, and filters know a user only by a name.
        let sender = || match &opening.sender {
            ReversePath::Address(address) => address.to_string(),
            ReversePath::Null | ReversePath::Literal(_) => "unknown".to_owned(),
        };
        let user = is_user.then(|| host.login.unwrap_or_else(sender));
        Some(Self { address: host.address, port: 0, helo: host.helo, user, tls: None, name: OnceCell::new() })
    }

    /// Its name, if forward and reverse DNS agree on it.
    pub(super) async fn name(&self, dns: &Dns) -> Option<&str> {
        let look_up = || async {
            if !relay::is_public(self.address) {
                return Ok(None);
            }
            let dns = Limited::new(dns, Instant::now() + NAME_TIMEOUT);
            let names = spf::confirmed_names(&dns, self.address).await?;
            Ok(names.first().map(|name| name.trim_end_matches('.').to_owned()))
        };
        self.name.get_or_init(look_up).await.as_ref().ok()?.as_deref()
    }

    /// Whether it stands for a client that the relay's field does not name.
    pub(crate) fn is_unknown(&self) -> bool {
        self.address == IpAddr::V4(UNKNOWN_ADDRESS) && self.port == 0
    }

    /// Whether it has no name only because DNS has failed.
    pub(crate) fn has_lookup_failed(&self) -> bool {
        matches!(self.name.get(), Some(Err(_)))
    }
}
