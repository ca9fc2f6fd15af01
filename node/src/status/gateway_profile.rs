//! Describes how others see this gateway. It sends the description to the stores, so that `securanet domain dns` and
//! `domain check` give the same result on a store, whose own file has no listeners.

use std::{collections::BTreeMap, net::IpAddr};

use securanet_admin::{GatewayProfile, PublicService};
use securanet_delivery::route::RouteSettings;
use securanet_gateway::store::remote::RemoteStore;

use crate::{
    config::{Config, Listener, ListenerProtocol, endpoints, inspection::gateway_names},
    store::store_service::Admission,
};

/// The protocols that have DNS records.
const PROTOCOLS: [(ListenerProtocol, &str); 5] = [
    (ListenerProtocol::Smtp, "smtp"),
    (ListenerProtocol::Submission, "submission"),
    (ListenerProtocol::Imap, "imap"),
    (ListenerProtocol::Pop3, "pop3"),
    (ListenerProtocol::Https, "https"),
];

/// The profile of the gateway with this configuration.
pub(crate) fn of(config: &Config) -> GatewayProfile {
    let delivery = &config.delivery;
    let routes = &delivery.routing.routes;
    // A smarthost sends from its own addresses.
    let of_routes = routes.iter().filter(|route| route.hosts.is_empty()).flat_map(|route| &route.source_addresses);
    let bound = delivery.client.source_addresses.iter().chain(of_routes);
    GatewayProfile {
        hostname: config.hostname.to_string(),
        services: PROTOCOLS.into_iter().flat_map(|(protocol, name)| services(config, protocol, name)).collect(),
        names: gateway_names(config).iter().map(ToString::to_string).collect(),
        helo_name: delivery.client.helo_name.clone(),
        egress_addresses: delivery.egress_addresses.clone(),
        egress_spf_includes: delivery.egress_spf_includes.clone(),
        source_addresses: bound.copied().filter(is_public).collect(),
        smarthost_route: routes.iter().find(|route| is_smarthost_for_all(route)).map(|route| route.name.clone()),
    }
}

/// Lets the connections to the stores carry the profile.
pub(crate) fn send(config: &Config, stores: &RemoteStore) {
    if !serde_json::to_vec(&of(config)).is_ok_and(|profile| stores.set_profile(profile)) {
        tracing::warn!(
            "too many listeners and names to send them to the stores; run `securanet domain dns` on a gateway"
        );
    }
}

/// The profiles that a store has received from the gateways that are connected to it.
pub(crate) fn received(admission: &Admission) -> Result<BTreeMap<String, GatewayProfile>, String> {
    let profiles = admission.profiles().into_iter().map(|(node, profile)| {
        let invalid = |error| format!("the gateway {node} has sent an invalid profile: {error}");
        Ok((node.to_string(), serde_json::from_slice(&profile).map_err(invalid)?))
    });
    profiles.collect()
}

/// Whether other servers can see this address: behind NAT they see another one.
pub(crate) fn is_public(address: &IpAddr) -> bool {
    securanet_inspection::is_public(*address) && !address.is_unspecified()
}

fn services(config: &Config, protocol: ListenerProtocol, name: &str) -> Vec<PublicService> {
    let service = |listener| {
        let endpoint = endpoints::endpoint(config, listener, |listener: &Listener| listener.address.port());
        PublicService {
            protocol: name.to_owned(),
            host: endpoint.host.to_string(),
            port: endpoint.port,
            implicit_tls: endpoint.is_implicit_tls,
        }
    };
    endpoints::offered(config, protocol).into_iter().map(service).collect()
}

fn is_smarthost_for_all(route: &RouteSettings) -> bool {
    let domains = &route.recipient_domains;
    let has_all_domains = domains.is_empty() || domains.iter().any(|name| name == "*");
    !route.hosts.is_empty() && route.senders.is_empty() && has_all_domains
}
