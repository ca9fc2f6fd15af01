//! Sends a message to a store in frames, as fast as the store accepts them.
//!
//! At any time one frame is being filled, one is waiting, and at most a megabyte is in the HTTP/2 window.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use securanet_model::{
    GroupId, StoreError,
    content::{HeaderChange, Ingested},
};
use securanet_wire::{
    content::{self, PutAnswer, PutStep},
    packing,
    proto::{PutFrame, PutReply},
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Streaming, metadata::MetadataValue};

use super::{
    GROUP_KEY,
    node::{StoreNode, TryError, protocol_error},
    transfers::Transfer,
};
use crate::store::{BoxFuture, ContentSink};

/// Frame size: small enough for fairness between clients, large enough for little overhead.
pub(super) const FRAME_BYTES: usize = 64 << 10;
/// The store reserves memory within 30 s, or responds that it is busy.
const BEGIN_PATIENCE: Duration = Duration::from_secs(35);
/// After this time without accepting a frame, the store is considered failed.
const WRITE_PATIENCE: Duration = Duration::from_secs(60);
/// Time to split, compress and sync the largest message on a busy disk.
const FINISH_PATIENCE: Duration = Duration::from_secs(120);

/// A message that is being sent to a store.
pub(crate) struct RemoteSink {
    node: Arc<StoreNode>,
    frames: mpsc::Sender<PutFrame>,
    answers: Streaming<PutReply>,
    gathered: BytesMut,
    sent_bytes: u64,
    transfer: Arc<Transfer>,
    is_packed: bool,
}

impl RemoteSink {
    /// Sends the first steps of a message to one store, and waits until it has reserved memory. They are either only the
    /// beginning, or the whole message, after which [`Self::finish_sent`] follows.
    pub(crate) async fn begin(
        node: Arc<StoreNode>,
        group: Option<GroupId>,
        steps: Vec<PutStep>,
        transfer: Arc<Transfer>,
        is_packed: bool,
    ) -> Result<Self, StoreError> {
        let late = |_| TryError::Retry(format!("store {} did not accept the message in time", node.address()));
        let begun = timeout(BEGIN_PATIENCE, Self::try_begin(&node, group, steps, &transfer, is_packed))
            .await
            .map_err(late)
            .flatten();
        begun.map_err(TryError::into_error).inspect_err(|why| note_refusal(&node, &transfer, why))
    }

    /// Waits for the result of a message whose end was among its first steps.
    pub(crate) async fn finish_sent(mut self) -> Result<Ingested, StoreError> {
        self.ingested().await.inspect_err(|why| note_refusal(&self.node, &self.transfer, why))
    }

    async fn try_begin(
        node: &Arc<StoreNode>,
        group: Option<GroupId>,
        steps: Vec<PutStep>,
        transfer: &Arc<Transfer>,
        is_packed: bool,
    ) -> Result<Self, TryError> {
        let (frames, wanted) = mpsc::channel(steps.len().max(1));
        for step in steps {
            frames.try_send(frame_of(step, is_packed)).map_err(|_| TryError::Retry("request not sent".to_owned()))?;
        }
        let mut request = node.request(ReceiverStream::new(wanted));
        if let Some(group) = group {
            request.metadata_mut().insert(GROUP_KEY, MetadataValue::from(group.get()));
        }
        let response = node.content().put(request).await;
        let response = response.map_err(|status| TryError::of_status(node.address(), &status))?;
        let mut sink = Self {
            node: node.clone(),
            frames,
            answers: response.into_inner(),
            gathered: BytesMut::new(),
            sent_bytes: 0,
            transfer: transfer.clone(),
            is_packed,
        };
        match sink.answer().await? {
            PutAnswer::Begun => Ok(sink),
            PutAnswer::Failed(error) => Err(TryError::of_store(error)),
            PutAnswer::Ingested(_) => Err(TryError::Final(protocol_error(
                sink.node.address(),
                &"unexpected response before the message was sent",
            ))),
        }
    }

    async fn answer(&mut self) -> Result<PutAnswer, TryError> {
        match self.answers.message().await {
            Ok(Some(answer)) => content::put_answer_from_wire(&answer)
                .map_err(|error| TryError::Final(protocol_error(self.node.address(), &error))),
            Ok(None) => Err(TryError::Retry(format!("store {} closed the stream of a message", self.node.address()))),
            Err(status) => Err(TryError::of_status(self.node.address(), &status)),
        }
    }

