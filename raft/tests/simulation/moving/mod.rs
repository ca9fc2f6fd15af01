//! The scenario in which shards are added, and replicas and accounts move, with the real placer, coordinator and mover.
//!
//! [`operator`] changes the cluster and [`store`] runs its stores. [`aim`] adds faults and requests at the steps of
//! moves, [`late`] is a deposed mover, [`watch`] checks the stores all the time, and [`end`] checks the result.

mod aim;
mod end;
mod late;
mod operator;
mod store;
mod watch;

use std::{ops::Range, sync::atomic::Ordering, time::Duration};

use securanet_blob::intake::LEASE_MILLIS;
use securanet_model::{GroupId, level::Level};

use self::watch::Watch;
pub(crate) use self::{end::inspect, operator::Operator, store::run as run_store};
use crate::{
    faults::{self, FAULTS_MILLIS, Fault, Plan},
    ledger::Operation,
    run::Run,
    support::Random,
    world::{Order, SHARDS, World},
};

/// The ids that the directory group gives to the accounts.
pub(crate) const ACCOUNTS: [u64; 3] = [1, 2, 3];
/// The seeds that are run by default.
pub(crate) const STANDARD: Range<u64> = 0..5;
/// Those that are run twice.
pub(crate) const TWICE: Range<u64> = 5..6;
/// Events that must occur in a long run, or it proves little.
pub(crate) const RARE: [&str; 12] = [
    "account moved under faults",
    "replica deleted under faults",
    "power cut after a deletion",
    "power cut during a move",
    "delivery redirected",
    "session sent to another shard",
    "late page sent",
    "move thawed",
    "move aborted",
    "deleted mail purged",
    "blob collected",
    "snapshot installed",
];

/// The phase with faults lasts for this many plans of faults.
const ROUNDS: u64 = 3;
const PHASE_MILLIS: u64 = ROUNDS * FAULTS_MILLIS;
/// Time limits for each step of the setup, and for each of the end.
const BEGIN_MILLIS: u64 = 10_000;
const REST_MILLIS: u64 = 90_000;
/// Without a grace period, only leases protect unreferenced blobs. This jump ends them.
const PAST_LEASES: Fault = Fault::Jump { by: Duration::from_millis(LEASE_MILLIS + 1000) };

/// Runs the scenario from beginning to end.
pub(crate) fn run(run: Run<'_>) {
    let world = run.world.clone();
    let mut moving =
        Moving { run, world: world.clone(), faults: Plan::new(), watch: Watch::default(), number: 1, is_aiming: false };
    if let Err(why) = moving.begin().and_then(|()| moving.disturb()).and_then(|()| moving.finish()) {
        world.break_promise(why);
    }
    world.ledger.lock().unwrap().check_chains();
    let counts = world.trace.counts();
    for what in ["copy differed", "step got an unexpected reply", "bug logged"] {
        if counts.contains_key(what) {
            world.break_promise(format!("a store reported a fault: {what}"));
        }
    }
}

struct Moving<'a> {
    run: Run<'a>,
    world: World,
    /// The faults to come, with their times in the run.
    faults: Plan,
    watch: Watch,
    /// The number of the last message.
    number: u64,
    /// Whether faults and requests are aimed at moves.
    is_aiming: bool,
}

