//! Logs messages that were not simply delivered, and stores their records for `securanet trace` in the background, so that
//! a rejection needs no majority. Records that do not fit the buffer are only in the log.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;
use securanet_model::screening::{GROUP, ROWS_MAX, Record, ScreeningCommand};
use tokio::{sync::Notify, time::sleep};

use super::Protection;
use crate::{metric, store::client::StoreClient};

const WAITING_MAX: usize = 10_000;
/// Pause after a command, so that a flood of spam causes few of them; and after a failure.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Recorder {
    waiting: Mutex<VecDeque<Record>>,
    added: Notify,
}

impl Recorder {
    pub(super) async fn run(&self, client: &StoreClient) {
        loop {
            let records: Vec<_> = self.waiting.lock().iter().take(ROWS_MAX).cloned().collect();
            let count = records.len();
            if count == 0 {
                self.added.notified().await;
            } else if client.screening(GROUP, ScreeningCommand::Record(records)).await.is_ok() {
                self.waiting.lock().drain(..count);
                sleep(PAUSE).await;
            } else {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

impl Protection {
    /// Logs, counts and stores what has happened to a message.
    pub fn record(&self, record: Record) {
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
            waiting.push_back(record);
            self.recorder.added.notify_one();
        }
    }
}
