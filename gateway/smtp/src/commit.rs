//! Commits a received message and returns the replies for its recipients.
//!
//! 250 is sent only after a majority has stored the message (promise P1). Any other result is a temporary failure, and
//! the client sends the message again. If the first submission was committed after all, its repeat key identifies the
//! duplicate, so no message is lost or delivered twice. Mail for a shard without a majority is queued in another shard
//! ([`fallback_queue`]).

use std::time::{Duration, Instant};

use securanet_gateway::{
    mail::local_delivery::{CopyResult, Deferral},
    model::{Address, Command, GroupId, ReversePath, StoreError, TenantId, content::Ingested, limits},
    store::{Executed, client},
};

use crate::{
    envelope::{Accepted, Envelope},
    fallback_queue,
    grammar::Reply,
    incoming::Stored,
    metric,
    plan::{MessageInfo, Plan},
    server::Smtp,
    store_error, trace,
};

/// Time to make the blobs of the largest message durable on a slow disk.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);
/// The store client's own timeout, plus a second for its last response.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS + 1000);

/// Commits one message.
pub(crate) struct Commit<'a> {
    pub(crate) smtp: &'a Smtp,
    /// Queue ID of the message in logs, in the Received field and in the reply.
    pub(crate) id: &'a str,
    begun: Instant,
}

/// Every target of a recipient has forwarded this message before.
fn mail_loop() -> Reply {
    Reply::new(554, (4, 6), "Mail loop detected: message was already forwarded from here")
}

async fn in_time(commit: impl Future<Output = Result<Executed, StoreError>>) -> Result<Executed, StoreError> {
    let late = || StoreError::Unavailable("commit timed out".to_owned());
    tokio::time::timeout(COMMIT_TIMEOUT, commit).await.unwrap_or_else(|_| Err(late()))
}

/// Result of a request that was not sent, because the one before it failed.
fn not_sent() -> StoreError {
    StoreError::Unavailable("the preceding request failed".to_owned())
}

/// One reply for the message, or one per recipient (LMTP); and the Message-ID, for the log.
pub(crate) struct Committed {
    pub(crate) replies: Vec<Reply>,
    pub(crate) message_id: Option<String>,
}

impl<'a> Commit<'a> {
    pub(crate) fn new(smtp: &'a Smtp, id: &'a str) -> Self {
        Self { smtp, id, begun: Instant::now() }
    }

    /// Commits the message for its envelope.
    pub(crate) async fn run(&self, envelope: &Envelope, stored: Stored, info: MessageInfo<'_>) -> Committed {
        match self.finish(stored).await {
            Ok(messages) => self.deliver(envelope, messages, info).await,
            Err(reply) => Committed { replies: self.to_all(envelope, reply), message_id: None },
        }
    }

    /// Commits the copies of a finished message.
    pub(crate) async fn deliver(
        &self,
        envelope: &Envelope,
        messages: Vec<(TenantId, Ingested)>,
        info: MessageInfo<'_>,
    ) -> Committed {
        let first = messages.first().map(|(_, ingested)| ingested);
        let message_id = first.and_then(|ingested| ingested.message_id.clone());
        if first.is_some_and(|ingested| ingested.received_count > trace::RECEIVED_MAX) {
            let reply = Reply::new(554, (4, 6), "Mail loop detected: too many hops");
            return Committed { replies: self.to_all(envelope, reply), message_id };
        }
        let size_bytes = first.map_or(0, |ingested| ingested.message.size_bytes);
        let mut plan = Plan::new(envelope, &messages, info, self.separate());
        for by in &plan.looped {
            tracing::warn!(mail = self.id, %by, "mail loop detected, message not forwarded again");
        }
        // With a single reply for all recipients, the client could not learn that this one failed.
        if !self.separate() && plan.has_looped_recipient() {
            return Committed { replies: vec![mail_loop()], message_id };
        }
        // The plan has its own copies. Free this memory before the commit.
        drop(messages);
        let results = self.execute(&mut plan, &envelope.mail.sender).await;
        plan.log_sent_copy(self.id, &results);
        let replies = self.replies(envelope, &plan, &plan.copy_results(&results)).await;
        if replies.iter().any(Reply::is_positive) {
            metric::stored(self.smtp.protocol(), size_bytes, self.begun.elapsed());
            self.collect_recipients(envelope);
        }
        Committed { replies, message_id }
    }

    fn collect_recipients(&self, envelope: &Envelope) {
        let sender = envelope.submitter.as_ref().and_then(|submitter| submitter.account());
        if let (Some(collector), Some(sender)) = (&self.smtp.collector, sender) {
            let remote =
                envelope.recipients.iter().filter(|recipient| matches!(recipient.accepted, Accepted::Remote { .. }));
            let remote = remote.filter(|recipient| !envelope.added.contains(&recipient.rcpt.recipient));
            collector.note(
                sender,
                remote.filter_map(|recipient| Address::parse(&recipient.rcpt.recipient.to_string()).ok()).collect(),
            );
        }
    }

    /// Whether each recipient has a reply of its own (RFC 2033 4.2).
    pub(crate) fn separate(&self) -> bool {
        self.smtp.settings.is_lmtp()
    }

    /// The same reply for the whole message, or once per recipient.
    pub(crate) fn to_all(&self, envelope: &Envelope, reply: Reply) -> Vec<Reply> {
        vec![reply; if self.separate() { envelope.recipients.len() } else { 1 }]
    }

