//! Mail that is delivered even if the TLS requirements of its destination cannot be met: TLS reports (RFC 8460 3), and
//! messages with the header field `TLS-Required: No` (RFC 8689).
//!
//! Such mail waits under a destination name of its own, where only the TLS settings of routes apply. So it has its own
//! connections, which may be unverified, and it does not pass its results on to other mail.
//!
//! A message with the header field is first tried like other mail (RFC 8689 4.2.2). It moves to the other name when the
//! attempt fails because of TLS, also if that was the attempt of another message. So other mail is not searched for the
//! field. REQUIRETLS overrides the field (4.1).

use std::sync::Arc;

use securanet_gateway::model::{StoreError, outbound::Outcome};
use tokio::time::Instant;

use super::{
    destination::QueuedJob,
    gate::unless_stopped,
    job::{DeliveryJob, Verdict},
};
use crate::{outgoing, tls::is_tls_optional};

/// Prefix of the name before the destination. The colon cannot occur in a domain name.
pub(crate) const TLS_OPTIONAL_PREFIX: &str = "tls-optional:";
/// The field is searched in this part of a header.
const HEADER_BYTES_MAX: usize = 64 * 1024;

impl DeliveryJob {
    /// Records a failure of the destination for all recipients. If the destination's TLS requirements are the cause and
    /// the message may ignore them, it is sent again without them instead.
    pub(crate) async fn settle_failure(mut self, began: Instant, verdict: &Verdict) {
        if verdict.outcome != Outcome::TemporaryTls || self.destination.starts_with(TLS_OPTIONAL_PREFIX) {
            return self.settle_all(began, verdict).await;
        }
        match unless_stopped(&self.core.shutdown, &self.lease, self.is_tls_optional()).await {
            Some(Ok(true)) => {}
            // Unreadable content is reported by the attempt that needs it.
            Some(Ok(false) | Err(_)) => return self.settle_all(began, verdict).await,
            None => return self.stopped(began).await,
        }
        tracing::info!(
            mail = self.head.view.trace_id,
            destination = %self.destination,
            why = verdict.answer,
            "required TLS not available, sending without it because of TLS-Required: No"
        );
        let core = self.core.clone();
        let recipients = self.recipients.len();
        let name: Arc<str> = format!("{TLS_OPTIONAL_PREFIX}{}", self.destination).into();
        core.scheduler.lock().reclaim(Instant::now(), None, (&self.destination, &name), recipients);
        self.destination = name.clone();
        // There are too few of these messages to need an order.
        let queued_job = QueuedJob { job: self, recipients, is_bulk: false };
        for (job, verdict) in core.offer(vec![(name, queued_job)]) {
            job.settle_all(began, &verdict).await;
        }
    }

    async fn is_tls_optional(&self) -> Result<bool, StoreError> {
        if self.head.view.options.require_tls {
            return Ok(false);
        }
        let content = self.core.client.store().open_outbound(self.handle.group, self.head.view.item).await?;
        Ok(is_tls_optional(&outgoing::header(&*content, HEADER_BYTES_MAX).await?))
    }
}
