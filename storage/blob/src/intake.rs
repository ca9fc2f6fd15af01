//! Receiving a message: it is collected in memory, split into parts, its blobs are made durable and leased, and the
//! rest is sealed.
//!
//! A [`Spool`] contains the message in one block of memory, which the scanner, the decoder and the store read without
//! copying. A small message needs no disk access and some tens of microseconds; [`Spool::may_block`] tells whether
//! [`Spool::finish`] may take longer.
//!
//! Order of durability: all blobs are put (each with a lease), one sync makes them durable, and only then is the reply
//! sent that allows commands to reference them. If a spool is dropped or fails before that, its blobs stay
//! unreferenced: their leases expire and garbage collection deletes them.
//!
//! One [`Budget`] limits the memory of all messages: a message is charged for its size and for the memory needed to
//! split it. A message with an announced size reserves all of it before its first byte, so it waits while it holds
//! nothing, and never in the middle. A message without announcement reserves more memory before it grows. If none is
//! free, it fails with [`BlobError::Busy`] without losing data, so the caller may wait for [`Budget::reserve`] and try
//! again.

use std::sync::Arc;

use securanet_model::{
    TenantId, UnixMillis,
    content::{HeaderChange, Ingested, NewMessage},
    limits, record,
    summary::Summary,
};
use securanet_text::mime::{
    boundary::Boundaries,
    header::Header,
    structure::{self, Scan},
};

use crate::{
    BlobError, BlobStore, Lease,
    budget::{Budget, Owner, Request, Reservation},
    deposit::Deposit,
    header_changes,
    identity::identify,
    keys::ContentKeys,
    preview, recipe, seal,
};

/// Time for which blobs are kept until a command references them: five times the longest lifetime of a request.
pub const LEASE_MILLIS: u64 = 5 * limits::REQUEST_DEADLINE_MILLIS_MAX;

/// Size up to which a spool's buffer grows in steps. Above it, the buffer gets the size of the largest message at once:
/// that is only address space, which costs nothing until it is written to, while growing again would copy everything.
const STEPWISE_SIZE_BYTES_MAX: usize = 256 * 1024;
/// Maximum address space that is reserved at once; for larger limits the buffer doubles from there.
const RESERVED_SIZE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum memory for splitting a message, in addition to the message itself.
const WORK_SIZE_BYTES: u64 = 6 * 1024 * 1024;
/// Memory is reserved in multiples of this size.
const STEP_BYTES: u64 = 16 * 1024;
/// The owner of messages that no client sends: reports, and mail delivered from the queue.
pub const OWN_MESSAGES: &str = "this node";

/// Limits for received messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IntakeSettings {
    /// Largest message in bytes, without our trace field.
    pub message_size_bytes_max: u64,
    /// Memory for all messages that are being received; always at least enough for one message of the largest size.
    pub memory_bytes_max: u64,
}

impl Default for IntakeSettings {
    fn default() -> Self {
        Self { message_size_bytes_max: limits::MESSAGE_SIZE_BYTES_MAX, memory_bytes_max: 256 * 1024 * 1024 }
    }
}

/// Receives messages.
pub struct Intake {
    store: Arc<BlobStore>,
    keys: ContentKeys,
    settings: IntakeSettings,
    budget: Arc<Budget>,
}

impl Intake {
    /// An intake that stores blobs in `store`, with ids computed from `keys`.
    #[must_use]
    pub fn new(store: Arc<BlobStore>, keys: ContentKeys, settings: IntakeSettings) -> Arc<Self> {
        let one_message = charge(settings.message_size_bytes_max.saturating_add(STEP_BYTES));
        let budget = Budget::new(settings.memory_bytes_max.max(one_message), one_message);
        Arc::new(Self { store, keys, settings, budget })
    }

    /// The memory budget that all spools share.
    #[must_use]
    pub const fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    /// Memory that [`Intake::begin`] reserves for a message with this announced size, for callers that wait for it
    /// first.
    #[must_use]
    pub fn admission_bytes(&self, trace_size_bytes: usize, size_hint_bytes: Option<u64>) -> u64 {
        let announced = size_hint_bytes.unwrap_or(0).min(self.settings.message_size_bytes_max);
        charge(announced + trace_size_bytes as u64)
    }

    /// Starts to receive a message of this node. `trace` (the Received field, with its line break) is put before the
    /// content; `size_hint_bytes` is the size announced by the client (RFC 1870).
    ///
    /// # Errors
    /// [`BlobError::TooLarge`] if the announced size exceeds the limit; [`BlobError::Busy`] if no memory is free.
    pub fn begin(
        self: &Arc<Self>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> Result<Spool, BlobError> {
        let bytes = self.admission_bytes(trace.len(), size_hint_bytes);
        let request = Request::new(Owner::new(OWN_MESSAGES), bytes);
        let reservation = self.budget.try_reserve(request).ok_or(BlobError::Busy)?;
        self.begin_with(tenant, trace, size_hint_bytes, reservation)
    }

    /// Like [`Intake::begin`], with memory that was reserved before ([`Intake::admission_bytes`]).
    ///
    /// # Errors
    /// [`BlobError::TooLarge`] if the announced size exceeds the limit.
    pub fn begin_with(
        self: &Arc<Self>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
        reservation: Reservation,
    ) -> Result<Spool, BlobError> {
        let limit_bytes = self.settings.message_size_bytes_max;
        if size_hint_bytes.is_some_and(|hint| hint > limit_bytes) {
            return Err(BlobError::TooLarge { limit_bytes });
        }
        let trace_size = trace.len();
        let mut bytes = trace;
        let hint = usize::try_from(size_hint_bytes.unwrap_or(4096)).unwrap_or(usize::MAX);
        bytes.reserve_exact(hint.min(STEPWISE_SIZE_BYTES_MAX));
        Ok(Spool { intake: Arc::clone(self), tenant, bytes, trace_size, reservation })
    }
}

/// Memory charged for a message of this size: the message itself, and the work of splitting it.
fn charge(size_bytes: u64) -> u64 {
    size_bytes.saturating_mul(4).min(size_bytes.saturating_add(WORK_SIZE_BYTES)).next_multiple_of(STEP_BYTES)
}

/// A message that is being received. Dropping the spool discards it.
pub struct Spool {
    intake: Arc<Intake>,
    tenant: TenantId,
    bytes: Vec<u8>,
    trace_size: usize,
    reservation: Reservation,
}

impl Spool {
    /// Bytes received so far, without the trace field.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        (self.bytes.len() - self.trace_size) as u64
    }

