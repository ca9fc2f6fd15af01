//! One group's state, shared by all readers: its generation, and the applied and durable positions.
//!
//! Only [`super::StateMachine`] changes it. Readers take a consistent view ([`Replica::view`]); the view and the
//! generation to read from it belong together, so both are taken under one lock.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::{Mutex, RwLock};
use securanet_engine::Space;
use securanet_kv::{Direction, Durability, KeyRange, KeyValue, Read, WriteBatch};
use securanet_model::{GroupId, record};
use serde::de::DeserializeOwned;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::{
    FatalHook, RaftError,
    format::{self, LogIdRow, MembershipRow},
    levels::KnownLevels,
    metric::RareEvents,
    state::TakenSnapshot,
    types::{LogId, Membership},
    watches::Watches,
};

/// How long a snapshot is kept after the receiver has last stored a part of it: the log up to it may be purged
/// meanwhile, and deleted rows stay on disk for it.
const HOLD: Duration = Duration::from_secs(600);

/// The position of a state in the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Position {
    /// The last applied entry.
    pub(crate) applied: Option<LogId>,
    /// The last applied membership.
    pub(crate) membership: Membership,
}

/// Receivers of the side effects of applied entries.
pub(crate) struct Effects {
    /// Notified of changed topics.
    pub(crate) watches: Arc<Watches>,
    /// Woken when the group's queue has a new delivery for other groups.
    pub(crate) fan_out: Arc<Notify>,
    /// Bytes written since the last flush, for all groups together.
    pub(crate) unflushed_bytes: Arc<AtomicU64>,
    /// Called when the state could not be written or made durable.
    pub(crate) fatal: FatalHook,
    /// Notified of the group's level.
    pub(crate) levels: Arc<KnownLevels>,
}

/// The live generation, and the one that is being received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Generations {
    pub(super) live: u32,
    pub(super) staged: Option<u32>,
}

/// One group's state.
pub(crate) struct Replica {
    group: GroupId,
    kv: Arc<dyn KeyValue>,
    generations: RwLock<Generations>,
    position: watch::Sender<Position>,
    flushed: Mutex<Position>,
    effects: Effects,
    /// Whether blobs that the state names may be missing here.
    missing_blobs: watch::Sender<bool>,
    rare_events: RareEvents,
    /// A snapshot that is being sent or was interrupted, and when a part of it was last stored.
    sending: Mutex<Option<(TakenSnapshot, Instant)>>,
}

impl Replica {
    /// Opens a group's state and removes other generations that a crash left.
    pub(crate) fn open(group: GroupId, kv: Arc<dyn KeyValue>, effects: Effects) -> Result<Self, RaftError> {
        let applied: Option<LogIdRow> = row(&*kv, group, "applied", &format::applied_key(group))?;
        let membership: Option<MembershipRow> = row(&*kv, group, "membership", &format::membership_key(group))?;
        let membership = membership
            .map_or_else(|| Ok(Membership::default()), MembershipRow::membership)
            .map_err(|error| RaftError::Row { group, row: "membership", error })?;
        let live = row(&*kv, group, "generation", &format::generation_key(group))?.unwrap_or(0);
        let missing_blobs: Option<u32> = row(&*kv, group, "is_missing_blobs", &format::missing_blobs_key(group))?;
        let position = Position { applied: applied.map(LogId::from), membership };
        let replica = Self {
            group,
            kv,
            generations: RwLock::new(Generations { live, staged: None }),
            flushed: Mutex::new(position.clone()),
            position: watch::Sender::new(position),
            effects,
            missing_blobs: watch::Sender::new(missing_blobs == Some(live)),
            rare_events: RareEvents::of(group),
            sending: Mutex::new(None),
        };
        replica.remove_other_generations(live)?;
        replica.publish_level()?;
        Ok(replica)
    }

    /// Publishes the level of the live state.
    fn publish_level(&self) -> Result<(), RaftError> {
        let (group, (view, space)) = (self.group, self.view());
        let level = securanet_engine::level(&*view, space).map_err(|error| RaftError::Engine { group, error })?;
        self.effects.levels.raise(group, level);
        Ok(())
    }

