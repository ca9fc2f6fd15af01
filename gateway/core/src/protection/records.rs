//! Logs messages that were not simply delivered, and stores their records for `securanet trace` in the background, so that
//! a rejection needs no majority. Records that do not fit the buffer are only in the log.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use securanet_model::{
    GroupId,
    screening::{GROUP, ROWS_MAX, Record, ScreeningCommand},
};
use tokio::{sync::Notify, time::sleep};

use super::Protection;
use crate::{mail::residency, metric, store::client::StoreClient};

/// Records without a shard yet, and records for each shard.
const WAITING_MAX: usize = 10_000;
/// Pause after a command, so that a flood of spam causes few of them; and after a failure.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Recorder {
    /// Each with the shards of the message's local sender and recipients.
    waiting: Mutex<Vec<(Vec<GroupId>, Record)>>,
    added: Notify,
}

/// The records for one shard. Each shard has its own, so that one without a majority delays no other.
#[derive(Default)]
struct Backlog {
    records: VecDeque<Record>,
    is_writing: bool,
}

impl Recorder {
    pub(super) async fn run(&self, client: &StoreClient) {
        let mut backlogs: BTreeMap<GroupId, Backlog> = BTreeMap::new();
        let mut writes = FuturesUnordered::new();
        loop {
            for (group, backlog) in &mut backlogs {
                if !backlog.is_writing && !backlog.records.is_empty() {
                    backlog.is_writing = true;
                    let count = backlog.records.len().min(ROWS_MAX);
                    writes.push(write(client, *group, backlog.records.drain(..count).collect()));
                }
            }
            tokio::select! {
                placed = self.take(client) => {
                    for (group, record) in placed {
                        let records = &mut backlogs.entry(group).or_default().records;
                        if records.len() < WAITING_MAX {
                            records.push_back(record);
                        }
                    }
                }
                Some(group) = writes.next() => backlogs.entry(group).or_default().is_writing = false,
            }
        }
    }

    /// Waits for records whose shard is known. None is lost if the future is dropped.
    async fn take(&self, client: &StoreClient) -> Vec<(GroupId, Record)> {
        let is_common = |parties: &[GroupId]| parties.is_empty() || parties.contains(&GROUP);
        loop {
            if self.waiting.lock().is_empty() {
                self.added.notified().await;
                continue;
            }
            let needs_layout = self.waiting.lock().iter().any(|(parties, _)| !is_common(parties));
            let layout = if needs_layout { client.layout().await.ok() } else { None };
            let mut placed = Vec::new();
            self.waiting.lock().retain(|(parties, record)| {
                let by_layout = || residency::records(layout.as_deref()?, parties);
                let group = if is_common(parties) { Some(GROUP) } else { by_layout() };
                placed.extend(group.map(|group| (group, record.clone())));
                group.is_none()
            });
            if !placed.is_empty() {
                return placed;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Repeats the command until the shard has the records; returns the shard.
async fn write(client: &StoreClient, group: GroupId, records: Vec<Record>) -> GroupId {
    while client.screening(group, ScreeningCommand::Record(records.clone())).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
    sleep(PAUSE).await;
    group
}

impl Protection {
    /// Logs, counts and stores what has happened to a message of no restricted placement.
    pub fn record(&self, record: Record) {
        self.record_for(Vec::new(), record);
    }

    /// Logs, counts and stores what has happened to a message whose local sender and recipients are in these shards.
    pub fn record_for(&self, parties: Vec<GroupId>, record: Record) {
        for decision in &record.decisions {
            metric::screened(decision.action.name(), &decision.check);
            tracing::info!(
                mail = record.trace_id, message_id = record.message_id, from = %record.sender,
                action = decision.action.name(), check = decision.check, result = decision.result,
                policy = decision.policy, recipients = decision.count, "message screened"
            );
        }
        let mut waiting = self.recorder.waiting.lock();
        if waiting.len() < WAITING_MAX {
            waiting.push((parties, record));
            self.recorder.added.notify_one();
        }
    }
}