    /// Makes the content durable, once for each tenant.
    pub(crate) async fn finish(&self, stored: Stored) -> Result<Vec<(TenantId, Ingested)>, Reply> {
        let Stored { sinks, changes, finished: mut messages } = stored;
        for (tenant, sink) in sinks {
            let finished = match tokio::time::timeout(FINISH_TIMEOUT, sink.finish_with(changes.clone())).await {
                Ok(finished) => finished,
                Err(_) => Err(StoreError::Unavailable("message content was not made durable in time".to_owned())),
            };
            match finished {
                Ok(ingested) => messages.push((tenant, ingested)),
                Err(error) => {
                    tracing::warn!(mail = self.id, %error, "message not stored");
                    return Err(store_error::of_store(&error));
                }
            }
        }
        Ok(messages)
    }

    /// Sends all requests concurrently (only LMTP has more than one), or one after the other.
    async fn execute(&self, plan: &mut Plan, sender: &ReversePath) -> Vec<Result<Executed, StoreError>> {
        let mut commits = Vec::with_capacity(plan.requests.len());
        for request in &mut plan.requests {
            commits.push((request.group, std::mem::take(&mut request.commands)));
        }
        let commits = commits.into_iter().map(|(group, commands)| self.commit(group, commands, sender));
        if !plan.in_order {
            return futures::future::join_all(commits).await;
        }
        let mut results = Vec::with_capacity(plan.requests.len());
        for commit in commits {
            let goes_on = plan.requests.iter().zip(&results).all(|(request, result)| request.succeeded(result));
            results.push(if goes_on { commit.await } else { Err(not_sent()) });
        }
        results
    }

    /// Commits the commands in their shard, or in the queue of another shard if theirs has no majority.
    async fn commit(
        &self,
        group: GroupId,
        commands: Vec<Command>,
        sender: &ReversePath,
    ) -> Result<Executed, StoreError> {
        let store = &self.smtp.store;
        let request = client::request(group, commands);
        if !fallback_queue::can_requeue(&request.commands) {
            return in_time(store.commit(&request)).await;
        }
        tokio::select! {
            committed = in_time(store.commit(&request)) => return committed,
            () = fallback_queue::majority_lost(store, group) => {}
        }
        let others = fallback_queue::candidates(store, self.smtp.recipients.shards().await?, group).await?;
        let Some(queue) = fallback_queue::shard_with_majority(store, others).await else {
            return Err(StoreError::Unavailable(format!("no shard of the placement of shard {group} has a majority")));
        };
        let committed =
            in_time(store.execute(queue, fallback_queue::as_fan_out(group, request.commands, sender))).await;
        if committed.is_ok() {
            tracing::warn!(mail = self.id, shard = %group, %queue, "shard has no majority, mail queued in another shard");
            metric::waits_elsewhere(self.smtp.protocol());
        }
        committed
    }

    async fn replies(&self, envelope: &Envelope, plan: &Plan, copy_results: &[CopyResult]) -> Vec<Reply> {
        let is_duplicate = |copy_result: &&CopyResult| {
            matches!(copy_result, CopyResult::Stored { duplicate: true } | CopyResult::Queued { duplicate: true })
        };
        let duplicates = copy_results.iter().filter(is_duplicate).count();
        metric::duplicates(self.smtp.protocol(), duplicates as u64);
        if duplicates > 0 {
            tracing::info!(mail = self.id, duplicates, "duplicate submission, already delivered copies skipped");
        }
        if copy_results.contains(&CopyResult::AccountMoved) {
            self.smtp.recipients.invalidate();
        }
        if !self.separate() {
            let worst = copy_results.iter().max_by_key(|copy_result| copy_result.severity());
            return vec![self.reply(envelope, 0, worst).await];
        }
        let mut replies = Vec::with_capacity(envelope.recipients.len());
        for recipient in 0..envelope.recipients.len() {
            let worst = plan.of_recipient(recipient, copy_results).max_by_key(|copy_result| copy_result.severity());
            replies.push(self.reply(envelope, recipient, worst).await);
        }
        replies
    }

    async fn reply(&self, envelope: &Envelope, recipient: usize, worst: Option<&CopyResult>) -> Reply {
        match worst {
            Some(CopyResult::Stored { .. } | CopyResult::Queued { .. }) => self.queued(),
            Some(CopyResult::OverQuota) => match envelope.recipients[recipient].accepted.accounts().first() {
                Some(account) => self.smtp.recipients.over_quota(account).await,
                None => store_error::no_commit(),
            },
            Some(CopyResult::AccountMoved) => Reply::new(451, (3, 0), "Mailbox is being moved, try again later"),
            Some(CopyResult::Deferred(Deferral::NoUidsLeft)) => Reply::new(451, (3, 0), "Mailbox has no free UIDs"),
            Some(CopyResult::Deferred(Deferral::WindowFull(_))) => {
                Reply::new(451, (3, 0), "Mail queue full, try again later")
            }
            Some(CopyResult::Refused(why)) => self.failed(&StoreError::Internal(format!("delivery refused: {why}"))),
            Some(CopyResult::Failed(error)) => self.failed(error),
            // Every target has forwarded the message before.
            None => mail_loop(),
        }
    }

    /// The reply for an accepted message.
    pub(crate) fn queued(&self) -> Reply {
        Reply::new(250, (0, 0), format!("Ok: queued as {}", self.id))
    }

    pub(crate) fn failed(&self, error: &StoreError) -> Reply {
        tracing::warn!(mail = self.id, %error, "message not committed");
        store_error::of_store(error)
    }
}
