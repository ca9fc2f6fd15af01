//! Groups whose home is this node's site: this site delivers their outbound mail.

use arc_swap::ArcSwap;
use securanet_gateway::model::{
    GroupId, SiteName,
    nodes::{Node, NodeState, home_site},
};

/// The home groups of this site.
pub(crate) struct Homes {
    site: SiteName,
    sites: ArcSwap<Sites>,
}

#[derive(Default)]
struct Sites {
    /// The site of each store. They become homes of groups in turn.
    stores: Vec<String>,
    /// The site of each gateway.
    gateways: Vec<String>,
}

impl Homes {
    /// For a node in this site.
    pub(crate) fn new(site: SiteName) -> Self {
        Self { site, sites: ArcSwap::default() }
    }

    /// Updates the sites from the node list.
    pub(crate) fn update(&self, nodes: &[Node]) {
        let active = || nodes.iter().filter(|node| node.state == NodeState::Active).map(|node| &node.facts);
        let site = |facts: &securanet_gateway::model::nodes::NodeFacts| facts.site.to_string();
        let stores = active().filter(|facts| facts.store).map(site).collect();
        let gateways = active().filter(|facts| facts.gateway).map(site).collect();
        self.sites.store(std::sync::Arc::new(Sites { stores, gateways }));
    }

    /// Whether this site should deliver a group's mail: it is the group's home, or the home has no gateway.
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        let sites = self.sites.load();
        let home = home_site(group, sites.stores.iter().map(String::as_str));
        home.is_none_or(|home| home == self.site.as_str() || !sites.gateways.iter().any(|site| site == home))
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
