//! Starts the retention of deleted mail in all groups, and purges what the policies no longer keep.
//!
//! Each store purges the shards that it leads. It looks for work in its own replicas, so an idle cluster has no traffic
//! from this. Before each purge it reads the policies again with strong consistency. It never purges by a policy that
//! it does not understand, or for an account that the directory does not know.

#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::future::try_join_all;
use securanet_gateway::{
    clock,
    model::{
        AccountId, Freshness, GroupId, StoreError, UnixMillis,
        deleted::{Amount, DeletedCommand, RemovalState, RemovedAccount, Terms},
        queries,
    },
    store::{client::StoreClient, deleted::DeletedError},
};
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(60);
/// Pause between attempts to start. During an upgrade they only look at the levels in memory.
const START_PAUSE: Duration = Duration::from_millis(250);
/// Time of one pass for the deleted mail of one account, so that no client can keep the purger from the others.
const ACCOUNT_TIME_MAX: Duration = Duration::from_secs(10);

/// Starts the retention as soon as the levels allow, and purges once a minute; never returns. `shards` counts the first
/// shards: later ones retain before they open. `led` returns the groups that this store leads.
pub(crate) async fn maintain(client: &StoreClient, shards: u32, led: impl Fn() -> Vec<GroupId>) {
    let mut is_started = false;
    let mut next_pass = Instant::now() + INTERVAL;
    loop {
        if !is_started {
            is_started = start(client, shards).await;
        }
        if Instant::now() >= next_pass {
            let is_mine = |group: &GroupId| *group != GroupId::DIRECTORY && client.supports_deleted_mail(*group);
            let led: Vec<GroupId> = led().into_iter().filter(is_mine).collect();
            if let Err(error) = pass(client, &led, clock::now()).await {
                tracing::info!(%error, "purge of deleted mail postponed");
            }
            next_pass = Instant::now() + INTERVAL;
        }
        sleep(if is_started { INTERVAL } else { START_PAUSE }).await;
    }
}

/// Starts the retention in the directory group, then in the shards. Returns whether all groups retain.
pub(crate) async fn start(client: &StoreClient, shards: u32) -> bool {
    let start_group = |group| async move {
        if client.read_group(group, queries::retained(), Freshness::Any).await?.is_none() {
            client.deleted(group, DeletedCommand::Start).await?;
        }
        Ok::<(), DeletedError>(())
    };
    let mut started = start_group(GroupId::DIRECTORY).await;
    if started.is_ok() {
        started = try_join_all((1..=shards).map(GroupId::new).map(start_group)).await.map(drop);
    }
    match &started {
        Ok(()) | Err(DeletedError::Store(StoreError::NeedsUpgrade { .. })) => {}
        Err(error) => tracing::debug!(%error, "retention of deleted mail not started yet, retrying"),
    }
    started.is_ok()
}

/// Purges what is due in these shards. A shard that fails does not delay the others.
async fn pass(client: &StoreClient, shards: &[GroupId], now: UnixMillis) -> Result<(), DeletedError> {
    if shards.is_empty() || client.is_paused(Freshness::Any).await? {
        return Ok(());
    }
    let mut result = Ok(());
    for &shard in shards {
        result = result.and(purge_shard(client, shard, now).await);
    }
    let mut after = None;
    loop {
        let page = client.read_group(GroupId::DIRECTORY, queries::removed_accounts(after), Freshness::Any).await?;
        let Some(last) = page.last() else { return result };
        after = Some(last.account.id);
        for removed in &page {
            if shards.contains(&removed.account.group) && is_due(removed, now) {
                result = result.and(settle(client, removed.account.id, now).await);
            }
        }
    }
}

async fn purge_shard(client: &StoreClient, shard: GroupId, now: UnixMillis) -> Result<(), DeletedError> {
    let mut after = None;
    loop {
        let page = client.read_group(shard, queries::accounts_with_deleted(after), Freshness::Any).await?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        after = Some(*last);
        let ids = page.iter().map(|(id, _)| *id).collect();
        let terms = client.read_group(GroupId::DIRECTORY, queries::deleted_terms(ids), Freshness::Any).await?;
        let mut unknown = Vec::new();
        for ((account, totals), terms) in page.into_iter().zip(terms) {
            match terms {
                Some(terms) if terms.is_due(&totals, now) => purge_mail(client, shard, account, now).await?,
                Some(_) => {}
                None => unknown.push(account),
            }
        }
        if let Some(first) = unknown.first() {
            tracing::warn!(%shard, %first, accounts = unknown.len(), "deleted mail not purged: the directory group has no valid policies for its account");
        }
    }
}

async fn purge_mail(
    client: &StoreClient,
    shard: GroupId,
    account: AccountId,
    now: UnixMillis,
) -> Result<(), DeletedError> {
    let deadline = Instant::now() + ACCOUNT_TIME_MAX;
    let mut purged = Amount::default();
    while let Some(terms) = current_terms(client, account).await? {
        let due = client.read_group(shard, queries::deleted_due(account, terms, now), Freshness::Now).await?;
        purged = purged.plus(client.purge_deleted(shard, account, &due).await?);
        if due.is_empty() || Instant::now() >= deadline {
            break;
        }
    }
    tracing::debug!(%account, messages = purged.messages, bytes = purged.bytes, "deleted mail purged");
    Ok(())
}

/// The terms by which an account's mail may be purged now.
async fn current_terms(client: &StoreClient, account: AccountId) -> Result<Option<Terms>, StoreError> {
    if client.is_paused(Freshness::Now).await? {
        return Ok(None);
    }
    let terms = client.read_group(GroupId::DIRECTORY, queries::deleted_terms(vec![account]), Freshness::Now).await?;
    Ok(terms.into_iter().next().flatten())
}

/// Whether a removed account has expired, or its purge or its recovery was interrupted.
fn is_due(removed: &RemovedAccount, now: UnixMillis) -> bool {
    removed.state != RemovalState::Recoverable
        || removed.terms.is_some_and(|terms| terms.has_expired(removed.removed, now))
}

/// Purges a removed account or finishes its recovery, if that is still due by the newest state.
async fn settle(client: &StoreClient, id: AccountId, now: UnixMillis) -> Result<(), DeletedError> {
    if client.is_paused(Freshness::Now).await? {
        return Ok(());
    }
    let removed = client.read_group(GroupId::DIRECTORY, queries::removed_account(id), Freshness::Now).await?;
    let Some(removed) = removed.filter(|removed| is_due(removed, now)) else { return Ok(()) };
    if removed.state != RemovalState::Recovering {
        client.purge_account(&removed).await?;
        tracing::info!(account = %id, address = %removed.account.address, "removed account purged");
    } else if let Some(account) = client.read(queries::account_by_id(id)).await? {
        client.finish_recovery(&account).await?;
    }
    Ok(())
}
