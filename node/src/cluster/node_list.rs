//! This node's copy of the cluster's node list, and the connections to other nodes.
//!
//! The list is read from group 0 whenever that changes, and stored in a file, so that a starting node can reach the others
//! before it can read group 0.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::Context;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use securanet_gateway::{
    link::{AdmissionCheck, ExpectedPeer, Identity, Link, NodeName, Peer, Pings},
    model::{
        ReplicaId, SiteName, UnixMillis,
        nodes::{Node, NodeFacts, NodeState},
    },
};
use securanet_raft::{PeerClass, Peers};
use securanet_wire::enrolment::StoreAddress;
use serde::{Deserialize, Serialize};
use tonic::transport::Channel;

use crate::replace::{Readers, replace};

/// The file's name.
const FILE: &str = "nodes.json";

/// An entry of the node list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct NodeEntry {
    /// Address for other nodes; none for a gateway.
    pub(crate) address: Option<String>,
    /// Its site; none until group 0 was read.
    #[serde(default)]
    pub(crate) site: Option<SiteName>,
    /// Whether it is a store.
    pub(crate) store: bool,
    /// Whether it was removed from the cluster, by an operator or by a recovery.
    #[serde(default)]
    pub(crate) removed: bool,
    /// Its [`incarnation`]; none until group 0 was read.
    #[serde(default)]
    pub(crate) replica: Option<ReplicaId>,
    /// Whether a recovery on this node removed it and group 0 does not record that yet.
    #[serde(default, rename = "given_up")]
    pub(crate) removed_by_recovery: bool,
}

/// Distinguishes a node from its predecessors with the same name, which have lower numbers; it is part of the node's
/// certificate. For a store it is the id of its replicas, for a gateway the time at which it joined.
pub(super) fn incarnation(node: &Node) -> ReplicaId {
    node.replica.unwrap_or_else(|| ReplicaId::new(node.joined.get()))
}

/// The time at which the owner of a certificate joined, if it is a gateway. Replica ids stay far below the milliseconds of 2001.
fn gateway_joined(shown: &Identity) -> Option<u64> {
    shown.replica.map(ReplicaId::get).filter(|number| *number >= 1_000_000_000_000)
}

fn not_a_store(node: &NodeName) -> String {
    format!("node {node} is a gateway, not a store")
}

impl NodeEntry {
    /// From the response to a join request.
    pub(super) fn from_join(store: &StoreAddress) -> Self {
        let address = Some(store.address.clone());
        let site = store.site.clone();
        Self { address, site, store: true, removed: false, replica: None, removed_by_recovery: false }
    }

    /// From group 0 and the previous entry. A node that was removed by a recovery stays removed until it joins again.
    fn new(node: &Node, before: Option<&Self>) -> Self {
        let is_older = |before: &&Self| before.replica.zip(node.replica).is_some_and(|(known, said)| known > said);
        if let Some(known) = before.filter(is_older) {
            // The local replica of group 0 still replays its log and returns old data.
            return known.clone();
        }
        let removed = node.state == NodeState::Removed;
        let recovered = before.filter(|before| before.removed_by_recovery && !removed);
        let removed_by_recovery =
            recovered.is_some_and(|before| before.replica.is_none() || before.replica == node.replica);
        Self {
            address: node.facts.address.clone(),
            site: Some(node.facts.site.clone()),
            store: node.facts.store,
            removed: removed || removed_by_recovery,
            replica: Some(incarnation(node)),
            removed_by_recovery,
        }
    }

    /// Checks a peer with this certificate identity; returns the reason for a refusal. The peer may be newer than this entry.
    fn check(&self, shown: &Identity) -> Result<(), String> {
        let node = &shown.node;
        match (shown.replica, self.replica) {
            // A deleted gateway had this name.
            _ if self.store && gateway_joined(shown).is_some() => Err(not_a_store(node)),
            (Some(shown), Some(known)) if shown > known => Ok(()),
            (Some(shown), Some(known)) if shown < known => Err(format!(
                "node {node} was replaced: its current replica id is {known}, and this process has {shown}"
            )),
            (None, Some(_)) if !self.store => Err(format!(
                "the certificate of node {node} has no join time: join it again with a token of `securanet node replace {node}`"
            )),
            _ if self.removed => Err(format!("node {node} was removed from the cluster")),
            _ => Ok(()),
        }
    }
}

