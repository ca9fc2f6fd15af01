//! Shards that arrive at a writer or leave it, and restores of some shards.

use std::sync::Arc;

use securanet_backup::{read::Moment, restore::restore};
use securanet_blob::BlobStore;
use securanet_kv::{Direction, KeyValue, Read, memory::MemoryStore};
use securanet_model::GroupId;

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
