//! Evens out the load of the stores within each site, in relation to their capacities.
//!
//! A move only adds the new replica. Once that is a member, the site has one too many, and the fullest store loses its
//! own. A move must leave its target clearly emptier than its source was, so no sequence of moves returns to its start.

use std::{cmp::Reverse, collections::BTreeSet};

use securanet_model::{
    ReplicaId, SiteName,
    placement::{PlacementCommand, ReplicaState, ShardState},
};

use super::survey::{Replica, ShardView, Store, Survey};

/// The target's ratio after a move is below this part of the source's before. Smaller gains are not worth a copy, and
/// growing shards would undo them.
const GAIN_PERCENT: u128 = 95;

/// A move that would even out a site.
pub(super) struct Move<'s> {
    pub(super) shard: &'s ShardView<'s>,
    pub(super) source: &'s Store<'s>,
    pub(super) target: &'s Store<'s>,
}

pub(super) fn step(survey: &Survey<'_>) -> Option<PlacementCommand> {
    if !survey.input.is_rebalancing {
        return None;
    }
    let busy = busy_stores(survey);
    let is_idle = |replica: &Replica<'_>| !busy.contains(&replica.listed.store);
    let can_start = |one: &Move<'_>| {
        !busy.contains(&one.target.id)
            && one.target.accepts(one.shard)
            && one.shard.has_all_voters()
            && one.shard.at(one.target.site()).all(|replica| is_idle(replica) && replica.is_ready())
    };
    let best = sites(survey)
        .into_iter()
        .find_map(|site| moves(survey, site).into_iter().filter(can_start).min_by_key(Move::rank))?;
    Some(survey.add_replica(best.shard, best.target))
}

pub(super) fn sites<'a>(survey: &Survey<'a>) -> BTreeSet<&'a SiteName> {
    survey.stores.values().map(Store::site).collect()
}

/// The stores that take part in a change: their load is not final, and each receives one replica at a time.
fn busy_stores(survey: &Survey<'_>) -> BTreeSet<ReplicaId> {
    let mut busy = BTreeSet::new();
    for shard in &survey.shards {
        for replica in shard.replicas.iter().filter(|replica| replica.is_staying()) {
            let has_surplus =
                replica.site().is_some_and(|site| shard.at(site).count() > shard.placement.replicas_at(site));
            if has_surplus || replica.listed.state != ReplicaState::Member {
                busy.insert(replica.listed.store);
            }
        }
    }
    busy
}

/// All moves within a site that gain enough, whether or not they can start now.
pub(super) fn moves<'s>(survey: &'s Survey<'s>, site: &SiteName) -> Vec<Move<'s>> {
    let targets: Vec<&Store<'_>> =
        survey.stores.values().filter(|store| store.site() == site && store.is_usable()).collect();
    let mut moves = Vec::new();
    for shard in
        survey.shards.iter().filter(|shard| shard.shard.state != ShardState::Creating && shard.placement.includes(site))
    {
        let is_voter = shard.placement.sites.contains(site);
        let ready = shard.at(site).filter(|replica| replica.is_ready());
        // The same choice as when the site has one replica too many.
        let holders = ready.filter_map(|replica| survey.stores.get(&replica.listed.store));
        let Some(source) = holders.max_by_key(|store| store.rank(0, is_voter)) else { continue };
        for &target in targets.iter().filter(|target| !(is_voter && target.view.is_narrow)) {
            let one = Move { shard, source, target };
            if one.target_after() * 100 < source.ratio(source.load) * GAIN_PERCENT && !target.holds(shard) {
                moves.push(one);
            }
        }
    }
    moves
}

impl Move<'_> {
    fn target_after(&self) -> u128 {
        self.target.ratio(self.target.load.saturating_add(self.shard.weight))
    }

    /// The lowest is the best: from the fullest store to the emptiest, the largest shard that does not reverse their
    /// order, or else the one that reverses it least. So nothing is copied that would have to be copied back.
    fn rank(&self) -> (Reverse<u128>, u128, u128, Reverse<u64>) {
        let source_after = self.source.ratio(self.source.load.saturating_sub(self.shard.weight));
        (
            Reverse(self.source.ratio(self.source.load)),
            self.target.ratio(self.target.load),
            self.target_after().saturating_sub(source_after),
            Reverse(self.shard.weight),
        )
    }
}
