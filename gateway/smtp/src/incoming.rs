//! A message that is being received: one store sink per tenant, its size, and the reply if it was refused.
//!
//! A refused message has no sinks, so nothing of it is stored. Its bytes are still counted, so that skipping the rest
//! has a limit too.

use std::time::Duration;

use futures::future::OptionFuture;
use securanet_gateway::{
    listener::progress::Progress,
    mail::inspection::{Edits, Filtered, Filtering, Inspection, Report},
    model::{
        GroupId, StoreError, TenantId,
        content::{HeaderChange, Ingested},
    },
    store::{ContentSink, client::StoreClient, origin::Origin},
};
use tokio::time::{Instant, timeout, timeout_at};

use crate::{
    exchange_fields::ExchangeFields,
    grammar::{ContentScanner, Reply},
    store_error,
    submission::completion::{Completed, Completion},
};

/// The store waits up to 30 s for memory and then reports an error; this timeout is for a store that does not respond.
const OPEN_TIMEOUT: Duration = Duration::from_secs(40);
/// Timeout for writing one piece.
const WRITE_TIMEOUT: Duration = Duration::from_secs(40);
/// Size of one write to the store.
pub(crate) const PIECE_BYTES: usize = 16 * 1024;

/// One sink per tenant.
pub(crate) type Sinks = Vec<(TenantId, Box<dyn ContentSink>)>;

/// A message whose content the store has, except for its end.
#[derive(Default)]
pub(crate) struct Stored {
    pub(crate) sinks: Sinks,
    /// What the filters change in its header.
    pub(crate) changes: Vec<HeaderChange>,
    /// Instead of sinks, if the message had to be stored again for a milter.
    pub(crate) finished: Vec<(TenantId, Ingested)>,
}

/// A message being received.
pub(crate) struct IncomingMessage {
    sinks: Sinks,
    refused: Option<Reply>,
    size_bytes: u64,
    bytes_max: u64,
    /// Completes the header of a submitted message. `Some` until the header is complete; nothing is written before
    /// that.
    completion: Option<Completion>,
    /// Removes fields that only Exchange may set. `Some` until the header is complete.
    exchange_fields: Option<ExchangeFields>,
    inspection: Option<Box<dyn Inspection>>,
    filtering: Option<Box<dyn Filtering>>,
    /// The Received field, if filters may need the message stored again.
    trace: Vec<u8>,
    eight_bit: bool,
    eight_bit_header: bool,
    is_redirected: bool,
    /// Deadline for the whole message.
    pub(crate) deadline: Instant,
    /// Time credit of the client for the rest of the message.
    pub(crate) progress: Progress,
    /// Normalises line endings and finds the end of the data.
    pub(crate) scanner: ContentScanner,
    /// Queue ID of the message in logs, in the Received field and in the reply.
    pub(crate) id: String,
}

/// Parameters of [`IncomingMessage::open`].
pub(crate) struct IncomingOptions<'a> {
    /// The client that the used store memory is counted against.
    pub(crate) origin: Origin,
    /// The shard whose placement decides where the content is written; none without recipients.
    pub(crate) group: Option<GroupId>,
    pub(crate) tenants: &'a [TenantId],
    /// The Received field.
    pub(crate) trace: Vec<u8>,
    /// SIZE parameter of MAIL.
    pub(crate) size_bytes: Option<u64>,
    pub(crate) bytes_max: u64,
    pub(crate) scanner: ContentScanner,
    pub(crate) deadline: Instant,
    pub(crate) id: String,
    /// Completes the header of a submitted message.
    pub(crate) completion: Option<Completion>,
    /// Removes fields that only Exchange may set.
    pub(crate) exchange_fields: Option<ExchangeFields>,
    pub(crate) inspection: Option<Box<dyn Inspection>>,
    pub(crate) filtering: Option<Box<dyn Filtering>>,
}

/// A completely received message.
pub(crate) struct ReceivedMessage {
    pub(crate) stored: Stored,
    /// The message contains non-ASCII bytes.
    pub(crate) eight_bit: bool,
    /// The header contains non-ASCII bytes.
    pub(crate) eight_bit_header: bool,
    /// The submitter redirects it for another author.
    pub(crate) is_redirected: bool,
    pub(crate) report: Report,
    /// What milters change besides the header.
    pub(crate) edits: Edits,
    /// The Received field, if it has passed filters.
    pub(crate) trace: Vec<u8>,
}

impl IncomingMessage {
    /// Opens a sink for each tenant. If the store refuses one, the message starts out refused.
    pub(crate) async fn open(store: &StoreClient, options: IncomingOptions<'_>) -> Self {
        let IncomingOptions {
            origin,
            group,
            tenants,
            trace,
            size_bytes,
            bytes_max,
            scanner,
            deadline,
            id,
            completion,
            exchange_fields,
            inspection,
            filtering,
        } = options;
        let mut incoming = Self {
            sinks: Vec::with_capacity(tenants.len()),
            refused: None,
            size_bytes: 0,
            bytes_max,
            completion,
            exchange_fields,
            inspection,
            filtering,
            trace: Vec::new(),
            eight_bit: false,
            eight_bit_header: false,
            is_redirected: false,
            deadline,
            progress: Progress::default(),
            scanner,
            id,
        };
        if let Some(filtering) = &mut incoming.filtering {
            filtering.begin_content(&trace);
            incoming.trace.clone_from(&trace);
        }
        let Some(group) = group else {
            incoming.refuse(store_error::no_commit());
            return incoming;
        };
        for &tenant in tenants {
            let put = store.store().put_in(group, Some(&origin), tenant, trace.clone(), size_bytes, true);
            match timeout(OPEN_TIMEOUT, put).await.unwrap_or(Err(StoreError::Busy)) {
                Ok(sink) => incoming.sinks.push((tenant, sink)),
                Err(error) => {
                    tracing::info!(mail = incoming.id, %origin, %error, "message refused by store");
                    incoming.refuse(store_error::of_store(&error));
                    break;
                }
            }
        }
        incoming
    }

