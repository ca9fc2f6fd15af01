//! Sending one message over one SMTP session: converts the content for the host, runs the transactions, and separates
//! final results from those that are left to another host.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::AtomicBool},
};

use securanet_gateway::model::{
    Freshness, StoreError,
    outbound::{OutboundRecipient, Outcome, RecipientId, State},
    queries,
};

use tokio::time::Instant;

use super::{
    attempt::{Attempt, Connection, LOCAL_ERROR_SECONDS},
    content::{self, ContentFault},
    gate::{Gate, interrupted, unless_stopped},
    hosts::Left,
    job::{self, DeliveryJob, Verdict},
    network::SmtpSession,
    unwanted,
};
use crate::client::{self, Envelope, Sent};

/// Retry interval for unreadable content. An operator must repair the store; only if that takes days, the message is
/// returned.
const DAMAGED_SECONDS: u32 = 3600;

/// A transaction that has ended.
struct Ended {
    /// The positions of the job's recipients that were in its envelope.
    envelope: Vec<usize>,
    sent: Sent,
    /// Whether the session is still usable.
    is_reusable: bool,
    /// As returned by [`SmtpSession::peer`].
    peer: (String, String),
}

/// The result of sending a message to one host.
pub(crate) enum SendResult {
    /// All recipients have a result; whether the host accepted the message for at least one.
    Settled(bool),
    /// The host did not accept the message for these recipients, but another one may. Their results are recorded in the
    /// attempt.
    TryNextHost(DeliveryJob, Left),
    /// The server had already closed the connection. Nothing was sent.
    Stale(DeliveryJob),
    /// The host wants these recipients in a separate transaction (RFC 5321 4.5.3.1.10).
    Again(DeliveryJob),
    /// Interrupted by a shutdown or the end of the lease. Nothing more to do.
    Interrupted,
}

impl Connection {
    /// Sends a message in as many transactions as the host requires.
    pub(crate) async fn send_all(
        &self,
        session: &mut dyn SmtpSession,
        mut job: DeliveryJob,
        attempt: &mut Attempt,
    ) -> SendResult {
        let mut left = HashSet::new();
        loop {
            match self.send(session, job, attempt, &mut left).await {
                SendResult::Again(rest) if session.is_reusable() => job = rest,
                result => return result,
            }
        }
    }

    /// Sends a message in one transaction and records the results. `left` has the recipients that this host did not
    /// accept in earlier transactions.
    async fn send(
        &self,
        session: &mut dyn SmtpSession,
        job: DeliveryJob,
        attempt: &mut Attempt,
        left: &mut HashSet<RecipientId>,
    ) -> SendResult {
        let opening = content::open(&job, session.path());
        let mut source = match unless_stopped(&self.core.shutdown, &job.lease, opening).await {
            Some(Ok(source)) => source,
            // Nothing was sent to the host.
            Some(Err(ContentFault::Unsendable(why))) => {
                let verdict = job::local_verdict(Outcome::Permanent, why.status(), why.to_string());
                let (host, tls) = session.peer();
                attempt.tried.record_all(&job.recipients, &Verdict { host: Some(host), tls: Some(tls), ..verdict });
                return SendResult::TryNextHost(job, Left::Unfit);
            }
            Some(Err(ContentFault::Store(error))) => {
                let verdict = match self.was_cancelled(&job, &error).await {
                    true => job::not_tried(LOCAL_ERROR_SECONDS, "cancelled before it was sent"),
                    false => of_store(&error),
                };
                job.settle_all(attempt.began, &verdict).await;
                return SendResult::Settled(true);
            }
            None => {
                job.stopped(attempt.began).await;
                return SendResult::Interrupted;
            }
        };
        let passed = Arc::new(AtomicBool::new(false));
        let envelope: Vec<usize> =
            (0..job.recipients.len()).filter(|&at| !left.contains(&job.recipients[at].place)).collect();
        let gate = Gate {
            intents: job.intents.clone(),
            lease: job.lease.clone(),
            places: job.places(&envelope),
            shutdown: self.core.shutdown.clone(),
            passed: passed.clone(),
        };
        let passed_on = |&at: &usize| unwanted::for_next_server(&job.recipients[at].recipient, &job.head.fields);
        let passed_on: Vec<_> = envelope.iter().map(passed_on).collect();
        let recipients: Vec<&OutboundRecipient> = passed_on.iter().map(|recipient| &**recipient).collect();
        let view = &job.head.view;
        let message = Envelope {
            sender: &view.sender,
            recipients: &recipients,
            options: &view.options,
            size_bytes: source.size_bytes(),
            eight_bit: source.is_eight_bit(),
            utf8_header: source.has_utf8_header(),
            now: self.core.now(),
        };
        let sent = tokio::select! {
            sent = session.send(&message, &mut source, gate) => Some(sent),
            () = interrupted(&self.core.shutdown, &job.lease, &passed) => None,
        };
        let Some(sent) = sent else {
            job.stopped(attempt.began).await;
            return SendResult::Interrupted;
        };
        let ended = Ended { envelope, sent, is_reusable: session.is_reusable(), peer: session.peer() };
        self.settle(ended, job, attempt, left).await
    }