type Nodes = BTreeMap<NodeName, NodeEntry>;

/// The node list.
pub(crate) struct NodeList {
    file: PathBuf,
    /// Addresses from the configuration that take precedence over those in the list.
    reach: BTreeMap<NodeName, String>,
    nodes: ArcSwap<Nodes>,
    /// Gateways that joined until this time and are not in the list were deleted.
    forgotten_until: AtomicU64,
}

impl NodeList {
    /// Reads the list from a folder; without a file it is empty.
    pub(crate) fn load(folder: &Path, reach: BTreeMap<NodeName, String>) -> anyhow::Result<Self> {
        let file = folder.join(FILE);
        let nodes: Nodes = match fs::read_to_string(&file) {
            Ok(text) => serde_json::from_str(&text).with_context(|| format!("{}", file.display()))?,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Nodes::new(),
            Err(error) => return Err(error).with_context(|| format!("{}", file.display())),
        };
        Ok(Self { file, reach, nodes: ArcSwap::from_pointee(nodes), forgotten_until: AtomicU64::new(0) })
    }

    /// Updates the list with the nodes in group 0; true if it changed. May block on the disk.
    pub(crate) fn update(&self, nodes: &[Node]) -> anyhow::Result<bool> {
        let before = self.nodes.load();
        let known = |node: &Node| (node.facts.name.clone(), NodeEntry::new(node, before.get(&node.facts.name)));
        // A new replica of group 0 does not contain all stores yet, and must still accept entries from each of them.
        let from_join = before.iter().filter(|(_, node)| node.store && node.replica.is_none());
        self.replace(
            from_join.map(|(name, node)| (name.clone(), node.clone())).chain(nodes.iter().map(known)).collect(),
        )
    }

    /// Refuses deleted gateways. The time must have been read from group 0 before the list was.
    pub(crate) fn forget_gateways_until(&self, joined: Option<UnixMillis>) {
        self.forgotten_until.fetch_max(joined.map_or(0, UnixMillis::get), Ordering::SeqCst);
    }

    /// Stores another list; true if it changed.
    pub(crate) fn replace(&self, nodes: Nodes) -> anyhow::Result<bool> {
        if nodes == **self.nodes.load() {
            return Ok(false);
        }
        let text = serde_json::to_string_pretty(&nodes)? + "\n";
        replace(&self.file, &text, Readers::Everybody).with_context(|| format!("{}", self.file.display()))?;
        self.nodes.store(Arc::new(nodes));
        Ok(true)
    }

    /// Marks nodes as removed by a recovery, before group 0 records it. May block on the disk.
    pub(crate) fn remove_lost(&self, lost: &BTreeSet<String>) -> anyhow::Result<bool> {
        let mut nodes = (**self.nodes.load()).clone();
        for (_, node) in nodes.iter_mut().filter(|(name, _)| lost.contains(name.as_str())) {
            (node.removed, node.removed_by_recovery) = (true, true);
        }
        self.replace(nodes)
    }

    /// Nodes that a recovery on this node removed and that are still members in group 0.
    pub(crate) fn removed_by_recovery(&self) -> BTreeSet<NodeName> {
        let nodes = self.nodes.load();
        nodes.iter().filter(|(_, node)| node.removed_by_recovery).map(|(name, _)| name.clone()).collect()
    }

    /// The identity to expect at a node's address.
    fn expect(&self, name: &NodeName) -> ExpectedPeer {
        match self.nodes.load().get(name).and_then(|node| node.replica) {
            Some(replica) => ExpectedPeer::Store(name.clone(), replica),
            None => ExpectedPeer::Node(name.clone()),
        }
    }

    /// Address at which this node reaches another.
    fn address(&self, name: &NodeName) -> Option<String> {
        let known = || self.nodes.load().get(name).and_then(|node| node.address.clone());
        self.reach.get(name).cloned().or_else(known)
    }

    /// Whether a node belongs to this site; none if unknown.
    fn is_in(&self, site: &SiteName, name: &NodeName) -> Option<bool> {
        self.nodes.load().get(name)?.site.as_ref().map(|own| own == site)
    }

