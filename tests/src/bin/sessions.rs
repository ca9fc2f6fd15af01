//! Measures the time from a changed password to the end of its IMAP session; `make bench-sessions` runs it.
//!
//! Three stores are in three sites. The gateway with the sessions is in a fourth, so each of its queries crosses the WAN.
//! The time begins when the admin API of a store has confirmed the change.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use securanet_tests::{
    cluster::{
        http::Api,
        node::Role,
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    server::{PASSWORD, address},
};
use serde_json::json;

const USAGE: &str = "sessions [ACCOUNTS [ROUND_TRIP_MILLIS]]";
const PATIENCE: Duration = Duration::from_secs(600);
/// Passwords that are changed, one after the other.
const CHANGES: usize = 10;
/// Clients that create accounts and log in.
const CLIENTS: usize = 4;

fn main() -> anyhow::Result<()> {
    let numbers: Result<Vec<u32>, _> = std::env::args().skip(1).map(|word| word.parse()).collect();
    let (accounts, round_trip_millis) = match numbers.context(USAGE)?[..] {
        [] => (2000, 160),
        [accounts] => (accounts, 160),
        [accounts, millis] => (accounts, millis),
        _ => bail!(USAGE),
    };
    ensure!(accounts as usize >= CHANGES, "at least {CHANGES} accounts are needed");
    let mut places = ["a", "b", "c"].map(|name| Place::new(name, name, Role::Both)).to_vec();
    places.push(Place::new("x", "x", Role::Gateway));
    let sites = Sites::start(&Plan { places, accounts: vec!["first".to_owned()], ..Plan::default() })?;
    let api = Api::of(sites.node("a")?, PATIENCE)?;
    let mut sessions = log_in(&sites, &api, accounts)?;
    for (_, wire) in sites.all_wires() {
        wire.set_latency(Duration::from_millis(round_trip_millis.into()) / 2, Duration::ZERO);
    }

    let step = sessions.len() / CHANGES;
    let changed = sessions.iter_mut().rev().step_by(step).take(CHANGES);
    let mut times = changed.map(|(local, imap)| time_to_end(&api, local, imap)).collect::<anyhow::Result<Vec<_>>>()?;
    times.sort_unstable();
    println!("| accounts logged in | round trip | median | longest of {CHANGES} |\n|---|---|---|---|");
    println!("| {accounts} | {round_trip_millis} ms | {:.2?} | {:.2?} |", times[CHANGES / 2], times[CHANGES - 1]);
    Ok(())
}

/// Creates the accounts; returns their local parts and sessions.
fn log_in(sites: &Sites, api: &Api, accounts: u32) -> anyhow::Result<Vec<(String, Dialogue)>> {
    let imap = sites.node("x")?.address("imap").context("the gateway's listener")?;
    let one = |number: u32| {
        let local = format!("user{number}");
        let new = json!({ "address": address(&local), "password": PASSWORD });
        let (status, body) = api.request("POST", "/v1/accounts", Some(&new))?;
        ensure!(status < 300, "{body}");
        let session = Dialogue::imap_within(imap, &local, PATIENCE)?;
        Ok((local, session))
    };
    thread::scope(|scope| {
        let client = |first| scope.spawn(move || (first..accounts).step_by(CLIENTS).map(one).collect::<Vec<_>>());
        let clients: Vec<_> = (0..).take(CLIENTS).map(client).collect();
        clients
            .into_iter()
            .flat_map(|client| client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

fn time_to_end(api: &Api, local: &str, imap: &mut Dialogue) -> anyhow::Result<Duration> {
    let path = format!("/v1/accounts/{}/password", address(local));
    let (status, body) = api.request("PUT", &path, Some(&json!({ "password": "another long password" })))?;
    ensure!(status < 300, "{body}");
    let changed = Instant::now();
    let line = imap.line()?;
    ensure!(line.starts_with("* BYE"), "{line}");
    Ok(changed.elapsed())
}
