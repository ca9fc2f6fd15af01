//! The outbound queue of a group: messages for remote recipients, each with its own state.
//!
//! An *item* is a message with its sender, stored once, and its *recipients*. Workers in the gateways hold a *lease*,
//! *take* due recipients, attempt delivery, request an *intent* just before the final dot of DATA, and *settle* the
//! attempt with its outcome. Only the queue decides when a recipient is due. Its only clock is that of the group, which
//! the stamps of log entries advance.
//!
//! # The state table of a recipient
//!
//! Each recipient has one state and exactly the index rows of this table ([`moves`]).
//!
//! | state | index rows | next step | file |
//! |---|---|---|---|
//! | *(none)* | | `Accept` (or the message of a `Report`) commits item, recipients and local deliveries together, or is refused as a whole: `WindowFull`, `OutOfBounds` | [`enter`] |
//! | waiting, not yet due | `OutboundWaiting`; also `OutboundUnreached` if its hosts were unreachable | it becomes due with time, when `Destination` reports the host as reachable, or by an operator | [`due`], [`destination`], [`operate`] |
//! | waiting, due | the same | `Take` under a valid lease makes it taken; after its RFC 2852 deadline it fails instead | [`take`] |
//! | taken | `OutboundTaken` | `BeginSending` under the same valid lease and attempt makes it sending; any outcome settles it; `RequeueExpired` of the expired lease makes it due at once; an operator may interrupt it | [`intend`], [`settle`], [`take_over`] |
//! | sending | `OutboundTaken` | an outcome settles it; after `RequeueExpired` of the expired lease, or the outcome *uncertain*, it waits until 11 minutes after the final dot and is marked uncertain; operators cannot change it | [`settle`], [`take_over`] |
//! | held | none | an operator releases, reroutes, cancels or fails it | [`operate`] |
//! | delivered | none | final; a DSN is sent if SUCCESS was requested | [`ends`], [`report`] |
//! | failed | none | `Report` sends a DSN, except for NEVER or a null sender; a late outcome *delivered* makes it delivered | [`ends`], [`report`], [`settle`] |
//! | cancelled | none | no DSN; a late outcome *delivered* makes it delivered | [`operate`], [`settle`] |
//!
//! # Outcomes (`Settle`)
//!
//! | outcome | of the deciding attempt | of any other attempt without an outcome |
//! |---|---|---|
//! | delivered | delivered | delivered |
//! | permanent | failed | stored for the trace |
//! | temporary, no such domain | waiting until the next time of the [`schedule`]; failed when there is none | stored for the trace |
//! | not tried | waiting for the requested time; does not count as a failure until [`delivery_time`] ends it | stored for the trace |
//! | uncertain | waiting until 11 minutes after the final dot, marked; a later outcome still counts | stored for the trace, marked |
//!
//! The deciding attempt is the last one that was begun, until it has an outcome or an operator intervenes. Outcomes for
//! attempts that already have one, or never began, are ignored, so `Settle` can be repeated. The queue stores up to
//! sixteen attempts without outcome per recipient; each of them needed an expired lease.
//!
//! # The state table of an item
//!
//! | state | rows | next step | file |
//! |---|---|---|---|
//! | open | `OutboundItem`, `OutboundItemState`, `OutboundContent`, references to its blobs, `OutboundRecipient`, `OutboundAttempt` | the change that ends the last recipient, or records its last DSN, closes the item | [`change`] |
//! | closed | the same without state, content and references to blobs; a row of the timeline | stored for the trace for 7 days, then `Forget` | [`forget`] |
//!
//! # Guarantees
//!
//! The client gets 250 after `Accept` is committed. From then on:
//! - **No recipient is lost.** Each recipient has exactly one row and one state. Only `Forget` deletes it, seven days
//!   after the item was closed. The content and its blobs are stored until the last recipient has ended *and* all DSNs
//!   are sent, because they quote the message.
//! - **No failure is silent.** One change marks a recipient as failed and schedules the DSN. One change queues the DSN
//!   and records it as sent ([`report`]).
//! - **One attempt at a time sends the final dot.** A recipient is taken by one lease. The final dot requires an
//!   intent, which is committed only for the current attempt under a valid lease. Otherwise the worker gets `false`.
//! - **Duplicate submissions are accepted once** ([`duplicates`]), for 72 hours, if the message has a key to detect them.
//! - **Possible duplicates are marked.** After an attempt with unknown result, which may have sent the final dot, the
//!   next one begins only after 11 minutes. The recipient counts it as `uncertain`, and so does the group when the next
//!   attempt begins. SMTP cannot avoid this window (RFC 1047).
//! - **Internal faults use up no retry.** Expired leases, *not tried* and operators' actions do not count as failures.
//! - **No recipient is tried without end.** What uses up no retry is limited in time ([`delivery_time`]), except for
//!   recipients on hold.
//! - **Limited work.** A command changes at most 1,000 recipients and their items, destinations and senders (a
//!   submission brings its own; settlements are always recorded). Its cost does not grow with the queue: a page of
//!   [`due`] reads the rows that it returns, the depth reads two rows, a settlement a few. Only when the last recipient
//!   with the earliest delay notice of an item ends, all recipients of that item are read.
//!
//! Not guaranteed: that a worker runs; that its reports are true; that a lease survives a change of the leader that
//! takes longer than the lease. Leases run on the group's clock, which jumps over the time without log entries. The
//! worker then finds its lease expired and its taken recipients due again, but its outcomes are still recorded.

