//! What a move needs to know about an account, and the rows that make it visible in a shard.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, EmailId, Epoch, UnixMillis,
    deleted::{Amount, DeletedTotals},
    record::{self, RecordError},
    request::Topic,
};
use serde::{Deserialize, Serialize};

use super::{
    deleted::retired,
    maildrop,
    records::{AccountRow, EmailHead, GroupRow, Used},
    tables::AccountKeys,
    usage,
};
use crate::{
    EngineError, contacts, deleted,
    keys::Table,
    tx::{ReadView, Tx},
};

/// The rows through which commands, queries and the purger find an account.
#[derive(Serialize, Deserialize)]
struct Head {
    row: AccountRow,
    deleted: Option<DeletedTotals>,
    is_held: bool,
}

fn row(view: &ReadView<'_>, account: AccountId) -> Result<Option<AccountRow>, EngineError> {
    view.get_record(&AccountKeys::new(view.space(), account).state())
}

/// The epoch of an account that the shard serves.
pub(crate) fn epoch(view: &ReadView<'_>, account: AccountId) -> Result<Option<Epoch>, EngineError> {
    Ok(row(view, account)?.map(|row| row.epoch))
}

/// Whether the shard serves the account, or retains it as removed.
pub(crate) fn exists(view: &ReadView<'_>, account: AccountId) -> Result<bool, EngineError> {
    let keys = AccountKeys::new(view.space(), account);
    Ok(view.contains(&keys.state())? || view.contains(&keys.table(Table::RetiredAccount))?)
}

/// The next accounts that the shard serves.
pub(crate) fn residents(
    view: &ReadView<'_>,
    after: Option<AccountId>,
    rows_max: usize,
) -> Result<Vec<(AccountId, Epoch)>, EngineError> {
    let mut range = view.key(Table::AccountState).range();
    if let Some(after) = after {
        range = range.after(&AccountKeys::new(view.space(), after).state());
    }
    let mut found = Vec::new();
    view.visit_records(&range, Direction::Forward, |mut fields, row: AccountRow| {
        found.push((AccountId::new(fields.u64()?), row.epoch));
        Ok(if found.len() < rows_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}

/// The emails of an account according to its counters, with deleted ones.
pub(crate) fn emails(view: &ReadView<'_>, account: AccountId) -> Result<Amount, EngineError> {
    let used = row(view, account)?.map(|row| row.used).unwrap_or_default();
    let bytes = used.bytes.saturating_sub(contacts::size_bytes(view, account)?);
    let deleted: Option<DeletedTotals> =
        view.get_record(&AccountKeys::new(view.space(), account).table(Table::DeletedTotals))?;
    Ok(Amount { messages: used.messages, bytes }.plus(deleted.map(|totals| totals.amount).unwrap_or_default()))
}

/// What a row of [`Table::Email`] adds to [`emails`].
pub(crate) fn email_amount(value: &[u8]) -> Result<Amount, RecordError> {
    record::decode::<EmailHead>(value).map(|head| Amount::one(head.size_bytes))
}

/// Whether a COPY in steps is unfinished.
pub(crate) fn is_copying(view: &ReadView<'_>, account: AccountId) -> Result<bool, EngineError> {
    let copies = AccountKeys::new(view.space(), account).table(Table::Copy).range();
    Ok(!view.scan(&copies, Direction::Forward, 1)?.is_empty())
}

/// Whether a POP3 session has locked the maildrop.
pub(crate) fn is_locked(view: &ReadView<'_>, account: AccountId, now: UnixMillis) -> Result<bool, EngineError> {
    Ok(maildrop::holder(view, AccountKeys::new(view.space(), account), now)?.is_some())
}

/// The first day for which the shard stores duplicate keys.
pub(crate) fn first_duplicate_day(view: &ReadView<'_>) -> Result<u32, EngineError> {
    let group: Option<GroupRow> = view.get_record(&view.key(Table::AccountsGroup))?;
    Ok(group.map_or(0, |group| group.duplicates_from_day))
}

/// Deletes the references to blobs of one step of emails. Returns the first email that is left.
pub(crate) fn release_blobs(
    tx: &mut Tx<'_>,
    account: AccountId,
    first: EmailId,
) -> Result<Option<EmailId>, EngineError> {
    let keys = AccountKeys::new(tx.view().space(), account);
    retired::release_blobs(tx, keys, first)
}

/// Hides an account and subtracts it from the shard's totals. Returns what [`put_head`] needs.
pub(crate) fn take_head(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<u8>, EngineError> {
    let keys = AccountKeys::new(tx.view().space(), account);
    let row = row(&tx.view(), account)?
        .ok_or_else(|| EngineError::Inconsistent(format!("account {account} is frozen, but has no row")))?;
    let totals: Option<DeletedTotals> = tx.get_record(&keys.table(Table::DeletedTotals))?;
    if let Some(totals) = totals {
        deleted::count(tx, |group| group.deleted = group.deleted.minus(totals.amount))?;
    }
    usage::remove_account(tx, row.domain, row.used)?;
    // The hold also stays here, for submissions that are already on their way.
    let is_held = tx.contains(&keys.table(Table::HeldSender))?;
    tx.delete(keys.state());
    tx.delete(keys.table(Table::DeletedTotals));
    tx.touch(Topic::Account(account));
    Ok(record::encode(&Head { row, deleted: totals, is_held }))
}

/// Makes an imported account visible and adds it to the shard's totals. Returns false if `head` does not decode.
pub(crate) fn put_head(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    account: AccountId,
    epoch: Epoch,
    head: &[u8],
) -> Result<bool, EngineError> {
    let keys = AccountKeys::new(tx.view().space(), account);
    let Ok(Head { row, deleted: totals, is_held }) = record::decode(head) else { return Ok(false) };
    if let Some(totals) = totals {
        deleted::start(tx)?;
        deleted::count(tx, |group| group.deleted = group.deleted.plus(totals.amount))?;
        tx.put_record(keys.table(Table::DeletedTotals), &totals);
    }
    if is_held {
        tx.put(keys.table(Table::HeldSender), Vec::new());
    } else {
        tx.delete(keys.table(Table::HeldSender));
    }
    // Its session ends with the move and cannot unlock it.
    if is_locked(&tx.view(), account, clock)? {
        tx.delete(keys.maildrop_lock());
    }
    usage::add_account(tx, row.domain)?;
    usage::shift(tx, row.domain, Used::default(), row.used)?;
    tx.put_record(keys.state(), &AccountRow { epoch, ..row });
    tx.touch(Topic::Account(account));
    Ok(true)
}
