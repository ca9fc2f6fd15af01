//! Real processes in several sites under load, while a nemesis kills, pauses and restarts them and cuts, stalls and
//! slows down the links between them (promises P1, P2, P3). Afterwards no acknowledged message is missing or
//! duplicated, each client's copy of its mailboxes is correct, and the scrub finds no errors.
//!
//! Set by `SECURANET_NEMESIS_STORES`, `_SECONDS` (default 45, and until each kind of fault was used), `_SEED` (default
//! 1; 0 chooses one; it is printed) and `_FAULTS`: node/src/manual/failures.md lists them. The seed determines the
//! faults and their times; the processes react differently in each run.

use std::{
    env,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use securanet_tests::{
    cluster::{
        check::{PATIENCE, check},
        load::{Strength, Workload, routed_to, sink},
        nemesis::{KINDS, Kind, Nemesis},
        node::Role,
        rare_events::RareEvents,
        replicas,
        sites::{Place, Plan, Sites},
    },
    power::Disk,
    skip,
    test_network::{can_use_namespace, is_in_namespace, run_in_namespace},
    wall_clock::WallClock,
};

fn number(name: &str) -> Option<u64> {
    env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is no number: {text}")))
}

fn seed() -> u64 {
    match number("SECURANET_NEMESIS_SEED") {
        Some(0) => {
            u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap() % 1_000_000
        }
        seed => seed.unwrap_or(1),
    }
}

/// Stores that are gateways too, each in a site of its own, and a node that is only a gateway: beside the second store
/// if there are several stores, otherwise in a site of its own.
fn places(stores: usize) -> Vec<Place> {
    let sites = ["north", "south", "west", "east", "middle"];
    let mut places: Vec<Place> = ["a", "b", "c", "d", "e"]
        .iter()
        .zip(sites)
        .take(stores)
        .map(|(node, site)| Place::new(node, site, Role::Both))
        .collect();
    let gateways: &[(&str, &str)] = if stores == 1 { &[("x", "south"), ("y", "west")] } else { &[("x", "south")] };
    places.extend(gateways.iter().map(|(node, site)| Place::new(node, site, Role::Gateway)));
    if (3..5).contains(&stores) {
        places.push(Place::spare("s", "spare", Role::Store));
    }
    places
}

/// Takes long, and [`Kind::Replace`] covers most of it: only used in runs of at least this length.
const TAKES_LONG: (Kind, Duration) = (Kind::Join, Duration::from_secs(120));
/// Runs of this length must use all faults and reach all rare events.
const LONG: Duration = Duration::from_secs(600);
/// The number of stores of a long run: with fewer there are no halves and no ring, with more no spare store.
const STORES_OF_LONG: u64 = 4;

/// The faults in `SECURANET_NEMESIS_FAULTS`.
fn asked_for() -> Option<Vec<Kind>> {
    let names = env::var("SECURANET_NEMESIS_FAULTS").ok()?;
    Some(names.split(',').map(|name| Kind::parse(name).unwrap()).collect())
}

fn faults(time: Duration) -> Vec<Kind> {
    let is_usual = |kind: &Kind| *kind != TAKES_LONG.0 || time >= TAKES_LONG.1;
    let mut faults = asked_for().unwrap_or_else(|| KINDS.into_iter().filter(is_usual).collect());
    let clocks = WallClock::is_possible();
    for (kind, possible, wants) in [
        (Kind::Full, is_in_namespace(), "root, to mount a small disk"),
        (Kind::Power, is_in_namespace() && Disk::why_not().is_none(), "root and /dev/fuse"),
        (Kind::Skew, clocks, "libfaketime"),
        (Kind::SkewStore, clocks, "libfaketime"),
    ] {
        if faults.contains(&kind) && !possible {
            assert!(
                time < LONG || asked_for().is_some(),
                "a long run uses all faults, and {kind:?} requires {wants}; or name the faults in SECURANET_NEMESIS_FAULTS"
            );
            skip::report(&format!("the fault {kind:?} requires {wants}"));
            faults.retain(|other| *other != kind);
        }
    }
    faults
}

#[test]
fn p1_p2_p3_acknowledged_mail_is_neither_lost_nor_duplicated() {
    if can_use_namespace() { run_in_namespace(inject_faults) } else { inject_faults() }
}

fn inject_faults() {
    let seed = seed();
    println!("SECURANET_NEMESIS_SEED={seed}");
    let time = Duration::from_secs(number("SECURANET_NEMESIS_SECONDS").unwrap_or(45));
    let faults = faults(time);
    if !WallClock::is_possible() {
        skip::report("the delivery of uncertain messages requires libfaketime");
    }
    // At least as many as there may be gateways: each gateway adds aliases to an account of its own.
    let accounts = ["ann", "bob", "cid", "dan", "eve", "fay"].map(str::to_owned);
    let sink = sink();
    let usual = if time >= LONG { STORES_OF_LONG } else { 3 };
    let stores = usize::try_from(number("SECURANET_NEMESIS_STORES").unwrap_or(usual)).unwrap();
    let plan = Plan {
        places: places(stores),
        accounts: accounts.to_vec(),
        config: routed_to(&sink),
        seed,
        small_disks: if faults.contains(&Kind::Full) { vec!["b".to_owned()] } else { Vec::new() },
        power: if faults.contains(&Kind::Power) { vec!["c".to_owned()] } else { Vec::new() },
        clocks: WallClock::is_possible(),
        release: None,
    };
    let sites = Sites::start(&plan).unwrap();
    let workload = Workload::new(&sites, &accounts, sink);
    let mut nemesis = Nemesis::new(&workload, seed, &faults);
    let strength = Strength { senders: 2, submitters: 2, pause_millis: 60 };
    let before = RareEvents::of(&sites);
    let (raged, known) = workload.load(strength, seed, || nemesis.inject_faults(time));
    raged.unwrap();
    sites.recover().unwrap();
    let rare_events = RareEvents::of(&sites).since(&before);
    let outcome = check(&workload, known, PATIENCE).unwrap();
    let of_people = |count: &AtomicU64| count.load(Ordering::SeqCst);
    println!(
        "{outcome:?}\n{:?}\n{} sessions of IMAP, {} interrupted, {} commands\n{}",
        nemesis.counts(),
        of_people(&workload.sessions),
        of_people(&workload.interrupted),
        of_people(&workload.commands),
        rare_events.table(),
    );
    for ((from, to), bytes) in sites.byte_counts() {
        println!("{from} to {to}: {bytes:?}");
    }
    let (groups, rows) = replicas::compare(&sites).unwrap();
    println!("{groups} groups are the same on all {} stores, {rows} rows", sites.stores().count());
    for (what, counts, least) in
        [("sent", outcome.sent, 100), ("submitted", outcome.submitted, 10), ("appended", outcome.appended, 20)]
    {
        assert!(counts.0 > least, "only {} were {what} and acknowledged, too few for this test", counts.0);
    }
    for (what, length) in [("directory", outcome.registers.aliases), ("mailbox", outcome.registers.flags)] {
        assert!(length.versions > 10 && length.reads > 20, "the history of the {what} is short: {length:?}");
    }
    if time >= LONG && stores >= 3 && asked_for().is_none() {
        assert!(rare_events.missing().is_empty(), "a long run without these events: {:?}", rare_events.missing());
        let used: Vec<Kind> = nemesis.counts().iter().map(|(kind, _)| *kind).collect();
        let left_out: Vec<Kind> = KINDS.into_iter().filter(|kind| !used.contains(kind)).collect();
        assert!(
            stores as u64 != STORES_OF_LONG || left_out.is_empty(),
            "a long run without these events: {left_out:?}"
        );
    }
}
