//! Expunged UIDs by mod-sequence, for QRESYNC (RFC 7162 3.2.10).
//!
//! Each change that expunged messages has one row with all their UIDs as ranges. A mailbox stores at most
//! [`TOMBSTONES_PER_MAILBOX_MAX`] UIDs. Beyond that, whole rows are deleted, oldest first and a few more than
//! necessary, and the mailbox's horizon moves to the last deleted one. So all expunges after the horizon are known
//! exactly. A client that asks for changes from before the horizon gets every missing UID, which RFC 7162 allows and
//! which is always correct.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{MailboxId, ModSeq, Uid, account::UidSet, limits::TOMBSTONES_PER_MAILBOX_MAX};

use super::{change::Change, instances, instances::Mailbox, records::MailboxCounters, tables::AccountKeys};
use crate::{EngineError, keys::Table, tx::ReadView};

/// UIDs deleted beyond the limit, so that not every expunge has to trim the tombstones.
const SLACK: u64 = 256;

/// Records the UIDs that this change expunged.
pub(super) fn record_expunged(
    change: &mut Change<'_, '_>,
    mailbox: &mut Mailbox,
    uids: impl ExactSizeIterator<Item = Uid>,
) -> Result<(), EngineError> {
    mailbox.counters.tombstones += uids.len() as u64;
    let uids = UidSet::from_uids(uids);
    if uids.is_empty() {
        return Ok(());
    }
    change.tx.put_record(change.keys.tombstones(mailbox.id, change.modseq), &uids);
    if mailbox.counters.tombstones > TOMBSTONES_PER_MAILBOX_MAX {
        trim(change, mailbox)?;
    }
    Ok(())
}

fn trim(change: &mut Change<'_, '_>, mailbox: &mut Mailbox) -> Result<(), EngineError> {
    let counters = &mut mailbox.counters;
    let mut gone = Vec::new();
    // Starting after the horizon skips storage tombstones of rows that were deleted before.
    let range = change.keys.after(Table::Tombstones, mailbox.id, counters.horizon);
    change.tx.view().visit_records(&range, Direction::Forward, |mut fields, uids: UidSet| {
        let _account = fields.u64()?;
        let _mailbox = fields.u32()?;
        counters.horizon = ModSeq::new(fields.u64()?);
        counters.tombstones = counters.tombstones.saturating_sub(uids.count());
        gone.push(counters.horizon);
        let enough = counters.tombstones + SLACK <= TOMBSTONES_PER_MAILBOX_MAX;
        Ok(if enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    for modseq in gone {
        change.tx.delete(change.keys.tombstones(mailbox.id, modseq));
    }
    Ok(())
}

/// The UIDs expunged after `since`. When `since` is before the horizon: every assigned UID without a message.
pub(super) fn vanished(
    view: &ReadView<'_>,
    keys: AccountKeys,
    mailbox: MailboxId,
    counters: &MailboxCounters,
    since: ModSeq,
) -> Result<UidSet, EngineError> {
    if since < counters.horizon {
        return missing(view, keys, mailbox, counters);
    }
    let mut ranges = Vec::new();
    let range = keys.after(Table::Tombstones, mailbox, since);
    view.visit_records(&range, Direction::Forward, |_, uids: UidSet| {
        ranges.extend_from_slice(uids.ranges());
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(UidSet::from_ranges(ranges))
}

/// Every UID below `uid_next` without a message.
fn missing(
    view: &ReadView<'_>,
    keys: AccountKeys,
    mailbox: MailboxId,
    counters: &MailboxCounters,
) -> Result<UidSet, EngineError> {
    let mut gaps = Vec::new();
    let mut next = Uid::FIRST;
    instances::visit(view, keys, mailbox, &UidSet::all(), |uid, _| {
        if next < uid {
            gaps.push((next, Uid::new(uid.get() - 1)));
        }
        next = uid.next();
        Ok(ControlFlow::Continue(()))
    })?;
    if next < counters.uid_next {
        gaps.push((next, Uid::new(counters.uid_next.get() - 1)));
    }
    Ok(UidSet::from_ranges(gaps))
}
