//! Removed accounts in their shard. Only the account's row moves to another table: every command and query of an
//! account reads that row first, so none finds the mailboxes, messages and contacts that stay in place.

use std::ops::ControlFlow;

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    AccountId, BlobId, DomainId, EmailId, UnixMillis,
    account::{AccountRef, AccountRefusal},
    deleted::{Amount, DeletedReply, STEP_ROWS},
    directory::Quota,
    request::Topic,
};
use serde::{Deserialize, Serialize};

use super::super::{
    change::Step,
    duplicates,
    records::{AccountRow, Used},
    tables::{AccountKeys, OF_ONE_ACCOUNT},
    usage,
};
use crate::{
    EngineError, deleted,
    keys::Table,
    reachability::{self, Owner},
    tx::{ReadView, Tx},
};

/// A row of [`Table::RetiredAccount`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in super::super) struct Retired {
    pub(in super::super) row: AccountRow,
    /// Set once its purge has begun: the emails below this id no longer refer to blobs.
    pub(in super::super) purged_below: Option<EmailId>,
}

fn get(view: &ReadView<'_>, keys: AccountKeys) -> Result<Option<Retired>, EngineError> {
    view.get_record(&keys.table(Table::RetiredAccount))
}

/// What a removed account used.
pub(crate) fn usage_of(view: &ReadView<'_>, account: AccountId) -> Result<Option<Amount>, EngineError> {
    Ok(get(view, AccountKeys::new(view.space(), account))?.map(|retired| amount(&retired.row)))
}

/// Hides an account, and releases its share of its domain's usage.
pub(in super::super) fn retire(tx: &mut Tx<'_>, keys: AccountKeys, row: AccountRow) -> Result<(), EngineError> {
    usage::remove_account(tx, row.domain, row.used)?;
    deleted::count(tx, |group| {
        group.removed_accounts += 1;
        group.removed = group.removed.plus(amount(&row));
    })?;
    hide(tx, keys, row);
    tx.touch(Topic::Account(keys.account()));
    Ok(())
}

/// Moves the row of an account without counting it.
pub(in super::super) fn hide(tx: &mut Tx<'_>, keys: AccountKeys, row: AccountRow) {
    tx.delete(keys.state());
    tx.put_record(keys.table(Table::RetiredAccount), &Retired { row, purged_below: None });
}

/// Makes a removed account visible again, possibly in another domain. Returns whether there was one.
pub(in super::super) fn revive(tx: &mut Tx<'_>, account: AccountRef, domain: DomainId, quota: Quota) -> Step<bool> {
    let keys = AccountKeys::new(tx.view().space(), account.id);
    let Some(Retired { row, purged_below }) = get(&tx.view(), keys)? else { return Ok(false) };
    if purged_below.is_some() {
        return Err(AccountRefusal::NoAccount.into());
    }
    if row.epoch != account.epoch {
        return Err(AccountRefusal::WrongEpoch(row.epoch).into());
    }
    forget(tx, keys, &row)?;
    usage::add_account(tx, domain)?;
    usage::shift(tx, domain, Used::default(), row.used)?;
    tx.put_record(keys.state(), &AccountRow { domain, quota, ..row });
    tx.touch(Topic::Account(account.id));
    Ok(true)
}

/// Destroys the next part of an account. References to blobs are deleted row by row, and at the end all tables as ranges.
pub(crate) fn purge(tx: &mut Tx<'_>, stamp: UnixMillis, account: AccountId) -> Result<DeletedReply, EngineError> {
    let keys = AccountKeys::new(tx.view().space(), account);
    // A late `Provision` may have revived it after the directory removed it.
    if let Some(row) = tx.get_record::<AccountRow>(&keys.state())?
        && deleted::is_started(&tx.view())?
    {
        retire(tx, keys, row)?;
    }
    let Some(Retired { row, purged_below }) = get(&tx.view(), keys)? else { return Ok(DeletedReply::Done) };
    if let Some(totals) = super::totals(&tx.view(), keys)? {
        deleted::count(tx, |group| group.deleted = group.deleted.minus(totals.amount))?;
        tx.delete(keys.table(Table::DeletedTotals));
        tx.delete_range(keys.table(Table::DeletedEmail).range());
        tx.delete_range(keys.table(Table::DeletedByTime).range());
    }
    if let Some(next) = release_blobs(tx, keys, purged_below.unwrap_or(EmailId::new(0)))? {
        tx.put_record(keys.table(Table::RetiredAccount), &Retired { row, purged_below: Some(next) });
        return Ok(DeletedReply::More);
    }
    OF_ONE_ACCOUNT.iter().for_each(|&table| tx.delete_range(keys.table(table).range()));
    duplicates::forget(tx, keys, stamp)?;
    forget(tx, keys, &row)?;
    Ok(DeletedReply::Done)
}

/// Deletes the references to blobs of one step of emails. Returns the first email that is left.
pub(in super::super) fn release_blobs(
    tx: &mut Tx<'_>,
    keys: AccountKeys,
    first: EmailId,
) -> Result<Option<EmailId>, EngineError> {
    let end = keys.table(Table::EmailBlobs).range().end;
    let rest = KeyRange { start: keys.email(Table::EmailBlobs, first).into(), end };
    let mut step = Vec::new();
    let mut rows = 0;
    let mut next = None;
    tx.view().visit_records(&rest, Direction::Forward, |mut fields, blobs: Vec<BlobId>| {
        let _account = fields.u64()?;
        let email = EmailId::new(fields.u64()?);
        if rows >= STEP_ROWS {
            next = Some(email);
            return Ok(ControlFlow::Break(()));
        }
        rows += 1 + blobs.len() as u64;
        step.push((email, blobs));
        Ok(ControlFlow::Continue(()))
    })?;
    for (email, blobs) in step {
        blobs.iter().for_each(|blob| reachability::remove(tx, blob, Owner::Email(keys.account(), email)));
        tx.delete(keys.email(Table::EmailBlobs, email));
    }
    Ok(next)
}

fn forget(tx: &mut Tx<'_>, keys: AccountKeys, row: &AccountRow) -> Result<(), EngineError> {
    tx.delete(keys.table(Table::RetiredAccount));
    deleted::count(tx, |group| {
        group.removed_accounts = group.removed_accounts.saturating_sub(1);
        group.removed = group.removed.minus(amount(row));
    })
}

const fn amount(row: &AccountRow) -> Amount {
    Amount { messages: row.used.messages, bytes: row.used.bytes }
}
