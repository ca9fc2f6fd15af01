//! The exclusive lock of a maildrop (RFC 1939 3), as a lease that only an active session renews.
//!
//! The lock is a row in the account's shard that expires after two minutes. A session renews it when less than half of
//! that time is left: before it executes a command, and between the pieces of a message that it sends. So
//! - after a gateway crash, the maildrop stays locked for two minutes at most;
//! - the same is true if a client disappears without closing the connection: it sends no commands, so the lease is not
//!   renewed. If the client was only slow, its next command acquires the lock again, unless another session has it:
//!   then the session ends without deleting anything.
//!
//! The expiry is measured with the local monotonic clock, starting before the request was sent, minus one second. So
//! the gateway never considers a lease valid that has expired in the shard.

use std::time::Duration;

use securanet_gateway::{
    clock,
    model::{
        RequestId, StoreError,
        account::{AccountCommand, AccountRefusal, AccountReply},
    },
    store::client::{AccountLocation, StoreClient, request_id},
};
use tokio::time::Instant;

const LEASE: Duration = Duration::from_secs(120);
const RENEW_BELOW: Duration = Duration::from_secs(60);
const SAFETY: Duration = Duration::from_secs(1);

/// Why this session does not have the lock.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaseError {
    #[error("locked by another session")]
    InUse,
    #[error("refused by the account: {0}")]
    Refused(AccountRefusal),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The lock of a session on its maildrop.
pub(crate) struct Lease {
    client: StoreClient,
    place: AccountLocation,
    session: RequestId,
    until: Instant,
}

impl Lease {
    /// Acquires the lock.
    pub(crate) async fn acquire(client: StoreClient, place: AccountLocation) -> Result<Self, LeaseError> {
        let mut lease = Self { client, place, session: request_id(), until: Instant::now() };
        lease.renew().await?;
        Ok(lease)
    }

    /// Renews the lock if it expires soon.
    pub(crate) async fn renew_if_needed(&mut self) -> Result<(), LeaseError> {
        let left = self.until.saturating_duration_since(Instant::now());
        if left > RENEW_BELOW {
            return Ok(());
        }
        match self.renew().await {
            // The lease is still valid; the next command tries again.
            Err(LeaseError::Store(_)) if self.until > Instant::now() => Ok(()),
            outcome => outcome,
        }
    }

    /// The command that releases the lock.
    pub(crate) const fn unlock(&self) -> AccountCommand {
        AccountCommand::UnlockMaildrop { session: self.session }
    }

    /// Releases the lock. If that fails, the lease expires.
    pub(crate) async fn release(self) {
        if let Err(error) = self.client.account(self.place, self.unlock()).await {
            tracing::debug!(%error, "maildrop lock not released, lease will expire");
        }
    }

    async fn renew(&mut self) -> Result<(), LeaseError> {
        let requested = Instant::now();
        let until = clock::now().plus_millis(u64::try_from(LEASE.as_millis()).unwrap_or(u64::MAX));
        let command = AccountCommand::LockMaildrop { session: self.session, until };
        match self.client.account(self.place, command).await? {
            AccountReply::Done => {
                self.until = requested + LEASE - SAFETY;
                Ok(())
            }
            AccountReply::Refused(AccountRefusal::Locked) => Err(LeaseError::InUse),
            AccountReply::Refused(why) => Err(LeaseError::Refused(why)),
            other => Err(StoreError::Internal(format!("unexpected reply to LockMaildrop: {other:?}")).into()),
        }
    }
}
