//! How clients and other mail servers see the gateways. The DNS records of a domain are derived from it.

use std::{collections::BTreeMap, net::IpAddr};

use axum::{Json, extract::State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem};

/// The public names, ports and addresses of a gateway. Gateways send it to stores, which may run another release: a new
/// field needs a default.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GatewayProfile {
    /// Its `hostname`.
    pub hostname: String,
    /// The listeners that clients may use, the preferred ones of each protocol first.
    pub services: Vec<PublicService>,
    /// The host names of all gateways.
    pub names: Vec<String>,
    /// Its name in EHLO.
    pub helo_name: String,
    /// `delivery.egress_addresses`.
    pub egress_addresses: Vec<String>,
    /// `delivery.egress_spf_includes`.
    pub egress_spf_includes: Vec<String>,
    /// The public addresses to which it binds outbound connections.
    #[schema(value_type = Vec<String>)]
    pub source_addresses: Vec<IpAddr>,
    /// The route that passes all mail to a smarthost; null if there is none.
    pub smarthost_route: Option<String>,
}

/// A listener as clients reach it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct PublicService {
    /// `smtp`, `submission`, `imap`, `pop3` or `https`.
    pub protocol: String,
    /// Host name.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Whether TLS begins with the connection.
    pub implicit_tls: bool,
}

/// Shows by node name how the gateways that are connected to this store are reached, and where their mail leaves.
#[utoipa::path(get, path = "/v1/gateways",
    responses((status = 200, body = BTreeMap<String, GatewayProfile>), (status = 500, body = Problem)))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<BTreeMap<String, GatewayProfile>>, ApiError> {
    api.node.gateways().map(Json).map_err(ApiError::internal)
}
