//! Adds the problems that only a gateway knows to its status: filters, hidden client addresses, and DNS records of domains.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use ipnet::IpNet;
use securanet_admin::{Backups, Capacity, GatewayProfile, Node, NodeStatus, ScrubReport};
use securanet_gateway::{
    mail::signing::SigningKey,
    model::{
        DomainName, GroupId, ReplicaId, StoreError,
        dkim::{DkimKey, DkimState},
        queries,
    },
    store::{BoxFuture, client::StoreClient},
};
use securanet_inspection::sender::Finding;
use tokio::time::{Instant, timeout_at};

use super::inspection::Defence;
use crate::{
    config::Config,
    status::{
        domain_check::{self, Egress, PublishedKey},
        gateway_profile,
    },
};

/// Time for the DNS records of all domains. Those that need longer are found by a later request, from the resolver's cache.
const DOMAINS_TIMEOUT: Duration = Duration::from_secs(2);
const DOMAINS_AT_ONCE: usize = 16;
/// Domains with problems that are shown.
const SHOWN_MAX: usize = 5;
/// These names and those below them have no public DNS records (RFC 2606, RFC 6762, RFC 8375).
const RESERVED: [&str; 10] = [
    "example",
    "test",
    "invalid",
    "localhost",
    "local",
    "internal",
    "home.arpa",
    "example.com",
    "example.net",
    "example.org",
];

/// A node with a gateway.
pub(crate) struct WithGateway {
    node: Arc<dyn Node>,
    defence: Defence,
    client: StoreClient,
    /// `None` if this node does not deliver.
    sender: Option<GatewayProfile>,
}

impl WithGateway {
    pub(crate) fn new(node: Arc<dyn Node>, defence: Defence, config: &Config, client: StoreClient) -> Self {
        Self { node, defence, client, sender: config.delivery.enabled.then(|| gateway_profile::of(config)) }
    }

    async fn domain_problems(&self) -> Vec<String> {
        let deadline = Instant::now() + DOMAINS_TIMEOUT;
        let Ok(settings) = timeout_at(deadline, self.defence.protection.settings()).await else { return Vec::new() };
        let is_reserved = |name: &str| RESERVED.iter().any(|end| format!(".{name}").ends_with(&format!(".{end}")));
        let domains: Vec<_> = settings.domains().filter(|name| !is_reserved(name)).map(str::to_owned).collect();
        let checks =
            stream::iter(domains).map(|name| async move { timeout_at(deadline, self.domain_problem(&name)).await });
        let found: Vec<_> = checks.buffer_unordered(DOMAINS_AT_ONCE).collect().await;
        let mut problems: Vec<_> = found.into_iter().flatten().flatten().collect();
        problems.sort_unstable();
        if problems.len() > SHOWN_MAX {
            let more = problems.split_off(SHOWN_MAX).len();
            problems.push(format!("{more} more domains have problems with their DNS records"));
        }
        problems
    }

    async fn domain_problem(&self, domain: &str) -> Option<String> {
        let sender = self.sender.as_ref()?;
        // A smarthost of which nothing is configured may sign the mail and replace its sender.
        let mut egress = Egress::configured(sender).ok().filter(|egress| egress.unknown_route.is_none())?;
        let dns = &self.defence.dns;
        let keys = self.client.read_nearby(queries::dkim_keys(DomainName::parse(domain).ok()?)).await.ok()?;
        let keys: Vec<_> = keys.iter().filter_map(published).collect();
        if domain_check::needs_assumption(sender) {
            let addresses = domain_check::assumed_addresses(sender, dns).await.unwrap_or_default();
            egress.networks.extend(addresses.into_iter().filter(gateway_profile::is_public).map(IpNet::from));
        }
        let findings = domain_check::findings(dns, domain, &keys, &egress).await;
        let failed: Vec<_> =
            findings.into_iter().filter(|(_, one)| matches!(one, Finding::Problem(_))).map(|(what, _)| what).collect();
        (!failed.is_empty()).then(|| {
            format!(
                "other servers may refuse mail of {domain} ({}): run `securanet domain check {domain}`",
                failed.join(", ")
            )
        })
    }
}

fn published(key: &DkimKey) -> Option<PublishedKey> {
    (key.state != DkimState::Retired).then_some(PublishedKey {
        selector: key.selector.to_string(),
        name: format!("{}._domainkey.{}", key.selector, key.domain),
        record: SigningKey::open(key.algorithm, &key.private).ok()?.record().ok()?,
        is_active: key.state == DkimState::Active,
    })
}

// A method with a default must be forwarded too.
#[deny(clippy::missing_trait_methods)]
impl Node for WithGateway {
    fn status(&self) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async {
            let (status, of_domains) = tokio::join!(self.node.status(), self.domain_problems());
            let mut status = status?;
            status.problems.extend(self.defence.filters.iter().flat_map(|filters| filters.problems()));
            status.problems.extend(self.defence.protection.hidden_clients().into_iter().chain(of_domains));
            Ok(status)
        })
    }

    fn ready(&self) -> Result<(), String> {
        self.node.ready()
    }

    fn scrub(&self) -> BoxFuture<'_, Result<ScrubReport, String>> {
        self.node.scrub()
    }

    fn metrics(&self) -> String {
        self.node.metrics()
    }

    fn gateways(&self) -> Result<BTreeMap<String, GatewayProfile>, String> {
        self.node.gateways()
    }

    fn backups(&self) -> Option<Arc<dyn Backups>> {
        self.node.backups()
    }

    fn capacity(&self) -> Option<Arc<dyn Capacity>> {
        self.node.capacity()
    }

    fn routes(&self) -> Option<Vec<String>> {
        self.node.routes()
    }

    fn votes_of(&self, replica: ReplicaId) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        self.node.votes_of(replica)
    }

    fn hand_over(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), StoreError>> {
        self.node.hand_over(group, to)
    }
}
