//! Adds shards to placements with sites, opens them for accounts, and closes full ones.

use securanet_model::{
    level::Level,
    nodes::NodeState,
    placement::{Placement, PlacementCommand, REPLICAS_PER_STORE_MAX, SHARDS_MAX, ShardState},
};

use super::survey::{ShardView, Store, Survey};

/// Replicas of a placement for each store of its largest site. Shards never split, so a store that joins later can only
/// take over whole ones.
const REPLICAS_PER_STORE: usize = 4;
/// Up to this part of the size limit a shard has room. The gap gives its successor time to open, and keeps a shard near
/// the limit from opening and closing in turn.
const ROOM_PERCENT: u128 = 80;

pub(super) fn change_state(survey: &Survey<'_>, shard: &ShardView<'_>) -> Option<PlacementCommand> {
    let size_bytes = shard.size_bytes?;
    let state = match shard.shard.state {
        ShardState::Open if size_bytes > survey.input.shard_bytes_max => ShardState::Full,
        ShardState::Creating if can_open(shard) => ShardState::Open,
        ShardState::Full if has_room(survey, shard) && can_open(shard) => ShardState::Open,
        ShardState::Creating | ShardState::Open | ShardState::Full => return None,
    };
    Some(PlacementCommand::SetShardState { group: shard.shard.group, state })
}

fn can_open(shard: &ShardView<'_>) -> bool {
    let voters = shard.replicas.iter().filter(|replica| replica.is_ready() && replica.listed.is_voter);
    shard.has_all_voters() && voters.filter_map(|replica| replica.report).all(|report| report.level >= Level::NEWEST)
}

/// A shard of unknown size counts as having room unless it is closed, so that an outage adds no shards.
fn has_room(survey: &Survey<'_>, shard: &ShardView<'_>) -> bool {
    let limit = u128::from(survey.input.shard_bytes_max) * ROOM_PERCENT;
    shard.size_bytes.map_or(shard.shard.state != ShardState::Full, |size| u128::from(size) * 100 <= limit)
}

pub(super) fn add(survey: &Survey<'_>) -> Option<PlacementCommand> {
    let placements = || survey.input.layout.placements.values().filter(|placement| !placement.sites.is_empty());
    let needed = || placements().filter(|placement| needs_shard(survey, placement));
    let for_room = || needed().find_map(|placement| found(survey, placement, REPLICAS_PER_STORE_MAX));
    // Shards that only spread the load leave half of each store's replicas to those that are needed.
    let spreading = || placements().filter(|placement| survey.input.is_rebalancing && wants_shard(survey, placement));
    for_room().or_else(|| spreading().find_map(|placement| found(survey, placement, REPLICAS_PER_STORE_MAX / 2)))
}

/// Whether no shard of the placement has room for new accounts.
pub(super) fn needs_shard(survey: &Survey<'_>, placement: &Placement) -> bool {
    !survey.shards.iter().any(|shard| shard.placement.name == placement.name && has_room(survey, shard))
}

/// Whether it has too few shards, or too few with room, for each store to get its share.
fn wants_shard(survey: &Survey<'_>, placement: &Placement) -> bool {
    let shards = || survey.shards.iter().filter(|shard| shard.placement.name == placement.name);
    let width = placement.all_sites().map(|site| {
        let stores = survey.stores_at(site).filter(|store| store.view.node.state == NodeState::Active);
        stores.count().div_ceil(placement.replicas_at(site).max(1))
    });
    let width = width.max().unwrap_or(0);
    shards().count() < width * REPLICAS_PER_STORE || shards().filter(|shard| has_room(survey, shard)).count() < width
}

/// Adds a shard at the placement's home, if all its voters will find a store with fewer than `replicas_max` replicas.
pub(super) fn found(survey: &Survey<'_>, placement: &Placement, replicas_max: usize) -> Option<PlacementCommand> {
    let is_free = |store: &&Store<'_>| store.is_usable() && store.has_room(0) && store.replicas < replicas_max;
    let fits = placement
        .sites
        .iter()
        .all(|site| survey.stores_at(site).filter(is_free).count() >= placement.replicas_at(site));
    // The replicas of a new shard are added once its founder reports it. Until then they are not counted on any store.
    let is_waiting = survey.shards.iter().any(|shard| {
        shard.shard.state == ShardState::Creating
            && shard.size_bytes.is_none()
            && shard.placement.name == placement.name
    });
    if !fits || is_waiting || survey.input.layout.shards.len() >= SHARDS_MAX as usize {
        return None;
    }
    let home = placement.sites.first()?;
    let founder = survey.stores_at(home).filter(is_free).min_by_key(|store| store.rank(survey.base_weight, true))?;
    Some(PlacementCommand::AddShard {
        version: survey.input.layout.version,
        placement: placement.name.clone(),
        node: founder.name().clone(),
    })
}
