//! Configures and creates the checks of incoming mail.

use std::sync::Arc;

use anyhow::anyhow;
use securanet_delivery::dns::{Dns, DnsSettings};
use securanet_gateway::{inspection::Inspector, model::DomainName};
use securanet_inspection::Checks;
use serde::Deserialize;

use crate::{config::Config, delivery::LOCAL_RESOLVER};

/// Configuration of the checks of incoming mail.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Inspection {
    /// Whether SPF, DKIM and DMARC are checked, with the resolvers of `delivery.dns`, and forged results are removed.
    enabled: bool,
    /// The name in Authentication-Results; use the same on all gateways. Default: `hostname`.
    authserv_id: Option<DomainName>,
}

impl Default for Inspection {
    fn default() -> Self {
        Self { enabled: true, authserv_id: None }
    }
}

/// The host names of this gateway and the others.
pub(crate) fn gateway_names(config: &Config) -> Vec<DomainName> {
    config.delivery.routing.self_names.iter().filter_map(|name| DomainName::parse(name).ok()).collect()
}

/// The checks, unless they are disabled.
pub(crate) fn inspector(config: &Config) -> anyhow::Result<Option<Arc<dyn Inspector>>> {
    if !config.inspection.enabled {
        return Ok(None);
    }
    // A node that does not deliver starts without usable DNS settings.
    let dns = Dns::new(&config.delivery.dns).or_else(|error| {
        tracing::warn!(%error, "incoming mail is checked with the resolver at {LOCAL_RESOLVER}");
        Dns::new(&DnsSettings { servers: vec![LOCAL_RESOLVER], ..DnsSettings::default() })
    })?;
    let id = config.inspection.authserv_id.clone().unwrap_or_else(|| config.hostname.clone());
    let checks = Checks::new(dns, id, gateway_names(config)).map_err(|cause| anyhow!("inspection: {cause}"))?;
    Ok(Some(Arc::new(checks)))
}
