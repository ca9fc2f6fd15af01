//! Finds the gateway whose settings `domain dns` and `domain check` use.

use std::{cmp::Reverse, collections::BTreeMap};

use anyhow::Context;
use securanet_admin::GatewayProfile;

use crate::{api::AdminApi, config::Config, status::gateway_profile};

/// The profile of this node; on a store without the gateway role, that of a gateway that is connected to it.
pub(super) async fn profile(api: &AdminApi, config: &Config) -> anyhow::Result<GatewayProfile> {
    if config.is_gateway() {
        return Ok(gateway_profile::of(config));
    }
    let mut gateways: BTreeMap<String, GatewayProfile> =
        serde_json::from_value(api.get("/v1/gateways").await?).context("the node's list of gateways is invalid")?;
    let most_services = gateways.iter().min_by_key(|(_, profile)| Reverse(profile.services.len()));
    let name = most_services.map(|(name, _)| name.clone()).unwrap_or_default();
    let profile = gateways.remove(&name).context(
        "no gateway has sent its settings to this store: start or upgrade a gateway, or run the command on a node with \
         the gateway role",
    )?;
    eprintln!("using the settings of the gateway {name}");
    let differs = |other: &GatewayProfile| {
        sorted(&other.egress_addresses) != sorted(&profile.egress_addresses)
            || sorted(&other.egress_spf_includes) != sorted(&profile.egress_spf_includes)
    };
    if let Some((other, _)) = gateways.iter().find(|(_, other)| differs(other)) {
        eprintln!("warning: the gateway {other} has other egress settings; give each gateway those of all sites");
    }
    Ok(profile)
}

fn sorted(items: &[String]) -> Vec<&String> {
    let mut items: Vec<_> = items.iter().collect();
    items.sort_unstable();
    items
}