    /// Addresses of the stores that are not removed.
    pub(crate) fn stores(&self) -> Vec<String> {
        let nodes = self.nodes.load();
        let stores = nodes.iter().filter(|(_, node)| node.store && !node.removed);
        stores.filter_map(|(name, _)| self.address(name)).collect()
    }

    /// The stores that are not removed, for a status without group 0. Only the names are reliable.
    pub(crate) fn store_nodes(&self) -> Vec<Node> {
        let facts = |name: NodeName| {
            Some(NodeFacts { name, site: "unknown".parse().ok()?, store: true, gateway: false, address: None })
        };
        let node = |facts| Node { facts, state: NodeState::Active, replica: None, joined: UnixMillis::new(0) };
        self.store_names().into_iter().filter_map(facts).map(node).collect()
    }

    /// The names of the stores that are not removed.
    pub(crate) fn store_names(&self) -> Vec<NodeName> {
        let nodes = self.nodes.load();
        nodes.iter().filter(|(_, node)| node.store && !node.removed).map(|(name, _)| name.clone()).collect()
    }

    /// Whether a node is a store and may replicate with this one. An unknown node may not yet; it retries.
    pub(crate) fn is_store(&self, name: &NodeName) -> bool {
        self.nodes.load().get(name).is_some_and(|node| node.store && !node.removed)
    }

    /// Accepts only stores, for the connections of a gateway: the key of another gateway must not suffice to impersonate a
    /// store. An unknown node is accepted, since it may be a new store.
    pub(crate) fn admits_stores(self: &Arc<Self>) -> AdmissionCheck {
        let node_list = self.clone();
        Arc::new(move |identity: &Identity| match node_list.nodes.load().get(&identity.node) {
            Some(node) if !node.store => Err(not_a_store(&identity.node)),
            Some(node) => node.check(identity),
            None if gateway_joined(identity).is_some() => Err(not_a_store(&identity.node)),
            None => Ok(()),
        })
    }

    /// Accepts all nodes that were not removed or replaced.
    pub(crate) fn admits(self: &Arc<Self>) -> AdmissionCheck {
        let node_list = self.clone();
        Arc::new(move |identity: &Identity| {
            let forgotten_until = node_list.forgotten_until.load(Ordering::SeqCst);
            match node_list.nodes.load().get(&identity.node) {
                Some(node) => node.check(identity),
                None if gateway_joined(identity).is_some_and(|joined| joined <= forgotten_until) => {
                    Err(format!("node {} was removed from the cluster", identity.node))
                }
                None => Ok(()),
            }
        })
    }
}

/// Address of a node and the identity to expect there.
type Endpoint = (String, ExpectedPeer);
/// A node, the class of traffic, and whether the connection is patient.
type Purpose = (String, PeerClass, bool);

/// The connections to other nodes.
pub(crate) struct LinkPeers {
    /// The site of this node.
    site: SiteName,
    node_list: Arc<NodeList>,
    /// Set when this node has a certificate: the first node of a cluster creates it after its groups have started.
    link: OnceLock<Link>,
    /// One connection for each purpose; replaced when the node's endpoint changes.
    peers: Mutex<HashMap<Purpose, (Endpoint, Peer)>>,
}

impl LinkPeers {
    /// For a node in this site.
    pub(crate) fn new(site: SiteName, node_list: Arc<NodeList>) -> Self {
        Self { site, node_list, link: OnceLock::new(), peers: Mutex::default() }
    }

    /// Sets the link for all connections; nodes cannot be reached before.
    pub(crate) fn set_link(&self, link: Link) {
        drop(self.link.set(link));
    }

    /// The link for connections to any store; none before it is set.
    pub(crate) fn link_to_stores(&self) -> Option<Link> {
        Some(self.link.get()?.clone().to(self.node_list.admits_stores()))
    }

    /// The names and addresses of the stores except this one.
    pub(crate) fn other_stores(&self, own: &NodeName) -> Vec<(String, String)> {
        let others = self.node_list.store_names().into_iter().filter(|name| name != own);
        others.filter_map(|name| Some((name.to_string(), self.node_list.address(&name)?))).collect()
    }

