//! A delivery job: recipients of one message for one destination, from taking them at the queue until each result is
//! recorded.
//!
//! A job that is dropped with recipients in it releases their memory and ends its lease. The queue still has them as
//! taken, and only the end of the lease requeues them. So a panic delays mail by seconds and loses none.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    sync::Arc,
};

use parking_lot::Mutex;
use securanet_gateway::model::{
    GroupId, ReversePath, StoreError,
    outbound::{Attempt, ItemView, Notify, Origin, Outcome, RecipientId, Schedule, Settlement, Taken},
    protection::Activity,
};
use tokio::{
    sync::{OnceCell, mpsc},
    time::Instant,
};

use super::{
    Core, content::Prepared, group::Handle, intents::Intent, lease::Lease, queue::Queue, results::AttemptResult,
    unsubscribe::Unsubscribe,
};
use crate::metric;

/// Limits of the queue for the texts of an attempt, in bytes.
const ANSWER_BYTES_MAX: usize = 1000;
const HOST_BYTES_MAX: usize = 300;
const TLS_BYTES_MAX: usize = 200;
/// Envelopes in the cache: a bulk message's envelope is needed once per destination.
const HEADS_MAX: usize = 2000;

/// Envelope of a queue item, without its recipients.
pub(crate) struct Head {
    pub(crate) view: ItemView,
    /// The results of its checks, as header fields.
    pub(crate) fields: String,
    /// `Some` if a list forwards it.
    pub(crate) unsubscribe: Option<Unsubscribe>,
    /// The scan of its content, made at the first attempt.
    pub(crate) prepared: OnceCell<Prepared>,
}

/// Recipients of one message for one destination.
pub(crate) struct DeliveryJob {
    pub(crate) core: Arc<Core>,
    pub(crate) handle: Arc<Handle>,
    pub(crate) results: mpsc::Sender<AttemptResult>,
    pub(crate) intents: mpsc::Sender<Intent>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) head: Arc<Head>,
    /// The retry schedule from the policies of the sending account.
    pub(crate) schedule: Arc<Schedule>,
    /// The destination whose memory share it uses.
    pub(crate) destination: Arc<str>,
    pub(crate) recipients: Vec<Taken>,
}

/// The result of an attempt, for one or for all recipients.
pub(crate) use crate::client::RecipientOutcome as Verdict;

/// A verdict with a text of this server.
pub(crate) fn local_verdict(outcome: Outcome, status: (u8, u16, u16), answer: impl Into<String>) -> Verdict {
    Verdict { outcome, status, host: None, tls: None, answer: answer.into(), answer_is_remote: false }
}

/// Not tried because of a local error.
pub(crate) fn not_tried(again_after_seconds: u32, why: impl Into<String>) -> Verdict {
    local_verdict(Outcome::NotTried { again_after: again_after_seconds }, (4, 3, 0), why)
}

impl fmt::Debug for DeliveryJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Letter")
            .field("group", &self.handle.group)
            .field("item", &self.head.view.item)
            .field("recipients", &self.recipients.len())
            .finish_non_exhaustive()
    }
}

impl DeliveryJob {
    /// Some recipients' places in the queue, with their attempt numbers.
    pub(crate) fn places(&self, positions: &[usize]) -> Vec<(RecipientId, u32)> {
        positions.iter().map(|&at| (self.recipients[at].place, self.recipients[at].attempt)).collect()
    }

    /// RFC 8689. A bounce is sent even if the requirement cannot be met (section 5).
    pub(crate) fn requires_tls(&self) -> bool {
        self.head.view.options.require_tls && self.head.view.sender != ReversePath::Null
    }

    /// The domain did not exist at the last attempt, so a cached negative DNS answer must not be used.
    pub(crate) fn was_no_such_domain(&self) -> bool {
        self.recipients.iter().any(|taken| taken.last == Some(Outcome::NoSuchDomain))
    }

    /// Records the same result for all recipients.
    pub(crate) async fn settle_all(self, began: Instant, verdict: &Verdict) {
        let verdicts = vec![Some(verdict.clone()); self.recipients.len()];
        self.settle(began, verdicts).await.done();
    }

    /// Ends a job that was interrupted before its gate. Without a valid lease the result must not be recorded: the job
    /// is dropped, and its recipients are requeued when the lease's end is noticed.
    pub(crate) async fn stopped(self, began: Instant) {
        if self.lease.is_valid() {
            self.settle_all(began, &not_tried(1, "interrupted before the message was sent")).await;
        }
    }

    /// Records the result of each recipient that has a verdict and returns the others.
    pub(crate) async fn settle(mut self, began: Instant, verdicts: Vec<Option<Verdict>>) -> Rest {
        let took_millis = u32::try_from(began.elapsed().as_millis()).unwrap_or(u32::MAX);
        let recipients = std::mem::take(&mut self.recipients);
        for (taken, verdict) in recipients.into_iter().zip(verdicts) {
            match verdict {
                Some(verdict) => self.send(taken, verdict, took_millis).await,
                None => self.recipients.push(taken),
            }
        }
        Rest(self)
    }

