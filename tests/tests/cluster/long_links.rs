//! Sites on different continents: leaders stay, `status` shows the round trip, and no client waits for a lost majority.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::{
        inbox::deliver,
        node::Role,
        placements::{Operator, eventually},
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
};

const ROUND_TRIP_MILLIS: u64 = 300;
/// Each takes at least a round trip, so together they last for several election timeouts.
const DELIVERIES: usize = 15;
/// The first command waits until the group has been unreachable for 5 s. Other writes wait 30 s.
const FIRST_REPLY: Duration = Duration::from_secs(15);
const LATER_REPLY: Duration = Duration::from_secs(4);

#[test]
fn leaders_stay_at_300_ms_and_store_fails_at_once_without_a_majority() -> anyhow::Result<()> {
    let sites = Sites::start(&Plan {
        places: vec![
            Place::new("a", "north", Role::Both),
            Place::new("b", "south", Role::Store),
            Place::new("c", "west", Role::Store),
            Place::new("x", "north", Role::Gateway),
        ],
        accounts: vec!["ann".to_owned()],
        config: "[store]\nshards = 1\n".to_owned(),
        ..Plan::default()
    })?;
    let operator = Operator::at(&sites, "c")?;
    // The homes of the groups, which they would otherwise move to meanwhile.
    operator.lead("a", 0)?;
    operator.lead("b", 1)?;
    // A store shows its best round trip of the last minute, so it starts after the change.
    operator.node.terminate()?;
    let latency = Duration::from_millis(ROUND_TRIP_MILLIS / 2);
    sites.all_wires().for_each(|(_, wire)| wire.set_latency(latency, Duration::ZERO));
    let terms = || -> anyhow::Result<Vec<u64>> {
        let at_a = Operator::at(&sites, "a")?;
        [0, 1].into_iter().map(|group| at_a.group(group)?["term"].as_u64().context("a term")).collect()
    };
    let before = terms()?;
    operator.node.start()?;
    for number in 0..DELIVERIES {
        deliver(sites.node("x")?, &["ann"], &format!("m-{number}"))?;
    }
    eventually("the status shows the round trip", || {
        let status = operator.json("status")?;
        let links = status["capacity"]["links"].as_array().with_context(|| status.to_string())?;
        let millis = links.iter().filter_map(|link| Some(link["round_trip_micros"].as_u64()? / 1000));
        let right = millis.filter(|millis| (ROUND_TRIP_MILLIS..2 * ROUND_TRIP_MILLIS).contains(millis));
        ensure!(right.count() >= 2, "{links:?}");
        let printed = operator.run("status")?;
        ensure!(printed.contains("round trips:"), "{printed}");
        Ok(())
    })?;
    let after = terms()?;
    ensure!(before == after, "leaders were elected: terms {before:?}, then {after:?}");
    lose_majority(&sites)
}

fn lose_majority(sites: &Sites) -> anyhow::Result<()> {
    let mut sessions = Vec::new();
    for gateway in sites.gateways() {
        let mut imap = Dialogue::imap(gateway.address("imap").context("it listens")?, "ann")?;
        imap.imap_ok("SELECT INBOX")?;
        sessions.push((&gateway.name, imap));
    }
    ["b", "c"].into_iter().try_for_each(|store| sites.node(store)?.kill())?;
    let mut limit = FIRST_REPLY;
    for (gateway, imap) in &mut sessions {
        for (command, expected) in [("STORE 1 +FLAGS (\\Flagged)", "NO"), ("FETCH 2 BODY[]", "OK")] {
            let start = Instant::now();
            let (_, reply) = imap.imap_say(command)?;
            let took = start.elapsed();
            ensure!(reply.starts_with(expected) && took < limit, "{command} at {gateway}: {reply} after {took:?}");
            limit = LATER_REPLY;
        }
    }
    Ok(())
}
