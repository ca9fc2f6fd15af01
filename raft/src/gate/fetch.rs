//! Fetches a blob from a node that has it, or through a node that fetches it for its site.
//!
//! Fetches through another node have permits of their own, and no other node ever waits for one: so no two nodes wait
//! for each other, and a request is passed on at most once. A node that fetches a blob for another one sends keep-alive
//! frames meanwhile.
//!
//! An urgent fetch never waits for a permit behind a less urgent one. A fetch is as urgent as the most urgent of those
//! that wait for it.
//!
//! A fetch without any response for some seconds has failed. The limit for a node of the same site is shorter, since
//! there is another way; that node is then tried last for a while.

use std::{collections::HashMap, fmt, io, sync::Arc, time::Duration};

use securanet_blob::BlobError;
use securanet_model::BlobId;
use securanet_wire::replication::{BlobRequest, BlobStep, blob_request_to_wire, blob_step_from_wire, proto};
use tokio::{
    sync::{
        Semaphore, SemaphorePermit,
        mpsc::{self, error::TrySendError},
        watch,
    },
    time::Instant,
};
use tonic::Streaming;

use super::{
    Distance, FetchError, Fetched, Gate, Part, Source, Urgency,
    frames::{Frames, Piece},
};
use crate::{
    network::{Network, PeerClass, cause},
    runtime::spawn_blocking,
};

/// Direct fetches at the same time, for each [`Urgency`], least urgent first. Content that is sent ahead is large: a
/// few at a time, so that each completes soon.
const FETCHES_MAX: [usize; 3] = [8, 4, 8];
/// The same through other nodes: some for each node that may fetch for this one.
const BY_OTHERS_MAX: [usize; 3] = [16, 16, 32];
/// Blobs that are fetched for other nodes at the same time; beyond that, they fetch them themselves.
const FOR_OTHERS_MAX: usize = 128;
/// Frames of a blob that wait for the disk.
const FRAMES_MAX: usize = 4;
/// A sender without any content for this long has failed.
const FRAME_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a node of this site, which can at least say that the blob is missing or being fetched.
const NEAR_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it is tried last after that.
const SILENT_FOR: Duration = Duration::from_secs(30);

/// The fetches in progress, by blob and whether they go through another node.
pub(super) type Fetches = HashMap<(BlobId, bool), UnderWay>;

/// A fetch in progress.
#[derive(Clone)]
pub(super) struct UnderWay {
    source: Source,
    urgency: watch::Sender<Urgency>,
    fetched: watch::Receiver<Option<Fetched>>,
}

/// Limits of concurrent fetches.
pub(super) struct Permits {
    /// From nodes that have the blob: these depend on no other fetch.
    direct: [Semaphore; 3],
    /// Through other nodes: these depend on their direct fetches.
    by_others: [Semaphore; 3],
    for_others: Semaphore,
}

impl Default for Permits {
    fn default() -> Self {
        Self {
            direct: FETCHES_MAX.map(Semaphore::new),
            by_others: BY_OTHERS_MAX.map(Semaphore::new),
            for_others: Semaphore::new(FOR_OTHERS_MAX),
        }
    }
}

impl Gate {
    /// How a node is placed relative to this one.
    pub(crate) fn distance(&self, node: &str) -> Distance {
        if !self.network.is_near(node) {
            return Distance::Far;
        }
        let silent = self.silent.lock().get(node).is_some_and(|since| since.elapsed() < SILENT_FOR);
        if silent { Distance::NearAndSilent } else { Distance::Near }
    }

    /// Fetches a blob from the first source that has an intact copy.
    pub(super) async fn fetch_in_order(
        self: &Arc<Self>,
        sources: &[Source],
        blob: BlobId,
        urgency: Urgency,
    ) -> Fetched {
        // Counted here, because the append may join a fetch that began without it.
        let _awaited = (urgency == Urgency::Commit).then(|| Part::of(&self.awaited.blobs, 1));
        let mut failed = FetchError::NotFound;
        for source in sources {
            match self.fetch_from(source, blob, urgency).await {
                Ok(()) => return Ok(()),
                // A node without the blob proves nothing about others; a node that could not be reached may have it.
                Err(FetchError::NotFound) => {}
                Err(error) if failed.is_certain() => failed = error,
                Err(_) => {}
            }
        }
        Err(failed)
    }

