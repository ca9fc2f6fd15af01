//! Computes argon2id hashes: outside the async runtime, at most one per core, and once for identical concurrent
//! requests.
//!
//! Each computation needs 19 MiB, so the limit per core also limits memory. A login that is not processed within ten
//! seconds gets a temporary failure, since clients give up after that time and try again, which would add load.
//!
//! Clients take turns: each address can have at most as many computations in the queue as there are cores. So a client
//! that guesses passwords on hundreds of connections uses all cores only while no other client needs them, and delays
//! others by one computation.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use argon2::{Argon2, PasswordHash, PasswordVerifier};
use parking_lot::Mutex;
use securanet_model::StoreError;
use tokio::{
    sync::{AcquireError, OnceCell, OwnedSemaphorePermit, Semaphore},
    time::Instant,
};
use zeroize::Zeroizing;

use super::{LoginError, credential_cache::Tag, password};
use crate::{metric, store::origin::network_of};

const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits for imported verifiers, which may be more expensive than generated ones.
const MEMORY_KIB_MAX: u32 = 256 * 1024;
const PASSES_MAX: u32 = 16;

/// The hasher of the process.
pub(crate) struct Hasher {
    cores: Arc<Semaphore>,
    cores_count: usize,
    /// Queue slots per client. Only clients with requests have an entry.
    queue_slots: Mutex<HashMap<IpAddr, Weak<Semaphore>>>,
    unmatchable: String,
    under_way: Mutex<HashMap<Tag, Arc<OnceCell<bool>>>>,
    #[cfg(test)]
    runs: std::sync::atomic::AtomicUsize,
}

/// Permission for one computation.
struct Core {
    _core: OwnedSemaphorePermit,
    _queue_slot: Option<OwnedSemaphorePermit>,
}

/// A request's share in a computation; the last one removes it from the map.
struct Share<'a> {
    hasher: &'a Hasher,
    tag: Tag,
    cell: Arc<OnceCell<bool>>,
}

impl Hasher {
    pub(crate) fn new() -> Result<Self, password::PasswordError> {
        let cores_count = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(Self {
            cores: Arc::new(Semaphore::new(cores_count)),
            cores_count,
            queue_slots: Mutex::default(),
            unmatchable: password::unmatchable()?,
            under_way: Mutex::default(),
            #[cfg(test)]
            runs: std::sync::atomic::AtomicUsize::new(0),
        })
    }

    /// Whether a password matches a PHC string. Without one the result is `false`, after the same time. `tag`
    /// identifies account, version and password. `client` is `None` for addresses that are shared by many users.
    pub(crate) async fn matches_password(
        &self,
        client: Option<IpAddr>,
        tag: Tag,
        phc: Option<&str>,
        password: &str,
    ) -> Result<bool, LoginError> {
        let share = self.share(tag);
        let phc = phc.unwrap_or(&self.unmatchable);
        // If the computing request is cancelled, the next waiting one takes over.
        share.cell.get_or_try_init(|| self.compute(client, phc.to_owned(), password.to_owned())).await.copied()
    }

    /// A PHC string that no password matches.
    pub(super) fn unmatchable(&self) -> &str {
        &self.unmatchable
    }

    fn share(&self, tag: Tag) -> Share<'_> {
        let cell = self.under_way.lock().entry(tag).or_default().clone();
        Share { hasher: self, tag, cell }
    }

    /// The queue slots of a client.
    fn queue_slots(&self, client: IpAddr) -> Arc<Semaphore> {
        let client = network_of(client);
        let mut queue_slots = self.queue_slots.lock();
        if let Some(known) = queue_slots.get(&client).and_then(Weak::upgrade) {
            return known;
        }
        queue_slots.retain(|_, known| known.strong_count() > 0);
        let new = Arc::new(Semaphore::new(self.cores_count));
        queue_slots.insert(client, Arc::downgrade(&new));
        new
    }

    /// Waits for a core: first for the client's queue slot, then in the common queue.
    async fn core(&self, client: Option<IpAddr>) -> Result<Core, AcquireError> {
        let queue_slot = match client {
            Some(client) => Some(self.queue_slots(client).acquire_owned().await?),
            None => None,
        };
        Ok(Core { _core: self.cores.clone().acquire_owned().await?, _queue_slot: queue_slot })
    }

    async fn compute(&self, client: Option<IpAddr>, phc: String, password: String) -> Result<bool, LoginError> {
        let password = Zeroizing::new(password);
        self.on_a_core(client, move || verify(&phc, &password)).await
    }

    /// A new PHC string for a text.
    pub(crate) async fn hash(&self, client: Option<IpAddr>, text: Zeroizing<String>) -> Result<String, LoginError> {
        let hash = move || password::hash(&text, &password::random::<{ password::SALT_BYTES }>()?);
        self.on_a_core(client, move || hash().map_err(|error| StoreError::Internal(error.to_string()))).await
    }

    async fn on_a_core<T: Send + 'static>(
        &self,
        client: Option<IpAddr>,
        computation: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, LoginError> {
        let permit = tokio::time::timeout(QUEUE_TIMEOUT, self.core(client))
            .await
            .map_err(|_| StoreError::Busy)?
            .map_err(|_| StoreError::Draining)?;
        #[cfg(test)]
        self.runs.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        let computed = tokio::task::spawn_blocking(move || {
            let began = Instant::now();
            let result = computation();
            metric::login_hashed(began.elapsed());
            // Held until the computation ends, even if its request was cancelled.
            drop(permit);
            result
        });
        Ok(computed.await.map_err(|error| StoreError::Internal(format!("argon2id: {error}")))??)
    }

    #[cfg(test)]
    pub(crate) fn runs(&self) -> usize {
        self.runs.load(std::sync::atomic::Ordering::SeqCst)
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut under_way = self.hasher.under_way.lock();
        // The map and this share hold the only references: there is no other request.
        if Arc::strong_count(&self.cell) == 2 {
            under_way.remove(&self.tag);
        }
    }
}

fn verify(phc: &str, password: &str) -> Result<bool, StoreError> {
    let damaged =
        |what: &str| StoreError::Damaged(format!("a password verifier in the directory {what}: set a new password"));
    let hash = PasswordHash::new(phc).map_err(|_| damaged("is not a PHC string"))?;
    let params = argon2::Params::try_from(&hash).map_err(|_| damaged("has no argon2 parameters"))?;
    if params.m_cost() > MEMORY_KIB_MAX || params.t_cost() > PASSES_MAX {
        return Err(damaged("is too expensive to check"));
    }
    Ok(Argon2::default().verify_password(password.as_bytes(), &hash).is_ok())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn client_with_many_attempts_delays_others_by_one_computation() {
        let hasher = Hasher::new().unwrap();
        let [many, other] = [1, 2].map(|last| Some(IpAddr::from([192, 0, 2, last])));
        let mut computing: Vec<_> =
            (0..hasher.cores_count).map(|_| hasher.core(many).now_or_never().expect("a free core").unwrap()).collect();
        let mut waiting: Vec<_> = (0..500).map(|_| Box::pin(hasher.core(many))).collect();
        assert!(waiting.iter_mut().all(|core| core.now_or_never().is_none()));
        let mut next = Box::pin(hasher.core(other));
        assert!((&mut next).now_or_never().is_none(), "all cores are in use");
        computing.pop();
        assert!((&mut next).now_or_never().is_some(), "it is next, before the 500 earlier ones");
    }
}
