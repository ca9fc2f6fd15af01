//! Configures and starts the checks of mail, the filters, and the protection from break-ins of a gateway.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use securanet_delivery::dns::{Dns, DnsSettings};
use securanet_gateway::{
    listener::connection::Shutdown,
    mail::inspection::Filters,
    model::{Address, DomainName},
    protection::Protection,
    store::client::StoreClient,
};
use securanet_inspection::{
    Checks, Names,
    dmarc_report::Reporter,
    filter::{FilterChain, FilterKind, FilterSettings, TIMEOUT_MAX},
};
use securanet_smtp::Smtp;
use serde::Deserialize;
use tokio::task::JoinSet;

use super::{Config, check::InvalidValue, delivery::LOCAL_RESOLVER, roles, secrets};

/// Configuration of the checks of incoming mail.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Inspection {
    /// Whether SPF, DKIM, DMARC and ARC are checked, with the resolvers of `delivery.dns`, and forged results are removed.
    enabled: bool,
    /// The name in Authentication-Results, unless the policy `filter.authserv_id` has one. Default: the `hostname` of the
    /// cluster's oldest gateway.
    authserv_id: Option<DomainName>,
}

impl Default for Inspection {
    fn default() -> Self {
        Self { enabled: true, authserv_id: None }
    }
}

/// What protects a gateway.
pub(crate) struct Defence {
    pub(crate) protection: Arc<Protection>,
    pub(crate) filters: Option<Arc<FilterChain>>,
    pub(crate) dns: Dns,
    checks: Checks,
}

impl Defence {
    pub(crate) fn start(
        config: &Config,
        client: &StoreClient,
        shutdown: &Shutdown,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<Self> {
        // A node that does not deliver starts without usable DNS settings.
        let dns = Dns::new(&config.delivery.dns).or_else(|error| {
            tracing::warn!(%error, "incoming mail is checked with the resolver at {LOCAL_RESOLVER}");
            Dns::new(&DnsSettings { servers: vec![LOCAL_RESOLVER], ..DnsSettings::default() })
        })?;
        let Inspection { enabled, authserv_id } = &config.inspection;
        let id = authserv_id.clone().unwrap_or_else(|| config.hostname.clone());
        let names = enabled.then(|| Names { id, is_default: authserv_id.is_none(), others: gateway_names(config) });
        let checks = Checks::with_names(dns.clone(), names).map_err(|cause| anyhow!("inspection: {cause}"))?;
        let with_password =
            |filter: &FilterSettings| Ok((filter.clone(), password(filter).map_err(|cause| anyhow!(cause))?));
        let filters = config.filter.iter().map(with_password).collect::<anyhow::Result<Vec<_>>>()?;
        let filters =
            (!filters.is_empty()).then(|| Arc::new(FilterChain::new(filters, config.hostname.as_str(), dns.clone())));
        let defence =
            Self { protection: Protection::new(client.clone(), config.hostname.clone()), filters, dns, checks };
        tasks.spawn(defence.reporter(config, client)?.run(shutdown.clone()));
        let protection = defence.protection.clone();
        let filters = defence.filters.clone();
        let client = client.clone();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            let filtering = futures::future::OptionFuture::from(filters.as_ref().map(|filters| filters.run(&client)));
            tokio::select! {
                () = draining => {}
                _ = futures::future::join(protection.run(), filtering) => {}
            }
        });
        Ok(defence)
    }

    /// Adds checks, filters and limits to a server.
    pub(crate) fn protect(&self, smtp: Smtp) -> Smtp {
        let filters = self.filters.clone().map(|filters| filters as Arc<dyn Filters>);
        smtp.with_inspector(Some(Arc::new(self.checks.clone()))).with_protection(self.protection.clone(), filters)
    }

    /// DMARC reports have the author and the organisation of TLS reports.
    fn reporter(&self, config: &Config, client: &StoreClient) -> anyhow::Result<Reporter> {
        let settings = &config.delivery.tls_reports;
        let hostname = &config.hostname;
        let from = settings.from.clone().unwrap_or_else(|| format!("MAILER-DAEMON@{hostname}"));
        let from = Address::parse(&from).context("delivery.tls_reports.from")?;
        let organization = settings.organization.clone().unwrap_or_else(|| hostname.to_string());
        Ok(Reporter { checks: self.checks.clone(), client: client.clone(), organization, from })
    }
}

/// The host names of this gateway and the others.
pub(crate) fn gateway_names(config: &Config) -> Vec<DomainName> {
    config.delivery.routing.self_names.iter().filter_map(|name| DomainName::parse(name).ok()).collect()
}

/// The first wrong setting of the filters.
pub(crate) fn check(config: &Config) -> Option<InvalidValue> {
    config.filter.iter().enumerate().find_map(|(at, filter)| {
        let is_address = |text: &str| text.starts_with('/') || roles::is_address(text);
        let is_name = (1..=64).contains(&filter.name.len())
            && filter.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        let is_listener =
            |name: &String| name == "sendmail" || config.listener.iter().any(|listener| listener.name == *name);
        let address_remedy = "use host:port, or the absolute path of a socket";
        let unread = password(filter).err();
        let problems = [
            (!config.is_gateway(), "name", "the node is not a gateway", "move the filter to the gateways"),
            (!is_name, "name", "is not a valid name", "use 1 to 64 letters, digits, -, _ and ."),
            (config.filter[..at].iter().any(|other| other.name == filter.name), "name", "is used twice", "rename one"),
            (!is_address(&filter.address), "address", "is not an address", address_remedy),
            (filter.timeout > TIMEOUT_MAX, "timeout", "is too long", "give at most 60 seconds"),
            (
                !filter.listeners.iter().all(is_listener),
                "listeners",
                "names an unknown listener",
                "use the names of [[listener]]",
            ),
            (
                filter.controller.is_some() && filter.kind == FilterKind::Clamd,
                "controller",
                "clamd has none",
                "remove it",
            ),
            (!filter.controller.as_deref().is_none_or(is_address), "controller", "is not an address", address_remedy),
            (
                unread.is_some(),
                "password_file",
                unread.as_deref().unwrap_or_default(),
                "give a file that the node's user can read",
            ),
        ];
        let (_, key, problem, remedy) = problems.into_iter().find(|(applies, ..)| *applies)?;
        roles::invalid(&format!("filter[{at}].{key}"), problem, remedy)
    })
}

fn password(filter: &FilterSettings) -> Result<String, String> {
    filter.password_file.as_deref().map_or_else(|| Ok(String::new()), secrets::line_of)
}
