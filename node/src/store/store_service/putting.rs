//! The stream with which a peer sends a message to the store. It is read only as fast as the store accepts it; HTTP/2 flow
//! control then slows down the peer.

use std::{sync::Arc, time::Duration};

use futures::{Stream, stream};
use securanet_gateway::{
    model::{GroupId, StoreError, content::Ingested},
    store::{ContentSink, Store, origin::Origin},
};
use securanet_wire::{
    content::{self, PutAnswer, PutStep},
    proto::{PutFrame, PutReply},
};
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::{admission::Admitted, invalid};

/// Time between two frames. Clients may be slow, and the gateway has a timeout for them; this one is for a broken gateway.
const FRAME_PATIENCE: Duration = Duration::from_secs(15 * 60);

/// A message that is being received.
pub(crate) struct Putting {
    store: Arc<dyn Store>,
    frames: Streaming<PutFrame>,
    /// The group that the message is for, if the peer has named it.
    group: Option<GroupId>,
    step: Step,
    admitted: Admitted,
}

enum Step {
    /// Waiting for the first frame.
    Begin,
    /// Receiving content.
    Receive(Box<dyn ContentSink>),
    /// Stored or failed.
    Done,
}

impl Putting {
    pub(crate) fn new(
        store: Arc<dyn Store>,
        frames: Streaming<PutFrame>,
        group: Option<GroupId>,
        admitted: Admitted,
    ) -> Self {
        Self { store, frames, group, step: Step::Begin, admitted }
    }

    /// The responses for the peer.
    pub(crate) fn responses(self) -> impl Stream<Item = Result<PutReply, Status>> + Send {
        stream::unfold(self, |mut putting| async move {
            let answer = match std::mem::replace(&mut putting.step, Step::Done) {
                Step::Done => return None,
                Step::Begin => putting.begin().await,
                Step::Receive(sink) => putting.receive(sink).await,
            };
            Some((answer.map(|answer| content::put_answer_to_wire(&answer)), putting))
        })
    }

    async fn next(&mut self) -> Result<Option<PutStep>, Status> {
        let late = |_| Status::deadline_exceeded("timeout while receiving the message");
        let frame = timeout(FRAME_PATIENCE, self.frames.message()).await.map_err(late)??;
        frame.map(content::put_from_wire).transpose().map_err(invalid)
    }

    async fn begin(&mut self) -> Result<PutAnswer, Status> {
        let Some(PutStep::Begin { tenant, trace, size_hint_bytes, origin }) = self.next().await? else {
            return Err(Status::invalid_argument("the first frame must begin a message"));
        };
        let origin = origin.as_deref().map_or_else(|| Origin::gateway(&self.admitted.node), Origin::named);
        let beginning = match self.group {
            Some(group) => self.store.put_in(group, Some(&origin), tenant, trace, size_hint_bytes, false),
            None => self.store.put_for(&origin, tenant, trace, size_hint_bytes),
        };
        match beginning.await {
            Ok(sink) => {
                self.step = Step::Receive(sink);
                Ok(PutAnswer::Begun)
            }
            Err(error) => Ok(PutAnswer::Failed(error)),
        }
    }

    async fn receive(&mut self, mut sink: Box<dyn ContentSink>) -> Result<PutAnswer, Status> {
        let mut received_bytes = 0;
        let mut changes = Vec::new();
        loop {
            match self.next().await? {
                Some(PutStep::Bytes(bytes)) => {
                    received_bytes += bytes.len() as u64;
                    if let Err(error) = sink.write(&bytes).await {
                        return Ok(PutAnswer::Failed(error));
                    }
                }
                Some(PutStep::HeaderChanges(given)) => changes = given,
                Some(PutStep::End(size_bytes)) if size_bytes == received_bytes => {
                    return Ok(outcome(sink.finish_with(changes).await));
                }
                Some(PutStep::End(_)) => return Err(Status::invalid_argument("the message is incomplete")),
                Some(PutStep::Begin { .. }) => return Err(Status::invalid_argument("a message must begin only once")),
                // The gateway has cancelled the message or lost the connection.
                None => return Err(Status::cancelled("the message was cancelled")),
            }
        }
    }
}

fn outcome(outcome: Result<Ingested, StoreError>) -> PutAnswer {
    match outcome {
        Ok(ingested) => PutAnswer::Ingested(Box::new(ingested)),
        Err(error) => PutAnswer::Failed(error),
    }
}
