//! Fair selection of due recipients among destinations, senders and bulk mail.
//!
//! There are three rules. *Destinations* take turns: a page continues where the last one ended and returns only the
//! first recipients of each destination, so a destination with a hundred thousand of them takes one place of a page.
//! *Normal and bulk mail* alternate four to one, both among destinations and within a destination, so that bulk mail
//! delays no normal message and is not blocked by them. *Time*: among equals, the longest overdue comes first.
//!
//! A page reads only the rows that it returns: destinations are found by their earliest due time, and recipients are
//! read from the first waiting one, which the destination's row stores.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::ControlFlow,
};

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    UnixMillis,
    outbound::{DueCursor, DueDestination, OutboundAnswer, RecipientId},
};

use super::{
    ROWS_MAX, counters,
    rows::{CLASSES, Class, Counters, Destination, Keys, Slot},
    timeline::{Line, until_now},
};
use crate::{EngineError, tx::ReadView};

/// Number of normal messages for each bulk message.
const NORMAL_SHARE: usize = 4;
/// Maximum number of recipients of a page.
const PAGE_RECIPIENTS_MAX: usize = 10_000;

/// The requested limits of a page.
#[derive(Clone, Copy)]
pub(super) struct Page {
    pub(super) now: UnixMillis,
    pub(super) destinations_max: u32,
    pub(super) rows_max: u32,
}

pub(super) fn due(view: &ReadView<'_>, page: Page, after: Option<&DueCursor>) -> Result<OutboundAnswer, EngineError> {
    let counters = counters(view)?;
    let destinations_max = page.destinations_max.clamp(1, ROWS_MAX) as usize;
    let rows_max = page.rows_max.clamp(1, ROWS_MAX) as usize;
    let mut cursor = after.cloned().unwrap_or_default();
    let mut normal = line(view, &counters, Line::Normal, page.now, cursor.normal.as_ref(), destinations_max)?;
    let mut bulk = line(view, &counters, Line::Bulk, page.now, cursor.bulk.as_ref(), destinations_max)?;
    // A line that returned the maximum may have more.
    let more = normal.len() == destinations_max || bulk.len() == destinations_max;
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    let mut places = 0;
    let mut turn = 0;
    while found.len() < destinations_max && places < PAGE_RECIPIENTS_MAX {
        let Some((class, entry)) = next_turn(&mut normal, &mut bulk, &mut turn) else { break };
        match class {
            Class::Normal => cursor.normal = Some(entry.clone()),
            Class::Bulk => cursor.bulk = Some(entry.clone()),
        }
        if !seen.insert(entry.1.clone()) {
            continue;
        }
        let destination = of_destination(view, entry.1, page.now, rows_max.min(PAGE_RECIPIENTS_MAX - places))?;
        places += destination.places.len();
        found.push(destination);
    }
    let is_last = !more && normal.is_empty() && bulk.is_empty();
    Ok(OutboundAnswer::Due(found, (!is_last).then_some(cursor)))
}

type DueEntry = (UnixMillis, String);

/// The due destinations of a line, the longest overdue first.
fn line(
    view: &ReadView<'_>,
    counters: &Counters,
    line: Line,
    now: UnixMillis,
    after: Option<&DueEntry>,
    destinations_max: usize,
) -> Result<VecDeque<DueEntry>, EngineError> {
    let mut found = VecDeque::new();
    until_now(view, counters, line, now, after, |at, fields| {
        let name = std::str::from_utf8(fields.rest()).map_err(|_| super::inconsistent("a destination is not UTF-8"))?;
        found.push_back((at, name.to_owned()));
        Ok(if found.len() < destinations_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}

/// The next element and its class. When the class whose turn it is has none, the other one is used.
fn next_turn<T>(normal: &mut VecDeque<T>, bulk: &mut VecDeque<T>, turn: &mut usize) -> Option<(Class, T)> {
    let bulk_first = *turn % (NORMAL_SHARE + 1) == NORMAL_SHARE;
    *turn += 1;
    let (first, second) = if bulk_first { (bulk, normal) } else { (normal, bulk) };
    let (class, other) = if bulk_first { (Class::Bulk, Class::Normal) } else { (Class::Normal, Class::Bulk) };
    first.pop_front().map(|next| (class, next)).or_else(|| second.pop_front().map(|next| (other, next)))
}

fn of_destination(
    view: &ReadView<'_>,
    name: String,
    now: UnixMillis,
    rows_max: usize,
) -> Result<DueDestination, EngineError> {
    let row: Option<Destination> = view.get_record(&Keys(view.space()).destination(&name))?;
    let row = row.ok_or_else(|| super::inconsistent("a destination is due but has no row"))?;
    let mut waiting: [VecDeque<RecipientId>; CLASSES] = Default::default();
    for class in Class::ALL {
        waiting[class as usize] = first_due(view, &name, class, row.first[class as usize], now, rows_max)?;
    }
    let [mut normal, mut bulk] = waiting;
    let mut places = Vec::new();
    let mut of_normal = 0_u32;
    let mut turn = 0;
    while places.len() < rows_max {
        let Some((class, place)) = next_turn(&mut normal, &mut bulk, &mut turn) else { break };
        of_normal += u32::from(class == Class::Normal);
        places.push(place);
    }
    Ok(DueDestination { destination: name, failing_since: row.failing_since, places, normal: of_normal })
}

fn first_due(
    view: &ReadView<'_>,
    name: &str,
    class: Class,
    first: Option<Slot>,
    now: UnixMillis,
    rows_max: usize,
) -> Result<VecDeque<RecipientId>, EngineError> {
    let keys = Keys(view.space());
    let mut places = VecDeque::new();
    let Some(first) = first.filter(|first| first.due <= now) else { return Ok(places) };
    let range =
        KeyRange { start: keys.waiting(name, class, first).into(), end: keys.waiting_class(name, class).range().end };
    view.visit(&range, Direction::Forward, |mut fields, _| {
        fields.text()?;
        fields.u8()?;
        let slot = Slot::read(&mut fields)?;
        if slot.due > now {
            return Ok(ControlFlow::Break(()));
        }
        places.push_back(slot.place);
        Ok(if places.len() < rows_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(places)
}
