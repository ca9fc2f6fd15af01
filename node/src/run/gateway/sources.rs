//! Connects the LDAP client, the resolver and the SMTP client to the traits that gateways use for sources.

use std::sync::{Arc, OnceLock};

use securanet_delivery::{dns::Dns, verify::Verifier};
use securanet_gateway::{
    contacts::AddressBooks,
    listener::connection::Shutdown,
    model::Address,
    source::{KnownSources, RecipientVerifier, Sources},
    store::BoxFuture,
};
use securanet_ldap::{Ldap, LdapSettings, ServiceLookup};
use tokio::task::JoinSet;

use crate::config::{Config, delivery::Delivery};

/// Hosts of an SRV name whose addresses are looked up; a domain has one PDC emulator.
const SERVICE_HOSTS_MAX: usize = 2;

/// Starts to follow the sources. A gateway also reports their outages and synchronises them.
pub(crate) fn sources(
    config: &Config,
    books: &Arc<AddressBooks>,
    shutdown: &Shutdown,
    tasks: &mut JoinSet<()>,
) -> Sources {
    let network = Arc::new(LazyNetwork { settings: config.delivery.clone(), parts: OnceLock::new() });
    let settings = LdapSettings {
        gateway: config
            .cluster
            .as_ref()
            .map_or_else(|| config.hostname.to_string(), |cluster| cluster.node.to_string()),
        site: config.cluster.as_ref().map(|cluster| cluster.site.clone()),
        dns: service_lookup(network.clone()),
    };
    let known = KnownSources::new(books.store().clone());
    let ldap = Ldap::with_books(books.clone(), known.clone(), settings);
    if config.is_gateway() {
        let known = known.clone();
        let ldap = ldap.clone();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            tokio::select! {
                () = draining => {}
                () = known.follow() => {}
                () = ldap.run() => {}
            }
        });
    }
    Sources { known, client: ldap, verifier: network }
}

/// The resolver and the routes of `[delivery]`, created at their first use: most nodes never need them, and those that do
/// not deliver may lack the files for them.
struct LazyNetwork {
    settings: Delivery,
    parts: OnceLock<Result<(Dns, Verifier), String>>,
}

impl LazyNetwork {
    fn parts(&self) -> Result<&(Dns, Verifier), String> {
        let create =
            || self.settings.parts(None, None).map(|(dns, router, client)| (dns, Verifier::new(router, client)));
        self.parts.get_or_init(|| create().map_err(|error| format!("{error:#}"))).as_ref().map_err(String::clone)
    }
}

impl RecipientVerifier for LazyNetwork {
    fn accepts<'a>(&'a self, route: &'a str, address: &'a Address) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move { self.parts()?.1.accepts(route, address).await })
    }
}

fn service_lookup(network: Arc<LazyNetwork>) -> ServiceLookup {
    Arc::new(move |name| {
        let network = network.clone();
        Box::pin(async move {
            let Ok((dns, _)) = network.parts() else { return Vec::new() };
            let mut found = Vec::new();
            for host in dns.service_hosts(&name).await.unwrap_or_default().into_iter().take(SERVICE_HOSTS_MAX) {
                found.extend(dns.addresses(&host).await.ok().map(|addresses| (host, addresses)));
            }
            found
        })
    })
}
