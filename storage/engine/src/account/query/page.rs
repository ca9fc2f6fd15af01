//! Answers with a limited size, so that responses between nodes and the memory of sessions do not grow with the
//! account.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    MailboxId, ModSeq, Uid,
    account::{AccountAnswer, AccountRefusal, Changes, Message, MessageState, PageQuery, UidSet},
    limits::PAGE_SIZE_BYTES_MAX,
};

use super::{
    super::{
        change::Step,
        info, instances,
        records::{Instance, MailboxCounters},
        tables::AccountKeys,
        tombstones,
    },
    messages, no_instance, state,
};
use crate::{EngineError, keys::Table, tx::ReadView};

/// Size of a row without keywords and summary.
const ROW_SIZE_BYTES: usize = 32;
/// Instances whose email rows are read together. Those that do not fit into the page are read again for the next one.
const BATCH_ROWS: usize = 64;
/// Size of a range of UIDs.
const RANGE_SIZE_BYTES: usize = 8;

/// The size of the rows so far, in bytes.
#[derive(Default)]
struct Size(usize);

impl Size {
    fn add_state(&mut self, state: &MessageState) {
        self.0 +=
            ROW_SIZE_BYTES + state.flags.keywords().iter().map(|keyword| keyword.as_str().len() + 1).sum::<usize>();
    }

    fn add_message(&mut self, message: &Message) {
        self.add_state(&message.state);
        self.0 += message.summary.as_ref().map_or(0, |summary| summary.bytes.len());
    }

    const fn flow(&self) -> ControlFlow<()> {
        if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    const fn is_full(&self) -> bool {
        self.0 >= PAGE_SIZE_BYTES_MAX
    }
}

pub(super) fn answer(view: &ReadView<'_>, keys: AccountKeys, query: &PageQuery) -> Step<AccountAnswer> {
    let mut size = Size::default();
    match query {
        PageQuery::States { mailbox, uids } => {
            // A vector that grows to this size leaves megabytes of unused blocks in the allocator of each thread.
            let rows_max = usize::try_from(uids.count()).unwrap_or(usize::MAX);
            let mut states = Vec::with_capacity(rows_max.min(PAGE_SIZE_BYTES_MAX / ROW_SIZE_BYTES));
            visit(view, keys, *mailbox, uids, |uid, instance| {
                let state = state(uid, instance);
                size.add_state(&state);
                states.push(state);
                Ok(size.flow())
            })?;
            Ok(AccountAnswer::States(states))
        }
        PageQuery::Messages { mailbox, uids, with_summary } => {
            let mut page = Vec::new();
            let mut batch = Vec::new();
            let mut add = |batch: Vec<(Uid, Instance)>| {
                messages::visit(view, keys, &batch, *with_summary, |message| {
                    size.add_message(&message);
                    page.push(message);
                    size.flow()
                })
            };
            visit(view, keys, *mailbox, uids, |uid, instance| {
                batch.push((uid, instance));
                if batch.len() < BATCH_ROWS { Ok(ControlFlow::Continue(())) } else { add(std::mem::take(&mut batch)) }
            })?;
            let _is_full = add(batch)?;
            Ok(AccountAnswer::Messages(page))
        }
        PageQuery::Changes { mailbox, since } => changes(view, keys, *mailbox, *since),
    }
}

fn visit(
    view: &ReadView<'_>,
    keys: AccountKeys,
    mailbox: MailboxId,
    uids: &UidSet,
    each: impl FnMut(Uid, Instance) -> Result<ControlFlow<()>, EngineError>,
) -> Step<()> {
    if !view.contains(&keys.mailbox(Table::MailboxCounters, mailbox))? {
        return Err(AccountRefusal::NoMailbox.into());
    }
    Ok(instances::visit(view, keys, mailbox, uids, each)?)
}

/// All changes after `since`, or a refusal. A partial answer is useless, because mod-sequences do not ascend with UIDs.
fn changes(view: &ReadView<'_>, keys: AccountKeys, mailbox: MailboxId, since: ModSeq) -> Step<AccountAnswer> {
    const TOO_MANY: AccountRefusal = AccountRefusal::TooMany((PAGE_SIZE_BYTES_MAX / ROW_SIZE_BYTES) as u64);
    let info = info::of(view, keys, mailbox)?.ok_or(AccountRefusal::NoMailbox)?;
    let mut messages = Vec::new();
    if since >= info.highest_modseq.max(info.horizon) {
        return Ok(AccountAnswer::Changes(Box::new(Changes { mailbox: info, messages, vanished: UidSet::default() })));
    }
    let mut size = Size::default();
    let range = keys.after(Table::InstanceByModSeq, mailbox, since);
    view.visit(&range, Direction::Forward, |mut fields, _| {
        let _account = fields.u64()?;
        let _mailbox = fields.u32()?;
        let _modseq = fields.u64()?;
        let uid = Uid::new(fields.u32()?);
        let instance = view.get_record(&keys.instance(mailbox, uid))?;
        let state = state(uid, instance.ok_or_else(|| no_instance(keys, mailbox, uid))?);
        size.add_state(&state);
        messages.push(state);
        Ok(size.flow())
    })?;
    // For changes before the horizon, vanished UIDs are found by a scan of the mailbox.
    let walks = since < info.horizon && info.messages > (PAGE_SIZE_BYTES_MAX / RANGE_SIZE_BYTES) as u64;
    if size.is_full() || walks {
        return Err(TOO_MANY.into());
    }
    messages.sort_unstable_by_key(|state| state.uid);
    let counters: MailboxCounters =
        view.get_record(&keys.mailbox(Table::MailboxCounters, mailbox))?.ok_or(AccountRefusal::NoMailbox)?;
    let vanished = tombstones::vanished(view, keys, mailbox, &counters, since)?;
    if size.0 + vanished.ranges().len() * RANGE_SIZE_BYTES >= PAGE_SIZE_BYTES_MAX {
        return Err(TOO_MANY.into());
    }
    Ok(AccountAnswer::Changes(Box::new(Changes { mailbox: info, messages, vanished })))
}
