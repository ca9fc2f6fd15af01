//! Bans of networks. An ended ban stays as a row, so that gateways learn of its end and the next ban is longer.

use std::net::IpAddr;

use securanet_model::{
    UnixMillis,
    directory::DirectoryRefusal,
    protection::{BAN_SECONDS_MAX, BANS_MAX, Ban, Counter},
    sending::Network,
};

use super::{Failure, accounts, counters};
use crate::{
    EngineError,
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

const HOUR_MILLIS: u64 = 3_600_000;
/// The time after which a network starts again with the shortest.
const MONTH_MILLIS: u64 = 720 * HOUR_MILLIS;
/// The prefix lengths to which a ban is widened when there are too many.
const MERGED: [(u8, u8); 2] = [(24, 48), (16, 32)];
/// The oldest rows that are searched for ended bans then.
const SEARCHED_MAX: usize = 20;

pub(super) const BANS: Recent<Ban> =
    Recent::new(Kind::Bans as u8, BAN_SECONDS_MAX as u64 * 1000 + MONTH_MILLIS, BANS_MAX);

/// Bans a network: for an hour at first, then four times as long each time, unless `seconds` is given.
pub(super) fn add(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    network: Network,
    seconds: Option<u32>,
    reason: &str,
) -> Result<(), Failure> {
    accounts::check_text("a reason", reason, 200)?;
    let before = BANS.get(&tx.view(), &key(network))?;
    let merged = if before.is_none() { make_room(tx, clock, network)? } else { None };
    let times = before.as_ref().filter(|ban| clock.millis_since(ban.until) < MONTH_MILLIS).map_or(0, |ban| ban.times);
    let millis = match seconds {
        Some(seconds) => u64::from(seconds.min(BAN_SECONDS_MAX)) * 1000,
        None => Ban::default_millis(times),
    };
    counters::reset(tx, clock, Counter::FailuresFrom(network))?;
    let (network, until) = merged.unwrap_or((network, clock));
    let ban = Ban {
        network,
        since: clock,
        until: until.max(clock.plus_millis(millis)),
        times: times.saturating_add(1),
        reason: reason.to_owned(),
        is_merged: merged.is_some() || before.is_some_and(|ban| ban.is_merged && ban.until > clock),
    };
    BANS.put(tx, clock, &key(network), &ban)?;
    Ok(BANS.trim(tx, clock, 1)?)
}

pub(super) fn end(tx: &mut Tx<'_>, clock: UnixMillis, network: Network) -> Result<(), Failure> {
    let ban = BANS.get(&tx.view(), &key(network))?.filter(|ban| ban.until > clock);
    let ban = ban.ok_or_else(|| DirectoryRefusal::NotFound(format!("ban of {network}")))?;
    counters::reset(tx, clock, Counter::FailuresFrom(network))?;
    // Not the group's clock, which may be ahead of a gateway's.
    Ok(BANS.put(tx, clock, &key(network), &Ban { until: UnixMillis::default(), ..ban })?)
}

pub(super) fn is_active(view: &ReadView<'_>, clock: UnixMillis, network: Network) -> Result<bool, EngineError> {
    Ok(BANS.get(view, &key(network))?.is_some_and(|ban| ban.until > clock))
}

/// If all rows are used, deletes ended bans, or else those around the network. Then it returns the network that replaces
/// them, and their latest end. If there are none either, the oldest ban is deleted later.
fn make_room(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    network: Network,
) -> Result<Option<(Network, UnixMillis)>, EngineError> {
    if !BANS.is_full(&tx.view())? {
        return Ok(None);
    }
    for ban in BANS.read(&tx.view(), &mut 0, SEARCHED_MAX)? {
        match ban.until > clock {
            true => BANS.put(tx, clock, &key(ban.network), &ban)?,
            false => BANS.remove(tx, &key(ban.network))?,
        }
    }
    if !BANS.is_full(&tx.view())? {
        return Ok(None);
    }
    for wider in MERGED.map(|prefixes| Network::around(network.address(), prefixes)) {
        let within = within(&tx.view(), wider)?;
        if let Some(until) = within.iter().map(|ban| ban.until).max().filter(|_| wider.covers(&network)) {
            within.iter().try_for_each(|ban| BANS.remove(tx, &key(ban.network)))?;
            return Ok(Some((wider, until)));
        }
    }
    Ok(None)
}

fn within(view: &ReadView<'_>, network: Network) -> Result<Vec<Ban>, EngineError> {
    let mut bans = Vec::new();
    BANS.visit(view, &key(network), |_, ban: Ban| {
        let is_within = network.covers(&ban.network);
        bans.extend(is_within.then_some(ban));
        is_within && bans.len() < 1000
    })?;
    Ok(bans)
}

/// The networks within a network follow it.
fn key(network: Network) -> Vec<u8> {
    match network.address() {
        IpAddr::V4(address) => [&[4][..], &address.to_bits().to_be_bytes(), &[network.prefix()]].concat(),
        IpAddr::V6(address) => [&[6][..], &address.to_bits().to_be_bytes(), &[network.prefix()]].concat(),
    }
}
