//! The client that filters get: the peer, or behind a relay the client that the server's own checks use too.

use std::{net::IpAddr, time::Duration};

use securanet_dns::Dns;
use securanet_gateway::inspection::Opening;
use tokio::{sync::OnceCell, time::Instant};

use crate::{relay, resolver::Limited, spf};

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
    name: OnceCell<Option<String>>,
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

    /// Its name, if forward and reverse DNS agree on it.
    pub(super) async fn name(&self, dns: &Dns) -> Option<&str> {
        let look_up = || async {
            let address = Some(self.address).filter(|address| relay::is_public(*address))?;
            let dns = Limited::new(dns, Instant::now() + NAME_TIMEOUT);
            let name = spf::confirmed_names(&dns, address).await.ok()?.into_iter().next()?;
            Some(name.trim_end_matches('.').to_owned())
        };
        self.name.get_or_init(look_up).await.as_deref()
    }
}
