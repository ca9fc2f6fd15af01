//! The fan-out queue of a group: mail for accounts of several groups, stored until each group has replied.
//!
//! An *item* is a message with its sender, stored once. It has one *delivery* for each group of its recipients. Each
//! delivery has a sequence, counted per pair (this group, target group) from 1 without gaps. A worker reads the pending
//! deliveries, sends them to their target groups, which apply each key at most once ([`crate::fanin`]), and settles the
//! sequence with the reply.
//!
//! # The state table of a delivery
//!
//! | state | rows | next step | file |
//! |---|---|---|---|
//! | *(none)* | no item | `FanOut` commits item and deliveries together, or is refused as a whole: `WindowFull` | [`enter`] |
//! | pending | `QueueItem`, `QueueItemState`, `QueuePending` | returned by `Pending` until it is settled | [`pending`] |
//! | settled | the `QueuePending` row is deleted | none: the target's reply is final, "over quota" too | [`settle`] |
//! | held | `QueueHeld`, one row per refused recipient; the item stays | returned by `Held` until an operator decides | [`settle`] |
//! | released | the `QueueHeld` row is replaced by a `QueuePending` row with a new sequence | it is pending | [`held`] |
//! | discarded | the `QueueHeld` row is deleted | none: an operator discarded it | [`held`] |
//!
//! The change that settles the last delivery of an item also deletes the item and its references to blobs. If
//! recipients are held, the item stays until the last one is released and settled, or discarded.
//!
//! # Guarantees
//!
//! The client gets 250 after `FanOut` is committed. From then on each recipient is in exactly one place: a pending
//! delivery, a mailbox (this message or a duplicate), or a held row (promise P2). No recipient is lost: a pending row
//! is deleted only by `Settle`, which has the refusals from the target's reply, and a held row only together with its
//! new pending row or by an operator's `Discard`. No recipient gets the message twice: the target applies a key once.
//! Executing `Deliver` twice, late, or after another worker took over has no effect, and a repeated `Settle` gets
//! `Settled`.
//!
//! The watermark of a pair, `settled_below`, is the lowest unsettled sequence, or the next one. It only grows, and each
//! key includes it, so that the target can delete the keys below. New sequences are less than [`FANOUT_WINDOW_MAX`]
//! above the watermark, so the target stores at most that many keys per pair above it.
//!
//! [`FANOUT_WINDOW_MAX`]: securanet_model::limits::FANOUT_WINDOW_MAX

mod enter;
mod held;
pub(crate) mod outbound;
mod pending;
mod recover;
mod settle;

use securanet_model::{
    ReversePath, UnixMillis,
    account::AccountRefusal,
    content::NewMessage,
    delivery::{DeliverTo, QueueAnswer, QueueCommand, QueueQuery, QueueReply},
};
use serde::{Deserialize, Serialize};

use crate::{
    EngineError,
    keys::Table,
    tx::{ReadView, Tx},
};

/// The row of [`Table::QueueCounters`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Counters {
    /// The number of the next item; never reused.
    next_item: u64,
    /// Unsettled deliveries.
    pending: u64,
    /// Held recipients.
    held: u64,
}

/// A row of [`Table::QueueItem`]: the immutable data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Item {
    queued: UnixMillis,
    sender: ReversePath,
    message: NewMessage,
}

/// A row of [`Table::QueueItemState`]: the reasons to keep the item.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct ItemState {
    /// Unsettled deliveries.
    open: u32,
    /// Held recipients.
    held: u32,
}

/// A row of [`Table::QueueTarget`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Target {
    /// The next sequence.
    next: u64,
    /// The watermark: all sequences below are settled.
    settled_below: u64,
}

/// A row of [`Table::QueuePending`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Pending {
    item: u64,
    /// The time at which it became pending, stored here so that `Depth` reads no items.
    queued: UnixMillis,
    to: Vec<DeliverTo>,
}

/// A row of [`Table::QueueHeld`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Held {
    to: DeliverTo,
    refusal: AccountRefusal,
    since: UnixMillis,
}

/// Applies a command. After a refusal (`WindowFull`) the caller must roll back `tx`.
pub(crate) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, command: &QueueCommand) -> Result<QueueReply, EngineError> {
    match command {
        QueueCommand::FanOut(fan_out) => enter::fan_out(tx, clock, fan_out),
        QueueCommand::Settle { target, sequence, refused } => settle::settle(tx, clock, *target, *sequence, refused),
        QueueCommand::Release { held, to } => held::release(tx, clock, held, *to),
        QueueCommand::Discard(held) => held::discard(tx, held),
    }
}

pub(crate) use self::recover::recover;

/// Answers a query.
pub(crate) fn answer(view: &ReadView<'_>, query: &QueueQuery) -> Result<QueueAnswer, EngineError> {
    match query {
        QueueQuery::Pending { rows_max } => pending::pending(view, *rows_max).map(QueueAnswer::Pending),
        QueueQuery::Depth => pending::depth(view),
        QueueQuery::Held { after, rows_max } => held::page(view, *after, *rows_max).map(QueueAnswer::Held),
    }
}

/// The numbers of pending deliveries and held recipients of some items.
pub(crate) fn progress(view: &ReadView<'_>, items: &[u64]) -> Result<(u32, u32), EngineError> {
    items.iter().try_fold((0_u32, 0_u32), |(open, held), item| {
        let state: Option<ItemState> = view.get_record(&view.key(Table::QueueItemState).u64(*item))?;
        Ok(state.map_or((open, held), |state| (open.saturating_add(state.open), held.saturating_add(state.held))))
    })
}

fn counters(view: &ReadView<'_>) -> Result<Counters, EngineError> {
    let counters = view.get_record(&view.key(Table::QueueCounters))?;
    Ok(counters.unwrap_or(Counters { next_item: 1, pending: 0, held: 0 }))
}

fn store_counters(tx: &mut Tx<'_>, counters: &Counters) {
    let key = tx.key(Table::QueueCounters);
    tx.put_record(key, counters);
}

fn inconsistent(what: &str) -> EngineError {
    EngineError::Inconsistent(format!("queue: {what}"))
}

#[cfg(test)]
mod tests;
