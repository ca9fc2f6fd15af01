//! Shards that arrive at a writer or leave it, and restores of some shards.

use std::{sync::Arc, time::Duration};

use securanet_backup::{read::Moment, restore::restore};
use securanet_blob::BlobStore;
use securanet_kv::{Direction, KeyValue, Read, memory::MemoryStore};
use securanet_model::{
    Command, GroupId,
    directory::DirectoryCommand,
    level::Level,
    nodes::{JoinToken, NodeFacts},
    placement::{Placement, PlacementCommand},
};

use crate::{
    restoring::settle_early,
    store::{FIRST, SECOND, space},
    world::World,
};

const DIRECTORY: GroupId = GroupId::DIRECTORY;

#[test]
fn shard_that_has_left_is_not_reported_and_is_covered_again_when_it_returns() {
    let mut world = World::running();
    let before = world.now();
    world.store.hold(&[DIRECTORY, FIRST], 2);
    world.work(60);
    let status = world.status();
    assert!(status.error.is_none() && status.groups_waiting == 0 && status.restorable_until > Some(before));
    assert_eq!(status.groups.iter().map(|covered| covered.group).collect::<Vec<_>>(), [DIRECTORY, FIRST]);
    world.store.purge_logs();
    let returned = world.now();
    world.store.hold(&[DIRECTORY, FIRST, SECOND], 2);
    world.check_latest();
    assert!(world.status().groups[2].from > Some(returned));
    assert_eq!(world.cluster().restorable_of(SECOND).len(), 2);
}

#[test]
fn times_before_a_shard_existed_stay_restorable() {
    let mut world = World::new();
    world.settings.shards = 1;
    world.store.hold(&[DIRECTORY, FIRST], 1);
    world.pass(20);
    let early = world.now();
    world.pass(100);
    world.store.hold(&[DIRECTORY, FIRST, SECOND], 2);
    world.check_latest();
    let cluster = world.cluster();
    assert_eq!(cluster.shards(), 2);
    assert!(cluster.restorable().iter().any(|(from, until)| (*from..=*until).contains(&early)));
    let plan = cluster.plan(Moment::At(early)).unwrap();
    assert!(plan.groups.len() == 2 && plan.missing.is_empty());
}

fn change(world: &World, command: DirectoryCommand) {
    let replies = world.store.apply(DIRECTORY, vec![Command::Directory(command)], Vec::new());
    assert!(!replies.contains("Refused"), "{replies}");
}

/// Creates a cluster of the stores a, b and c, with the restricted placement `europe`.
fn add_europe(world: &World) {
    let store = |name: &str| NodeFacts {
        name: name.parse().unwrap(),
        site: name.parse().unwrap(),
        store: true,
        gateway: true,
        address: Some(format!("{name}.example.org:2600")),
    };
    change(
        world,
        DirectoryCommand::Initialise { cluster: [7; 16], content_key: [1; 32], login_key: [2; 32], shards: 2 },
    );
    world.store.apply(DIRECTORY, vec![Command::RaiseLevel(Level::NEWEST)], Vec::new());
    change(world, DirectoryCommand::FoundCluster(store("a")));
    for (secret, name) in [([1; 32], "b"), ([2; 32], "c")] {
        let expires = world.now().plus_millis(60_000);
        change(world, DirectoryCommand::PutJoinToken(JoinToken { digest: secret, expires, replaces: None }));
        change(world, DirectoryCommand::Join { token: secret, key: secret, facts: store(name) });
    }
    let sites = ["a", "b", "c"].map(|site| site.parse().unwrap()).to_vec();
    let europe =
        Placement { name: "europe".parse().unwrap(), sites, voters: 3, copies: Vec::new(), is_restricted: true };
    change(world, DirectoryCommand::Placement(PlacementCommand::Start));
    change(world, DirectoryCommand::Placement(PlacementCommand::Add(europe)));
}

#[test]
fn foreign_shard_that_is_newer_than_the_snapshot_causes_no_gap() {
    let mut world = World::new();
    world.settings.snapshot_every = Duration::from_secs(3600);
    add_europe(&world);
    world.pass(20);
    let version = world.cluster().layout(Moment::Latest).unwrap().version;
    let add = PlacementCommand::AddShard { version, placement: "europe".parse().unwrap(), node: "b".parse().unwrap() };
    change(&world, DirectoryCommand::Placement(add));
    world.store.hold(&[DIRECTORY, FIRST, SECOND], 3);
    world.pass(30);
    let later = world.now();
    world.pass(30);
    let cluster = world.cluster();
    assert_eq!((cluster.shards(), cluster.expected_groups()), (3, vec![DIRECTORY, FIRST, SECOND]));
    assert!(cluster.restorable().iter().any(|(from, until)| (*from..=*until).contains(&later)));
}

#[test]
fn target_alone_has_what_a_queue_on_another_machine_has_settled_and_no_other_later_mail() {
    let mut world = World::running();
    let time = world.now();
    settle_early(&world);
    let rows = |state: &MemoryStore| state.scan(&space(SECOND).truth(), Direction::Forward, usize::MAX).unwrap();
    let expected = rows(&world.store.state);
    world.store.deliver_attachment(SECOND);
    world.pass(20);
    let alone = |group| {
        let memory = MemoryStore::new();
        let state: Arc<dyn KeyValue> = Arc::new(memory.clone());
        let blobs = BlobStore::new(Arc::new(MemoryStore::new()));
        let plan = world.cluster().plan_until(&[group], time).unwrap();
        assert!(restore(&plan, &state, &blobs, time, &|_| {}).unwrap().lost_deliveries.is_empty());
        rows(&memory)
    };
    assert!(alone(SECOND) == expected);
    assert!(alone(FIRST).is_empty());
}