    /// Ensures that a blob is here that another node requests; returns false if it is not. A missing blob is fetched
    /// from the holders that the request names, if any.
    pub(crate) async fn have_for(self: &Arc<Self>, ask: &BlobRequest) -> bool {
        if ask.holders.is_empty() {
            let store = self.blobs.clone();
            let blob = ask.blob;
            // A blob that cannot be read counts as present: sending it reports the error.
            return spawn_blocking(move || store.contains(blob).unwrap_or(true)).await.unwrap_or(false);
        }
        // Leased, so that it is not deleted before it is sent.
        if self.hold(vec![ask.blob]).await.is_ok_and(|missing| missing.is_empty()) {
            return true;
        }
        let Ok(_permit) = self.permits.for_others.try_acquire() else {
            tracing::debug!(blob = %ask.blob, node = ask.node, "too many blobs are being fetched for other nodes");
            return false;
        };
        let sources: Vec<Source> = ask.holders.iter().cloned().map(Source::plain).collect();
        let is_here = self.fetch_in_order(&sources, ask.blob, ask.urgency).await.is_ok();
        if is_here {
            self.gate_metrics.passed_on();
        }
        is_here
    }

    /// Fetches a blob from a node, or joins a running fetch. The result of another source says nothing about this one.
    async fn fetch_from(self: &Arc<Self>, source: &Source, blob: BlobId, urgency: Urgency) -> Fetched {
        loop {
            let under_way = self.join_or_begin(source, blob, urgency);
            let mut fetched = under_way.fetched;
            let outcome = fetched.wait_for(Option::is_some).await.map(|outcome| outcome.clone());
            let given_up = || Err(FetchError::Failed("the blob fetch was aborted".to_owned()));
            let outcome = outcome.ok().flatten().unwrap_or_else(given_up);
            if outcome.is_ok() || under_way.source == *source {
                return outcome;
            }
        }
    }

    fn join_or_begin(self: &Arc<Self>, source: &Source, blob: BlobId, urgency: Urgency) -> UnderWay {
        let mut fetches = self.fetches.lock();
        // A fetch through another node may wait for a direct one that others wait for; never the reverse.
        let joined = fetches.get(&(blob, false)).or_else(|| fetches.get(&(blob, source.may_fetch())));
        if let Some(under_way) = joined {
            under_way.urgency.send_if_modified(|least| {
                let raises = urgency > *least;
                *least = urgency.max(*least);
                raises
            });
            return under_way.clone();
        }
        let (done, fetched) = watch::channel(None);
        let under_way = UnderWay { source: source.clone(), urgency: watch::Sender::new(urgency), fetched };
        fetches.insert((blob, source.may_fetch()), under_way.clone());
        self.begin(source.clone(), blob, under_way.urgency.subscribe(), done);
        under_way
    }

    /// Starts a fetch, in a task of its own: others may wait for it after this caller has gone.
    fn begin(
        self: &Arc<Self>,
        source: Source,
        blob: BlobId,
        mut urgency: watch::Receiver<Urgency>,
        done: watch::Sender<Option<Fetched>>,
    ) {
        let gate = self.clone();
        tokio::spawn(async move {
            let outcome = gate.get(&source, blob, &mut urgency).await;
            let from = &source.node;
            match &outcome {
                Ok(()) => {}
                // A node of the same site may not have it: it is only tried first because it is near.
                Err(FetchError::NotFound) if gate.network.is_near(from) => {
                    tracing::debug!(%blob, from, "blob not found on a node of the same site");
                }
                Err(FetchError::Damaged(why)) => {
                    tracing::error!(%blob, node = from, why, "blob copy damaged; run `securanet scrub` on that node");
                }
                Err(why) => tracing::warn!(%blob, from, %why, "blob fetch failed"),
            }
            gate.note(from, &outcome);
            gate.fetches.lock().remove(&(blob, source.may_fetch()));
            done.send_replace(Some(outcome));
        });
    }

