//! The records and keys of the outbound queue's tables.
//!
//! The records are split by how often they change. The accepted message is written once ([`Item`], the content, the
//! Message-ID index). The state of an item changes when its recipients end ([`ItemState`]). Only a recipient's own row
//! changes with each attempt. So an attempt never rewrites a message.

use securanet_model::{
    ReversePath, UnixMillis,
    outbound::{EnvelopeOptions, Origin, OutboundRecipient, Outcome, RecipientId, State, WorkerId},
};
use serde::{Deserialize, Serialize};

use super::{inconsistent, timeline::LINES};
use crate::{
    EngineError,
    keys::{Fields, Key, Space, Table},
};

/// Maximum number of attempts per recipient that can still get a late outcome. Outcomes of older ones are ignored.
const BEGUN_MAX: usize = 16;

/// Classes of waiting recipients.
pub(super) const CLASSES: usize = 2;

/// The priority class of a recipient: bulk mail must not delay normal messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) enum Class {
    /// A message with few recipients, from a sender with few open recipients.
    Normal,
    /// Everything else.
    Bulk,
}

impl Class {
    pub(super) const ALL: [Self; CLASSES] = [Self::Normal, Self::Bulk];
}

/// The row of [`Table::OutboundCounters`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Counters {
    /// The number of the next item; never reused.
    pub(super) next_item: u64,
    /// The number of the next lease; never reused.
    pub(super) next_epoch: u64,
    /// Open items.
    pub(super) items: u64,
    /// The lowest number of an open item; the next number when there is none.
    pub(super) oldest: u64,
    /// Recipients by state.
    pub(super) waiting: u64,
    pub(super) taken: u64,
    pub(super) held: u64,
    /// Totals since the group was created.
    pub(super) uncertain: u64,
    pub(super) delivered: u64,
    pub(super) failed: u64,
    pub(super) requeued: u64,
    pub(super) double_bounces: u64,
    pub(super) repeats: u64,
    /// The first day with rows for duplicate detection.
    pub(super) duplicates_from_day: u32,
    /// The earliest time of each line of the timeline; [`NEVER`] for an empty one.
    pub(super) earliest: [UnixMillis; LINES],
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            next_item: 1,
            next_epoch: 1,
            items: 0,
            oldest: 1,
            waiting: 0,
            taken: 0,
            held: 0,
            uncertain: 0,
            delivered: 0,
            failed: 0,
            requeued: 0,
            double_bounces: 0,
            repeats: 0,
            duplicates_from_day: 0,
            earliest: [NEVER; LINES],
        }
    }
}

/// The highest time, which is never reached.
pub(super) const NEVER: UnixMillis = UnixMillis::new(u64::MAX);

/// A row of [`Table::OutboundItem`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Item {
    pub(super) queued: UnixMillis,
    pub(super) sender: ReversePath,
    pub(super) options: EnvelopeOptions,
    pub(super) origin: Origin,
    pub(super) message_id: Option<String>,
    pub(super) trace_id: String,
    pub(super) size_bytes: u64,
}

/// A row of [`Table::OutboundItemState`]. It has all item data that is needed when a recipient ends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ItemState {
    pub(super) queued: UnixMillis,
    /// As in [`Item::origin`].
    pub(super) origin: Origin,
    /// Whether DSNs can be sent: the envelope sender is not null.
    pub(super) has_sender: bool,
    /// Open recipients.
    pub(super) open: u32,
    /// Ended recipients whose DSN is still to be sent.
    pub(super) unreported: u32,
    /// When to send the DSN; set as long as `unreported` is not 0.
    pub(super) end_at: Option<UnixMillis>,
    /// Recipients with a [`Recipient::delay_due`].
    pub(super) delays: u32,
    /// The earliest of these times; set as long as `delays` is not 0.
    pub(super) delay_at: Option<UnixMillis>,
    /// The number of recipients with that time.
    pub(super) delays_first: u32,
}

