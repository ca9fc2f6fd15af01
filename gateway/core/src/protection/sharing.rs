//! Sends this gateway's counts to the directory group, and reads those of all gateways and the bans.
//!
//! A gateway without new counts sends nothing, and reads from its nearest replica, so an idle cluster has no traffic for it
//! between sites. A batch whose result is unknown is sent again with the same id.

use std::time::Duration;

use securanet_model::{
    Command, Epoch, Freshness, GroupId, StoreError, Token,
    protection::{Batch, Counter, Cursor, ProtectionCommand},
    queries,
};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::Protection;
use crate::{clock, store::client::request_id};

pub(super) const INTERVAL: Duration = Duration::from_secs(5);
/// A request that takes longer has failed: clients may be waiting for their share of a limit.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Exchanges between two removals of ended counters and bans.
const UPKEEP_EVERY: u32 = 12;

/// What one exchange leaves to the next.
#[derive(Default)]
pub(super) struct Position {
    cursor: Cursor,
    has_read: bool,
    batch: Option<Batch>,
    /// The index of the last batch in the log, until a replica with it was read.
    written: Option<u64>,
}

impl Protection {
    pub(super) async fn share(&self) {
        while !self.client.supports_protection() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let mut position = Position::default();
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for round in (0..UPKEEP_EVERY).cycle() {
            ticks.tick().await;
            if self.settings.not_older_than(Duration::MAX).await.gateways() > 1 && position.has_read {
                self.state.lock().counters.mark(Counter::Gateway(self.hostname.clone()), clock::now());
            }
            self.count_hiding_address();
            let had_bans = !self.state.lock().bans.is_empty();
            self.exchange(&mut position).await;
            if round == 0 || had_bans == self.state.lock().bans.is_empty() {
                self.upkeep().await;
            }
        }
    }

    pub(super) async fn exchange(&self, position: &mut Position) {
        let has_shared = position.has_read;
        let exchanged = async {
            // The shared counters of the last batch replace this gateway's before it forgets that batch.
            if position.written.is_none() {
                self.send(position).await?;
            }
            self.read(position).await
        };
        let result = exchanged.await;
        match (std::mem::replace(&mut self.state.lock().is_sharing, result.is_ok()), result) {
            (true, Err(error)) => tracing::info!(%error, "counters not shared, this gateway counts alone"),
            (false, Ok(())) if has_shared => tracing::info!("counters are shared again"),
            _ => {}
        }
        let waiting = std::mem::take(&mut self.state.lock().waiting);
        waiting.into_values().for_each(|waiting| waiting.notify_waiters());
    }

    async fn send(&self, position: &mut Position) -> Result<(), StoreError> {
        position.batch = position.batch.take().or_else(|| self.next_batch());
        let Some(batch) = position.batch.clone() else { return Ok(()) };
        let command = Command::Directory(ProtectionCommand::Count(batch).into());
        position.written = Some(in_time(self.client.execute(GroupId::DIRECTORY, vec![command])).await?.index);
        position.batch = None;
        Ok(())
    }

    fn next_batch(&self) -> Option<Batch> {
        let mut state = self.state.lock();
        let counts = state.counters.take_unsent();
        let bans = state.bans.take_unsent();
        let used = Vec::from_iter(std::mem::take(&mut state.used));
        (counts.len() + bans.len() + used.len() > 0).then(|| Batch { id: *request_id().bytes(), counts, bans, used })
    }

    async fn read(&self, position: &mut Position) -> Result<(), StoreError> {
        let at_least = |index| Freshness::AtLeast(Token { group: GroupId::DIRECTORY, epoch: Epoch::new(0), index });
        let as_of = position.written.map_or(Freshness::Any, at_least);
        loop {
            let changes = in_time(self.client.read_as(queries::protection_changes(position.cursor), as_of)).await?;
            let mut state = self.state.lock();
            state.counters.update(changes.counters, !changes.more, clock::now());
            state.bans.update(changes.bans);
            position.cursor = changes.cursor;
            if !changes.more {
                (position.written, position.has_read) = (None, true);
                return Ok(());
            }
        }
    }

    /// Removes what has ended, and finds the addresses of the nodes if there are bans.
    async fn upkeep(&self) {
        let settings = self.settings.last();
        let now = clock::now();
        let has_bans = {
            let mut state = self.state.lock();
            state.counters.prune(now);
            state.bans.prune(now);
            !state.bans.is_empty()
        };
        if has_bans {
            let names = settings.nodes.iter().filter_map(|node| node.facts.address.as_deref());
            let lookups = names.map(|name| timeout(Duration::from_secs(1), tokio::net::lookup_host(name)));
            let found = futures::future::join_all(lookups).await.into_iter().flatten().flatten().flatten();
            self.state.lock().node_addresses = found.map(|address| address.ip().to_canonical()).collect();
        }
    }
}

async fn in_time<T>(request: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    let late = |_| StoreError::Unavailable("the directory does not respond".to_owned());
    timeout(TIMEOUT, request).await.map_err(late)?
}
