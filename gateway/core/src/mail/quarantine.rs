//! Upkeep of the quarantine: deletes old messages unless the cluster is paused, and sends each recipient at most one
//! notice a day.

use std::{fmt::Write, time::Duration};

use securanet_model::{
    Freshness, StoreError,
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
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !is_leader() {
            metric::quarantine_bytes(0);
        }
        while is_leader() && client.supports_screening(GROUP) {
            match step(client).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => tracing::info!(%error, "upkeep of the quarantine postponed"),
            }
            break;
        }
    }
}

/// Returns whether it has sent notices, so that more may be due.
async fn step(client: &StoreClient) -> Result<bool, StoreError> {
    let QuarantineDue { has_expired, notices, size_bytes } =
        client.read_group(GROUP, queries::quarantine_due(clock::now()), Freshness::Any).await?;
    metric::quarantine_bytes(size_bytes);
    if has_expired && !client.is_paused(Freshness::Any).await? && !client.is_paused(Freshness::Now).await? {
        client.screening(GROUP, ScreeningCommand::Expire).await?;
    }
    let mut has_sent = false;
    for due in notices {
        let fan_out = match client.read(queries::account_by_id(due.account)).await? {
            Some(account) => Some(Box::new(notice(&account, &due).fan_out(client, &account).await?)),
            None => None,
        };
        let until = due.messages.iter().map(|message| message.record.at).max().filter(|_| !due.more);
        let announce = ScreeningCommand::Announce(due.account, until.unwrap_or_else(clock::now), fan_out);
        has_sent |= client.screening(GROUP, announce).await? == ScreeningReply::Done;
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
