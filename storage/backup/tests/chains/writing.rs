//! The writer's chains under failures, restarts and changes of its surroundings.

use std::{fs, time::Duration};

use securanet_backup::{BackupError, BackupKey, read::Moment, writer::NOT_READ_BACK};
use securanet_kv::{Direction, Durability, KeyRange, KeyValue, Read, WriteBatch, memory::MemoryStore};

use crate::{
    store::{FIRST, SECOND},
    world::{DAY, World, replay},
};

/// Two chains, with mail before and after the second begins.
fn write_two_chains(world: &mut World) {
    world.work(15);
    world.pass(50);
    assert!(world.request_full());
    world.work(20);
    world.pass(40);
}

#[test]
fn failure_or_restart_at_any_call_leaves_whole_chains() {
    let mut undisturbed = World::new();
    write_two_chains(&mut undisturbed);
    let calls = undisturbed.destination.faults.lock().calls;
    assert!(calls > 20, "{calls}");
    for call in 0..calls {
        for (loses_response, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
            println!("call {call}, loses its response: {loses_response}, restarts: {restarts}");
            let mut world = World::new();
            world.restarts = restarts;
            world.destination.faults.lock().loses_response = loses_response;
            // Longer outages also reach the calls with which the writer resumes.
            world.destination.faults.lock().failing = call..call + 1 + call % 3;
            write_two_chains(&mut world);
            world.destination.faults.lock().failing = 0..0;
            world.check_latest();
            let cluster = world.cluster();
            assert!(cluster.unreadable.is_empty(), "{:?}", cluster.unreadable);
            assert_eq!(cluster.restorable().len(), 1, "no gap");
            assert!(replay(&cluster.chains[0]).faults.is_empty());
            // A request that the writer has not saved ends with its process.
            assert!(cluster.chains.len() == 2 || restarts, "the requested chain was written");
        }
    }
}

#[test]
fn purged_log_leaves_a_gap_whose_nearest_times_are_named() {
    let mut world = World::running();
    world.destination.faults.lock().failing = 0..u64::MAX;
    let time = world.work(30)[3].0;
    assert!(world.status().error.is_some() && world.status().restorable_until < Some(time));
    world.store.purge_logs();
    world.destination.faults.lock().failing = 0..0;
    world.work(30);
    world.check_latest();
    let cluster = world.cluster();
    let periods = cluster.restorable();
    assert_eq!((cluster.chains.len(), periods.len()), (1, 2));
    let gap = BackupError::Gap { time, before: Some(periods[0].1), after: Some(periods[1].0) };
    assert_eq!(cluster.plan(Moment::At(time)).err(), Some(gap));
    for nearest in [periods[0].1, periods[1].0] {
        assert!(world.restore(Moment::At(nearest)).1.lost_blobs.is_empty());
    }
}

#[test]
fn old_chain_ends_when_the_new_one_is_complete() {
    let mut world = World::new();
    world.settings.full_every = Duration::from_secs(100);
    world.work(130);
    let ended = world.cluster().chains[0].written();
    world.work(20);
    let cluster = world.cluster();
    assert_eq!((cluster.chains.len(), cluster.restorable().len()), (2, 1));
    assert_eq!(cluster.chains[0].written(), ended);
    fs::remove_dir_all(world.folder.path().join(cluster.chains[0].name().to_string())).unwrap();
    world.check_latest();
}

#[test]
fn old_copy_of_the_ledger_begins_a_new_chain() {
    let mut world = World::running();
    let mut batch = WriteBatch::new();
    for (key, value) in world.ledger.scan(&KeyRange::prefix(Vec::new()), Direction::Forward, usize::MAX).unwrap() {
        batch.put(key, value);
    }
    world.work(20);
    world.ledger = MemoryStore::new();
    world.ledger.write(batch, Durability::Synced).unwrap();
    world.restart();
    world.check_latest();
    assert_eq!(world.cluster().chains.len(), 2);
    assert!(replay(&world.cluster().chains[0]).faults.is_empty());
}

#[test]
fn much_log_begins_a_round_before_its_time() {
    let mut world = World::running();
    world.settings.interval = Duration::from_secs(600);
    world.restart();
    world.pass(10);
    let before = world.status().restorable_until;
    for (bytes, is_early) in [(15 << 20, false), (1 << 20, true)] {
        world.store.count_log(bytes);
        world.pass(10);
        assert_eq!(world.status().restorable_until > before, is_early);
    }
}

#[test]
fn new_key_begins_a_new_chain() {
    let mut world = World::running();
    let old = std::mem::replace(&mut world.key, BackupKey::generate().unwrap());
    world.restart();
    world.check_latest();
    assert!(matches!(world.cluster().unreadable[0].error, Some(BackupError::WrongKey { .. })));
    world.key = old;
    assert!(world.cluster().plan(Moment::Latest).is_err(), "the old chain is not the latest");
}

