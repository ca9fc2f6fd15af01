//! Transfers the pages of an account to the target. A move has one page in memory at a time.

use std::{slice, time::Duration};

use securanet_model::{
    BlobId, Freshness, GroupId, Query, StoreError, Token,
    moves::{MoveRefusal, MoveReply, PAGE_BYTES_MAX, Page, Position, TargetStep, Transfer, Waiting},
    placement::Shard,
    queries::{self, TypedQuery},
};
use tokio::time::{Instant, sleep};

use super::{
    client::{Client, Step, failed, unexpected},
    observe,
};
use crate::runtime;

/// Bytes of rows, and of content, in the first page. It must arrive in time over the narrowest supported link.
const BUDGET_BYTES_MIN: u64 = 64 << 10;
/// Content of a page. The target's deliveries wait behind it at the gate.
const BUDGET_BYTES_MAX: u64 = 4 << 20;
/// Blobs of a page.
const BLOBS_MAX: u32 = 256;
/// The budget doubles after an import that was faster than this, and halves after a slower one.
const IMPORT_MILLIS: u64 = 500;
/// A page is followed by a pause this many times as long, so that most requests of other accounts meet no import.
const PAUSE_FACTOR: u32 = 3;
/// The longest pause. A slower page has mostly waited for the network.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The transfer of one attempt.
pub(super) struct Copier<'c> {
    client: &'c Client,
    transfer: Transfer,
    pub(super) position: Position,
    /// Whether the target's stores may lack the blobs. Without sites, each store has all of them already.
    sends_blobs: bool,
    budget_bytes: u64,
    blobs_max: u32,
}

/// Whether the account is served while a page is copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// It is: the bulk rate limit applies.
    Bulk,
    /// It is frozen since this index of the source's log, and only its last changes are left.
    Urgent(u64),
}

/// A page that was imported.
pub(super) struct Copied {
    pub(super) is_last: bool,
    pub(super) bytes: u64,
}

impl<'c> Copier<'c> {
    /// Continues the attempt in the target; none if the account has arrived there, with the index of the reply.
    pub(super) async fn open(client: &'c Client, transfer: Transfer) -> Step<(Option<Self>, u64)> {
        let target = transfer.ticket.target;
        loop {
            let position = match client.target(transfer, TargetStep::Open).await? {
                (MoveReply::More, _) => continue,
                (MoveReply::Position(position), _) => position,
                (MoveReply::Arrived, index) => return Ok((None, index)),
                (reply, _) => return Err(refused(target, &reply)),
            };
            let sends_blobs = client.shard_in_layout(target).await?.is_none_or(|shard| shard.replicas.is_some());
            let copier =
                Self { client, transfer, position, sends_blobs, budget_bytes: BUDGET_BYTES_MIN, blobs_max: 16 };
            return Ok((Some(copier), 0));
        }
    }

