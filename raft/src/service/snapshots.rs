//! Receives a snapshot that another node sends.
//!
//! When the stream is interrupted, the received part is stored for some minutes: the next stream starts with how far it
//! got and continues there. A group receives one snapshot at a time. A new stream replaces one whose connection was
//! lost unnoticed, and a newer snapshot replaces an older one.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use openraft::storage::Snapshot;
use securanet_wire::replication::{
    SnapshotBegin, SnapshotPosition, SnapshotStep, SnapshotTaken, proto, snapshot_frame_from_wire,
};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    group::Group,
    network::convert,
    runtime::spawn_blocking,
    state::{PartialSnapshot, SnapshotData, Staging},
};

/// While a chunk is awaited, the received part is marked as in use at this interval.
const TOUCH_INTERVAL: Duration = Duration::from_secs(60);
/// A sender without a frame for this many intervals has gone: a chunk with the largest row takes 35 minutes at
/// 128 kbit/s. A broken connection ends the stream earlier.
const INTERVALS_MAX: usize = 60;

/// Handles a snapshot stream until it ends.
pub(super) async fn receive(
    group: Arc<Group>,
    begin: SnapshotBegin,
    mut frames: tonic::Streaming<proto::SnapshotFrame>,
    answers: mpsc::Sender<SnapshotTaken>,
) {
    let stream = group.incoming_snapshot.stream.fetch_add(1, Ordering::SeqCst) + 1;
    let mut taken = begin_at(&group, &begin).await;
    loop {
        let whole = matches!(&taken, Ok(Step::Whole));
        let answer = match taken {
            Ok(Step::Taken(position)) => SnapshotTaken::Taken(position),
            Ok(Step::Whole) => install(&group, &begin).await,
            Err(why) => SnapshotTaken::Refused(why),
        };
        let ends = whole || matches!(answer, SnapshotTaken::Refused(_));
        if let SnapshotTaken::Refused(why) = &answer {
            tracing::warn!(group = %group.id(), from = begin.node, why, "snapshot refused");
        }
        if answers.send(answer).await.is_err() || ends {
            return;
        }
        let Some(frame) = next_frame(&group, stream, &mut frames).await else { return };
        taken = match snapshot_frame_from_wire(frame) {
            Ok(SnapshotStep::Chunk(chunk)) => add(&group, stream, chunk).await,
            Ok(SnapshotStep::Begin(_)) => Err("second header in a snapshot stream".to_owned()),
            Err(error) => Err(error.to_string()),
        };
    }
}

/// The next frame; none when the stream has ended, or another one has replaced it.
async fn next_frame(
    group: &Group,
    stream: u64,
    frames: &mut tonic::Streaming<proto::SnapshotFrame>,
) -> Option<proto::SnapshotFrame> {
    for _ in 0..INTERVALS_MAX {
        if let Ok(frame) = timeout(TOUCH_INTERVAL, frames.message()).await {
            return frame.ok().flatten();
        }
        let mut partial = group.incoming_snapshot.partial.lock().await;
        if group.incoming_snapshot.stream.load(Ordering::SeqCst) != stream {
            return None;
        }
        partial.as_mut()?.touched = Instant::now();
    }
    None
}

/// Progress after a frame.
enum Step {
    Taken(SnapshotPosition),
    /// That was the last chunk.
    Whole,
}

/// Finds what has been received of the snapshot already, or starts it.
async fn begin_at(group: &Arc<Group>, begin: &SnapshotBegin) -> Result<Step, String> {
    group.check_target(&[begin.target])?;
    if !begin.vote.committed {
        return Err("snapshot without the vote of an elected leader".to_owned());
    }
    let mut partial = group.incoming_snapshot.partial.lock().await;
    if let Some(partial) = partial.as_ref().filter(|partial| partial.id == begin.id) {
        if partial.staging.has_ended() {
            return Ok(Step::Whole);
        }
        let (chunks, rows, after) = partial.staging.position();
        let after = after.map(|after| after.to_vec().into());
        return Ok(Step::Taken(SnapshotPosition { chunks, rows, after }));
    }
    let old = partial.take();
    let replica = group.replica.clone();
    let begun = spawn_blocking(move || {
        drop(old);
        Staging::begin(replica)
    });
    let staging = begun.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    tracing::info!(group = %group.id(), from = begin.node, "snapshot transfer started");
    *partial = Some(PartialSnapshot { id: begin.id, staging, touched: Instant::now() });
    Ok(Step::Taken(SnapshotPosition::default()))
}

async fn add(group: &Arc<Group>, stream: u64, chunk: bytes::Bytes) -> Result<Step, String> {
    let mut slot = group.incoming_snapshot.partial.lock().await;
    if group.incoming_snapshot.stream.load(Ordering::SeqCst) != stream {
        return Err("another stream has taken over this snapshot".to_owned());
    }
    let Some(PartialSnapshot { id, mut staging, .. }) = slot.take() else {
        return Err("the snapshot was discarded".to_owned());
    };
    let added = spawn_blocking(move || staging.add(&chunk).map(|()| staging));
    let staging = added.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let (chunks, rows, _) = staging.position();
    let whole = staging.has_ended();
    *slot = Some(PartialSnapshot { id, staging, touched: Instant::now() });
    Ok(if whole { Step::Whole } else { Step::Taken(SnapshotPosition { chunks, rows, after: None }) })
}

async fn install(group: &Arc<Group>, begin: &SnapshotBegin) -> SnapshotTaken {
    let Some(partial) = group.incoming_snapshot.partial.lock().await.take() else {
        return SnapshotTaken::Refused("the snapshot was discarded".to_owned());
    };
    let staged = match partial.staging.finish() {
        Ok(staged) => staged,
        Err(error) => return SnapshotTaken::Refused(error.to_string()),
    };
    let vote = convert::vote(begin.vote);
    let meta = staged.meta().clone();
    if !meta.last_log_id.is_none_or(|id| convert::is_within(id, &vote)) {
        return SnapshotTaken::Refused("snapshot is of a later leader than its sender".to_owned());
    }
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Staged(staged) };
    match group.raft.install_full_snapshot(vote, snapshot).await {
        Ok(response) => {
            tracing::info!(group = %group.id(), from = begin.node, "snapshot installed");
            SnapshotTaken::Installed(convert::ballot(&response.vote))
        }
        Err(error) => SnapshotTaken::Refused(error.to_string()),
    }
}
