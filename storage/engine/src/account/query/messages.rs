//! Reads the email rows of instances.
//!
//! The rows have the envelopes and are sorted by email id. Ids mostly ascend with the UIDs of a mailbox, so a scan reads
//! them in order, at a fraction of the cost of one lookup each.

use std::ops::ControlFlow;

use securanet_kv::{Direction, KeyRange};
use securanet_model::{Uid, account::Message, record};

use super::{
    super::{
        records::{Email, Instance},
        tables::AccountKeys,
    },
    missing, state,
};
use crate::{EngineError, keys::Table, tx::ReadView};

/// Largest distance between two ids of a scan. To pass more rows of other mailboxes costs more than a lookup.
const DISTANCE_MAX: u64 = 8;
/// To start a scan costs about as much as this many lookups.
const SCAN_ROWS_MIN: usize = 4;

/// Calls `each` with the messages of the instances, in their order, until it breaks.
pub(super) fn visit(
    view: &ReadView<'_>,
    keys: AccountKeys,
    instances: &[(Uid, Instance)],
    with_summary: bool,
    mut each: impl FnMut(Message) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, EngineError> {
    let mut each_row = |instance: &(Uid, Instance), row: &[u8]| message(instance, row, with_summary).map(&mut each);
    let is_near = |(_, a): &(Uid, Instance), (_, b): &(Uid, Instance)| {
        a.email < b.email && b.email.get() - a.email.get() <= DISTANCE_MAX
    };
    for run in instances.chunk_by(is_near) {
        let read = if run.len() < SCAN_ROWS_MIN { look_up } else { scan };
        if read(view, keys, run, &mut each_row)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

type Flow = Result<ControlFlow<()>, EngineError>;
type EachRow<'a> = &'a mut dyn FnMut(&(Uid, Instance), &[u8]) -> Flow;

fn look_up(view: &ReadView<'_>, keys: AccountKeys, run: &[(Uid, Instance)], each: EachRow<'_>) -> Flow {
    for instance @ (_, Instance { email, .. }) in run {
        let row = view.get(&keys.email(Table::Email, *email))?.ok_or_else(|| missing(keys, *email))?;
        if each(instance, &row)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn scan(view: &ReadView<'_>, keys: AccountKeys, run: &[(Uid, Instance)], each: EachRow<'_>) -> Flow {
    let key = |at: usize| keys.email(Table::Email, run[at].1.email);
    let range = KeyRange { start: key(0).into(), end: key(run.len() - 1).range().end };
    let mut rest = run.iter().peekable();
    let mut flow = ControlFlow::Continue(());
    view.visit(&range, Direction::Forward, |mut fields, row| {
        let _account = fields.u64()?;
        let email = fields.u64()?;
        if let Some(instance) = rest.next_if(|(_, instance)| instance.email.get() == email) {
            flow = each(instance, row)?;
        }
        Ok(flow)
    })?;
    match rest.next() {
        Some((_, instance)) if flow.is_continue() => Err(missing(keys, instance.email)),
        _ => Ok(flow),
    }
}

fn message((uid, instance): &(Uid, Instance), row: &[u8], with_summary: bool) -> Result<Message, EngineError> {
    let (head, summary) = match with_summary {
        true => record::decode(row).map(|Email { head, summary }| (head, Some(summary)))?,
        false => (record::decode(row)?, None),
    };
    Ok(Message {
        thread: head.thread,
        size_bytes: head.size_bytes,
        prefix_size_bytes: head.prefix_size_bytes,
        internal_date: head.internal_date,
        saved_date: instance.saved_date,
        summary,
        state: state(*uid, instance.clone()),
    })
}
