//! `group recover` while accounts move: each account is live in one shard afterwards, and no UID names two messages.
//!
//! The placements `default` and `remote` share only store c, which is down while the moves run. So the shards that are
//! recovered on it have lost these steps. `SECURANET_MOVE_SEED` chooses the step at which the stores are lost.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use securanet_tests::cluster::{
    inbox::{Inbox, deliver},
    move_steps::{MoveSteps, STEPS},
    node::{Node, Role, START_PATIENCE},
    placements::{Operator, eventually},
    sites::{Place, Plan, Sites},
};

use crate::moves::seeded;

const IN_DEFAULT: [&str; 3] = ["ann", "bob", "cid"];
const IN_REMOTE: [&str; 3] = ["dan", "eve", "fay"];
/// They do not move. Mail for both passes from the queue of one's shard to the other shard.
const STAYING: [&str; 2] = ["cid", "fay"];
/// Has a blob.
const FIRST: &str = "first-6";

/// The message of each account, UIDVALIDITY and UID that a client has seen.
#[derive(Default)]
struct Seen(BTreeMap<(&'static str, u64, u32), String>);

impl Seen {
    /// Waits for these messages, and compares the INBOX with all earlier ones.
    fn read(&mut self, gateway: &Node, local: &'static str, ids: &[String]) -> anyhow::Result<()> {
        let inbox = Inbox::with(gateway, local, ids)?;
        for (uid, id) in inbox.ids {
            let earlier = self.0.entry((local, inbox.validity, uid)).or_insert_with(|| id.clone());
            ensure!(*earlier == id, "P3: UID {uid} of {local} was {earlier} and is {id}");
        }
        Ok(())
    }

    /// Delivers a message to each of these accounts, and two to both of [`STAYING`], with either one first.
    fn exchange(&mut self, gateway: &Node, accounts: &[&'static str], round: &str) -> anyhow::Result<()> {
        for local in accounts {
            let id = format!("{round}-{local}-6");
            eventually("mail is accepted", || deliver(gateway, &[*local], &id))?;
            self.read(gateway, local, &[FIRST.to_owned(), id])?;
        }
        let ids = STAYING.map(|first| format!("{round}-both-{first}-1"));
        for (id, to) in ids.iter().zip([STAYING, [STAYING[1], STAYING[0]]]) {
            eventually("mail is accepted", || deliver(gateway, &to, id))?;
        }
        STAYING.into_iter().try_for_each(|local| self.read(gateway, local, &ids))
    }
}

fn start() -> anyhow::Result<Sites> {
    Sites::start(&Plan {
        places: vec![
            Place::new("a", "north", Role::Both),
            Place::new("b", "south", Role::Store),
            Place::new("c", "west", Role::Store),
            Place::spare("d", "east", Role::Both),
            Place::spare("e", "coast", Role::Store),
        ],
        accounts: IN_DEFAULT.map(str::to_owned).to_vec(),
        config: "[store]\nshards = 1\n".to_owned(),
        ..Plan::default()
    })
}

/// Adds the placement `remote` with its accounts, gives each account a message, and stops c.
fn prepare(sites: &Sites) -> anyhow::Result<MoveSteps<'_>> {
    let operator = Operator::at(sites, "a")?;
    operator.place("set", "default", ["north", "south", "west"], &[])?;
    let steps = MoveSteps::of(sites)?;
    operator.await_settled("the stores have restarted", |_| true)?;
    ["d", "e"].into_iter().try_for_each(|store| operator.join(store))?;
    operator.place("add", "remote", ["east", "coast", "west"], &[])?;
    operator.await_settled("remote has two shards", |shards| {
        shards.iter().filter(|shard| shard["placement"] == "remote").count() >= 2
    })?;
    operator.add_accounts("remote", &IN_REMOTE)?;
    let (c, all) = (Operator::at(sites, "c")?, [IN_DEFAULT, IN_REMOTE].concat());
    for local in all {
        eventually("mail is accepted", || deliver(operator.node, &[local], FIRST))?;
        // A leader has all committed entries. No leader stays at c, which passes them on when it stops.
        c.lead("c", operator.shard_of(local)?)?;
    }
    c.node.terminate()?;
    Ok(steps)
}

/// Completes the first moves and holds the others; then loses these stores, and recovers on all that are left.
fn lose_during_moves(
    operator: Operator<'_>,
    steps: &MoveSteps<'_>,
    [completed, held]: [&[(&'static str, u64)]; 2],
    lost: [&str; 2],
) -> anyhow::Result<Vec<String>> {
    let (sites, gateway, mut seen) = (operator.sites, operator.node, Seen::default());
    // Idle accounts have no changes to import while they are frozen.
    let possible: Vec<&str> = STEPS.into_iter().filter(|step| *step != "import-frozen").collect();
    let step = possible[seeded()?.below(possible.len())];
    println!("stores {lost:?} are lost after {step}");
    let request = |moves: &[(&str, u64)]| moves.iter().try_for_each(|(local, to)| operator.request_move(local, *to));
    let moving: Vec<&'static str> = completed.iter().chain(held).map(|(local, _)| *local).collect();
    seen.exchange(gateway, &moving, "before")?;
    request(completed)?;
    operator.await_moves()?;
    seen.exchange(gateway, &moving, "between")?;
    steps.hold(step, held.len(), || request(held))?;
    for name in lost {
        let store = sites.node(name)?;
        store.kill()?;
        store.set_member(false);
    }
    let recovered = recover(sites, lost)?;
    steps.release(step)?;
    sites.stores().try_for_each(|store| store.await_ready(START_PATIENCE))?;
    operator.await_moves()?;
    seen.exchange(gateway, &moving, "after")?;
    eventually("each account is live in one shard", || {
        let listed = operator.json("shard list")?;
        let counts = listed["shards"].as_array().context("shards")?.iter().map(|shard| shard["accounts"].as_u64());
        ensure!(counts.sum::<Option<u64>>() == Some((IN_DEFAULT.len() + IN_REMOTE.len()) as u64), "{listed}");
        Ok(())
    })?;
    Ok(recovered)
}

/// Runs `group recover` on c, and on the other stores until the directory group has a majority; returns the groups.
fn recover(sites: &Sites, lost: [&str; 2]) -> anyhow::Result<Vec<String>> {
    let consent = format!("remove {}", lost.join(" "));
    let mut recovered = Vec::new();
    for name in ["c", "d", "e"].into_iter().filter(|name| !lost.contains(name)) {
        let store = sites.node(name)?;
        if recovered.iter().any(|group| group == "0") {
            break;
        }
        if store.process_id().is_some() {
            store.kill()?;
        }
        // The phrase is refused until the store that was started before responds.
        let printed =
            eventually("the recovery runs", || match store.cli(&["group", "recover", "--consent", &consent], "") {
                Err(error) if error.to_string().contains("no group can or must be recovered here") => Ok(String::new()),
                result => result,
            })?;
        let groups = printed.split_once("Recovered groups: ").and_then(|(_, rest)| rest.split_once('.'));
        recovered.extend(groups.into_iter().flat_map(|(groups, _)| groups.split(", ")).map(str::to_owned));
        store.launch()?;
    }
    Ok(recovered)
}

#[test]
fn recovered_sources_and_targets_leave_one_live_account_and_repeat_no_uid() -> anyhow::Result<()> {
    let sites = start()?;
    let (steps, operator) = (prepare(&sites)?, Operator::at(&sites, "a")?);
    let remote = operator.shard_of("fay")?;
    let moves: [&[_]; 2] = [&[("ann", remote), ("dan", 1)], &[("bob", remote), ("eve", 1)]];
    let recovered = lose_during_moves(operator, &steps, moves, ["d", "e"])?;
    let has = |group: u64| recovered.contains(&group.to_string());
    ensure!(has(remote) && !has(0) && !has(1), "{recovered:?}");
    Ok(())
}

/// Shard 1 is recovered too. Its queue had delivered to a shard that was added after the first start.
#[test]
fn recovered_directory_leaves_one_live_account_and_a_recovered_queue_loses_no_later_mail() -> anyhow::Result<()> {
    let sites = start()?;
    let (steps, operator) = (prepare(&sites)?, Operator::at(&sites, "d")?);
    let shards = eventually("the shards are listed", || operator.shards_of("remote"))?;
    let other = |local: &'static str| {
        let own = eventually("the account is shown", || operator.shard_of(local))?;
        anyhow::Ok((local, shards.iter().copied().find(|shard| *shard != own).context("a second shard")?))
    };
    let recovered = lose_during_moves(operator, &steps, [&[other("dan")?], &[other("eve")?]], ["a", "b"])?;
    let has = |group: u64| recovered.contains(&group.to_string());
    ensure!(has(0) && has(1) && !shards.iter().any(|shard| has(*shard)), "{recovered:?}");
    Ok(())
}