#[test]
fn latest_is_refused_if_the_newest_chain_is_unreadable() {
    let mut world = World::new();
    write_two_chains(&mut world);
    let [old, new] = [0, 1].map(|at| world.cluster().chains[at].name().clone());
    world.files(&new, "manifests").iter().for_each(|manifest| fs::write(manifest, "damaged").unwrap());
    let refused = world.cluster().plan(Moment::Latest).err().expect("older data than expected");
    assert!(refused.to_string().contains("--chain"), "{refused}");
    assert!(world.cluster().only(&old.id).unwrap().plan(Moment::Latest).is_ok());
}

#[test]
fn emptied_destination_gets_a_new_chain_after_a_restart_or_within_an_hour() {
    for restarts in [true, false] {
        let mut world = World::running();
        let old = world.cluster().chains[0].name().clone();
        fs::remove_dir_all(world.folder.path().join(&old.cluster)).unwrap();
        if restarts {
            world.restart();
        } else {
            world.work(20);
            world.store.advance(3_600_000);
        }
        world.check_latest();
        assert_ne!(*world.cluster().chains.last().unwrap().name(), old);
    }
}

#[test]
fn damage_that_is_read_back_begins_a_new_chain() {
    let mut world = World::running();
    let pack = world.files(world.cluster().chains[0].name(), "packs").remove(0);
    let mut bytes = fs::read(&pack).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&pack, bytes).unwrap();
    world.store.advance(DAY.as_millis() as u64);
    let damage = (0..100).find_map(|_| {
        world.writer().step();
        world.status().damage
    });
    assert!(damage.unwrap().contains(pack.file_name().unwrap().to_str().unwrap()));
    world.check_latest();
    assert_eq!((world.cluster().chains.len(), world.status().damage), (2, None));
}

#[test]
fn full_backup_is_granted_once_a_day_also_after_a_restart() {
    let mut world = World::running();
    assert!(world.request_full() && world.status().is_full_pending);
    world.pass(30);
    assert!(!world.status().is_full_pending && !world.request_full());
    world.restart();
    assert!(!world.request_full());
    world.store.advance(DAY.as_millis() as u64);
    assert!(world.request_full());
    world.check_latest();
    assert_eq!(world.cluster().chains.len(), 3);
}

#[test]
fn unreachable_group_delays_no_other_and_is_named() {
    let mut world = World::running();
    world.store.set_unreachable(Some(FIRST));
    let last = world.work(60).pop().unwrap().0;
    world.pass(20);
    let plan = world.cluster().plan(Moment::Latest).unwrap();
    assert_eq!(plan.behind().map(|group| group.period.group).collect::<Vec<_>>(), [FIRST]);
    assert!(world.cluster().restorable_of(SECOND)[0].1 >= last);
    assert!(world.status().error.unwrap().contains(&format!("group {FIRST}")));
    world.store.set_unreachable(None);
    world.check_latest();
    assert_eq!(world.cluster().restorable().len(), 1, "its log was kept");
}

#[test]
fn second_snapshot_stores_only_the_changes() {
    let mut world = World::new();
    (0..2000).for_each(|_| world.store.deliver(FIRST, None, None));
    world.pass(10);
    let first_bytes = world.status().stored_bytes;
    (0..20).for_each(|_| world.store.deliver(FIRST, None, None));
    world.pass(70);
    assert_eq!(replay(&world.cluster().chains[0]).compared, 3);
    let added_bytes = world.status().stored_bytes - first_bytes;
    assert!(first_bytes > 2_000_000 && added_bytes < first_bytes / 8, "{added_bytes} after {first_bytes}");
}

#[test]
fn failed_read_back_is_named_as_such_and_repeated_after_an_hour() {
    let mut world = World::running();
    world.destination.faults.lock().hides_packs = true;
    world.store.advance(DAY.as_millis() as u64);
    world.pass(30);
    assert_eq!(world.status().error, Some(format!("{NOT_READ_BACK}: access denied")));
    world.destination.faults.lock().hides_packs = false;
    world.store.advance(3_600_000);
    world.check_latest();
}

#[test]
fn group_that_fails_in_a_requested_round_is_retried_before_the_interval() {
    let mut world = World::new();
    world.settings.interval = Duration::from_secs(60);
    world.pass(10);
    world.store.set_unreachable(Some(FIRST));
    let now = world.now();
    let until = world.writer().control().request(false, now).unwrap();
    world.pass(5);
    assert!(world.status().error.is_some());
    world.store.set_unreachable(None);
    world.pass(10);
    assert!(world.status().restorable_until >= Some(until) && world.status().error.is_none());
}

#[test]
fn clock_that_was_ahead_confirms_no_later_request() {
    let mut world = World::running();
    let now = world.now();
    world.store.advance(600_000);
    world.pass(10);
    world.store.set_clock(now);
    world.destination.faults.lock().failing = 0..u64::MAX;
    let until = world.writer().control().request(false, now).unwrap();
    assert!(world.status().restorable_until < Some(until));
    world.pass(10);
    assert!(world.status().restorable_until < Some(until));
    world.destination.faults.lock().failing = 0..0;
    world.pass(20);
    assert!(world.status().restorable_until.is_some_and(|found| until <= found && found < world.now()));
}
