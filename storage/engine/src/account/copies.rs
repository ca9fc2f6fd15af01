//! COPY of more messages than one log entry should copy. It still copies all of them or none (RFC 9051 6.4.7).
//!
//! The first step checks everything that could refuse the command, reserves the copies in the account's limit, and
//! stores which messages are copied where. From then on the copy cannot fail, and each further command copies the next
//! messages. The gateway sends these commands; when it fails, the group's leader does. So an interrupted copy is
//! completed, not undone: this needs no record of each UID, and clients never see copies appear and disappear.
//!
//! A message that is expunged before it is copied counts as expunged before the command. When the target mailbox is
//! deleted meanwhile, the copy ends.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, MailboxId, Uid, UnixMillis,
    account::{AccountCommand, AccountRef, AccountRefusal, AccountReply, UidMap, UidSet},
    limits::MESSAGE_INSTANCES_MAX,
};
use serde::{Deserialize, Serialize};

use super::{
    change::{Change, Step, Stop},
    copy_move,
    instances::{self, Mailbox},
    records::AccountRow,
    tables::AccountKeys,
};
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::ReadView,
};

/// UIDs of the target mailbox reserved for other messages that arrive during the copy.
const UIDS_SPARE: u64 = 1 << 24;

/// The copy's source, messages and target. Written only once, because it may have many ranges.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Plan {
    from: MailboxId,
    uids: UidSet,
    to: MailboxId,
}

/// The progress of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Progress {
    /// The last message that was copied; 0 before the first.
    last: Uid,
    /// Messages that may still be copied. They count towards the account's limit.
    left: u64,
    /// The time of the last step.
    at: UnixMillis,
}

fn plan_key(keys: AccountKeys, copy: u64) -> Key {
    keys.table(Table::Copy).u64(copy).u8(0)
}

fn progress_key(keys: AccountKeys, copy: u64) -> Key {
    keys.table(Table::Copy).u64(copy).u8(1)
}

/// Begins a copy, which will be completed.
pub(super) fn begin(change: &mut Change<'_, '_>, from: MailboxId, uids: &UidSet, to: MailboxId) -> Step<AccountReply> {
    let source = Mailbox::open(change, from)?;
    let target = Mailbox::open(change, to)?;
    // When source and target are the same mailbox, new copies must not be copied again.
    let uids = uids.below(source.counters.uid_next);
    let messages = uids.count().min(source.counters.messages);
    check_limit(change, messages)?;
    if u64::from(u32::MAX - target.counters.uid_next.get()) < messages + UIDS_SPARE {
        return Err(AccountRefusal::NoUidsLeft.into());
    }
    let copy = change.modseq.get();
    change.tx.put_record(plan_key(change.keys, copy), &Plan { from, uids, to });
    let progress = Progress { last: Uid::new(0), left: messages, at: change.stamp };
    change.tx.put_record(progress_key(change.keys, copy), &progress);
    change.mark();
    Ok(AccountReply::CopyBegun(copy))
}

/// Refuses copies beyond the account's limit.
pub(super) fn check_limit(change: &Change<'_, '_>, more: u64) -> Step<()> {
    let view = change.tx.view();
    let present = instances::total(&view, change.keys)?.saturating_add(reserved(&view, change.keys)?);
    if more > 0 && present.saturating_add(more) > MESSAGE_INSTANCES_MAX {
        return Err(AccountRefusal::TooMany(MESSAGE_INSTANCES_MAX).into());
    }
    Ok(())
}

/// Messages that unfinished copies may still add.
fn reserved(view: &ReadView<'_>, keys: AccountKeys) -> Result<u64, EngineError> {
    let mut left = 0;
    each(view, &keys.table(Table::Copy), |_, _, progress| left += progress.left)?;
    Ok(left)
}

/// Calls `show` with the progress of all copies whose keys have this prefix.
fn each(view: &ReadView<'_>, of: &Key, mut show: impl FnMut(AccountId, u64, Progress)) -> Result<(), EngineError> {
    view.visit(&of.range(), Direction::Forward, |mut fields, value| {
        let account = AccountId::new(fields.u64()?);
        let copy = fields.u64()?;
        let is_progress = fields.u8()? == 1;
        if is_progress {
            show(account, copy, securanet_model::record::decode(value)?);
        }
        Ok(ControlFlow::Continue(()))
    })
}

/// Copies the next messages, at most `messages_max`. A finished copy returns no UIDs.
pub(super) fn continue_copy(change: &mut Change<'_, '_>, copy: u64, messages_max: u32) -> Step<AccountReply> {
    let plan_key = plan_key(change.keys, copy);
    let progress_key = progress_key(change.keys, copy);
    let plan: Option<Plan> = change.tx.get_record(&plan_key)?;
    let progress: Option<Progress> = change.tx.get_record(&progress_key)?;
    let (Some(plan), Some(progress)) = (plan, progress) else {
        return Ok(AccountReply::Copied { uids: UidMap::default(), ended: true });
    };
    let mut found = Vec::new();
    let rest = plan.uids.above(progress.last);
    instances::visit(&change.tx.view(), change.keys, plan.from, &rest, |uid, instance| {
        found.push((uid, instance));
        Ok(if found.len() < messages_max as usize { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    let target = match Mailbox::open(change, plan.to) {
        Err(Stop::Refused(_)) => None,
        opened => Some(opened?),
    };
    let last = found.last().map(|(uid, _)| *uid);
    let ended = target.is_none() || found.len() < messages_max as usize;
    let uids = match target {
        Some(target) => copy_move::add_instances(change, found, target)?,
        None => UidMap::default(),
    };
    if let Some(last) = last.filter(|_| !ended) {
        let left = progress.left.saturating_sub(uids.to.len() as u64);
        change.tx.put_record(progress_key, &Progress { last, left, at: change.stamp });
    } else {
        change.tx.delete(plan_key);
        change.tx.delete(progress_key);
    }
    change.mark();
    Ok(AccountReply::Copied { uids, ended })
}

/// The next step of each copy of the group whose last step was before `since`.
pub(crate) fn stalled(
    view: &ReadView<'_>,
    since: UnixMillis,
    messages_max: u32,
) -> Result<Vec<(AccountRef, AccountCommand)>, EngineError> {
    let mut copies = Vec::new();
    each(view, &view.key(Table::Copy), |account, copy, progress| {
        if progress.at < since {
            copies.push((account, copy));
        }
    })?;
    let mut commands = Vec::with_capacity(copies.len());
    for (id, copy) in copies {
        let row: Option<AccountRow> = view.get_record(&AccountKeys::new(view.space(), id).state())?;
        let Some(row) = row else { continue };
        commands.push((AccountRef { id, epoch: row.epoch }, AccountCommand::ContinueCopy { copy, messages_max }));
    }
    Ok(commands)
}
