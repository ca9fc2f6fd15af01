//! Limits the number of concurrent searches in message content.
//!
//! A search needs a permit for each message, and permits are granted in the order of the requests. So a search of a
//! hundred gigabytes delays others by a few messages, not by its whole length. The number of concurrent searches per
//! account is limited too. Further ones wait and are not refused, because mail clients show a refused search as an
//! error.

use std::thread::available_parallelism;

use securanet_gateway::{keyed_semaphore::KeyedSemaphore, model::AccountId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Concurrently searched messages per core: some wait for a store while others are matched.
const PERMITS_PER_CORE: usize = 2;

/// Permits for searches in message content.
pub(crate) struct Searches {
    permits: Semaphore,
    accounts: KeyedSemaphore<AccountId>,
}

impl Searches {
    pub(crate) fn new(per_account_max: usize) -> Self {
        let cores = available_parallelism().map_or(1, std::num::NonZero::get);
        Self { permits: Semaphore::new(cores * PERMITS_PER_CORE), accounts: KeyedSemaphore::new(per_account_max) }
    }

    /// Waits for a permit of the account, which the search holds until its end.
    pub(crate) async fn account_permit(&self, account: AccountId) -> Option<OwnedSemaphorePermit> {
        self.accounts.acquire(account).await
    }

    /// Waits for a permit to search one message.
    pub(crate) async fn message_permit(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.acquire().await.ok()
    }
}
