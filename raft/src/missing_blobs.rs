//! Fetches the missing blobs of a replica that installed a snapshot.
//!
//! A snapshot contains rows, but no message content. Until every blob that they name is durable here, the replica is
//! marked as missing blobs, also after a restart: a durable row says so. Meanwhile it cannot replace another replica:
//! it accepts no leadership, is not promoted from learner to voter, and `status` shows it. Entries since the snapshot
//! have passed the gate, so one pass over all names is enough. If a blob cannot be fetched, the others are, and then
//! the next pass starts.
//!
//! A blob is lost if all members responded and none has an intact copy: waiting for it would keep the group from ever
//! having another complete replica. A replica that has all blobs except lost ones is complete.
//!
//! Blobs are fetched from a member in the same site, or from the leader, or from any other member that has them, no
//! faster than the limit for bulk traffic.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use securanet_model::{Answer, BlobId, Query};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{gate::Urgency, group::Group, runtime::spawn_blocking};

/// Blobs that are checked together.
const PAGE_ROWS: u32 = 500;
/// Blobs of a group that are fetched at the same time: one after another, each would cost a round trip. All groups
/// together share the permits of bulk traffic.
const FETCHES_MAX: usize = 8;
/// After this many blobs in a page for which a member did not respond, the rest of the page waits for the next pass.
const SILENT_MAX: usize = 32;
/// Pause before the next pass.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// A blob that no member has for this long is lost: a disk may fail for a moment.
const LOST_AFTER: Duration = Duration::from_secs(20);

/// Fetches missing blobs whenever the replica is marked, until the node drains.
pub(crate) async fn fetch_missing_blobs(group: Arc<Group>, mut draining: watch::Receiver<bool>) {
    tokio::select! {
        () = fetch_repeatedly(group) => {}
        _ = draining.wait_for(|draining| *draining) => {}
    }
}

async fn fetch_repeatedly(group: Arc<Group>) {
    let mut incomplete = group.replica.watch_missing_blobs();
    let mut lost_since = None;
    loop {
        if incomplete.wait_for(|incomplete| *incomplete).await.is_err() {
            return;
        }
        group.wait_ready().await;
        match fetch_all(&group).await {
            Ok(pass) if pass.is_over(&mut lost_since) => {
                lost_since = None;
                match end(&group, &pass).await {
                    Ok(()) => continue,
                    Err(why) => {
                        tracing::warn!(group = %group.id(), why, "replica has all blobs, but is still marked, retrying")
                    }
                }
            }
            Ok(pass) => tracing::warn!(
                group = %group.id(), fetched = pass.fetched, missing = pass.missing, why = pass.why,
                "replica is still missing blobs, retrying"
            ),
            Err(why) => tracing::warn!(group = %group.id(), why, "replica is still missing blobs, retrying"),
        }
        sleep(RETRY_AFTER).await;
    }
}

/// The result of a pass over all names.
struct Pass {
    /// Of the state that was read.
    generation: u32,
    fetched: u64,
    /// Blobs that could not be fetched: their number, and the sum of their hashes, which identifies them.
    missing: u64,
    which: u64,
    /// Whether all of these are lost: all members responded, and none has an intact copy.
    is_certain: bool,
    /// Why one of them could not be fetched.
    why: String,
}

impl Pass {
    /// Whether nothing more will arrive: all blobs are here, or the missing ones have been lost for long enough.
    /// Remembers which those are, and since when.
    fn is_over(&self, lost_since: &mut Option<(u64, Instant)>) -> bool {
        if self.missing == 0 || !self.is_certain {
            *lost_since = None;
            return self.missing == 0;
        }
        let (which, since) = lost_since.unwrap_or((self.which, Instant::now()));
        let since = if which == self.which { since } else { Instant::now() };
        *lost_since = Some((self.which, since));
        since.elapsed() >= LOST_AFTER
    }
}

/// Fetches the missing blobs, as far as possible.
async fn fetch_all(group: &Arc<Group>) -> Result<Pass, String> {
    let generation = group.replica.space().generation;
    count_missing(group).await?;
    let mut pass = Pass { generation, fetched: 0, missing: 0, which: 0, is_certain: true, why: String::new() };
    let mut after = None;
    loop {
        let page = named_blobs(group, after).await?;
        let fetched_before = pass.fetched;
        let mut silent = 0;
        let missing = group.gate.hold(page.clone()).await?;
        let fetches = stream::iter(missing).map(|blob| async move {
            (blob, group.gate.fetch(&group.holders(None).sources(blob), blob, Urgency::Bulk).await)
        });
        let mut fetches = pin!(fetches.buffer_unordered(FETCHES_MAX));
        while let Some((blob, got)) = fetches.next().await {
            match got {
                Ok(()) => {
                    pass.fetched += 1;
                    group.set_missing_blobs(group.missing_blobs().saturating_sub(1));
                }
                Err(why) => {
                    pass.missing += 1;
                    pass.which =
                        pass.which.wrapping_add(u64::from_be_bytes(blob.hash[..8].try_into().unwrap_or_default()));
                    pass.why = format!("blob {blob}: {why}");
                    silent += usize::from(!why.is_certain());
                }
            }
            if silent > SILENT_MAX {
                break;
            }
        }
        pass.is_certain &= silent == 0;
        after = page.last().copied();
        if page.len() < PAGE_ROWS as usize {
            return Ok(pass);
        }
        // Possibly no member can be reached.
        if silent > 0 && pass.fetched == fetched_before {
            sleep(RETRY_AFTER).await;
        }
    }
}

/// Marks the replica as complete.
async fn end(group: &Arc<Group>, pass: &Pass) -> Result<(), String> {
    group.gate.sync().await?;
    group.set_missing_blobs(0);
    // Another snapshot may have been installed in the meantime.
    let replica = group.replica.clone();
    let generation = pass.generation;
    let marked = spawn_blocking(move || replica.mark_complete(generation)).await;
    marked.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    if pass.missing > 0 {
        tracing::error!(
            group = %group.id(), lost = pass.missing, why = pass.why,
            "message parts lost, no member has an intact copy; run `securanet scrub` to list them"
        );
    }
    tracing::info!(group = %group.id(), fetched = pass.fetched, "replica has all available blobs");
    Ok(())
}

/// Counts the missing blobs, to show operators the progress: fetching may take hours.
async fn count_missing(group: &Arc<Group>) -> Result<(), String> {
    let mut after = None;
    let mut missing = 0;
    loop {
        let page = named_blobs(group, after).await?;
        after = page.last().copied();
        let rows = page.len();
        missing += group.gate.count_missing(page).await?;
        if rows < PAGE_ROWS as usize {
            group.set_missing_blobs(missing);
            return Ok(());
        }
    }
}

/// The next blobs that the state names.
async fn named_blobs(group: &Arc<Group>, after: Option<BlobId>) -> Result<Vec<BlobId>, String> {
    let group = group.clone();
    let asked = spawn_blocking(move || {
        let (view, space) = group.replica.view();
        securanet_engine::answer(&*view, space, &Query::Blobs { after, rows_max: PAGE_ROWS })
    });
    match asked.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())? {
        Answer::Blobs(blobs) => Ok(blobs),
        // The directory group names none.
        Answer::WrongGroup => Ok(Vec::new()),
        other => Err(format!("unexpected reply from the engine: {other:?}")),
    }
}
