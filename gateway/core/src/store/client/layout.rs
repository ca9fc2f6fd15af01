//! Reads the layout of the cluster, and caches it until the directory changes.

use std::sync::Arc;

use parking_lot::Mutex;
use securanet_model::{Freshness, GroupId, StoreError, level::Level, placement::Layout, queries, request::Topic};
use tokio::sync::watch;

use super::{StoreClient, unexpected};

/// The layout that a client and its clones have read last.
#[derive(Default)]
pub(super) struct LayoutCache(Mutex<Option<Cached>>);

struct Cached {
    layout: Arc<Layout>,
    /// Subscribed before the layout was read.
    changes: watch::Receiver<u64>,
    has_placements: bool,
}

impl StoreClient {
    /// The placements and shards, from the nearest replica; cached until the directory changes. It may lack a shard that
    /// was added a moment ago: see [`Self::current_layout`].
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn layout(&self) -> Result<Arc<Layout>, StoreError> {
        if let Some(layout) = self.cached_layout() {
            return Ok(layout);
        }
        match self.read_layout(Freshness::Within(securanet_model::limits::DIRECTORY_LAG_MILLIS)).await {
            // Mail is accepted while the directory group has no majority.
            Err(StoreError::Unavailable(_)) => self.read_layout(Freshness::Any).await,
            read => read,
        }
    }

    /// Like [`Self::layout`], with strong consistency.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn current_layout(&self) -> Result<Arc<Layout>, StoreError> {
        self.read_layout(Freshness::Now).await
    }

    fn has_placements(&self) -> bool {
        self.store.level(GroupId::DIRECTORY) >= Level::PLACEMENTS
    }

    fn cached_layout(&self) -> Option<Arc<Layout>> {
        let has_placements = self.has_placements();
        let cache = self.layout.0.lock();
        let cached = cache.as_ref()?;
        let is_valid = cached.has_placements == has_placements && matches!(cached.changes.has_changed(), Ok(false));
        is_valid.then(|| cached.layout.clone())
    }

    async fn read_layout(&self, as_of: Freshness) -> Result<Arc<Layout>, StoreError> {
        let changes = self.store.watch(Topic::Directory);
        let cluster = if self.has_placements() { None } else { Some(self.read_cluster_as(as_of).await?) };
        // Checked again: a gateway knows the level only once a store has responded.
        let has_placements = self.has_placements();
        let layout = match cluster {
            Some(cluster) if !has_placements => Arc::new(Layout::initial(cluster.shards)),
            _ => {
                let known = self.layout.0.lock().as_ref().map(|cached| cached.layout.clone());
                let read = self.read_as(queries::layout(known.as_ref().map(|layout| layout.version)), as_of).await?;
                read.map(Arc::new).or(known).ok_or_else(|| unexpected("no layout"))?
            }
        };
        *self.layout.0.lock() = Some(Cached { layout: layout.clone(), changes, has_placements });
        Ok(layout)
    }
}
