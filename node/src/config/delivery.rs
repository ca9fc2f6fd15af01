//! `[delivery]` in the node's file: the settings for outbound mail.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use anyhow::Context;
use securanet_delivery::{
    client::{Client, ClientSettings},
    dns::{Dns, DnsSettings},
    route::{RouteSettings, Router, RouterSettings, TimesSettings},
    tls::policy::{Policies, PolicySettings},
    tls_report::{Tally, TlsReportSettings},
    worker::WorkerSettings,
};
use securanet_gateway::{model::DomainName, store::client::StoreClient};
use serde::Deserialize;

use super::own_addresses;

/// The address of a resolver on this machine (RFC 1035 4.2).
pub(crate) const LOCAL_RESOLVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 53);

/// Configuration of the delivery of outbound mail.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Delivery {
    /// Whether this node delivers. Otherwise other nodes deliver its mail.
    pub(crate) enabled: bool,
    /// The addresses and networks from which other servers see the mail of all sites come, for the SPF record and its
    /// check. Default: the addresses of the gateways' host names.
    pub(crate) egress_addresses: Vec<String>,
    /// The names of the SPF records of smarthosts, which the SPF record of a domain must include.
    pub(crate) egress_spf_includes: Vec<String>,
    /// Resolvers and DNSSEC.
    pub(crate) dns: DnsSettings,
    /// Routes, smarthosts, and addresses that are never connected to.
    pub(crate) routing: RouterSettings,
    /// SMTP client: EHLO name, trusted CAs and timeouts.
    pub(crate) client: ClientSettings,
    /// TLS policies of destinations: MTA-STS and DANE.
    pub(crate) tls: PolicySettings,
    /// Reports about TLS to destinations that request them (RFC 8460).
    pub(crate) tls_reports: TlsReportSettings,
    /// Limits of the worker.
    pub(crate) worker: WorkerSettings,
}

impl Default for Delivery {
    fn default() -> Self {
        Self {
            enabled: true,
            egress_addresses: Vec::new(),
            egress_spf_includes: Vec::new(),
            dns: DnsSettings::default(),
            routing: RouterSettings::default(),
            client: ClientSettings::default(),
            tls: PolicySettings::default(),
            tls_reports: TlsReportSettings::default(),
            worker: WorkerSettings::default(),
        }
    }
}

impl Delivery {
    /// Sets the defaults that depend on the node's hostname.
    pub(crate) fn set_hostname(&mut self, hostname: &DomainName) {
        if self.client.helo_name == ClientSettings::default().helo_name {
            hostname.as_str().clone_into(&mut self.client.helo_name);
        }
        let itself = hostname.as_str().to_owned();
        if !self.routing.self_names.contains(&itself) {
            self.routing.self_names.push(itself);
        }
    }

    /// Adds the addresses of SMTP listeners to this server's own addresses, to detect mail loops.
    pub(crate) fn add_own_addresses(&mut self, listeners: impl Iterator<Item = IpAddr>) {
        let ours = &mut self.routing.self_addresses;
        for address in listeners.flat_map(own_addresses::reachable_at) {
            if !ours.contains(&address) {
                ours.push(address);
            }
        }
    }

    /// Replaces all routes by one to this server, for tests and the demo.
    pub(crate) fn send_all_to(&mut self, sink: SocketAddr) {
        let route = RouteSettings {
            // Stored in queues of existing demos.
            name: "here".to_owned(),
            recipient_domains: vec!["*".to_owned()],
            senders: Vec::new(),
            hosts: vec![format!("[{}]:{}", sink.ip(), sink.port())],
            port: None,
            tls: None,
            implicit_tls: false,
            certificate_names: Vec::new(),
            login: None,
            source_addresses: Vec::new(),
            helo_name: None,
            queue: TimesSettings::default(),
        };
        self.routing.routes = vec![route];
        // There are no DNS queries, so this works without a network.
        self.dns.servers = vec![LOCAL_RESOLVER];
        self.tls.mta_sts = false;
        self.tls_reports.enabled = false;
    }

    /// The names of the routes for queued mail; none if this node does not deliver.
    pub(crate) fn routes(&self) -> Option<Vec<String>> {
        let routes = self.routing.routes.iter().filter(|route| !route.hosts.is_empty());
        self.enabled.then(|| routes.map(|route| route.name.clone()).collect())
    }

    /// Checks the files that the settings refer to: certificates, trust anchors and the system's resolvers.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        self.tls_reports.check().context("delivery.tls_reports")?;
        if self.enabled { self.parts(None, None).map(drop) } else { Ok(()) }
    }

    /// The resolver, the routes and the SMTP client.
    pub(crate) fn parts(
        &self,
        store: Option<StoreClient>,
        tally: Option<Arc<Tally>>,
    ) -> anyhow::Result<(Dns, Router, Client)> {
        let dns = Dns::new(&self.dns).context("delivery.dns")?;
        let roots = self.client.roots.as_deref();
        let client = Client::new(self.client.clone()).context("delivery.client")?;
        let policies = Policies::load(&self.tls, self.dns.dnssec, roots, store).context("delivery.tls")?;
        let policies = policies.with_tally(tally);
        let router = Router::new(self.routing.clone(), dns.clone(), policies).context("delivery.routing")?;
        Ok((dns, router, client))
    }
}
