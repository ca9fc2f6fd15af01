//! Joining the cluster: it is founded once, a token admits one node, and replica ids are never reused.

use std::collections::BTreeSet;

use securanet_model::{
    ReplicaId,
    dkim::PrivateKey,
    nodes::{Authority, JoinToken, Node, NodeFacts, NodeState},
};

use super::*;
use crate::harness::START;

pub(super) fn store(name: &str, site: &str) -> NodeFacts {
    NodeFacts {
        name: name.parse().unwrap(),
        site: site.parse().unwrap(),
        store: true,
        gateway: true,
        address: Some(format!("{name}.example.org:7025")),
    }
}

pub(super) fn gateway(name: &str) -> NodeFacts {
    NodeFacts { store: false, address: None, ..store(name, "north") }
}

pub(super) fn token(secret: u8, minutes: u64, replaces: Option<&str>) -> DirectoryCommand {
    let expires = START.plus_millis(minutes * 60_000);
    let replaces = replaces.map(|name| name.parse().unwrap());
    DirectoryCommand::PutJoinToken(JoinToken { digest: [secret; 32], expires, replaces })
}

pub(super) fn join(secret: u8, facts: NodeFacts) -> DirectoryCommand {
    DirectoryCommand::Join { token: [secret; 32], key: [secret; 32], facts }
}

pub(super) fn set(name: &str, state: NodeState) -> DirectoryCommand {
    DirectoryCommand::SetNodeState { name: name.parse().unwrap(), state }
}

pub(super) fn nodes(directory: &TestDirectory) -> Vec<Node> {
    match directory.query(DirectoryQuery::Nodes) {
        DirectoryAnswer::Nodes(nodes) => nodes,
        other => panic!("{other:?}"),
    }
}

pub(super) fn node(directory: &mut TestDirectory, command: DirectoryCommand) -> Node {
    match directory.run(command) {
        DirectoryReply::Node(node) => node,
        other => panic!("{other:?}"),
    }
}

/// A cluster of one store.
pub(super) fn founded() -> TestDirectory {
    let mut directory = TestDirectory::new();
    let first = node(&mut directory, DirectoryCommand::FoundCluster(store("a", "north")));
    assert_eq!(first.replica, Some(ReplicaId::new(1)), "the first store");
    directory
}

#[test]
fn cluster_cannot_be_founded_twice() {
    let mut directory = founded();
    let again = node(&mut directory, DirectoryCommand::FoundCluster(store("a", "south")));
    assert_eq!((again.replica, again.facts.site.as_str()), (Some(ReplicaId::new(1)), "south"));
    let other = directory.refused(DirectoryCommand::FoundCluster(store("b", "north")));
    assert!(other.to_string().contains("founded already"), "{other}");
}

#[test]
fn join_token_admits_one_node_and_its_retries() {
    let mut directory = founded();
    directory.done(token(7, 60, None));
    assert_eq!(directory.refused(join(8, store("b", "south"))), DirectoryRefusal::Token, "another secret");
    let taken = directory.refused(join(7, store("a", "south")));
    assert_eq!(taken, DirectoryRefusal::NodeExists("a".parse().unwrap()));
    let b = node(&mut directory, join(7, store("b", "south")));
    assert_eq!((b.replica, b.state), (Some(ReplicaId::new(2)), NodeState::Active));
    assert_eq!(node(&mut directory, join(7, store("b", "south"))), b, "a retry after a lost reply");
    assert_eq!(directory.refused(join(7, store("c", "south"))), DirectoryRefusal::Token, "used already");
    let stolen = DirectoryCommand::Join { token: [7; 32], key: [9; 32], facts: store("b", "south") };
    assert_eq!(directory.refused(stolen), DirectoryRefusal::Token, "another key means another node");
    directory.done(token(9, 60, None));
    assert_eq!(node(&mut directory, join(9, gateway("g"))).replica, None, "a gateway has no replicas");
    assert_eq!(nodes(&directory).iter().map(|node| node.facts.name.as_str()).collect::<Vec<_>>(), ["a", "b", "g"]);
}

#[test]
fn join_token_expires() {
    let mut directory = founded();
    directory.done(token(1, 1, None));
    directory.group.clock = START.plus_millis(60_000);
    assert_eq!(directory.refused(join(1, store("b", "south"))), DirectoryRefusal::Token);
    for minutes in [0, 8 * 24 * 60] {
        assert!(matches!(directory.refused(token(2, minutes, None)), DirectoryRefusal::Invalid(_)));
    }
    directory.done(token(3, 60, None));
    let DirectoryAnswer::JoinTokens(left) = directory.query(DirectoryQuery::JoinTokens) else { panic!("tokens") };
    assert_eq!(left.iter().map(|token| token.digest[0]).collect::<Vec<_>>(), [3], "expired tokens are deleted");
}

