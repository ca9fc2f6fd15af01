//! Trains rspamd with the messages that users move into Junk and out of it. A job that fails is due again after ten minutes.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use securanet_gateway::{
    clock,
    model::{
        Freshness, GroupId, StoreError, queries,
        screening::{ScreeningCommand, ScreeningReply, Training},
    },
    store::{
        Content,
        client::{AccountLocation, StoreClient},
    },
};
use tokio::time::{sleep, timeout};

use super::{Filter, link::Failure};
use crate::{metric, rspamd};

const INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(client: &StoreClient, filters: &[Arc<Filter>]) {
    let filters: Vec<_> = filters.iter().filter(|filter| filter.settings.controller.is_some()).collect();
    if filters.is_empty() {
        return;
    }
    loop {
        sleep(INTERVAL).await;
        let shards = match client.shards_in_use().await {
            Ok(shards) => shards,
            Err(error) => {
                tracing::info!(%error, "training of the spam filter postponed");
                continue;
            }
        };
        // Concurrently, so that shards that cannot be reached do not add up their timeouts.
        let due = join_all(shards.into_iter().map(|group| if_due(client, group))).await;
        for group in due.into_iter().flatten() {
            if let Err(error) = train_shard(client, group, &filters).await {
                tracing::info!(%error, %group, "training of the spam filter postponed");
            }
        }
    }
}

/// The shard, if it has jobs that are due.
async fn if_due(client: &StoreClient, group: GroupId) -> Option<GroupId> {
    if !client.supports_screening(group) {
        return None;
    }
    let is_due = client.read_group(group, queries::training_due(clock::now()), Freshness::Any).await;
    is_due
        .inspect_err(|error| tracing::info!(%error, %group, "training of the spam filter postponed"))
        .ok()?
        .then_some(group)
}

async fn train_shard(client: &StoreClient, group: GroupId, filters: &[&Arc<Filter>]) -> Result<(), StoreError> {
    let ScreeningReply::Taken(jobs) = client.screening(group, ScreeningCommand::TakeTraining).await? else {
        return Ok(());
    };
    for job in jobs {
        train(client, group, job, filters).await?;
        client.screening(group, ScreeningCommand::SettleTraining(job)).await?;
    }
    Ok(())
}

async fn train(
    client: &StoreClient,
    group: GroupId,
    job: Training,
    filters: &[&Arc<Filter>],
) -> Result<(), StoreError> {
    let Some(account) = client.read_nearby(queries::account_by_id(job.account.id)).await? else {
        return Ok(());
    };
    // A job stays in its shard when the account moves.
    let place = if account.epoch > job.account.epoch {
        AccountLocation::of(&account)
    } else {
        AccountLocation { group, account: job.account }
    };
    let content: Box<dyn Content> = match client.store().open(place.group, place.account, job.email).await {
        Err(StoreError::NotFound) => return Ok(()),
        opened => opened?,
    };
    for filter in filters.iter().filter(|filter| filter.settings.covers([account.address.domain()].into_iter())) {
        let controller = filter.settings.controller.as_deref().unwrap_or_default();
        let learning = rspamd::learn(controller, &filter.password, job.is_spam, &*content);
        let learned = timeout(filter.settings.timeout, learning).await;
        let learned = learned.unwrap_or_else(|_| Err(Failure::timeout()));
        filter.note_training(learned.as_ref().err().map(|cause| format!("training at {controller} fails: {cause}")));
        learned.map_err(|cause| StoreError::Unavailable(cause.to_string()))?;
        metric::trained(&filter.settings.name, job.is_spam);
    }
    Ok(())
}
