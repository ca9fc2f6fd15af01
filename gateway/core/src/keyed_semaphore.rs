//! Limits the number of concurrent operations for each account, mailbox or other key; further ones wait.

use std::{collections::HashMap, hash::Hash, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// When this many keys are known, idle ones are removed.
const KEYS_KEPT: usize = 1000;

/// One semaphore for each key.
pub struct KeyedSemaphore<K> {
    permits: usize,
    keys: Mutex<HashMap<K, Arc<Semaphore>>>,
}

impl<K: Eq + Hash> KeyedSemaphore<K> {
    /// Each key has this many permits.
    #[must_use]
    pub fn new(permits: usize) -> Self {
        Self { permits, keys: Mutex::default() }
    }

    /// Waits for a permit. It is never `None`, because the semaphore is not closed.
    pub async fn acquire(&self, key: K) -> Option<OwnedSemaphorePermit> {
        let own = {
            let mut keys = self.keys.lock();
            if keys.len() >= KEYS_KEPT {
                // Permits and waiting tasks hold a reference to the semaphore.
                keys.retain(|_, permits| Arc::strong_count(permits) > 1);
            }
            keys.entry(key).or_insert_with(|| Arc::new(Semaphore::new(self.permits))).clone()
        };
        own.acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::AccountId;

    use super::*;

    #[tokio::test]
    async fn account_waits_only_for_its_own_permits() {
        let permits = KeyedSemaphore::new(2);
        let (ann, bob) = (AccountId::new(1), AccountId::new(2));
        let first = permits.acquire(ann).await;
        let _second = permits.acquire(ann).await;
        let mut third = Box::pin(permits.acquire(ann));
        tokio::select! {
            biased;
            _ = &mut third => panic!("a third permit was granted"),
            () = std::future::ready(()) => {}
        }
        assert!(permits.acquire(bob).await.is_some());
        drop(first);
        assert!(third.await.is_some());
    }
}