mod attempts;
mod change;
mod delivery_time;
mod destination;
mod due;
mod duplicates;
mod ends;
mod enter;
mod forget;
mod intend;
mod lease;
mod moves;
mod operate;
mod report;
pub(crate) mod restore;
mod rows;
mod schedule;
mod settle;
mod take;
mod take_over;
mod timeline;
mod timers;
mod trace;

use securanet_model::{
    UnixMillis,
    outbound::{OutboundAnswer, OutboundCommand, OutboundQuery, OutboundReply},
};

use self::rows::{Counters, Keys};
use crate::{
    EngineError,
    counter_jump::Jump,
    keys::Table,
    tx::{ReadView, Tx},
};

/// Maximum number of recipients that one command changes. Larger work is split into several commands. It limits an
/// entry to some megabytes of rows and some milliseconds on each replica.
const RECIPIENTS_PER_COMMAND_MAX: usize = 1000;
/// Maximum number of rows of a page.
const ROWS_MAX: u32 = 1000;

/// Applies a command. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    command: &OutboundCommand,
) -> Result<OutboundReply, EngineError> {
    match command {
        OutboundCommand::Accept(acceptance) => enter::accept(tx, clock, acceptance),
        OutboundCommand::Lease { worker, epoch } => lease::lease(tx, clock, *worker, *epoch),
        OutboundCommand::Take { epoch, places } => take::take(tx, clock, *epoch, places),
        OutboundCommand::BeginSending { epoch, places } => intend::intend(tx, clock, *epoch, places),
        OutboundCommand::Settle(settlements) => settle::settle(tx, clock, settlements),
        OutboundCommand::RequeueExpired { epoch } => take_over::take_over(tx, clock, *epoch),
        OutboundCommand::Report { item, notice, positions, message } => {
            report::report(tx, clock, *item, *notice, positions, message.as_deref())
        }
        OutboundCommand::Destination { destination, alive } => {
            destination::set_reachable(tx, clock, destination, *alive)
        }
        OutboundCommand::Operate { places, action } => operate::operate(tx, clock, places, action),
        OutboundCommand::Forget => forget::forget(tx, clock),
        OutboundCommand::AcceptWithFields(acceptance, fields) => enter::accept_with(tx, clock, acceptance, fields),
        OutboundCommand::HoldSender(account, is_held) => Ok(operate::hold_sender(tx, *account, *is_held)),
        OutboundCommand::HoldForwarding(account, address, is_held) => {
            operate::hold_forwarding(tx, *account, address, *is_held)
        }
    }
}

/// Recovers a queue that was rebuilt from one replica. Workers may hold recipients and leases that it does not know, so
/// their numbers must not be reused.
pub(crate) fn recover(tx: &mut Tx<'_>, clock: UnixMillis, jump: Jump) -> Result<(), EngineError> {
    let mut change = change::Change::open(tx, clock)?;
    let counters = &mut change.counters;
    counters.next_item = jump.large(counters.next_item);
    counters.next_epoch = jump.large(counters.next_epoch);
    if counters.items == 0 {
        counters.oldest = counters.next_item;
    }
    change.close()
}

/// Answers a query.
pub(crate) fn answer(view: &ReadView<'_>, query: &OutboundQuery) -> Result<OutboundAnswer, EngineError> {
    Ok(match query {
        OutboundQuery::Due { now, after, destinations_max, rows_max } => {
            let page = due::Page { now: *now, destinations_max: *destinations_max, rows_max: *rows_max };
            due::due(view, page, after.as_ref())?
        }
        OutboundQuery::Timers { now, rows_max } => OutboundAnswer::Timers(timers::timers(view, *now, *rows_max)?),
        OutboundQuery::Item(number) => OutboundAnswer::Item(trace::item(view, *number)?.map(Box::new)),
        OutboundQuery::Items { filter, before, rows_max } => trace::items(view, filter, *before, *rows_max)?,
        OutboundQuery::ByMessageId(id) => OutboundAnswer::Items(trace::by_message_id(view, id)?, None),
        OutboundQuery::Content(number) => OutboundAnswer::Content(trace::content(view, *number)?.map(Box::new)),
        OutboundQuery::Depth => OutboundAnswer::Depth(timers::depth(view)?),
        OutboundQuery::Envelope(number) => OutboundAnswer::Item(trace::envelope(view, *number)?.map(Box::new)),
        OutboundQuery::Fields(number) => {
            OutboundAnswer::Fields(view.get_record(&view.key(Table::OutboundFields).u64(*number))?.unwrap_or_default())
        }
    })
}

fn counters(view: &ReadView<'_>) -> Result<Counters, EngineError> {
    Ok(view.get_record(&Keys(view.space()).counters())?.unwrap_or_default())
}

fn inconsistent(what: &str) -> EngineError {
    EngineError::Inconsistent(format!("outbound queue: {what}"))
}

#[cfg(test)]
mod tests;
