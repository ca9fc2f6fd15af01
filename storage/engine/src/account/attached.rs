//! Data of an account that is not mail: its share of the quota, and content that is stored and read like a message.
//!
//! Such content has an email id, and so its blobs are referenced and removed like those of an email. It has no
//! instance, takes no mod-sequence, and wakes no session.

use securanet_model::{
    AccountId, BlobId, EmailId,
    account::{AccountRef, AccountRefusal, MessageContent},
    content::{NewMessage, Sealed},
};

use super::{
    change::{Step, row_of},
    records::Used,
    tables::AccountKeys,
    usage,
};
use crate::{
    EngineError,
    keys::Table,
    reachability::{self, Owner},
    tx::{ReadView, Tx},
};

/// Refuses an account that is missing or has moved.
pub(crate) fn check(view: &ReadView<'_>, account: AccountRef) -> Step<()> {
    row_of(view, account).map(drop)
}

/// Replaces an amount of used bytes by another; refuses growth above the quota.
pub(crate) fn charge(tx: &mut Tx<'_>, account: AccountRef, before_bytes: u64, after_bytes: u64) -> Step<()> {
    let mut row = row_of(&tx.view(), account)?;
    let before = row.used;
    row.used = before.minus(Used { bytes: before_bytes, messages: 0 }).plus(Used { bytes: after_bytes, messages: 0 });
    if after_bytes > before_bytes && row.quota.bytes_max.is_some_and(|max| row.used.bytes > max) {
        return Err(AccountRefusal::OverQuota.into());
    }
    usage::shift(tx, row.domain, before, row.used)?;
    tx.put_record(AccountKeys::new(tx.view().space(), account.id).state(), &row);
    Ok(())
}

/// Stores content.
pub(crate) fn add(tx: &mut Tx<'_>, account: AccountRef, message: &NewMessage) -> Step<EmailId> {
    let keys = AccountKeys::new(tx.view().space(), account.id);
    let mut row = row_of(&tx.view(), account)?;
    row.last_email += 1;
    let id = EmailId::new(row.last_email);
    let blobs = message.blobs.iter().map(|blob| blob.id).collect::<Vec<_>>();
    tx.put_record(keys.state(), &row);
    tx.put_record(keys.email(Table::AttachedContent, id), &(message.size_bytes, &message.recipe));
    tx.put_record(keys.email(Table::EmailBlobs, id), &blobs);
    blobs.iter().for_each(|blob| reachability::add(tx, blob, Owner::Email(account.id, id)));
    Ok(id)
}

/// Removes content.
pub(crate) fn remove(tx: &mut Tx<'_>, account: AccountId, id: EmailId) -> Result<(), EngineError> {
    let keys = AccountKeys::new(tx.view().space(), account);
    let blobs: Vec<BlobId> = tx.get_record(&keys.email(Table::EmailBlobs, id))?.unwrap_or_default();
    blobs.iter().for_each(|blob| reachability::remove(tx, blob, Owner::Email(account, id)));
    [Table::AttachedContent, Table::EmailBlobs].into_iter().for_each(|table| tx.delete(keys.email(table, id)));
    Ok(())
}

pub(super) fn content(
    view: &ReadView<'_>,
    keys: AccountKeys,
    id: EmailId,
) -> Result<Option<MessageContent>, EngineError> {
    let Some((size_bytes, recipe)) = view.get_record(&keys.email(Table::AttachedContent, id))? else { return Ok(None) };
    let blobs = view.get_record(&keys.email(Table::EmailBlobs, id))?.unwrap_or_default();
    Ok(Some(MessageContent { prefix: Sealed::plain(1, Vec::new()), prefix_size_bytes: 0, recipe, size_bytes, blobs }))
}
