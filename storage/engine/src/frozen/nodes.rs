//! Stored format of nodes, join tokens and the certificate authority.

use securanet_model::{
    Command, ReplicaId,
    directory::DirectoryCommand,
    dkim::PrivateKey,
    level::Level,
    lifecycle::{LifecycleCommand, SecretScope},
    nodes::{Authority, JoinToken, NodeFacts, NodeState},
};

use super::check;
use crate::harness::START;

fn facts(name: &str, address: Option<&str>) -> NodeFacts {
    NodeFacts {
        name: name.parse().unwrap(),
        site: "north".parse().unwrap(),
        store: address.is_some(),
        gateway: true,
        address: address.map(str::to_owned),
    }
}

/// Two stores and a gateway; one store is replaced, one token is unused.
fn nodes() -> Vec<Command> {
    let token = |secret: u8, replaces: Option<&str>| {
        DirectoryCommand::PutJoinToken(JoinToken {
            digest: [secret; 32],
            expires: START.plus_millis(3_600_000),
            replaces: replaces.map(|name| name.parse().unwrap()),
        })
    };
    let join = |secret: u8, facts| DirectoryCommand::Join { token: [secret; 32], key: [secret; 32], facts };
    let set = |name: &str, state| DirectoryCommand::SetNodeState { name: name.parse().unwrap(), state };
    let commands = vec![
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 },
        DirectoryCommand::SetAuthority(Authority { certificate: "PEM".to_owned(), key: PrivateKey::new(vec![4; 5]) }),
        DirectoryCommand::FoundCluster(facts("a", Some("a.example:7025"))),
        token(1, None),
        join(1, facts("b", Some("b.example:7025"))),
        token(2, None),
        join(2, facts("g", None)),
        token(3, Some("b")),
        join(3, facts("b", Some("192.0.2.1:7025"))),
        DirectoryCommand::UpdateNode(facts("a", Some("[2001:db8::1]:7025"))),
        set("g", NodeState::Removed),
        set("b", NodeState::Draining),
        token(4, None),
    ];
    commands.into_iter().map(Command::Directory).collect()
}

#[test]
fn node_format_is_unchanged() {
    check(0, nodes(), include_str!("nodes.txt"));
}

#[test]
fn lifecycle_format_is_unchanged() {
    use LifecycleCommand as C;
    let put = |secret: u8, stores| C::PutSecret {
        digest: [secret; 32],
        scope: SecretScope { stores, names: "*".to_owned(), nodes_max: 5 },
    };
    let enrol = |secret: u8, facts| C::Enrol { secret: [secret; 32], facts, newest_replica: Some(ReplicaId::new(1)) };
    let lifecycle = [
        put(1, true),
        put(2, false),
        enrol(1, facts("b", Some("b.example:7025"))),
        enrol(2, facts("g", None)),
        enrol(2, facts("h", None)),
        C::ForgetGateway { name: "g".parse().unwrap(), joined: START },
        C::RevokeSecret([2; 32]),
        C::TakeStopPermit("a".parse().unwrap()),
        C::ReturnStopPermit { name: "a".parse().unwrap(), taken: START },
        C::TakeStopPermit("b".parse().unwrap()),
    ];
    let founded = nodes().into_iter().take(3).chain([Command::RaiseLevel(Level::FOURTH)]);
    let commands = founded.chain(lifecycle.map(|command| Command::Directory(command.into())));
    check(0, commands.collect(), include_str!("lifecycle.txt"));
}
