//! Decides which stores have the replicas of each shard: one change of the layout at a time, without I/O.
//!
//! The directory group's leader commits each step; the leaders of the shards and the stores carry it out. Everything
//! happens within a site: a site that is silent is never copied elsewhere. A replica is added and becomes a member
//! before the one that it replaces leaves. Shards of a placement without sites are left alone.
//!
//! In order of precedence: `replicas` gives each shard what its placement asks for, `shards` opens, closes and adds
//! shards, and `balance` evens out the stores of a site.

mod balance;
mod preview;
mod problems;
mod replicas;
mod shards;
mod survey;
#[cfg(test)]
mod tests;

use securanet_model::{
    nodes::Node,
    placement::{Inventory, Layout, PlacementCommand},
};

use self::survey::Survey;
pub use self::{
    preview::{Preview, StoreChange, preview},
    problems::{Problem, ProblemKind, problems},
};

/// All that the allocator knows.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The layout.
    pub layout: &'a Layout,
    /// All stores, in any order. One that is missing counts as removed.
    pub stores: &'a [StoreView],
    /// The policy `cluster.rebalance`.
    pub is_rebalancing: bool,
    /// The size above which a shard gets no new accounts.
    pub shard_bytes_max: u64,
}

/// A store, as the directory group's leader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreView {
    /// Its row in the directory.
    pub node: Node,
    /// Its report; none if it does not respond.
    pub inventory: Option<Inventory>,
    /// Whether it has been silent for longer than `cluster.replace_after`.
    pub is_gone: bool,
    /// Whether its link is too slow for a vote.
    pub is_narrow: bool,
}

/// The next change of the layout; none if there is nothing to do, or all that is left must wait.
#[must_use]
pub fn plan(input: &Input<'_>) -> Option<PlacementCommand> {
    plan_except(input, &[])
}

/// Like [`plan`], but passes over these steps. A shard whose step is among them gets no other repair.
pub(crate) fn plan_except(input: &Input<'_>, failed: &[PlacementCommand]) -> Option<PlacementCommand> {
    let survey = Survey::of(input);
    let repairs = survey.shards.iter().filter_map(|shard| replicas::step(&survey, shard));
    let states = survey.shards.iter().filter_map(|shard| shards::change_state(&survey, shard));
    let is_new = |step: &PlacementCommand| !failed.contains(step);
    let first = repairs.chain(states).find(is_new);
    first.or_else(|| shards::add(&survey).filter(is_new)).or_else(|| balance::step(&survey).filter(is_new))
}
