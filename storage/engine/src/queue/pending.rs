//! Pending deliveries and the depth of the queue.
//!
//! Deliveries are returned round-robin by target group: a group that does not respond may have a full window of them,
//! which must not delay those of other groups. Within a target group, the oldest comes first.

use std::{collections::VecDeque, ops::ControlFlow};

use securanet_kv::Direction;
use securanet_model::{
    GroupId,
    delivery::{Deliver, DeliveryKey, PendingDelivery, QueueAnswer, QuotaRule},
};

use super::{Item, Pending, Target, counters, inconsistent};
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::ReadView,
};

/// Maximum number of deliveries of an answer.
const ROWS_MAX: u32 = 1000;
/// After this many targets in a row without pending deliveries, a read checks whether it has found all.
const IDLE_TARGETS_MAX: usize = 32;
/// An answer ends with the delivery that reaches this size in bytes. It limits the memory of a worker.
const ANSWER_BYTES: usize = 8 * 1024 * 1024;

/// Pending deliveries, round-robin by target, the oldest first per target.
pub(super) fn pending(view: &ReadView<'_>, rows_max: u32) -> Result<Vec<PendingDelivery>, EngineError> {
    let targets = targets(view)?;
    let rows_max = rows_max.clamp(1, ROWS_MAX) as usize;
    let share = rows_max.div_ceil(targets.len().max(1));
    let mut queues = VecDeque::with_capacity(targets.len());
    for (group, target) in targets {
        queues.push_back(oldest(view, group, target, share)?);
    }
    let mut deliveries = Vec::new();
    let mut bytes = 0;
    while deliveries.len() < rows_max && bytes < ANSWER_BYTES {
        let Some(mut queue) = queues.pop_front() else { break };
        let Some((target, key, row)) = queue.pop_front() else { continue };
        let delivery = delivery(view, target, key, row)?;
        bytes += size_bytes(&delivery.deliver);
        deliveries.push(delivery);
        queues.push_back(queue);
    }
    Ok(deliveries)
}

/// The numbers of pending deliveries and held recipients, and the age of the oldest pending delivery.
pub(super) fn depth(view: &ReadView<'_>) -> Result<QueueAnswer, EngineError> {
    let counters = counters(view)?;
    let mut oldest = None;
    for (group, target) in targets(view)? {
        let first: Option<Pending> = view.get_record(&row_key(view, group, target.settled_below))?;
        let queued = first.map(|pending| pending.queued);
        oldest = [oldest, queued].into_iter().flatten().min();
    }
    Ok(QueueAnswer::Depth { pending: counters.pending, held: counters.held, oldest })
}

/// The targets with pending deliveries.
fn targets(view: &ReadView<'_>) -> Result<Vec<(GroupId, Target)>, EngineError> {
    // A recovered queue has a row for each possible shard: most reads need only those of the first ones.
    let (first, is_whole) = first_targets(view, IDLE_TARGETS_MAX)?;
    if is_whole || have_all_pending(view, &first)? {
        return Ok(first);
    }
    Ok(first_targets(view, usize::MAX)?.0)
}

/// The targets with pending deliveries before a run of `idle_max` others, and whether there was no such run.
fn first_targets(view: &ReadView<'_>, idle_max: usize) -> Result<(Vec<(GroupId, Target)>, bool), EngineError> {
    let mut targets = Vec::new();
    let mut idle = 0;
    view.visit_records(&view.key(Table::QueueTarget).range(), Direction::Forward, |mut fields, target: Target| {
        idle += 1;
        if target.settled_below < target.next {
            targets.push((GroupId::new(fields.u32()?), target));
            idle = 0;
        }
        Ok(if idle < idle_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok((targets, idle < idle_max))
}

/// Whether no other target has pending deliveries; false if there are too many to count.
fn have_all_pending(view: &ReadView<'_>, targets: &[(GroupId, Target)]) -> Result<bool, EngineError> {
    let pending = counters(view)?.pending;
    if pending > u64::from(ROWS_MAX) {
        return Ok(false);
    }
    let mut found = 0;
    for &(group, target) in targets {
        found += oldest(view, group, target, ROWS_MAX as usize)?.len() as u64;
    }
    Ok(found == pending)
}

type Row = (GroupId, DeliveryKey, Pending);

fn oldest(view: &ReadView<'_>, group: GroupId, target: Target, rows: usize) -> Result<VecDeque<Row>, EngineError> {
    let range = row_key(view, group, target.settled_below).to(row_key(view, group, target.next));
    let queue = view.space().group;
    let mut found = VecDeque::new();
    view.visit_records(&range, Direction::Forward, |mut fields, row: Pending| {
        fields.u32()?;
        let key = DeliveryKey { queue, sequence: fields.u64()?, settled_below: target.settled_below };
        found.push_back((group, key, row));
        Ok(if found.len() < rows { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}

fn delivery(
    view: &ReadView<'_>,
    target: GroupId,
    key: DeliveryKey,
    row: Pending,
) -> Result<PendingDelivery, EngineError> {
    let item: Option<Item> = view.get_record(&view.key(Table::QueueItem).u64(row.item))?;
    let message = item.ok_or_else(|| inconsistent("a delivery has no item"))?.message;
    // The quota was checked at RCPT, so accepted mail is delivered even above it.
    let deliver = Deliver { key: Some(key), message, to: row.to, quota: QuotaRule::Admitted };
    Ok(PendingDelivery { target, deliver, queued: row.queued })
}

fn size_bytes(deliver: &Deliver) -> usize {
    let prefixes: usize = deliver.to.iter().map(|to| to.prefix.bytes.len() + size_of_val(to)).sum();
    deliver.message.recipe.bytes.len() + deliver.message.summary.bytes.len() + prefixes
}

fn row_key(view: &ReadView<'_>, group: GroupId, sequence: u64) -> Key {
    view.key(Table::QueuePending).u32(group.get()).u64(sequence)
}
