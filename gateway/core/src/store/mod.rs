//! The trait through which gateways read and change all data.
//!
//! It has two implementations: in-process on a node that is a store itself, and [`crate::store::remote`] over the network.

pub mod client;
pub mod deleted;
pub mod message_list;
pub mod origin;
pub mod remote;
pub(crate) mod session_index;
pub mod steps;
#[cfg(test)]
pub(crate) mod test_shards;
// As a dependency, `securanet-test-store` would implement the trait of a second copy of this crate.
#[cfg(test)]
#[path = "../../../../tests/store/src/store/mod.rs"]
#[allow(dead_code, unreachable_pub, unused_imports, reason = "other crates use the rest")]
pub(crate) mod test_store;

use std::{future::Future, ops::Range, pin::Pin, sync::Arc};

use bytes::Bytes;
use securanet_model::{
    Answer, EmailId, Execute, Freshness, GroupId, Query, Reply, StoreError, TenantId,
    account::AccountRef,
    content::{HeaderChange, Ingested},
    level::{Level, Levels},
    request::Topic,
};
use tokio::sync::watch;

use crate::store::origin::Origin;

/// A boxed future, which makes the trait object-safe.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Replies to the commands of one request, in order, and the applied index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Executed {
    /// One reply per command.
    pub replies: Vec<Reply>,
    /// The index at which the commands were applied.
    pub index: u64,
}

/// The answer to a query, and the applied index of the replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answered {
    /// The answer.
    pub answer: Answer,
    /// The replica had applied at least this index.
    pub index: u64,
}

/// A local or remote store.
pub trait Store: Send + Sync + 'static {
    /// Commits a request. After `Ok`, the change is durable on a majority (promise P1). After
    /// [`StoreError::Unavailable`], the caller may send the same request again until its deadline.
    fn execute(&self, request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>>;

    /// Answers from any replica that satisfies `freshness`.
    fn query(&self, group: GroupId, query: Query, freshness: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>>;

    /// Notifies about each change of the topic, possibly without a change, and never misses the last one. The value
    /// only increases and has no other meaning.
    fn watch(&self, topic: Topic) -> watch::Receiver<u64>;

    /// Like [`Store::watch`], for a topic whose changes are in this group: only stores that have it are subscribed to.
    fn watch_in(&self, _group: GroupId, topic: Topic) -> watch::Receiver<u64> {
        self.watch(topic)
    }

    /// Begins to store a message. `trace` (the Received field, with its CRLF) precedes the data; `size_hint_bytes` is
    /// the size that the client announced. Waits for free memory for a limited time ([`StoreError::Busy`]), and refuses
    /// on a full disk ([`StoreError::DiskFull`]).
    fn put(
        &self,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>>;

    /// Like [`Store::put`], for a message from a client. Each client has a share of the memory for messages in transit.
    /// If it is used up, this waits for the client's other messages, and does not delay those of other clients.
    fn put_for(
        &self,
        _origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.put(tenant, trace, size_hint_bytes)
    }

    /// Like [`Store::put_for`], for a client that waits for each round trip. The wait for memory and its refusal may be
    /// deferred to a write or to the end of the message.
    fn put_deferred(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.put_for(origin, tenant, trace, size_hint_bytes)
    }

    /// Begins to store a message for a request to this group: at a store that has the group if possible, and on disk only
    /// at a site that its placement allows ([`StoreError::Unavailable`] if none is reachable). `origin` is that of
    /// [`Store::put_for`]; `is_deferred` selects [`Store::put_deferred`].
    #[allow(clippy::too_many_arguments, reason = "it combines the three other ways to put")]
    fn put_in(
        &self,
        _group: GroupId,
        origin: Option<&Origin>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
        is_deferred: bool,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        match origin {
            None => self.put(tenant, trace, size_hint_bytes),
            Some(origin) if is_deferred => self.put_deferred(origin, tenant, trace, size_hint_bytes),
            Some(origin) => self.put_for(origin, tenant, trace, size_hint_bytes),
        }
    }

    /// Opens a message for reading. It stays readable even if it is expunged.
    fn open(
        &self,
        group: GroupId,
        account: AccountRef,
        email: EmailId,
    ) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>>;

    /// Opens the message of an item of the group's outbound queue that has not ended.
    fn open_outbound(&self, group: GroupId, item: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>>;

    /// This store without the forwarding of content and watches to other stores; none if it forwards neither.
    fn without_forwarding(&self) -> Option<Arc<dyn Store>> {
        None
    }

    /// Whether new mail is accepted at the moment; the reason if not (full disk, draining).
    fn accepting(&self) -> Result<(), StoreError>;

    /// The feature levels of all groups as far as known here; from memory.
    fn levels(&self) -> Arc<Levels> {
        Arc::default()
    }

    /// False until a store has reported the levels, so that the first level is only an assumption.
    fn knows_levels(&self) -> bool {
        true
    }

    /// The feature level of a group: features of this level may be used. It never decreases, and may have increased
    /// some seconds ago.
    fn level(&self, group: GroupId) -> Level {
        self.levels().of(group)
    }
}

/// A message that is being stored. Dropping it discards the message.
pub trait ContentSink: Send {
    /// Adds data; [`StoreError::TooLarge`] if the message exceeds the limit.
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Ends the message: splits it, makes its blobs durable, and returns the data for the commands.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Ingested, StoreError>>;

    /// Like [`Self::finish`], after changes to the header. A duplicate is recognised by the message without them.
    fn finish_with(self: Box<Self>, changes: Vec<HeaderChange>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        if changes.is_empty() {
            return self.finish();
        }
        Box::pin(async { Err(StoreError::Internal("this store cannot change headers".to_owned())) })
    }
}

/// A message that is open for reading: the recipient's prefix, then the message.
pub trait Content: Send + Sync {
    /// Total size, with the prefix.
    fn size_bytes(&self) -> u64;

    /// Reads a range, truncated at the end of the message. Returns at most 1 MiB per call, from the beginning of the
    /// range.
    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>>;
}