    fn remove_other_generations(&self, live: u32) -> Result<(), RaftError> {
        let prefix = |generation| format::space_prefix(self.group, generation);
        let others = [(0, live), (live + 1, format::OWN_GENERATION)];
        let mut batch = WriteBatch::new();
        for (from, to) in others.into_iter().filter(|(from, to)| from < to) {
            let range = KeyRange::new(prefix(from), prefix(to));
            if !self.kv.scan(&range, Direction::Forward, 1)?.is_empty() {
                batch.delete_range(range);
            }
        }
        if !batch.is_empty() {
            self.write(batch)?;
        }
        Ok(())
    }

    /// Writes to the state. May block on the disk. A failure ends the process.
    pub(super) fn write(&self, batch: WriteBatch) -> Result<(), RaftError> {
        self.kv.write(batch, Durability::Volatile).inspect_err(|error| (self.effects.fatal)(error))?;
        Ok(())
    }

    /// Writes to the state without waiting for the disk, or returns the batch. A failure ends the process.
    pub(super) fn try_write(&self, batch: WriteBatch) -> Result<Option<WriteBatch>, RaftError> {
        Ok(self.kv.try_write(batch).inspect_err(|error| (self.effects.fatal)(error))?)
    }

    /// The counters of rare events.
    pub(super) fn rare_events(&self) -> &RareEvents {
        &self.rare_events
    }

