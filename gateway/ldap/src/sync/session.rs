//! The work of the gateway that has the lease: when it looks for changes, reads everything, and runs.

use std::time::Duration;

use securanet_gateway::{
    model::{
        Freshness,
        limits::DIRECTORY_LAG_MILLIS,
        source::{REPORT_LINES_MAX, SourceCommand, SourceState, SyncChange, SyncReport},
    },
    source::SourceFault,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, sleep_until},
};

use super::{
    RETRY_PAUSE_MIN,
    apply::Run,
    cards, changes,
    mirror::{Mirror, Update},
    publication::{self, Wanted},
    store_fault,
};
use crate::{
    Ldap, metric,
    servers::{Reader, Servers},
};

/// Time between looks for changes without a notification: 80 searches in an hour, and a change arrives within a minute.
const POLL_PERIOD: Duration = Duration::from_secs(45);
/// Notifications within this time are handled together.
const NOTIFICATION_DELAY: Duration = Duration::from_millis(500);
/// A full read finds the deletions that the service account may not see.
const FULL_READ_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Pause before a full read after failures and refused runs.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);
/// A run without a change in the source: accounts expire, and retention ends.
const RUN_PERIOD: Duration = Duration::from_secs(900);
/// Length of a line of a stored report.
const LINE_BYTES_MAX: usize = 600;

/// The state of the gateway that synchronises.
pub(super) struct Session<'a> {
    ldap: &'a Ldap,
    servers: &'a Servers,
    mirror: Option<Mirror>,
    /// What the last run had to publish.
    published: Option<Wanted>,
    updates: watch::Receiver<()>,
    next_poll: Instant,
    next_full_read: Instant,
    next_run: Instant,
}

impl<'a> Session<'a> {
    pub(super) fn new(ldap: &'a Ldap, servers: &'a Servers) -> Self {
        let updates = ldap.known.updates();
        let now = Instant::now();
        Self {
            ldap,
            servers,
            mirror: None,
            published: None,
            updates,
            next_poll: now,
            next_full_read: now,
            next_run: now,
        }
    }

    /// Returns when no server responds any more, so that a gateway that reaches one takes over.
    pub(super) async fn run(mut self, reader: Reader) {
        let notified = Notify::new();
        let servers = self.servers;
        tokio::select! {
            () = changes::listen(servers, &notified) => {}
            () = self.work(reader, &notified) => {}
        }
    }

