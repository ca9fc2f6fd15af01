//! Sends a snapshot to another node.
//!
//! The receiver first says how much of it it already has. Then chunks are sent, as many and as large as the link
//! allows ([`super::window`]), and no faster than the limit for bulk traffic. Rows are read on blocking threads, one
//! chunk ahead of what is sent. A narrow link carries one snapshot at a time.

use std::time::Duration;

use bytes::Bytes;
use openraft::{errors::StreamingError, raft::SnapshotResponse};
use securanet_wire::replication::{
    SnapshotBegin, SnapshotPosition, SnapshotTaken, begin_to_wire, proto, taken_from_wire,
};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    PeerClass, cause, convert,
    peer::Peer,
    quality::{is_narrow, slowest_transfer},
    window::{CHUNKS_MAX, Window},
};
use crate::{
    runtime::spawn_blocking,
    state::{Chunks, TakenSnapshot},
    types::{TypeConfig, Vote},
};

/// If a chunk is not stored within this time, plus that of the bytes in flight on the slowest link, the receiver is stuck.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Installing flushes the whole state of the other node.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

type Sent = Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>>;

/// Sends a snapshot, or the missing part of it; returns when it is installed.
pub(super) async fn send(peer: &Peer, vote: Vote, taken: &TakenSnapshot) -> Sent {
    let rate = peer.network.rate(&peer.node).await;
    let rate = rate.ok_or_else(|| peer.unreachable("no reply to the measurement of its link"))?;
    let quality = peer.network.quality(&peer.node);
    let _turn = if is_narrow(rate) { Some(quality.snapshot_turn.lock().await) } else { None };
    let mut sending = match Sending::begin(peer, vote, taken, Window::new(rate)).await? {
        Begun::Sending(sending) => sending,
        Begun::Installed(vote) => return Ok(SnapshotResponse::new(vote)),
    };
    loop {
        let next = sending.next_chunk().await?;
        let Some(chunk) = next else { break };
        peer.network.rate_limit().wait(chunk.len()).await;
        while sending.window.is_full() {
            if let Some(vote) = sending.progress(CHUNK_TIMEOUT).await? {
                return Ok(SnapshotResponse::new(vote));
            }
        }
        sending.send(chunk).await?;
    }
    loop {
        if let Some(vote) = sending.progress(INSTALL_TIMEOUT).await? {
            return Ok(SnapshotResponse::new(vote));
        }
    }
}

struct Sending<'p> {
    peer: &'p Peer,
    taken: &'p TakenSnapshot,
    frames: mpsc::Sender<proto::SnapshotFrame>,
    progress: tonic::Streaming<proto::SnapshotProgress>,
    chunks: Option<Chunks>,
    window: Window,
}

enum Begun<'p> {
    Sending(Box<Sending<'p>>),
    /// It was already installed.
    Installed(Vote),
}

impl<'p> Sending<'p> {
    async fn begin(
        peer: &'p Peer,
        vote: Vote,
        taken: &'p TakenSnapshot,
        window: Window,
    ) -> Result<Begun<'p>, StreamingError<TypeConfig>> {
        let (frames, queue) = mpsc::channel(CHUNKS_MAX);
        let begin = SnapshotBegin {
            node: peer.network.node().to_owned(),
            group: peer.replica.group(),
            target: peer.target,
            vote: convert::ballot(&vote),
            id: taken.id(),
        };
        // The queue has room for it.
        let _ = frames.send(begin_to_wire(&begin)).await;
        let mut client = peer.client(PeerClass::Snapshots)?;
        let begun = timeout(CHUNK_TIMEOUT, client.snapshot(ReceiverStream::new(queue))).await;
        let begun = begun.map_err(|_| peer.unreachable("snapshot stream not established in time"))?;
        let progress = begun.map_err(|status| peer.unreachable(cause(&status)))?.into_inner();
        let mut sending = Self { peer, taken, frames, progress, chunks: None, window };
        match sending.answer(CHUNK_TIMEOUT).await? {
            SnapshotTaken::Taken(SnapshotPosition { chunks, rows, after }) => {
                if chunks > 0 {
                    let group = peer.replica.group();
                    let node = &peer.node;
                    tracing::info!(%group, node, chunks, rows, "interrupted snapshot resumed");
                }
                let after = after.map(|after| after.to_vec());
                sending.chunks = Some(taken.chunks_behind(chunks, rows, after));
                Ok(Begun::Sending(Box::new(sending)))
            }
            SnapshotTaken::Installed(vote) => Ok(Begun::Installed(convert::vote(vote))),
            SnapshotTaken::Refused(why) => Err(peer.unreachable(why).into()),
        }
    }

    /// The next chunk; none after the last.
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, StreamingError<TypeConfig>> {
        let Some(mut chunks) = self.chunks.take() else { return Ok(None) };
        chunks.set_chunk_bytes(self.window.chunk_bytes());
        let read = spawn_blocking(move || (chunks.next(), chunks)).await;
        let (chunk, chunks) =
            read.map_err(|error| self.peer.unreachable(format!("snapshot read cancelled: {error}")))?;
        self.chunks = Some(chunks);
        let chunk =
            chunk.transpose().map_err(|error| self.peer.unreachable(format!("snapshot read failed: {error}")))?;
        Ok(chunk.map(Bytes::from))
    }

    async fn send(&mut self, chunk: Bytes) -> Result<(), StreamingError<TypeConfig>> {
        self.window.note_sent(chunk.len(), Instant::now());
        let frame = proto::SnapshotFrame { frame: Some(proto::snapshot_frame::Frame::Chunk(chunk)) };
        // The queue has room for the window. If the stream has ended, the next reply says why.
        let _ = timeout(CHUNK_TIMEOUT, self.frames.send(frame)).await;
        Ok(())
    }

    /// Waits for the next reply; returns the receiver's vote when it has installed the whole snapshot.
    async fn progress(&mut self, time_limit: Duration) -> Result<Option<Vote>, StreamingError<TypeConfig>> {
        match self.answer(time_limit + slowest_transfer(self.window.bytes_in_flight())).await? {
            SnapshotTaken::Taken(_) => {
                self.window.note_stored(Instant::now());
                self.peer.replica.note_snapshot_progress(self.taken);
                Ok(None)
            }
            SnapshotTaken::Installed(vote) => Ok(Some(convert::vote(vote))),
            SnapshotTaken::Refused(why) => Err(self.peer.unreachable(why).into()),
        }
    }

    async fn answer(&mut self, time_limit: Duration) -> Result<SnapshotTaken, StreamingError<TypeConfig>> {
        let peer = self.peer;
        let answer = timeout(time_limit, self.progress.message()).await;
        let answer = answer
            .map_err(|_| peer.unreachable(format!("no reply to a snapshot chunk within {} s", time_limit.as_secs())))?;
        let answer = answer.map_err(|status| peer.unreachable(cause(&status)))?;
        let answer = answer.ok_or_else(|| peer.unreachable("the peer closed the snapshot stream"))?;
        Ok(taken_from_wire(answer).map_err(|error| peer.wrong(&error))?)
    }
}
