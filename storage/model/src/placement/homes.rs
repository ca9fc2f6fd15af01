//! How homes and replicas follow the stores of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{Layout, Placement, PlacementName, ReplicaState, active_sites};
use crate::{
    SiteName,
    nodes::{Node, NodeState},
};

/// With fewer sites, homes are not stored: a cluster is then usually still being set up.
const SITES_MIN: usize = 3;

impl Layout {
    /// The layout after a node has joined, changed or left: the replicas of removed and replaced stores leave, and
    /// homes are at sites with stores.
    #[must_use]
    pub fn following(&self, nodes: &[Node]) -> Self {
        let mut next = self.clone();
        let present = nodes.iter().filter(|node| node.state != NodeState::Removed);
        let stores: BTreeSet<_> = present.filter_map(|node| Some((&node.facts.name, node.replica?))).collect();
        for replica in next.shards.iter_mut().flat_map(|shard| shard.replicas.iter_mut().flatten()) {
            if replica.state != ReplicaState::Removed && !stores.contains(&(&replica.node, replica.store)) {
                replica.state = ReplicaState::Leaving;
            }
        }
        next.assign_homes(nodes);
        next.version += u64::from(next != *self);
        next
    }

    pub(super) fn assign_homes(&mut self, nodes: &[Node]) {
        let stores = nodes.iter().filter(|node| node.facts.store && node.state != NodeState::Removed);
        let with_stores: BTreeSet<&SiteName> = stores.map(|node| &node.facts.site).collect();
        let mut rotating = Vec::new();
        let default = PlacementName::default();
        let shards = self.shards.iter_mut().filter(|shard| !shard.is_vacant());
        let homes = shards.map(|shard| (&shard.placement, &mut shard.home));
        for (name, home) in std::iter::once((&default, &mut self.directory_home)).chain(homes) {
            match self.placements.get(name).filter(|placement| !placement.sites.is_empty()) {
                Some(placement) => *home = home_in(placement, home.as_ref(), &with_stores),
                None => {
                    *home = home.take().filter(|site| with_stores.contains(site));
                    rotating.push(home);
                }
            }
        }
        let sites = active_sites(nodes);
        if sites.len() >= SITES_MIN {
            distribute(rotating, &sites);
        }
    }
}

fn home_in(placement: &Placement, stored: Option<&SiteName>, with_stores: &BTreeSet<&SiteName>) -> Option<SiteName> {
    let kept = stored.filter(|site| placement.name.is_default() && placement.sites.contains(site));
    let mut candidates = kept.into_iter().chain(&placement.sites);
    candidates.find(|site| with_stores.contains(site)).or(placement.sites.first()).cloned()
}

/// Gives each group without a home the site that has the fewest. If none has one, that is the rotation of
/// [`crate::nodes::home_site`].
fn distribute(homes: Vec<&mut Option<SiteName>>, sites: &BTreeSet<&SiteName>) {
    let count = |site: &SiteName| homes.iter().filter(|home| Option::as_ref(home) == Some(site)).count();
    let mut counts: BTreeMap<&SiteName, usize> = sites.iter().map(|site| (*site, count(site))).collect();
    for home in homes.into_iter().filter(|home| home.is_none()) {
        if let Some((site, count)) = counts.iter_mut().min_by_key(|(_, count)| **count) {
            *count += 1;
            *home = Some((*site).clone());
        }
    }
}
