//! Deleted mail of an account: emails without an instance, which can be recovered until they are purged.
//!
//! A deleted email keeps its rows, its thread keys and its references to blobs. So retaining it reads nothing and
//! writes two rows, which is less work than destroying it.
//!
//! Invariants: an email has either instances or a row in [`Table::DeletedEmail`]; that row has one in
//! [`Table::DeletedByTime`]; the totals of the account and of the group are the sums of these rows.

pub(crate) mod query;
pub(crate) mod retired;

use std::collections::{BTreeMap, btree_map::Entry};

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    AccountId, EmailId, MailboxId, MailboxName, SpecialUse, SystemFlags, UnixMillis,
    account::{AccountRef, AccountRefusal, Changed},
    deleted::{Amount, DeletedReply, DeletedTotals, Deletion, EMAILS_MAX, STEP_ROWS},
};

use super::{
    change::{Change, Step, Stop},
    emails,
    instances::Mailbox,
    keywords::Keywords,
    mailboxes, names,
    records::{Instance, Used},
    tables::AccountKeys,
};
use crate::{
    EngineError, deleted,
    keys::{Fields, Key, Table},
    tx::{ReadView, Tx},
};

/// Rows of a recovered email besides its keywords: its two as deleted mail, its instance, and the change log.
const RECOVERED_ROWS: u64 = 6;
/// Rows of a mailbox that a recovery creates or opens.
const MAILBOX_ROWS: u64 = 5;

/// Retains emails whose last instances were in this mailbox, and releases their quota.
pub(super) fn retain(
    change: &mut Change<'_, '_>,
    mailbox: MailboxId,
    last_instances: &[&Instance],
) -> Result<(), EngineError> {
    let mailbox = mailboxes::row(change, mailbox)?;
    let mut added = Amount::default();
    for instance in last_instances {
        let mut flags = instance.flags.clone();
        flags.system = flags.system.minus(SystemFlags::DELETED);
        let deletion = Deletion {
            deleted: change.stamp,
            size_bytes: instance.size_bytes,
            saved_date: instance.saved_date,
            mailbox: mailbox.name.clone(),
            special_use: mailbox.special_use,
            flags,
        };
        change.tx.put_record(change.keys.email(Table::DeletedEmail, instance.email), &deletion);
        change.tx.put(by_time(change.keys, change.stamp).u64(instance.email.get()), Vec::new());
        change.log(Changed::EmailDestroyed(instance.email));
        added = added.plus(Amount::one(instance.size_bytes));
    }
    let empty = DeletedTotals { amount: Amount::default(), oldest: change.stamp, used_bytes_peak: 0 };
    let mut totals = totals(&change.tx.view(), change.keys)?.unwrap_or(empty);
    totals.amount = totals.amount.plus(added);
    totals.used_bytes_peak = totals.used_bytes_peak.max(change.row.used.bytes);
    change.tx.put_record(change.keys.table(Table::DeletedTotals), &totals);
    change.row.used = change.row.used.minus(Used { bytes: added.bytes, messages: added.messages });
    deleted::count(change.tx, |group| group.deleted = group.deleted.plus(added))
}

/// Recovers emails until the step is used up or the quota is reached. It is refused if the first one does not fit.
pub(crate) fn recover(
    tx: &mut Tx<'_>,
    stamp: UnixMillis,
    account: AccountRef,
    emails: &[EmailId],
    into: Option<&MailboxName>,
) -> Step<DeletedReply> {
    let mut change = Change::open(tx, stamp, account)?;
    let mailboxes_before = change.row.mailboxes;
    let mut targets: BTreeMap<MailboxName, (Mailbox, Keywords)> = BTreeMap::new();
    let mut amount = Amount::default();
    let mut handled = 0;
    let mut rows = 0;
    for &email in emails.iter().take(EMAILS_MAX) {
        let mailboxes = u64::from(change.row.mailboxes - mailboxes_before) + targets.len() as u64;
        if rows + mailboxes * MAILBOX_ROWS >= STEP_ROWS {
            break;
        }
        if let Some(deletion) = deletion(&change.tx.view(), change.keys, email)? {
            let used = Used { bytes: deletion.size_bytes, messages: 1 };
            match change.row.used.fits(used, change.row.quota) {
                true => change.row.used = change.row.used.plus(used),
                false if handled > 0 => break,
                false => return Err(AccountRefusal::OverQuota.into()),
            }
            let name = into.unwrap_or(&deletion.mailbox);
            let (mailbox, keywords) = match targets.entry(name.clone()) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(entry) => {
                    let id = target(&mut change, name, deletion.special_use.filter(|_| into.is_none()))?;
                    entry.insert((Mailbox::open(&change, id)?, Keywords::of(id)))
                }
            };
            let instance = Instance {
                email,
                modseq: change.modseq,
                saved_date: deletion.saved_date,
                size_bytes: deletion.size_bytes,
                flags: keywords.spell(&change, &deletion.flags)?,
            };
            mailbox.insert(&mut change, &instance)?;
            change.log(Changed::EmailCreated(email));
            unlist(change.tx, change.keys, email, deletion.deleted);
            amount = amount.plus(Amount::one(deletion.size_bytes));
            rows += RECOVERED_ROWS + deletion.flags.keywords().len() as u64;
        }
        handled += 1;
    }
    for (mailbox, keywords) in targets.into_values() {
        keywords.close(&mut change);
        mailbox.close(&mut change);
    }
    subtract(change.tx, change.keys, amount)?;
    change.close()?;
    Ok(DeletedReply::Handled { emails: handled, amount })
}