    /// The error for a response before the end of the message: the reason why the store accepts no more data.
    fn early(&self, answer: Result<PutAnswer, TryError>) -> StoreError {
        match answer {
            Ok(PutAnswer::Failed(error)) => TryError::of_store(error).into_error(),
            Ok(_) => protocol_error(self.node.address(), &"unexpected response before the end of the message"),
            Err(miss) => miss.into_error(),
        }
    }

    /// Sends a step, or returns why the store accepts no more data.
    async fn send(&mut self, step: PutStep) -> Result<(), StoreError> {
        let frames = self.frames.clone();
        let address = self.node.address().to_owned();
        let sent = timeout(WRITE_PATIENCE, async {
            tokio::select! {
                biased;
                answer = self.answer() => Err(self.early(answer)),
                room = frames.reserve() => Ok(room),
            }
        });
        let slow = |_| StoreError::Unavailable(format!("store {address} accepts no more data"));
        if let Ok(room) = sent.await.map_err(slow)?? {
            room.send(frame_of(step, self.is_packed));
            return Ok(());
        }
        // The call has ended. Its response contains the reason.
        match timeout(WRITE_PATIENCE, self.answer()).await {
            Ok(answer) => Err(self.early(answer)),
            Err(_) => Err(StoreError::Unavailable(format!("store {address} closed the stream of a message"))),
        }
    }

    async fn send_gathered(&mut self) -> Result<(), StoreError> {
        let frame = self.gathered.split().freeze();
        self.send_bytes(frame).await
    }

    async fn send_bytes(&mut self, frame: Bytes) -> Result<(), StoreError> {
        self.sent_bytes += frame.len() as u64;
        self.send(PutStep::Bytes(frame)).await
    }

    async fn gather(&mut self, mut rest: &[u8]) -> Result<(), StoreError> {
        while !rest.is_empty() {
            let take = rest.len().min(FRAME_BYTES - self.gathered.len());
            let (now, later) = rest.split_at(take);
            self.gathered.extend_from_slice(now);
            rest = later;
            if self.gathered.len() >= FRAME_BYTES {
                self.send_gathered().await?;
            }
        }
        Ok(())
    }

    async fn end(&mut self, changes: Vec<HeaderChange>) -> Result<Ingested, StoreError> {
        if !self.gathered.is_empty() {
            self.send_gathered().await?;
        }
        if !changes.is_empty() {
            self.send(PutStep::HeaderChanges(changes)).await?;
        }
        let end = PutStep::End(self.sent_bytes);
        self.send(end).await?;
        self.ingested().await
    }

    async fn ingested(&mut self) -> Result<Ingested, StoreError> {
        match timeout(FINISH_PATIENCE, self.answer()).await {
            Ok(Ok(PutAnswer::Ingested(ingested))) => Ok(*ingested),
            Ok(other) => Err(self.early(other)),
            Err(_) => Err(StoreError::Unavailable(format!(
                "store {} did not finish the message in time",
                self.node.address()
            ))),
        }
    }
}

impl ContentSink for RemoteSink {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(
            async move { self.gather(bytes).await.inspect_err(|why| note_refusal(&self.node, &self.transfer, why)) },
        )
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        self.finish_with(Vec::new())
    }

    fn finish_with(
        mut self: Box<Self>,
        changes: Vec<HeaderChange>,
    ) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        Box::pin(
            async move { self.end(changes).await.inspect_err(|why| note_refusal(&self.node, &self.transfer, why)) },
        )
    }
}

fn frame_of(step: PutStep, is_packed: bool) -> PutFrame {
    let frame = content::put_to_wire(step);
    if is_packed { packing::pack_put(frame) } else { frame }
}

/// Other stores are preferred for a while after a store refused a message, unless the client's own share may be the
/// reason.
fn note_refusal(node: &StoreNode, transfer: &Transfer, why: &StoreError) {
    if *why != StoreError::Busy || !transfer.may_wait_for_own_client() {
        node.record_refusal(why);
    }
}
