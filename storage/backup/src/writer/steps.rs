//! Chooses the writer's next step, recovers from errors, and reports the state.

use std::{sync::Arc, time::Duration};

use securanet_kv::KeyValue;
use securanet_model::{GroupId, UnixMillis};

use super::{
    Control, Coverage, NOT_READ_BACK, Settings, Source, Status,
    ledger::{Ledger, Saved},
    packs::Uplink,
    read_back,
    schedule::{self, Rounds, is_over},
    session::{self, Session},
};
use crate::{
    BackupError, BackupKey,
    destination::{Destination, Protection},
};

/// Time between two checks of the destination's lock and of its newest manifests.
const CHECK_MILLIS: u64 = 3600 * 1000;
/// The longest pause after an error, or while the cluster is paused.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// This much new log begins a round early. The store can then purge it before it leaves memory, as without a backup.
const ROUND_LOG_BYTES: u64 = 16 << 20;

/// The writer of one store.
pub struct Writer {
    settings: Settings,
    source: Box<dyn Source>,
    uplink: Uplink,
    session: Option<Session>,
    rounds: Rounds,
    /// [`Source::logged_bytes`] at the start of the last round.
    logged_bytes: u64,
    /// The groups of the last step.
    groups: Vec<GroupId>,
    /// A request for a new chain that no session has taken yet.
    full: Option<UnixMillis>,
    checked: Option<UnixMillis>,
    protection: Option<Protection>,
    error: Option<BackupError>,
    /// When and why the last attempt to read a pack back failed.
    read_error: Option<(UnixMillis, BackupError)>,
    is_paused: bool,
}

