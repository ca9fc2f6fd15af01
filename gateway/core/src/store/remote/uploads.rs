//! Chooses the store for a new message, and sends a small message to another site in one round trip.
//!
//! A store confirms that it has reserved memory before it reads a message. Between sites, that round trip is saved: the
//! gateway buffers the first frame, as it does anyway, and if the message ends within it, sends all steps at once. The
//! store still reads them only after it has reserved memory, and other stores are tried as for any message.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::BytesMut;
use futures::{StreamExt, stream::FuturesUnordered};
use securanet_model::{
    GroupId, StoreError,
    content::{HeaderChange, Ingested},
};
use securanet_wire::content::PutStep;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, timeout},
};

use super::{
    node::{StoreNode, is_store_specific},
    routing::Stores,
    sink::{FRAME_BYTES, RemoteSink},
    transfers::{Transfer, Transfers},
};
use crate::store::{BoxFuture, ContentSink};

/// How long a message waits for a store that accepts it: enough to restart a single store.
const PUT_PATIENCE: Duration = Duration::from_secs(10);
/// A store with free memory responds at once. After this time the next one is tried in parallel.
const PUT_TRY: Duration = Duration::from_secs(1);
/// Pause between two attempts of [`Uploads::begin`].
const PUT_PAUSE: Duration = Duration::from_millis(200);
/// Messages for which no store has reserved memory yet; further ones wait for the store first. Their content, 2 MiB at
/// most, may wait in the HTTP/2 window of a connection, and must leave most of it to other messages.
const DEFERRED_MAX: usize = 32;

/// The messages that this gateway sends to stores.
#[derive(Clone)]
pub(crate) struct Uploads {
    stores: Arc<Stores>,
    transfers: Transfers,
    deferred: Arc<Semaphore>,
    /// The group that the messages are for, if the caller has named it.
    group: Option<GroupId>,
}

impl Uploads {
    pub(crate) fn new(stores: Arc<Stores>) -> Self {
        Self { stores, transfers: Transfers::default(), deferred: Arc::new(Semaphore::new(DEFERRED_MAX)), group: None }
    }

    /// The same for messages of one group.
    pub(crate) fn of(&self, group: GroupId) -> Self {
        Self { group: Some(group), ..self.clone() }
    }

    /// Begins a message at a store.
    pub(crate) async fn put(&self, begin: PutStep) -> Result<Box<dyn ContentSink>, StoreError> {
        Ok(Box::new(self.begin(&[begin]).await?))
    }

    /// Like [`Self::put`], but a message that may be small and is for another site is buffered first.
    pub(crate) async fn put_deferred(&self, begin: PutStep) -> Result<Box<dyn ContentSink>, StoreError> {
        let is_large =
            matches!(begin, PutStep::Begin { size_hint_bytes: Some(bytes), .. } if bytes > FRAME_BYTES as u64);
        let first = self.stores.receivers(self.group).into_iter().next();
        if !is_large
            && first.is_some_and(|node| self.stores.is_in_other_site(&node))
            && let Ok(permit) = self.deferred.clone().try_acquire_owned()
        {
            let state = State::Buffering { begin, content: BytesMut::new(), _permit: permit };
            return Ok(Box::new(DeferredSink { uploads: self.clone(), state }));
        }
        self.put(begin).await
    }

    /// Sends the first steps of a message to a store with free memory. Waits for a store to recover.
    async fn begin(&self, steps: &[PutStep]) -> Result<RemoteSink, StoreError> {
        let over = Instant::now() + PUT_PATIENCE;
        let origin = if let Some(PutStep::Begin { origin, .. }) = steps.first() { origin.as_deref() } else { None };
        let transfer = self.transfers.begin(origin);
        loop {
            match self.begin_at_any_store(steps, &transfer).await {
                // The store may recover soon; a full disk does not.
                Err(StoreError::Unavailable(_)) if Instant::now() < over => sleep(PUT_PAUSE).await,
                outcome => return outcome,
            }
        }
    }

    /// Tries each store once, in order of preference. If one does not respond quickly, it has no free memory, and the
    /// next one is tried in parallel.
    async fn begin_at_any_store(&self, steps: &[PutStep], transfer: &Arc<Transfer>) -> Result<RemoteSink, StoreError> {
        let unavailable = || StoreError::Unavailable("no store accepts mail".to_owned());
        let mut last = self.stores.accepting().err().unwrap_or_else(unavailable);
        let mut next = VecDeque::from(self.stores.receivers(self.group));
        let mut attempts = FuturesUnordered::new();
        loop {
            let node = next.pop_front();
            attempts.extend(node.clone().map(|node: Arc<StoreNode>| {
                let is_packed = node.accepts_packed() && self.stores.is_in_other_site(&node);
                RemoteSink::begin(node, self.group, steps.to_vec(), transfer.clone(), is_packed)
            }));
            let patience = if next.is_empty() { Duration::MAX } else { PUT_TRY };
            match timeout(patience, attempts.next()).await {
                Ok(None) => return Err(last),
                Ok(Some(Ok(sink))) => return Ok(sink),
                Ok(Some(Err(error))) if !is_store_specific(&error) => return Err(error),
                Ok(Some(Err(error))) => last = error,
                Err(_) if transfer.may_wait_for_own_client() => {}
                Err(_) => node.iter().for_each(|node| node.mark_slow()),
            }
        }
    }
}

/// A message that is begun at a store when it ends, or exceeds one frame.
struct DeferredSink {
    uploads: Uploads,
    state: State,
}

enum State {
    Buffering { begin: PutStep, content: BytesMut, _permit: OwnedSemaphorePermit },
    Sending(Box<RemoteSink>),
}

impl ContentSink for DeferredSink {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            match &mut self.state {
                State::Sending(sink) => sink.write(bytes).await,
                State::Buffering { content, .. } if content.len() + bytes.len() <= FRAME_BYTES => {
                    content.extend_from_slice(bytes);
                    Ok(())
                }
                State::Buffering { begin, content, .. } => {
                    let mut sink = Box::new(self.uploads.begin(std::slice::from_ref(&*begin)).await?);
                    sink.write(&content[..]).await?;
                    let written = sink.write(bytes).await;
                    self.state = State::Sending(sink);
                    written
                }
            }
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        self.finish_with(Vec::new())
    }

    fn finish_with(self: Box<Self>, changes: Vec<HeaderChange>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        let Self { uploads, state } = *self;
        match state {
            State::Sending(sink) => sink.finish_with(changes),
            State::Buffering { begin, content, _permit: permit } => Box::pin(async move {
                let end = PutStep::End(content.len() as u64);
                let bytes = (!content.is_empty()).then(|| PutStep::Bytes(content.freeze()));
                let changes = (!changes.is_empty()).then_some(PutStep::HeaderChanges(changes));
                let steps: Vec<_> = [Some(begin), bytes, changes, Some(end)].into_iter().flatten().collect();
                let sink = uploads.begin(&steps).await?;
                drop(steps);
                drop(permit);
                sink.finish_sent().await
            }),
        }
    }
}
