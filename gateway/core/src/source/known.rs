//! The settings of all sources in a gateway's memory, read again after each change of the directory.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use securanet_model::{
    Freshness, StoreError,
    limits::DIRECTORY_LAG_MILLIS,
    policy::Scope,
    request::Topic,
    source::{OFFER_SCRAM, Source, SourceName},
};
use tokio::sync::{Mutex, watch};

use crate::store::client::StoreClient;

/// Pause before the sources are read again after an error, and while the cluster is being upgraded.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Without a majority a query at the nearest replica fails late; the known settings are used meanwhile.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The sources at one time.
#[derive(Default)]
pub struct Known {
    /// Their settings.
    pub sources: Vec<Source>,
    is_scram_wanted: bool,
    /// The directory's change counter before they were read; `None` if they never were.
    seen: Option<u64>,
}

impl Known {
    /// The source with this name.
    #[must_use]
    pub fn get(&self, name: &SourceName) -> Option<&Source> {
        self.sources.iter().find(|source| source.name == *name)
    }

    /// Whether SCRAM is offered. Sources do not support it, and clients that choose it do not fall back.
    #[must_use]
    pub const fn offers_scram(&self) -> bool {
        self.sources.is_empty() || self.is_scram_wanted
    }

    /// Whether any mail is relayed to Exchange.
    #[must_use]
    pub fn has_exchange(&self) -> bool {
        self.sources.iter().any(|source| source.exchange.route.is_some())
    }
}

/// The cache of one process.
pub struct KnownSources {
    client: StoreClient,
    changes: watch::Receiver<u64>,
    known: ArcSwap<Known>,
    reading: Mutex<()>,
    updates: watch::Sender<()>,
}

impl KnownSources {
    /// An empty cache; [`Self::follow`] keeps it current.
    #[must_use]
    pub fn new(client: StoreClient) -> Arc<Self> {
        let changes = client.store().watch(Topic::Directory);
        Arc::new(Self {
            client,
            changes,
            known: ArcSwap::default(),
            reading: Mutex::new(()),
            updates: watch::Sender::new(()),
        })
    }

    /// The sources as they were read last.
    #[must_use]
    pub fn last(&self) -> Arc<Known> {
        self.known.load_full()
    }

    /// Notifies each time that they were read, which is after each change of the directory.
    #[must_use]
    pub fn updates(&self) -> watch::Receiver<()> {
        self.updates.subscribe()
    }

    /// The sources after the last change of the directory that this gateway has heard of, or the last known ones if the
    /// directory does not respond.
    ///
    /// # Errors
    /// [`StoreError`] if they were never read.
    pub async fn current(&self) -> Result<Arc<Known>, StoreError> {
        if self.is_current() || !self.client.supports_sources() {
            return Ok(self.last());
        }
        let read = tokio::time::timeout(READ_TIMEOUT, self.read()).await;
        match read.unwrap_or_else(|_| Err(StoreError::Unavailable("the directory does not respond".to_owned()))) {
            Err(error) if self.known.load().seen.is_none() => Err(error),
            _ => Ok(self.last()),
        }
    }

    fn is_current(&self) -> bool {
        self.known.load().seen == Some(*self.changes.borrow())
    }

    async fn read(&self) -> Result<(), StoreError> {
        let _reading = self.reading.lock().await;
        if self.is_current() {
            return Ok(());
        }
        let seen = Some(*self.changes.borrow());
        let sources = self.client.sources(Freshness::Within(DIRECTORY_LAG_MILLIS)).await?;
        let is_scram_wanted = !sources.is_empty() && self.client.policy(OFFER_SCRAM, Scope::Cluster).await? == "true";
        self.known.store(Arc::new(Known { sources, is_scram_wanted, seen }));
        self.updates.send_replace(());
        Ok(())
    }

    /// Reads the sources after each change of the directory; never returns.
    pub async fn follow(&self) {
        let mut changes = self.changes.clone();
        loop {
            changes.borrow_and_update();
            drop(self.current().await);
            if !self.is_current() || changes.changed().await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}
