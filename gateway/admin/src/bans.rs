//! Bans of addresses and networks.

use std::{collections::BTreeMap, net::IpAddr};

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    clock,
    model::{
        UnixMillis,
        policy::{self, Scope, protection::ALLOWED_NETWORKS},
        protection::{BAN_SECONDS_MAX, Ban, Cursor, FEEDS, ProtectionCommand},
        queries,
        sending::Network,
    },
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams};

/// A ban that is in force.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct BanView {
    /// The network.
    network: String,
    /// When it began, in milliseconds since 1970.
    since_unix_millis: u64,
    /// When it ends, in milliseconds since 1970.
    until_unix_millis: u64,
    /// Bans of this network so far, including this one.
    times: u32,
    /// The reason.
    reason: String,
}

/// A ban to add.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewBan {
    /// An address or a network.
    network: String,
    /// Its length, such as `12h` or `30d`, at most a year; null: an hour, and four times as long for each further ban,
    /// but never shorter than the ban that is in force.
    duration: Option<String>,
    /// The reason, at most 200 bytes; null: that of the ban that is in force.
    reason: Option<String>,
    /// The address from which the operator works, which must not be banned.
    caller: Option<String>,
}

/// Lists the bans that are in force.
#[utoipa::path(get, path = "/v1/bans", responses((status = 200, body = [BanView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<BanView>>, ApiError> {
    let view = |Ban { network, since, until, times, reason, .. }| BanView {
        network: network.to_string(),
        since_unix_millis: since.get(),
        until_unix_millis: until.get(),
        times,
        reason,
    };
    Ok(Json(in_force(&api).await?.into_values().map(view).collect()))
}

async fn in_force(api: &Api) -> Result<BTreeMap<Network, Ban>, ApiError> {
    let mut cursor = Cursor { counters: [u64::MAX; FEEDS], bans: 0 };
    let mut bans = BTreeMap::new();
    loop {
        let changes = api.client.read(queries::protection_changes(cursor)).await?;
        bans.extend(changes.bans.into_iter().map(|ban| (ban.network, ban)));
        cursor = changes.cursor;
        if !changes.more {
            break;
        }
    }
    bans.retain(|_, ban| ban.until > clock::now());
    Ok(bans)
}

/// Bans a network on all gateways within five seconds. Open connections stay.
#[utoipa::path(post, path = "/v1/bans", request_body = NewBan, responses((status = 204), (status = 422, body = Problem)))]
pub(crate) async fn add(State(api): State<Api>, input::Json(new): input::Json<NewBan>) -> Result<StatusCode, ApiError> {
    let network = network(&new.network)?;
    let caller = new.caller.and_then(|caller| caller.parse::<IpAddr>().ok());
    let allowed =
        policy::networks_of(&api.client.policy(ALLOWED_NETWORKS.key, Scope::Cluster).await?).unwrap_or_default();
    let obstacles = [
        (network.is_vast(), "it is wider than a /8 of IPv4 or a /16 of IPv6, and would lock out legitimate clients"),
        (
            network.address().is_loopback() || network.contains(std::net::Ipv6Addr::LOCALHOST.into()),
            "it has the address of this machine",
        ),
        (caller.is_some_and(|caller| network.contains(caller)), "it has the address from which you are connected"),
        (allowed.iter().any(|allowed| allowed.covers(&network)), "it is in the policy protection.allowed_networks"),
    ];
    if let Some((_, why)) = obstacles.into_iter().find(|(applies, _)| *applies) {
        return Err(ApiError::unprocessable(format!("{network} cannot be banned: {why}")));
    }
    let seconds = new.duration.as_deref().map(seconds).transpose()?;
    let current = in_force(&api).await?.remove(&network);
    let seconds = seconds.or_else(|| current.as_ref().and_then(|ban| seconds_to_keep(ban, clock::now())));
    let reason =
        new.reason.or(current.map(|ban| ban.reason)).unwrap_or_else(|| "banned by an administrator".to_owned());
    change(&api, ProtectionCommand::Ban(network, seconds, reason).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The rest of a ban in force, if the default length of the next one would shorten it.
fn seconds_to_keep(ban: &Ban, now: UnixMillis) -> Option<u32> {
    let rest_millis = ban.until.millis_since(now);
    let rest_seconds = u32::try_from(rest_millis.div_ceil(1000)).unwrap_or(BAN_SECONDS_MAX);
    (rest_millis > Ban::default_millis(ban.times)).then_some(rest_seconds)
}

/// Ends a ban.
#[utoipa::path(delete, path = "/v1/bans/{network}", params(("network" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(text): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    change(&api, ProtectionCommand::Unban(network(&text)?).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A single IPv6 address stands for its /64, as in automatic bans.
fn network(text: &str) -> Result<Network, ApiError> {
    let network = text.trim().parse::<Network>().map_err(ApiError::unprocessable)?.to_canonical();
    Ok(if text.contains('/') { network } else { Network::around(network.address(), (32, 64)) })
}

fn seconds(text: &str) -> Result<u32, ApiError> {
    match policy::seconds_of(&text.to_ascii_lowercase()).as_deref() {
        Some(&[seconds @ 1..=BAN_SECONDS_MAX]) => Ok(seconds),
        _ => Err(ApiError::unprocessable(format!("{text:?} is not a time of 1s to 365d, such as 12h"))),
    }
}
