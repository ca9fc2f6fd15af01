//! Upkeep of the quarantines: deletes old messages unless the cluster is paused, and sends each recipient at most one
//! notice a day from each.

use std::{fmt::Write, time::Duration};

use futures::future::join_all;
use securanet_model::{
    Freshness, GroupId, StoreError,
    directory::Account,
    queries::{self, QuarantineDue},
    screening::{GROUP, ScreeningCommand, ScreeningReply, Unannounced},
};

use crate::{
    clock,
    mail::{
        notice::{Notice, date_time},
        visible::visible,
    },
    metric,
    store::client::{StoreClient, request_id},
};

const INTERVAL: Duration = Duration::from_secs(10);

/// Does the work that is due while `is_leader` holds; never returns.
pub async fn maintain(client: &StoreClient, is_leader: impl Fn() -> bool) {
    maintain_led(client, |_| is_leader()).await;
}

/// Does the work that is due in each quarantine while `is_leader` holds for its shard; never returns.
pub async fn maintain_led(client: &StoreClient, is_leader: impl Fn(GroupId) -> bool) {
    let mut quarantines = vec![GROUP];
    loop {
        tokio::time::sleep(INTERVAL).await;
        match client.quarantines().await {
            Ok(present) => quarantines = present,
            Err(error) => tracing::debug!(%error, "layout not read, upkeep of the known quarantines only"),
        }
        let mut upkeeps = Vec::new();
        for group in &quarantines {
            upkeeps.push(keep_up(client, *group, &is_leader));
        }
        // Each has its own limit, so the fullest one is what an alert must see.
        metric::quarantine_bytes(join_all(upkeeps).await.into_iter().max().unwrap_or(0));
    }
}

/// Returns the size of the quarantine; 0 if another node maintains it.
async fn keep_up(client: &StoreClient, group: GroupId, is_leader: &impl Fn(GroupId) -> bool) -> u64 {
    let mut size_bytes = 0;
    while is_leader(group) && client.supports_screening(group) {
        match step(client, group, &mut size_bytes).await {
            Ok(true) => continue,
            Ok(false) => {}
            Err(error) => tracing::info!(%error, %group, "upkeep of the quarantine postponed"),
        }
        break;
    }
    size_bytes
}

/// Returns whether it has sent notices, so that more may be due.
async fn step(client: &StoreClient, group: GroupId, last_size_bytes: &mut u64) -> Result<bool, StoreError> {
    let QuarantineDue { has_expired, notices, size_bytes } =
        client.read_group(group, queries::quarantine_due(clock::now()), Freshness::Any).await?;
    *last_size_bytes = size_bytes;
    if has_expired && !client.is_paused(Freshness::Any).await? && !client.is_paused(Freshness::Now).await? {
        client.screening(group, ScreeningCommand::Expire).await?;
    }
    let mut has_sent = false;
    for due in notices {
        let fan_out = match client.read(queries::account_by_id(due.account)).await? {
            Some(account) => Some(Box::new(notice(&account, &due).fan_out(client, &account).await?)),
            None => None,
        };
        let until = due.messages.iter().map(|message| message.record.at).max().filter(|_| !due.more);
        let announce = ScreeningCommand::Announce(due.account, until.unwrap_or_else(clock::now), fan_out);
        has_sent |= client.screening(group, announce).await? == ScreeningReply::Done;
    }
    Ok(has_sent)
}

fn notice(account: &Account, due: &Unannounced) -> Notice {
    let mut text = "These messages for you are in quarantine, and are deleted after 30 days.\n\
                    If you expect one of them, give its id to your administrator.\n"
        .to_owned();
    // A line has at most 998 bytes.
    let line = |text: &str| visible(text).chars().take(200).collect::<String>();
    for message in &due.messages {
        let reasons: Vec<_> = message.record.decisions.iter().map(|decision| decision.result.as_str()).collect();
        let author = line(&message.author);
        let subject = line(&message.subject);
        let reason = line(&reasons.join(", "));
        let date = date_time(message.record.at);
        let id = message.id;
        let _ = write!(
            text,
            "\nSender:  {author}\nSubject: {subject}\nDate:    {date}\nReason:  {reason}\nId:      {id:016x}\n"
        );
    }
    if due.more {
        text += "\nThere are more; your administrator can list them.\n";
    }
    Notice {
        id: request_id().to_string(),
        domain: account.address.domain().clone(),
        subject: "Messages in quarantine",
        text,
    }
}
