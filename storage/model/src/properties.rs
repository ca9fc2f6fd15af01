//! What Raft, the engine and the node must know about a command without applying it.
//!
//! Each enum of commands states these beside its definition, in matches without a catch-all arm, and so does each enum
//! of replies for [`crate::Reply::is_refusal`]. So a new command or reply does not compile until it is classified.

use std::slice;

use crate::{
    AccountId,
    account::{AccountCommand, AppendMessage},
    content::{BlobRef, NewMessage},
    delivery::{Deliver, DeliverTo, FanOut},
    level::Level,
    outbound::Acceptance,
};

/// The properties of one command.
#[derive(Clone, Copy, Debug)]
pub struct Properties<'c> {
    /// The lowest level at which a group may have it in its log.
    pub level: Level,
    /// The messages that it adds. Their blobs are replicated before the entry, and are safe from garbage collection.
    pub messages: Messages<'c>,
    /// Blobs that it refers to without a message. They are treated like those of messages.
    pub blobs: &'c [BlobRef],
    /// Whether it may add an item to the group's queue of local deliveries, whose worker must then be woken.
    pub fans_out: bool,
    /// How the leader estimates the rows that it writes.
    pub cost: CostKind<'c>,
}

impl<'c> Properties<'c> {
    /// Of a command that queues no local delivery, and whose work is bounded by its size.
    pub(crate) const fn new(level: Level, messages: Messages<'c>) -> Self {
        Self { level, messages, blobs: &[], fans_out: false, cost: CostKind::Bounded }
    }

    pub(crate) const fn fanning_out(self, fans_out: bool) -> Self {
        Self { fans_out, ..self }
    }
}

/// The messages in a command.
#[derive(Clone, Copy, Debug)]
pub enum Messages<'c> {
    /// It has no content.
    None,
    /// One message, or the photo of a card.
    One(&'c NewMessage),
    /// Those of an APPEND or an import.
    Appended(&'c [AppendMessage]),
    /// Those for the queues.
    Accepted(&'c [Acceptance]),
}

impl<'c> Messages<'c> {
    pub(crate) const fn of_acceptance(acceptance: &'c Acceptance) -> Self {
        Self::Accepted(slice::from_ref(acceptance))
    }

    /// All of them.
    pub fn iter(self) -> impl Iterator<Item = &'c NewMessage> {
        let (one, appended, accepted): (_, &[AppendMessage], &[Acceptance]) = match self {
            Self::None => (None, &[], &[]),
            Self::One(message) => (Some(message), &[], &[]),
            Self::Appended(appended) => (None, appended, &[]),
            Self::Accepted(accepted) => (None, &[], accepted),
        };
        let appended = appended.iter().map(|append| &append.message);
        one.into_iter().chain(appended).chain(accepted.iter().flat_map(Acceptance::messages))
    }
}

/// What the number of rows that a command writes depends on.
#[derive(Clone, Copy, Debug)]
pub enum CostKind<'c> {
    /// Only on its size, or on a fixed limit of the engine.
    Bounded,
    /// On the message and the number of its recipients.
    Delivery(&'c Deliver),
    /// On the messages and mailboxes that the account has.
    Account(AccountId, &'c AccountCommand),
    /// It is one step of a larger change, and ends after about [`crate::deleted::STEP_ROWS`].
    Step,
}

/// The local recipients in a command. The store seals their header fields before it proposes the command.
#[derive(Debug)]
pub enum LocalRecipients<'c> {
    /// It has none.
    None,
    /// Accounts of this group.
    Here(&'c mut [DeliverTo]),
    /// Accounts of any group.
    Queued(&'c mut FanOut),
    /// Those of the messages for the queues.
    Accepted(&'c mut [Acceptance]),
}

impl<'c> LocalRecipients<'c> {
    pub(crate) const fn of_acceptance(acceptance: &'c mut Acceptance) -> Self {
        Self::Accepted(slice::from_mut(acceptance))
    }

    /// Calls `each` for all of them, up to its first error.
    ///
    /// # Errors
    /// That of `each`.
    pub fn try_for_each<E>(self, each: impl FnMut(&mut DeliverTo) -> Result<(), E>) -> Result<(), E> {
        fn of(fan_out: &mut FanOut) -> impl Iterator<Item = &mut DeliverTo> {
            fan_out.targets.iter_mut().flat_map(|target| &mut target.to)
        }
        match self {
            Self::None => Ok(()),
            Self::Here(recipients) => recipients.iter_mut().try_for_each(each),
            Self::Queued(fan_out) => of(fan_out).try_for_each(each),
            Self::Accepted(all) => all.iter_mut().flat_map(|one| &mut one.fan_out).flat_map(of).try_for_each(each),
        }
    }
}
