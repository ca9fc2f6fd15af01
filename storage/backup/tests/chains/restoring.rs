//! What a restore and a snapshot's view contain.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use securanet_backup::{
    BackupError,
    read::{Moment, Repository},
    restore::restore,
};
use securanet_blob::BlobStore;
use securanet_kv::{Direction, KeyRange, KeyValue, Read, memory::MemoryStore};
use securanet_model::{
    Command,
    delivery::{DeliveryKey, QueueCommand},
};

use crate::{
    store::{FIRST, SECOND, rows, space},
    world::{DAY, World, replay},
};

#[test]
fn restore_at_a_time_equals_the_state_then() {
    let mut world = World::running();
    let history = world.work(120);
    world.check_latest();
    assert!(replay(&world.cluster().chains[0]).compared >= 6);
    for (time, expected) in history {
        for time in [time, time.plus_millis(4999)] {
            assert!(world.restore(Moment::At(time)).0 == expected, "{time:?}");
        }
    }
}

/// The first shard settles a delivery that the second stamps 400 ms later.
pub(crate) fn settle_early(world: &World) {
    let settle = QueueCommand::Settle { target: SECOND, sequence: 1, refused: Vec::new() };
    world.store.apply(FIRST, vec![Command::Queue(settle)], Vec::new());
    world.store.advance(400);
    world.store.deliver(SECOND, None, Some(DeliveryKey { queue: FIRST, sequence: 1, settled_below: 1 }));
}

#[test]
fn settled_delivery_is_replayed_although_its_target_stamped_it_later() {
    let mut world = World::running();
    let time = world.now();
    settle_early(&world);
    let expected = rows(&world.store.state);
    world.store.deliver_attachment(SECOND);
    world.pass(20);
    let (found, restored) = world.restore(Moment::At(time));
    assert!(found == expected && restored.lost_deliveries.is_empty());
}

#[test]
fn settled_delivery_beyond_the_backup_of_its_target_is_reported() {
    let mut world = World::running();
    world.store.set_unreachable(Some(SECOND));
    settle_early(&world);
    world.pass(20);
    assert_eq!(Vec::from_iter(world.restore(Moment::Latest).1.lost_deliveries), [(SECOND, 1)]);
}

#[test]
fn lost_blob_is_reported_and_the_rest_is_restored() {
    let mut world = World::running();
    let blob = world.store.new_blob();
    world.store.deliver(FIRST, Some(blob), None);
    // First it is in the log, then in a snapshot.
    for seconds in [20, 40] {
        world.pass(seconds);
        assert_eq!(world.status().lost_blobs, 1);
        assert_eq!(Vec::from_iter(replay(&world.cluster().chains[0]).lost_blobs), [blob]);
        let (found, restored) = world.restore(Moment::Latest);
        assert!(found == rows(&world.store.state));
        assert_eq!(restored.lost_blobs.iter().map(|lost| lost.blob).collect::<Vec<_>>(), [blob]);
    }
}

#[test]
fn chain_without_its_manifests_is_damaged() {
    let world = World::running();
    for manifest in world.files(world.cluster().chains[0].name(), "manifests") {
        fs::remove_file(manifest).unwrap();
    }
    let error = world.repository().cluster(None).err().unwrap();
    assert!(error.to_string().contains("all manifests are missing"), "{error}");
}

#[test]
fn view_of_a_snapshot_equals_the_state_and_reads_little() {
    let mut world = World::new();
    (0..2000).for_each(|_| world.store.deliver(FIRST, None, None));
    world.pass(10);
    let read = Arc::new(AtomicU64::new(0));
    let counter = read.clone();
    let repository = world.repository().with_progress(Arc::new(move |bytes| {
        counter.fetch_add(bytes, Ordering::Relaxed);
    }));
    let view = repository.cluster(None).unwrap().snapshot(FIRST, None).unwrap();
    let all = world.store.state.scan(&space(FIRST).truth(), Direction::Forward, usize::MAX).unwrap();
    let (key, value) = &all[all.len() / 2];
    assert_eq!(view.get(key).unwrap().as_ref(), Some(value));
    assert!(read.load(Ordering::Relaxed) < view.chain().stored_bytes() / 10);
    assert!(view.scan(&KeyRange::prefix(Vec::new()), Direction::Forward, usize::MAX).unwrap() == all);

    // Keys of rows, and keys between rows.
    let keys = all.iter().step_by(all.len() / 8).map(|(key, _)| key);
    let bounds: Vec<Vec<u8>> = keys.flat_map(|key| [key.clone(), [&key[..], &[0]].concat()]).collect();
    for (at, start) in bounds.iter().enumerate() {
        for end in bounds[at + 1..].iter().take(4) {
            let range = KeyRange::new(start.clone(), end.clone());
            for direction in [Direction::Forward, Direction::Backward] {
                for rows_max in [3, usize::MAX] {
                    let expected = world.store.state.scan(&range, direction, rows_max).unwrap();
                    assert!(view.scan(&range, direction, rows_max).unwrap() == expected, "{range:?} {direction:?}");
                }
            }
        }
    }
}

#[test]
fn other_version_in_a_header_closes_a_chain_only_if_no_manifest_is_readable() {
    let world = World::running();
    let mut manifests = world.files(world.cluster().chains[0].name(), "manifests");
    manifests.sort();
    let change_version = |path: &std::path::PathBuf| {
        let mut bytes = fs::read(path).unwrap();
        bytes[3] = 3;
        fs::write(path, bytes).unwrap();
    };
    change_version(manifests.last().unwrap());
    assert!(matches!(world.cluster().chains[0].skipped(), [BackupError::Damaged { .. }]));
    assert!(world.restore(Moment::Latest).1.lost_blobs.is_empty());
    manifests.iter().for_each(change_version);
    assert!(matches!(world.repository().cluster(None), Err(BackupError::Newer { .. })));
}

#[test]
fn restore_reads_a_manifest_once_for_all_groups() {
    let mut world = World::new();
    world.settings.snapshot_every = DAY;
    world.pass(1000);
    world.work(5);
    world.pass(20);
    let repository = Repository::new(world.destination.clone(), world.key.clone());
    let plan = repository.cluster(None).unwrap().plan(Moment::Latest).unwrap();
    let state: Arc<dyn KeyValue> = Arc::new(MemoryStore::new());
    let blobs = BlobStore::new(Arc::new(MemoryStore::new()));
    world.destination.faults.lock().calls = 0;
    restore(&plan, &state, &blobs, world.now(), &|_| {}).unwrap();
    let calls = world.destination.faults.lock().calls;
    assert!((100..150).contains(&calls), "{calls} calls for about 100 manifests");
}
