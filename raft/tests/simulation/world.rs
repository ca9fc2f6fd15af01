//! Shared state of a run: the disks, the ledger, the running nodes, and orders for them.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use securanet_raft::Groups;

use crate::{
    ledger::Ledger,
    moving::{self, Operator},
    support::{Disks, Random},
    trace::Trace,
};

/// What happens in a run, besides faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scenario {
    /// Each store has each shard, and accounts stay where they are.
    Fixed,
    /// Shards are added, and replicas and accounts move: see [`crate::moving`].
    Moving,
}

/// The accounts of [`Scenario::Fixed`] and their groups.
pub(crate) const ACCOUNTS: [(u64, u32); 3] = [(11, 1), (12, 1), (21, 2)];
/// Groups with accounts and queues.
pub(crate) const SHARDS: u32 = 2;

/// An order to a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    /// If it leads this group: transfer the leadership to this node.
    TransferLeader { group: u32, to: usize },
    /// If it leads this group: demote this node's voter.
    Demote { group: u32, node: usize },
    /// If it leads this group: promote this node's learner.
    Promote { group: u32, node: usize },
    /// Raise the level of the groups that it leads.
    Raise,
    /// Make the state durable.
    Flush,
    /// Check everything, as a gateway at this node can.
    Inspect,
}

pub(crate) struct Shared {
    pub(crate) seed: u64,
    pub(crate) scenario: Scenario,
    pub(crate) operator: Mutex<Operator>,
    pub(crate) nodes: usize,
    pub(crate) voters: usize,
    pub(crate) begun: Instant,
    pub(crate) trace: Trace,
    pub(crate) ledger: Mutex<Ledger>,
    pub(crate) random: Mutex<Random>,
    pub(crate) disks: Mutex<Vec<Arc<Disks>>>,
    pub(crate) running: Mutex<BTreeMap<usize, Groups>>,
    pub(crate) orders: Mutex<BTreeMap<usize, VecDeque<Order>>>,
    /// The result of an inspection: done, or what is missing.
    pub(crate) inspected: Mutex<Option<Result<(), String>>>,
    pub(crate) workers: Mutex<u64>,
    /// No more faults, also at the remote server.
    pub(crate) calm: AtomicBool,
}

/// The shared state of a run.
pub(crate) type World = Arc<Shared>;

thread_local! {
    /// Random durations of disk accesses on this thread.
    static DISKS: RefCell<Random> = RefCell::new(Random::new(0));
}

/// A disk access takes a few milliseconds, and sometimes much longer.
pub(crate) fn disk_takes() -> Duration {
    DISKS.with_borrow_mut(|random| match random.below(60) {
        0 => Duration::from_millis(50 + random.below(250)),
        n => Duration::from_millis(n % 5),
    })
}

impl Shared {
    pub(crate) fn new(scenario: Scenario, seed: u64, trace: Trace) -> World {
        DISKS.set(Random::new(seed ^ 0xd15c));
        let mut random = Random::new(seed);
        (0..4).for_each(|_| {
            random.next();
        });
        let (nodes, voters) = match (scenario, random.below(10)) {
            (Scenario::Fixed, 0..7) => (3, 3),
            (Scenario::Fixed, 7..9) => (4, 3),
            (Scenario::Fixed, _) => (5, 5),
            // The last store joins later.
            (Scenario::Moving, 0..8) => (5, 4),
            (Scenario::Moving, _) => (6, 5),
        };
        Arc::new(Self {
            seed,
            scenario,
            operator: Mutex::default(),
            nodes,
            voters,
            begun: Instant::now(),
            trace,
            ledger: Mutex::default(),
            random: Mutex::new(random),
            disks: Mutex::new((0..nodes).map(|_| Arc::new(Disks::new())).collect()),
            running: Mutex::default(),
            orders: Mutex::default(),
            inspected: Mutex::default(),
            workers: Mutex::default(),
            calm: AtomicBool::new(false),
        })
    }

    pub(crate) fn accounts(&self) -> [u64; 3] {
        match self.scenario {
            Scenario::Fixed => ACCOUNTS.map(|(account, _)| account),
            Scenario::Moving => moving::ACCOUNTS,
        }
    }

    /// Milliseconds since the run began.
    pub(crate) fn now(&self) -> u64 {
        self.begun.elapsed().as_millis() as u64
    }

    pub(crate) fn below(&self, end: u64) -> u64 {
        self.random.lock().unwrap().below(end)
    }

    /// Whether an operation fails, with these odds.
    pub(crate) fn fails(&self, odds: u64) -> bool {
        !self.calm.load(Ordering::SeqCst) && self.below(odds) == 0
    }

    pub(crate) fn order(&self, node: usize, order: Order) {
        self.orders.lock().unwrap().entry(node).or_default().push_back(order);
    }

    pub(crate) fn break_promise(&self, what: String) {
        self.ledger.lock().unwrap().break_promise(what);
    }
}

/// A node's name.
pub(crate) fn name(node: usize) -> String {
    format!("node-{node}")
}

/// The replica id of a node's replicas.
pub(crate) fn replica(node: usize) -> u64 {
    node as u64 + 1
}
