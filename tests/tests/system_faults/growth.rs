//! Three stores grow to six and one is drained, under the load of the nemesis test and with a kill during each change.

use std::fs;

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::{
        check::{PATIENCE, check},
        inbox::{Inbox, deliver},
        load::{SINK_DOMAIN, Strength, Workload, routed_to, sink},
        node::{Node, Role},
        placements::{Operator, eventually, replicas_on},
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    random::Random,
};
use serde_json::Value;

/// The site, its first store, and the one that joins.
const SITES: [(&str, &str, &str); 3] = [("north", "a", "d"), ("south", "b", "e"), ("west", "c", "f")];
const DRAINED: &str = "c";
/// An account that the load does not use. Its messages are too small for blobs, so they are in the state database.
const BALLAST: &str = "ballast";
const BALLAST_MESSAGES: usize = 250;
const BALLAST_LINES: usize = 50;

#[test]
fn stores_join_and_drain_under_load_and_every_gateway_serves_every_account() -> anyhow::Result<()> {
    let (sink, accounts) = (sink(), ["ann", "bob", "cid"].map(str::to_owned));
    // The gateway of the drained store has no shard in the end, and x never had one.
    let role = |store: &str| if store == "b" { Role::Store } else { Role::Both };
    let mut places: Vec<Place> = SITES.iter().map(|(site, first, _)| Place::new(first, site, role(first))).collect();
    places.push(Place::new("x", "south", Role::Gateway));
    places.extend(SITES.iter().map(|(site, _, second)| Place::spare(second, site, Role::Store)));
    let config = format!("[store]\nshards = 2\n{}", routed_to(&sink));
    let sites = Sites::start(&Plan { places, accounts: accounts.to_vec(), config, seed: 1, ..Plan::default() })?;
    let (operator, drained) = (Operator::at(&sites, "a")?, sites.node(DRAINED)?);
    operator.place("set", "default", SITES.map(|(site, ..)| site), &[])?;
    add_ballast(operator)?;
    // The stop writes the state to its files.
    drained.terminate()?;
    let full_bytes = state_bytes(drained)?;
    drained.start()?;

    let workload = Workload::new(&sites, &accounts, sink);
    let strength = Strength { senders: 1, submitters: 1, pause_millis: 300 };
    let (changed, known) = workload.load(strength, 1, || grow(operator).and_then(|()| drain(operator)));
    changed?;
    let outcome = check(&workload, known, PATIENCE)?;
    println!("{outcome:?}");
    ensure!(outcome.sent.0 > 20 && outcome.submitted.0 > 0 && outcome.appended.0 > 0, "too little load: {outcome:?}");
    for gateway in sites.gateways() {
        for local in &accounts {
            serve(&workload, gateway, local).with_context(|| format!("{local} at {}", gateway.name))?;
        }
    }
    check_space(drained, full_bytes)
}

fn add_ballast(operator: Operator<'_>) -> anyhow::Result<()> {
    operator.add_accounts("default", &[BALLAST])?;
    let mut smtp = Dialogue::smtp(operator.node.address("smtp").context("it listens")?, "EHLO")?;
    let mut random = Random::new(1);
    let mut line = || (0..76).map(|_| char::from(b"abcdefghijklmnopqrstuvwxyz"[random.below(26)])).collect::<String>();
    for number in 0..BALLAST_MESSAGES {
        let body: String = (0..BALLAST_LINES).map(|_| line() + "\r\n").collect();
        let reply = smtp.deliver("s@remote.example", &[BALLAST], &format!("Subject: {number}\r\n\r\n{body}"))?;
        ensure!(reply.starts_with("250"), "{reply}");
    }
    Ok(())
}

/// Kills a store while replicas arrive or leave, and starts it again.
fn interrupt(operator: Operator<'_>, store: &str) -> anyhow::Result<()> {
    let store = operator.sites.node(store)?;
    store.kill()?;
    store.start()
}

fn grow(operator: Operator<'_>) -> anyhow::Result<()> {
    for (_, _, second) in SITES {
        operator.join(second)?;
    }
    interrupt(operator, "b")?;
    operator.await_settled("the two stores of each site share its replicas", |shards| {
        SITES.iter().all(|(_, first, second)| {
            let (first, second) = (replicas_on(shards, first), replicas_on(shards, second));
            first > 0 && second > 0 && first + second == shards.len()
        })
    })
}

fn drain(operator: Operator<'_>) -> anyhow::Result<()> {
    eventually("the drain begins", || operator.run(&format!("node drain {DRAINED}")))?;
    interrupt(operator, "f")?;
    operator.await_settled("the other store of its site has all replicas", |shards| {
        replicas_on(shards, DRAINED) == 0 && replicas_on(shards, "f") == shards.len()
    })
}

/// An idle session learns of a message with a blob, the INBOX can be read, and a submission is delivered.
fn serve(workload: &Workload<'_>, gateway: &Node, local: &str) -> anyhow::Result<()> {
    let id = format!("{local}-at-{}-6", gateway.name);
    let mut imap = Dialogue::imap(gateway.address("imap").context("it listens")?, local)?;
    imap.imap_ok("EXAMINE INBOX")?;
    imap.send(b"idle IDLE\r\n")?;
    while !imap.line()?.starts_with('+') {}
    deliver(gateway, &[local], &id)?;
    while !imap.line().context("the idle session is not notified")?.ends_with(" EXISTS") {}
    Inbox::with(gateway, local, std::slice::from_ref(&id))?;

    let id = format!("{id}@test.example");
    let mut smtp = Dialogue::submission(gateway.address("submission").context("it listens")?, local)?;
    smtp.submit(local, &format!("r@{SINK_DOMAIN}"), &id)?;
    eventually("the submission is delivered", || {
        ensure!(workload.sink.received().iter().any(|message| message.text.contains(&id)), "{id} is missing");
        Ok(())
    })
}

fn check_space(drained: &Node, full_bytes: u64) -> anyhow::Result<()> {
    ensure!(full_bytes > (BALLAST_MESSAGES * BALLAST_LINES * 38) as u64, "the state had only {full_bytes} bytes");
    eventually("the deleted replicas have freed their space", || {
        let bytes = state_bytes(drained)?;
        ensure!(bytes < full_bytes / 2, "the state had {full_bytes} bytes and has {bytes}");
        Ok(())
    })?;
    drained.terminate()?;
    let digests: Vec<Value> = serde_json::from_str(&drained.cli(&["digest", "--json"], "")?)?;
    ensure!(digests.len() == 1 && digests[0]["group"] == 0, "rows of shards are left: {digests:?}");
    Ok(())
}

/// The size of the tables of a store's state database.
fn state_bytes(store: &Node) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for file in fs::read_dir(store.data().join("state"))? {
        let file = file?;
        if file.path().extension().is_some_and(|extension| extension == "sst") {
            bytes += file.metadata()?.len();
        }
    }
    Ok(bytes)
}