#[test]
fn replaced_store_gets_a_new_replica_id() {
    let mut directory = founded();
    directory.done(token(1, 60, None));
    node(&mut directory, join(1, store("b", "south")));
    directory.done(token(2, 60, Some("b")));
    let wrong = directory.refused(join(2, store("c", "south")));
    assert!(wrong.to_string().contains("is for node b"), "{wrong}");
    let b = node(&mut directory, join(2, store("b", "east")));
    assert_eq!((b.replica, b.facts.site.as_str()), (Some(ReplicaId::new(3)), "east"));
    assert!(matches!(directory.refused(token(3, 60, Some("x"))), DirectoryRefusal::NotFound(_)));
}

#[test]
fn removed_node_cannot_return_and_last_store_cannot_be_removed() {
    let mut directory = founded();
    for state in [NodeState::Draining, NodeState::Removed] {
        let last = directory.refused(set("a", state));
        assert!(last.to_string().contains("last active store"), "{last}");
    }
    directory.done(token(1, 60, None));
    node(&mut directory, join(1, store("b", "south")));
    assert_eq!(node(&mut directory, set("b", NodeState::Draining)).state, NodeState::Draining);
    assert_eq!(node(&mut directory, set("b", NodeState::Active)).state, NodeState::Active);
    assert_eq!(node(&mut directory, set("b", NodeState::Removed)).state, NodeState::Removed);
    let back = directory.refused(set("b", NodeState::Active));
    assert!(back.to_string().contains("node replace b"), "{back}");
    let refused = directory.refused(DirectoryCommand::UpdateNode(store("b", "south")));
    assert!(refused.to_string().contains("was removed"), "{refused}");
    directory.done(token(2, 60, Some("b")));
    assert_eq!(node(&mut directory, join(2, store("b", "south"))).replica, Some(ReplicaId::new(3)));
}

#[test]
fn invalid_node_settings_are_refused() {
    let mut directory = founded();
    let moved = node(&mut directory, DirectoryCommand::UpdateNode(store("a", "south")));
    assert_eq!(moved.facts.site.as_str(), "south");
    let mut wrong = vec![gateway("a")];
    wrong.push(NodeFacts { store: false, gateway: false, ..store("a", "north") });
    wrong.push(NodeFacts { address: None, ..store("a", "north") });
    for address in ["", "a", ":1", "a:", "a:0", "a:65536", "a b:1", &format!("{}:1", "a".repeat(300))] {
        wrong.push(NodeFacts { address: Some(address.to_owned()), ..store("a", "north") });
    }
    for facts in wrong {
        let refusal = directory.refused(DirectoryCommand::UpdateNode(facts));
        assert!(matches!(refusal, DirectoryRefusal::Node { .. }), "{refusal}");
    }
    assert!(matches!(
        directory.refused(DirectoryCommand::UpdateNode(store("z", "north"))),
        DirectoryRefusal::NotFound(_)
    ));
}

#[test]
fn certificate_authority_cannot_be_replaced() {
    let mut directory = TestDirectory::new();
    let authority = |byte: u8| Authority { certificate: "PEM".to_owned(), key: PrivateKey::new(vec![byte]) };
    assert_eq!(directory.query(DirectoryQuery::Authority), DirectoryAnswer::Authority(None));
    directory.done(DirectoryCommand::SetAuthority(authority(1)));
    directory.done(DirectoryCommand::SetAuthority(authority(1)));
    assert!(matches!(directory.refused(DirectoryCommand::SetAuthority(authority(2))), DirectoryRefusal::Invalid(_)));
    assert_eq!(directory.query(DirectoryQuery::Authority), DirectoryAnswer::Authority(Some(authority(1))));
}

#[test]
fn account_starts_in_a_shard_of_its_site() {
    let mut directory = founded();
    directory.run(token(7, 60, None));
    directory.run(join(7, store("b", "south")));
    let create = |local: &str, site: &str| DirectoryCommand::CreateAccountIn {
        site: site.parse().unwrap(),
        address: address(&format!("{local}@example.org")),
        display_name: String::new(),
        password: None,
        quota: Quota::default(),
    };
    let mut shards = BTreeSet::new();
    for number in 0..20 {
        match directory.run(create(&format!("u{number}"), "south")) {
            DirectoryReply::Account(account) => shards.insert(account.group.get()),
            other => panic!("{other:?}"),
        };
    }
    // Two of four shards: homes alternate between the sites, and group 0 belongs to the first one.
    assert_eq!(shards.into_iter().collect::<Vec<_>>(), [1, 3]);
    let refused = directory.refused(create("ann", "west")).to_string();
    assert!(
        refused.contains("no shard is at home in site west: sites with active stores are north, south"),
        "{refused}"
    );
    directory.run(set("b", NodeState::Draining));
    let refused = directory.refused(create("ann", "south")).to_string();
    assert!(refused.contains("sites with active stores are north"), "{refused}");
}