    /// Copies the next page.
    pub(super) async fn next(&mut self, pace: Pace) -> Step<Copied> {
        let ticket = self.transfer.ticket;
        let read_at = Instant::now();
        let (page, bytes) = self.read(pace).await?;
        let reading = read_at.elapsed();
        let is_last = page.is_last();
        if page.next == self.position.cursor {
            return Ok(Copied { is_last, bytes: 0 });
        }
        if pace == Pace::Bulk {
            self.client.router.network.rate_limit().wait(usize::try_from(bytes).unwrap_or(usize::MAX)).await;
        }
        let next = page.next.clone();
        let began = Instant::now();
        self.position = match self.client.target(self.transfer, TargetStep::Import(page)).await?.0 {
            MoveReply::Position(position) => position,
            reply => return Err(refused(ticket.target, &reply)),
        };
        let importing = began.elapsed();
        let is_fast = importing.as_millis() < u128::from(IMPORT_MILLIS);
        let budget_bytes = if is_fast { self.budget_bytes * 2 } else { self.budget_bytes / 2 };
        self.budget_bytes = budget_bytes.clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX);
        observe::copied(bytes);
        observe::step(ticket, if pace == Pace::Bulk { "import" } else { "import-frozen" }).await;
        if pace == Pace::Bulk && !is_last {
            sleep(((reading + importing) * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
        // The target may have taken the page of a deposed leader instead.
        Ok(Copied { is_last: is_last && self.position.cursor == next, bytes })
    }

    /// The next page within the budget, and the bytes that it causes to be sent.
    async fn read(&mut self, pace: Pace) -> Step<(Box<Page>, u64)> {
        let (group, epoch) = (self.client.shard, self.transfer.epoch);
        loop {
            let (budget_bytes, blobs_max, freshness) = match pace {
                Pace::Bulk => (self.budget_bytes, self.blobs_max, Freshness::Now),
                // It saves a round trip. Release is refused unless the copy has all changes.
                Pace::Urgent(index) => (u64::MAX, BLOBS_MAX, Freshness::AtLeast(Token { group, epoch, index })),
            };
            let bytes_max = u32::try_from(budget_bytes).unwrap_or(u32::MAX).min(PAGE_BYTES_MAX);
            let query = queries::move_page(self.transfer, self.position.clone(), bytes_max, blobs_max);
            let mut page = self.client.query(group, query, freshness).await?.ok_or(Waiting::Aborted)?;
            let content_bytes = self.measure(&mut page).await?;
            let content_bytes = if self.sends_blobs { content_bytes } else { 0 };
            if content_bytes > budget_bytes && blobs_max > 1 {
                self.blobs_max /= 2;
                continue;
            }
            if !page.blobs.is_empty() && content_bytes < budget_bytes / 2 {
                self.blobs_max = (self.blobs_max * 2).min(BLOBS_MAX);
            }
            let bytes = page.size_bytes() as u64 + content_bytes;
            return Ok((page, bytes));
        }
    }

    /// Fills in the sizes of the blobs, and returns their sum. It fails if one was collected since the page was read;
    /// the next try reads the page again, without the expunged message.
    async fn measure(&self, page: &mut Page) -> Step<u64> {
        let shard = self.client.shard;
        let mut sizes = self.sizes(page.blobs.iter().map(|blob| blob.id).collect()).await?.into_iter();
        for blob in &mut page.blobs {
            let mut size = sizes.next().flatten();
            if size.is_none() {
                // A replica that installed a snapshot may not have fetched it yet.
                if let Err(error) = self.client.router.read_through(shard, slice::from_ref(&blob.id)).await {
                    let is_named = self.client.peek(shard, queries::blobs_reachable(vec![blob.id])).await? == [true];
                    return Err(if is_named { failed(shard, &error) } else { Waiting::Unavailable(shard) });
                }
                size = self.sizes(vec![blob.id]).await?.pop().flatten();
            }
            blob.size_bytes = size.ok_or(Waiting::Unavailable(shard))?;
        }
        Ok(page.blobs.iter().map(|blob| blob.size_bytes).sum())
    }

    async fn sizes(&self, ids: Vec<BlobId>) -> Step<Vec<Option<u64>>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let shard = self.client.shard;
        let blobs = self.client.router.blobs.clone();
        let read = move || ids.into_iter().map(|id| blobs.size_bytes(id)).collect::<Result<Vec<_>, _>>();
        let sizes = runtime::spawn_blocking(read).await.map_err(|_| Waiting::Unavailable(shard))?;
        sizes.map_err(|error| failed(shard, &StoreError::Damaged(error.to_string())))
    }
}

impl Client {
    pub(super) async fn shard_in_layout(&self, group: GroupId) -> Step<Option<Shard>> {
        let TypedQuery { query, unpack } = queries::layout(None);
        let layout = self.peek(GroupId::DIRECTORY, TypedQuery { query: Query::Directory(query), unpack }).await?;
        Ok(layout.and_then(|layout| layout.shard(group).cloned()))
    }
}

/// The reason for waiting after a reply that does not let the move continue.
pub(super) fn refused(group: GroupId, reply: &MoveReply) -> Waiting {
    match reply {
        MoveReply::Occupied => Waiting::TargetOccupied,
        MoveReply::Refused(MoveRefusal::Outdated) | MoveReply::Arrived => Waiting::Aborted,
        MoveReply::Refused(MoveRefusal::AccountBusy) => Waiting::AccountBusy,
        MoveReply::Refused(MoveRefusal::TooMany(_)) => Waiting::SourceBusy,
        other => unexpected(group, other),
    }
}
