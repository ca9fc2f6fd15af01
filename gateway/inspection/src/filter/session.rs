//! All filters of one transaction.
//!
//! Content is passed on in blocks. So a small message uses a connection to clamd or rspamd only while it is scanned, however
//! slow its client is.
//!
//! Behind a relay the client is known only with the first block, so milters get the commands then. A peer on this machine is
//! more often a program than a relay: milters get its commands at once, and begin anew if its header names another client.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use securanet_gateway::{
    mail::inspection::{Circumstances, Edits, Filtered, Filtering, Finding, RefusedRecipient, Rule, Stage},
    model::screening::Action,
    store::BoxFuture,
};
use tokio::time::Instant;

use super::{
    Filter, Transaction,
    chain::Chain,
    client::Client,
    run::{Piece, Run},
};

const BLOCK_BYTES: usize = 64 * 1024;
/// Time for all milters together in one step, however often they report progress. A client waits five minutes for most
/// replies (RFC 5321 4.5.3.2).
const MILTERS_TIME_MAX: Duration = Duration::from_secs(280);

pub(super) struct Session {
    transaction: Transaction,
    runs: Vec<Run>,
    block: Vec<u8>,
    chain: Chain,
    /// The header has yet to name the client.
    awaits_client: bool,
}

impl Session {
    pub(super) fn new(filters: Vec<Arc<Filter>>, transaction: Transaction) -> Self {
        let runs = filters.into_iter().map(Run::new).collect();
        Self { transaction, runs, block: Vec::new(), chain: Chain::InHeader(Vec::new()), awaits_client: false }
    }

    async fn check(&mut self, stage: Stage) -> Option<Finding> {
        let is_data = matches!(stage, Stage::Data(_));
        self.transaction.stages.push(stage);
        let transaction = &self.transaction;
        let last = self.transaction.stages.len() - 1;
        if is_data {
            self.runs.retain(|run| run.covers(transaction, &transaction.stages));
        }
        if self.awaits_client && !transaction.opening.peer.ip().is_loopback() {
            return None;
        }
        let mut refusal = None;
        let until = Instant::now() + MILTERS_TIME_MAX;
        for run in &mut self.runs {
            if refusal.is_none() && (is_data || run.covers(transaction, &transaction.stages[last..])) {
                refusal = run.stage(transaction, until).await;
            }
        }
        if refusal.is_some() {
            self.transaction.stages.pop();
            self.runs.iter_mut().for_each(|run| run.stages_sent = run.stages_sent.min(last));
        }
        refusal
    }

    async fn flush(&mut self, is_last: bool) {
        if std::mem::take(&mut self.awaits_client)
            && let Some(client) = Client::of_relay(&self.block, is_last, &self.transaction.opening)
        {
            self.transaction.client = client;
            self.runs.iter_mut().for_each(Run::restart);
        }
        let transaction = &self.transaction;
        let bytes = &self.block[..];
        let until = Instant::now() + MILTERS_TIME_MAX;
        let (mut milters, scanners): (Vec<_>, Vec<_>) = self.runs.iter_mut().partition(|run| run.is_milter());
        let mut scans = Vec::with_capacity(scanners.len());
        for run in scanners {
            scans.push(run.write(transaction, Piece::Bytes { bytes, is_last }, until));
        }
        futures::join!(join_all(scans), self.chain.write(&mut milters, transaction, bytes, is_last, until));
        self.block.clear();
    }

    async fn end(mut self) -> (Filtered, Edits) {
        self.flush(true).await;
        let (changes, mut edits) = self.chain.into_changes();
        let mut filtered = Filtered { changes, ..Filtered::default() };
        for mut run in self.runs {
            edits.refusals.append(&mut run.late_refusals);
            let Some((line, outcome)) = run.into_result() else { continue };
            let line: String = line.chars().map(|c| if c.is_ascii() { c } else { '?' }).collect();
            filtered.fields += &format!("X-Filter-Result: {line}\r\n");
            filtered.findings.extend(outcome.findings);
            filtered.changes.extend(outcome.changes);
        }
        (filtered, edits)
    }
}

impl Filtering for Session {
    fn prepare(&mut self, circumstances: Circumstances) {
        // Nothing that a submitter writes into the header makes it another client.
        self.awaits_client = circumstances.is_relayed && self.transaction.opening.user.is_none();
        self.transaction.circumstances = circumstances;
    }

    fn stage(&mut self, stage: Stage) -> BoxFuture<'_, Option<Finding>> {
        Box::pin(self.check(stage))
    }

    fn note_refused(&mut self, recipient: RefusedRecipient) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let until = Instant::now() + MILTERS_TIME_MAX;
            for run in &mut self.runs {
                run.note_refused(&self.transaction, &recipient, until).await;
            }
        })
    }

    fn pause(&mut self) {
        self.runs.iter_mut().for_each(Run::pause);
    }

    fn begin_content(&mut self, received: &[u8]) {
        self.transaction.received = received.to_vec();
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

    fn finish(self: Box<Self>) -> BoxFuture<'static, Filtered> {
        Box::pin(async move {
            let (mut filtered, edits) = self.end().await;
            filtered.findings.extend(edits.refusals.into_iter().map(|(_, finding)| finding));
            if edits.is_body_replaced || !edits.envelope.is_empty() {
                let rule = Rule::Fixed(Action::Quarantine, Edits::NOT_MADE);
                filtered.findings.push(Finding::new("milters", "body and envelope cannot be changed here", rule));
            }
            filtered
        })
    }

    fn finish_with_edits(self: Box<Self>) -> BoxFuture<'static, (Filtered, Edits)> {
        Box::pin(self.end())
    }
}