    /// Remembers whether a node of the same site did not respond.
    pub(super) fn note(&self, node: &str, outcome: &Fetched) {
        if !self.network.is_near(node) {
            return;
        }
        let mut silent = self.silent.lock();
        match outcome {
            Err(FetchError::Unreachable(_)) => drop(silent.insert(node.to_owned(), Instant::now())),
            _ => drop(silent.remove(node)),
        }
    }

    async fn get(&self, source: &Source, blob: BlobId, urgency: &mut watch::Receiver<Urgency>) -> Fetched {
        // A fetch for another shard or store may have ended while this one searched the site.
        if self.is_placed() && self.hold(vec![blob]).await.is_ok_and(|missing| missing.is_empty()) {
            return Ok(());
        }
        // When the fetch becomes more urgent before any data has arrived, the request is repeated: the node that
        // fetches it for this one must know.
        let (_permit, mut incoming, size_bytes) = loop {
            let now = *urgency.borrow_and_update();
            tokio::select! {
                begun = self.request(source, blob, now) => break begun?,
                Ok(()) = urgency.changed() => {}
            }
        };
        let got_bytes = self.receive(&mut incoming, blob, size_bytes, urgency).await?;
        self.gate_metrics.fetched(got_bytes, self.network.is_near(&source.node));
        Ok(())
    }

    /// Requests a blob from a node, and waits until it starts to arrive; returns its size.
    async fn request<'s>(
        &'s self,
        source: &'s Source,
        blob: BlobId,
        urgency: Urgency,
    ) -> Result<(SemaphorePermit<'s>, Incoming<'s>, u64), FetchError> {
        let permits = if source.may_fetch() { &self.permits.by_others } else { &self.permits.direct };
        let permit = permits[urgency as usize].acquire().await.map_err(failed)?;
        let time_limit = if self.network.is_near(&source.node) { NEAR_TIMEOUT } else { FRAME_TIMEOUT };
        let mut incoming = Incoming::open(&self.network, source, blob, urgency, time_limit).await?;
        let size_bytes = incoming.size_bytes(source.may_fetch(), time_limit).await?;
        Ok((permit, incoming, size_bytes))
    }

    /// Writes the incoming blob to disk; returns its size.
    async fn receive(
        &self,
        incoming: &mut Incoming<'_>,
        blob: BlobId,
        size_bytes: u64,
        urgency: &mut watch::Receiver<Urgency>,
    ) -> Result<u64, FetchError> {
        let (content, receiver) = mpsc::channel(FRAMES_MAX);
        let store = self.blobs.clone();
        let lease = self.lease();
        let mut reader = Frames::new(blob, receiver);
        // The store starts to read when the queue is full, or when the whole blob is here: a small blob then blocks no
        // thread while the network is slow.
        let mut unbegun = Some(move || store.put(blob, &mut reader, size_bytes, lease));
        let mut put = None;
        let mut got_bytes = 0;
        let mut to_come = Part::of(&self.awaited.bytes, size_bytes);
        let sent = loop {
            let piece = match incoming.next(FRAME_TIMEOUT).await {
                Ok(Some(BlobStep::Bytes(bytes))) => {
                    got_bytes += bytes.len() as u64;
                    to_come.came(bytes.len() as u64);
                    if *urgency.borrow() == Urgency::Bulk {
                        tokio::select! {
                            () = self.network.rate_limit().wait(bytes.len()) => {}
                            _ = urgency.wait_for(|urgency| *urgency != Urgency::Bulk) => {}
                        }
                    }
                    Piece::Bytes(bytes)
                }
                Ok(Some(BlobStep::Checksum(checksum))) => Piece::End(checksum),
                Ok(Some(BlobStep::Damaged(why))) => break Err(FetchError::Damaged(why)),
                Ok(Some(BlobStep::Size(_) | BlobStep::Missing | BlobStep::Coming)) => {
                    break Err(incoming.unexpected_reply());
                }
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            };
            let Err(TrySendError::Full(piece)) = content.try_send(piece) else { continue };
            put = put.or_else(|| unbegun.take().map(spawn_blocking));
            // When the store has stopped reading, it says why.
            if content.send(piece).await.is_err() {
                break Ok(());
            }
        };
        drop(content);
        let put = match put.or_else(|| unbegun.take().map(spawn_blocking)) {
            Some(put) => put.await.map_err(failed)?,
            None => return Err(incoming.unexpected_reply()),
        };
        sent?;
        put.map_err(|error| match error {
            BlobError::Content(error) if error.kind() == io::ErrorKind::InvalidData => {
                FetchError::Damaged(format!("{error} (damaged in transit)"))
            }
            error => failed(error),
        })?;
        Ok(got_bytes)
    }
}

