//! Sets the holds of suspected accounts in shards that open later: any shard may queue their forwarded mail.
//!
//! Each gateway does this for each shard that is new to it, so also for all shards after its start.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use securanet_model::{Freshness, GroupId, StoreError, directory::Account, level::Level, outbound::Action, queries};
use tokio::time::{Instant, sleep};

use super::measures::{hold_new_mail_in, operate_in};
use crate::store::client::StoreClient;

/// Interval between reads of the layout, which is cached.
const INTERVAL: Duration = Duration::from_secs(1);
/// A shard is visited a second time after this long: a measure that began before it opened is recorded by then.
const SECOND_VISIT_AFTER: Duration = Duration::from_secs(120);

/// What a gateway knows of the shards.
#[derive(Default)]
struct Visits {
    /// The shards at its start. An operator may have released single messages there, so queued mail is left alone.
    first: Option<BTreeSet<GroupId>>,
    /// When the second visit of a shard is due; none after it.
    visited: BTreeMap<GroupId, Option<Instant>>,
    /// The shards whose failure is logged.
    failed: BTreeSet<GroupId>,
}

/// Never returns.
pub(super) async fn follow(client: &StoreClient) {
    let mut visits = Visits::default();
    loop {
        sleep(INTERVAL).await;
        if client.store().level(GroupId::DIRECTORY) >= Level::PLACEMENTS
            && let Err(error) = visits.visit_due_shards(client).await
        {
            tracing::debug!(%error, "holds not compared with the shards, retrying");
        }
    }
}

impl Visits {
    async fn visit_due_shards(&mut self, client: &StoreClient) -> Result<(), StoreError> {
        let layout = client.layout().await?;
        let shards: BTreeSet<GroupId> = layout.shards_in_use().map(|shard| shard.group).collect();
        let first = self.first.get_or_insert_with(|| shards.clone());
        let now = Instant::now();
        let mut due = Vec::new();
        for shard in shards {
            let visit = self.visited.get(&shard);
            // Shards are added only for placements with sites.
            let has_sites = layout.placement_of(shard).is_some_and(|placement| !placement.sites.is_empty());
            if has_sites && visit.is_none_or(|second| second.is_some_and(|second| second <= now)) {
                due.push((shard, visit.is_none() && !first.contains(&shard)));
            }
        }
        if due.is_empty() {
            return Ok(());
        }
        let mut suspects = Vec::new();
        for (address, _) in client.read_as(queries::suspects(), Freshness::Now).await? {
            suspects.extend(client.read_as(queries::account_by_address(address), Freshness::Now).await?);
        }
        let mut holding = Vec::new();
        for &(shard, is_new) in &due {
            holding.push(hold_in(client, shard, &suspects, is_new));
        }
        let outcomes = join_all(holding).await;
        for ((shard, _), outcome) in due.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => {
                    let is_first = !self.visited.contains_key(&shard);
                    self.visited.insert(shard, is_first.then(|| Instant::now() + SECOND_VISIT_AFTER));
                }
                Err(error) if self.failed.insert(shard) => {
                    tracing::warn!(group = %shard, %error, "forwarded mail of suspects not held in this group, retrying");
                }
                Err(_) => {}
            }
        }
        Ok(())
    }
}

/// `is_new`: also holds what the shard has queued since it opened.
async fn hold_in(client: &StoreClient, shard: GroupId, suspects: &[Account], is_new: bool) -> Result<(), StoreError> {
    for account in suspects {
        hold_new_mail_in(client, shard, account, true).await?;
        // An operator may have ended the hold in all shards a moment ago.
        let (restrictions, _) = client.read_as(queries::restrictions(account.id), Freshness::Now).await?;
        if restrictions.suspicion.is_none() {
            hold_new_mail_in(client, shard, account, false).await?;
        } else if is_new {
            operate_in(client, shard, account, &Action::Hold).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use securanet_model::{
        Command,
        outbound::OutboundCommand,
        protection::{Measure, ProtectionCommand},
    };

    use super::*;
    use crate::store::test_shards::Shards;

    #[tokio::test(start_paused = true)]
    async fn hold_reaches_shards_that_open_later_also_after_a_failure() {
        let (shards, accounts) = Shards::with_directory(Level::NEWEST, 2);
        let (client, suspect) = (StoreClient::new(shards.clone()), &accounts[1]);
        client
            .directory(ProtectionCommand::Suspect(suspect.id, Measure::Hold, "spam".to_owned()).into())
            .await
            .unwrap();
        let mut visits = Visits::default();
        let mut written = async || {
            shards.records().requests.clear();
            visits.visit_due_shards(&client).await.unwrap();
            shards.written_shards()
        };
        assert_eq!(written().await, [0_u32; 0]);

        shards.add_restricted_shards(&["europe", "asia"]);
        *shards.broken.lock() = Some(GroupId::new(4));
        assert_eq!(written().await, [3, 4]);
        *shards.broken.lock() = None;
        assert_eq!(written().await, [4]);
        let hold = OutboundCommand::HoldForwarding(suspect.id, suspect.address.clone(), true);
        assert_eq!(shards.commands(), [Command::Outbound(hold)]);
        assert_eq!(written().await, [0_u32; 0]);
    }
}
