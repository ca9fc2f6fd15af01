//! Enrolment secrets admit what their scope says, gateways leave no rows, and one store at a time may stop.

use securanet_model::{
    ReplicaId,
    lifecycle::{Lifecycle, LifecycleCommand as C, STOP_PERMIT_MILLIS, SecretScope},
    nodes::{Node, NodeFacts, NodeState},
};

use super::{
    nodes::{founded, gateway, join, node, nodes, set, store, token},
    *,
};

const STORES: u8 = 1;
const GATEWAYS: u8 = 2;

fn put(secret: u8, stores: bool, names: &str, nodes_max: u32) -> DirectoryCommand {
    C::PutSecret { digest: [secret; 32], scope: SecretScope { stores, names: names.to_owned(), nodes_max } }.into()
}

fn enrol(secret: u8, facts: NodeFacts, newest_replica: u64) -> DirectoryCommand {
    C::Enrol { secret: [secret; 32], facts, newest_replica: Some(ReplicaId::new(newest_replica)) }.into()
}

fn forget(gateway: &Node) -> DirectoryCommand {
    C::ForgetGateway { name: gateway.facts.name.clone(), joined: gateway.joined }.into()
}

fn state(directory: &TestDirectory) -> Lifecycle {
    match directory.query(DirectoryQuery::Lifecycle) {
        DirectoryAnswer::Lifecycle(state) => state,
        other => panic!("{other:?}"),
    }
}

/// Stores a, b and c, and a secret for each role.
fn three() -> TestDirectory {
    let mut directory = founded();
    directory.run(put(STORES, true, "*", 3));
    directory.run(put(GATEWAYS, false, "g*", 30));
    for name in ["b", "c"] {
        node(&mut directory, enrol(STORES, store(name, "north"), 1));
    }
    directory
}

#[track_caller]
fn refuses(directory: &mut TestDirectory, command: DirectoryCommand, expected: &str) {
    let refusal = directory.refused(command).to_string();
    assert!(refusal.contains(expected), "{refusal}");
}

#[test]
fn secret_admits_only_its_role_names_and_number() {
    let mut directory = three();
    refuses(&mut directory, enrol(GATEWAYS, store("g", "north"), 3), "only gateways named g*");
    refuses(&mut directory, enrol(GATEWAYS, gateway("x"), 3), "only gateways named g*");
    refuses(&mut directory, enrol(STORES, gateway("g"), 3), "only stores");
    refuses(&mut directory, enrol(STORES, store("d", "north"), 3), "nodes for this enrolment secret");
    refuses(&mut directory, enrol(9, gateway("g"), 3), "unknown or revoked");
    refuses(&mut directory, put(GATEWAYS, true, "*", 9), "different enrolment secrets");
}

#[test]
fn revoked_secret_admits_no_node_and_cannot_be_added_again() {
    let mut directory = three();
    directory.run(put(3, false, "g*", 30));
    directory.run(C::RevokeSecret([GATEWAYS; 32]).into());
    refuses(&mut directory, enrol(GATEWAYS, gateway("g"), 3), "unknown or revoked");
    refuses(&mut directory, put(GATEWAYS, false, "g*", 30), "was revoked");
    node(&mut directory, enrol(3, gateway("g"), 3));
}

#[test]
fn two_stores_are_not_replaced_after_the_same_check() {
    let mut directory = three();
    assert_eq!(node(&mut directory, enrol(STORES, store("a", "north"), 3)).replica, Some(ReplicaId::new(4)));
    refuses(&mut directory, enrol(STORES, store("b", "north"), 3), "another store has just joined");
}

#[test]
fn thousand_gateways_leave_no_rows() {
    let mut directory = three();
    let mut running = std::collections::VecDeque::new();
    for number in 0..1000 {
        if running.len() == 30 {
            directory.run(forget(&running.pop_front().unwrap()));
        }
        let new = node(&mut directory, enrol(GATEWAYS, gateway(&format!("g{number}")), 3));
        assert!(Some(new.joined) > state(&directory).forgotten_until);
        running.push_back(new);
    }
    assert_eq!((nodes(&directory).len(), state(&directory).short_lived.len()), (33, 30));
}

#[test]
fn successor_and_gateway_with_a_token_are_not_forgotten() {
    let mut directory = three();
    let first = node(&mut directory, enrol(GATEWAYS, gateway("g"), 3));
    let second = node(&mut directory, enrol(GATEWAYS, gateway("g"), 3));
    directory.run(forget(&first));
    assert!(nodes(&directory).contains(&second));
    directory.run(token(7, 60, Some("g")));
    let third = node(&mut directory, join(7, gateway("g")));
    directory.run(forget(&third));
    assert!(nodes(&directory).contains(&third));
    refuses(&mut directory, enrol(GATEWAYS, gateway("g"), 3), "exists already");
}

#[test]
fn stop_permit_is_free_after_return_expiry_or_removal() {
    let mut directory = three();
    let take = |name: &str| C::TakeStopPermit(name.parse().unwrap()).into();
    assert_eq!(directory.run(take("a")), DirectoryReply::Done);
    let (name, taken) = state(&directory).stopped.pop_first().unwrap();
    directory.run(C::ReturnStopPermit { name: name.clone(), taken: taken.plus_millis(1) }.into());
    refuses(&mut directory, take("b"), "node a: it has the permit");
    directory.run(C::ReturnStopPermit { name, taken }.into());
    assert_eq!(directory.run(take("b")), DirectoryReply::Done);
    refuses(&mut directory, take("c"), "node b: it has the permit");
    directory.group.clock = directory.group.clock.plus_millis(STOP_PERMIT_MILLIS);
    assert_eq!(directory.run(take("c")), DirectoryReply::Done);
    directory.run(set("c", NodeState::Removed));
    assert_eq!(directory.run(take("a")), DirectoryReply::Done);
}