    fn connection(&self, node: &str, class: PeerClass, is_patient: bool) -> Option<Channel> {
        let name: NodeName = node.parse().ok()?;
        let link = self.link.get()?;
        let address = self.node_list.address(&name)?;
        let endpoint = (address, self.node_list.expect(&name));
        let mut peers = self.peers.lock();
        let key = (node.to_owned(), class, is_patient);
        if let Some((made, peer)) = peers.get(&key)
            && *made == endpoint
        {
            return Some(peer.channel());
        }
        // Rare pings suffice, because all requests on these connections have deadlines.
        let pings = if is_patient { Pings::BehindContent } else { Pings::Seldom };
        match link.connect(&endpoint.0, &endpoint.1, pings) {
            Ok(peer) => {
                let channel = peer.channel();
                peers.insert(key, (endpoint, peer));
                Some(channel)
            }
            Err(error) => {
                tracing::warn!(node, %error, "connection to node failed");
                None
            }
        }
    }
}

impl Peers for LinkPeers {
    fn channel(&self, node: &str, class: PeerClass) -> Option<Channel> {
        self.connection(node, class, false)
    }

    fn patient_channel(&self, node: &str, class: PeerClass) -> Option<Channel> {
        self.connection(node, class, true)
    }

    fn is_near(&self, node: &str) -> Option<bool> {
        self.node_list.is_in(&self.site, &node.parse().ok()?)
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::{
        link::ClusterId,
        model::{UnixMillis, nodes::NodeFacts},
    };

    use super::*;

    fn node(name: &str, state: NodeState) -> Node {
        let facts = NodeFacts {
            name: name.parse().expect("a name"),
            site: "north".parse().expect("a name"),
            store: name != "g",
            gateway: true,
            address: (name != "g").then(|| format!("{name}.example:2600")),
        };
        Node { facts, state, replica: Some(ReplicaId::new(2)), joined: UnixMillis::new(0) }
    }

    /// Result of the check of a peer with this name and replica id.
    fn admits(node_list: &Arc<NodeList>, name: &str, replica: Option<u64>) -> Result<(), String> {
        let node = name.parse().expect("a name");
        let cluster = ClusterId::new([1; 16]);
        (node_list.admits())(&Identity { node, cluster, replica: replica.map(ReplicaId::new) })
    }

    #[test]
    fn node_list_survives_restart_and_configured_address_takes_precedence() {
        let folder = tempfile::tempdir().expect("folder");
        let reach = BTreeMap::from([("b".parse().expect("a name"), "127.0.0.1:1".to_owned())]);
        let node_list = NodeList::load(folder.path(), reach.clone()).expect("empty");
        assert_eq!(node_list.stores(), Vec::<String>::new());
        let mut nodes =
            vec![node("a", NodeState::Active), node("b", NodeState::Draining), node("g", NodeState::Active)];
        assert!(node_list.update(&nodes).expect("stored"));
        assert!(!node_list.update(&nodes).expect("stored"), "nothing new");
        let node_list = Arc::new(NodeList::load(folder.path(), reach).expect("stored"));
        assert_eq!(node_list.stores(), ["a.example:2600", "127.0.0.1:1"]);
        let is_store = |name: &str| node_list.is_store(&name.parse::<NodeName>().expect("a name"));
        assert!(is_store("b") && !is_store("g") && !is_store("x"));
        assert_eq!(admits(&node_list, "x", None), Ok(()), "it may be newer than the list");
        nodes[1].state = NodeState::Removed;
        node_list.update(&nodes).expect("stored");
        for replica in [None, Some(2)] {
            assert_eq!(admits(&node_list, "b", replica), Err("node b was removed from the cluster".to_owned()));
        }
        assert_eq!(node_list.stores(), ["a.example:2600"]);
    }

    #[test]
    fn store_is_accepted_only_with_its_newest_replica_id() {
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        for state in [NodeState::Active, NodeState::Removed] {
            node_list.update(&[node("b", state)]).expect("stored");
            let old = admits(&node_list, "b", Some(1)).expect_err("its old disk");
            assert!(old.contains("its current replica id is 2, and this process has 1"), "{old}");
            assert_eq!(
                admits(&node_list, "b", Some(3)),
                Ok(()),
                "it has joined again, which the list does not contain yet"
            );
        }
        node_list.update(&[Node { replica: Some(ReplicaId::new(1)), ..node("b", NodeState::Active) }]).expect("stored");
        assert!(admits(&node_list, "b", Some(1)).is_err(), "old data of a replica that replays its log is ignored");
        let expected = ExpectedPeer::Store("b".parse().expect("a name"), ReplicaId::new(2));
        assert_eq!(node_list.expect(&"b".parse().expect("a name")), expected);
    }

    #[test]
    fn requests_go_to_stores_and_not_to_a_gateway_in_their_place() {
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        node_list.update(&[node("a", NodeState::Active), node("g", NodeState::Active)]).expect("stored");
        let serves = |name: &str, replica| {
            let node = name.parse().expect("a name");
            let cluster = ClusterId::new([1; 16]);
            (node_list.admits_stores())(&Identity { node, cluster, replica: Some(ReplicaId::new(replica)) })
        };
        assert_eq!((serves("a", 2), serves("new", 7)), (Ok(()), Ok(())));
        assert_eq!(serves("g", 2), Err("node g is a gateway, not a store".to_owned()));
        assert!(serves("a", 1).is_err(), "it was replaced");
    }

    #[test]
    fn deleted_gateway_is_refused_also_under_the_name_of_a_later_store() {
        const JOINED: u64 = 1_800_000_000_000;
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        node_list.update(&[node("a", NodeState::Active)]).expect("stored");
        node_list.forget_gateways_until(Some(UnixMillis::new(JOINED)));
        assert!(admits(&node_list, "g", Some(JOINED)).is_err() && admits(&node_list, "a", Some(JOINED)).is_err());
        assert_eq!(admits(&node_list, "g", Some(JOINED + 1)), Ok(()), "a new gateway");
        assert_eq!(admits(&node_list, "b", Some(3)), Ok(()), "a new store");
    }

    #[test]
    fn replaced_gateway_is_refused() {
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        let came_in = |at| Node { replica: None, joined: UnixMillis::new(at), ..node("g", NodeState::Active) };
        node_list.update(&[came_in(1000)]).expect("stored");
        assert_eq!(admits(&node_list, "g", Some(1000)), Ok(()));
        node_list.update(&[came_in(2000)]).expect("stored");
        assert!(admits(&node_list, "g", Some(1000)).is_err() && admits(&node_list, "g", None).is_err());
        assert_eq!(admits(&node_list, "g", Some(2000)), Ok(()));
    }

    #[test]
    fn node_removed_by_recovery_is_refused_until_it_joins_again() {
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        let b = BTreeSet::from(["b".parse().expect("a name")]);
        node_list.update(&[node("a", NodeState::Active), node("b", NodeState::Active)]).expect("stored");
        node_list.remove_lost(&BTreeSet::from(["b".to_owned()])).expect("stored");
        // Group 0 was not recovered and does not record the removal yet.
        node_list.update(&[node("a", NodeState::Active), node("b", NodeState::Active)]).expect("stored");
        assert!(admits(&node_list, "b", Some(2)).is_err());
        assert_eq!((node_list.removed_by_recovery(), node_list.stores()), (b, vec!["a.example:2600".to_owned()]));
        node_list.update(&[node("a", NodeState::Active), node("b", NodeState::Removed)]).expect("stored");
        assert!(admits(&node_list, "b", Some(2)).is_err() && node_list.removed_by_recovery().is_empty());
        // It joins again with an empty disk.
        node_list.remove_lost(&BTreeSet::from(["b".to_owned()])).expect("stored");
        let back = Node { replica: Some(ReplicaId::new(5)), ..node("b", NodeState::Active) };
        node_list.update(&[back]).expect("stored");
        assert!(admits(&node_list, "b", Some(5)).is_ok() && node_list.removed_by_recovery().is_empty());
    }

    #[test]
    fn node_of_same_site_is_near_once_its_site_is_known() {
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        let peers = |site: &str| LinkPeers::new(site.parse().expect("a name"), node_list.clone());
        assert_eq!(peers("north").is_near("a"), None, "its site is unknown");
        // Files of earlier releases have only the address.
        let joined: Nodes =
            serde_json::from_str(r#"{"a": {"address": "a.example:2600", "store": true}}"#).expect("read");
        node_list.replace(joined).expect("stored");
        assert_eq!(peers("north").is_near("a"), None);
        node_list.update(&[node("a", NodeState::Active)]).expect("stored");
        let near = |site, node| peers(site).is_near(node);
        assert_eq!([near("north", "a"), near("south", "a"), near("north", "b")], [Some(true), Some(false), None]);
    }
}