    async fn send(&self, taken: Taken, verdict: Verdict, took_millis: u32) {
        let needs_follow_up =
            !verdict.outcome.is_success() || matches!(taken.recipient.notify, Notify::On { success: true, .. });
        let tried = Attempt {
            at: self.core.now(),
            took_millis,
            outcome: verdict.outcome,
            status: verdict.status,
            host: verdict.host.map(|host| cut(host, HOST_BYTES_MAX)),
            tls: verdict.tls.map(|tls| cut(tls, TLS_BYTES_MAX)),
            answer: cut(verdict.answer, ANSWER_BYTES_MAX),
            answer_is_remote: verdict.answer_is_remote,
        };
        self.log(&taken, &tried);
        let is_unknown =
            matches!(tried.status, (5, 1, 1)) || tried.outcome == Outcome::NoSuchDomain && taken.last.is_none();
        if let (Some(protection), Origin::Account(account), true) =
            (&self.core.protection, &self.head.view.origin, is_unknown)
        {
            protection.note(*account, None, Activity::UnknownRecipients);
        }
        let schedule = Schedule::clone(&self.schedule);
        let settlement = Settlement { place: taken.place, attempt: taken.attempt, tried, schedule };
        let result = AttemptResult { destination: self.destination.clone(), settlement, needs_follow_up };
        if self.results.send(result).await.is_err() {
            // The worker has ended. The end of the lease requeues the recipient.
            self.core.release(&self.handle, &self.destination, 1);
        }
    }
}

impl DeliveryJob {
    /// Writes the log line for the result of a recipient.
    fn log(&self, taken: &Taken, tried: &Attempt) {
        let (class, subject, detail) = tried.status;
        tracing::info!(
            mail = self.head.view.trace_id,
            group = %self.handle.group,
            item = taken.place.item,
            to = %taken.recipient.address,
            attempt = taken.attempt,
            outcome = metric::outcome_name(tried),
            status = format!("{class}.{subject}.{detail}"),
            host = tried.host,
            tls = tried.tls,
            took_millis = tried.took_millis,
            answer = tried.answer,
            "delivery attempt finished"
        );
    }
}

impl Drop for DeliveryJob {
    fn drop(&mut self) {
        if !self.recipients.is_empty() {
            self.lease.end();
            self.core.release(&self.handle, &self.destination, self.recipients.len());
        }
    }
}

/// A job after some of its results were recorded.
pub(crate) struct Rest(DeliveryJob);

impl Rest {
    /// The job with the remaining recipients; `None` if there are none.
    pub(crate) fn job(self) -> Option<DeliveryJob> {
        if self.0.recipients.is_empty() { None } else { Some(self.0) }
    }

    /// Drops an empty job.
    pub(crate) fn done(self) {
        debug_assert!(self.0.recipients.is_empty(), "a recipient has no result");
    }
}

/// Cuts a text at a character boundary.
fn cut(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        let end = (0..=bytes_max).rev().find(|&at| text.is_char_boundary(at)).unwrap_or(0);
        text.truncate(end);
    }
    text
}

/// Cache of envelopes.
#[derive(Default)]
pub(crate) struct Heads {
    memory: Mutex<Remembered>,
}

#[derive(Default)]
struct Remembered {
    heads: HashMap<(GroupId, u64), Arc<Head>>,
    /// The keys, oldest first.
    order: VecDeque<(GroupId, u64)>,
}

impl Heads {
    /// The envelope of an item; `None` if the item no longer exists.
    pub(crate) async fn of(&self, core: &Core, queue: &Queue, item: u64) -> Result<Option<Arc<Head>>, StoreError> {
        let key = (queue.group(), item);
        if let Some(head) = self.memory.lock().heads.get(&key) {
            return Ok(Some(head.clone()));
        }
        let Some(view) = queue.envelope(item).await? else { return Ok(None) };
        let was_received = matches!(view.origin, Origin::Forward(_) | Origin::Local | Origin::Elsewhere);
        let fields = if was_received { queue.fields(item).await? } else { String::new() };
        let unsubscribe = Unsubscribe::of(core, &view.origin).await?;
        let head = Arc::new(Head { view: *view, fields, unsubscribe, prepared: OnceCell::new() });
        let mut memory = self.memory.lock();
        if memory.heads.insert(key, head.clone()).is_none() {
            memory.order.push_back(key);
        }
        if memory.order.len() > HEADS_MAX
            && let Some(oldest) = memory.order.pop_front()
        {
            memory.heads.remove(&oldest);
        }
        Ok(Some(head))
    }
}

#[cfg(test)]
mod tests {
    use super::cut;

    #[test]
    fn text_is_cut_between_characters() {
        assert_eq!(cut("äöü".to_owned(), 3), "ä");
        assert_eq!(cut("abc".to_owned(), 3), "abc");
        assert_eq!(cut("abcd".to_owned(), 3), "abc");
    }
}
