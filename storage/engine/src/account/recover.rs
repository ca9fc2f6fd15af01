//! Recovery of the accounts of a shard that was rebuilt from one replica.
//!
//! UIDs assigned in the lost tail of the log may be assigned again to other messages. So every mailbox gets a new
//! UIDVALIDITY, and clients discard their cache (RFC 9051 2.3.1.1). Ids of emails and mailboxes must never be reused
//! (RFC 8474), so their counters jump. The account's mod-sequence jumps too, and the change log starts again from
//! there.

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    AccountId, MailboxId, ModSeq, UnixMillis,
    account::{AccountRefusal, Changed},
};

use super::{
    change::{Change, Step, Stop},
    deleted::retired::{self, Retired},
    records::{AccountRow, MailboxRow},
    tables::AccountKeys,
};
use crate::{
    EngineError,
    counter_jump::Jump,
    keys::{Space, Table},
    tx::{ReadView, Tx},
};

/// Recovers the accounts from the first to the last. Returns the number of mailboxes with a new UIDVALIDITY.
pub(crate) fn recover(
    tx: &mut Tx<'_>,
    stamp: UnixMillis,
    jump: Jump,
    (first, last): (AccountId, AccountId),
) -> Result<u64, EngineError> {
    let mut accounts = Vec::new();
    let space = tx.view().space();
    let existing = range(space, Table::AccountState, first, Some(last));
    tx.view().visit_records(&existing, Direction::Forward, |mut fields, row| {
        accounts.push((AccountId::new(fields.u64()?), row, false));
        Ok(std::ops::ControlFlow::Continue(()))
    })?;
    // A removed account may be recovered later, and its clients may then still have their caches.
    let removed = range(space, Table::RetiredAccount, first, Some(last));
    tx.view().visit_records(&removed, Direction::Forward, |mut fields, retired: Retired| {
        if retired.purged_below.is_none() {
            accounts.push((AccountId::new(fields.u64()?), retired.row, true));
        }
        Ok(std::ops::ControlFlow::Continue(()))
    })?;
    let mut mailboxes = 0;
    for (account, row, is_removed) in accounts {
        mailboxes += match recover_one(tx, stamp, jump, account, row) {
            Ok(mailboxes) => mailboxes,
            Err(Stop::Engine(error)) => return Err(error),
            Err(Stop::Refused(refusal)) => {
                return Err(EngineError::Inconsistent(format!("account {account} cannot be recovered: {refusal:?}")));
            }
        };
        let keys = AccountKeys::new(space, account);
        if is_removed && let Some(row) = tx.get_record(&keys.state())? {
            retired::hide(tx, keys, row);
        }
    }
    Ok(mailboxes)
}

/// The ids of existing and removed accounts, ascending, from `first` on.
pub(crate) fn ids(view: &ReadView<'_>, first: AccountId, rows_max: usize) -> Result<Vec<AccountId>, EngineError> {
    let mut ids = Vec::new();
    for table in [Table::AccountState, Table::RetiredAccount] {
        for (key, _) in view.scan(&range(view.space(), table, first, None), Direction::Forward, rows_max)? {
            ids.push(AccountId::new(crate::keys::Fields::of(&key)?.u64()?));
        }
    }
    ids.sort_unstable();
    ids.truncate(rows_max);
    Ok(ids)
}

fn range(space: Space, table: Table, first: AccountId, last: Option<AccountId>) -> KeyRange {
    let key = |account: u64| space.key(table).u64(account);
    let behind = last.and_then(|last| last.get().checked_add(1));
    match behind {
        Some(behind) => key(first.get()).to(key(behind)),
        None => KeyRange { start: key(first.get()).into(), end: space.key(table).range().end },
    }
}

fn recover_one(tx: &mut Tx<'_>, stamp: UnixMillis, jump: Jump, account: AccountId, row: AccountRow) -> Step<u64> {
    let keys = AccountKeys::new(tx.view().space(), account);
    let mut rows: Vec<(MailboxId, MailboxRow)> = Vec::new();
    tx.view().visit_records(&keys.table(Table::Mailbox).range(), Direction::Forward, |mut fields, row| {
        fields.u64()?;
        rows.push((MailboxId::new(fields.u32()?), row));
        Ok(std::ops::ControlFlow::Continue(()))
    })?;
    crate::contacts::recover(tx, jump, Some(account))?;
    let mut change = Change::begin(tx, stamp, keys, row);
    change.tx.delete_range(keys.changes_after(change.row.changes_floor));
    change.row.changes = 0;
    change.row.changes_floor = ModSeq::new(jump.large(change.modseq.get()));
    change.modseq = change.row.changes_floor.next();
    change.row.last_email = jump.large(change.row.last_email);
    let used_up = AccountRefusal::TooMany(u64::from(u32::MAX));
    change.row.last_mailbox = change.row.last_mailbox.checked_add(jump.small_distance()).ok_or(used_up)?;
    change.skip_uid_validities(jump.age_seconds());
    let mailboxes = rows.len() as u64;
    for (mailbox, mut row) in rows {
        row.uid_validity = change.next_uid_validity()?;
        change.tx.put_record(keys.mailbox(Table::Mailbox, mailbox), &row);
        change.log(Changed::MailboxUpdated(mailbox));
    }
    change.mark();
    change.close()?;
    Ok(mailboxes)
}