    async fn work(&mut self, mut reader: Reader, notified: &Notify) {
        let mut pause = Duration::ZERO;
        loop {
            self.updates.borrow_and_update();
            let Ok(state) = self.ldap.store.source_state(&self.servers.source.name, Freshness::Now).await else {
                sleep(RETRY_PAUSE_MIN).await;
                continue;
            };
            let Err(fault) = self.step(&state, &mut reader).await else {
                pause = Duration::ZERO;
                self.wait(notified).await;
                continue;
            };
            // The first failure may be a connection that the server has closed.
            if !pause.is_zero() {
                let report = SyncReport {
                    failure: Some(fault.to_string()),
                    changed: 0,
                    changes: Vec::new(),
                    ..state.report.clone()
                };
                drop(self.finish(&state, report).await);
                self.pause_or_await_request(pause, &state).await;
            }
            pause = (pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            let Ok(next) = self.servers.open().await else { return };
            (reader, self.next_poll, self.next_run) = (next, Instant::now(), Instant::now());
        }
    }

    async fn pause_or_await_request(&mut self, pause: Duration, before: &SourceState) {
        let requested = async {
            while self.updates.changed().await.is_ok() {
                let state = self.ldap.store.source_state(&self.servers.source.name, Freshness::Now).await;
                if state.is_ok_and(|state| state.requested > before.requested) {
                    return;
                }
            }
        };
        drop(tokio::time::timeout(pause, requested).await);
    }

    async fn wait(&mut self, notified: &Notify) {
        tokio::select! {
            () = sleep_until(self.next_poll) => {}
            () = notified.notified() => {
                sleep(NOTIFICATION_DELAY).await;
                self.next_poll = Instant::now();
            }
            // A request, or a change here that may have resolved a conflict.
            _ = self.updates.changed() => {
                self.next_run = self.next_run.min(self.next_poll);
                if self.published.is_some() {
                    sleep(NOTIFICATION_DELAY).await;
                }
            }
        }
    }

    async fn step(&mut self, state: &SourceState, reader: &mut Reader) -> Result<(), SourceFault> {
        let now = Instant::now();
        if self.ldap.store.is_paused(Freshness::Within(DIRECTORY_LAG_MILLIS)).await.map_err(store_fault)? {
            // Without a mirror, the end of the pause starts a full run.
            if self.mirror.take().is_some() {
                tracing::info!(source = %self.servers.source.name, "synchronisation paused by the policy cluster.paused");
            }
            self.next_poll = now + POLL_PERIOD;
            return Ok(());
        }
        let is_requested = state.requested > state.completed;
        let wanted = publication::wanted(&self.ldap.books, &self.servers.source).await.map_err(store_fault)?;
        if wanted != self.published {
            (self.published, self.next_poll, self.next_run) = (wanted, now, now);
        }
        let update = match &mut self.mirror {
            Some(_) if is_requested || self.next_full_read <= now => Update::NeedsFullRead,
            Some(mirror) if self.next_poll <= now => mirror.update(self.servers, reader).await?,
            Some(_) => return Ok(()),
            None => Update::NeedsFullRead,
        };
        if update == Update::NeedsFullRead {
            self.mirror = Some(Mirror::read_for_run(self.servers, reader, &self.ldap.store).await?);
            self.next_full_read = now + FULL_READ_PERIOD;
        }
        self.next_poll = Instant::now() + POLL_PERIOD;
        let Some(mirror) = self.mirror.as_ref().filter(|_| update != Update::Unchanged || self.next_run <= now) else {
            return Ok(());
        };
        let store = &self.ldap.store;
        let source = &self.servers.source;
        let run = Run {
            store,
            source,
            mirror,
            by: Some(self.ldap.worker),
            allow_removals: is_requested && state.allow_removals,
        };
        let mut report = run.execute().await.map_err(store_fault)?;
        if report.failure.is_none() {
            cards::update(&self.ldap.books, source, mirror, false, &mut report).await.map_err(store_fault)?;
        }
        if let Some(wanted) = self.published.as_ref().filter(|_| report.failure.is_none()) {
            publication::run(self.servers, reader, mirror, wanted, run.allow_removals, &mut report).await?;
        }
        if report.failure.is_some() {
            self.next_full_read = self.next_full_read.min(now + RETRY_PAUSE_MAX);
        }
        self.next_run = now + RUN_PERIOD;
        self.finish(state, report).await
    }

    /// Logs and stores the result of a run, unless it says nothing new.
    async fn finish(&self, state: &SourceState, mut report: SyncReport) -> Result<(), SourceFault> {
        let source = &self.servers.source.name;
        let before = &state.report;
        metric::synchronised(source, report.failure.is_some(), report.conflicts.len());
        [&mut report.changes, &mut report.conflicts, &mut report.notes].into_iter().for_each(shorten);
        if let Some(failure) = report.failure.as_ref().filter(|_| report.failure != before.failure) {
            tracing::error!(%source, "synchronisation failed: {failure}");
        }
        for conflict in report.conflicts.iter().filter(|conflict| !before.conflicts.contains(conflict)) {
            tracing::warn!(%source, "entry skipped: {conflict}");
        }
        if report.changed > 0 {
            tracing::info!(%source, changes = report.changed, "source synchronised");
        }
        let is_known = report == SyncReport { changed: 0, changes: Vec::new(), ..before.clone() };
        if is_known && state.requested == state.completed {
            return Ok(());
        }
        let finish = SourceCommand::Sync(
            source.clone(),
            self.ldap.worker,
            Box::new(SyncChange::Finish(state.requested, report)),
        );
        self.ldap.store.directory(finish.into()).await.map(drop).map_err(store_fault)
    }
}

fn shorten(lines: &mut Vec<String>) {
    if lines.len() > REPORT_LINES_MAX {
        let more = lines.len() - (REPORT_LINES_MAX - 1);
        lines.truncate(REPORT_LINES_MAX - 1);
        lines.push(format!("and {more} more; `securanet source sync --dry-run` lists all that remain"));
    }
    lines.iter_mut().for_each(|line| line.truncate(line.floor_char_boundary(LINE_BYTES_MAX)));
}