    /// Whether an operator has cancelled the message. Its content is deleted with its last recipient, so missing
    /// content is not an error then.
    async fn was_cancelled(&self, job: &DeliveryJob, error: &StoreError) -> bool {
        if !matches!(error, StoreError::NotFound) {
            return false;
        }
        let query = queries::outbound_item(job.head.view.item);
        let Ok(item) = self.core.client.read_group(job.handle.group, query, Freshness::Now).await else { return false };
        let has_ended = |state| matches!(state, State::Delivered | State::Failed | State::Cancelled);
        item.is_none_or(|item| item.recipients.iter().all(|recipient| has_ended(recipient.state)))
    }

    /// Records the final results of a transaction. The others are recorded in the attempt and left to the next host.
    async fn settle(
        &self,
        ended: Ended,
        job: DeliveryJob,
        attempt: &mut Attempt,
        left: &mut HashSet<RecipientId>,
    ) -> SendResult {
        if ended.sent.stale {
            return SendResult::Stale(job);
        }
        let mut results: Vec<Option<Verdict>> = vec![None; job.recipients.len()];
        let mut needs_another = false;
        let mut why_left = None;
        for (at, verdict) in ended.envelope.into_iter().zip(ended.sent.verdicts) {
            let Some(verdict) = settled(verdict, &ended.peer) else {
                needs_another = true;
                continue;
            };
            let place = job.recipients[at].place;
            let verdict = self.postponed(job.handle.group, verdict);
            match attempt.tried.left(place, &verdict, ended.is_reusable) {
                None => results[at] = Some(verdict),
                why => {
                    attempt.tried.record(place, verdict);
                    left.insert(place);
                    why_left = why_left.max(why);
                }
            }
        }
        let taken = results.iter().flatten().any(|verdict| verdict.outcome.is_success());
        if taken {
            self.core.scheduler.lock().succeeded(Instant::now(), &self.name);
            self.core.work.notify_one();
        }
        match job.settle(attempt.began, results).await.job() {
            None => SendResult::Settled(taken),
            Some(job) if needs_another => SendResult::Again(job),
            // Earlier transactions with this host may have left all of them.
            Some(job) => SendResult::TryNextHost(job, why_left.unwrap_or(Left::Refused)),
        }
    }
}

fn of_store(error: &StoreError) -> Verdict {
    let why = format!("message unreadable: {error}");
    match error {
        StoreError::Damaged(_) | StoreError::NotFound | StoreError::Internal(_) => {
            tracing::error!(%error, "message unreadable, mail stays queued; run `securanet scrub` to check the store");
            job::not_tried(DAMAGED_SECONDS, why)
        }
        _ => job::not_tried(LOCAL_ERROR_SECONDS, why),
    }
}

/// Converts a verdict of the client for the queue; `None` if the recipient needs another transaction.
fn settled(verdict: client::Verdict, peer: &(String, String)) -> Option<Verdict> {
    Some(match verdict {
        client::Verdict::Settled(outcome) => outcome,
        client::Verdict::Again => return None,
        client::Verdict::Forbidden => job::not_tried(1, "final dot not allowed by the queue"),
        client::Verdict::Uncertain(why) => {
            let (host, tls) = peer.clone();
            Verdict { host: Some(host), tls: Some(tls), ..job::local_verdict(Outcome::Uncertain, (4, 4, 2), why) }
        }
    })
}