    /// The reply, if the message was refused.
    pub(crate) const fn refused(&self) -> Option<&Reply> {
        self.refused.as_ref()
    }

    /// Refuses the message: drops what was written, and skips the rest. The first refusal is kept.
    pub(crate) fn refuse(&mut self, reply: Reply) {
        self.sinks.clear();
        (self.inspection, self.filtering) = (None, None);
        self.completion = None;
        self.scanner.discard();
        self.refused.get_or_insert(reply);
    }

    /// Bytes received so far.
    pub(crate) const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Announces a BDAT chunk. The message is refused before the chunk is received if it would become too large.
    pub(crate) fn announce(&mut self, size_bytes: u64) {
        if size_bytes > self.bytes_max.saturating_sub(self.size_bytes) {
            self.refuse(store_error::too_large(self.bytes_max));
        }
    }

    /// Adds message data.
    pub(crate) async fn write(&mut self, bytes: &[u8]) {
        self.size_bytes = self.size_bytes.saturating_add(bytes.len() as u64);
        if self.size_bytes > self.bytes_max {
            return self.refuse(store_error::too_large(self.bytes_max));
        }
        self.eight_bit |= !bytes.is_ascii();
        // The completion of a submitted message makes such a line the beginning of the body.
        let is_first = self.size_bytes == bytes.len() as u64 && self.completion.is_none();
        if let Some(name) = ContentScanner::name_for_first_line(bytes).filter(|_| is_first) {
            self.inspect(name, Some(b"")).await;
        }
        self.inspect(bytes, self.scanner.replaced()).await;
    }

    /// `received`: what the client sent instead of these bytes.
    async fn inspect(&mut self, bytes: &[u8], received: Option<&[u8]>) {
        let changed = self.inspection.as_mut().and_then(|inspection| match received {
            Some(received) => inspection.read_repaired(bytes, received),
            None => inspection.read(bytes),
        });
        self.put_checked(changed.as_deref().unwrap_or(bytes)).await;
    }

    async fn put_checked(&mut self, bytes: &[u8]) {
        let Some(completion) = &mut self.completion else { return self.put(bytes).await };
        match completion.push(bytes).await {
            Ok(None) => {}
            Ok(Some(completed)) => self.put_header(completed).await,
            Err(reply) => self.refuse(reply),
        }
    }

    /// Writes the completed header. From now on, data is written as it is received.
    async fn put_header(&mut self, completed: Completed) {
        self.completion = None;
        self.eight_bit_header = completed.has_eight_bit;
        self.is_redirected = completed.is_redirected;
        for piece in completed.bytes.chunks(PIECE_BYTES) {
            self.put(piece).await;
        }
    }

    async fn put(&mut self, bytes: &[u8]) {
        let Some(fields) = &mut self.exchange_fields else { return self.put_unfiltered(bytes).await };
        let filtered = fields.filter(bytes);
        self.exchange_fields.take_if(|fields| fields.is_in_body());
        self.put_unfiltered(&filtered).await;
    }

    async fn put_unfiltered(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        if let Some(filtering) = &mut self.filtering {
            filtering.write(bytes).await;
        }
        let deadline = Instant::now() + WRITE_TIMEOUT;
        for (_, sink) in &mut self.sinks {
            if let Err(error) = timeout_at(deadline, sink.write(bytes)).await.unwrap_or(Err(StoreError::Busy)) {
                tracing::warn!(mail = self.id, %error, "message refused by store while receiving");
                return self.refuse(store_error::of_store(&error));
            }
        }
    }

    /// Ends the message and returns the written sinks.
    ///
    /// # Errors
    /// The reply, if the message was refused.
    pub(crate) async fn finish(mut self) -> Result<ReceivedMessage, Reply> {
        let (rest, checks) = self.inspection.take().map(Inspection::finish).unzip();
        self.put_checked(&rest.unwrap_or_default()).await;
        if let Some(completion) = self.completion.take() {
            match completion.finish().await {
                Ok(completed) => self.put_header(completed).await,
                Err(reply) => self.refuse(reply),
            }
        }
        if let Some(fields) = self.exchange_fields.take() {
            self.put_unfiltered(&fields.finish()).await;
        }
        if let Some(reply) = self.refused {
            return Err(reply);
        }
        let filtering = OptionFuture::from(self.filtering.map(Filtering::finish_with_edits));
        let (report, filtered) = tokio::join!(OptionFuture::from(checks), filtering);
        let (mut report, (Filtered { fields, findings, changes }, edits)) =
            (report.unwrap_or_default(), filtered.unwrap_or_default());
        report.fields += &fields;
        // Malware is a better reason for a rejection than DMARC.
        report.findings.splice(..0, findings);
        let adds_eight_bit =
            changes.iter().any(|(HeaderChange::Insert(_, new) | HeaderChange::Replace(.., new))| !new.is_ascii());
        let has_eight_bit_body = edits.content.iter().flatten().any(|piece| !piece.is_ascii());
        Ok(ReceivedMessage {
            stored: Stored { sinks: self.sinks, changes, finished: Vec::new() },
            eight_bit: self.eight_bit || adds_eight_bit || has_eight_bit_body,
            eight_bit_header: self.eight_bit_header,
            is_redirected: self.is_redirected,
            report,
            edits,
            trace: self.trace,
        })
    }
}
