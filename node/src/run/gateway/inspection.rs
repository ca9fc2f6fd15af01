//! Starts the checks of mail, the filters, and the protection from break-ins of a gateway.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use securanet_delivery::dns::{Dns, DnsSettings};
use securanet_gateway::{
    listener::connection::Shutdown, mail::inspection::Filters, model::Address, protection::Protection,
    store::client::StoreClient,
};
use securanet_inspection::{
    Checks, Names,
    dmarc_report::Reporter,
    filter::{FilterChain, FilterSettings},
};
use securanet_smtp::Smtp;
use tokio::task::JoinSet;

use crate::config::{
    Config,
    delivery::LOCAL_RESOLVER,
    inspection::{Inspection, gateway_names, password},
};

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
