//! Queues mail in another shard of the same placement when the shard of its mailboxes has lost its majority.
//!
//! The message is committed to the other shard's queue as a fan-out, and the client gets 250. The queue delivers it
//! once the lost shard is back. That shard may still commit the original request then: each copy has a repeat key,
//! which identifies the duplicate for 72 hours. After a longer outage, the last message that the shard received may be
//! delivered twice.
//!
//! A shard counts as lost if it has not committed for some seconds and then does not answer a query that needs its
//! majority either. A slow shard is waited for. Two kinds of mail are never queued elsewhere, and the client has to
//! send them again: mail for remote domains, because another queue could not detect the duplicate, and mail with a copy
//! in Sent, which only the account's own shard can store.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use securanet_gateway::{
    mail::residency,
    model::{
        Command, Freshness, GroupId, ReversePath, StoreError,
        delivery::{FanOut, FanOutTarget, QueueCommand},
        queries,
    },
    store::client::StoreClient,
};
use tokio::time::{sleep, timeout};

/// A commit takes less time than this, even during an election. The shard is not probed earlier.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(8);
/// A shard with a majority responds within this time, which is longer than an election.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether these commands can go to another shard's queue.
pub(crate) fn can_requeue(commands: &[Command]) -> bool {
    commands.iter().all(|command| matches!(command, Command::Deliver(_) | Command::Queue(QueueCommand::FanOut(_))))
}

/// Converts the commands for another shard's queue.
pub(crate) fn as_fan_out(group: GroupId, commands: Vec<Command>, sender: &ReversePath) -> Vec<Command> {
    let fan_out = |command| match command {
        Command::Deliver(deliver) => {
            let targets = vec![FanOutTarget { group, to: deliver.to }];
            Command::Queue(QueueCommand::FanOut(FanOut { message: deliver.message, sender: sender.clone(), targets }))
        }
        other => other,
    };
    commands.into_iter().map(fan_out).collect()
}

/// Resolves when the shard has no majority. Call it while a commit is pending.
pub(crate) async fn majority_lost(store: &StoreClient, group: GroupId) {
    loop {
        sleep(COMMIT_TIMEOUT).await;
        if !has_majority(store, group).await {
            return;
        }
    }
}

/// The shards that may queue the mail of a lost one. The first shards are all of `default`, so they need no layout, and
/// hence no directory group.
pub(crate) async fn candidates(
    store: &StoreClient,
    first_shards: u32,
    lost: GroupId,
) -> Result<Vec<GroupId>, StoreError> {
    if lost.get() <= first_shards {
        return Ok((1..=first_shards).map(GroupId::new).filter(|shard| *shard != lost).collect());
    }
    Ok(residency::fallbacks(&*store.layout().await?, lost)?)
}

/// The first of these shards that confirms that it has a majority.
pub(crate) async fn shard_with_majority(store: &StoreClient, shards: Vec<GroupId>) -> Option<GroupId> {
    let probes = shards.into_iter().map(|shard| async move { has_majority(store, shard).await.then_some(shard) });
    let probes: FuturesUnordered<_> = probes.collect();
    probes.filter_map(std::future::ready).next().await
}

async fn has_majority(store: &StoreClient, group: GroupId) -> bool {
    let probe = store.read_group(group, queries::queue_depth(), Freshness::Now);
    matches!(timeout(PROBE_TIMEOUT, probe).await, Ok(Ok(_)))
}