/// The mailbox of this name. A missing one is created and subscribed, because many clients show no others.
fn target(change: &mut Change<'_, '_>, name: &MailboxName, special_use: Option<SpecialUse>) -> Step<MailboxId> {
    if let Some(mailbox) = names::find(&change.tx.view(), change.keys, name)? {
        return Ok(mailbox);
    }
    let special_use = special_use.filter(|special_use| !mailboxes::has_use(&change.row, *special_use));
    let mailbox = mailboxes::create(change, name, special_use)?;
    match mailboxes::subscribe(change, name, true) {
        // Too many subscriptions are no reason to leave mail deleted.
        Ok(_) | Err(Stop::Refused(_)) => Ok(mailbox),
        Err(error) => Err(error),
    }
}

/// Destroys emails until the step is used up. Clients see no change, so it takes no mod-sequence.
pub(crate) fn purge(
    tx: &mut Tx<'_>,
    account: AccountId,
    emails: &[(EmailId, UnixMillis)],
) -> Result<DeletedReply, EngineError> {
    let keys = AccountKeys::new(tx.view().space(), account);
    let mut amount = Amount::default();
    let mut handled = 0;
    let mut rows = 0;
    for &(email, deleted) in emails.iter().take(EMAILS_MAX) {
        if rows >= STEP_ROWS {
            break;
        }
        if deletion(&tx.view(), keys, email)?.is_some_and(|deletion| deletion.deleted == deleted) {
            let head = emails::destroy(tx, keys, email)?;
            unlist(tx, keys, email, deleted);
            amount = amount.plus(Amount::one(head.size_bytes));
            rows += 5 + u64::from(head.blobs) + head.thread_keys.len() as u64;
        }
        handled += 1;
    }
    subtract(tx, keys, amount)?;
    Ok(DeletedReply::Handled { emails: handled, amount })
}

fn unlist(tx: &mut Tx<'_>, keys: AccountKeys, email: EmailId, deleted: UnixMillis) {
    tx.delete(keys.email(Table::DeletedEmail, email));
    tx.delete(by_time(keys, deleted).u64(email.get()));
}

/// Updates the totals after emails were taken out of the deleted mail.
fn subtract(tx: &mut Tx<'_>, keys: AccountKeys, amount: Amount) -> Result<(), EngineError> {
    let Some(mut totals) = totals(&tx.view(), keys)?.filter(|_| amount.messages > 0) else { return Ok(()) };
    totals.amount = totals.amount.minus(amount);
    match tx.view().scan(&from_oldest(keys, &totals), Direction::Forward, 1)?.first() {
        Some((key, _)) => {
            totals.oldest = indexed(Fields::of(key)?)?.1;
            tx.put_record(keys.table(Table::DeletedTotals), &totals);
        }
        None => tx.delete(keys.table(Table::DeletedTotals)),
    }
    deleted::count(tx, |group| group.deleted = group.deleted.minus(amount))
}

fn deletion(view: &ReadView<'_>, keys: AccountKeys, email: EmailId) -> Result<Option<Deletion>, EngineError> {
    view.get_record(&keys.email(Table::DeletedEmail, email))
}

fn totals(view: &ReadView<'_>, keys: AccountKeys) -> Result<Option<DeletedTotals>, EngineError> {
    view.get_record(&keys.table(Table::DeletedTotals))
}

fn by_time(keys: AccountKeys, deleted: UnixMillis) -> Key {
    keys.table(Table::DeletedByTime).u64(deleted.get())
}

/// The index by time. Starting at the oldest row skips the tombstones that purges leave on the disk.
fn from_oldest(keys: AccountKeys, totals: &DeletedTotals) -> KeyRange {
    KeyRange { start: by_time(keys, totals.oldest).into(), end: keys.table(Table::DeletedByTime).range().end }
}

/// The email and the deletion time in a key of the index by time.
fn indexed(mut fields: Fields<'_>) -> Result<(EmailId, UnixMillis), EngineError> {
    let _account = fields.u64()?;
    let deleted = UnixMillis::new(fields.u64()?);
    Ok((EmailId::new(fields.u64()?), deleted))
}
