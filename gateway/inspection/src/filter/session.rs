//! All filters of one transaction.
//!
//! Content is passed on in blocks. So a small message uses a connection to clamd or rspamd only while it is scanned, however
//! slow its client is.

use std::sync::Arc;

use futures::future::join_all;
use securanet_gateway::{
    inspection::{Circumstances, Filtered, Filtering, Finding, Stage},
    store::BoxFuture,
};

use super::{Filter, Transaction, run::Run};

const BLOCK_BYTES: usize = 64 * 1024;

pub(super) struct Session {
    transaction: Transaction,
    runs: Vec<Run>,
    block: Vec<u8>,
}

impl Session {
    pub(super) fn new(filters: Vec<Arc<Filter>>, transaction: Transaction) -> Self {
        Self { transaction, runs: filters.into_iter().map(Run::new).collect(), block: Vec::new() }
    }

    async fn check(&mut self, stage: Stage) -> Option<Finding> {
        let is_data = matches!(stage, Stage::Data(_));
        self.transaction.stages.push(stage);
        let (transaction, last) = (&self.transaction, self.transaction.stages.len() - 1);
        if is_data {
            self.runs.retain(|run| run.covers(transaction, &transaction.stages));
        }
        let mut refusal = None;
        for run in &mut self.runs {
            if refusal.is_none() && (is_data || run.covers(transaction, &transaction.stages[last..])) {
                refusal = run.stage(transaction).await;
            }
        }
        if refusal.is_some() {
            self.transaction.stages.pop();
            self.runs.iter_mut().for_each(|run| run.stages_sent = run.stages_sent.min(last));
        }
        refusal
    }

    async fn flush(&mut self, is_last: bool) {
        join_all(self.runs.iter_mut().map(|run| run.write(&self.transaction, &self.block, is_last))).await;
        self.block.clear();
    }
}

impl Filtering for Session {
    fn stage(&mut self, stage: Stage) -> BoxFuture<'_, Option<Finding>> {
        Box::pin(self.check(stage))
    }

    fn prepare(&mut self, circumstances: Circumstances) {
        self.transaction.circumstances = circumstances;
    }

    fn begin_content(&mut self, received: &[u8]) {
        self.transaction.received = received.to_vec();
    }

    fn pause(&mut self) {
        self.runs.iter_mut().for_each(Run::pause);
    }

    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.block.len() >= BLOCK_BYTES {
                self.flush(false).await;
            }
            if !self.runs.is_empty() {
                self.block.extend_from_slice(bytes);
            }
        })
    }

    fn finish(mut self: Box<Self>) -> BoxFuture<'static, Filtered> {
        Box::pin(async move {
            self.flush(true).await;
            let mut filtered = Filtered::default();
            for (line, outcome) in self.runs.into_iter().map(Run::into_result) {
                let line: String = line.chars().map(|c| if c.is_ascii() { c } else { '?' }).collect();
                filtered.fields += &format!("X-Filter-Result: {line}\r\n");
                filtered.findings.extend(outcome.findings);
                filtered.changes.extend(outcome.changes);
            }
            filtered
        })
    }
}