impl Moving<'_> {
    /// Continues until a condition is met; false when that takes longer than this many milliseconds.
    fn until(&mut self, millis: u64, is_so: impl Fn(&World) -> bool) -> bool {
        let end = self.world.now() + millis;
        while !is_so(&self.world) {
            if self.world.now() >= end {
                return false;
            }
            self.tick();
        }
        true
    }

    fn tick(&mut self) {
        self.run.tick();
        self.watch.look(&self.world, self.run.ticks);
        for cue in self.world.trace.cues() {
            self.follow(&cue);
        }
        let now = self.world.now();
        while let Some(due) = self.faults.iter().position(|(at, _)| *at <= now) {
            let (_, fault) = self.faults.remove(due);
            self.run.apply(fault);
        }
        operator::act(&self.world);
    }

    /// Plans an operation, this many milliseconds from now.
    fn plan(&self, millis: u64, operation: Operation) {
        self.world.ledger.lock().unwrap().plan(self.world.now() + millis, operation);
    }

    fn complete(&mut self, what: &str, operations: impl IntoIterator<Item = Operation>) -> Result<(), String> {
        operations.into_iter().for_each(|operation| self.plan(0, operation));
        self.until(BEGIN_MILLIS, is_quiet).then_some(()).ok_or_else(|| format!("the setup did not end: {what}"))
    }

    fn deposit(&mut self, account: u64, with_blob: bool) -> Operation {
        self.number += 1;
        Operation::Deposit { account, number: self.number, with_blob, repeats: 0 }
    }

    /// Founds the cluster, and gives each account more content than fits into the first page of a move.
    fn begin(&mut self) -> Result<(), String> {
        self.complete("the cluster", [operator::found(&self.world)])?;
        let is_raised = |world: &World| {
            let running = world.running.lock().unwrap();
            let mut levels = running.range(..world.voters).map(|(_, groups)| groups.levels());
            levels.all(|levels| (0..=SHARDS).all(|group| levels.of(GroupId::new(group)) == Level::NEWEST))
        };
        let raised = (0..BEGIN_MILLIS / 500).any(|_| {
            self.run.apply(Fault::Order { node: None, order: Order::Raise });
            self.until(500, is_raised)
        });
        raised.then_some(()).ok_or("the levels were not raised")?;
        self.complete("the accounts", operator::add_accounts(&self.world))?;
        self.complete("the mailboxes", ACCOUNTS.map(|account| Operation::Provision { account }))?;
        let first = |account| Operation::Deposit { account, number: 1, with_blob: false, repeats: 0 };
        self.complete("the registers", ACCOUNTS.map(first))?;
        let mail: Vec<_> = ACCOUNTS.repeat(5).into_iter().map(|account| self.deposit(account, true)).collect();
        self.complete("the first messages", mail)
    }

    /// The phase with faults.
    fn disturb(&mut self) -> Result<(), String> {
        let world = self.world.clone();
        let mut random = Random::new(world.seed ^ 0xfa17);
        for round in 0..ROUNDS {
            let begin = world.now() + round * FAULTS_MILLIS;
            for (at, fault) in faults::plan(&mut random, world.nodes) {
                // The placer gives votes back.
                if !matches!(fault, Fault::Order { order: Order::Promote { .. }, .. }) {
                    self.faults.push((begin + at, fault));
                }
            }
            self.faults.push((begin + random.below(FAULTS_MILLIS), PAST_LEASES));
        }
        operator::plan(&world, &mut random);
        self.plan_operations(&mut random);
        self.is_aiming = true;
        self.until(PHASE_MILLIS, |_| false);
        self.is_aiming = false;
        let counts = world.trace.counts();
        let times = |what: &str| counts.get(what).copied().unwrap_or(0);
        world.trace.count("account moved under faults", times("account moved"));
        world.trace.count("replica deleted under faults", times("replica deleted"));
        Ok(())
    }

    fn plan_operations(&mut self, random: &mut Random) {
        for _ in 0..110 {
            let (at, account) = (random.below(PHASE_MILLIS), ACCOUNTS[random.below(3) as usize]);
            self.number += 1;
            let number = self.number;
            let operation = match random.below(22) {
                0..6 => Operation::Deposit { account, number, with_blob: random.below(4) == 0, repeats: 0 },
                6 => Operation::FanOut { number },
                7..10 => Operation::Register { account, value: number, instead_of: None },
                10..12 => Operation::Expunge { account, number: None },
                12 => Operation::Purge { account },
                13..15 => Operation::Look { account },
                15..17 => Operation::Census,
                _ => Operation::Move { account, is_back: random.below(2) == 0 },
            };
            self.plan(at, operation);
        }
    }

    /// Ends all faults, and completes what they have prevented.
    fn finish(&mut self) -> Result<(), String> {
        let world = self.world.clone();
        self.faults.clear();
        self.run.apply(Fault::Heal);
        (0..world.nodes).for_each(|node| self.run.apply(Fault::Start { node }));
        world.calm.store(true, Ordering::SeqCst);
        if !self.until(REST_MILLIS, |world| is_quiet(world) && world.operator.lock().unwrap().is_done()) {
            return Err(format!("operations are not completed: {}", end::describe(&world)));
        }
        let begun = world.now();
        while let Some(is_back) = end::missing_move(&world) {
            if world.now() - begun > REST_MILLIS {
                return Err(format!("accounts do not move: {}", end::describe(&world)));
            }
            ACCOUNTS.into_iter().for_each(|account| self.plan(0, Operation::Move { account, is_back }));
            self.until(1500, |_| false);
            self.complete("a census", [Operation::Census])?;
        }
        self.converge()?;
        // One more pass of the garbage collection, without leases.
        self.run.apply(PAST_LEASES);
        for _ in 0..2 {
            self.run.apply(Fault::Order { node: None, order: Order::Flush });
            self.until(2 * store::COLLECT_MILLIS, |_| false);
        }
        self.converge()?;
        watch::check_blobs(&world, true);
        let counts = world.trace.counts();
        match ["replica created", "replica deleted"].into_iter().find(|what| !counts.contains_key(*what)) {
            Some(what) => Err(format!("this never happened: {what}")),
            None => Ok(()),
        }
    }

    /// Waits until no replica or account moves, and an inspection finds everything completed.
    fn converge(&mut self) -> Result<(), String> {
        let world = self.world.clone();
        let (begun, mut why) = (world.now(), String::new());
        while world.now() - begun < REST_MILLIS {
            let mut found = end::check_replicas(&world);
            if found.is_ok() {
                *world.inspected.lock().unwrap() = None;
                world.order(world.below(world.nodes as u64) as usize, Order::Inspect);
                self.until(5000, |world| world.inspected.lock().unwrap().is_some());
                found = world.inspected.lock().unwrap().take().unwrap_or(Err("an inspection did not end".to_owned()));
            }
            match found.and_then(|()| end::check_replicas(&world)) {
                Ok(()) => return Ok(()),
                Err(missing) => why = missing,
            }
            if !world.ledger.lock().unwrap().broken.is_empty() {
                return Err(format!("it was not completed: {why}"));
            }
            self.until(300, |_| false);
        }
        Err(format!("it was not completed: {why}: {}", end::describe(&world)))
    }
}

fn is_quiet(world: &World) -> bool {
    world.ledger.lock().unwrap().is_quiet()
}