impl ItemState {
    /// The state of a new item with `open` recipients.
    pub(super) fn new(item: &Item, open: u32) -> Self {
        Self {
            queued: item.queued,
            origin: item.origin.clone(),
            has_sender: item.sender != ReversePath::Null,
            open,
            unreported: 0,
            end_at: None,
            delays: 0,
            delay_at: None,
            delays_first: 0,
        }
    }
}

/// A row of [`Table::OutboundRecipient`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Recipient {
    pub(super) to: OutboundRecipient,
    pub(super) class: Class,
    pub(super) state: State,
    /// Waits because no host of its destination was reachable. It becomes due as soon as one is.
    pub(super) unreached: bool,
    /// RFC 2852: the time at which the message is returned.
    pub(super) return_by: Option<UnixMillis>,
    /// Number of begun attempts.
    pub(super) attempts: u32,
    /// The attempt whose outcome decides the next step. A successful outcome counts for any attempt.
    pub(super) deciding: Option<u32>,
    /// Attempts without an outcome, oldest first.
    pub(super) begun: Vec<Begun>,
    /// Set when the current attempt is outside the schedule: the time to continue after a temporary failure.
    pub(super) resume: Option<UnixMillis>,
    /// Failures counted by the general schedule.
    pub(super) failures: u32,
    /// Failures counted by the schedule for "no such domain".
    pub(super) no_such_domain: u32,
    /// Attempts with unknown result, which may have delivered the message.
    pub(super) uncertain: u32,
    pub(super) delay_due: Option<UnixMillis>,
    pub(super) delay_reported: bool,
    pub(super) end_reported: bool,
    /// The outcome of the last attempt that contacted the destination.
    pub(super) last: Option<Outcome>,
}

/// An attempt without an outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Begun {
    pub(super) attempt: u32,
    /// The attempt ended with an unknown result and may have delivered the message.
    pub(super) in_doubt: bool,
}

impl Recipient {
    /// Begins the next attempt and returns its number.
    pub(super) fn begin(&mut self) -> u32 {
        self.attempts = self.attempts.saturating_add(1);
        self.deciding = Some(self.attempts);
        if self.begun.len() == BEGUN_MAX {
            self.begun.remove(0);
        }
        self.begun.push(Begun { attempt: self.attempts, in_doubt: false });
        self.attempts
    }

    /// Whether the last attempt may have delivered the message, so that the next one may create a duplicate.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.begun.last().is_some_and(|last| last.in_doubt && last.attempt == self.attempts)
    }

    /// Marks an attempt as in doubt: its result is unknown. Returns false when it already was, or has an outcome.
    pub(super) fn doubt(&mut self, attempt: u32) -> bool {
        let begun = self.begun.iter_mut().find(|begun| begun.attempt == attempt && !begun.in_doubt);
        let Some(begun) = begun else { return false };
        begun.in_doubt = true;
        self.uncertain = self.uncertain.saturating_add(1);
        true
    }

    /// Records that an attempt has an outcome. Returns false when it already had one, or never began.
    pub(super) fn finish(&mut self, attempt: u32) -> bool {
        let Some(at) = self.begun.iter().position(|begun| begun.attempt == attempt) else { return false };
        if self.begun.remove(at).in_doubt {
            self.uncertain = self.uncertain.saturating_sub(1);
        }
        true
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self.state, State::Delivered | State::Failed | State::Cancelled)
    }
}

/// A row of [`Table::OutboundDestination`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Destination {
    /// Open recipients. The row is deleted with the last one.
    pub(super) open: u64,
    /// Waiting recipients by class.
    pub(super) waiting: [u64; CLASSES],
    /// The first waiting recipient of each class.
    pub(super) first: [Option<Slot>; CLASSES],
    /// Recipients that wait because the destination was unreachable.
    pub(super) unreached: u64,
    pub(super) failing_since: Option<UnixMillis>,
    /// The time of the next probe; set as long as `unreached` is not 0.
    pub(super) probe_at: Option<UnixMillis>,
}

/// The position of a waiting recipient in its class. The fields are in the order of the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct Slot {
    pub(super) due: UnixMillis,
    pub(super) place: RecipientId,
}

