//! What the allocator cannot do now, and why: for `status`, metrics and previews.

use std::fmt;

use securanet_model::{
    GroupId, SiteName,
    placement::{FILL_PERCENT_MAX, REPLICAS_PER_STORE_MAX, SHARDS_MAX},
};

use super::{
    Input, balance, shards,
    survey::{ShardView, Survey},
};

/// Something that differs from what the placements ask for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// The shard, if it is about one.
    pub group: Option<GroupId>,
    /// Cause and remedy.
    pub text: String,
}

/// The kinds of problems.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProblemKind {
    /// A shard lacks a replica at a site, and none can be added.
    MissingReplica,
    /// A shard lacks a complete replica at a site, and one is being added or expected back.
    PendingReplica,
    /// A placement needs a shard for new accounts, and none can be added.
    MissingShard,
    /// The stores of a site are unevenly full, and no replica is moving.
    RebalancingWaits,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// All problems, those of shards first, by number.
#[must_use]
pub fn problems(input: &Input<'_>) -> Vec<Problem> {
    let survey = Survey::of(input);
    let mut found = Vec::new();
    for shard in &survey.shards {
        let incomplete = shard.placement.all_sites().filter(|site| !shard.is_complete_at(site));
        found.extend(incomplete.map(|site| of_replica(&survey, shard, site)));
    }
    for group in input.layout.shards.iter().filter(|shard| shard.is_vacant()).map(|shard| shard.group) {
        let text = format!("shard {group} has no known replica since a recovery: start the stores that had it");
        found.push(Problem { kind: ProblemKind::MissingReplica, group: Some(group), text });
    }
    found.sort_by_key(|problem| problem.group);
    for placement in input.layout.placements.values().filter(|placement| !placement.sites.is_empty()) {
        if shards::needs_shard(&survey, placement)
            && shards::found(&survey, placement, REPLICAS_PER_STORE_MAX).is_none()
        {
            let why = if input.layout.shards.len() >= SHARDS_MAX as usize {
                format!("the cluster has {SHARDS_MAX} shards; raise the policy cluster.shard_bytes_max")
            } else {
                "each of its sites needs responding stores with room; start or add stores".to_owned()
            };
            let text = format!("placement {} needs another shard for new accounts: {why}", placement.name);
            found.push(Problem { kind: ProblemKind::MissingShard, group: None, text });
        }
    }
    found.extend(balance::sites(&survey).into_iter().filter_map(|site| of_balance(&survey, site)));
    found
}

fn of_replica(survey: &Survey<'_>, shard: &ShardView<'_>, site: &SiteName) -> Problem {
    use ProblemKind::{MissingReplica, PendingReplica};
    let expected = shard.at(site).find(|replica| !replica.is_ready() && !replica.needs_replacement());
    let (kind, why) = match expected.filter(|_| !shard.lacks_replica_at(site)) {
        Some(replica) if replica.store.is_some_and(|store| store.inventory.is_none()) => {
            (PendingReplica, format!("store {} does not respond", replica.listed.node))
        }
        Some(replica) => (PendingReplica, format!("store {} is still receiving it", replica.listed.node)),
        None if shard.size_bytes.is_none() && expected_anywhere(shard) => {
            (PendingReplica, "no store reports a replica to copy from yet".to_owned())
        }
        None if shard.size_bytes.is_none() => {
            (MissingReplica, "no store with a replica responds; start one of them".to_owned())
        }
        None if survey.target(shard, site).is_some() => (PendingReplica, "it is about to be added".to_owned()),
        None if survey.stores_at(site).any(|store| store.is_usable() && !store.holds(shard)) => {
            (MissingReplica, format!("{}; add a store there", no_room()))
        }
        None => {
            let why = "no other active store there responds and can take one; start or add a store there";
            (MissingReplica, why.to_owned())
        }
    };
    let group = shard.shard.group;
    Problem { kind, group: Some(group), text: format!("shard {group} lacks a replica at site {site}: {why}") }
}

fn expected_anywhere(shard: &ShardView<'_>) -> bool {
    shard.replicas.iter().any(|replica| replica.is_established() && !replica.is_lost())
}

fn of_balance(survey: &Survey<'_>, site: &SiteName) -> Option<Problem> {
    let moves = balance::moves(survey, site);
    let first = moves.first()?;
    let why = if !survey.input.is_rebalancing {
        "the policy cluster.rebalance is off".to_owned()
    } else if !moves.iter().any(|one| one.target.accepts(one.shard)) {
        no_room()
    } else if !moves.iter().any(|one| one.shard.has_all_voters()) {
        format!("shard {} lacks a voter", first.shard.shard.group)
    } else {
        return None;
    };
    let text = format!("rebalancing from store {} at site {site} waits: {why}", first.source.name());
    Some(Problem { kind: ProblemKind::RebalancingWaits, group: None, text })
}

fn no_room() -> String {
    format!("the other stores would be over {FILL_PERCENT_MAX} % full or have over {REPLICAS_PER_STORE_MAX} replicas")
}
