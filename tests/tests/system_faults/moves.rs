//! The leader of a move's source, target or directory group is killed after a step of the move, while mail arrives.
//!
//! Each of the three is killed once, after a step that `SECURANET_MOVE_SEED` chooses (default 1). With
//! `SECURANET_MOVE_KILLS=all` each is killed after each step.

use std::{
    env,
    sync::atomic::{AtomicBool, Ordering},
    thread::{self, sleep},
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use securanet_tests::{
    cluster::{
        inbox::{Inbox, deliver},
        move_steps::{MoveSteps, STEPS},
        node::{Node, Role},
        placements::{Operator, eventually},
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    imap::Row,
    random::Random,
};

/// Groups 0, 1 and 2 each have their home at another store, so that a kill takes exactly one leader.
const LEADERS: [(u64, &str); 3] = [(0, "a"), (1, "b"), (2, "c")];
const SENDER_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum Victim {
    Source,
    Target,
    Directory,
}

/// The generator of `SECURANET_MOVE_SEED`.
pub(crate) fn seeded() -> anyhow::Result<Random> {
    let seed = env::var("SECURANET_MOVE_SEED").map_or(Ok(1), |text| text.parse()).context("SECURANET_MOVE_SEED")?;
    println!("SECURANET_MOVE_SEED={seed}");
    Ok(Random::new(seed))
}

fn cases() -> anyhow::Result<Vec<(Victim, &'static str)>> {
    let victims = [Victim::Source, Victim::Target, Victim::Directory].into_iter();
    let mut random = seeded()?;
    match env::var("SECURANET_MOVE_KILLS").ok().as_deref() {
        None => Ok(victims.map(|victim| (victim, STEPS[random.below(STEPS.len())])).collect()),
        Some("all") => Ok(victims.flat_map(|victim| STEPS.map(|step| (victim, step))).collect()),
        Some(other) => bail!("SECURANET_MOVE_KILLS is {other:?}; give all, or leave it out"),
    }
}

#[test]
fn move_completes_after_a_leader_is_killed_and_clients_download_nothing_again() -> anyhow::Result<()> {
    let cases = cases()?;
    let sites = Sites::start(&Plan {
        places: vec![
            Place::new("a", "north", Role::Store),
            Place::new("b", "south", Role::Store),
            Place::new("c", "west", Role::Store),
            Place::new("x", "north", Role::Gateway),
        ],
        accounts: vec!["ann".to_owned()],
        config: "[store]\nshards = 2\n".to_owned(),
        ..Plan::default()
    })?;
    let (operator, steps) = (Operator::at(&sites, "a")?, MoveSteps::of(&sites)?);
    let gateway = sites.node("x")?;
    let mut acknowledged: Vec<String> = (1..=6).map(|number| format!("first-{number}")).collect();
    for id in &acknowledged {
        eventually("mail is accepted", || deliver(gateway, &["ann"], id))?;
    }
    for (number, (victim, step)) in cases.into_iter().enumerate() {
        let case = format!("the leader of the {victim:?} is killed after {step}");
        println!("{case}");
        LEADERS.iter().try_for_each(|(group, store)| operator.lead(store, *group))?;
        let before = Inbox::with(gateway, "ann", &acknowledged)?;
        let sent = while_sending(gateway, number, || move_and_kill(operator, &steps, victim, step));
        acknowledged.extend(sent.context(case.clone())?);
        let after = Inbox::with(gateway, "ann", &acknowledged).context(case.clone())?;
        resynchronise(gateway, &before, &after).context(case)?;
    }
    for store in sites.stores() {
        let scrub = store.cli(&["scrub"], "")?;
        ensure!(scrub.contains(" 0 findings"), "{}: {scrub}", store.name);
    }
    Ok(())
}

#[test]
fn waiting_command_is_refused_as_soon_as_the_directory_names_the_target() -> anyhow::Result<()> {
    let sites = Sites::start(&Plan {
        places: vec![Place::new("a", "north", Role::Both)],
        accounts: vec!["ann".to_owned()],
        config: "[store]\nshards = 2\n".to_owned(),
        ..Plan::default()
    })?;
    let (operator, steps) = (Operator::at(&sites, "a")?, MoveSteps::of(&sites)?);
    let address = sites.node("a")?.address("imap").context("it listens")?;
    let mut imap = eventually("ann logs in", || Dialogue::imap(address, "ann"))?;
    let source = operator.shard_of("ann")?;
    steps.hold("release", 1, || operator.request_move("ann", 3 - source))?;
    let applied = || operator.group(source)?["applied_index"].as_u64().context("its applied index");
    let before = applied()?;
    imap.send(b"b CREATE Later\r\n")?;
    eventually("the source has tried the command", || {
        ensure!(applied()? > before, "its log ends at {before}");
        Ok(())
    })?;
    // The source is not told of the directory's change.
    steps.hold("update", 1, || steps.release("release"))?;
    let (_, refusal) = imap.imap_until("b")?;
    ensure!(refusal.contains("NO [UNAVAILABLE] Account is being moved"), "{refusal}");
    Dialogue::imap(address, "ann")?.imap_ok("CREATE Later")?;
    Ok(())
}

/// Moves the account to the other shard. The killed store returns only after the move has ended.
fn move_and_kill(operator: Operator<'_>, steps: &MoveSteps<'_>, victim: Victim, step: &str) -> anyhow::Result<()> {
    let source = operator.shard_of("ann")?;
    let target = if source == 1 { 2 } else { 1 };
    if step == "import-frozen" {
        // Only a change that the copy has missed is imported while the account is frozen.
        steps.hold("caught-up", 1, || operator.request_move("ann", target))?;
        let mut imap = Dialogue::imap(operator.sites.node("x")?.address("imap").context("it listens")?, "ann")?;
        imap.imap_ok(&format!("CREATE missed-by-{victim:?}"))?;
        steps.hold(step, 1, || steps.release("caught-up"))?;
    } else {
        steps.hold(step, 1, || operator.request_move("ann", target))?;
    }
    let group = match victim {
        Victim::Source => source,
        Victim::Target => target,
        Victim::Directory => 0,
    };
    let leader = operator.sites.node(operator.group(group)?["leader"].as_str().context("a leader")?)?;
    leader.kill()?;
    steps.release(step)?;
    let survivor = operator.sites.stores().find(|store| store.name != leader.name).context("another store")?;
    let survivor = Operator { node: survivor, ..operator };
    survivor.await_moves()?;
    let shard = eventually("the account is shown", || survivor.shard_of("ann"))?;
    ensure!(shard == target, "the move to shard {target} has ended in shard {shard}");
    leader.start()
}

/// Sends mail during `work`, and one message after it; returns the ids of those that were acknowledged.
fn while_sending(
    gateway: &Node,
    case: usize,
    work: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<String>> {
    let is_over = AtomicBool::new(false);
    let send = || {
        let ids = (0_u32..).take_while(|_| !is_over.load(Ordering::SeqCst)).map(|number| format!("m-{case}-{number}"));
        let sent = ids.inspect(|_| sleep(SENDER_PAUSE)).filter(|id| deliver(gateway, &["ann"], id).is_ok());
        sent.collect::<Vec<String>>()
    };
    let (worked, mut acknowledged) = thread::scope(|scope| {
        let sender = scope.spawn(send);
        let worked = work();
        is_over.store(true, Ordering::SeqCst);
        (worked, sender.join().unwrap())
    });
    worked?;
    ensure!(!acknowledged.is_empty(), "no mail was accepted during the move");
    let last = format!("last-{case}");
    eventually("mail is accepted", || deliver(gateway, &["ann"], &last))?;
    acknowledged.push(last);
    Ok(acknowledged)
}

/// A client that knows `before` learns of the new messages and of nothing else (RFC 7162 3.2.5).
fn resynchronise(gateway: &Node, before: &Inbox, after: &Inbox) -> anyhow::Result<()> {
    let has_old = before.ids.iter().all(|(uid, id)| after.ids.get(uid) == Some(id));
    ensure!(before.validity == after.validity && before.modseq < after.modseq && has_old, "P3: {before:?}, {after:?}");
    let lines = eventually("the client resynchronises", || {
        let mut imap = Dialogue::imap(gateway.address("imap").context("it listens")?, "ann")?;
        imap.imap_ok("ENABLE QRESYNC")?;
        imap.imap_ok(&format!("EXAMINE INBOX (QRESYNC ({} {}))", before.validity, before.modseq))
    })?;
    let changed: Vec<u32> = Row::all(&lines).iter().filter_map(|row| row.uid).collect();
    ensure!(!lines.iter().any(|line| line.starts_with("* VANISHED")), "{lines:?}");
    for uid in after.ids.keys() {
        ensure!(changed.contains(uid) != before.ids.contains_key(uid), "UID {uid}: {before:?}, {lines:?}");
    }
    Ok(())
}