impl Slot {
    /// Reads the end of a key of [`Table::OutboundWaiting`].
    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Self, EngineError> {
        Ok(Self { due: UnixMillis::new(fields.u64()?), place: read_place(fields)? })
    }
}

/// A row of [`Table::OutboundLease`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) worker: WorkerId,
    pub(super) until: UnixMillis,
}

/// Reads the recipient at the end of a key.
pub(super) fn read_place(fields: &mut Fields<'_>) -> Result<RecipientId, EngineError> {
    Ok(RecipientId { item: fields.u64()?, position: fields.u32()? })
}

/// Decrements a counter.
pub(super) fn less(count: u64) -> Result<u64, EngineError> {
    count.checked_sub(1).ok_or_else(|| inconsistent("a counter is negative"))
}

/// Builds the keys of one group.
#[derive(Clone, Copy)]
pub(super) struct Keys(pub(super) Space);

impl Keys {
    pub(super) fn counters(self) -> Key {
        self.0.key(Table::OutboundCounters)
    }

    /// The key of an item in a table keyed by its number, or the prefix of its rows.
    pub(super) fn item(self, table: Table, item: u64) -> Key {
        self.0.key(table).u64(item)
    }

    pub(super) fn recipient(self, place: RecipientId) -> Key {
        self.item(Table::OutboundRecipient, place.item).u32(place.position)
    }

    pub(super) fn delivery_time(self, place: RecipientId) -> Key {
        self.item(Table::OutboundDeliveryTime, place.item).u32(place.position)
    }

    /// The key prefix of a recipient's attempts.
    pub(super) fn attempts(self, place: RecipientId) -> Key {
        self.item(Table::OutboundAttempt, place.item).u32(place.position)
    }

    /// The key prefix of the waiting recipients of a destination and class.
    pub(super) fn waiting_class(self, destination: &str, class: Class) -> Key {
        self.0.key(Table::OutboundWaiting).text(destination).u8(class as u8)
    }

    pub(super) fn waiting(self, destination: &str, class: Class, slot: Slot) -> Key {
        let Slot { due, place } = slot;
        self.waiting_class(destination, class).u64(due.get()).u64(place.item).u32(place.position)
    }

    /// The key prefix of the recipients that wait because the destination was unreachable.
    pub(super) fn unreached_all(self, destination: &str) -> Key {
        self.0.key(Table::OutboundUnreached).text(destination)
    }

    pub(super) fn unreached(self, destination: &str, place: RecipientId) -> Key {
        self.unreached_all(destination).u64(place.item).u32(place.position)
    }

    pub(super) fn destination(self, destination: &str) -> Key {
        self.0.key(Table::OutboundDestination).bytes(destination.as_bytes())
    }

    pub(super) fn lease(self, epoch: u64) -> Key {
        self.0.key(Table::OutboundLease).u64(epoch)
    }

    /// The key prefix of the recipients taken under a lease.
    pub(super) fn taken_all(self, epoch: u64) -> Key {
        self.0.key(Table::OutboundTaken).u64(epoch)
    }

    pub(super) fn taken(self, epoch: u64, place: RecipientId) -> Key {
        self.taken_all(epoch).u64(place.item).u32(place.position)
    }

    /// The key of a sender's count of open recipients, by which bulk mail in single messages is detected.
    pub(super) fn sender(self, origin: &Origin) -> Key {
        let key = self.0.key(Table::OutboundSender);
        match origin {
            Origin::Account(account) => key.u8(1).u64(account.get()),
            Origin::Report => key.u8(2),
            Origin::Relay(grant) => key.u8(3).bytes(grant.as_bytes()),
            Origin::Forward(address) => key.u8(4).address(address),
            Origin::Local => key.u8(5),
            Origin::TlsReport => key.u8(6),
            Origin::Elsewhere => key.u8(7),
        }
    }

    /// The key prefix of the items of a Message-ID.
    pub(super) fn message_id(self, message_id: &str) -> Key {
        self.0.key(Table::OutboundMessageId).text(message_id)
    }
}
