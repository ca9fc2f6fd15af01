//! Finds the moves of a shard that have a next step, and runs a task for a few of them.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use securanet_model::{
    AccountId, GroupId,
    level::Level,
    moves::{Move, MoveState, Outgoing, Phase, ROWS_MAX, RUNNING_MAX, Ticket},
    queries,
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    client::{Client, Step},
    driver::Driver,
    repair::repair,
};
use crate::{router::Router, settings::HasRoom};

/// Interval of looking for work. It reads only this store's replicas while there is none.
const TICK: Duration = Duration::from_millis(500);
/// Retained moves are compared with their targets and the directory once in this many ticks, one page each time.
const SWEEP_TICKS: u32 = 4;
/// Requests that may fail in one tick on average. Each costs some queries.
const FAILURES_PER_TICK: u32 = 20;
/// Tasks of a shard: those that copy, and as many that complete, discard or delete.
const TASKS_MAX: usize = 2 * RUNNING_MAX;

/// Moves the accounts of a shard while this node leads it, until the node drains.
pub(crate) async fn run(shard: GroupId, router: Arc<Router>, has_room: HasRoom, mut draining: watch::Receiver<bool>) {
    let client = Client { shard, router, has_room };
    let working = async {
        loop {
            sleep_until(Instant::now() + TICK).await;
            if is_active(&client) {
                Schedule::new(client.clone()).run().await;
            }
        }
    };
    tokio::select! {
        _ = draining.wait_for(|draining| *draining) => {}
        () = working => {}
    }
}

fn is_active(client: &Client) -> bool {
    client.router.leads(client.shard) && client.router.levels.get().of(client.shard) >= Level::MOVES
}

/// The moves of one term of leadership. Dropping it ends their tasks.
struct Schedule {
    client: Client,
    tasks: JoinSet<(AccountId, bool)>,
    /// The accounts that have a task, and whether it copies.
    busy: BTreeMap<AccountId, bool>,
    /// Those that had to wait in this tick.
    failed: BTreeSet<AccountId>,
    failures: u32,
    requests: VecDeque<Move>,
    requests_after: u64,
    /// Moves of the source that have a next step.
    unfinished: VecDeque<Outgoing>,
    unfinished_after: Option<AccountId>,
    /// The accounts that the source is copying, with or without a task.
    copying: BTreeSet<AccountId>,
    /// Retained moves that are due, or that a recovery has affected.
    retained: VecDeque<Outgoing>,
    retained_after: Option<AccountId>,
}

impl Schedule {
    fn new(client: Client) -> Self {
        Self {
            client,
            tasks: JoinSet::new(),
            busy: BTreeMap::new(),
            failed: BTreeSet::new(),
            failures: 0,
            requests: VecDeque::new(),
            requests_after: 0,
            unfinished: VecDeque::new(),
            unfinished_after: None,
            copying: BTreeSet::new(),
            retained: VecDeque::new(),
            retained_after: None,
        }
    }

    async fn run(mut self) {
        let mut ticks = 0_u32;
        while is_active(&self.client) {
            // The cause is logged, and the next tick tries again.
            let _ = self.look(ticks.is_multiple_of(SWEEP_TICKS)).await;
            ticks = ticks.wrapping_add(1);
            let next = Instant::now() + TICK;
            loop {
                self.start();
                let is_idle = self.tasks.is_empty();
                let ended = tokio::select! {
                    () = sleep_until(next) => break,
                    Some(ended) = self.tasks.join_next(), if !is_idle => ended,
                };
                let Ok((account, is_done)) = ended else {
                    tracing::error!(group = %self.client.shard, "account move panicked, restarting all; report this bug");
                    return;
                };
                self.busy.remove(&account);
                if is_done {
                    self.copying.remove(&account);
                } else {
                    self.failed.insert(account);
                    self.failures += 1;
                }
            }
        }
    }

