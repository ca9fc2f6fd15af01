//! Scheduling of outbound messages in memory: which message is sent next, over how many connections, and within which
//! limits.
//!
//! Recipients are *claimed* before they are taken from the queue, so that all groups together stay within the memory
//! limit. A claim ends when the recipient's result is recorded. Destinations that need a connection take turns. These
//! limits apply in order: the connection limit of the process (of which destinations with recent failures get a
//! quarter), the limit of the destination, and the rate limits. A connection that waits long for the greeting does not
//! count: another one may be opened in its place, up to the same number again. So hosts that accept connections and
//! never respond cannot use up the limit.
//!
//! The queue has all of this state. Dropping it loses only attempts that have not begun.
//!
//! There is no I/O here; the time is a parameter. The driver is in `attempt`.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use tokio::{sync::Notify, time::Instant};

use super::destination::{Destination, QueuedJob, SessionEnd, Standing};

/// Limits and rates.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Recipients in memory.
    pub(crate) recipients_max: usize,
    /// Connections of the process.
    pub(crate) sessions_max: usize,
    /// Connections to one destination.
    pub(crate) sessions_per_destination_max: usize,
    /// Pause between two messages to one destination; zero for none.
    pub(crate) pause_per_destination: Duration,
    /// Pause between any two messages; zero for none.
    pub(crate) pause: Duration,
    /// How long the verdict of an unreachable destination applies to new messages.
    pub(crate) unreachable_for: Duration,
}

/// Destinations with a recent failure together get one part in so many of each limit.
const SUSPECTS_PART: usize = 4;
/// New destinations together get one part in so many of the memory. They may be unreachable, and proven destinations
/// must not wait until that is known.
const NEW_PART: usize = 2;
/// The state of a destination is dropped after this time without use.
const FORGET_AFTER: Duration = Duration::from_secs(1800);
/// Above this number of destinations, unused ones are dropped.
const DESTINATIONS_MANY: usize = 10_000;

/// All messages in memory, by destination.
#[derive(Debug)]
pub(crate) struct Scheduler<T, V> {
    limits: Limits,
    destinations: HashMap<Arc<str>, Destination<T, V>>,
    /// The destinations to which routes last sent the queue's destinations. Memory is counted there.
    routed_to: HashMap<Arc<str>, Arc<str>>,
    /// Destinations that may need a connection, in turn.
    ready: VecDeque<Arc<str>>,
    /// Destinations that wait for a rate limit.
    later: BTreeSet<(Instant, Arc<str>)>,
    /// Recipients in memory, by the standing of their destinations.
    in_memory: [usize; Standing::ALL.len()],
    sessions: usize,
    suspect_sessions: usize,
    /// Connections that wait for a slow host; not included in `sessions`.
    slow: usize,
    /// Number of open connections per destination that were opened while it was a suspect.
    opened_as_suspect: BTreeMap<Arc<str>, usize>,
    next_message: Option<Instant>,
    starved: bool,
    forget_at: usize,
}

/// The result of offering a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Offered<T, V> {
    /// It waits for its turn.
    Queued,
    /// It gets the recent verdict of its destination.
    Unreachable(QueuedJob<T>, V),
}

