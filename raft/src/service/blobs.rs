//! Sends blobs to other nodes that request them.
//!
//! The blob store checks what it reads against the checksums of the stored bytes; from there to the receiver's disk a
//! checksum over the whole blob protects it. If the request names other holders, this node first fetches a missing blob
//! from them ([`Gate::have_for`]) and sends keep-alive frames meanwhile.

use std::{pin::pin, sync::Arc, time::Duration};

use securanet_blob::{BlobError, BlobStore};
use securanet_model::BlobId;
use securanet_wire::replication::{
    BLOB_FRAME_BYTES_MAX, BlobRequest,
    proto::{self, blob_frame::Frame},
};
use tokio::{
    sync::{
        OwnedSemaphorePermit, Semaphore,
        mpsc::{self, error::TrySendError},
    },
    time::{Instant, interval_at},
};
use tonic::Status;

use crate::{
    gate::{Gate, checksum},
    runtime,
};

/// Blobs that are sent at the same time, per urgency, so that slow receivers of bulk blobs delay no urgent request. A
/// permit is taken only when the blob is here: a request that waits for a fetch blocks no other.
const BLOBS_SENDING_MAX: usize = 32;
/// Frames that wait for a connection.
const FRAMES_MAX: usize = 4;
/// Interval of keep-alive frames while a blob is being fetched.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);

type Frames = mpsc::Sender<Result<proto::BlobFrame, Status>>;

/// Sends blobs. Clones share permits and store.
#[derive(Clone)]
pub(super) struct BlobSender {
    gate: Arc<Gate>,
    store: Arc<BlobStore>,
    permits: [Arc<Semaphore>; 3],
}

impl BlobSender {
    pub(super) fn new(gate: Arc<Gate>, store: Arc<BlobStore>) -> Self {
        Self { gate, store, permits: [(); 3].map(|()| Arc::new(Semaphore::new(BLOBS_SENDING_MAX))) }
    }

    /// The frames of the requested blob. Sending stops when the receiver is dropped.
    pub(super) fn answer(&self, ask: BlobRequest) -> mpsc::Receiver<Result<proto::BlobFrame, Status>> {
        let (frames, waiting) = mpsc::channel(FRAMES_MAX);
        let sender = self.clone();
        tokio::spawn(async move {
            let blob = ask.blob;
            let Some(permit) = sender.prepare(&ask, &frames).await else {
                // The receiver may have gone: then there is nothing left to do.
                drop(frames.try_send(Ok(proto::BlobFrame { frame: Some(Frame::Missing(proto::Missing {})) })));
                return;
            };
            drop(runtime::spawn_blocking(move || send_blob(&sender.store, blob, &frames, permit)));
        });
        waiting
    }

    /// Waits until the blob is here and a permit is free; none when it cannot be fetched or the receiver has gone.
    async fn prepare(&self, ask: &BlobRequest, frames: &Frames) -> Option<OwnedSemaphorePermit> {
        let permits = self.permits[ask.urgency as usize].clone();
        let mut prepared =
            pin!(async { if self.gate.have_for(ask).await { permits.acquire_owned().await.ok() } else { None } });
        let mut keepalive = interval_at(Instant::now() + KEEPALIVE_INTERVAL, KEEPALIVE_INTERVAL);
        loop {
            tokio::select! {
                permit = &mut prepared => return permit,
                () = frames.closed() => return None,
                // A receiver that reads no keep-alive frames is not waiting for them.
                _ = keepalive.tick(), if !ask.holders.is_empty() => {
                    drop(frames.try_send(Ok(proto::BlobFrame { frame: Some(Frame::Coming(proto::Coming {})) })));
                }
            }
        }
    }
}

/// Reads a blob to its end, as fast as the receiver takes it. Blocks.
fn send_blob(store: &Arc<BlobStore>, blob: BlobId, frames: &Frames, _permit: OwnedSemaphorePermit) {
    // The receiver may have gone: then there is nothing left to do.
    let send = |frame| match frames.try_send(Ok(proto::BlobFrame { frame: Some(frame) })) {
        Err(TrySendError::Full(frame)) => frames.blocking_send(frame).is_ok(),
        sent => sent.is_ok(),
    };
    let failed = |error: &BlobError| {
        tracing::error!(%blob, %error, "blob read failed, requesting node not served; check the disk");
        if error.is_damage() {
            send(Frame::Damaged(error.to_string()));
        } else {
            // The copy may be intact, and the disk may work again later.
            drop(frames.blocking_send(Err(Status::unavailable(error.to_string()))));
        }
    };
    let mut open = match store.open(blob) {
        Ok(open) => open,
        Err(BlobError::Missing(_)) => {
            send(Frame::Missing(proto::Missing {}));
            return;
        }
        Err(error) => return failed(&error),
    };
    let size_bytes = open.size_bytes();
    if !send(Frame::SizeBytes(size_bytes)) {
        return;
    }
    let mut at = 0;
    let mut checksum = checksum(blob);
    while at < size_bytes {
        let end = size_bytes.min(at + BLOB_FRAME_BYTES_MAX as u64);
        match open.read(at..end) {
            Ok(bytes) => {
                checksum.update(&bytes);
                if !send(Frame::Bytes(bytes.into())) {
                    return;
                }
            }
            Err(error) => return failed(&error),
        }
        at = end;
    }
    send(Frame::Checksum(checksum.finalize()));
}