    /// The reservation needed before this many more bytes fit; `None` if they already do.
    #[must_use]
    pub fn shortfall(&self, more: usize) -> Option<Request> {
        let held_bytes = self.reservation.bytes();
        let more_bytes = charge((self.bytes.len() + more) as u64).saturating_sub(held_bytes);
        (more_bytes > 0).then(|| Request { owner: self.reservation.owner().clone(), held_bytes, more_bytes })
    }

    /// Adds memory that was reserved for [`Spool::shortfall`].
    pub fn top_up(&mut self, reservation: Reservation) {
        self.reservation.merge(reservation);
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// [`BlobError::TooLarge`] if the message exceeds the limit; [`BlobError::Busy`] if no memory is free for the
    /// bytes. None of them is appended then.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BlobError> {
        let limit_bytes = self.intake.settings.message_size_bytes_max;
        if self.size_bytes().saturating_add(bytes.len() as u64) > limit_bytes {
            return Err(BlobError::TooLarge { limit_bytes });
        }
        if let Some(shortfall) = self.shortfall(bytes.len()) {
            self.top_up(self.intake.budget.try_reserve(shortfall).ok_or(BlobError::Busy)?);
        }
        self.make_room(bytes.len())?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn make_room(&mut self, more: usize) -> Result<(), BlobError> {
        let needed = self.bytes.len() + more;
        if needed <= self.bytes.capacity() {
            return Ok(());
        }
        let limit = usize::try_from(self.intake.settings.message_size_bytes_max).unwrap_or(usize::MAX);
        let capacity = if needed <= STEPWISE_SIZE_BYTES_MAX {
            needed.saturating_mul(2).min(STEPWISE_SIZE_BYTES_MAX)
        } else {
            limit.min(RESERVED_SIZE_BYTES_MAX.max(needed.saturating_mul(2))).saturating_add(self.trace_size)
        };
        self.bytes.try_reserve_exact(capacity.max(needed) - self.bytes.len()).map_err(|_| BlobError::Busy)
    }

    /// Whether [`Spool::finish`] may wait for a disk or compute for milliseconds, and therefore belongs on a blocking
    /// thread.
    #[must_use]
    pub const fn may_block(&self) -> bool {
        self.bytes.len() as u64 >= limits::BLOB_PART_SIZE_BYTES_MIN
    }

    /// Like [`Spool::finish`], after changes to the header. The duplicate key is that of the message without them.
    ///
    /// # Errors
    /// Those of [`Spool::finish`].
    pub fn finish_with(mut self, now: UnixMillis, changes: &[HeaderChange]) -> Result<Ingested, BlobError> {
        if changes.is_empty() {
            return self.finish(now);
        }
        let header = Header::read(&self.bytes, 0, &Boundaries::new());
        let duplicate_key =
            identify(&self.intake.keys, self.tenant, &header, &self.bytes[self.trace_size..]).duplicate_key;
        header_changes::apply(&mut self.bytes, self.trace_size, changes);
        Ok(Ingested { duplicate_key, ..self.finish(now)? })
    }

    /// Completes the message: splits it, makes its blobs durable, and returns the data for commands.
    ///
    /// # Errors
    /// Errors of the store (check [`BlobError::is_fatal`]); [`BlobError::Codec`].
    pub fn finish(self, now: UnixMillis) -> Result<Ingested, BlobError> {
        let Intake { store, keys, .. } = &*self.intake;
        let Scan { header, envelope, structure } = structure::scan(&self.bytes);
        let (trace, received) = self.bytes.split_at(self.trace_size);
        let own_received = Header::read(trace, 0, &Boundaries::new()).received_count();
        let identity = identify(keys, self.tenant, &header, received);
        let lease = Lease { now, until: now.plus_millis(LEASE_MILLIS) };
        let mut deposit = Deposit::new(store, keys, self.tenant, lease);
        let recipe = deposit.keep(&recipe::cut(&self.bytes, &structure))?;
        let blobs = deposit.finish()?;
        let summary = Summary {
            preview: preview::of(&self.bytes, &structure),
            envelope,
            structure,
            header_size_bytes: header.end() as u64,
            header_has_utf8: !self.bytes[..header.end()].is_ascii(),
        };
        let message = NewMessage {
            size_bytes: self.bytes.len() as u64,
            recipe: seal::seal(recipe.encode())?,
            blobs,
            summary: seal::seal(record::encode_into(&summary, Vec::with_capacity(1024)))?,
            thread_keys: identity.thread_keys,
            internal_date: None,
        };
        Ok(Ingested {
            message,
            received_count: header.received_count().saturating_sub(own_received),
            duplicate_key: identity.duplicate_key,
            message_id: identity.message_id,
            delivered_to: identity.delivered_to,
            lease_until: lease.until,
        })
    }
}