/// The frames of a blob that another node sends.
struct Incoming<'n> {
    network: &'n Network,
    node: &'n str,
    frames: Streaming<proto::BlobFrame>,
}

impl<'n> Incoming<'n> {
    async fn open(
        network: &'n Network,
        source: &'n Source,
        blob: BlobId,
        urgency: Urgency,
        time_limit: Duration,
    ) -> Result<Self, FetchError> {
        let node = source.node.as_str();
        let ask = BlobRequest { node: network.node().to_owned(), blob, holders: source.holders.clone(), urgency };
        let class = if urgency == Urgency::Commit { PeerClass::Blobs } else { PeerClass::Bulk };
        let mut client = network.watched_client(node, class).map_err(FetchError::Unreachable)?;
        let asked = network.while_receiving(node, time_limit, client.blob(blob_request_to_wire(ask))).await;
        let frames = asked.ok_or_else(|| silent(node, time_limit))?.map_err(broken)?.into_inner();
        Ok(Self { network, node, frames })
    }

    async fn next(&mut self, time_limit: Duration) -> Result<Option<BlobStep>, FetchError> {
        let frame = self.network.while_receiving(self.node, time_limit, self.frames.message()).await;
        let frame = frame.ok_or_else(|| silent(self.node, time_limit))?.map_err(broken)?;
        frame.map(|frame| blob_step_from_wire(frame).map_err(failed)).transpose()
    }

    /// The size of the blob, as soon as the other node has it. `may_come`: that node may have to fetch it first.
    async fn size_bytes(&mut self, may_come: bool, time_limit: Duration) -> Result<u64, FetchError> {
        loop {
            match self.next(time_limit).await? {
                Some(BlobStep::Size(size_bytes)) => return Ok(size_bytes),
                Some(BlobStep::Coming) if may_come => {}
                Some(BlobStep::Missing) => return Err(FetchError::NotFound),
                Some(BlobStep::Damaged(why)) => return Err(FetchError::Damaged(why)),
                Some(BlobStep::Bytes(_) | BlobStep::Checksum(_) | BlobStep::Coming) | None => {
                    return Err(self.unexpected_reply());
                }
            }
        }
    }

    fn unexpected_reply(&self) -> FetchError {
        FetchError::Failed(format!("unexpected reply from node {:?}", self.node))
    }
}

fn silent(node: &str, time_limit: Duration) -> FetchError {
    FetchError::Unreachable(format!("no reply from node {node:?} within {} s", time_limit.as_secs()))
}

fn broken(status: tonic::Status) -> FetchError {
    FetchError::Unreachable(cause(&status))
}

fn failed(error: impl fmt::Display) -> FetchError {
    FetchError::Failed(error.to_string())
}
