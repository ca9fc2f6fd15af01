//! Which chains expire.

use std::{fs::File, time::UNIX_EPOCH};

use securanet_backup::{
    BackupKey,
    format::names::ChainName,
    prune::{Stays, decide, delete},
};
use securanet_model::UnixMillis;

use crate::{
    store::SECOND,
    world::{DAY, World},
};

/// Dates all objects of a chain to this day after 1970.
fn date(world: &World, chain: &ChainName, day: u32) {
    for file in ["packs", "manifests"].into_iter().flat_map(|kind| world.files(chain, kind)) {
        File::options().write(true).open(file).unwrap().set_modified(UNIX_EPOCH + day * DAY).unwrap();
    }
}

/// The decisions on day 1000 with a retention of 30 days, for chains that were last written on these days.
fn decisions<const N: usize>(world: &World, days: [u32; N]) -> Vec<Option<Stays>> {
    let cluster = world.cluster();
    let readable = cluster.chains.iter().map(|chain| chain.name());
    for (chain, day) in readable.chain(cluster.unreadable.iter().map(|chain| &chain.name)).zip(days) {
        date(world, chain, day);
    }
    let now = UnixMillis::new(1000 * 86_400_000);
    decide(&world.repository(), 30 * DAY, now).unwrap().into_iter().map(|decision| decision.stays).collect()
}

#[test]
fn replaced_chain_expires_and_the_last_one_stays() {
    let mut world = World::running();
    assert!(world.request_full());
    world.work(30);
    assert_eq!(decisions(&world, [971, 1000]), [Some(Stays::Recent); 2]);
    assert_eq!(decisions(&world, [490, 500]), [Some(Stays::Recent); 2], "backups have stopped");
    assert_eq!(decisions(&world, [969, 1000]), [None, Some(Stays::Recent)]);
    assert!(matches!(decisions(&world, [1000, 500])[1], Some(Stays::LastOf(_))));
    let old = world.cluster().chains[0].name().clone();
    delete(&world.repository(), &old, &|_| {}).unwrap();
    assert!(!world.folder.path().join(old.to_string()).exists());
    world.check_latest();
}

#[test]
fn old_chain_stays_while_the_new_one_lacks_a_group() {
    let mut world = World::running();
    world.store.set_unreachable(Some(SECOND));
    assert!(world.request_full());
    world.work(30);
    assert_eq!(decisions(&world, [500, 1000]), [Some(Stays::LastOf(SECOND)), Some(Stays::Recent)]);
}

#[test]
fn unreadable_chain_expires_only_behind_a_readable_one() {
    let mut world = World::running();
    let old = std::mem::replace(&mut world.key, BackupKey::generate().unwrap());
    world.restart();
    world.work(30);
    assert_eq!(decisions(&world, [1000, 500]), [Some(Stays::Recent), None]);
    world.key = old;
    assert_eq!(decisions(&world, [1000, 500]), [Some(Stays::Recent), Some(Stays::Unreadable)]);
}

#[test]
fn unreadable_chain_stays_while_the_newer_one_lacks_a_group() {
    let mut world = World::running();
    let old = std::mem::replace(&mut world.key, BackupKey::generate().unwrap());
    world.restart();
    world.work(30);
    world.key = old;
    world.restart();
    world.store.set_unreachable(Some(SECOND));
    world.work(30);
    let expected = [Some(Stays::LastOf(SECOND)), Some(Stays::Recent), Some(Stays::Unreadable)];
    assert_eq!(decisions(&world, [500, 1000, 600]), expected);
}