impl<T, V: Clone> Scheduler<T, V> {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            destinations: HashMap::new(),
            routed_to: HashMap::new(),
            ready: VecDeque::new(),
            later: BTreeSet::new(),
            in_memory: [0; Standing::ALL.len()],
            sessions: 0,
            suspect_sessions: 0,
            slow: 0,
            opened_as_suspect: BTreeMap::new(),
            next_message: None,
            starved: false,
            forget_at: DESTINATIONS_MANY,
        }
    }

    fn destination(&mut self, now: Instant, name: &Arc<str>) -> &mut Destination<T, V> {
        self.destinations.entry(name.clone()).or_insert_with(|| Destination::new(now))
    }

    /// The name under which a destination of the queue is known here.
    pub(crate) fn known_as(&self, name: &str) -> Arc<str> {
        self.routed_to.get(name).cloned().unwrap_or_else(|| Arc::from(name))
    }

    /// Claims memory for up to `wanted` recipients and returns how many may be taken. `failing`: according to the
    /// queue, the last attempt at the destination failed.
    pub(crate) fn claim(&mut self, now: Instant, name: &Arc<str>, wanted: usize, failing: bool) -> usize {
        self.forget(now);
        let scarce = self.is_scarce();
        let total_left = self.limits.recipients_max.saturating_sub(self.in_memory());
        let destination = self.destination(now, name);
        if failing && destination.in_memory == 0 && destination.sessions == 0 {
            destination.standing = Standing::Suspect;
        }
        let standing = destination.standing;
        let window = destination.window(scarce).saturating_sub(destination.in_memory);
        let left = total_left.min(self.left_of(standing));
        let granted = wanted.min(window).min(left);
        self.in_memory[standing as usize] += granted;
        self.starved |= granted < wanted && left < window;
        let destination = self.destination(now, name);
        destination.starved |= granted < wanted && window <= left;
        destination.in_memory += granted;
        granted
    }

    /// Whether memory is half full.
    fn is_scarce(&self) -> bool {
        self.in_memory() * 2 >= self.limits.recipients_max
    }

    /// The free part of the memory share for destinations of this standing.
    fn left_of(&self, standing: Standing) -> usize {
        let part = match standing {
            Standing::New => NEW_PART,
            Standing::Proven => 1,
            Standing::Suspect => SUSPECTS_PART,
        };
        (self.limits.recipients_max / part).saturating_sub(self.in_memory[standing as usize])
    }

    /// Changes a destination and updates the counters by standing.
    fn with<R>(&mut self, now: Instant, name: &Arc<str>, done: impl FnOnce(&mut Destination<T, V>) -> R) -> R {
        let destination = self.destination(now, name);
        let before = destination.standing;
        let result = done(destination);
        let after = destination.standing;
        let count = destination.in_memory;
        let of_before = &mut self.in_memory[before as usize];
        *of_before = of_before.saturating_sub(count);
        self.in_memory[after as usize] += count;
        result
    }

    /// Ends claims of recipients that are done or were not taken. Returns whether it is worth fetching more.
    pub(crate) fn release(&mut self, name: &Arc<str>, count: usize) -> bool {
        let scarce = self.is_scarce();
        let Some(destination) = self.destinations.get_mut(name) else { return false };
        destination.in_memory = destination.in_memory.saturating_sub(count);
        let of_standing = &mut self.in_memory[destination.standing as usize];
        *of_standing = of_standing.saturating_sub(count);
        // Not for each recipient: a poll reads a whole page, so there should be space for one.
        let has_room = destination.starved && destination.in_memory * 2 <= destination.window(scarce);
        if has_room {
            destination.starved = false;
        }
        let in_memory: usize = self.in_memory.iter().sum();
        let has_memory = self.starved && in_memory * 4 <= self.limits.recipients_max * 3;
        if has_memory {
            self.starved = false;
        }
        has_room || has_memory
    }

    /// Moves a claim to the destination to which a route sends the queue's destination `queued`.
    pub(crate) fn reclaim(
        &mut self,
        now: Instant,
        queued: Option<&str>,
        (from, to): (&Arc<str>, &Arc<str>),
        count: usize,
    ) {
        if self.routed_to.len() >= DESTINATIONS_MANY {
            self.routed_to.clear();
        }
        if let Some(queued) = queued {
            self.routed_to.insert(Arc::from(queued), to.clone());
        }
        self.release(from, count);
        let destination = self.destination(now, to);
        destination.in_memory += count;
        let standing = destination.standing;
        self.in_memory[standing as usize] += count;
    }

    /// Adds a message whose recipients were taken from the queue. `insists`: try it even if the destination was
    /// unreachable a moment ago.
    pub(crate) fn offer(
        &mut self,
        now: Instant,
        name: &Arc<str>,
        queued_job: QueuedJob<T>,
        insists: bool,
    ) -> Offered<T, V> {
        let destination = self.destination(now, name);
        if let Some(verdict) = destination.verdict(now).filter(|_| !insists) {
            return Offered::Unreachable(queued_job, verdict.clone());
        }
        destination.push(now, queued_job);
        if destination.idle > 0 {
            destination.wake.notify_one();
        }
        self.list(name);
        Offered::Queued
    }

    fn list(&mut self, name: &Arc<str>) {
        let Some(destination) = self.destinations.get_mut(name) else { return };
        if !destination.listed && destination.wants_session(self.limits.sessions_per_destination_max) {
            destination.listed = true;
            self.ready.push_back(name.clone());
        }
    }

    /// The next connection to open, with its first message. [`Self::ended`] must be called at its end.
    pub(crate) fn start(&mut self, now: Instant) -> Option<(Arc<str>, QueuedJob<T>)> {
        self.ready_delayed(now);
        if self.sessions >= self.limits.sessions_max || self.next_message.is_some_and(|next| now < next) {
            return None;
        }
        for _ in 0..self.ready.len() {
            let name = self.ready.pop_front()?;
            let suspects_full = self.suspect_sessions * SUSPECTS_PART >= self.limits.sessions_max;
            let per_destination = self.limits.sessions_per_destination_max;
            let Some(destination) = self.destinations.get_mut(&name) else { continue };
            destination.listed = false;
            if !destination.wants_session(per_destination) {
                continue;
            }
            if let Some(next) = destination.next_message.filter(|next| now < *next) {
                destination.listed = true;
                self.later.insert((next, name));
                continue;
            }
            let suspect = destination.standing == Standing::Suspect;
            if suspect && suspects_full {
                destination.listed = true;
                self.ready.push_back(name);
                continue;
            }
            let Some(queued_job) = destination.pop() else { continue };
            destination.sessions += 1;
            self.sessions += 1;
            if suspect {
                self.suspect_sessions += 1;
                *self.opened_as_suspect.entry(name.clone()).or_default() += 1;
            }
            self.pace(now, &name);
            self.list(&name);
            return Some((name, queued_job));
        }
        None
    }

    fn ready_delayed(&mut self, now: Instant) {
        while self.later.first().is_some_and(|(when, _)| *when <= now) {
            if let Some((_, name)) = self.later.pop_first() {
                self.ready.push_back(name);
            }
        }
    }

    /// Applies the rate limits after a message was started.
    fn pace(&mut self, now: Instant, name: &Arc<str>) {
        let pause = self.limits.pause;
        let of_destination = self.limits.pause_per_destination;
        if !pause.is_zero() {
            self.next_message = Some(self.next_message.map_or(now, |next| next.max(now)) + pause);
        }
        if let Some(destination) = self.destinations.get_mut(name).filter(|_| !of_destination.is_zero()) {
            destination.next_message =
                Some(destination.next_message.map_or(now, |next| next.max(now)) + of_destination);
        }
    }

    /// When the next rate limit ends, if a message waits for one.
    pub(crate) fn wake_at(&self) -> Option<Instant> {
        let later = self.later.first().map(|(when, _)| *when);
        let anybody = self.next_message.filter(|_| !self.ready.is_empty());
        later.into_iter().chain(anybody).min()
    }

    /// The next message for an open connection to this destination.
    pub(crate) fn more(&mut self, now: Instant, name: &Arc<str>) -> Option<QueuedJob<T>> {
        if self.next_message.is_some_and(|next| now < next) {
            return None;
        }
        let destination = self.destinations.get_mut(name)?;
        if destination.next_message.is_some_and(|next| now < next) {
            return None;
        }
        let queued_job = destination.pop()?;
        self.pace(now, name);
        Some(queued_job)
    }

    /// Marks an open connection as waiting for a message, or as no longer waiting. Returns its wake-up signal.
    pub(crate) fn idle(&mut self, now: Instant, name: &Arc<str>, waits: bool) -> Arc<Notify> {
        let destination = self.destination(now, name);
        destination.idle = if waits { destination.idle + 1 } else { destination.idle.saturating_sub(1) };
        destination.wake.clone()
    }

    /// A connection waits long for its host. If there are not too many of these, it no longer counts against the limit;
    /// a new destination becomes a suspect. Returns whether it no longer counts; [`Self::awake`] reverts that.
    pub(crate) fn slow(&mut self, now: Instant, name: &Arc<str>) -> bool {
        self.with(now, name, |destination| {
            if destination.standing == Standing::New {
                destination.standing = Standing::Suspect;
            }
        });
        let counts_no_more = self.slow < self.limits.sessions_max;
        if counts_no_more {
            self.slow += 1;
            self.sessions = self.sessions.saturating_sub(1);
        }
        counts_no_more
    }

    /// A slow connection counts again, because its host has responded or failed.
    pub(crate) fn awake(&mut self) {
        self.slow = self.slow.saturating_sub(1);
        self.sessions += 1;
    }

    /// Leaves an untried message to the destination's other connections; returns it if there are none.
    pub(crate) fn leave_to_others(&mut self, name: &Arc<str>, queued_job: QueuedJob<T>) -> Option<QueuedJob<T>> {
        let Some(destination) = self.destinations.get_mut(name).filter(|destination| destination.sessions > 1) else {
            return Some(queued_job);
        };
        destination.push_front(queued_job);
        destination.wake.notify_one();
        None
    }

    /// A transaction was accepted.
    pub(crate) fn succeeded(&mut self, now: Instant, name: &Arc<str>) {
        let sessions_max = self.limits.sessions_per_destination_max;
        self.with(now, name, |destination| destination.succeeded(now, sessions_max));
        self.list(name);
    }

    /// A connection has ended. Returns the waiting messages that get the same verdict.
    pub(crate) fn ended(&mut self, now: Instant, name: &Arc<str>, end: SessionEnd<V>) -> Vec<QueuedJob<T>> {
        self.sessions = self.sessions.saturating_sub(1);
        if let Some(count) = self.opened_as_suspect.get_mut(name) {
            *count -= 1;
            self.suspect_sessions = self.suspect_sessions.saturating_sub(1);
            if *count == 0 {
                self.opened_as_suspect.remove(name);
            }
        }
        let until = now + self.limits.unreachable_for;
        let failed = self.with(now, name, |destination| {
            destination.sessions = destination.sessions.saturating_sub(1);
            match end {
                SessionEnd::Closed => Vec::new(),
                SessionEnd::Lost => {
                    destination.slow_down(now);
                    Vec::new()
                }
                SessionEnd::Unreachable(verdict) => {
                    destination.unreachable(now, until, verdict);
                    destination.drain()
                }
                SessionEnd::SettleWaiting => destination.drain(),
            }
        });
        self.list(name);
        failed
    }

    /// Removes the waiting messages selected by `which`, at shutdown or after a lost lease.
    pub(crate) fn drain(&mut self, mut which: impl FnMut(&T) -> bool) -> Vec<(Arc<str>, QueuedJob<T>)> {
        let mut drained = Vec::new();
        for (name, destination) in &mut self.destinations {
            for queued_job in destination.drain() {
                if which(&queued_job.job) {
                    drained.push((name.clone(), queued_job));
                } else {
                    destination.push_back_unused(queued_job);
                }
            }
        }
        drained
    }

    /// Recipients in memory.
    pub(crate) fn in_memory(&self) -> usize {
        self.in_memory.iter().sum()
    }

    /// Open connections, including those being opened.
    #[cfg(test)]
    const fn sessions(&self) -> usize {
        self.sessions
    }

    /// Drops the state of destinations that have not been used for long, if there are many.
    fn forget(&mut self, now: Instant) {
        if self.destinations.len() < self.forget_at {
            return;
        }
        self.destinations.retain(|_, destination| destination.listed || !destination.is_forgettable(now, FORGET_AFTER));
        // Avoids a scan at each claim if all of them are in use.
        self.forget_at = (self.destinations.len() * 2).max(DESTINATIONS_MANY);
    }
}

#[cfg(test)]
mod tests;
