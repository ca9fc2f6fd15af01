//! Lets a blob cross the link to a site once, although the site's stores have different shards.
//!
//! A hash of blob and name selects one store of the site as the coordinator. It stores no content: it only names the
//! first store that claimed the blob, which needs it for a shard of its own. That store fetches the blob, and the others
//! get it from there. When a coordinator or a fetcher fails, a blob may cross twice: nothing else depends on them.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use securanet_model::BlobId;
use securanet_wire::replication::HOLDERS_MAX;
use tokio::time::{Instant, timeout};

use super::{Distance, FetchError, Fetched, Gate, Source, Urgency, sources::weight};

/// How long a claim counts. After a fetch that took longer, the fetcher is found among the stores of the site.
const CLAIM_AGE_MAX: Duration = Duration::from_secs(600);
/// Claims that a coordinator remembers; the oldest is dropped first.
const CLAIMS_MAX: usize = 16_384;
/// A coordinator is in the same site, and replies from memory.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

/// The fetchers of the blobs that this store coordinates.
#[derive(Default)]
pub(super) struct Claims {
    fetchers: HashMap<BlobId, String>,
    order: VecDeque<(Instant, BlobId)>,
}

impl Claims {
    fn claim(&mut self, blob: BlobId, node: &str, now: Instant) -> String {
        while let Some(&(since, oldest)) = self.order.front()
            && (self.order.len() >= CLAIMS_MAX || now.duration_since(since) > CLAIM_AGE_MAX)
        {
            self.order.pop_front();
            self.fetchers.remove(&oldest);
        }
        let first = || {
            self.order.push_back((now, blob));
            node.to_owned()
        };
        self.fetchers.entry(blob).or_insert_with(first).clone()
    }
}

impl Gate {
    /// Sets the stores of the cluster; none while each store has each shard.
    pub(crate) fn set_stores(&self, mut stores: Vec<String>) {
        stores.retain(|node| node != self.network.node());
        *self.stores.lock() = Arc::new(stores);
    }

    /// Whether stores may have different shards.
    pub(super) fn is_placed(&self) -> bool {
        !self.stores.lock().is_empty()
    }

    /// The stores that are not among these sources, near ones first.
    pub(crate) fn other_stores(&self, sources: &[Source]) -> Vec<Source> {
        let stores = self.stores.lock().clone();
        let others = stores.iter().filter(|node| sources.iter().all(|source| source.node != **node));
        let mut others: Vec<Source> = others.cloned().map(Source::plain).collect();
        others.sort_by_key(|source| self.distance(&source.node) != Distance::Near);
        others
    }

    /// The store that fetches a blob for the site: this claimant, unless another one was first.
    pub(crate) fn claim(&self, blob: BlobId, node: &str) -> String {
        self.claims.lock().claim(blob, node, Instant::now())
    }

    /// Fetches a blob from the first source that has an intact copy, but from another site only if no store of this one
    /// has it or is fetching it.
    pub(crate) async fn fetch(self: &Arc<Self>, sources: &[Source], blob: BlobId, urgency: Urgency) -> Fetched {
        if !self.is_placed() {
            return self.fetch_in_order(sources, blob, urgency).await;
        }
        Box::pin(self.fetch_for_site(sources, blob, urgency)).await
    }

    async fn fetch_for_site(self: &Arc<Self>, sources: &[Source], blob: BlobId, urgency: Urgency) -> Fetched {
        let is_near = |source: &Source| self.distance(&source.node) == Distance::Near;
        // Without the puller of one shard: the coordinator decides for all of them.
        let plain = sources.iter().map(|source| Source::plain(source.node.clone()));
        let (near, rest): (Vec<Source>, Vec<Source>) = plain.partition(is_near);
        let from_near = self.fetch_in_order(&near, blob, urgency).await;
        if from_near.is_ok() || rest.is_empty() {
            return from_near;
        }
        let mut in_site = Vec::new();
        if let Some(node) = self.fetcher(blob).await {
            let holders = rest.iter().take(HOLDERS_MAX).map(|source| source.node.clone()).collect();
            in_site.push(Source { node, holders });
        }
        in_site.extend(self.other_stores(sources).into_iter().filter(is_near));
        // Their failures do not show that the blob exists.
        if self.fetch_in_order(&in_site, blob, urgency).await.is_ok() {
            return Ok(());
        }
        match self.fetch_in_order(&rest, blob, urgency).await {
            Err(error) if error.is_certain() && from_near != Err(FetchError::NotFound) => from_near,
            fetched => fetched,
        }
    }

    /// The other store of this site that fetches a blob; none if this one has to.
    async fn fetcher(&self, blob: BlobId) -> Option<String> {
        let own = self.network.node();
        let stores = self.stores.lock().clone();
        let near = stores.iter().map(String::as_str).filter(|node| self.distance(node) == Distance::Near);
        let coordinator = near.chain([own]).max_by_key(|node| (weight(node, blob), *node))?;
        let fetcher = if coordinator == own {
            self.claim(blob, own)
        } else {
            let claimed = timeout(CLAIM_TIMEOUT, self.network.claim(coordinator, blob)).await;
            let claimed = claimed.unwrap_or_else(|_| Err("no reply in time".to_owned()));
            claimed.map_err(|why| self.note(coordinator, &Err(FetchError::Unreachable(why)))).ok()??
        };
        (fetcher != own && self.distance(&fetcher) == Distance::Near).then_some(fetcher)
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::TenantId;

    use super::*;

    #[test]
    fn first_claim_wins_until_it_is_old_or_displaced() {
        let blob = |number: usize| BlobId { tenant: TenantId::new(u32::try_from(number).unwrap()), hash: [0; 32] };
        let (mut claims, now) = (Claims::default(), Instant::now());
        assert_eq!(claims.claim(blob(0), "a", now), "a");
        assert_eq!(claims.claim(blob(0), "b", now + CLAIM_AGE_MAX), "a");
        let later = now + 2 * CLAIM_AGE_MAX;
        assert_eq!(claims.claim(blob(0), "b", later), "b");
        (1..=CLAIMS_MAX).for_each(|number| drop(claims.claim(blob(number), "c", later)));
        assert_eq!(claims.claim(blob(0), "a", later), "a");
        assert_eq!(claims.fetchers.len(), CLAIMS_MAX);
    }
}
