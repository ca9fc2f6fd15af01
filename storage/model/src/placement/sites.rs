//! What a placement needs at each site, and whether the stores can satisfy it.

use std::collections::BTreeSet;

use super::{Layout, Placement, REPLICAS_PER_STORE_MAX};
use crate::{
    SiteName,
    directory::DirectoryRefusal,
    nodes::{Node, NodeState},
};

impl Placement {
    /// The replicas that each of its shards has at a site. With five voters in three sites, the first two have two:
    /// this does not depend on the stores, so that a failure never moves a vote to another site.
    #[must_use]
    pub fn replicas_at(&self, site: &SiteName) -> usize {
        match self.sites.iter().position(|voting| voting == site) {
            Some(0 | 1) if self.voters == 5 && self.sites.len() == 3 => 2,
            Some(_) => 1,
            None => usize::from(self.copies.contains(site)),
        }
    }

    /// The sites with voters, then those with copies.
    pub fn all_sites(&self) -> impl Iterator<Item = &SiteName> {
        self.sites.iter().chain(&self.copies)
    }

    fn check_form(&self) -> Result<(), String> {
        if self.name.is_default() && self.is_restricted {
            return Err("it cannot be restricted, because it has the mail of all other accounts; add a placement \
                        with `securanet placement add NAME --restricted`"
                .to_owned());
        }
        let mut seen = BTreeSet::new();
        if let Some(site) = self.all_sites().find(|site| !seen.insert(*site)) {
            return Err(if self.sites.contains(site) && self.copies.contains(site) {
                format!("site {site} has a voter and needs no copy; leave it out of --copies")
            } else {
                format!("site {site} is named twice; name each site once")
            });
        }
        match (self.voters, self.sites.len()) {
            (3 | 5, 3) | (5, 5) => Ok(()),
            (3 | 5, 0) => Err("it has no sites; name three with --sites".to_owned()),
            (3 | 5, 1 | 2) => Err("placements of one or two sites are not supported, because one site would have a \
                                   majority of the voters; name three sites"
                .to_owned()),
            (3, count) => Err(format!(
                "three voters need three sites, not {count}; name the others with --copies, or give five sites and \
                 --voters 5"
            )),
            (5, count) => Err(format!("five voters need three or five sites, not {count}; name others with --copies")),
            (voters, _) => Err(format!("a shard has 3 or 5 voters, not {voters}")),
        }
    }
}

impl Layout {
    /// Checks that the active stores among `nodes` can satisfy a new or changed placement.
    ///
    /// # Errors
    /// The reason and the remedy.
    pub fn check(&self, placement: &Placement, nodes: &[Node]) -> Result<(), DirectoryRefusal> {
        let before = self.placements.get(&placement.name);
        let checked = match before {
            Some(before) if before == placement && placement.sites.is_empty() => Ok(()),
            Some(before) if placement.sites.is_empty() && !before.sites.is_empty() => {
                Err("its sites are named and cannot be removed again; name other sites with --sites".to_owned())
            }
            _ => placement.check_form().and_then(|()| self.check_stores(placement, nodes)),
        };
        checked.map_err(|why| DirectoryRefusal::Invalid(format!("placement {}: {why}", placement.name)))
    }

    fn check_stores(&self, placement: &Placement, nodes: &[Node]) -> Result<(), String> {
        if active_stores(nodes).count() <= 1 {
            return Err("this cluster is a single store; join stores in three sites first, with tokens of \
                        `securanet node token`"
                .to_owned());
        }
        let shards = self.shards_of(&placement.name).count().max(1);
        for site in placement.all_sites() {
            let stores = active_stores(nodes).filter(|node| node.facts.site == *site).count();
            if stores == 0 {
                let known: Vec<&str> = active_sites(nodes).into_iter().map(SiteName::as_str).collect();
                let known = known.join(", ");
                return Err(format!("site {site} has no active store; join one there, or choose among {known}"));
            }
            if stores < placement.replicas_at(site) {
                return Err(format!(
                    "five voters in three sites need two stores in each of the first two, and site {site} has one; \
                     join another store there, name that site last, or give --voters 3"
                ));
            }
            let others = self.placements.values().filter(|other| other.name != placement.name);
            let of_others = others.map(|other| other.replicas_at(site) * self.shards_of(&other.name).count());
            let replicas = of_others.sum::<usize>() + shards * placement.replicas_at(site);
            if replicas > stores * REPLICAS_PER_STORE_MAX {
                return Err(format!(
                    "site {site} would have {replicas} replicas, and a store has at most {REPLICAS_PER_STORE_MAX}; \
                     join more stores there"
                ));
            }
        }
        Ok(())
    }
}

fn active_stores(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    nodes.iter().filter(|node| node.facts.store && node.state == NodeState::Active)
}

/// The sites with active stores.
#[must_use]
pub fn active_sites(nodes: &[Node]) -> BTreeSet<&SiteName> {
    active_stores(nodes).map(|node| &node.facts.site).collect()
}
