//! Reads a message from a store over the network.
//!
//! The response to the open request contains the size and the beginning of the message. Most messages fit into it: one
//! round trip, and the store holds no state. For a longer message the stream stays open, so that it can be read to its
//! end even if it is expunged meanwhile. If the stream fails, the message is opened again; this fails only if it was
//! expunged by then.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use securanet_model::{GroupId, StoreError};
use securanet_wire::{
    content::{self, HEAD_SIZE_BYTES_MAX, RANGE_SIZE_BYTES_MAX, ReadAnswer, ReadStep, Source},
    packing,
    proto::{ReadFrame, ReadRequest},
};
use tokio::{
    sync::{Mutex, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{
    node::{StoreNode, TryError, protocol_error},
    routing::Stores,
};
use crate::store::{BoxFuture, Content};

/// Timeout for opening, with all attempts.
const OPEN_PATIENCE: Duration = Duration::from_secs(10);
/// Timeout for reading a range: a megabyte from a busy disk over a slow link.
const RANGE_PATIENCE: Duration = Duration::from_secs(30);

/// A message open for reading.
pub(crate) struct RemoteContent {
    stores: Arc<Stores>,
    source: Source,
    size_bytes: u64,
    head: Bytes,
    open: Mutex<Option<Open>>,
}

/// The stream of an open message.
struct Open {
    address: String,
    ranges: mpsc::Sender<ReadRequest>,
    frames: Streaming<ReadFrame>,
}

impl RemoteContent {
    pub(crate) async fn open(stores: Arc<Stores>, source: Source) -> Result<Self, StoreError> {
        let (open, size_bytes, head) = open(&stores, source, HEAD_SIZE_BYTES_MAX).await?;
        let open = if head.len() as u64 == size_bytes {
            tokio::spawn(open.finish());
            None
        } else {
            Some(open)
        };
        Ok(Self { stores, source, size_bytes, head, open: Mutex::new(open) })
    }

    async fn read_range(&self, range: Range<u64>) -> Result<Bytes, StoreError> {
        let mut open = self.open.lock().await;
        // Reopen once if the stream timed out or its store failed.
        for _ in 0..2 {
            let mut stream = match open.take() {
                Some(stream) => stream,
                None => self.open_again().await?,
            };
            match stream.read(range.clone()).await {
                Ok(bytes) => {
                    *open = Some(stream);
                    return Ok(bytes);
                }
                Err(TryError::Final(error)) => return Err(error),
                Err(miss) => tracing::debug!(?miss, "read from store failed, reopening message"),
            }
        }
        Err(StoreError::Unavailable("message cannot be read from any store".to_owned()))
    }

    async fn open_again(&self) -> Result<Open, StoreError> {
        let (stream, size_bytes, _) = open(&self.stores, self.source, 0).await?;
        if size_bytes == self.size_bytes {
            Ok(stream)
        } else {
            Err(StoreError::Damaged("message size changed after reopening".to_owned()))
        }
    }
}

const fn group(source: Source) -> GroupId {
    match source {
        Source::Email(group, ..) | Source::Outbound(group, _) => group,
    }
}

async fn open(stores: &Stores, source: Source, head_bytes: u32) -> Result<(Open, u64, Bytes), StoreError> {
    let open = |node: Arc<StoreNode>| {
        let is_remote_site = stores.is_in_other_site(&node);
        open_at(node, source, head_bytes, is_remote_site)
    };
    stores.ask(group(source), OPEN_PATIENCE, open).await
}

async fn open_at(
    node: Arc<StoreNode>,
    source: Source,
    head_bytes: u32,
    is_packed: bool,
) -> Result<(Open, u64, Bytes), TryError> {
    let (ranges, wanted) = mpsc::channel(1);
    let first = ranges.send(content::read_to_wire(&ReadStep::Open(source, head_bytes))).await;
    first.map_err(|_| TryError::Retry("request not sent".to_owned()))?;
    let mut request = node.request(ReceiverStream::new(wanted));
    if is_packed {
        packing::announce(request.metadata_mut());
    }
    let response = node.content().read(request).await;
    let response = response.map_err(|status| TryError::of_status(node.address(), &status))?;
    let mut open = Open { address: node.address().to_owned(), ranges, frames: response.into_inner() };
    match open.answer().await? {
        ReadAnswer::Opened { size_bytes, head } => Ok((open, size_bytes, head)),
        ReadAnswer::Failed(error) => Err(TryError::of_store(error)),
        ReadAnswer::Chunk { .. } => {
            Err(TryError::Final(protocol_error(&open.address, &"unexpected data before the message was opened")))
        }
    }
}

impl Open {
    /// Reads the stream to its end. A stream that is dropped earlier is reset, and HTTP/2 closes connections with many
    /// resets, because they look like an attack.
    async fn finish(self) {
        let Self { ranges, mut frames, .. } = self;
        drop(ranges);
        let end = async { while let Ok(Some(_)) = frames.message().await {} };
        // A failed store ends the stream, too.
        drop(timeout(RANGE_PATIENCE, end).await);
    }

    async fn answer(&mut self) -> Result<ReadAnswer, TryError> {
        match self.frames.message().await {
            Ok(Some(frame)) => content::read_answer_from_wire(frame)
                .map_err(|error| TryError::Final(protocol_error(&self.address, &error))),
            Ok(None) => Err(TryError::Retry(format!("store {} closed the stream of a message", self.address))),
            Err(status) => Err(TryError::of_status(&self.address, &status)),
        }
    }

    async fn read(&mut self, range: Range<u64>) -> Result<Bytes, TryError> {
        let late = |_| TryError::Retry("reading from the store timed out".to_owned());
        timeout(RANGE_PATIENCE, self.try_read(range)).await.map_err(late)?
    }

    async fn try_read(&mut self, range: Range<u64>) -> Result<Bytes, TryError> {
        let expected = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        let sent = self.ranges.send(content::read_to_wire(&ReadStep::Range(range))).await;
        sent.map_err(|_| TryError::Retry(format!("store {} closed the stream of a message", self.address)))?;
        let mut bytes = BytesMut::new();
        loop {
            match self.answer().await? {
                ReadAnswer::Chunk { bytes: more, last: true } if bytes.is_empty() && more.len() == expected => {
                    return Ok(more);
                }
                ReadAnswer::Chunk { bytes: more, last } => {
                    bytes.extend_from_slice(&more);
                    if last && bytes.len() == expected {
                        return Ok(bytes.freeze());
                    }
                    if last || bytes.len() > expected {
                        return Err(TryError::Final(protocol_error(
                            &self.address,
                            &"it returned another range than requested",
                        )));
                    }
                }
                ReadAnswer::Failed(error) => return Err(TryError::of_store(error)),
                ReadAnswer::Opened { .. } => {
                    return Err(TryError::Final(protocol_error(&self.address, &"unexpected second response to open")));
                }
            }
        }
    }
}

impl Content for RemoteContent {
    fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            let start = range.start.min(self.size_bytes);
            let end = range.end.clamp(start, self.size_bytes).min(start.saturating_add(RANGE_SIZE_BYTES_MAX));
            let part = |at: u64| usize::try_from(at).ok().filter(|at| *at <= self.head.len());
            match (part(start), part(end)) {
                (Some(from), Some(to)) => Ok(self.head.slice(from..to)),
                _ => self.read_range(start..end).await,
            }
        })
    }
}