    /// The group of this state.
    #[must_use]
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) fn kv(&self) -> &Arc<dyn KeyValue> {
        &self.kv
    }

    pub(super) fn generations(&self) -> &RwLock<Generations> {
        &self.generations
    }

    pub(crate) fn effects(&self) -> &Effects {
        &self.effects
    }

    /// The key space of the live state.
    #[must_use]
    pub(crate) fn space(&self) -> Space {
        Space { group: self.group, generation: self.generations.read().live }
    }

    /// A view of the current live state, which later entries do not change.
    #[must_use]
    pub(crate) fn view(&self) -> (Box<dyn Read>, Space) {
        // Both under the lock: between them an install could flip and remove the generation just read.
        let generations = self.generations.read();
        (self.kv.snapshot(), Space { group: self.group, generation: generations.live })
    }

    /// The same for rows that are read once: its scans do not displace other rows from the cache.
    #[must_use]
    pub(crate) fn view_for_copying(&self) -> (Box<dyn Read>, Space) {
        let generations = self.generations.read();
        (self.kv.snapshot_for_copying(), Space { group: self.group, generation: generations.live })
    }

    /// A view of the live state and of the one that is being staged.
    #[must_use]
    pub(crate) fn all_views(&self) -> (Box<dyn Read>, Vec<Space>) {
        let generations = self.generations.read();
        let spaces = [Some(generations.live), generations.staged];
        let spaces = spaces.into_iter().flatten().map(|generation| Space { group: self.group, generation });
        (self.kv.snapshot(), spaces.collect())
    }

    /// The applied position.
    pub(crate) fn position(&self) -> Position {
        self.position.borrow().clone()
    }

    /// The last applied entry.
    #[must_use]
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.position.borrow().applied
    }

    /// Changes when the applied position does.
    pub(crate) fn watch_position(&self) -> watch::Receiver<Position> {
        self.position.subscribe()
    }

    /// The last entry that a flush has made durable.
    #[must_use]
    pub(crate) fn flushed(&self) -> Option<LogId> {
        self.flushed.lock().applied
    }

    pub(super) fn flushed_position(&self) -> Position {
        self.flushed.lock().clone()
    }

    /// Notes that a flush has succeeded that started when the state was at `position`.
    pub(crate) fn set_flushed(&self, position: Position) {
        let mut flushed = self.flushed.lock();
        if position.applied > flushed.applied {
            *flushed = position;
        }
    }

    /// Notes an applied entry.
    pub(super) fn advance(&self, applied: LogId, membership: Option<Membership>, bytes: usize) {
        if self.applied().is_some_and(|before| before.leader_id != applied.leader_id) {
            self.rare_events.leader_changed();
        }
        if membership.as_ref().is_some_and(|membership| membership.membership().get_joint_config().len() > 1) {
            self.rare_events.joint_configuration();
        }
        self.position.send_modify(|position| {
            position.applied = Some(applied);
            if let Some(membership) = membership {
                position.membership = membership;
            }
        });
        self.effects.unflushed_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Notes that the state was replaced by a snapshot: all watchers are woken.
    pub(super) fn replace(&self, position: Position) {
        self.rare_events.snapshot_installed();
        let index = position.applied.map_or(0, |id| id.index);
        self.position.send_replace(position);
        // A state that cannot be read stops the replica with the next entry.
        if let Err(error) = self.publish_level() {
            tracing::error!(%error, "level of installed snapshot not readable; restart the node");
        }
        self.effects.watches.everything_changed(index);
    }

    /// Whether blobs that the state names may be missing here.
    #[must_use]
    pub(crate) fn is_missing_blobs(&self) -> bool {
        *self.missing_blobs.borrow()
    }

    pub(crate) fn watch_missing_blobs(&self) -> watch::Receiver<bool> {
        self.missing_blobs.subscribe()
    }

    pub(super) fn mark_missing_blobs(&self) {
        self.missing_blobs.send_replace(true);
    }

    /// Marks all blobs of this generation as durable here, and flushes: a replica that restarts without a leader cannot
    /// check again, and `group recover` would take it for incomplete.
    pub(crate) fn mark_complete(&self, generation: u32) -> Result<(), RaftError> {
        // Under the lock, so that no installation comes between.
        let generations = self.generations.read();
        if generations.live != generation {
            return Ok(());
        }
        let key = format::missing_blobs_key(self.group);
        // The row may already be that of a snapshot whose installation has not been flushed.
        if row(&*self.kv, self.group, "is_missing_blobs", &key)? == Some(generation) {
            let mut batch = WriteBatch::new();
            batch.delete(key);
            self.write(batch)?;
        }
        self.missing_blobs.send_replace(false);
        drop(generations);
        self.flush()
    }

    /// Keeps a snapshot while it is being sent: openraft gets the same one again, so that an interrupted stream can be
    /// resumed. Further attempts do not extend the time: a member that never responds must not keep it forever.
    pub(crate) fn hold_snapshot(&self, taken: &TakenSnapshot) {
        let mut sending = self.sending.lock();
        if sending.as_ref().is_none_or(|(held, _)| held.id() != taken.id()) {
            *sending = Some((taken.clone(), Instant::now()));
        }
    }

    /// Notes that the receiver has stored a part of it.
    pub(crate) fn note_snapshot_progress(&self, taken: &TakenSnapshot) {
        let mut sending = self.sending.lock();
        if let Some((_, since)) = sending.as_mut().filter(|(held, _)| held.id() == taken.id()) {
            *since = Instant::now();
        }
    }

    /// Releases it when it has been received.
    pub(crate) fn release_snapshot(&self, taken: &TakenSnapshot) {
        let mut sending = self.sending.lock();
        if sending.as_ref().is_some_and(|(held, _)| held.id() == taken.id()) {
            *sending = None;
        }
    }

    /// The snapshot that a stream may resume.
    pub(super) fn held_snapshot(&self) -> Option<TakenSnapshot> {
        let mut sending = self.sending.lock();
        if sending.as_ref().is_some_and(|(_, since)| since.elapsed() > HOLD) {
            *sending = None;
        }
        sending.as_ref().map(|(taken, _)| taken.clone())
    }

    /// Drops a snapshot that no stream has resumed in time.
    pub(crate) fn drop_expired_snapshot(&self) {
        drop(self.held_snapshot());
    }

    /// Makes the state of all groups durable. A failure ends the process.
    pub(super) fn flush(&self) -> Result<(), RaftError> {
        self.kv.flush().inspect_err(|error| (self.effects.fatal)(error))?;
        Ok(())
    }

    /// The voters of the last applied membership.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.position.borrow().membership.voter_ids().collect()
    }
}

/// A decoded row of a group; none if it does not exist.
pub(crate) fn row<T: DeserializeOwned>(
    kv: &dyn KeyValue,
    group: GroupId,
    row: &'static str,
    key: &[u8],
) -> Result<Option<T>, RaftError> {
    let value = kv.get(key)?;
    value.map(|value| record::decode(&value)).transpose().map_err(|error| RaftError::Row { group, row, error })
}