impl Writer {
    /// A writer that keeps its own data in `ledger`. It contacts the destination in its first step.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub fn new(
        settings: Settings,
        source: Box<dyn Source>,
        destination: Arc<dyn Destination>,
        key: BackupKey,
        ledger: Arc<dyn KeyValue>,
    ) -> Result<Self, BackupError> {
        let bytes_per_second = settings.bytes_per_second;
        let uplink = Uplink { destination, key, ledger: Ledger(ledger), control: Arc::default(), bytes_per_second };
        let saved = uplink.ledger.load()?;
        uplink.control.note_last_full(saved.last_full);
        session::keep_logs(&saved, &*source);
        let writer = Self {
            settings,
            source,
            uplink,
            session: None,
            rounds: Rounds::default(),
            logged_bytes: 0,
            groups: Vec::new(),
            full: None,
            checked: None,
            protection: None,
            error: None,
            read_error: None,
            is_paused: false,
        };
        writer.publish(&saved);
        Ok(writer)
    }

    /// Its requests and its status.
    #[must_use]
    pub const fn control(&self) -> &Arc<Control> {
        &self.uplink.control
    }

    pub(super) const fn destination(&self) -> &Arc<dyn Destination> {
        &self.uplink.destination
    }

    /// Does the most urgent work, and returns the time until the next step.
    pub fn step(&mut self) -> Duration {
        let requests = self.uplink.control.take_requests();
        requests.until.into_iter().for_each(|time| self.rounds.want(time));
        self.full = self.full.or(requests.full);
        let rounds = self.rounds.clone();
        let pause = self.work().unwrap_or_else(|error| {
            self.session = None;
            self.rounds = rounds;
            self.rounds.hurry();
            if error != BackupError::Stopped {
                self.note(Some(error));
            }
            self.retry_pause()
        });
        match &self.session {
            Some(session) => self.publish(&session.saved),
            None => self.publish_ledger(),
        }
        pause
    }

    /// If the ledger cannot be read, the last status stays, with any damage that it names.
    fn publish_ledger(&self) {
        match self.uplink.ledger.load() {
            Ok(saved) => self.publish(&saved),
            Err(error) => {
                let control = &self.uplink.control;
                control.publish(Status { error: Some(error.to_string()), ..control.status() });
            }
        }
    }

    /// Whether the next step should not wait for its time: the log has grown much, or the store has other groups.
    pub(super) fn is_log_waiting(&self) -> bool {
        self.session.is_some() && (self.has_much_log() || self.source.groups() != self.groups)
    }

    fn has_much_log(&self) -> bool {
        self.source.logged_bytes().saturating_sub(self.logged_bytes) >= ROUND_LOG_BYTES
    }

    fn retry_pause(&self) -> Duration {
        RETRY_PAUSE.min(self.settings.interval)
    }

    fn work(&mut self) -> Result<Duration, BackupError> {
        let source = &*self.source;
        self.is_paused = source.is_paused().map_err(|why| BackupError::Source { group: GroupId::DIRECTORY, why })?;
        if self.is_paused {
            self.session = None;
            self.error = None;
            return Ok(self.retry_pause());
        }
        let mut session = self.checked_session()?;
        let pause = self.work_in(&mut session)?;
        self.session = Some(session);
        Ok(pause)
    }

    /// The session, or a new one if the destination has changed.
    fn checked_session(&mut self) -> Result<Session, BackupError> {
        let now = self.source.now();
        let is_due = self.checked.is_none_or(|checked| is_over(checked, CHECK_MILLIS, now));
        let session = match self.session.take() {
            Some(session) if !is_due => return Ok(session),
            Some(session) if session.is_intact()? => session,
            _ => Session::resume(&self.uplink, &self.settings)?,
        };
        self.protection = Some(self.uplink.destination.protection()?);
        self.checked = Some(now);
        Ok(session)
    }

    fn work_in(&mut self, session: &mut Session) -> Result<Duration, BackupError> {
        let now = self.source.now();
        self.groups = self.source.groups();
        session.release(&*self.source, &self.groups);
        let newest = session.saved.chains.last();
        let is_requested = self.full.is_some() && newest.is_none_or(|chain| chain.is_complete);
        if is_requested || schedule::is_chain_due(newest, &self.settings, now) {
            session.saved.last_full = self.full.or(session.saved.last_full);
            session.begin_chain(&self.settings, now)?;
            // So the first manifest precedes all packs, and refers to none.
            self.rounds.hurry();
        }
        self.full = None;
        let wait = self.rounds.wait(self.settings.interval, now);
        if wait.is_zero() || self.has_much_log() {
            self.rounds.begin(now);
            self.logged_bytes = self.source.logged_bytes();
            let round = session.round(&*self.source, &self.settings, now)?;
            if round.error.is_some() {
                self.rounds.retry(self.retry_pause(), self.source.now());
            }
            self.note(round.error);
            if round.is_behind {
                self.rounds.hurry();
                return Ok(Duration::ZERO);
            }
        }
        // Also after a round: if rounds take longer than their interval, snapshots still advance.
        let is_busy = self.snapshot_step(session)? || self.read_back_step(session)?;
        Ok(if is_busy { Duration::ZERO } else { self.rounds.wait(self.settings.interval, self.source.now()) })
    }

    /// Begins or continues a snapshot; false if none is due.
    fn snapshot_step(&mut self, session: &mut Session) -> Result<bool, BackupError> {
        let source = &*self.source;
        let Some(newest) = session.saved.chains.last() else { return Ok(false) };
        let due = schedule::due_snapshots(newest, &source.groups(), &self.settings, source.now());
        if !session.begin_snapshot(source, &due) {
            if !session.postponed.is_empty() {
                // A group that starts is readable within seconds.
                self.rounds.soon(self.retry_pause(), source.now());
            }
            return Ok(false);
        }
        session.continue_snapshot(source)?.into_iter().for_each(|from| self.rounds.want(from));
        Ok(true)
    }

    /// Reads a pack of the newest chain again; false if none is due.
    fn read_back_step(&mut self, session: &mut Session) -> Result<bool, BackupError> {
        let Some(chain) = session.saved.chains.last_mut() else { return Ok(false) };
        let now = self.source.now();
        if self.read_error.as_ref().is_some_and(|(failed, _)| !is_over(*failed, CHECK_MILLIS, now)) {
            return Ok(false);
        }
        self.read_error = None;
        match read_back::step(&self.uplink, chain, now) {
            Ok(has_read) => return Ok(has_read),
            Err(error) if error.is_in_object() => {
                tracing::error!(%error, "backup damaged, beginning a new chain; check the destination");
                chain.is_damaged = true;
                session.saved.damage = Some(error.to_string());
            }
            Err(error @ BackupError::Destination(_)) => {
                tracing::warn!(%error, "backup not read back, retrying in an hour");
                self.read_error = Some((now, error));
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Notes the result of a round; logs only a change.
    fn note(&mut self, error: Option<BackupError>) {
        match (&self.error, &error) {
            (None, Some(error)) => tracing::warn!(%error, "backup failed, retrying"),
            (Some(_), None) => tracing::info!("backup continues"),
            _ => {}
        }
        self.error = error;
    }

    fn publish(&self, saved: &Saved) {
        let groups = self.source.groups();
        let now = self.source.now();
        let newest = saved.chains.last();
        // The manifest with the newest times may not have arrived.
        let confirmed = saved.unsent.as_ref().map(|_| self.uplink.control.status().groups);
        let coverage = |&group: &GroupId| {
            let (from, until) = match &confirmed {
                Some(confirmed) => {
                    let known = confirmed.iter().find(|known| known.group == group);
                    known.map_or((None, None), |known| (known.from, known.until))
                }
                None => (
                    saved.chains.iter().filter_map(|chain| chain.since(group)).min(),
                    saved.chains.iter().filter_map(|chain| chain.until(group)).max(),
                ),
            };
            // A later time is from before the clock was set back, and says nothing about the mail since.
            Coverage { group, from, until: until.filter(|until| *until <= now) }
        };
        let covered: Vec<Coverage> = groups.iter().map(coverage).collect();
        let waiting = groups.iter().filter(|group| newest.is_none_or(|chain| !chain.covers(**group))).count();
        let read_error = self.read_error.as_ref().map(|(_, error)| format!("{NOT_READ_BACK}: {error}"));
        self.uplink.control.publish(Status {
            restorable_until: covered.iter().map(|group| group.until).min().flatten(),
            groups: covered,
            chain_started: saved.chains.first().map(|chain| chain.started),
            is_full_pending: self.full.is_some() || newest.is_none_or(|chain| !chain.is_complete),
            is_chain_overdue: saved
                .chains
                .first()
                .is_some_and(|chain| schedule::is_overdue(chain, &self.settings, now)),
            groups_waiting: u32::try_from(waiting).unwrap_or(u32::MAX),
            stored_bytes: saved.chains.iter().map(|chain| chain.stored_bytes).sum(),
            lost_blobs: newest.map_or(0, |chain| chain.lost_blobs.values().sum()),
            damage: saved.damage.clone(),
            error: self.error.as_ref().map(BackupError::to_string).or(read_error),
            protection: self.protection.clone(),
            is_paused: self.is_paused,
        });
    }
}