    /// Reads the next work.
    async fn look(&mut self, sweeps: bool) -> Step<()> {
        let client = self.client.clone();
        self.failed.clear();
        self.failures = self.failures.saturating_sub(FAILURES_PER_TICK);
        if client.peek(client.shard, queries::is_in_doubt()).await? {
            repair(&client).await?;
        }
        if self.unfinished.is_empty() || self.unfinished_after.is_none() {
            let page = client.peek(client.shard, queries::unfinished_moves(self.unfinished_after)).await?;
            self.unfinished_after = next_page(&page);
            let copying = page.iter().filter(|outgoing| is_copying(outgoing));
            self.copying = copying.map(|outgoing| outgoing.transfer.ticket.account).collect();
            // A task's own move would be outdated by the time that the task ends.
            self.unfinished = page
                .into_iter()
                .filter(|outgoing| !self.busy.contains_key(&outgoing.transfer.ticket.account))
                .collect();
        }
        if self.failures == 0 && (self.requests.is_empty() || self.is_full()) {
            // While no move can begin, the list is read again from its start: requests may have been cancelled.
            let after = if self.requests.is_empty() { self.requests_after } else { 0 };
            let page = client.peek(GroupId::DIRECTORY, queries::move_requests(client.shard, after)).await?;
            self.requests_after = page.last().filter(|_| page.len() == ROWS_MAX).map_or(0, |row| row.ticket.id);
            self.requests = page.into();
            self.requests.make_contiguous().sort_by_key(|row| row.state != MoveState::Cancelled);
        }
        if sweeps && self.retained.is_empty() {
            self.sweep().await?;
        }
        Ok(())
    }

    /// Finds the retained moves of one page that need a task.
    async fn sweep(&mut self) -> Step<()> {
        let client = self.client.clone();
        let page = client.peek(client.shard, queries::retained_moves(self.retained_after)).await?;
        self.retained_after = next_page(&page);
        let mut by_target: BTreeMap<GroupId, Vec<Outgoing>> = BTreeMap::new();
        for outgoing in page {
            by_target.entry(outgoing.transfer.ticket.target).or_default().push(outgoing);
        }
        for (target, moves) in by_target {
            let accounts: Vec<AccountId> = moves.iter().map(|outgoing| outgoing.transfer.ticket.account).collect();
            let locations = client.peek(GroupId::DIRECTORY, queries::locations(accounts.clone())).await?;
            let asking = tokio::time::timeout(2 * TICK, client.peek(target, queries::residences(accounts)));
            let Ok(Ok(residences)) = asking.await else { continue };
            for ((outgoing, location), residence) in moves.into_iter().zip(locations).zip(residences) {
                let epoch = outgoing.transfer.epoch;
                let is_lost = residence.latest < Some(epoch) || location.is_some_and(|location| location.epoch < epoch);
                if is_lost || client.is_expired(outgoing.since) {
                    self.retained.push_back(outgoing);
                }
            }
        }
        Ok(())
    }

    /// Whether no further account can be copied.
    fn is_full(&self) -> bool {
        let starting = self.busy.iter().filter(|(account, copies)| **copies && !self.copying.contains(*account));
        self.copying.len() + starting.count() >= RUNNING_MAX
    }

    fn start(&mut self) {
        // A frozen account must not wait for a free task.
        while let Some(at) = self.unfinished.iter().position(is_copying) {
            let Some(outgoing) = self.unfinished.remove(at) else { break };
            self.spawn(outgoing.transfer.ticket, Some(outgoing), true);
        }
        while self.busy.len() < TASKS_MAX {
            let is_full = self.is_full();
            let can_start = |row: &Move| !is_full || row.state == MoveState::Cancelled;
            if let Some(outgoing) = self.unfinished.pop_front() {
                self.spawn(outgoing.transfer.ticket, Some(outgoing), false);
            } else if self.requests.front().is_some_and(can_start) {
                let Some(row) = self.requests.pop_front() else { break };
                self.spawn(row.ticket, None, row.state == MoveState::Requested);
            } else if let Some(outgoing) = self.retained.pop_front() {
                self.spawn(outgoing.transfer.ticket, Some(outgoing), false);
            } else {
                break;
            }
        }
    }

    fn spawn(&mut self, ticket: Ticket, outgoing: Option<Outgoing>, copies: bool) {
        let account = ticket.account;
        if self.failed.contains(&account) || self.busy.contains_key(&account) {
            return;
        }
        self.busy.insert(account, copies);
        let client = self.client.clone();
        self.tasks.spawn(async move { (account, Driver::run(client, ticket, outgoing).await) });
    }
}

const fn is_copying(outgoing: &Outgoing) -> bool {
    matches!(outgoing.phase, Phase::Copying | Phase::Frozen)
}

/// Where the next page begins; none after the last one.
fn next_page(page: &[Outgoing]) -> Option<AccountId> {
    page.last().filter(|_| page.len() == ROWS_MAX).map(|outgoing| outgoing.transfer.ticket.account)
}
