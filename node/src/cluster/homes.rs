//! Groups whose home is this node's site: this site delivers their outbound mail.

use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use securanet_gateway::model::{
    GroupId, SiteName,
    nodes::{Node, NodeState, home_site},
    placement::Layout,
};
use tokio::sync::watch;

/// The home groups of this site.
pub(crate) struct Homes {
    site: SiteName,
    sites: ArcSwap<Sites>,
    layout: ArcSwapOption<Layout>,
}

#[derive(Default)]
struct Sites {
    /// The site of each store. They become homes of groups in turn, unless the layout has a home.
    stores: Vec<String>,
    /// The site of each gateway.
    gateways: Vec<String>,
}

impl Homes {
    /// For a node in this site.
    pub(crate) fn new(site: SiteName) -> Self {
        Self { site, sites: ArcSwap::default(), layout: ArcSwapOption::empty() }
    }

    /// Updates the sites from the node list.
    pub(crate) fn update(&self, nodes: &[Node]) {
        let active = || nodes.iter().filter(|node| node.state == NodeState::Active).map(|node| &node.facts);
        let site = |facts: &securanet_gateway::model::nodes::NodeFacts| facts.site.to_string();
        let stores = active().filter(|facts| facts.store).map(site).collect();
        let gateways = active().filter(|facts| facts.gateway).map(site).collect();
        self.sites.store(Arc::new(Sites { stores, gateways }));
    }

    /// Updates the stored homes.
    pub(crate) fn set_layout(&self, layout: Option<Arc<Layout>>) {
        self.layout.store(layout);
    }

    /// The version of the layout that it uses.
    pub(crate) fn layout_version(&self) -> Option<u64> {
        self.layout.load().as_ref().map(|layout| layout.version)
    }

    /// Keeps the stored homes up to date on a store, for as long as it is polled.
    pub(crate) async fn follow_layout(&self, mut layout: watch::Receiver<Option<Arc<Layout>>>) {
        loop {
            self.set_layout(layout.borrow_and_update().clone());
            if layout.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Whether this site should deliver a group's mail: it is the group's home, or the home has no gateway. Then a
    /// restricted placement prefers its other sites.
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        let sites = self.sites.load();
        let layout = self.layout.load();
        let layout = layout.as_deref();
        let has_gateway = |site: &str| sites.gateways.iter().any(|other| other == site);
        let stored = layout.and_then(|layout| layout.home_of(group)).map(SiteName::as_str);
        let Some(home) = stored.or_else(|| home_site(group, sites.stores.iter().map(String::as_str))) else {
            return true;
        };
        if has_gateway(home) {
            return home == self.site.as_str();
        }
        layout.and_then(|layout| layout.placement_of(group)).is_none_or(|placement| {
            let mut own = placement.sites.iter().chain(&placement.copies);
            placement.allows(&self.site) || !own.any(|site| has_gateway(site.as_str()))
        })
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{ReplicaId, UnixMillis, nodes::NodeFacts};

    use super::*;

    fn node(name: &str, site: &str, (store, gateway): (bool, bool), state: NodeState) -> Node {
        let name = name.parse().expect("a name");
        let site = site.parse().expect("a name");
        let facts = NodeFacts { name, site, store, gateway, address: None };
        Node { facts, state, replica: store.then(|| ReplicaId::new(1)), joined: UnixMillis::new(0) }
    }

    #[test]
    fn stored_home_delivers_and_restricted_mail_prefers_its_own_sites() {
        let mut layout = Layout::initial(1);
        layout.shards[0].home = "a".parse().ok();
        let placement = layout.placements.values_mut().next().expect("default");
        placement.sites = ["a", "b"].map(|site| site.parse().expect("a name")).to_vec();
        placement.is_restricted = true;
        let delivering = |gateways: &str| {
            let nodes =
                ["a", "b", "c"].map(|site| node(site, site, (true, gateways.contains(site)), NodeState::Active));
            let delivers = |site: &&str| {
                let homes = Homes::new(site.parse().expect("a name"));
                homes.update(&nodes);
                homes.set_layout(Some(Arc::new(layout.clone())));
                gateways.contains(*site) && homes.contains(GroupId::new(1))
            };
            ["a", "b", "c"].into_iter().filter(delivers).collect::<String>()
        };
        assert_eq!(["abc", "bc", "c"].map(delivering), ["a", "b", "c"]);
    }

    #[test]
    fn group_belongs_to_its_home_site_or_to_all_if_that_has_no_gateway() {
        let of = |site: &str, nodes: &[Node]| {
            let homes = Homes::new(site.parse().expect("a name"));
            homes.update(nodes);
            (0..4).filter(|group| homes.contains(GroupId::new(*group))).collect::<Vec<_>>()
        };
        assert_eq!(of("north", &[]), [0, 1, 2, 3], "nothing is known yet");
        let both = (true, true);
        let mut nodes = vec![node("a", "north", both, NodeState::Active), node("b", "south", both, NodeState::Active)];
        assert_eq!((of("north", &nodes), of("south", &nodes)), (vec![0, 2], vec![1, 3]));
        nodes[1].facts.gateway = false;
        assert_eq!((of("north", &nodes), of("south", &nodes)), (vec![0, 1, 2, 3], vec![1, 3]));
        nodes.push(node("g", "south", (false, true), NodeState::Active));
        assert_eq!(of("north", &nodes), [0, 2], "a gateway without a store delivers there");
        nodes[2].state = NodeState::Removed;
        assert_eq!(of("north", &nodes), [0, 1, 2, 3]);
    }
}
