//! Starts the writer as soon as its key and credentials can be read, and again when their files change.
//!
//! It has a thread of its own, because these files, the ledger and the end of a writer may all block.

use std::{
    fs,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::Duration,
};

use parking_lot::Mutex;
use securanet_backup::writer::{Control, Running, Settings, Writer};
use tokio::sync::oneshot;

use super::{ledger::LedgerFolder, source::Replicas};
use crate::config::backup::Backup;

/// A check reads at most three small files.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What other threads know of the writer.
#[derive(Clone, Default)]
pub(super) struct Supervised {
    /// The writer that was started last.
    pub(super) control: Option<Arc<Control>>,
    /// Whether it runs.
    pub(super) is_running: bool,
    /// Why no writer starts with the present files. One that has read earlier files continues.
    pub(super) obstacle: Option<String>,
}

/// Owns the writer.
pub(super) struct Supervisor {
    pub(super) config: Backup,
    pub(super) settings: Settings,
    pub(super) replicas: Replicas,
    pub(super) ledger: LedgerFolder,
    pub(super) shared: Arc<Mutex<Supervised>>,
    /// The writer, and the hash of the files with which it has started.
    pub(super) running: Option<(Running, blake3::Hash)>,
}

impl Supervisor {
    /// Runs until the store stops. Each of `requests` causes a check at once, and is dropped after it.
    pub(super) fn run(mut self, requests: &Receiver<oneshot::Sender<()>>) {
        self.check();
        loop {
            let request = requests.recv_timeout(CHECK_INTERVAL);
            let is_stopping = *self.replicas.stopping.borrow();
            if is_stopping || matches!(request, Err(RecvTimeoutError::Disconnected)) {
                self.stop();
                return;
            }
            self.check();
        }
    }

    fn check(&mut self) {
        if self.running.is_some() && self.has_failed() {
            self.stop();
        }
        let secrets = self.hash_of_secrets();
        let is_current = self.running.as_ref().is_some_and(|(_, used)| *used == secrets);
        let obstacle = if is_current { None } else { self.start(secrets).err().map(|error| format!("{error:#}")) };
        let mut shared = self.shared.lock();
        if let Some(error) = obstacle.as_ref().filter(|_| obstacle != shared.obstacle) {
            tracing::error!(%error, "backup not started, retrying; correct the cause");
        }
        shared.obstacle = obstacle;
    }

    /// Whether the writer's thread has panicked, or its ledger is damaged.
    fn has_failed(&mut self) -> bool {
        let error = self.shared.lock().control.as_ref().and_then(|control| control.status().error);
        error.is_some_and(|error| self.ledger.note_error(&error)) || !self.ledger.is_in_use()
    }

    fn hash_of_secrets(&self) -> blake3::Hash {
        let mut all = blake3::Hasher::new();
        for file in self.config.files() {
            let content = fs::read(file).unwrap_or_else(|error| error.to_string().into_bytes());
            all.update(blake3::hash(&content).as_bytes());
        }
        all.finalize()
    }

    /// Replaces the running writer, unless the files are unusable.
    fn start(&mut self, secrets: blake3::Hash) -> anyhow::Result<()> {
        let key = self.config.key()?;
        let destination = self.config.destination()?;
        let location = destination.location();
        self.stop();
        let ledger = self.ledger.open()?;
        let writer = Writer::new(self.settings.clone(), Box::new(self.replicas.clone()), destination, key, ledger);
        let writer = writer.inspect_err(|error| {
            self.ledger.note_error(&error.to_string());
        })?;
        let control = writer.control().clone();
        self.running = Some((Running::start(writer)?, secrets));
        *self.shared.lock() = Supervised { control: Some(control), is_running: true, obstacle: None };
        tracing::info!(%location, "backup started");
        Ok(())
    }

    fn stop(&mut self) {
        self.shared.lock().is_running = false;
        if let Some((running, _)) = self.running.take() {
            running.stop();
        }
    }
}
